//! Queries about sites that leave the installation.
//!
//! A resolution *retires* a region by declaring it lost permanently. A member that is retired keeps running, but
//! never counts as returned. Its callers therefore stay at its partners while it hands everything over, and
//! its dismissal removes its replicas like those of any lost region.

use super::copies::is_known_to_hold;
use super::{Gap, LossStatus, State};
use crate::feature_level::RETIREMENT_LEVEL;
use crate::model::council::{CouncilMember, Motion, Resolution};
use crate::model::identity::{Account, AccountStatus};
use crate::model::key::{Key, Material};
use crate::model::multi_region::RecordId;
use crate::model::rows::OutboxRow;
use crate::vocabulary::{RegionName, Timestamp};
use crate::{Changes, KmsError};
use std::sync::Arc;

/// For this long after its retirement, a site can still issue sessions that other regions accept. Its callers
/// reach it until the load balancers have moved them.
const RETIRING_SESSIONS_MS: u64 = 300_000;

/// The part of a key that exists only in this region.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stranded {
    /// No other site has a copy, or the imported material of a protected key.
    Key,
    /// Other sites have the key, but could not serve all its callers.
    Use(Gap),
}

impl Stranded {
    /// The name in reports.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Key => "no other copy",
            Self::Use(gap) => gap.as_str(),
        }
    }
}

impl Motion {
    /// The latest start of a session from `region` that stays valid, if this motion declares that region lost.
    pub fn last_session_of(&self, region: &RegionName) -> Timestamp {
        if self.retires(region) && self.member(region).is_some() {
            self.time.plus_ms(RETIRING_SESSIONS_MS)
        } else {
            self.time
        }
    }
}

impl State {
    /// The last incarnation of `region` that was a council member, up to the resolution with this number.
    pub(crate) fn last_member(&self, region: &RegionName, number: u64) -> Option<&CouncilMember> {
        let mut resolutions = self.resolutions.range(..=number).rev();
        resolutions.find_map(|(_, resolution)| resolution.motion.member(region))
    }

    /// Whether the council has dismissed `region`, and has no member of that name now.
    pub fn is_former_member(&self, region: &RegionName) -> bool {
        !self.is_member(region) && self.last_member(region, u64::MAX).is_some()
    }

    /// The newest resolution that declared `region` lost, if it retired that region.
    fn retirement_of(&self, region: &RegionName) -> Option<&Arc<Resolution>> {
        let newest = self.resolution(*self.loss(region)?.resolutions.last()?)?;
        newest.motion.retires(region).then_some(newest)
    }

    /// Whether a resolution has retired the member `region`, and the council has yet to dismiss it.
    pub fn is_retiring(&self, region: &RegionName) -> bool {
        self.retirement_of(region)
            .and_then(|retirement| retirement.motion.member(region))
            .is_some_and(|member| self.council().contains(member))
    }

    /// Whether `region` is only a name now: the council has dismissed its lost site, and no region of that name
    /// is paired. Its partners can still serve its protected keys.
    pub fn is_retired(&self, region: &RegionName) -> bool {
        self.loss_status(region) == LossStatus::Dismissed && self.peer(region).is_none()
    }

