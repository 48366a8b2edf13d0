//! The public gRPC API. It translates messages, identities and errors, and contains no business rules.

mod iam;
mod kms;

pub use iam::IamService;
pub use kms::KmsService;
pub(crate) use kms::request_id;
// Exported for kms-fuzz, which could otherwise reach this parser only through a running node.
#[doc(hidden)]
pub use kms::timeout;
