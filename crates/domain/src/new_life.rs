//! A region that goes on from an older state than it has had: it was restored, or its disks were exchanged for old copies. What came
//! after that state only others can know. Until they have told it, the region is **fenced**: it uses no key, decides nothing that
//! others share, and does not vote.
//!
//! A restored region begins a new life, which the others do not know. They readmit it by a resolution that names it lost, whatever it
//! was before, and gives its place to the new life. So it is a region that returns from a loss ([`crate::succession`]), but that each
//! of its copies of multi-Region keys has yet to be confirmed: one that was deleted since the backup is not wanted any more.

use crate::commands::give_access_keys_users;
use crate::council::Resolution;
use crate::feature_level::{
    FORGOTTEN_LEVEL, FOUNDING_LEVEL, IAM_LEVEL, KNOWN_ENDS_LEVEL, RESTORE_TIME_LEVEL,
};
use crate::key::{Deletion, DeletionDeadline, Key, KeyName};
use crate::multi_region::{Homed, RecordId, RecordStamp, waits_for_account};
use crate::rows::{HpkeKeyRow, OutboxRow, Region, Row};
use crate::vocabulary::{Epoch, Incarnation, RegionName, Timestamp};
use crate::{Changes, KmsError, State};
use std::fmt;
use std::sync::Arc;

/// How often a fenced region may refuse a record before nobody waits for that any more.
const REFUSALS_WAITED_FOR: u32 = 3;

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

/// What a fenced region waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Awaits {
    /// Its disks are old copies: it has to begin a new life.
    NewLife,
    /// The other regions have not readmitted it.
    Readmission,
    /// So many copies of multi-Region keys have not been confirmed.
    Keys(usize),
    /// So many accounts and access keys have their home in a region that was lost.
    Homes(usize),
    /// There is no other region that could tell it anything.
    Nobody,
}

impl fmt::Display for Awaits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NewLife => {
                f.write_str("it runs on old copies of its disks: put the newest ones back, or restore the region (`kmsd restore`)")
            }
            Self::Readmission => f.write_str(
                "the other regions have not readmitted it: pair it with each of them, and run `kmsctl disaster readmit` in one; or `kmsctl \
                 council refound` here, if all were restored",
            ),
            Self::Keys(count) => write!(f, "{count} copies of multi-Region keys wait for word from other regions"),
            Self::Homes(count) => write!(f, "{count} accounts and access keys wait for word from other regions"),
            Self::Nobody => f.write_str(
                "it knows of no other region that could tell what it has missed: pair it with those that there are, or run `kmsctl region \
                 unfence` if it is alone",
            ),
        }
    }
}

