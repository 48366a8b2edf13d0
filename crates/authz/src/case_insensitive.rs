//! Case-insensitive lookup of tags and encryption context pairs, as condition keys require.

use kms_policy::Fact;
use std::cell::OnceCell;

/// Values sorted by lower-case name. The index is built on the first lookup, because one decision may perform
/// thousands of lookups among hundreds of names.
#[derive(Default)]
pub(crate) struct CaseInsensitiveIndex<'a>(OnceCell<Vec<(String, &'a str)>>);

impl<'a> CaseInsensitiveIndex<'a> {
    /// Looks up a lower-case name in `pairs`, which must be the same on every call. Names that differ only in
    /// case are treated as one name with several values.
    pub(crate) fn get(
        &self,
        pairs: impl Iterator<Item = (&'a str, &'a str)>,
        name_lowercase: &str,
    ) -> Fact<'a> {
        let all = self.0.get_or_init(|| {
            let mut all: Vec<_> = pairs.map(|(name, value)| (name.to_lowercase(), value)).collect();
            all.sort_unstable();
            all
        });
        let first = all.partition_point(|(name, _)| name.as_str() < name_lowercase);
        let end = all.partition_point(|(name, _)| name.as_str() <= name_lowercase);
        match all.get(first..end).unwrap_or_default() {
            [] => Fact::Absent,
            [(_, value)] => Fact::One((*value).into()),
            many => Fact::Many(many.iter().map(|(_, value)| (*value).into()).collect()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn index_is_built_once_for_repeated_lookups() {
        let (names, visited) = (CaseInsensitiveIndex::default(), std::cell::Cell::new(0));
        let pairs = [("Team", "a"), ("ÄRA", "b"), ("team", "c")];
        let get = |name| names.get(pairs.into_iter().inspect(|_| visited.update(|n| n + 1)), name);
        assert!(matches!(get("ära"), Fact::One(value) if value == "b"));
        assert!(matches!(get("team"), Fact::Many(values) if values == ["a", "c"]));
        assert!(matches!(get("tea"), Fact::Absent));
        assert_eq!(visited.get(), pairs.len());
    }
}
