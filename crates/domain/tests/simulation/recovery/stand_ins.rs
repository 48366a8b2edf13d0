//! A revocation that was acknowledged for a region's callers holds wherever the balancer sends them.
//!
//! Regions 0 and 1 are stand-in partners. A model of the balancer and the replication driver moves the callers of region
//! 0 through outages, failovers, break-glass and returns. The only exemption is the documented one: a region may lack a
//! revocation if the other acknowledged it without reaching it, and the two have not been in contact since.

use crate::simulation::harness::model_crypto::wrap;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::multi_region::linked_keys::linked_in;
use crate::simulation::seeds;
use kms_domain::model::command::{
    CreateAccessKey, CreateAccount, DisableLinkedKey, PutKeyPolicy, RestoreBlocks, UpdatePeerBlocks,
};
use kms_domain::model::identity::{AccessKeyStatus, Block, IdentityId};
use kms_domain::model::key::KeyName;
use kms_domain::model::peer_blocks::PeerBlock;
use kms_domain::vocabulary::AccessKeyId;
use kms_domain::{Command, State};
use std::collections::{BTreeMap, BTreeSet};

const ADDRESSED: usize = 0;
const STAND_IN: usize = 1;
const THIRD: usize = 2;
const STEPS: usize = 60;
const ACCESS_KEYS: usize = 6;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Revocation {
    Disable(KeyName),
    /// Policies are numbers, and each is stricter than the lower ones.
    Policy(KeyName, usize),
    Deletion(AccessKeyId),
    Block(AccessKeyId),
}

struct Run {
    world: World,
    keys: [KeyName; 2],
    access_keys: Vec<AccessKeyId>,
    /// The acknowledged revocations, each with the region that is exempt from it, if any.
    revocations: BTreeMap<Revocation, Option<usize>>,
    has_broken_glass: bool,
}

impl Run {
    fn new(seed: u64) -> Self {
        let (mut world, keys) = linked_in(seed, &[THIRD, STAND_IN, ADDRESSED]);
        let account = CreateAccount {
            id: keys[0].account,
            name: "callers".into(),
        };
        world
            .propose_now(ADDRESSED, Command::CreateAccount(account))
            .unwrap();
        let access_keys: Vec<_> = (0..ACCESS_KEYS)
            .map(|_| AccessKeyId::from_random(world.prng.bytes()))
            .collect();
        for id in &access_keys {
            let command = CreateAccessKey {
                id: *id,
                principal: format!("arn:aws:iam::111122223333:user/{id}").parse().unwrap(),
                secret: wrap(world.regions[ADDRESSED].region(), &[0; 40]),
                user: None,
                creator: None,
            };
            world
                .propose_now(ADDRESSED, Command::CreateAccessKey(Box::new(command)))
                .unwrap();
        }
        world.converge();
        world.heal(NetworkQuality::UNRELIABLE);
        Self {
            world,
            keys,
            access_keys,
            revocations: BTreeMap::new(),
            has_broken_glass: false,
        }
    }

    fn state(&self, here: usize) -> &State {
        &self.world.regions[here].state
    }

    fn down(&self) -> Option<usize> {
        self.world.regions.iter().position(|region| region.cut_off)
    }

    fn serving(&self) -> usize {
        if self.down() == Some(ADDRESSED) {
            STAND_IN
        } else {
            ADDRESSED
        }
    }

    /// Does what the drivers do between partners: `from` copies its blocks, and `to` fetches its pending disables.
    fn share(&mut self, from: usize, to: usize) {
        let (sender, partner) = (self.state(from).clone(), self.world.regions[from].pinned_form());
        for block in sender.blocks() {
            let mut copy = PeerBlock {
                region: partner.name.clone(),
                tag: [0; 32],
                incarnation: partner.incarnation,
                block: Block {
                    all_regions: false,
                    ..Block::clone(block)
                },
                is_lifted: false,
            };
            copy.tag[..20].copy_from_slice(block.of.bare_id().as_bytes());
            if block.all_regions && self.state(to).must_adopt(&copy) {
                let blocks = vec![copy.block.clone()];
                self.world
                    .propose_now(to, Command::RestoreBlocks(RestoreBlocks { blocks }))
                    .unwrap();
            }
            if !self
                .state(to)
                .has_copies_of_blocks(&partner, sender.blocks_checksum())
            {
                let update = UpdatePeerBlocks {
                    region: partner.name.clone(),
                    store: vec![copy],
                    discard: Vec::new(),
                };
                self.world
                    .propose_now(to, Command::UpdatePeerBlocks(update))
                    .unwrap();
            }
        }
        let receiver = self.world.regions[to].name.clone();
        for (key, disables) in sender.pending_disables(&receiver, None) {
            if self.state(to).lacks_disable(&partner.name, &key, disables) {
                let command = DisableLinkedKey {
                    key,
                    reported: disables.to_vec(),
                };
                self.world
                    .propose_now(to, Command::DisableLinkedKey(command))
                    .unwrap();
            }
        }
    }

