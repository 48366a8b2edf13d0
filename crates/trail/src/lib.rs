//! The audit trail of one node: what was asked of it, by whom, and what became of it, as lines of JSON that form a chain.
//!
//! ```text
//! FIRST.jsonl       a segment: lines from that sequence number on. Log shippers follow these
//! FIRST.jsonl.lz4   an older one, compressed
//! FIRST.index       where what stands in a closed one; made anew if it is missing
//! ```
//!
//! Each line ends with its place: node, sequence number, and the SHA-256 of the line before it. So nothing can be changed,
//! taken out or put elsewhere without a trace, but at the end. The end is held fast by what the node signs every few seconds and
//! by what others have seen of it ([`Verifier`]).
//!
//! | what | where |
//! |---|---|
//! | what a line says | [`Event`], [`Term`] |
//! | its place in the chain | [`Link`] |
//! | one writer, who groups all that waits into one sync | [`Trail`] |
//! | segments, their index, and looking things up | `store.rs`, `index.rs`, `search.rs` |
//! | compressing and removing old ones | `keeper.rs` |

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod checkpoint;
mod disk;
mod event;
#[doc(hidden)]
pub mod fuzzing;
mod index;
mod keeper;
mod line;
mod opening;
mod search;
mod store;
#[cfg(test)]
mod tests;
mod trail;
mod verify;
mod waking;
mod writer;

pub use checkpoint::{Checkpoint, Head, Hex, signed_fields};
pub use disk::{Disk, PlainDisk};
pub use event::{
    Additional, CALL, Event, INTENT, Identity, NOTE, Note, Resource, SessionAttributes, SessionContext,
    SessionIssuer, Term,
};
pub use line::{Digest, Link, digest_of, link_of};
pub use opening::TrailError;
pub use search::{Line, Wanted};
pub use trail::{Entry, Options, Record, Standing, Trail, Unwritten};
pub use verify::{Finding, NodeReport, Report, Verifier};
