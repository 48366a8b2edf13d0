//! Chooses the region that runs a request which is signed for a peer, or which changes a linked key.
//!
//! `docs/guides/one-endpoint.md` has the table of what a stand-in serves and forwards.

use super::{AuthenticatedRequest, AwsApi, Outcome};
use crate::forwarding::{BLOCK_ADVICE, PeerRegion, RegionForwarder, has_plaintext};
use crate::refusal::Refusal;
use crate::request;
use crate::sigv4::{AuthHeaders, AwsService, Signed};
use bytes::Bytes;
use kms_authz::{is_blocked, stand_in_serves};
use kms_domain::vocabulary::RegionName;
use kms_domain::{KmsError, Operation};
use kms_platform::errors::OperationError;
use kms_service::CallAction;
use kms_service::stand_in::Routing;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a stand-in waits for the addressed region, before it serves a read or issues a session itself.
const READ_WAIT_MAX: Duration = Duration::from_secs(1);

/// The same for DisableKey, which the addressed region must commit.
const DISABLE_WAIT_MAX: Duration = Duration::from_millis(2_500);

/// Whether the operation reads or changes only what the copies of a linked key share.
const fn manages_linked_key(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::DisableKey
            | Operation::EnableKey
            | Operation::CancelKeyDeletion
            | Operation::UpdateKeyDescription
            | Operation::GetKeyPolicy
            | Operation::ListKeyPolicies
            | Operation::PutKeyPolicy
            | Operation::ListResourceTags
            | Operation::TagResource
            | Operation::UntagResource
            | Operation::ListAliases
            | Operation::CreateAlias
            | Operation::UpdateAlias
            | Operation::DeleteAlias
            | Operation::GetKeyRotationStatus
            | Operation::ListKeyRotations
            | Operation::EnableKeyRotation
            | Operation::DisableKeyRotation
            | Operation::RotateKeyOnDemand
    )
}

impl AwsApi {
    /// Whether a KMS request for this region may have to run at a linked key's primary in a stand-in partner.
    pub(super) fn may_go_to_primary(&self, signed: &Signed<'_>) -> bool {
        !self.service.stand_in.regions.is_empty()
            && request::operation(&signed.parts.headers).is_ok_and(manages_linked_key)
    }

    /// Whether this node runs the cryptographic operations that `sender` forwards.
    pub(crate) fn accepts_plaintexts_from(&self, sender: &RegionName) -> bool {
        self.service.stand_in.forward_plaintexts
            && self.service.replication.is_partner(sender)
            && self.balancing.readiness.serves_keys()
    }
}

/// Routes one verified request.
pub(super) struct Router<'a> {
    pub(super) api: &'a AwsApi,
    /// `None` if the request has been forwarded already.
    pub(super) forwarder: Option<&'a RegionForwarder>,
    /// The peer that the request is signed for, or `None` for this region.
    pub(super) addressed: Option<&'a PeerRegion>,
    pub(super) signed: Signed<'a>,
    pub(super) origin: (SocketAddr, bool),
}

