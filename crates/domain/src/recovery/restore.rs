//! A region that goes on from an older state than it has had: it was restored, or its disks were exchanged for old copies. What came
//! after that state only others can know. Until they have told it, the region is **fenced**: it uses no key, decides nothing that
//! others share, and does not vote.
//!
//! A restored region begins a new life, which the others do not know. They readmit it by a resolution that names it lost, whatever it
//! was before, and gives its place to the new life. So it is a region that returns from a loss ([`crate::recovery::failover`]), but that each
//! of its copies of multi-Region keys has yet to be confirmed: one that was deleted since the backup is not wanted any more.

use crate::feature_level::{IAM_LEVEL, RESTORE_TIME_LEVEL};
use crate::model::key::{Deletion, DeletionDeadline, Key};
use crate::model::multi_region::RecordId;
use crate::model::rows::{HpkeKeyRow, Region, Row};
use crate::multi_region::identities::legacy_users::give_access_keys_users;
use crate::vocabulary::{Incarnation, Timestamp};
use crate::{Changes, State};
use std::sync::Arc;

/// What a region gets for a new life.
#[derive(Debug, Clone)]
pub struct NewLife {
    /// Random.
    pub incarnation: Incarnation,
    /// The region's new signing key, public half.
    pub signing_public: [u8; 32],
    /// Its private half, wrapped by the root key.
    pub signing_private_wrapped: Arc<[u8]>,
    /// A new HPKE key pair, with a counter above all earlier ones.
    pub hpke_key: HpkeKeyRow,
    /// The semantics to begin with. Only nodes that know them can join.
    pub feature_level: u32,
    /// The time by the clock of the node that begins it, shown where a date is.
    pub time: Timestamp,
}

impl State {
    /// The same state as the beginning of a new life, behind the fence. `None` before bootstrap.
    ///
    /// Waiting periods of deletions begin anew: the time since the backup would end them at once, and nobody here knows whether a
    /// deletion was cancelled since.
    pub fn in_new_life(&self, fresh: &NewLife) -> Option<Self> {
        let region = self.region()?;
        let name = &region.name;
        let feature_level = fresh.feature_level.max(region.feature_level);
        let region = Region {
            incarnation: fresh.incarnation,
            feature_level,
            hpke_key: fresh.hpke_key.id,
            signing_public: fresh.signing_public,
            signing_private_wrapped: Arc::clone(&fresh.signing_private_wrapped),
            fenced: true,
            doubted_by: Default::default(),
            // Its time goes on behind a fence, and what it knows does not.
            as_of: region
                .as_of
                .filter(|_| region.fenced && region.doubted_by.is_empty())
                .or(Some(region.log_time)),
            restored_at: (feature_level >= RESTORE_TIME_LEVEL).then(|| fresh.time.max(region.log_time)),
            ..region.as_ref().clone()
        };
        let is_claim = |record: &RecordId| match record {
            RecordId::Key(name) => {
                let copy = self.key(name).and_then(|key| key.multi_region.as_ref());
                copy.is_some_and(|copy| copy.succession.is_some())
            }
            RecordId::Identity(_) => false,
        };
        let rows = self.rows().filter_map(|row| match row {
            // Opened by nobody any more, and promised by another life.
            Row::Region(_) | Row::HpkeKey(_) | Row::Ballot(_) => None,
            // Every copy asks anew.
            Row::Outbox(row) if is_claim(&row.record) => None,
            Row::Key(key) => Some(Row::Key(Arc::new(restored_key(&key, fresh.time)))),
            other => Some(other),
        });
        let own = [
            Row::Region(Arc::new(region)),
            Row::HpkeKey(Arc::new(fresh.hpke_key.clone())),
        ];
        let mut state = Self::from_rows(own.into_iter().chain(rows));
        // The backup may be from before there were users. Where there are other regions, whoever takes its accounts over sees to that.
        if state.has_level(IAM_LEVEL) && state.peers().next().is_none() {
            let mut changes = Changes::none();
            give_access_keys_users(&state, &mut changes, name);
            state.write(changes.into_parts().0);
        }
        Some(state)
    }
}

fn restored_key(key: &Key, time: Timestamp) -> Key {
    let mut key = key.clone();
    key.deletion = key.deletion.map(|deletion| match deletion.deadline {
        DeletionDeadline::AwaitingReplicas => deletion,
        _ => Deletion {
            deadline: DeletionDeadline::StartsAtNextPulse,
            shown_date: Some(time.plus_days(deletion.pending_window_days)),
            ..deletion
        },
    });
    if let Some(copy) = &mut key.multi_region {
        copy.unconfirmed = true;
        copy.succession = None;
    }
    key
}
