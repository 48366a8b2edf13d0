//! A compact set of region names.

use super::RegionName;
use std::collections::BTreeSet;

/// A set with few members, sorted by name. Like [`super::RegionMap`], it has no spare capacity.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RegionSet(Box<[RegionName]>);

impl RegionSet {
    /// Whether `region` is a member.
    pub fn contains(&self, region: &RegionName) -> bool {
        self.0.contains(region)
    }

    /// Adds `region`, unless it is a member.
    pub fn insert(&mut self, region: RegionName) {
        *self = self.iter().cloned().chain([region]).collect();
    }

    /// Removes `region`, if it is a member.
    pub fn remove(&mut self, region: &RegionName) {
        *self = self.iter().filter(|member| *member != region).cloned().collect();
    }

    /// The members, in order.
    pub fn iter(&self) -> impl Iterator<Item = &RegionName> {
        self.0.iter()
    }
}

impl FromIterator<RegionName> for RegionSet {
    fn from_iter<I: IntoIterator<Item = RegionName>>(regions: I) -> Self {
        // An exact allocation is needed, because the allocator does not shrink a small block.
        let sorted = BTreeSet::from_iter(regions);
        let mut members = Vec::with_capacity(sorted.len());
        members.extend(sorted);
        Self(members.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_stay_sorted_and_distinct() {
        let region = |name: &str| name.parse::<RegionName>().unwrap();
        let mut set = RegionSet::from_iter(["c", "a", "c"].map(region));
        set.insert(region("b"));
        set.insert(region("a"));
        assert!(set.iter().eq(&["a", "b", "c"].map(region)));
        set.remove(&region("b"));
        set.remove(&region("d"));
        assert!(set.iter().eq(&["a", "c"].map(region)));
        assert!(set.contains(&region("a")) && !set.contains(&region("b")));
    }
}
