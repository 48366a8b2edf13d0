//! The conditions that a fenced region must meet before it serves requests again.

use super::claims::eligibility::would_take_role;
use crate::State;
use crate::model::council::Resolution;
use crate::model::home_row::HasHome;
use crate::model::key::Key;
use crate::model::multi_region::RecordId;
use crate::model::rows::OutboxRow;
use crate::multi_region::keys::protection::can_hold;
use crate::multi_region::outbox::waits_for_other_record;
use crate::state::RegionStatus;
use crate::vocabulary::{Incarnation, RegionName};
use std::fmt;
use std::sync::Arc;

/// After this many refusals of a record, it no longer counts as pending. One unacceptable record must not
/// keep its receiver fenced forever.
const REFUSALS_AWAITED_MAX: u32 = 3;

/// Every heartbeat counts the pending records, and a failover queues all keys, so counting stops at this number.
const COUNTED_RECORDS_MAX: usize = 10_000;

/// Why a region is still fenced. Displays as a message for operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FenceReason {
    /// The region runs on old copies of its disks or was dismissed, so only a new incarnation can serve.
    NewIncarnation,
    /// The council has not readmitted the region.
    Readmission,
    /// The site was created empty under the name of an earlier one, and the council has not admitted it.
    Admission,
    /// Other regions have not yet confirmed this many restored copies of multi-Region or protected keys.
    Keys(usize),
    /// This many identities have a lost home region, and have not yet arrived from their new one.
    Homes(usize),
    /// The region has no peers to catch up from. An operator must lift the fence.
    NoPeers,
    /// This many lost revocations are undecided, or accepted but not in force.
    Revocations(usize),
}

impl fmt::Display for FenceReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NewIncarnation => f.write_str(
                "it is running on old copies of its disks: put the newest disks back, or restore the region \
                 (`kmsd restore`)",
            ),
            Self::Readmission => f.write_str(
                "the other regions have not readmitted it: pair it with each of them and run \
                 `kmsctl disaster readmit` in one of them, or run `kmsctl council refound` here if all \
                 regions were restored",
            ),
            Self::Admission => f.write_str(
                "it replaces an earlier site of its name, and gets that site's keys only as a council member: \
                 pair it with every region, and run `kmsctl council admit` in one of them",
            ),
            Self::Keys(1) => f.write_str("other regions have not yet confirmed 1 restored key"),
            Self::Keys(count) => write!(
                f,
                "other regions have not yet confirmed {count} restored keys"
            ),
            Self::Homes(1) => f.write_str("1 identity has not yet arrived from its new home region"),
            Self::Homes(count) => write!(
                f,
                "{count} identities have not yet arrived from their new home region"
            ),
            Self::NoPeers => f.write_str(
                "it has no paired region to catch up from: pair it with the other regions, or run `kmsctl \
                 region unfence` if it is the only one",
            ),
            Self::Revocations(count) => write!(
                f,
                "the restore has undone revocations ({count} left): apply or discard each item of `kmsctl disaster \
                 revocations list`"
            ),
        }
    }
}

impl State {
    /// Why this region is still fenced, as far as its own state shows. `None` if it is not fenced or if no
    /// such reason remains. The leader also waits until its peers have nothing left to send.
    pub fn fence_reason(&self) -> Option<FenceReason> {
        let status = self.region_status()?;
        match status {
            RegionStatus::Serving => return None,
            RegionStatus::RolledBack => return Some(FenceReason::NewIncarnation),
            RegionStatus::AwaitingReadmission if self.is_new_site() => return Some(FenceReason::Admission),
            _ if self.peers().next().is_none() => return Some(FenceReason::NoPeers),
            RegionStatus::AwaitingReadmission => return Some(FenceReason::Readmission),
            RegionStatus::CatchingUp | RegionStatus::CatchingUpAsFounder => {}
        }
        let keys = self.derived.unconfirmed.len();
        // A region takes over identities only after its fence is lifted, so it must not wait for those that
        // it inherits. A founder takes them over while fenced, because the other founders are waiting for
        // them.
        let takes_first = status == RegionStatus::CatchingUpAsFounder;
        let is_awaited = |row: &&dyn HasHome| {
            let is_lost = self.awaits_home(*row);
            is_lost && (takes_first || !self.needs_takeover_revision(*row))
        };
        let homes = self.home_rows().filter(is_awaited);
        match (keys, homes.count()) {
            (0, 0) => self.revocations_awaited(),
            (0, homes) => Some(FenceReason::Homes(homes)),
            (keys, _) => Some(FenceReason::Keys(keys)),
        }
    }

    /// Why not even operators may lift the fence. `None` if they may.
    pub fn reason_against_forcing(&self) -> Option<FenceReason> {
        let is_outdated = self.region_status() == Some(RegionStatus::RolledBack);
        if is_outdated && self.restored_copy().is_none() {
            return Some(FenceReason::NewIncarnation);
        }
        self.revocations_awaited()
    }

    fn revocations_awaited(&self) -> Option<FenceReason> {
        let count = self.revocations_holding_fence().count();
        (count > 0).then_some(FenceReason::Revocations(count))
    }

    /// Whether this region is fenced, and knows that its state lacks revocations. Any of its access keys and sessions
    /// may then be revoked.
    pub fn lacks_revocations(&self) -> bool {
        self.region_status() == Some(RegionStatus::RolledBack)
            || self.revocations_holding_fence().next().is_some()
    }

    /// The restored incarnation that has taken over the backup store, if nothing else shows that this one is outdated.
    pub fn restored_copy(&self) -> Option<Incarnation> {
        let region = self.region()?;
        let has_other_cause = region.rollback_reporters.len() > 1 || region.dismissed_by.is_some();
        region.restored_copy.filter(|_| !has_other_cause)
    }

