//! A backup of a region: one copy of its state in one file, which may lie anywhere.
//!
//! What it holds is sealed under a key of its own, and that key is wrapped by the region's root key. Whether it is whole is seen without
//! any secret ([`check`]): each frame is bound to its place in its backup, and the region has signed them all together.
//!
//! ```text
//! file  = "CKMSBACK" | format version u32be | head | sealed frames | tail
//! frame = kind u8 | length u32be | check 16 | body
//! check = first bytes of SHA-256(backup id | frame number u64be | kind | body)
//! ```
//! It must not know what the sealed frames hold, but for the rows that are strung together in them.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod format;
mod reader;
mod rows;
mod steady;
mod writer;

pub use format::{FORMAT_VERSION, FRAME_BYTES_MAX, Head};
pub use reader::{Checked, Damage, Reader, check};
pub use rows::{append_row, rows};
pub use steady::Steady;
pub use writer::Writer;

#[cfg(test)]
mod tests;
