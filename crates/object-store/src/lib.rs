//! Reads and writes named objects in an S3-compatible bucket or in a mounted folder.
//!
//! A [`Store`] behaves the same for both kinds of [`Location`]. An object appears under its name only when it
//! is complete and durable. Every call has a time limit, and every error is one printable line that names the
//! cause and contains no secret.
//!
//! A bucket is reached only as its [`Settings`] describe. The crate uses no proxy, follows no redirect, and
//! takes credentials from one private file, never from the environment or from an instance metadata service.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod blocking;
mod bucket;
mod download;
mod error;
mod folder;
mod listing_wait;
mod location;
mod settings;
mod store;
mod upload;

pub use download::Download;
pub use error::{Error, ErrorKind, Result};
pub use listing_wait::ListingWait;
pub use location::Location;
pub use settings::Settings;
pub use store::{Entry, Patience, Store};
pub use upload::Upload;

#[cfg(test)]
mod tests;
