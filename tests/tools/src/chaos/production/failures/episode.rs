//! What an episode of the failure test consists of, its name, and the lists of episodes.

use clap::ValueEnum;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use std::fmt;
use std::str::FromStr;

/// The episodes of CI.
const SHORT: [&str; 6] = [
    "normal/a=empty/b=empty/w=empty/approvals",
    "normal/a=empty/b=empty",
    "normal/a=empty/w=empty",
    "normal/a=full/early",
    "failed-over/a=restarting",
    "normal/a=hung",
];

/// The number of episodes in a sample.
const SAMPLE_SIZE: usize = 100;

/// A member of the council. Each has one node.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum Member {
    /// The site that has failed in the phases other than normal operation.
    A,
    /// Its partner.
    B,
    /// The witness.
    W,
}

impl Member {
    pub(super) const ALL: [Self; 3] = [Self::A, Self::B, Self::W];
    pub(super) const SITES: [Self; 2] = [Self::A, Self::B];

    pub(super) const fn region(self) -> &'static str {
        ["us-east-1", "eu-west-1", "witness-1"][self as usize]
    }
}

/// What is wrong with a member.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum Condition {
    /// It does not run.
    Down,
    /// It has lost its disks, and runs on empty ones.
    Empty,
    /// It has lost its disks, and runs on a snapshot from before the phase.
    Old,
    /// It has started without its root key.
    Sealed,
    /// Nobody reaches it, and it reaches nobody.
    CutOff,
    /// The other members cannot connect to it.
    Deaf,
    /// It cannot connect to the other members.
    Mute,
    /// It dies again and again, two seconds after each start.
    Restarting,
    /// No write to its disks completes.
    Hung,
    /// Its disks are full.
    Full,
    /// Its clock is hours ahead.
    Clock,
}

/// The state of the installation when the faults begin.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum Phase {
    /// Nothing has happened.
    Normal,
    /// B has taken over automatically. A starts again as the faults begin, unless its condition is to be down.
    FailedOver,
    /// A has returned after that, and its automatic failback is due.
    FailingBack,
    /// A has lost its disks, and `kmsctl recover` has just restored it.
    Recovered,
}

/// One run of the failure test. Its name is `PHASE[/MEMBER=CONDITION]...[/no-store][/approvals][/early]`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Episode {
    pub(super) phase: Phase,
    conditions: [Option<Condition>; 3],
    pub(super) lacks_store: bool,
    pub(super) has_approvals: bool,
    /// Whether the operator also runs `kmsctl recover` while the faults last.
    pub(super) recovers_early: bool,
}

/// A list of episodes.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Selection {
    /// A few episodes, for CI.
    Short,
    /// Every single condition in every phase.
    Singles,
    /// Every pair of conditions in normal operation. Of two that only swap the sites, it has one.
    Pairs,
    /// Random combinations, in any phase.
    Sample,
}

/// A condition of one member, or `None` for the loss of the backup store.
type Fault = Option<(Member, Condition)>;

impl Episode {
    fn new(phase: Phase, faults: &[Fault]) -> Self {
        let mut conditions = [None; 3];
        for (member, condition) in faults.iter().flatten() {
            conditions[*member as usize] = Some(*condition);
        }
        Self {
            phase,
            conditions,
            lacks_store: faults.contains(&None),
            has_approvals: false,
            recovers_early: false,
        }
    }

    pub(super) const fn condition(&self, member: Member) -> Option<Condition> {
        self.conditions[member as usize]
    }

    pub(super) fn loses_disks(&self, member: Member) -> bool {
        matches!(self.condition(member), Some(Condition::Empty | Condition::Old))
    }

    pub(super) fn has(&self, condition: Condition) -> bool {
        self.conditions.contains(&Some(condition))
    }

    /// The member that has a condition, if all the others are healthy.
    pub(super) fn only_faulty_member(&self) -> Option<Member> {
        let mut faulty = Member::ALL
            .into_iter()
            .filter(|member| self.condition(*member).is_some());
        faulty.next().filter(|_| faulty.next().is_none())
    }

