//! What becomes of keys whose primary's region is lost.
//!
//! A resolution of the council names the regions that are lost, and an order of succession. It ends every epoch of theirs that is
//! of an earlier generation: whoever holds the resolution takes nothing more from such an epoch, so that what is known of it among
//! the other regions cannot grow. A copy that is left behind, an orphan, may then claim the primary role. It gets it when every
//! member that is not lost has yielded: each has said, and has written down before, that it knows nothing newer of this key and
//! will not take the role itself under this resolution. So at most one takes it, at the first epoch of the resolution's
//! generation, whatever the order was; the order only says who goes first.
//!
//! A lost region that returns adopts the resolution, too, and finds orphans of its own. It claims them like the others, after
//! them: where another copy has taken the role, that one answers, and ships its record.

use crate::council::{CouncilMember, Resolution};
use crate::feature_level::{MUTUAL_YIELD_LEVEL, TAKES_LATER_LEVEL, USERS_TAKEN_LEVEL, YIELDS_LAST_LEVEL};
use crate::identity::IdentityId;
use crate::key::{Key, KeyName};
use crate::multi_region::{Homed, MultiRegion, RecordId, Role, is_held_where_needed, to_be_asked};
use crate::planted::{Fault, is_planted};
use crate::rows::Refusal;
use crate::vocabulary::{Epoch, Incarnation, KeyArn, RegionName, Timestamp, first_counter};
use crate::{KmsError, State};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How often the heir may refuse an account or access key of this region before nobody waits for that any more.
const REFUSALS_WAITED_FOR: u32 = 8;

/// The same where the heir holds the row as a lost home's, and would take it a second time: some two hours.
const LEARNING_WAITED_FOR: u32 = 32;

/// A region that the council has named lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss {
    /// Its name.
    pub region: RegionName,
    /// The resolutions that did, ascending.
    pub resolutions: Vec<u64>,
    /// It has not been heard of since. Nothing waits for what it holds.
    pub away: bool,
    /// Its place was given to another life, which does not know all that the former one did.
    pub renewed: bool,
}

/// Where an orphaned copy stands in finding a new primary for its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Succession {
    /// The resolution under which the rest counts; under a newer one it begins anew.
    pub resolution: u64,
    /// This copy asks the others for the role. One that does not take it finds out so who has it.
    pub claims: bool,
    /// Its state did not allow it the role when it began to ask.
    pub abstains: bool,
    /// Regions to which it has yielded.
    pub yielded_to: BTreeSet<RegionName>,
    /// Regions that have yielded to it.
    pub yielded_by: BTreeMap<RegionName, Yield>,
    /// Regions that have claimed the role and know less of the key than this copy, each with the life of its copy: they are
    /// shipped its record.
    pub behind: BTreeMap<RegionName, Incarnation>,
    /// The newest earlier resolution under which it has yielded, to one that may have taken the role then; zero if there is none.
    pub yielded_before: u64,
}

/// A region's word that it does not take the role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Yield {
    /// The life of its copy; [`Incarnation::UNKNOWN`] where there is none.
    pub incarnation: Incarnation,
    /// Under the step to the claimant's epoch, as under a hand-over.
    pub signature: Arc<[u8]>,
}

impl Succession {
    /// Nothing claimed and nothing yielded yet under the newest resolution.
    pub(crate) fn begin(state: &State, copy: Option<&MultiRegion>) -> Self {
        let last = copy.and_then(|copy| copy.succession.as_ref());
        let yielded = last.map_or(0, |last| match last.yielded_to.is_empty() {
            true => last.yielded_before,
            false => last.resolution,
        });
        Self {
            resolution: state.generation(),
            yielded_before: if state.has_level(YIELDS_LAST_LEVEL) {
                yielded
            } else {
                0
            },
            claims: false,
            abstains: false,
            yielded_to: BTreeSet::new(),
            yielded_by: BTreeMap::new(),
            behind: BTreeMap::new(),
        }
    }

    /// Whether this copy would take the role. It does not once it has yielded to another one, unless that is gone: a copy that is
    /// destroyed does not come back under the same resolution.
    pub fn would_take(&self) -> bool {
        !self.abstains && self.is_free()
    }