    /// The conditions under which the balancer uses a region that returns.
    fn has_caught_up(&self, here: usize, partner: usize) -> bool {
        let [own, other] = [here, partner].map(|at| &self.world.regions[at]);
        !other.state.is_lost(&own.name)
            && other.state.pending_record_count(&own.name) == 0
            && other.state.generation() <= own.state.generation()
            && !own.state.awaits_successor(&other.name)
    }

    /// Runs the regions until `here` has caught up with its partner.
    fn catch_up(&mut self, here: usize) {
        for _ in 0..200 {
            self.share(1 - here, here);
            if self.has_caught_up(here, 1 - here) {
                for exempt in self.revocations.values_mut() {
                    exempt.take_if(|exempt| *exempt == here);
                }
                return;
            }
            self.world.round();
        }
        panic!("seed {}: region {here} never catches up", self.world.seed);
    }

    fn revoke(&mut self, step: usize) {
        let key = self.keys[self.world.prng.below(2)];
        let id = self.access_keys[self.world.prng.below(ACCESS_KEYS)];
        let here = self.serving();
        let (revocation, command, decider) = match self.world.prng.below(4) {
            0 => (
                Revocation::Disable(key),
                Command::DisableLinkedKey(DisableLinkedKey {
                    key,
                    reported: Vec::new(),
                }),
                here,
            ),
            1 => (
                Revocation::Policy(key, step),
                Command::PutKeyPolicy(PutKeyPolicy {
                    key,
                    policy: step.to_string(),
                }),
                self.primary_of(key),
            ),
            2 => (
                Revocation::Deletion(id),
                Command::DeleteAccessKey(id),
                self.world
                    .index_of(&self.state(here).access_key(&id).unwrap().home),
            ),
            _ => {
                let block = Block {
                    of: IdentityId::AccessKey(id),
                    reason: "incident".into(),
                    operator: "alice".into(),
                    since: self.world.regions[here].clock(self.world.now_ms + step as u64),
                    all_regions: here == STAND_IN || self.world.prng.chance(50),
                };
                (
                    Revocation::Block(id),
                    Command::BlockIdentity(Box::new(block)),
                    here,
                )
            }
        };
        if self.acknowledges(decider, command) {
            let exempt = self.down();
            self.revocations.entry(revocation).or_insert(exempt);
        }
    }

    fn primary_of(&self, key: KeyName) -> usize {
        let copy = self
            .state(self.serving())
            .key(&key)
            .unwrap()
            .multi_region
            .as_ref()
            .unwrap();
        self.world.index_of(&copy.epoch.region)
    }

    /// Makes a change, and waits for the partner if that is reachable.
    fn acknowledges(&mut self, here: usize, command: Command) -> bool {
        if self.down() == Some(here) || self.world.propose_now(here, command).is_err() {
            return false;
        }
        if self.down().is_none() {
            self.catch_up(1 - here);
            self.catch_up(here);
        }
        true
    }

    fn enable(&mut self) {
        let key = self.keys[self.world.prng.below(2)];
        if self.acknowledges(self.primary_of(key), Command::EnableKey(key)) {
            self.revocations.remove(&Revocation::Disable(key));
        }
    }

