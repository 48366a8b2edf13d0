//! The gRPC server that all gRPC listeners share.

mod body;
mod connection_task;
mod messages;
mod metadata;
mod protocol;
mod read_quota;
mod router;
mod server;
mod streams;

pub use body::{MessageLimits, RequestBody};
pub use messages::{respond, respond_with_stream, with_message};
pub use metadata::{timeout_of, user_agent};
pub use router::Router;
pub use server::{Handler, PendingResponse, in_own_task, serve};
// Exported for kms-fuzz, which could otherwise reach this parser only through a running node.
#[doc(hidden)]
pub use metadata::timeout;

#[cfg(test)]
mod tests;