    /// Whether nobody to whom this copy has yielded has one.
    pub(crate) fn is_free(&self) -> bool {
        let is_gone = |region| {
            let yielded = self.yielded_by.get(region);
            yielded.is_some_and(|yielded| yielded.incarnation == Incarnation::UNKNOWN)
        };
        self.yielded_to.iter().all(is_gone)
    }
}

impl State {
    /// What the council has decided about a region that was lost once.
    pub fn loss(&self, region: &RegionName) -> Option<&Arc<Loss>> {
        self.losses.get(region)
    }

    /// All of them, in order of region name.
    pub fn losses(&self) -> impl Iterator<Item = &Arc<Loss>> {
        self.losses.values()
    }

    /// The newest resolution that names a region lost. It names all that were lost then.
    pub fn newest_loss(&self) -> Option<&Arc<Resolution>> {
        self.resolution(self.generation())
    }

    /// Its number, which new epochs carry; zero while no region was ever lost.
    pub fn generation(&self) -> u64 {
        let newest = self.losses().filter_map(|loss| loss.resolutions.last());
        newest.max().copied().unwrap_or(0)
    }

    /// The first resolution that has ended this epoch, if one has.
    pub fn ended_by(&self, epoch: &Epoch) -> Option<u64> {
        let loss = self.loss(&epoch.region)?;
        let mut ending = loss.resolutions.iter();
        ending.find(|number| **number > epoch.generation()).copied()
    }

    /// Whether nobody decides for the key of this copy, as far as this region knows: its primary's region is lost, or one to
    /// which the role was on its way; or nobody has said so since the copy came from a backup.
    pub fn is_orphan(&self, copy: &MultiRegion) -> bool {
        copy.unconfirmed || self.has_lost_primary(copy)
    }

    /// Whether a resolution has ended the copy's epoch, or the one to which its role was on its way.
    pub(crate) fn has_lost_primary(&self, copy: &MultiRegion) -> bool {
        let on_its_way = copy.handover.as_ref().map(|handover| &handover.epoch);
        self.ended_by(&copy.epoch).is_some() || on_its_way.is_some_and(|epoch| self.ended_by(epoch).is_some())
    }

    /// Whether this copy took the primary role under a resolution that is not held here any more: operators have settled for that of
    /// another region, which went on without it.
    pub(crate) fn has_given_up(&self, copy: &MultiRegion) -> bool {
        let is_held = |digest: &[u8; 32]| self.resolutions.values().any(|held| held.digest == *digest);
        copy.taken_alone.is_some_and(|digest| !is_held(&digest))
    }