impl State {
    /// The same state as the beginning of a new life, behind the fence. `None` before bootstrap.
    ///
    /// Waiting periods of deletions begin anew: the time since the backup would end them at once, and nobody here knows whether a
    /// deletion was cancelled since.
    pub fn in_new_life(&self, life: &NewLife) -> Option<Self> {
        let region = self.region()?;
        let name = &region.name;
        let feature_level = life.feature_level.max(region.feature_level);
        let region = Region {
            incarnation: life.incarnation,
            feature_level,
            hpke_key: life.hpke_key.id,
            signing_public: life.signing_public,
            signing_private_wrapped: Arc::clone(&life.signing_private_wrapped),
            fenced: true,
            doubted_by: Default::default(),
            // Its time goes on behind a fence, and what it knows does not.
            as_of: region
                .as_of
                .filter(|_| region.fenced && region.doubted_by.is_empty())
                .or(Some(region.log_time)),
            restored_at: (feature_level >= RESTORE_TIME_LEVEL).then(|| life.time.max(region.log_time)),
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
            Row::Key(key) => Some(Row::Key(Arc::new(begun_anew(&key, life.time)))),
            other => Some(other),
        });
        let own = [
            Row::Region(Arc::new(region)),
            Row::HpkeKey(Arc::new(life.hpke_key.clone())),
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

    /// What a fenced region waits for, as far as its state tells; `None` when that is nothing, or when it is not fenced.
    pub fn awaits(&self) -> Option<Awaits> {
        let region = self.region().filter(|region| region.fenced)?;
        if !region.doubted_by.is_empty() {
            return Some(Awaits::NewLife);
        }
        if self.peers().next().is_none() {
            return Some(Awaits::Nobody);
        }
        if !self.is_readmitted() {
            return Some(Awaits::Readmission);
        }
        let keys = self.derived.unconfirmed.len();
        // What this region is to take over itself, it takes afterwards; where all were restored the others wait for that.
        let takes_first = self.has_founded_council();
        let is_awaited = |row: &&dyn Homed| {
            let is_lost = self.has_lost_home(row.home(), row.revision());
            is_lost && (takes_first || !self.is_renewed_here(*row))
        };
        let homes = self.home_rows().filter(is_awaited);
        match (keys, homes.count()) {
            (0, 0) => None,
            (0, homes) => Some(Awaits::Homes(homes)),
            (keys, _) => Some(Awaits::Keys(keys)),
        }
    }

    /// Whether the council has given the region's place to its present life, and named it lost with that.
    pub fn is_readmitted(&self) -> bool {
        let Some(region) = self.region() else {
            return false;
        };
        let newest = self.loss(&region.name).and_then(|loss| loss.resolutions.last());
        let member = newest
            .and_then(|number| self.resolution(*number))
            .and_then(|resolution| resolution.motion.member(&region.name));
        self.is_council_member() && member.is_some_and(|member| member.incarnation == region.incarnation)
    }

    /// The resolution that gave the place of this life of a region to another one.
    pub fn replaced_by(&self, region: &RegionName, incarnation: &[u8]) -> Option<&Resolution> {
        let life_in =
            |resolution: &Resolution| resolution.motion.member(region).map(|member| member.incarnation);
        let present = self.newest_resolution().and_then(|newest| life_in(newest))?;
        let mut resolutions = self.resolutions.values();
        resolutions.find(|resolution| life_in(resolution).is_some_and(|life| life.0 == incarnation))?;
        let is_newer =
            |resolution: &&Arc<Resolution>| life_in(resolution).is_some_and(|life| life.0 != incarnation);
        resolutions
            .find(is_newer)
            .map(AsRef::as_ref)
            .filter(|_| present.0 != incarnation)
    }

    /// How many records this region has yet to tell another one. One that was refused again and again is no news.
    pub fn untold(&self, peer: &RegionName) -> usize {
        let is_news = |row: &&Arc<OutboxRow>| {
            let refused = row.refusal.as_ref().map_or(0, |refusal| refusal.count);
            refused < REFUSALS_WAITED_FOR && !waits_for_account(self, peer, &row.record)
        };
        let told = self.outbox_of(peer, None).filter(is_news).count();
        if !self.region().is_some_and(|own| own.fenced) || !self.has_founded_council() {
            return told;
        }
        // What founders hold of lost homes they hear of from whoever takes it over, which may have yet to hear of it itself.
        let is_awaited = |row: &&dyn Homed| {
            self.has_lost_home(row.home(), row.revision()) && self.heir_of(*row) != Some(peer)
        };
        told + self.home_rows().filter(is_awaited).count()
    }

    /// Whether this region may ask others what it has missed, and tell them what it has: one that is fenced only once it is readmitted.
    pub(crate) fn may_ask(&self) -> bool {
        let region = self.region();
        region.is_some_and(|region| !region.fenced || (region.doubted_by.is_empty() && self.is_readmitted()))
    }

    /// Whether a region may have been restored since this epoch began.
    pub(crate) fn may_have_forgotten(&self, region: &RegionName, epoch: &Epoch) -> bool {
        let newest = self.loss(region).and_then(|loss| loss.resolutions.last());
        let is_later = newest.is_some_and(|number| *number > epoch.generation());
        is_later && self.was_renewed(region) && self.has_level(FORGOTTEN_LEVEL)
    }

    /// Whether a key has ended everywhere: here as a primary, or where it had that role and has said so. A copy from an older backup, which
    /// holds this record, does not bring it back.
    pub(crate) fn was_destroyed(&self, key: &KeyName, held: &RecordStamp) -> bool {
        let Some((ended, own)) = self.tombstone(key).zip(self.region()) else {
            return false;
        };
        let was_primary = ended.stamp.epoch.region == own.name;
        if !self.has_level(KNOWN_ENDS_LEVEL) {
            return was_primary && self.has_level(FOUNDING_LEVEL);
        }
        // A copy from a backup that was let go still names this region, while the key may live on.
        let loss = self
            .ended_by(&ended.stamp.epoch)
            .and_then(|number| self.resolution(number));
        let had_role = was_primary && loss.is_none_or(|loss| ended.deleted_at < loss.motion.time);
        had_role || (ended.incarnation == Incarnation::ALL && *held <= ended.stamp)
    }

    /// Keys whose copies here are from a backup, and have not been confirmed by other regions.
    pub(crate) fn unconfirmed_keys(&self) -> impl Iterator<Item = &Arc<Key>> {
        self.derived.unconfirmed.iter().filter_map(|name| self.key(name))
    }

    /// Refuses what a fenced region does not do.
    ///
    /// # Errors
    /// [`KmsError::Fenced`].
    pub fn check_fence(&self) -> Result<(), KmsError> {
        match self.region().filter(|region| region.fenced) {
            Some(region) => Err(KmsError::Fenced(region.name.clone())),
            None => Ok(()),
        }
    }
}

fn begun_anew(key: &Key, time: Timestamp) -> Key {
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
