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

use crate::State;
use crate::council::electors::goes_before;
use crate::model::key::{Key, KeyName};
use crate::model::multi_region::{MultiRegion, RecordId};
use crate::model::rows::Refusal;
use crate::multi_region::keys::rotation::is_held_where_needed;
use crate::recovery::claims::eligibility::{can_take, may_claim};
use crate::state::copies::{last_holders, present_succession};
use crate::vocabulary::{RegionName, first_counter};
use std::collections::BTreeSet;
use std::sync::Arc;

/// How often the heir may refuse an account or access key of this region before nobody waits for that any more.
const REFUSALS_WAITED_FOR: u32 = 8;

/// The same where the heir holds the row as a lost home's, and would take it a second time: some two hours.
const LEARNING_WAITED_FOR: u32 = 32;

impl State {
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
