//! The gRPC server of every listener, and the public gRPC API. The API translates messages, identities and
//! errors, and contains no business rules.

mod body;
mod connection_task;
mod iam;
mod kms;
mod messages;
mod metadata;
mod protocol;
mod read_quota;
mod router;
mod server;
mod streams;

pub(crate) use body::{MessageLimits, RequestBody};
pub(crate) use kms::KmsService;
pub(crate) use messages::{respond, respond_with_stream, with_message};
pub(crate) use metadata::{timeout_of, user_agent};
pub(crate) use router::Router;
pub(crate) use server::{Handler, PendingResponse, in_own_task, serve};
// Exported for kms-fuzz, which could otherwise reach this parser only through a running node.
#[doc(hidden)]
pub use metadata::timeout;
