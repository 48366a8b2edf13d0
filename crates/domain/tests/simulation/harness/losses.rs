//! Failover in the simulation: a majority declares regions lost, rightly or wrongly, and those regions later
//! return.

use super::world::World;
use kms_domain::model::command::{ExcludeReplicas, SettleAside, SettleLoss, TakeHomes};
use kms_domain::model::council::{BallotId, CouncilMember, Motion, Resolution, Vote};
use kms_domain::model::key::KeyName;
use kms_domain::model::recovery::RolledBackChanges;
use kms_domain::multi_region::rotation_blocked_by;
use kms_domain::vocabulary::{Incarnation, RegionName, Timestamp};
use kms_domain::{Command, State};
use std::collections::BTreeSet;

impl World {
    /// Forms a council of all regions, and has each adopt its first resolution.
    pub(crate) fn form_council(&mut self) {
        let everybody = (0..self.regions.len()).collect::<Vec<_>>();
        self.resolve(&everybody, Vec::new());
        for here in everybody {
            self.learn_resolution(here);
        }
    }

    /// Appends a resolution that `voters` passed and that declares `lost` lost. No region has adopted it yet.
    /// Returns its failover order, which the caller may change.
    pub(crate) fn resolve(&mut self, voters: &[usize], lost: Vec<RegionName>) -> &mut Vec<RegionName> {
        let before = self
            .resolutions
            .last()
            .map(|before| before.motion.members.clone());
        let present = || self.regions.iter().map(|region| member(region.region()));
        let mut members: Vec<CouncilMember> = before.unwrap_or_else(|| present().collect());
        members.sort_by(|a, b| a.region.cmp(&b.region));
        let mut order = Vec::new();
        if !lost.is_empty() {
            order = members.iter().map(|member| member.region.clone()).collect();
            let turned = self.prng.below(order.len());
            order.rotate_left(turned);
            order.sort_by_key(|region| (lost.contains(region), self.regions[0].state.is_witness(region)));
        }
        let number = self.resolutions.len() as u64 + 1;
        let mut votes: Vec<Vote> = voters
            .iter()
            .map(|voter| vote(self.regions[*voter].name.clone()))
            .collect();
        votes.sort_by(|a, b| a.region.cmp(&b.region));
        self.resolutions.push(Resolution {
            number,
            digest: [u8::try_from(number % 251).unwrap(); 32],
            ballot: BallotId {
                round: 1,
                region: self.regions[voters[0]].name.clone(),
            },
            motion: Motion {
                previous: self.resolutions.last().map_or([0; 32], |before| before.digest),
                members,
                reason: String::new(),
                operator: String::new(),
                time: Timestamp(self.now_ms),
                lost,
                order,
                consents: Vec::new(),
                second_operator: None,
                founders: Vec::new(),
                failback: None,
            },
            votes,
        });
        &mut self.resolutions.last_mut().unwrap().motion.order
    }

    /// Has a connected majority declare the cut-off regions lost, and sometimes a healthy one. In a run that
    /// allows split brain, one region breaks the glass instead.
    pub(crate) fn lose_regions(&mut self) {
        if self.allows_split_brain {
            let here = self.prng.below(self.regions.len());
            return self.break_glass(here);
        }
        let decided = self.resolutions.len() as u64;
        let regions = 0..self.regions.len();
        let false_alarm = self.prng.chance(20).then(|| self.prng.below(regions.len()));
        let is_lost = |here: &usize| self.regions[*here].cut_off || Some(*here) == false_alarm;
        let lost: BTreeSet<RegionName> = regions
            .clone()
            .filter(is_lost)
            .map(|here| self.regions[here].name.clone())
            .collect();
        let may_vote = |here: &usize| {
            let region = &self.regions[*here];
            !region.cut_off && region.state.is_council_member() && newest(&region.state) == decided
        };
        let voters: Vec<usize> = regions.filter(may_vote).collect();
        let is_majority = |count: usize| count * 2 > self.regions.len();
        let left = self.regions.len() - lost.len();
        if decided == 0 || lost.is_empty() || !is_majority(voters.len()) || !is_majority(left) {
            return;
        }
        if self.is_replacing_a_site() {
            return;
        }
        let lost: Vec<RegionName> = lost.into_iter().collect();
        self.event_counts.count(match false_alarm {
            Some(_) => "a healthy region was declared lost",
            None => "a region was declared lost",
        });
        self.trace_step(|| format!("resolution {} declares {lost:?} lost", decided + 1));
        self.resolve(&voters, lost);
        self.learn_resolution(voters[0]);
    }

    /// Whether a site is retiring or dismissed. The scenario then passes the resolutions, until it has replaced that site.
    fn is_replacing_a_site(&self) -> bool {
        self.resolutions.last().is_some_and(|newest| {
            let motion = &newest.motion;
            motion.members.len() < self.regions.len()
                || motion.lost.iter().any(|region| motion.retires(region))
        })
    }

    /// Adopts the next resolution in `here`, if that region proposed it or can reach a region that has it.
    pub(crate) fn learn_resolution(&mut self, here: usize) {
        let held = newest(&self.regions[here].state);
        let Some(next) = self.resolutions.get(held as usize).cloned() else {
            return;
        };
        let first = next.votes[0].region == self.regions[here].name;
        let is_available = self
            .regions
            .iter()
            .any(|other| !other.cut_off && newest(&other.state) > held);
        if first || next.number == 1 || (is_available && !self.regions[here].cut_off) {
            if !next.motion.lost.contains(&self.regions[here].name) {
                self.collect_parcels(here);
            }
            self.propose_now(here, Command::AdoptResolution(Box::new(next)))
                .unwrap();
        }
    }