    /// The resolution after which this `incarnation` of `region` can never follow the council again: the one that
    /// replaced it, or that re-formed the council without it. `None` if there is none, or if it never was a member.
    pub fn replaced_by(&self, region: &RegionName, incarnation: &[u8]) -> Option<&Resolution> {
        let incarnation_in =
            |resolution: &Resolution| resolution.motion.member(region).map(|member| member.incarnation);
        let present = self
            .newest_resolution()
            .and_then(|newest| incarnation_in(newest))?;
        if present.0 == incarnation {
            let mut losses = self
                .loss(region)?
                .resolutions
                .iter()
                .filter_map(|number| self.resolution(*number));
            let leaves_out = |resolution: &&Arc<Resolution>| {
                let motion = &resolution.motion;
                motion.reforms_council()
                    && motion.leaves_out(region)
                    && incarnation_in(resolution) == Some(present)
            };
            return losses.find(leaves_out).map(AsRef::as_ref);
        }

        let mut resolutions = self.resolutions.values();
        resolutions
            .find(|resolution| incarnation_in(resolution).is_some_and(|other| other.0 == incarnation))?;
        let is_newer = |resolution: &&Arc<Resolution>| {
            incarnation_in(resolution).is_some_and(|other| other.0 != incarnation)
        };
        resolutions.find(is_newer).map(AsRef::as_ref)
    }

    /// The resolutions that last declared this `incarnation` of `region` lost, and that dismissed it. `None`
    /// if it is a member, or left the council without being lost or retired.
    pub fn loss_and_dismissal(
        &self,
        region: &RegionName,
        incarnation: &[u8],
    ) -> Option<(&Resolution, &Resolution)> {
        let losses = &self.loss(region)?.resolutions;
        let (last, member) = self.resolutions.values().rev().find_map(|resolution| {
            let member = resolution.motion.member(region)?;
            (member.incarnation.0 == incarnation).then_some((resolution.number, member))
        })?;

        let is_its_loss = |number: &&u64| self.last_member(region, **number) == Some(member);
        let loss = self.resolution(*losses.iter().rfind(is_its_loss)?)?;
        let dismissal = self.resolution(last + 1)?;

        // A region that votes for its own dismissal has returned, unless it is retiring.
        let is_replaced = dismissal.motion.member(region).is_some();
        let has_voted = dismissal.votes.iter().any(|vote| vote.region == *region);
        let has_returned = has_voted && !loss.motion.retires(region);
        if is_replaced || has_returned || !self.was_dismissed_while_lost(member) {
            return None;
        }
        Some((loss, dismissal))
    }

    /// The number of the resolution that dismissed this region while it was lost, once the region knows of
    /// it.
    pub fn dismissed_by(&self) -> Option<u64> {
        self.region()?.dismissed_by
    }

    /// Counts the records still to be sent to `peer`, excluding those that it has repeatedly refused. A
    /// fenced or starting peer waits until heartbeats report zero. Its protected keys always count, because its backup may
    /// lack them. So do the revocations of their grants, even if it cannot receive them at its feature level.
    /// A count of 10,000 or more is only a lower bound.
    pub fn pending_record_count(&self, peer: &RegionName) -> usize {
        let is_pending = |row: &&Arc<OutboxRow>| {
            let refused = row.refusal.as_ref().map_or(0, |refusal| refusal.count);
            let is_its_key = || matches!(&row.record, RecordId::Key(name) if self.key(name).is_some_and(|key| key.owner() == Some(peer) && self.has_role(key)));
            (refused < REFUSALS_AWAITED_MAX || is_its_key()) && !waits_for_other_record(self, row)
        };
        let unclaimed = self
            .orphans_owned_by(peer)
            .filter(|key| would_take_role(self, key) && self.outbox_row(peer, &key.name.into()).is_none())
            .take(COUNTED_RECORDS_MAX);
        let unrequested = if can_hold(self, peer) {
            self.keys_missing_at(peer)
        } else {
            0
        };
        let withheld = usize::from(self.withholds_revocations_from(peer));
        let queued = self
            .outbox_of(peer, None)
            .filter(is_pending)
            .take(COUNTED_RECORDS_MAX)
            .count();

        let pending = queued + unclaimed.count() + unrequested + withheld;
        if !self.region().is_some_and(|own| own.fenced) || !self.has_reformed_council() {
            return pending;
        }
        // After the council was re-formed, identities of lost homes reach `peer` through the successor
        // region, which may not have received them yet. Count them until their new home has sent them here.
        let is_awaited = |row: &&dyn HasHome| self.awaits_home(*row) && self.successor_of(*row) != Some(peer);
        pending + self.home_rows().filter(is_awaited).count()
    }

    /// Whether this region is not fenced, and `peer` has acknowledged or repeatedly refused all its records and reports
    /// of identities. A failback of accounts waits for that, first from their successor and then from their giver.
    pub fn has_shipped_identities(&self, peer: &RegionName) -> bool {
        let is_pending = |row: &Arc<OutboxRow>| {
            let refused = row.refusal.as_ref().map_or(0, |refusal| refusal.count);
            refused < REFUSALS_AWAITED_MAX && !waits_for_other_record(self, row)
        };

        self.check_fence().is_ok()
            && !self
                .outbox_after_keys(peer)
                .take_while(|row| matches!(row.record, RecordId::Identity(_)))
                .any(is_pending)
    }

    /// The keys whose copy came from a backup and has not been confirmed by another region.
    pub(crate) fn unconfirmed_keys(&self) -> impl Iterator<Item = &Arc<Key>> {
        self.derived.unconfirmed.iter().filter_map(|name| self.key(name))
    }
}
