//! The audit trail of one node: a hash chain of JSON lines that records each call, its caller and its
//! outcome.
//!
//! ```text
//! FIRST.jsonl       a segment that starts at sequence number FIRST; log shippers follow these
//! FIRST.jsonl.lz4   an older, compressed segment
//! FIRST.index       the index of a closed segment; rebuilt if it is missing
//! active.journal    a durable copy of the newest lines, until their segment is synced
//! changes/          the records of changes that were evicted for space, as a second chain
//! former/ID/        copies of the trails of nodes that have left the region
//! archived          how far the audit archive reached at the last upload
//! ```
//!
//! Each line ends with its node, its sequence number and the SHA-256 of the previous line. Editing, deleting
//! or moving a line therefore breaks the chain. Truncation does not, so the node signs the end every few
//! seconds, and other nodes record that position in their own trails. [`Verifier`] checks all three.
//!
//! | Subject | Location |
//! |---|---|
//! | The contents of a line | [`Event`], [`Term`] |
//! | The names of a caller, and the calls for other regions | `callers.rs`, `stand_ins.rs` |
//! | A line's position in the chain | [`Link`] |
//! | Writing, with one sync for all waiting records | [`Trail`], `queue.rs`, `writer.rs`, `journal.rs` |
//! | Segments, indexes and searches | `store.rs`, `index.rs`, `search.rs` |
//! | Compression and retention | `maintenance.rs` |
//! | Files that another process deleted or changed | `damage.rs` |
//! | Keeping changes through a flood of other calls | `changes.rs` |
//! | Trails of former nodes | [`FormerTrails`], `former_nodes.rs` |
//! | The copy in object storage | [`archive`] |

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod archive;
mod callers;
mod changes;
mod checkpoint;
mod damage;
mod disk;
mod event;
mod former_nodes;
mod former_trails;
#[doc(hidden)]
pub mod fuzzing;
mod index;
mod journal;
mod line;
mod maintenance;
mod opening;
mod queue;
mod search;
mod stand_ins;
mod store;
mod term;
#[cfg(test)]
mod tests;
mod trail;
mod verify;
mod writer;
mod writers;

pub use changes::{changes_of, node_of};
pub use checkpoint::{Checkpoint, Head, Hex, signed_fields};
pub use disk::{Disk, PlainDisk};
pub use event::{
    Additional, CALL, Event, INTENT, INTERRUPTED, Identity, NOTE, Note, Resource, STS_SOURCE,
    SessionAttributes, SessionContext, SessionIssuer, WebIdFederationData,
};
pub use former_nodes::ADMIN_SOURCE;
pub use former_trails::FormerTrails;
pub use line::{Digest, Link, digest_of, link_of};
pub use opening::TrailError;
pub use search::{Line, Query, Span};
pub use term::Term;
pub use trail::{Entry, Options, Record, Trail, TrailStatus, WriteError};
pub use verify::{Finding, NodeReport, Report, Verifier, trail_name};
pub use writers::{GENERATION_MAX, node_id_of, previous_writer, writer_id};
