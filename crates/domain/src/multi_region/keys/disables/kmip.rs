//! Revoke and Destroy of a KMIP object, which its replicas pass on to each other.
//!
//! A replica reports the state and the stamp of its record. A copy with an older record serves the object in
//! that state until its own record is as new, so a delayed record cannot undo the report, and a delayed
//! report cannot undo a recovery.
//!
//! The reporting region may be lying. A report therefore schedules no deletion and is not passed on, and an
//! operator can withdraw it.

use crate::State;
use crate::feature_level::KEPT_REVOCATIONS_LEVEL;
use crate::model::key::{Key, KeyName};
use crate::model::kmip::{DisableKmipCopy, ReportedKmipState};
use crate::model::multi_region::RecordStamp;
use crate::vocabulary::{KmipState, RegionName};

impl State {
    /// The reports of this region's revoked replicas that `peer` has a replica of, in order of key name.
    pub fn kmip_disables(
        &self,
        peer: &RegionName,
        after: Option<KeyName>,
    ) -> impl Iterator<Item = DisableKmipCopy> {
        self.derived
            .revoked_replicas
            .shared_with(peer, after)
            .filter_map(|name| {
                let key = self.key(&name)?;
                Some(DisableKmipCopy {
                    key: name,
                    stamp: key.multi_region.as_ref()?.stamp(),
                    state: key.kmip.as_ref()?.recorded_state(),
                })
            })
    }

    /// A checksum of [`State::kmip_disables`]. Two regions with the same records compute the same one.
    pub fn kmip_disables_checksum(&self, peer: &RegionName) -> u64 {
        self.derived.revoked_replicas.checksum(peer)
    }

    /// Whether this region must apply a report of `peer`.
    pub fn lacks_kmip_disable(&self, peer: &RegionName, report: &DisableKmipCopy) -> bool {
        self.has_level(KEPT_REVOCATIONS_LEVEL)
            && self
                .key(&report.key)
                .is_some_and(|key| key.is_shared_with(peer) && is_new(self, key, report))
    }
}

/// Whether the report is newer than the copy's record, and adds to what the copy already enforces.
fn is_new(state: &State, key: &Key, report: &DisableKmipCopy) -> bool {
    let Some((object, copy)) = key.kmip_object().zip(key.multi_region.as_deref()) else {
        return false;
    };
    if state.has_role(key) || report.state < KmipState::Deactivated || report.stamp <= copy.stamp() {
        return false;
    }

    let known_stamp = key.reported_kmip_state().map(|reported| &reported.stamp);
    (report.state, Some(&report.stamp)) > (object.state, known_stamp)
}

/// Returns the copy with the report in force, or `None` if the report changes nothing.
pub(crate) fn with_report(state: &State, held: &Key, report: &DisableKmipCopy) -> Option<Key> {
    if !is_new(state, held, report) {
        return None;
    }

    let mut key = held.clone();
    let copy = key.kmip.as_mut()?;
    copy.reported = Some(Box::new(ReportedKmipState {
        stamp: report.stamp.clone(),
        state: report.state,
        recorded_state: copy.recorded_state(),
    }));
    copy.object.state = report.state;
    Some(key)
}

/// Withdraws the report if the record that the copy has just followed was written with knowledge of it.
pub(crate) fn settle_report(state: &State, key: &mut Key, followed: &RecordStamp) {
    let Some(reported) = key.reported_kmip_state() else {
        return;
    };

    // The successor of a lost primary may never have received the reported record.
    let has_failed_over =
        followed.epoch != reported.stamp.epoch && state.ended_by(&reported.stamp.epoch).is_some();
    let is_known = !has_failed_over || reported.recorded_state >= reported.state;
    if *followed >= reported.stamp && is_known {
        withdraw_report(key);
    }
}

/// Returns the copy to the state in its own record.
pub(crate) fn withdraw_report(key: &mut Key) {
    if let Some(copy) = &mut key.kmip {
        copy.object.state = copy.recorded_state();
        copy.reported = None;
    }
}
