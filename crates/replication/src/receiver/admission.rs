//! Identifies the caller of a request, and enforces the table in [`crate::access`].

use std::sync::Arc;

use kms_domain::State;
use kms_domain::model::rows::PeerRegion;
use tokio::sync::SemaphorePermit;
use tokio::time::Instant;
use tonic::{Request, Status};

use super::Receiver;
use crate::access::{Condition, Topic};
use crate::calling_region::{CallingRegion, not_paired, pinned_region};
use crate::frame::{Route, Routed};
use crate::recovery::rollback_detection::knows_of_own_rollback;

/// A paired region that has made a request.
pub(crate) struct Caller {
    /// This region's state, from a linearizable read.
    pub(crate) state: Arc<State>,
    pub(crate) peer: Arc<PeerRegion>,
    /// The caller's pinned incarnation, and this region's.
    pub(super) route: Route,
    /// Whether the request names the incarnations of `route`.
    pub(super) names_route: bool,
}

/// A request that passed [`Receiver::admit`].
pub(super) struct Admitted<'a> {
    pub(super) caller: Caller,
    /// The deadline for reads and proposals.
    pub(super) deadline: Instant,
    _permit: SemaphorePermit<'a>,
}

impl Receiver {
    /// Admits a request if this node has capacity for it, and the table lets its caller have `topic`.
    pub(super) async fn admit<T: Routed>(
        &self,
        request: &Request<T>,
        topic: Topic,
    ) -> Result<Admitted<'_>, Status> {
        self.admit_with(self.permit_for(topic)?, request, topic).await
    }

    /// Like [`Receiver::admit`], for a request that counts against another limit than the rest of its topic.
    pub(super) async fn admit_with<'a, T: Routed>(
        &self,
        permit: SemaphorePermit<'a>,
        request: &Request<T>,
        topic: Topic,
    ) -> Result<Admitted<'a>, Status> {
        let identity = Self::identity(request)?;
        let deadline = Instant::now() + self.limits.region_timeout;
        let state = self.confirmed_state(deadline).await?;

        let caller = Self::caller(state, identity, |route| route.is_named_by(request.get_ref()))?;
        self.check_access(&caller, topic).await?;
        Ok(Admitted {
            caller,
            deadline,
            _permit: permit,
        })
    }

    pub(super) fn identity<T>(request: &Request<T>) -> Result<&CallingRegion, Status> {
        request
            .extensions()
            .get::<CallingRegion>()
            .ok_or_else(|| Status::unauthenticated("the caller presented no region certificate"))
    }

    /// Fails if the caller's region is not paired with this one.
    pub(super) fn caller(
        state: Arc<State>,
        identity: &CallingRegion,
        names_route: impl FnOnce(&Route) -> bool,
    ) -> Result<Caller, Status> {
        let peer = pinned_region(&state, identity)?;
        let route = Route::between(Self::bootstrapped(&state)?, &peer).reversed();
        Ok(Caller {
            names_route: names_route(&route),
            state,
            peer,
            route,
        })
    }

    /// Fails unless the table lets the caller have `topic`.
    pub(crate) async fn check_access(&self, caller: &Caller, topic: Topic) -> Result<(), Status> {
        if let Some(driver) = &self.driver
            && !topic.is_served_despite(Condition::TooOld)
        {
            driver.learn_level_of_caller(&caller.peer).await;
        }

        match self.obstacle(caller, topic) {
            Some(condition) => Err(self.refusal(caller, condition)),
            None => Ok(()),
        }
    }

    /// Returns the first condition that rules out `topic`, as far as this node knows.
    pub(crate) fn obstacle(&self, caller: &Caller, topic: Topic) -> Option<Condition> {
        Condition::ALL
            .into_iter()
            .find(|condition| !topic.is_served_despite(*condition) && self.applies(*condition, caller))
    }

    pub(super) fn applies(&self, condition: Condition, caller: &Caller) -> bool {
        let Caller { state, peer, .. } = caller;
        let driver = self.driver.as_ref();
        match condition {
            // An unpaired region never becomes a `Caller`.
            Condition::Unpaired => false,
            Condition::OtherIncarnation => !caller.names_route,
            Condition::RolledBack => driver.is_some_and(|driver| driver.is_rolled_back(peer)),
            Condition::TooOld => driver.is_some_and(|driver| driver.too_old(peer).is_some()),
            Condition::Lost => state.is_lost(&peer.name),
            Condition::Witness => !state.shares_with(peer),
            Condition::NotPartner => !driver.is_some_and(|driver| driver.is_partner(&peer.name)),
            Condition::NotMember => !state.is_member(&peer.name),
            Condition::RolledBackHere => knows_of_own_rollback(state),
            Condition::FencedHere => state.check_fence().is_err(),
        }
    }

    /// Every release keeps its records after a call that fails, whatever the status, and tries again.
    fn refusal(&self, caller: &Caller, condition: Condition) -> Status {
        let name = &caller.peer.name;
        match condition {
            Condition::Unpaired => not_paired(),
            Condition::OtherIncarnation => Status::failed_precondition(
                "the request does not match the current incarnations of the two regions; pair them again",
            ),
            Condition::RolledBack => Status::failed_precondition(format!(
                "{name} was rolled back to old copies of its disks and must be restored"
            )),
            Condition::TooOld => {
                // Another heartbeat may have shown the upgrade since the check.
                let too_old = self
                    .driver
                    .as_ref()
                    .and_then(|driver| driver.too_old(&caller.peer));
                Status::failed_precondition(too_old.map_or_else(
                    || format!("{name} has only just been upgraded: try again"),
                    |error| error.to_string(),
                ))
            }
            Condition::Lost => Status::failed_precondition(format!("{name} was declared lost")),
            Condition::Witness => Status::permission_denied("a witness only votes"),
            Condition::NotPartner => {
                Status::permission_denied(format!("{name} is not in stand_in.regions here"))
            }
            Condition::NotMember => Status::permission_denied("only members of the council may ask that"),
            Condition::RolledBackHere | Condition::FencedHere => Status::aborted("this region is fenced"),
        }
    }
}
