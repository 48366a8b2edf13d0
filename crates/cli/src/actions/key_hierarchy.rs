//! Reads the state of a region's own keys, and takes the steps of a root key rotation that need no operator.

use std::time::Duration;

use kms_proto::admin::v1::{
    CancelRootKeyRotationRequest, ConfirmRootKeyRotationRequest, GetKeyHierarchyRequest, KeyHierarchy,
};

use crate::failure::Failure;
use crate::session::Session;

/// The time limit of a call, which may have to outlast an election.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(20);

/// The time limit of a call that derives a key from a passphrase.
const DERIVATION_TIMEOUT: Duration = Duration::from_secs(90);

/// Reads the state of the region's own keys.
pub(crate) async fn fetch(session: &Session) -> Result<KeyHierarchy, Failure> {
    session.admin(CALL_TIMEOUT)?.call(GetKeyHierarchyRequest {}).await
}

/// Proves that an operator has the new secret of a seal.
pub(crate) async fn present(
    session: &Session,
    request: ConfirmRootKeyRotationRequest,
) -> Result<KeyHierarchy, Failure> {
    let timeout = if request.passphrase.is_some() {
        DERIVATION_TIMEOUT
    } else {
        CALL_TIMEOUT
    };
    session.admin(timeout)?.call(request).await
}

/// Cancels the rotation to the root key `new_key`.
pub(crate) async fn cancel(session: &Session, new_key: &str) -> Result<KeyHierarchy, Failure> {
    let request = CancelRootKeyRotationRequest {
        new_root_key_id: new_key.to_owned(),
    };
    session.admin(CALL_TIMEOUT)?.step("cancel").call(request).await
}