    fn fail_over(&mut self, lost: usize) {
        if self.has_broken_glass {
            return;
        }
        // A failover rolls back the key policies that only the lost region has.
        self.revocations.retain(|revocation, exempt| {
            !matches!(revocation, Revocation::Policy(..)) || *exempt != Some(1 - lost)
        });
        let is_unanimous = (0..3).all(|here| {
            self.state(here).newest_resolution().unwrap().number == self.world.resolutions.len() as u64
        });
        if !is_unanimous {
            return;
        }
        if self.world.prng.chance(30) {
            self.has_broken_glass = true;
            self.world.allows_split_brain = true;
            self.world.declare_others_lost(1 - lost);
        } else {
            let order = [1 - lost, THIRD, lost].map(|here| self.world.regions[here].name.clone());
            *self.world.resolve(&[1 - lost, THIRD], vec![order[2].clone()]) = order.to_vec();
            self.world.learn_resolution(1 - lost);
        }
        self.world.settle_losses(1 - lost);
        for _ in 0..6 {
            self.world.round();
        }
    }

    fn end_outage(&mut self, down: usize) {
        self.world.regions[down].cut_off = false;
        if self.has_broken_glass && self.state(down).generation() < self.state(1 - down).generation() {
            // The site refuses its partner's records for a while.
            for _ in 0..6 {
                self.world.round();
            }
            self.world.settle_for(1 - down);
        }
        self.catch_up(down);
        self.check();
        self.catch_up(1 - down);
    }

    fn check(&self) {
        let here = self.serving();
        let (state, addressed) = (self.state(here), &self.world.regions[ADDRESSED].name);
        for (revocation, _) in self
            .revocations
            .iter()
            .filter(|(_, exempt)| **exempt != Some(here))
        {
            let holds = match revocation {
                Revocation::Disable(key) => !state.key(key).unwrap().enabled,
                Revocation::Policy(key, step) => state.key(key).unwrap().policy.parse().ok() >= Some(*step),
                Revocation::Deletion(id) => state.access_key(id).unwrap().status == AccessKeyStatus::Deleted,
                Revocation::Block(id) => state.is_blocked(IdentityId::AccessKey(*id), Some(addressed)),
            };
            assert!(
                holds,
                "seed {}: region {here} has undone {revocation:?}",
                self.world.seed
            );
        }
    }
}

#[test]
fn revocations_follow_callers_through_outages_and_failovers() {
    let mut seen = BTreeSet::new();
    let seeds = seeds();
    for seed in &seeds {
        let mut run = Run::new(*seed);
        for step in 0..STEPS {
            match (run.world.prng.below(12), run.down()) {
                (0..=1, None) => run.world.regions[ADDRESSED].cut_off = true,
                (2, None) => run.world.regions[STAND_IN].cut_off = true,
                (0..=1, Some(down)) => run.end_outage(down),
                (2, Some(down)) => run.fail_over(down),
                // One outage ends as the other begins, so the regions cannot catch up.
                (3, Some(down)) if run.state(down).generation() == run.state(1 - down).generation() => {
                    run.world.regions[down].cut_off = false;
                    run.world.regions[1 - down].cut_off = true;
                }
                (4..=5, _) => run.enable(),
                (6, _) => drop(run.world.round()),
                _ => run.revoke(step),
            }
            run.check();
            seen.insert((
                run.serving(),
                run.state(run.serving()).generation() > 0,
                run.has_broken_glass,
            ));
        }
        if let Some(down) = run.down() {
            run.end_outage(down);
        }
        // EnableKey at the primary permanently undoes a disable from any region.
        run.world.heal(NetworkQuality::RELIABLE);
        for _ in 0..2 {
            run.world.converge();
            run.catch_up(ADDRESSED);
            run.catch_up(STAND_IN);
        }
        run.check();
        for key in run.keys {
            assert!(run.acknowledges(run.primary_of(key), Command::EnableKey(key)));
            assert!(
                [ADDRESSED, STAND_IN]
                    .iter()
                    .all(|here| run.state(*here).key(&key).unwrap().enabled),
                "seed {seed}"
            );
        }
    }
    assert!(seeds.len() < 20 || seen.len() >= 6, "{seen:?}");
}

#[test]
fn disabled_replica_that_takes_over_disables_the_other_copies() {
    let mut run = Run::new(1);
    let key = run.keys[0];
    run.world.heal(NetworkQuality::RELIABLE);
    run.world.regions[ADDRESSED].cut_off = true;
    run.world.propose_now(STAND_IN, Command::DisableKey(key)).unwrap();
    run.fail_over(ADDRESSED);
    run.end_outage(ADDRESSED);
    run.world.converge();
    assert_eq!(run.primary_of(key), STAND_IN);
    assert!((0..3).all(|here| !run.state(here).key(&key).unwrap().enabled));
}
