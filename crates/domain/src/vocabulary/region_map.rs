//! A compact map from region names to values.

use super::RegionName;
use std::fmt;

/// A map with few entries, sorted by region name. Unlike a `BTreeMap`, which allocates eleven entries at a
/// time, it has no spare capacity. That matters for a map in every multi-Region key.
#[derive(Clone, PartialEq, Eq)]
pub struct RegionMap<V>(Vec<(RegionName, V)>);

impl<V> RegionMap<V> {
    /// Returns an empty map.
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// The number of entries.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the map has no entries.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether `region` has a value.
    pub fn contains_key(&self, region: &RegionName) -> bool {
        self.position(region).is_ok()
    }

    /// Returns the value of `region`.
    pub fn get(&self, region: &RegionName) -> Option<&V> {
        let at = self.position(region).ok()?;
        Some(&self.0[at].1)
    }

    /// Returns the value of `region` for modification.
    pub fn get_mut(&mut self, region: &RegionName) -> Option<&mut V> {
        let at = self.position(region).ok()?;
        Some(&mut self.0[at].1)
    }

    /// Adds or replaces the value of `region`.
    pub fn insert(&mut self, region: RegionName, value: V) {
        match self.position(&region) {
            Ok(at) => self.0[at].1 = value,
            Err(at) => {
                self.0.reserve_exact(1);
                self.0.insert(at, (region, value));
            }
        }
    }

    /// Removes and returns the value of `region`.
    pub fn remove(&mut self, region: &RegionName) -> Option<V> {
        let at = self.position(region).ok()?;
        Some(self.0.remove(at).1)
    }

    /// The entries, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&RegionName, &V)> + Clone {
        self.0.iter().map(|(region, value)| (region, value))
    }

    /// The regions, in order.
    pub fn keys(&self) -> impl Iterator<Item = &RegionName> + Clone {
        self.0.iter().map(|(region, _)| region)
    }

    /// The values, in the order of their regions.
    pub fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.0.iter().map(|(_, value)| value)
    }

    /// The values for modification, in the order of their regions.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.0.iter_mut().map(|(_, value)| value)
    }

    fn position(&self, region: &RegionName) -> Result<usize, usize> {
        self.0.binary_search_by(|(held, _)| held.cmp(region))
    }
}

impl<V> Default for RegionMap<V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<V> Extend<(RegionName, V)> for RegionMap<V> {
    fn extend<I: IntoIterator<Item = (RegionName, V)>>(&mut self, entries: I) {
        for (region, value) in entries {
            self.insert(region, value);
        }
    }
}

impl<V> FromIterator<(RegionName, V)> for RegionMap<V> {
    fn from_iter<I: IntoIterator<Item = (RegionName, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<V> IntoIterator for RegionMap<V> {
    type Item = (RegionName, V);
    type IntoIter = std::vec::IntoIter<Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<V: fmt::Debug> fmt::Debug for RegionMap<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    proptest! {
        #[test]
        fn region_map_behaves_like_a_btree_map(steps in any::<Vec<(u8, Option<u8>)>>()) {
            let (mut map, mut model) = (RegionMap::new(), BTreeMap::new());
            for (number, value) in steps {
                let region: RegionName = format!("region-{}", number % 12).parse().unwrap();
                prop_assert_eq!(map.get(&region), model.get(&region));
                if let Some(value) = value {
                    map.insert(region.clone(), value);
                    model.insert(region, value);
                } else {
                    prop_assert_eq!(map.remove(&region), model.remove(&region));
                }
                prop_assert!(map.iter().eq(&model));
            }
        }
    }
}
