//! Chooses the region that runs a request which is signed for a peer, or which changes a linked key.
//!
//! [`Route`] says what a stand-in serves in every protocol. This module adds the forwarding of signed requests.

use super::query_calls::sts_action;
use super::{Arrival, AuthenticatedRequest, AwsApi, Outcome};
use crate::forwarding::{Origin, PeerRegion, RegionForwarder, has_plaintext};
use crate::refusal::Refusal;
use crate::request;
use crate::sigv4::{AuthHeaders, AwsService, Signed};
use bytes::Bytes;
use kms_authz::{Action, is_blocked};
use kms_domain::vocabulary::RegionName;
use kms_domain::{KmsError, Operation};
use kms_platform::errors::OperationError;
use kms_service::CallAction;
use kms_service::audit::HeldRecords;
use kms_service::stand_in::{Route, Routing, manages_linked_key, with_alternatives};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a stand-in waits for the addressed region, before it serves a read or issues a session itself.
const READ_WAIT_MAX: Duration = Duration::from_secs(1);

/// The same for a revocation, which the addressed region must commit.
const REVOCATION_WAIT_MAX: Duration = Duration::from_millis(2_500);

impl AwsApi {
    /// Whether a KMS request for this region may have to run at a linked key's primary in a stand-in partner.
    pub(super) fn may_go_to_primary(&self, signed: &Signed<'_>) -> bool {
        !self.service.stand_in.regions.is_empty()
            && request::operation(&signed.parts.headers).is_ok_and(manages_linked_key)
    }

    /// Runs or forwards a verified KMS or STS request. `addressed` is the peer that it is signed for, if any.
    pub(super) async fn route(
        &self,
        arrival: &Arrival<'_>,
        addressed: Option<&PeerRegion>,
        auth: &AuthHeaders,
        incoming: AuthenticatedRequest<'_>,
        signed: Signed<'_>,
    ) -> Result<Outcome, Refusal> {
        let origin = if auth.service == AwsService::Sts {
            self.origin(arrival, &incoming.context, sts_action(&signed), false)
        } else {
            let operation = request::operation(&signed.parts.headers)?;
            self.origin(
                arrival,
                &incoming.context,
                Action::Kms(operation),
                operation.is_change(),
            )
        };

        let router = Router {
            api: self,
            forwarder: arrival.forwarder,
            addressed,
            signed,
            origin: &origin,
        };
        Box::pin(router.run(auth, incoming)).await
    }

    /// Whether this node runs the cryptographic operations that `sender` forwards.
    pub(crate) fn accepts_plaintexts_from(&self, sender: &RegionName) -> bool {
        self.service.stand_in.forward_plaintexts
            && self.service.replication.is_partner(sender)
            && self.balancing.readiness.serves_keys()
    }
}

/// Routes one verified request.
struct Router<'a> {
    api: &'a AwsApi,
    /// `None` if the request has been forwarded already.
    forwarder: Option<&'a RegionForwarder>,
    /// The peer that the request is signed for, or `None` for this region.
    addressed: Option<&'a PeerRegion>,
    signed: Signed<'a>,
    origin: &'a Origin<'a>,
}

