//! Split brain. Without a majority, two operators can have one region declare all others lost (break-glass).
//! Several partitioned regions may do so at once. Operators later settle the split brain by keeping one
//! region's resolutions.

use super::restored_together::{create_account, destroy, role, world};
use crate::simulation::harness::world::World;
use crate::simulation::multi_region::handovers::{begin_move, key_of};
use kms_domain::feature_level::REVOKED_TAKEOVER_LEVEL;
use kms_domain::model::command::JoinCouncil;
use kms_domain::model::council::{BallotId, Motion, Resolution, Vote};
use kms_domain::model::iam::IamResource;
use kms_domain::model::identity::IdentityId;
use kms_domain::model::multi_region::Role;
use kms_domain::vocabulary::{IamId, IamKind, RegionName, Timestamp};
use kms_domain::{Command, KmsError, State};

impl World {
    fn others(&self, here: usize) -> Vec<usize> {
        (0..self.regions.len()).filter(|there| *there != here).collect()
    }

    /// Sometimes has `here` declare all other regions lost without a majority, even if they are running.
    pub(crate) fn break_glass(&mut self, here: usize) {
        let others = self.others(here);
        let region = &self.regions[here];
        let may = region.state.has_level(REVOKED_TAKEOVER_LEVEL)
            && region.state.is_council_member()
            && !region.cut_off;
        let alarm = others.iter().all(|there| self.regions[*there].cut_off);
        let named = region.state.is_lost(&self.regions[others[0]].name);
        if !may || !(alarm || self.prng.chance(20)) || (named && self.prng.chance(80)) {
            return;
        }
        self.event_counts.count("a region failed over without a majority");
        self.declare_others_lost(here);
    }

    fn declare_others_lost(&mut self, here: usize) {
        let own = self.regions[here].name.clone();
        let others = self.others(here).into_iter();
        let mut lost: Vec<RegionName> = others.map(|there| self.regions[there].name.clone()).collect();
        lost.sort();
        let order = std::iter::once(own.clone()).chain(lost.iter().cloned()).collect();
        let newest = self.regions[here].state.newest_resolution().cloned().unwrap();
        let number = newest.number + 1;
        let mut digest = [u8::try_from(here).unwrap(); 32];
        digest[..8].copy_from_slice(&self.prng.next().to_be_bytes());
        self.trace_step(|| format!("{own} alone declares {lost:?} lost in resolution {number}"));
        let resolution = Resolution {
            number,
            digest,
            ballot: BallotId {
                round: 1,
                region: own.clone(),
            },
            motion: Motion {
                previous: newest.digest,
                members: newest.motion.members.clone(),
                reason: String::new(),
                operator: "alice".into(),
                time: Timestamp(self.now_ms),
                lost,
                order,
                consents: Vec::new(),
                second_operator: Some("bob".into()),
                founders: Vec::new(),
            },
            votes: vec![Vote {
                region: own,
                signature: [0; 64],
            }],
        };
        self.propose_now(here, Command::AdoptResolution(Box::new(resolution)))
            .unwrap();
    }

    /// Settles the split brain: picks one region at random, and has all others adopt its resolutions.
    pub(crate) fn settle_split_brain(&mut self) {
        self.raise_all(REVOKED_TAKEOVER_LEVEL);
        let keep = self.prng.below(self.regions.len());
        let unsettled = |world: &Self| {
            let mut others = world.others(keep).into_iter();
            others.find_map(|other| Some((other, world.unknown_to(other, keep)?)))
        };
        while let Some((other, resolutions)) = unsettled(self) {
            let join = Command::JoinCouncil(Box::new(JoinCouncil { resolutions }));
            match self.propose_now(other, join) {
                Ok(_) => self.event_counts.count("a split brain was settled"),
                Err(refusal) => {
                    let text = refusal.to_string();
                    let is_expected = text.contains("has not declared") || text.contains("nothing to settle");
                    assert!(is_expected, "{text}");
                    self.declare_others_lost(keep);
                }
            }
        }
    }

    /// Returns the resolutions of `there` from the first one that `here` does not share, or `None` if both
    /// hold the same resolutions.
    fn unknown_to(&self, here: usize, there: usize) -> Option<Vec<Resolution>> {
        let all = |state: &State| -> Vec<Resolution> {
            let held = (1..).map_while(|number| state.resolution(number));
            held.map(|resolution| resolution.as_ref().clone()).collect()
        };
        let (own, other) = (all(&self.regions[here].state), all(&self.regions[there].state));
        let same = own.iter().zip(&other).take_while(|(one, two)| one == two).count();
        (own.len() != same || other.len() != same).then(|| other[same..].to_vec())
    }
}

/// Both regions declare each other lost. Region 1 takes over an account, but has already received one of its
/// users with the revision that region 0 gave it after its own declaration. Region 0 stays that user's home
/// until operators settle the split brain.
#[test]
fn user_owned_by_other_side_of_split_brain_cannot_be_changed() {
    let mut world = world(1, 2);
    let account = create_account(&mut world, 0);
    let home = world.regions[0].name.clone();
    let id = IamId::from_random(IamKind::User, world.prng.bytes());
    let user = IamResource::new(id, account, "app", Timestamp(1), home.clone());
    world
        .propose_now(0, Command::PutIamResource(Box::new(user)))
        .unwrap();
    world.converge();
    world.declare_others_lost(0);
    world.settle_losses(0);
    let state = world.regions[0].state.clone();
    world.ship_one(&state, 0, 1, IdentityId::IamResource(id).into());
    world.settle_network();
    world.declare_others_lost(1);
    world.settle_losses(1);
    let deletion = |world: &World, here: usize| {
        let user = world.regions[here].state.iam_resource(&id).unwrap();
        Command::PutIamResource(Box::new(user.ended()))
    };
    let refusal = KmsError::NotHomeRegion(IdentityId::IamResource(id), home);
    assert_eq!(world.propose_now(1, deletion(&world, 1)), Err(refusal));

    world.settle_split_brain();
    world.converge();
    let home = world.index_of(&world.regions[0].state.account(account).unwrap().home);
    world.propose_now(home, deletion(&world, home)).unwrap();
    world.converge();
    world.assert_converged();
}

/// Region 2 declares the others lost while it moves its role to region 1, and so takes the role back.
/// Operators then settle for region 0, which has no copy. Region 1 yields because region 2 comes first, and
/// region 2 yields because its side lost the split brain. From level 11, the first of the two withdraws its
/// yield.
#[test]
fn key_gets_a_primary_when_two_copies_yield_to_each_other() {
    let mut world = world(1, 3);
    let key = key_of(&mut world, 2);
    destroy(&mut world, 0, &key);
    world.converge();
    begin_move(&mut world, &key, 2, 1);
    world.declare_others_lost(2);
    world.settle_losses(2);
    // The region that is kept needs a newer resolution than the other side has.
    (0..2).for_each(|_| world.declare_others_lost(0));
    for here in [1, 2] {
        let resolutions = world.unknown_to(here, 0).unwrap();
        let join = Command::JoinCouncil(Box::new(JoinCouncil { resolutions }));
        world.propose_now(here, join).unwrap();
    }
    world.converge();
    world.assert_converged();
    assert_eq!(role(&world, 2, &key), Some(Role::Primary));
}
