//! A read-only PKCS#11 token that signs with remote keys, and the protocol in which p11-kit calls it.
//!
//! The crate performs no IO. Its caller splits a program's bytes into [`Frames`], and passes each one to that
//! program's [`Application`]. The resulting [`Step`] is either a response, or names the calls to Concord that
//! the response needs. All applications share one [`Token`].
//!
//! The protocol is not a standard. It is defined by p11-kit's `rpc-message.h`, and its version 0 has several
//! dialects, which `request.rs` describes.

#![forbid(unsafe_code)]

mod application;
mod attribute;
mod description;
mod error;
mod frame;
mod key;
mod mechanism;
mod request;
mod response;
#[cfg(test)]
mod tests;
mod token;
mod wire;

pub use application::{Application, Search, Signing, Step};
pub use error::Error;
pub use frame::{BODY_BYTES_MAX, Frame, Frames};
pub use key::Certificate;
pub use response::Response;
pub use token::{KeyIndex, Token};

/// The byte with which the token answers a client's first byte, whichever version that offers.
pub const PROTOCOL_VERSION: u8 = 0;
