//! What a key store needs to know about a request. The layer that authorizes calls implements these traits.

use kms_authz::Context;
use kms_domain::model::key::Key;
use kms_domain::vocabulary::KeyArn;
use kms_domain::{Operation, State};

/// An authenticated call to KMS, as it is described to an XKS proxy.
pub trait KmsCall {
    /// The requested operation.
    fn operation(&self) -> Operation;

    /// The caller and the region.
    fn context(&self) -> &Context;

    /// The request id in the call's audit record, if that has one.
    fn audited_id(&self) -> Option<&str>;
}

/// A key that the caller is authorized to use, and whose state allows the operation. Key stores check neither,
/// so only a type that proves both may implement this trait.
pub trait KeyProof {
    /// The key's stored row.
    fn row(&self) -> &Key;

    /// The key's ARN for responses.
    fn arn(&self) -> &KeyArn;

    /// The state that the key was read from.
    fn state(&self) -> &State;
}