    /// The newest epoch of this copy that others can know of: what it has given up led to none.
    pub(crate) fn believed_epoch<'a>(&self, copy: &'a MultiRegion) -> &'a Epoch {
        let before = copy.taken.last().filter(|_| self.has_given_up(copy));
        before.map_or(&copy.epoch, |taken| &taken.stamp.epoch)
    }

    /// The region that takes over the accounts and access keys of lost homes: the first in the order of succession.
    pub fn heir(&self) -> Option<&RegionName> {
        self.newest_loss()?.motion.order.first()
    }

    /// The region that takes over a row of a lost home: access keys go where their account has its home by now.
    pub(crate) fn heir_of(&self, row: &dyn Homed) -> Option<&RegionName> {
        let account = row.account().and_then(|id| self.account(id));
        let account = account.filter(|account| !self.has_lost_home(&account.home, account.revision));
        account.map(|account| &account.home).or(self.heir())
    }

    /// Whether a resolution has named a row's home lost since the row was changed last.
    pub fn has_lost_home(&self, home: &RegionName, revision: u64) -> bool {
        let newest = self.loss(home).and_then(|loss| loss.resolutions.last());
        newest.is_some_and(|number| revision < first_counter(*number))
    }

    /// Whether a region was the heir of a lost home at some time up to the generation of this revision, but not before the home was
    /// lost.
    pub(crate) fn was_heir(&self, region: &RegionName, revision: u64, home: &RegionName, held: u64) -> bool {
        let Some(loss) = self.loss(home) else {
            return false;
        };
        let mut ending = loss.resolutions.iter();
        let first = ending.find(|number| held < first_counter(**number)).copied();
        let newest = revision / first_counter(1);
        let mut since = first.unwrap_or(u64::MAX)..=newest.min(self.generation());
        since.any(|number| {
            let resolution = self.resolution(number);
            resolution.is_some_and(|resolution| resolution.motion.order.first() == Some(region))
        })
    }

    /// When `lost` was named lost, if that has given a row its present home and revision.
    pub fn taken_from(&self, lost: &RegionName, home: &RegionName, revision: u64) -> Option<Timestamp> {
        let motion = &self.resolution(revision / first_counter(1))?.motion;
        (motion.lost.contains(lost) && motion.order.first() == Some(home)).then_some(motion.time)
    }

    /// Whether the newest loss was decided without a majority, so that regions named lost may have taken roles meanwhile. What is
    /// decided here then goes on in the generation of that loss, above all that they did.
    pub(crate) fn is_unfenced(&self) -> bool {
        self.newest_loss()
            .is_some_and(|newest| newest.motion.is_unfenced())
    }

    /// Whether this region gives a row a new revision, because its home is lost or because a lost region may have taken it.
    pub(crate) fn is_renewed_here(&self, row: &dyn Homed) -> bool {
        let Some(own) = self.region().map(|region| &region.name) else {
            return false;
        };
        match self.has_lost_home(row.home(), row.revision()) {
            true => self.heir_of(row) == Some(own),
            false => {
                let is_older = row.home() == own && row.revision() < first_counter(self.generation());
                is_older && (self.is_unfenced() || self.may_be_made_twice(row))
            }
        }
    }

    /// Whether a row is a user that was made here for an access key which a lost region had: that one may have made it, too, and gives way
    /// only to a revision that says "taken over".
    fn may_be_made_twice(&self, row: &dyn Homed) -> bool {
        let IdentityId::IamResource(user) = row.id() else {
            return false;
        };
        let generation = |revision: u64| revision / first_counter(1);
        let key = user.access_key().filter(|_| self.has_level(USERS_TAKEN_LEVEL));
        let key = key.and_then(|id| self.access_key(&id));
        key.is_some_and(|key| {
            key.home == *row.home() && generation(key.revision) > generation(row.revision())
        })
    }

    /// Whether a region is the heir of lost homes, some of which it has not taken yet.
    pub fn is_to_take_homes(&self, region: &RegionName) -> bool {
        let waits = |row: &dyn Homed| self.has_lost_home(row.home(), row.revision());
        self.heir() == Some(region) && self.home_rows().any(waits)
    }

    /// Accounts and access keys of lost homes that this region is to take over, once all others have told it what they hold.
    pub fn homes_to_take(&self) -> Vec<IdentityId> {
        let renewed = self.home_rows().filter(|row| self.is_renewed_here(*row));
        renewed.map(|row| row.id()).collect()
    }

    /// Whether this region has nothing to do any more under the newest resolution on a loss: it looks for no primary role, and has
    /// told the heir of all that has its home here, above all of what it has taken over under an earlier one.
    pub fn has_settled(&self) -> bool {
        let due = self
            .heir()
            .into_iter()
            .flat_map(|heir| self.outbox_of(heir, None));
        // One that has been refused for minutes is no matter of this loss.
        let is_waited_for = |refusal: &Refusal| match refusal.reason.is_report_pending() {
            true => refusal.count < LEARNING_WAITED_FOR,
            false => refusal.count < REFUSALS_WAITED_FOR,
        };
        let due = due.filter(|row| row.refusal.as_ref().is_none_or(is_waited_for));
        let mut due = due.filter_map(|row| match row.record {
            RecordId::Identity(id) => self.home_row(id),
            RecordId::Key(_) => None,
        });
        !self.seeks_primary_roles() && due.all(|row| self.has_lost_home(row.home(), row.revision()))
    }

    /// The step that one member signs when it yields a key's role to another one under a resolution.
    pub fn yielded_step(&self, resolution: u64, by: &RegionName, to: &RegionName) -> Option<(Epoch, Epoch)> {
        let resolution = self.resolution(resolution)?;
        let (by, to) = (resolution.motion.member(by)?, resolution.motion.member(to)?);
        Some((yielded_epoch(resolution, by), taken_epoch(resolution, to)))
    }

    /// Whether a region may have forgotten what it had decided before it was lost.
    pub(crate) fn was_renewed(&self, region: &RegionName) -> bool {
        self.loss(region).is_some_and(|loss| loss.renewed)
    }

    /// Whether nothing waits for what that region holds.
    pub fn is_away(&self, region: &RegionName) -> bool {
        self.loss(region).is_some_and(|loss| loss.away)
    }

    /// Whether this region's copy of a key may change now what its copies have in common.
    pub fn decides(&self, key: &Key) -> bool {
        self.region().is_some_and(|region| !region.fenced) && self.has_role(key)
    }

    /// Whether it is this region's copy that decides, even if the region is fenced and does not do so now.
    pub(crate) fn has_role(&self, key: &Key) -> bool {
        let copy = key.multi_region.as_ref();
        copy.is_none_or(|copy| copy.decides_shared_state() && !self.is_orphan(copy))
    }

    /// The counter of the epoch to which a primary hands its role over. What was begun after a resolution is not ended by it.
    pub fn next_counter(&self, epoch: &Epoch) -> u64 {
        let next = epoch.counter.saturating_add(1);
        match is_planted(Fault::MovesKeepTheirGeneration) {
            true => next,
            false => next.max(first_counter(self.generation())),
        }
    }

    /// The epoch that is left and the one that follows when the primary of a key hands its role to a region, which a proof names.
    ///
    /// # Errors
    /// Where there is no such role, or no such region.
    pub fn next_epoch(
        &self,
        key: &Key,
        arn: &KeyArn,
        target: &RegionName,
    ) -> Result<(Epoch, Epoch), KmsError> {
        let Some(copy) = &key.multi_region else {
            return Err(KmsError::UnsupportedOperation(format!(
                "{arn} is not a multi-region primary key."
            )));
        };
        let peer = self
            .peer(target)
            .ok_or_else(|| KmsError::RegionNotPaired(target.clone()))?;
        let to = Epoch {
            counter: self.next_counter(&copy.epoch),
            region: target.clone(),
            incarnation: peer.incarnation,
        };
        Ok((copy.epoch.clone(), to))
    }

    /// Orphans here, in the order of ids.
    pub fn orphans(&self) -> impl Iterator<Item = &Arc<Key>> {
        let held = self.losses().flat_map(|loss| {
            let ended = first_counter(loss.resolutions.last().copied().unwrap_or(0));
            let first = (loss.region.clone(), 0, KeyName::FIRST);
            let last = (loss.region.clone(), ended, KeyName::FIRST);
            self.derived.keys_by_holder.range(first..last)
        });
        let held = held.map(|(_, _, name)| name);
        let names: BTreeSet<&KeyName> = held.chain(&self.derived.unconfirmed).collect();
        let keys = names.into_iter().filter_map(|name| self.key(name));
        keys.filter(|key| key.multi_region.as_ref().is_some_and(|copy| self.is_orphan(copy)))
    }

    /// Orphans here for which this region has not asked yet.
    pub fn to_be_claimed(&self) -> impl Iterator<Item = &Arc<Key>> {
        self.orphans().filter(|key| may_claim(self, key))
    }

    /// Copies here that have no primary, or would have none without these regions, behind a key in the order of ids; and whether
    /// the state of each allows it the role.
    pub fn orphans_without(
        &self,
        lost: &[RegionName],
        after: Option<KeyName>,
    ) -> impl Iterator<Item = (KeyName, bool)> {
        let holders: BTreeSet<&RegionName> = self.losses().map(|loss| &loss.region).chain(lost).collect();
        let would_be = |copy: &MultiRegion| {
            self.is_orphan(copy) || last_holders(copy).any(|region| lost.contains(region))
        };
        let mut copies = BTreeSet::new();
        for region in holders {
            let first = (region.clone(), 0, KeyName::FIRST);
            let held = self.derived.keys_by_holder.range(first..);
            for (_, _, name) in held.take_while(|(holder, ..)| holder == region) {
                let key = self.key(name).filter(|_| after.is_none_or(|after| *name > after));
                // One that was destroyed once waits for nobody.
                let key = key.filter(|key| !key.was_destroyed());
                let copy = key.and_then(|key| Some((key, key.multi_region.as_ref()?)));
                if let Some((key, _)) = copy.filter(|(_, copy)| would_be(copy)) {
                    copies.insert((*name, can_take(self, key)));
                }
            }
        }
        copies.into_iter()
    }

    /// Keys here, decided by this region, that the loss of another one holds up. Looks at all keys.
    pub fn held_up_by_loss(&self) -> impl Iterator<Item = &Arc<Key>> {
        self.keys().filter(|key| is_held_up(self, key))
    }

    /// Whether this region has any orphan whose primary it may still become.
    pub fn seeks_primary_roles(&self) -> bool {
        self.orphans().any(|key| {
            let succession = present_succession(self, key);
            match succession.filter(|succession| succession.claims) {
                Some(succession) => succession.would_take(),
                None => can_take(self, key),
            }
        })
    }

    /// The members of the council that go before this region in the order of succession and are not lost.
    pub fn go_before(&self) -> Vec<&RegionName> {
        let Some((region, newest)) = self.region().zip(self.newest_loss()) else {
            return Vec::new();
        };
        let members = self.council().iter().map(|member| &member.region);
        members
            .filter(|member| !newest.motion.leaves_out(member) && goes_before(newest, member, &region.name))
            .collect()
    }
}