impl Router<'_> {
    async fn run(&self, auth: &AuthHeaders, incoming: AuthenticatedRequest<'_>) -> Result<Outcome, Refusal> {
        let Some(addressed) = self.addressed else {
            return self.manage(auth, incoming).await;
        };
        let region = addressed.authenticator.region();
        let is_partner = incoming.context.addressed_region.is_some();

        if auth.service == AwsService::Sts {
            return self.stand_in(auth, incoming, region).await;
        }
        let operation = request::operation(&self.signed.parts.headers)?;
        let route = self.api.service.route(&incoming.context, operation);
        if route == Route::Use {
            return self.stand_in(auth, incoming, region).await;
        }
        if !is_partner && (self.forwarder.is_none() || has_plaintext(&self.signed.parts.headers)) {
            return Err(Refusal::Mismatch(format!(
                "Credential should be scoped to a valid region, not '{region}': {operation} must be sent to that \
                 region's own endpoint."
            )));
        }

        if route != Route::Manage
            && let Some(forwarder) = self.forwarder
        {
            if route == Route::Forward {
                let response = forwarder
                    .forward(addressed, &self.signed, self.origin, operation.is_change())
                    .await;
                return Ok(Outcome::Forwarded(response.map_err(|error| {
                    with_alternatives(error, is_partner && operation.is_change())
                })?));
            }
            if let Some(outcome) = self.try_addressed(REVOCATION_WAIT_MAX).await {
                return outcome;
            }
        }

        self.manage_as_stand_in(auth, incoming, region, operation).await
    }

    /// Manages a linked key in place of the addressed `region`.
    async fn manage_as_stand_in(
        &self,
        auth: &AuthHeaders,
        incoming: AuthenticatedRequest<'_>,
        region: &RegionName,
        operation: Operation,
    ) -> Result<Outcome, Refusal> {
        let service = &self.api.service;
        service.check_manages(&incoming.context, operation)?;

        if self.forwarder.is_some() {
            service.record_standing_in(&self.api.balancing.readiness, region);
        }
        self.manage(auth, incoming)
            .await
            .map_err(|refusal| match refusal {
                Refusal::Operation(error) => service.management_error(region, operation, error).into(),
                other => other,
            })
    }

    /// Serves a use of a key or an STS request for the addressed region, unless that region can do better.
    async fn stand_in(
        &self,
        auth: &AuthHeaders,
        mut incoming: AuthenticatedRequest<'_>,
        region: &RegionName,
    ) -> Result<Outcome, Refusal> {
        let service = &self.api.service;
        let deadline = incoming.deadline;
        let state = Arc::clone(&self.api.authenticator.node().view().state);
        let may_forward = !state.is_lost(region) && !is_blocked(&state, &incoming.context);
        drop(state);
        let may_forward_secrets =
            || may_forward && service.stand_in.forward_plaintexts && service.replication.may_reach(region);
        let has_plaintext = has_plaintext(&self.signed.parts.headers);

        let prefers_addressed = match auth.service {
            // This region would issue a guest session, which cannot use single-Region keys.
            AwsService::Sts => may_forward_secrets(),
            _ => may_forward && !has_plaintext,
        };
        if prefers_addressed {
            let forwarded = self.try_addressed(READ_WAIT_MAX).await;
            if let Some(outcome) = forwarded {
                return outcome;
            }
        }

        // The trail must not report a refusal here if the addressed region then serves the call.
        if has_plaintext && may_forward_secrets() {
            let held = HeldRecords::new(Arc::clone(&service.audit));
            incoming.routing = Some(Arc::new(Routing::holding(held)));
        }

        service.record_standing_in(&self.api.balancing.readiness, region);
        let (result, routing) = self.run_here(auth, incoming).await;

        if let Some(held) = routing.held_records() {
            if routing.needs_addressed_region() && may_forward_secrets() {
                let time_left = deadline.saturating_duration_since(Instant::now());
                let forwarded = held.replace_with(self.try_addressed(time_left)).await;
                if let Some(outcome) = forwarded {
                    return outcome;
                }
            }
            held.write().await?;
        }

        result.map(Outcome::Local).map_err(|refusal| match refusal {
            Refusal::Operation(error) => service
                .error_for_caller(Some(region), Some(&routing), error)
                .into(),
            other => other,
        })
    }

    /// Runs an operation on this region's copy of a key, and then at the primary if a linked replica has rejected it.
    async fn manage(
        &self,
        auth: &AuthHeaders,
        incoming: AuthenticatedRequest<'_>,
    ) -> Result<Outcome, Refusal> {
        // A call that a partner has forwarded to its addressed region may go on once more. At the primary it is
        // addressed to another region, so it ends there.
        let forwarder = match self.addressed {
            Some(_) => self.forwarder,
            None => self.api.forwarder.as_ref(),
        };

        let (result, routing) = self.run_here(auth, incoming).await;
        if let Err(Refusal::Operation(OperationError::Kms(KmsError::UnsupportedOperation(_)))) = result
            && let Some((forwarder, primary)) = forwarder.zip(routing.primary())
            && self.api.service.replication.is_partner(primary)
        {
            let primary = forwarder.peer(&self.api.authenticator, primary.clone());
            let response = forwarder.forward(&primary, &self.signed, self.origin, true).await;
            return Ok(Outcome::Forwarded(
                response.map_err(|error| with_alternatives(error, true))?,
            ));
        }
        result.map(Outcome::Local)
    }

    async fn try_addressed(&self, wait_max: Duration) -> Option<Result<Outcome, Refusal>> {
        let response = self
            .forwarder?
            .try_forward(self.addressed?, &self.signed, self.origin, wait_max)
            .await?;
        Some(response.map(Outcome::Forwarded).map_err(Refusal::from))
    }

    async fn run_here(
        &self,
        auth: &AuthHeaders,
        mut incoming: AuthenticatedRequest<'_>,
    ) -> (Result<Bytes, Refusal>, Arc<Routing>) {
        let routing = Arc::clone(incoming.routing.get_or_insert_default());
        self.api
            .service
            .record_use_by(&incoming.context, auth.service.as_str());
        let running = async {
            match auth.service {
                AwsService::Sts => self.api.call_sts(incoming, &self.signed).await,
                _ => self.api.start_kms(auth, incoming, self.signed.clone())?.await,
            }
        };
        let result = running.await;
        if let Err(Refusal::Operation(error)) = &result {
            routing.record_error(error);
        }
        (result, routing)
    }
}
