//! Patterns of connectivity: which nodes of a region can open connections to which.
//!
//! Nodes are named by letters, and `a` is the leader. A pattern is written as its blocked directions: in
//! `ba,ca`, neither `b` nor `c` can connect to the leader, but both can reply on connections that the leader
//! opens.

use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use std::collections::BTreeSet;
use std::fmt;

/// The text of the pattern that blocks nothing.
const NONE: &str = "none";

/// The directions in which the nodes of a region cannot connect. Node 0 is the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pattern {
    nodes: u8,
    blocked: BTreeSet<(u8, u8)>,
}

impl Pattern {
    /// Parses a pattern of `nodes` nodes.
    ///
    /// # Errors
    /// Fails unless each item consists of the letters of two nodes.
    pub fn parse(nodes: u8, text: &str) -> anyhow::Result<Self> {
        let mut blocked = BTreeSet::new();
        for item in text.split(',').filter(|_| text != NONE) {
            let Some(direction) = directions(nodes).find(|direction| letters(*direction) == item) else {
                anyhow::bail!(
                    "{item:?} is not a direction between {nodes} nodes: use two letters, such as ab"
                );
            };
            blocked.insert(direction);
        }
        Ok(Self { nodes, blocked })
    }

    /// Returns every pattern of three nodes, but only one of two that differ by swapping the followers.
    pub fn all_of_three() -> Vec<Self> {
        let swap = |node: u8| (3 - node) % 3;
        subsets(&directions(3).collect::<Vec<_>>())
            .filter(|blocked| {
                let swapped: BTreeSet<_> = blocked
                    .iter()
                    .map(|(from, to)| (swap(*from), swap(*to)))
                    .collect();
                *blocked <= swapped
            })
            .map(|blocked| Self { nodes: 3, blocked })
            .collect()
    }

    /// Draws a pattern of at least three nodes that blocks something. Nine in ten draws spare a random
    /// majority, and one in three blocks only both directions together.
    pub fn random(nodes: u8, random: &mut SmallRng) -> Self {
        let mut spared: Vec<u8> = (0..nodes).collect();
        spared.shuffle(random);
        spared.truncate(if random.random_bool(0.9) {
            usize::from(nodes / 2 + 1)
        } else {
            0
        });
        let (share, is_symmetric) = (random.random_range(0.25..0.85), random.random_ratio(1, 3));
        let mut blocked = BTreeSet::new();
        while blocked.is_empty() {
            for (from, to) in directions(nodes).filter(|(from, to)| !is_symmetric || from < to) {
                if !(spared.contains(&from) && spared.contains(&to)) && random.random_bool(share) {
                    blocked.insert((from, to));
                    blocked.extend(is_symmetric.then_some((to, from)));
                }
            }
        }
        Self { nodes, blocked }
    }

    /// The number of nodes.
    pub fn nodes(&self) -> usize {
        self.nodes.into()
    }

    /// Returns each blocked direction, as the connecting node and the listening node.
    pub fn blocked(&self) -> impl Iterator<Item = (usize, usize)> {
        self.blocked
            .iter()
            .map(|(from, to)| (usize::from(*from), usize::from(*to)))
    }

    /// Returns each smallest majority whose nodes can all connect to each other.
    pub fn majorities(&self) -> Vec<Vec<usize>> {
        subsets(&(0..self.nodes()).collect::<Vec<_>>())
            .filter(|nodes| nodes.len() == self.nodes() / 2 + 1)
            .filter(|nodes| {
                !self
                    .blocked()
                    .any(|(from, to)| nodes.contains(&from) && nodes.contains(&to))
            })
            .map(Vec::from_iter)
            .collect()
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self
            .blocked
            .iter()
            .copied()
            .map(letters)
            .collect::<Vec<_>>()
            .join(",");
        f.pad(if text.is_empty() { NONE } else { &text })
    }
}

fn directions(nodes: u8) -> impl Iterator<Item = (u8, u8)> {
    let pairs = (0..nodes).flat_map(move |from| (0..nodes).map(move |to| (from, to)));
    pairs.filter(|(from, to)| from != to)
}

fn letters((from, to): (u8, u8)) -> String {
    [from, to].iter().map(|node| char::from(b'a' + node)).collect()
}

fn subsets<T: Copy + Ord>(items: &[T]) -> impl Iterator<Item = BTreeSet<T>> {
    (0..1_u32 << items.len()).map(move |mask| {
        let chosen = (0..items.len()).filter(|index| mask & (1 << index) != 0);
        chosen.map(|index| items[index]).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::SeedableRng;

    #[test]
    fn three_nodes_have_36_patterns_that_parse_as_printed() {
        let all = Pattern::all_of_three();
        assert_eq!(all.len(), 36);
        for pattern in all {
            assert_eq!(Pattern::parse(3, &pattern.to_string()).unwrap(), pattern);
        }
        for wrong in ["", "a", "aa", "ad", "abc"] {
            assert!(Pattern::parse(3, wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn majority_needs_both_directions_between_all_its_nodes() {
        let majorities = |nodes, text| Pattern::parse(nodes, text).unwrap().majorities();
        assert_eq!(majorities(3, "ba,ac"), [[1, 2]]);
        assert!(majorities(3, "ab,bc,ca").is_empty());
        assert_eq!(majorities(5, "ad,ae,bc"), [[1, 3, 4], [2, 3, 4]]);
    }

    #[test]
    fn most_random_patterns_have_a_majority() {
        let mut random = SmallRng::seed_from_u64(1);
        let drawn = (0..200).map(|_| Pattern::random(5, &mut random));
        let count = drawn.filter(|pattern| !pattern.majorities().is_empty()).count();
        assert!((160..200).contains(&count), "{count}");
    }
}