/// Whether `one` goes before `other` in the order of succession. Members that came later go last, by name.
pub(crate) fn goes_before(resolution: &Resolution, one: &RegionName, other: &RegionName) -> bool {
    let place = |region: &RegionName| {
        let order = &resolution.motion.order;
        order
            .iter()
            .position(|name| name == region)
            .unwrap_or(order.len())
    };
    (place(one), one) < (place(other), other)
}

/// Whether the copy's state allows it the primary role. One that has the role already keeps it in any state. One from a backup only
/// asks who has it, unless it is known to be lost.
pub(crate) fn can_take(state: &State, key: &Key) -> bool {
    let copy = key.multi_region.as_ref();
    if copy.is_some_and(|copy| copy.unconfirmed && !state.has_lost_primary(copy)) {
        return false;
    }
    let had_it = copy.is_some_and(|copy| copy.role == Role::Primary);
    let creating = copy.is_none_or(|copy| copy.creating);
    had_it || (!creating && key.deletion.is_none() && !key.awaits_import())
}

/// Whether this region decides for the key, and either a rotation waits for lost regions only, or a replica that has not been made
/// was asked for before the newest loss, or a lost region may have taken the role, too.
pub(crate) fn is_held_up(state: &State, key: &Key) -> bool {
    let Some(copy) = key.multi_region.as_ref().filter(|_| state.decides(key)) else {
        return false;
    };
    let pending = key.rotation.pending.as_ref();
    let prepared = pending.and_then(|pending| state.material(&key.name, &pending.material_id));
    let rotates = prepared.is_some_and(|material| is_held_where_needed(state, copy, material));
    let is_old = copy.epoch.generation() < state.generation();
    if is_old && state.is_unfenced() {
        return true;
    }
    if dismissed_replica(state, copy).is_some() {
        return true;
    }
    rotates || (is_old && copy.replicas.values().any(|replica| replica.creation.is_some()))
}