    /// Does the recovery work of the leader of `here`: claims orphans, unblocks keys that wait for a lost
    /// region, takes over identities, and records the return of lost regions.
    pub(crate) fn settle_losses(&mut self, here: usize) {
        let state = self.regions[here].state.clone();
        let claimed = state.orphans_to_claim().map(|key| key.name);
        let held_up = state.keys_blocked_by_loss().map(|key| key.name);
        let keys: Vec<KeyName> = claimed
            .take(4)
            .chain(held_up.take(4))
            .chain(state.handovers_to_relay())
            .collect();
        if !keys.is_empty() {
            self.propose_now(here, Command::SettleLoss(SettleLoss { keys }))
                .unwrap();
        }
        self.take_homes(here, &state);
        self.complete_failbacks(here, &state);
        for loss in state.losses().filter(|loss| loss.is_lost) {
            let there = &self.regions[self.index_of(&loss.region)];
            let last = *loss.resolutions.last().unwrap();
            let knows = there.state.resolution(last) == state.resolution(last);
            if knows && !there.cut_off && !self.regions[here].cut_off {
                self.event_counts.count("a lost region returned");
                self.propose_now(here, Command::NoteReturn(loss.region.clone()))
                    .unwrap();
            }
        }
    }
}

impl World {
    /// Makes the successor the home region of lost regions' identities, once every other region has reported
    /// its copies.
    fn take_homes(&mut self, here: usize, state: &State) {
        let identities = state.homes_to_take();
        let Some(newest) = state.newest_loss().filter(|_| !identities.is_empty()) else {
            return;
        };
        let reporters = self
            .regions
            .iter()
            .filter(|region| !newest.motion.leaves_out(&region.name));
        let reporters = reporters.filter(|region| region.name != self.regions[here].name);
        let mut settled =
            reporters.map(|region| region.state.generation() == newest.number && region.state.has_settled());
        if settled.all(|settled| settled) {
            let command = Command::TakeHomes(TakeHomes {
                resolution: newest.number,
                identities: identities.into_iter().take(8).collect(),
            });
            self.propose_now(here, command).unwrap();
        }
    }
}

impl World {
    /// Excludes a random region's replicas from the rotations that they block.
    pub(crate) fn exclude(&mut self, here: usize) {
        let there = self.prng.below(self.regions.len());
        let region = self.regions[there].name.clone();
        let state = &self.regions[here].state;
        let is_blocking = |key: &KeyName| rotation_blocked_by(state, key).contains(&region);
        let keys = state.keys().map(|key| key.name).filter(is_blocking);
        let keys: Vec<KeyName> = keys.collect();
        if !keys.is_empty() {
            self.propose_now(here, Command::ExcludeReplicas(ExcludeReplicas { region, keys }))
                .unwrap();
        }
    }

    /// Acts as an operator on one key with rolled-back changes: moves the primary role back to `here`, or
    /// reapplies or discards the changes.
    pub(crate) fn settle_rolled_back(&mut self, here: usize) {
        let state = self.regions[here].state.clone();
        let rolled_back: Vec<RolledBackChanges> = state.rolled_back_changes().collect();
        let Some(rolled_back) = self.prng.pick(&rolled_back).cloned() else {
            return;
        };
        let copy = state
            .key(&rolled_back.key)
            .and_then(|key| key.multi_region.as_deref());
        let primary = copy.map_or(here, |copy| self.index_of(&copy.epoch.region));
        if primary != here && self.prng.chance(90) {
            // The role moves only between enabled copies.
            for region in [primary, here] {
                for command in [
                    Command::CancelKeyDeletion(rolled_back.key),
                    Command::EnableKey(rolled_back.key),
                ] {
                    let _ = self.propose_now(region, command);
                }
            }
            let key = self.regions[primary].state.key(&rolled_back.key).cloned();
            let name = &state.region().unwrap().name;
            if let Some(command) = key.and_then(|key| self.update_primary(primary, &key, name)) {
                self.decide(primary, None, command);
            }
            return;
        }
        let incarnations = rolled_back.replicas.keys().cloned();
        let incarnations = incarnations
            .map(|region| (region, Incarnation(self.prng.bytes())))
            .collect();
        let command = SettleAside {
            key: rolled_back.key,
            adopts: self.prng.chance(70),
            incarnations,
        };
        if self
            .propose_now(here, Command::SettleAside(command.clone()))
            .is_ok()
            && command.adopts
        {
            self.event_counts.count("rolled-back changes were reapplied");
        }
    }
}

fn newest(state: &State) -> u64 {
    state.newest_resolution().map_or(0, |newest| newest.number)
}

pub(crate) fn member(region: &kms_domain::model::rows::Region) -> CouncilMember {
    CouncilMember {
        region: region.name.clone(),
        incarnation: region.incarnation,
        signing_public: region.signing_public,
    }
}

pub(crate) fn vote(region: RegionName) -> Vote {
    Vote {
        region,
        signature: [0; 64],
    }
}