    /// Returns those of `regions` that are not retired.
    pub fn without_retired<'a>(&self, regions: impl IntoIterator<Item = &'a RegionName>) -> Vec<RegionName> {
        let remaining = regions.into_iter().filter(|region| !self.is_retired(region));
        remaining.cloned().collect()
    }

    /// Whether the resolutions here show that this incarnation was both retired and dismissed.
    pub fn has_retired(&self) -> bool {
        let Some(own) = self.region() else {
            return false;
        };

        let retired = self
            .retirement_of(&own.name)
            .and_then(|retirement| self.last_member(&own.name, retirement.number));
        retired.is_some_and(|member| member.incarnation == own.incarnation) && !self.is_council_member()
    }

    /// Checks that the changes create no key in a site that is retiring or has retired, whichever command makes them.
    /// The site's inventory is therefore final once it shows the retirement. Copies of other sites' keys are allowed.
    pub(crate) fn check_strands_no_key(&self, changes: &Changes) -> Result<(), KmsError> {
        let creates_key = changes
            .keys()
            .any(|key| !key.is_replica() && self.key(&key.name).is_none());

        if creates_key
            && self.has_level(RETIREMENT_LEVEL)
            && let Some(own) = self.region()
            && (self.is_retiring(&own.name) || self.has_retired())
        {
            return Err(KmsError::DependencyTimeout(format!(
                "the site of {} is being retired, and would lose a new key: create it at its successor",
                own.name
            )));
        }
        Ok(())
    }

    /// The incarnation of `region` that was retired while it was a member, unless it has been declared lost again
    /// or replaced. Such a site left by plan, so its sessions outlast its pairing.
    pub fn retired_member(&self, region: &RegionName) -> Option<&CouncilMember> {
        let member = self.retirement_of(region)?.motion.member(region)?;
        (self.is_lost(region) && self.last_member(region, u64::MAX) == Some(member)).then_some(member)
    }

    /// Counts the accounts whose home is `region`, except those that are failing over.
    pub fn accounts_managed_by(&self, region: &RegionName) -> usize {
        self.accounts()
            .filter(|account| account.status != AccountStatus::Deleted && self.needs_as_home(account, region))
            .count()
    }

    /// Whether `region` is the account's home or is getting it back, and no failover is changing that.
    fn needs_as_home(&self, account: &Account, region: &RegionName) -> bool {
        match self.unfinished_failback(account.id) {
            Some((_, failback)) => failback.to == *region,
            None => account.home == *region && !self.awaits_home(account),
        }
    }

    /// Whether `region` is the home of an account or the primary of a key here, and no failover is changing
    /// that. A deleted account counts, because only its home tells a new site that its id is taken.
    pub fn relies_on(&self, region: &RegionName) -> bool {
        self.accounts().any(|account| self.needs_as_home(account, region)) || self.follows_primary_in(region)
    }

    /// The keys that failed over from `region` and were not given back, although it still has a copy.
    pub fn keys_taken_from<'a>(&'a self, region: &'a RegionName) -> impl Iterator<Item = &'a Arc<Key>> {
        self.keys().filter(move |key| {
            key.multi_region.as_deref().is_some_and(|copy| {
                let was_home = copy.lost_home.as_ref() == Some(region) || key.owner() == Some(region);
                was_home && copy.replicas.contains_key(region)
            })
        })
    }

    /// What would be lost of `key` if this site left the installation now.
    pub fn stranded(&self, key: &Key) -> Option<Stranded> {
        if key.was_destroyed() {
            return None;
        }

        let remains = |region: &RegionName| {
            self.site(region).is_some() && self.is_member(region) && !self.is_lost(region)
        };
        let has_other_copy = key.multi_region.as_deref().is_some_and(|copy| {
            let mut created = copy
                .replicas
                .iter()
                .filter(|(_, replica)| replica.creation.is_none());
            remains(&copy.epoch.region) || created.any(|(region, _)| remains(region))
        });
        if !has_other_copy {
            return Some(Stranded::Key);
        }

        let is_only_here = |material: &Arc<Material>| {
            let imported = material.imported.as_ref();
            material.wrapped.is_some() && imported.is_some_and(|imported| imported.imported_in.is_empty())
        };
        if key.is_protected_import() && self.materials_of(key.name, 0).any(is_only_here) {
            return Some(Stranded::Key);
        }
        if self.is_partner_copy(key) {
            return None;
        }

        self.gaps_of(key, &[])
            .find(|gap| matches!(gap, Gap::Grants | Gap::ProxyStore))
            .map(Stranded::Use)
    }

    /// Whether `site` has a copy of the multi-Region key, and the copy here could not replace it. Its state is
    /// regional, so that site cannot know this.
    pub fn has_unusable_copy(&self, key: &Key, site: &RegionName) -> bool {
        let is_shared = key
            .multi_region
            .as_deref()
            .is_some_and(|copy| is_known_to_hold(copy, site));
        let has_regional_state = key.owner().is_none() && key.kmip.is_none();
        is_shared && has_regional_state && (key.deletion.is_some() || key.awaits_import())
    }

    /// Counts the changes that the remaining sites have yet to receive from this one.
    pub fn undelivered_changes(&self) -> usize {
        let remaining = self
            .sites()
            .filter(|peer| self.is_member(&peer.name) && !self.is_lost(&peer.name));

        // Partners erase no protected key at the request of a lost site, so they never accept these notices.
        let is_retiring = self.region().is_some_and(|own| self.is_retiring(&own.name));
        let is_release = |row: &OutboxRow| match &row.record {
            RecordId::Key(key) => {
                !key.key_id.is_multi_region() && self.pending_notice(key, &row.peer).is_some()
            }
            _ => false,
        };

        remaining
            .flat_map(|peer| self.outbox_of(&peer.name, None))
            .filter(|row| !(is_retiring && is_release(row)))
            .count()
    }
}