/// A replica in a region that was lost and then dismissed from the council: it is not waited for any more.
pub(crate) fn dismissed_replica<'a>(state: &State, copy: &'a MultiRegion) -> Option<&'a RegionName> {
    let mut replicas = copy.replicas.keys();
    replicas.find(|region| state.is_away(region) && !state.is_member(region))
}

/// What this copy has claimed and yielded under the newest resolution.
pub(crate) fn present_succession<'a>(state: &State, key: &'a Key) -> Option<&'a Succession> {
    let succession = key.multi_region.as_ref()?.succession.as_ref();
    succession.filter(|succession| succession.resolution == state.generation())
}

/// Whether this copy may withdraw its yield to `other`, because both have yielded to each other and this
/// region comes first in the order of succession. That is safe: `other` has yielded and comes later, so it
/// cannot take the role.
///
/// Only a copy that took the role on the losing side of a split brain yields out of order like this.
pub(crate) fn may_withdraw_yield(state: &State, key: &Key, other: &RegionName) -> bool {
    let is_mutual = present_succession(state, key).is_some_and(|own| own.yielded_by.contains_key(other));
    let lost_split_brain = || key.multi_region.iter().any(|copy| state.has_given_up(copy));
    let comes_first = || {
        let newest = state.newest_loss().zip(state.region());
        newest.is_some_and(|(newest, own)| goes_before(newest, &own.name, other))
    };
    state.has_level(MUTUAL_YIELD_LEVEL) && is_mutual && lost_split_brain() && comes_first()
}

