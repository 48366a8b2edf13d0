//! Restores a region's state as a new incarnation.
//!
//! Only the other regions know what happened after the backup. Until they have sent it, the restored region
//! is *fenced*: it uses no key and changes no shared state. Until it is readmitted, it does not vote either.
//!
//! The council readmits it with a resolution that declares the region lost and replaces its old incarnation
//! with the new one. From then on it behaves like any lost region that returns. In addition, each of its
//! multi-Region keys must be confirmed by another region, because the copy may have been deleted since the
//! backup.

use crate::feature_level::{IAM_LEVEL, RESTORE_TIME_LEVEL};
use crate::model::backup::SettledHistory;
use crate::model::key::{Deletion, DeletionDeadline, Key};
use crate::model::multi_region::RecordId;
use crate::model::rows::{HpkeKeyRow, Region, Row, RowKey};
use crate::multi_region::identities::legacy_users::give_access_keys_users;
use crate::vocabulary::{Incarnation, RegionName, Timestamp};
use crate::{Changes, State};
use std::sync::Arc;

/// The identity and keys of a restored region's new incarnation. The old keys may have leaked with the old
/// disks.
#[derive(Debug, Clone)]
pub struct NewIncarnation {
    /// The new incarnation, chosen at random.
    pub incarnation: Incarnation,
    /// The public half of the new signing key.
    pub signing_public: [u8; 32],
    /// The private half of the new signing key, wrapped by the root key.
    pub signing_private_wrapped: Arc<[u8]>,
    /// A new HPKE key pair, whose id is above all earlier ones.
    pub hpke_key: HpkeKeyRow,
    /// The feature level to start at, if the backup's is lower. Only nodes that support it can join.
    pub feature_level: u32,
    /// The time of the restore, by the restoring node's clock.
    pub time: Timestamp,
}

impl State {
    /// Returns this state as the fenced first state of a new incarnation. `None` before bootstrap.
    ///
    /// The waiting periods of scheduled deletions restart. The time since the backup would otherwise end them
    /// at once, although a deletion may have been cancelled since.
    pub fn restored_as(mut self, fresh: &NewIncarnation) -> Option<Self> {
        let region = restored_region(self.region()?, fresh);
        let name = region.name.clone();

        self.restore_rows(&name, fresh.time);
        for row in [
            Row::Region(Arc::new(region)),
            Row::HpkeKey(Arc::new(fresh.hpke_key.clone())),
        ] {
            self.write_row(row.key(), Some(row));
        }

        // The backup may predate IAM users. If there are other regions, the successor region creates the
        // users when it takes over the accounts.
        if self.has_level(IAM_LEVEL) && self.peers().next().is_none() {
            let mut changes = Changes::none();
            give_access_keys_users(&self, &mut changes, &name);
            self.write(changes.into_parts().0);
        }

        Some(self)
    }

    /// Removes the rows that apply only to the old incarnation of the region `own`, and adapts the others.
    fn restore_rows(&mut self, own: &RegionName, time: Timestamp) {
        let is_claim = |record: &RecordId| match record {
            RecordId::Key(name) => {
                let copy = self.key(name).and_then(|key| key.multi_region.as_deref());
                copy.is_some_and(|copy| copy.failover.is_some())
            }
            RecordId::Identity(_)
            | RecordId::EndedGrants(..)
            | RecordId::Grant(..)
            | RecordId::RemainingGrants(..) => false,
        };

        // The state is changed in place, because a second copy would double the memory of a restore.
        let mut removed: Vec<RowKey> = Vec::new();
        let mut changed: Vec<RowKey> = Vec::new();
        for row in self.rows() {
            match &row {
                // The old keys are replaced, and the old incarnation's Paxos promises do not bind the new one.
                Row::HpkeKey(_) | Row::Ballot(_) => removed.push(row.key()),
                // The peers may have added exceptions to their coverage since the backup.
                Row::KmipRegion(_) => removed.push(row.key()),
                // The new incarnation has other members.
                Row::Endpoints(list) if list.region == *own => removed.push(row.key()),
                // Drop the old incarnation's claims. Every copy claims again after readmission.
                Row::Outbox(entry) if is_claim(&entry.record) => removed.push(row.key()),
                _ => changed.extend(restored_row(&row, time).map(|row| row.key())),
            }
        }

        for key in removed {
            self.write_row(key, None);
        }
        for key in changed {
            let row = self.row(&key).and_then(|row| restored_row(&row, time));
            self.write_row(key, row);
        }
    }

    /// Records the histories that a restore has inherited or given up.
    pub fn settle_histories(&mut self, settled: Vec<SettledHistory>) {
        if let Some(region) = &mut self.region {
            Arc::make_mut(region).settled_histories = settled;
        }
    }

    /// Releases all waiting materials, for a state that was read from a backup and so proves that they are in it.
    pub fn release_waiting_materials(&mut self) {
        self.waiting_materials.clear();
    }
}

/// The region's own row in its new incarnation.
fn restored_region(region: &Region, fresh: &NewIncarnation) -> Region {
    let feature_level = fresh.feature_level.max(region.feature_level);
    // A backup of a still fenced restore keeps its `as_of`: log time advances behind the fence, but the
    // data does not.
    let is_fenced_restore = region.fenced && region.rollback_reporters.is_empty();
    let as_of = if is_fenced_restore {
        region.as_of.unwrap_or(region.log_time)
    } else {
        region.log_time
    };

    Region {
        incarnation: fresh.incarnation,
        feature_level,
        hpke_key: fresh.hpke_key.id,
        signing_public: fresh.signing_public,
        signing_private_wrapped: Arc::clone(&fresh.signing_private_wrapped),
        fenced: true,
        rollback_reporters: Default::default(),
        dismissed_by: None,
        restored_copy: None,
        failover_suspended_until: None,
        applies_removals: false,
        as_of: Some(as_of),
        restored_at: (feature_level >= RESTORE_TIME_LEVEL).then(|| fresh.time.max(region.log_time)),
        covered_at: None,
        backup_store: None,
        ..region.clone()
    }
}

/// Returns the row as a restored region has it, or `None` if a restore does not change it.
fn restored_row(row: &Row, time: Timestamp) -> Option<Row> {
    match row {
        Row::Key(key) if key.deletion.is_some() || key.multi_region.is_some() => {
            Some(Row::Key(Arc::new(restored_key(key, time))))
        }
        Row::KeyStore(store) => Some(Row::KeyStore(Arc::new(store.after_restore()))),
        Row::KeyHierarchy(row) => Some(Row::KeyHierarchy(Arc::new(row.after_restore()))),
        _ => None,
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
    // The object may have been acknowledged after the backup.
    if let Some(copy) = &mut key.kmip {
        copy.copies_needed = 0;
    }
    if let Some(copy) = &mut key.multi_region {
        copy.unconfirmed = true;
        copy.failover = None;
    }
    // The former incarnation may have used the following ids.
    if let Some(link) = key.link_mut() {
        link.last_grant = None;
    }
    key
}
