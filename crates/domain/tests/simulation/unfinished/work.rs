//! The kinds of work that a stored run has left unfinished.

use crate::released_levels::{LOSS_LEVEL, PROTECTION_LEVEL, READMISSION_LEVEL, REVOKED_TAKEOVER_LEVEL};
use crate::simulation::harness::invariants::has_split_brain;
use crate::simulation::harness::world::World;
use kms_domain::State;
use kms_domain::model::key::Key;
use kms_domain::model::multi_region::MultiRegion;
use std::collections::BTreeSet;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Work {
    /// An outbox has undelivered records.
    Outbox,
    /// A replica is being created.
    Replica,
    /// A rotation waits for replicas.
    Rotation,
    /// A primary is moving its role.
    Handover,
    /// A region is declared lost, and has not returned.
    Loss,
    /// A region has yet to adopt the newest resolution.
    Resolution,
    /// A copy claims the role of a lost primary.
    Claim,
    /// A copy has yielded to another, and still has no primary.
    Yield,
    /// A successor has yet to take over identities.
    Homes,
    /// A region has declared the others lost without a majority.
    SplitBrain,
    /// A restored region is fenced, and the council has not admitted it.
    Readmission,
    /// A restored region is admitted, but still fenced.
    CatchingUp,
    /// The primary of a protected key is lost.
    ProtectedOrphan,
}

/// Each kind, with the level from which it can occur.
const FIRST_LEVELS: [(Work, u32); 13] = [
    (Work::Outbox, 1),
    (Work::Replica, 1),
    (Work::Rotation, 1),
    (Work::Handover, 1),
    (Work::Loss, LOSS_LEVEL),
    (Work::Resolution, LOSS_LEVEL),
    (Work::Claim, LOSS_LEVEL),
    (Work::Yield, LOSS_LEVEL),
    (Work::Homes, LOSS_LEVEL),
    (Work::SplitBrain, REVOKED_TAKEOVER_LEVEL),
    (Work::Readmission, READMISSION_LEVEL),
    (Work::CatchingUp, READMISSION_LEVEL),
    (Work::ProtectedOrphan, PROTECTION_LEVEL),
];

impl Work {
    pub(super) fn possible_at(level: u32) -> BTreeSet<Self> {
        let possible = FIRST_LEVELS.iter().filter(|(_, first)| *first <= level);
        possible.map(|(work, _)| *work).collect()
    }

    fn is_unfinished_in(self, world: &World, state: &State) -> bool {
        let any_copy = |test: fn(&MultiRegion) -> bool| {
            state
                .keys()
                .any(|key| key.multi_region.as_deref().is_some_and(test))
        };
        let any_orphan = |test: fn(&Key) -> bool| state.orphans().any(|key| test(key));
        let is_fenced = state.region().unwrap().fenced;

        match self {
            Self::Outbox => state.outbox_len() > 0,
            Self::Replica => {
                any_copy(|copy| copy.replicas.values().any(|replica| replica.creation.is_some()))
            }
            Self::Rotation => state.keys().any(|key| key.rotation.pending.is_some()),
            Self::Handover => any_copy(|copy| copy.handover.is_some()),
            Self::Loss => state.losses().any(|loss| loss.is_lost),
            Self::Resolution => world
                .resolutions
                .last()
                .is_some_and(|last| state.resolution(last.number).is_none()),
            Self::Claim => any_orphan(|key| {
                let mut failovers = key.multi_region.iter().flat_map(|copy| &copy.failover);
                failovers.any(|failover| failover.claims)
            }),
            Self::Yield => any_orphan(|key| {
                let mut failovers = key.multi_region.iter().flat_map(|copy| &copy.failover);
                failovers.any(|failover| !failover.yielded_to.is_empty())
            }),
            Self::Homes => !state.homes_to_take().is_empty(),
            Self::SplitBrain => has_split_brain(&world.regions),
            Self::Readmission => is_fenced && !state.is_council_member(),
            Self::CatchingUp => is_fenced && state.is_council_member(),
            Self::ProtectedOrphan => any_orphan(|key| key.owner().is_some()),
        }
    }
}

pub(super) fn unfinished_work(world: &World) -> BTreeSet<Work> {
    let is_unfinished = |work: &Work| {
        let mut regions = world.regions.iter();
        regions.any(|region| work.is_unfinished_in(world, &region.state))
    };
    FIRST_LEVELS
        .iter()
        .map(|(work, _)| *work)
        .filter(is_unfinished)
        .collect()
}