/// Whether this region is to ask for the primary role of this orphan, and has not yet.
pub(crate) fn may_claim(state: &State, key: &Key) -> bool {
    // One that could not take the role when it asked may be able to now.
    let undecided = present_succession(state, key).is_none_or(|succession| {
        // Those who have not yielded may have been dismissed since.
        let has_all = || {
            let mut electors = electors(state).into_iter();
            electors.all(|elector| succession.yielded_by.contains_key(elector))
        };
        let only_waits = || state.has_level(TAKES_LATER_LEVEL) && succession.would_take() && has_all();
        let is_able = succession.abstains && can_take(state, key);
        let mut yielded_to = succession.yielded_to.iter();
        let may_withdraw = yielded_to.any(|other| may_withdraw_yield(state, key, other));
        !succession.claims
            || is_able
            || may_withdraw
            || only_waits()
            || !to_be_asked(state, key, succession).is_empty()
    });
    let own = state.region().map(|region| &region.name);
    let newest = state.newest_loss().zip(own);
    let counts = newest.is_some_and(|(newest, own)| newest.motion.member(own).is_some());
    state.may_ask() && undecided && counts && state.is_council_member()
}

/// Whose word a region needs before it takes a role under a resolution: every member's that is not lost, or has founded the council anew
/// with it; a lost region also needs that of the lost ones that go before it. Who became a member later has no say, and takes no role; who was dismissed since has none
/// any more, even if it was admitted again.
pub(crate) fn electors_of<'a>(
    state: &'a State,
    resolution: &'a Resolution,
    claimant: &'a RegionName,
) -> impl Iterator<Item = &'a CouncilMember> {
    let lost = |name: &RegionName| resolution.motion.leaves_out(name);
    resolution.motion.members.iter().filter(move |member| {
        let later = (resolution.number + 1..).map_while(|number| state.resolution(number));
        member.region != *claimant
            && later
                .into_iter()
                .all(|later| later.motion.members.contains(member))
            && (!lost(&member.region)
                || (lost(claimant) && goes_before(resolution, &member.region, claimant)))
    })
}

/// Those of this region, under the newest resolution.
pub(crate) fn electors(state: &State) -> Vec<&RegionName> {
    let newest = state.region().zip(state.newest_loss());
    let electors = newest
        .into_iter()
        .flat_map(|(region, newest)| electors_of(state, newest, &region.name));
    electors.map(|member| &member.region).collect()
}

/// What a member signs away when it yields: the last epoch before a resolution's generation, as if it had that. No planned move
/// counts so far.
pub(crate) fn yielded_epoch(resolution: &Resolution, member: &CouncilMember) -> Epoch {
    Epoch {
        counter: first_counter(resolution.number).saturating_sub(1),
        region: member.region.clone(),
        incarnation: member.incarnation,
    }
}

/// The epoch that a member takes under a resolution.
pub(crate) fn taken_epoch(resolution: &Resolution, member: &CouncilMember) -> Epoch {
    Epoch {
        counter: first_counter(resolution.number),
        region: member.region.clone(),
        incarnation: member.incarnation,
    }
}

/// Whether a region has a copy of the key, as far as this one is known to say. Nobody else is told of its material.
pub(crate) fn is_known_to_hold(copy: &MultiRegion, region: &RegionName) -> bool {
    copy.replicas.contains_key(region) || last_holders(copy).any(|holder| holder == region)
}

/// The regions that may have had the primary role last, as far as an orphaned copy knows.
pub(crate) fn last_holders(copy: &MultiRegion) -> impl Iterator<Item = &RegionName> {
    let target = copy.handover.as_ref().map(|handover| &handover.target);
    std::iter::once(&copy.epoch.region).chain(target)
}
