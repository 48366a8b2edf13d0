//! The order in which each region has used its `key_id`s, which reveals a region that lags behind another.
//!
//! Ids have no order of their own. The order of the plugin's calls does not give one either, because the
//! plugin may call a lagging region after a current one.

use std::collections::{BTreeMap, VecDeque};

const KEY_IDS_PER_REGION_MAX: usize = 64;

/// The distinct `key_id`s of each region, oldest first.
#[derive(Debug, Default)]
pub(crate) struct History(BTreeMap<String, VecDeque<String>>);

impl History {
    /// Records that `region` now encrypts with `key_id`.
    pub(crate) fn record(&mut self, region: &str, key_id: &str) {
        let used = self.0.entry(region.to_owned()).or_default();
        used.retain(|earlier| earlier != key_id);
        if used.len() == KEY_IDS_PER_REGION_MAX {
            used.pop_front();
        }
        used.push_back(key_id.to_owned());
    }

    /// Returns whether `region` has yet to use `key_id`, and still uses an id that preceded it elsewhere.
    pub(crate) fn lags_behind(&self, region: &str, key_id: &str) -> bool {
        let Some(own) = self.0.get(region) else {
            return false;
        };
        let shows_succession = |used: &VecDeque<String>| {
            used.iter()
                .skip_while(|id| Some(*id) != own.back())
                .any(|id| id == key_id)
        };
        own.iter().all(|id| id != key_id) && self.0.values().any(shows_succession)
    }
}

#[cfg(test)]
mod tests {
    use super::History;

    #[test]
    fn region_lags_only_if_another_has_replaced_its_key_id() {
        for (case, other, own, lags) in [
            ("one rotation behind", "b c", "b", true),
            ("catching up", "a b c", "a b", true),
            ("caught up", "b c", "b c", false),
            ("ahead", "b c", "b d", false),
            ("in an unknown order", "c", "b", false),
            ("alias moved back here", "b c", "b c b", false),
            ("alias moved back elsewhere", "b c b", "b", false),
        ] {
            let mut history = History::default();
            other.split(' ').for_each(|id| history.record("other", id));
            own.split(' ').for_each(|id| history.record("own", id));
            assert_eq!(history.lags_behind("own", "c"), lags, "{case}");
        }
    }
}
