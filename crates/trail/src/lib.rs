//! The audit trail of one node: what was asked of it, by whom, and what became of it, as lines of JSON that form a chain.
//!
//! ```text
//! FIRST.jsonl       a segment: lines from that sequence number on. Log shippers follow these
//! FIRST.jsonl.lz4   an older one, compressed
//! FIRST.index       where what stands in a closed one; made anew if it is missing
//! changes/          the records of changes that were evicted for space, as a second chain
//! former/ID/        copies of the trails of nodes that have left the region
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
//! | files that another process deleted or changed | `damage.rs` |
//! | keeping changes through a flood of other calls | `changes.rs` |
//! | trails of former nodes | [`Archive`], `former_nodes.rs` |

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod archive;
mod changes;
mod checkpoint;
mod damage;
mod disk;
mod event;
mod former_nodes;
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

pub use archive::Archive;
pub use changes::{changes_of, node_of};
pub use checkpoint::{Checkpoint, Head, Hex, signed_fields};
pub use disk::{Disk, PlainDisk};
pub use event::{
    Additional, CALL, Event, INTENT, INTERRUPTED, Identity, NOTE, Note, Resource, STS_SOURCE,
    SessionAttributes, SessionContext, SessionIssuer, Term,
};
pub use former_nodes::ADMIN_SOURCE;
pub use line::{Digest, Link, digest_of, link_of};
pub use opening::TrailError;
pub use search::{Line, Wanted};
pub use trail::{Entry, Options, Record, Standing, Trail, Unwritten};
pub use verify::{Finding, NodeReport, Report, Verifier, trail_name};