impl Router<'_> {
    pub(super) async fn run(
        &self,
        auth: &AuthHeaders,
        incoming: AuthenticatedRequest<'_>,
    ) -> Result<Outcome, Refusal> {
        let Some(addressed) = self.addressed else {
            return self.manage(auth, incoming).await;
        };
        let region = addressed.authenticator.region();
        let is_partner = incoming.context.addressed_region.is_some();

        if auth.service == AwsService::Sts {
            return self.stand_in(auth, incoming, region).await;
        }
        let operation = request::operation(&self.signed.parts.headers)?;
        if is_partner && stand_in_serves(operation) {
            return self.stand_in(auth, incoming, region).await;
        }
        if !is_partner && (self.forwarder.is_none() || has_plaintext(&self.signed.parts.headers)) {
            return Err(Refusal::Mismatch(format!(
                "Credential should be scoped to a valid region, not '{region}': {operation} must be sent to that \
                 region's own endpoint."
            )));
        }

        // A lost region may still respond, but its state is out of date.
        let is_lost = is_partner && self.api.authenticator.node().view().state.is_lost(region);
        if !is_lost && let Some(forwarder) = self.forwarder {
            if !is_partner || operation != Operation::DisableKey {
                let response = forwarder
                    .forward(addressed, &self.signed, self.origin, operation.is_change())
                    .await;
                return Ok(Outcome::Forwarded(response.map_err(|error| {
                    with_alternatives(error, is_partner && operation.is_change())
                })?));
            }
            if let Some(outcome) = self.try_addressed(DISABLE_WAIT_MAX).await {
                return Ok(outcome);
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
        let unserved = || {
            let text = format!(
                "{} is standing in for {region} and cannot serve this request: it manages only existing protected and linked keys, \
                 for callers that their policies allow",
                self.api.service.region
            );
            with_alternatives(OperationError::Timeout(text), operation.is_change()).into()
        };

        if !manages_linked_key(operation) {
            return Err(unserved());
        }

        if self.forwarder.is_some() {
            self.record_standing_in(region);
        }
        self.manage(auth, incoming)
            .await
            .map_err(|refusal| match &refusal {
                // The addressed region has other keys and aliases, and tools would create those that seem to be missing.
                Refusal::Operation(error)
                    if matches!(
                        error.exception(),
                        "NotFoundException" | "AccessDeniedException" | "AlreadyExistsException"
                    ) =>
                {
                    unserved()
                }
                _ => refusal,
            })
    }

    /// Serves a use of a key or an STS request for the addressed region, unless that region can do better.
    async fn stand_in(
        &self,
        auth: &AuthHeaders,
        incoming: AuthenticatedRequest<'_>,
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
                return Ok(outcome);
            }
        }

        self.record_standing_in(region);
        let (result, routing) = self.run_here(auth, incoming).await;

        if has_plaintext && routing.needs_addressed_region() && may_forward_secrets() {
            let time_left = deadline.saturating_duration_since(Instant::now());
            let forwarded = self.try_addressed(time_left).await;
            if let Some(outcome) = forwarded {
                return Ok(outcome);
            }
        }

        result.map(Outcome::Local).map_err(|refusal| match refusal {
            Refusal::Operation(error) => service.error_for_caller(Some(region), error).into(),
            other => other,
        })
    }

    /// Runs an operation on this region's copy of a key, and then at the primary if a linked replica has rejected it.
    async fn manage(
        &self,
        auth: &AuthHeaders,
        incoming: AuthenticatedRequest<'_>,
    ) -> Result<Outcome, Refusal> {
        let (result, routing) = self.run_here(auth, incoming).await;
        if let Err(Refusal::Operation(OperationError::Kms(KmsError::UnsupportedOperation(_)))) = result
            && let Some((forwarder, primary)) = self.forwarder.zip(routing.primary())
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

    /// Counts a call that is served for `region`. For a retired region that is normal, and must raise no alert.
    fn record_standing_in(&self, region: &RegionName) {
        if !self.api.authenticator.node().view().state.is_retired(region) {
            self.api.balancing.readiness.record_standing_in(region);
        }
    }

    async fn try_addressed(&self, wait_max: Duration) -> Option<Outcome> {
        let response = self
            .forwarder?
            .try_forward(self.addressed?, &self.signed, self.origin, wait_max)
            .await;
        response.map(Outcome::Forwarded)
    }

    async fn run_here(
        &self,
        auth: &AuthHeaders,
        mut incoming: AuthenticatedRequest<'_>,
    ) -> (Result<Bytes, Refusal>, Arc<Routing>) {
        let routing = Arc::clone(incoming.routing.insert(Arc::default()));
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

/// Adds the revocations that work during an outage to the error of a change that an unavailable region must make.
fn with_alternatives(error: OperationError, may_revoke: bool) -> OperationError {
    match error {
        OperationError::Timeout(text) if may_revoke => OperationError::Timeout(format!(
            "{text}. To revoke access during an outage, call DisableKey for a protected or linked key, or {BLOCK_ADVICE}"
        )),
        other => other,
    }
}
