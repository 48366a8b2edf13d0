//! Tags and pairs of an encryption context, whose names conditions spell in any case.

use kms_policy::Fact;
use std::cell::OnceCell;

/// Values by their names in lower case. Made when the first is asked for: a decision may ask thousands of times about hundreds of names.
#[derive(Default)]
pub(crate) struct AnyCase<'a>(OnceCell<Vec<(String, &'a str)>>);

impl<'a> AnyCase<'a> {
    /// What `pairs`, which are the same each time, have under a name. Two names that differ in case only are one: then there is no one value.
    pub(crate) fn get(&self, pairs: impl Iterator<Item = (&'a str, &'a str)>, wanted: &str) -> Fact<'a> {
        let all = self.0.get_or_init(|| {
            let mut all: Vec<_> = pairs.map(|(name, value)| (name.to_lowercase(), value)).collect();
            all.sort_unstable();
            all
        });
        let first = all.partition_point(|(name, _)| name.as_str() < wanted);
        let end = all.partition_point(|(name, _)| name.as_str() <= wanted);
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
    fn names_are_gone_through_once_however_often_they_are_asked_for() {
        let (names, looked_at) = (AnyCase::default(), std::cell::Cell::new(0));
        let pairs = [("Team", "a"), ("ÄRA", "b"), ("team", "c")];
        let get = |name| names.get(pairs.into_iter().inspect(|_| looked_at.update(|n| n + 1)), name);
        assert!(matches!(get("ära"), Fact::One(value) if value == "b"));
        assert!(matches!(get("team"), Fact::Many(values) if values == ["a", "c"]));
        assert!(matches!(get("tea"), Fact::Absent));
        assert_eq!(looked_at.get(), pairs.len());
    }
}
