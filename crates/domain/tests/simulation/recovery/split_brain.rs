//! Split brain. Without a majority, two operators can have one region declare all others lost (break-glass).
//! Several partitioned regions may do so at once. Operators later settle the split brain by keeping one
//! region's resolutions.

use super::restored_together::{create_account, delete, destroy, role, world};
use crate::released_levels::SPLIT_BRAIN_REPLICAS_LEVEL;
use crate::simulation::harness::levels::Levels;
use crate::simulation::harness::network::NetworkQuality;
use crate::simulation::harness::world::World;
use crate::simulation::multi_region::handovers::{begin_move, key_of};
use kms_domain::model::command::JoinCouncil;
use kms_domain::model::council::{BallotId, Motion, Resolution, Vote};
use kms_domain::model::iam::IamResource;
use kms_domain::model::identity::IdentityId;
use kms_domain::model::key::KeyName;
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
        let may = region.state.is_council_member() && !region.cut_off && !region.region().is_witness;
        let alarm = others.iter().all(|there| self.regions[*there].cut_off);
        let named = region.state.is_lost(&self.regions[others[0]].name);
        if !may || !(alarm || self.prng.chance(20)) || (named && self.prng.chance(80)) {
            return;
        }
        self.event_counts.count("a region failed over without a majority");
        self.declare_others_lost(here);
    }

    pub(crate) fn declare_others_lost(&mut self, here: usize) {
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
                failback: None,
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

    /// Has every other region adopt the resolutions of `keep`.
    pub(crate) fn settle_for(&mut self, keep: usize) {
        for here in self.others(keep) {
            let resolutions = self.unknown_to(here, keep).unwrap();
            let join = Command::JoinCouncil(Box::new(JoinCouncil { resolutions }));
            self.propose_now(here, join).unwrap();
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
/// region 2 yields because its side lost the split brain. The first of the two withdraws its yield.
#[test]
fn key_gets_a_primary_when_two_copies_yield_to_each_other() {
    let mut world = world(1, 3);
    let key = key_with_replicas(&mut world, 2, &[1]);
    begin_move(&mut world, &key, 2, 1);
    take_role_alone(&mut world, 2);
    // The region that is kept needs a newer resolution than the other side has.
    (0..2).for_each(|_| world.declare_others_lost(0));
    world.settle_for(0);
    converge_to_one_primary(&mut world, &key);
    assert_eq!(role(&world, 2, &key), Some(Role::Primary));
}

/// The roles of the regions in [`settle_after_a_new_replica`].
#[derive(Debug, Clone, Copy)]
struct Sides {
    /// The key's primary before the split brain.
    home: usize,
    /// The key's only replica before the split brain. It breaks the glass, and takes the role.
    taker: usize,
    /// Breaks the glass too, and then gets a replica from another side.
    replica: usize,
    /// The region that operators keep. It may be one of the others.
    kept: usize,
    /// Whether the replica comes from `home`, which takes back a role that it was moving, or from `taker`.
    is_from_home: bool,
    /// Whether the replica is pending deletion, and thus not eligible.
    is_deleted: bool,
}

/// Creates a key whose only replicas are in `replicas`.
fn key_with_replicas(world: &mut World, home: usize, replicas: &[usize]) -> KeyName {
    let key = key_of(world, home);
    for here in world
        .others(home)
        .into_iter()
        .filter(|here| !replicas.contains(here))
    {
        destroy(world, here, &key);
    }
    world.converge();
    key
}

fn take_role_alone(world: &mut World, here: usize) {
    world.declare_others_lost(here);
    world.settle_losses(here);
    world.commit_all(here);
}

/// Requests a replica in `there`, and delivers the record only to `informed`.
fn replicate(world: &mut World, key: KeyName, here: usize, there: usize, informed: usize) {
    let command = world.replicate_key(key, world.regions[there].name.clone());
    world.propose_now(here, command).unwrap();
    world.deliver_due(here, informed);
}

fn settle_after_a_new_replica(world: &mut World, sides: Sides) -> KeyName {
    world.form_council();
    let key = key_with_replicas(world, sides.home, &[sides.taker]);
    world.declare_others_lost(sides.replica);
    take_role_alone(world, sides.taker);
    if sides.is_from_home {
        begin_move(world, &key, sides.home, sides.taker);
        take_role_alone(world, sides.home);
    }
    let source = if sides.is_from_home {
        sides.home
    } else {
        sides.taker
    };
    replicate(world, key, source, sides.replica, sides.replica);
    assert_eq!(role(world, sides.replica, &key), Some(Role::Replica), "{sides:?}");
    if sides.is_deleted {
        delete(world, sides.replica, &key);
    }
    (0..2).for_each(|_| world.declare_others_lost(sides.kept));
    world.settle_for(sides.kept);
    key
}

fn converge_to_one_primary(world: &mut World, key: &KeyName) {
    world.converge();
    world.assert_converged();
    let is_primary = |here: &usize| role(world, *here, key) == Some(Role::Primary);
    assert_eq!((0..world.regions.len()).filter(is_primary).count(), 1);
}

/// The other copies cannot accept the new replica's record, so the replica must not wait for that before it
/// yields. The failover order depends on the regions' names, so the test tries every assignment.
#[test]
fn key_gets_one_primary_after_a_losing_side_created_a_replica() {
    for number in 0..1 << 10 {
        let [home, taker, replica, kept] = [0, 2, 4, 6].map(|shift| (number >> shift) & 3);
        let [is_from_home, is_deleted] = [8, 9].map(|shift| (number >> shift) & 1 == 1);
        if home != taker && home != replica && taker != replica {
            let sides = Sides {
                home,
                taker,
                replica,
                kept,
                is_from_home,
                is_deleted,
            };
            let mut world = World::new(number as u64, 4, NetworkQuality::RELIABLE);
            let key = settle_after_a_new_replica(&mut world, sides);
            converge_to_one_primary(&mut world, &key);
        }
    }
}

#[test]
fn upgrade_ends_the_wait_for_a_replica_from_a_losing_side() {
    let sides = Sides {
        home: 1,
        taker: 2,
        replica: 0,
        kept: 0,
        is_from_home: false,
        is_deleted: true,
    };
    let levels = Levels::upgrading_from(SPLIT_BRAIN_REPLICAS_LEVEL - 1);
    let mut world = World::with_levels(1, 3, NetworkQuality::RELIABLE, levels);
    let key = settle_after_a_new_replica(&mut world, sides);
    assert!(
        !(0..20).any(|_| world.round()),
        "the rules of a released level have changed"
    );
    world.raise_all(levels.last);
    converge_to_one_primary(&mut world, &key);
}

/// Regions 0 and 2 each request a replica in region 3, which creates only the second. The region that is
/// kept knows only of the first.
#[test]
fn replica_from_a_losing_side_replaces_one_that_was_never_created() {
    let mut world = world(1, 4);
    let key = key_with_replicas(&mut world, 0, &[1, 2]);
    world.declare_others_lost(3);
    take_role_alone(&mut world, 2);
    replicate(&mut world, key, 2, 3, 3);
    replicate(&mut world, key, 0, 3, 1);
    (0..2).for_each(|_| take_role_alone(&mut world, 1));
    world.settle_for(1);
    converge_to_one_primary(&mut world, &key);
    assert_eq!(role(&world, 3, &key), Some(Role::Replica));
}

/// Region 1 never learns that its request was granted, and repeats it with a stamp above both tombstones.
#[test]
fn request_from_another_side_does_not_recreate_a_deleted_replica() {
    let mut world = world(1, 3);
    let key = key_with_replicas(&mut world, 0, &[1]);
    (0..3).for_each(|here| take_role_alone(&mut world, here));
    for here in [1, 0] {
        let command = world.replicate_key(key, world.regions[2].name.clone());
        world.propose_now(here, command).unwrap();
        world.drive_all(here, 2);
        world.deliver();
        world.commit_next(2, false);
        destroy(&mut world, 2, &key);
    }
    (1..3).for_each(|here| take_role_alone(&mut world, here));
    world.deliver_due(1, 2);
    assert_eq!(role(&world, 2, &key), None);
}