    fn random(random: &mut SmallRng) -> Self {
        let phase = Phase::value_variants().choose(random).copied();
        let conditions = Member::ALL.map(|_| {
            let condition = Condition::value_variants().choose(random).copied();
            condition.filter(|_| random.random_ratio(3, 4))
        });
        Self {
            phase: phase.unwrap_or(Phase::Normal),
            conditions,
            lacks_store: random.random_ratio(1, 4),
            has_approvals: random.random_ratio(1, 4),
            recovers_early: random.random_ratio(1, 4),
        }
    }
}

impl Selection {
    /// Lists the episodes. Only a sample depends on the seed.
    pub fn episodes(self, seed: u64) -> Vec<Episode> {
        let of_member = |member| {
            let conditions = Condition::value_variants().iter();
            Vec::from_iter(conditions.map(|condition| Some((member, *condition))))
        };
        let [a, b, w] = Member::ALL.map(of_member);

        let mut episodes = Vec::new();
        match self {
            Self::Short => episodes.extend(SHORT.iter().flat_map(|name| name.parse())),
            Self::Singles => {
                for phase in Phase::value_variants() {
                    let faults = a.iter().chain(&b).chain(&w).chain([&None]);
                    episodes.extend(faults.map(|fault| Episode::new(*phase, &[*fault])));
                }
            }
            // In normal operation the sites are alike, because each is the home of an account.
            Self::Pairs => {
                for (position, first) in a.iter().enumerate() {
                    let seconds = b[position..].iter().chain(&w).chain([&None]);
                    episodes.extend(seconds.map(|second| Episode::new(Phase::Normal, &[*first, *second])));
                }
                episodes.extend(w.iter().map(|fault| Episode::new(Phase::Normal, &[*fault, None])));
            }
            Self::Sample => {
                let mut random = SmallRng::seed_from_u64(seed);
                episodes.extend((0..SAMPLE_SIZE).map(|_| Episode::random(&mut random)));
            }
        }
        episodes
    }
}

fn name_of(value: &impl ValueEnum) -> String {
    let name = value.to_possible_value();
    name.map(|name| name.get_name().to_owned()).unwrap_or_default()
}

impl fmt::Display for Episode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&name_of(&self.phase))?;
        for member in Member::ALL {
            if let Some(condition) = self.condition(member) {
                write!(f, "/{}={}", name_of(&member), name_of(&condition))?;
            }
        }

        let options = [
            (self.lacks_store, "/no-store"),
            (self.has_approvals, "/approvals"),
            (self.recovers_early, "/early"),
        ];
        let mut chosen = options.into_iter().filter(|(is_chosen, _)| *is_chosen);
        chosen.try_for_each(|(_, option)| f.write_str(option))
    }
}

impl FromStr for Episode {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let mut parts = name.split('/');
        let phase = Phase::from_str(parts.next().unwrap_or_default(), false)?;

        let mut episode = Self::new(phase, &[]);
        for part in parts {
            match (part, part.split_once('=')) {
                ("no-store", _) => episode.lacks_store = true,
                ("approvals", _) => episode.has_approvals = true,
                ("early", _) => episode.recovers_early = true,
                (_, Some((member, condition))) => {
                    let member = Member::from_str(member, false)?;
                    episode.conditions[member as usize] = Some(Condition::from_str(condition, false)?);
                }
                _ => return Err(format!("{part} is no part of an episode")),
            }
        }
        Ok(episode)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selections_have_the_published_sizes_and_names_that_can_be_repeated() {
        let sizes = [
            (Selection::Short, SHORT.len()),
            (Selection::Singles, 136),
            (Selection::Pairs, 209),
            (Selection::Sample, 100),
        ];
        for (selection, size) in sizes {
            let episodes = selection.episodes(1);
            assert_eq!(episodes.len(), size, "{selection:?}");
            for episode in episodes {
                assert_eq!(episode.to_string().parse(), Ok(episode));
            }
        }
    }
}
