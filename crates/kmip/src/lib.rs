//! KMIP 1.0 to 1.4: the TTLV encoding, messages, and the meaning of each operation. docs/reference/kmip.md
//! describes the behaviour.
//!
//! The crate is pure. A [`Batch`] yields the [`Request`]s of a message. The server authorizes each one, and then
//! calls [`NewObject::from_request`], [`Scope::change`] or [`Scope::read`]. The first two only prepare a command.

#![forbid(unsafe_code)]

mod attributes;
mod change;
mod cipher;
pub mod codes;
mod create;
mod failure;
pub mod import;
mod locate;
mod message;
mod read;
mod rekey;
pub mod requests;
pub mod responses;
mod scope;
pub mod tag;
pub mod ttlv;

pub use create::NewObject;
pub use failure::{Failure, Reason};
pub use kms_domain::vocabulary::KmipOperation;
pub use locate::{Located, search_for};
pub use message::{Batch, REQUEST_BYTES_MAX, Request, Version, rejection, request_length};
pub use scope::Scope;
