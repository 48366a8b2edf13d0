//! Decides which operations this region runs in place of the addressed region. Every protocol uses these rules, and
//! `kmsctl` relies on the node's decision.
//!
//! `docs/guides/one-endpoint.md` has the resulting table.

use super::error_text::in_addressed_region;
use super::has_replaced;
use crate::{CallAction, Service};
use kms_authz::{Context, stand_in_serves};
use kms_domain::vocabulary::RegionName;
use kms_domain::{KmsError, Operation};
use kms_platform::errors::{Cause, OperationError};

/// Names the revocation that needs no other region.
pub const BLOCK_ADVICE: &str = "have an operator run `kmsctl blocks add IDENTITY --reason TEXT`";

/// What this region does with a KMS call that is addressed to another region.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// It uses or describes its own copy of the key.
    Use,
    /// It takes access away through its own copy, without waiting for a failover.
    Revoke,
    /// It manages what it can, because the addressed region is declared lost.
    Manage,
    /// Only the addressed region can run the call.
    Forward,
}

/// Whether the operation takes access away, and any copy of a key can pass that on to the others.
const fn revokes_at_any_copy(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::DisableKey
            | Operation::RevokeGrant
            | Operation::RetireGrant
            | Operation::DeleteImportedKeyMaterial
    )
}

/// Whether the operation reads or changes only what the copies of protected or linked keys share.
pub const fn manages_linked_key(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::CreateKey
            | Operation::ListKeys
            | Operation::GetKeyLastUsage
            | Operation::DisableKey
            | Operation::EnableKey
            | Operation::ScheduleKeyDeletion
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
            | Operation::GetParametersForImport
            | Operation::ImportKeyMaterial
            | Operation::DeleteImportedKeyMaterial
            | Operation::CreateGrant
            | Operation::ListGrants
            | Operation::ListRetirableGrants
            | Operation::RevokeGrant
            | Operation::RetireGrant
    )
}

impl Service {
    /// Returns the route of a call that is addressed to another region.
    pub fn route(&self, context: &Context, operation: Operation) -> Route {
        // The context names only a stand-in partner.
        let Some(addressed) = &context.addressed_region else {
            return Route::Forward;
        };

        if stand_in_serves(operation) {
            Route::Use
        } else if self.node.view().state.is_lost(addressed) {
            // A lost region may still respond, but its state is out of date.
            Route::Manage
        } else if revokes_at_any_copy(operation) {
            Route::Revoke
        } else {
            Route::Forward
        }
    }

    /// Checks that this region can run a call that does not have the route [`Route::Use`].
    ///
    /// # Errors
    /// If the operation needs more than the copies of a key share.
    pub fn check_manages(&self, context: &Context, operation: Operation) -> Result<(), OperationError> {
        match &context.addressed_region {
            Some(addressed) if !manages_linked_key(operation) => Err(self.unmanaged(addressed, operation)),
            _ => Ok(()),
        }
    }

    /// Returns the error to send for such a call, once the real one has been audited. The `addressed` region has other
    /// keys and aliases, and tools would create those that seem to be missing.
    pub fn management_error(
        &self,
        addressed: &RegionName,
        operation: Operation,
        error: OperationError,
    ) -> OperationError {
        let view = self.node.view();
        let is_uncertain = match error.exception() {
            "NotFoundException" => !has_replaced(&view.state, addressed),
            "AccessDeniedException" | "AlreadyExistsException" => !view.state.is_successor_of(addressed),
            _ => false,
        };

        if is_uncertain {
            self.unmanaged(addressed, operation)
        } else {
            in_addressed_region(error, &self.region, addressed)
        }
    }

    fn unmanaged(&self, addressed: &RegionName, operation: Operation) -> OperationError {
        let text = format!(
            "{} is standing in for {addressed} and cannot serve this request: it manages only protected and linked keys, \
             for callers that their policies allow",
            self.region
        );
        not_served(with_alternatives(
            OperationError::Timeout(text),
            operation.is_change(),
        ))
    }
}

/// Returns the error for a call that a stand-in cannot serve. Callers retry it like a timeout. Its cause tells `kmsctl`
/// that nothing has changed, so that it may ask another partner.
pub fn not_served(reason: impl ToString) -> OperationError {
    OperationError::Caused(KmsError::DependencyTimeout(reason.to_string()), Cause::NotServed)
}

/// Adds the revocations that work during an outage to the error of a change that an unavailable region must make.
pub fn with_alternatives(error: OperationError, may_revoke: bool) -> OperationError {
    match error {
        OperationError::Timeout(text) if may_revoke => OperationError::Timeout(format!(
            "{text}. Most changes must wait for the region to return, or for a failover. To revoke access during an outage, \
             call DisableKey for a protected or linked key, or {BLOCK_ADVICE}"
        )),
        other => other,
    }
}
