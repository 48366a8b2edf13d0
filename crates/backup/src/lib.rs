//! The backup file: a copy of one region's state that is safe to keep on untrusted storage.
//!
//! The contents are encrypted under a key for this backup, which the region's root key wraps. [`check`]
//! verifies a backup without any secret, because each frame has a checksum that binds it to its position, and
//! the region signs the whole file.
//!
//! ```text
//! file  = "CKMSBACK" | format version u32be | head | encrypted frames | tail
//! frame = kind u8 | length u32be | check 16 | body
//! check = first bytes of SHA-256(backup id | frame number u64be | kind | body)
//! ```
//!
//! A segment of the archived log has the same layout, but starts with `CKMSSEGM`.
//!
//! This crate treats the rows inside the encrypted frames as opaque bytes.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod format;
mod periodic_sync;
mod reader;
mod rows;
mod segment;
mod writer;

pub use format::{FORMAT_VERSION, FRAME_BYTES_MAX, Head};
pub use periodic_sync::PeriodicSyncWriter;
pub use reader::{Checked, Damage, Reader, check};
pub use rows::{append_row, rows};
pub use segment::{Entry, SegmentHead};
pub use writer::Writer;

#[cfg(test)]
mod tests;
