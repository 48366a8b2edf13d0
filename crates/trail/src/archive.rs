//! The audit archive: a copy of every node's trail in a bucket or a mounted folder, which outlives the disks.
//!
//! ```text
//! INCARNATION/node-ID/HOUR/NUMBER-FIRST-LINES-EARLIEST-UNTIL.jsonl.gz
//! ```
//!
//! The objects of one node in one incarnation form a [`Stream`]. They are numbered, never change, and are
//! each signed together with their path. The store is not trusted: readers check everything that they use.
//!
//! | Subject | Location |
//! |---|---|
//! | Paths, and the contents of an object | `name.rs`, `object.rs` |
//! | Uploading, and how far it has come | [`Uploader`], `progress.rs` |
//! | Reading from the store or through a node | [`Source`] |
//! | The streams, and the keys that sign them | [`Catalog`] |
//! | Searching and verifying | [`search()`], [`search_page`], [`verify()`] |

mod catalog;
mod name;
mod object;
mod page;
mod progress;
mod search;
mod source;
mod upload;
mod verify;

pub use catalog::{Catalog, Origin, Restore, await_listed};
pub use name::Stream;
pub use object::Signer;
pub use page::{Page, PageQuery, Place, search_page};
pub use progress::ArchiveStatus;
pub use search::{Found, search};
pub use source::{Fetched, PATHS_MAX, Source, StoredArchive, Unread};
pub use upload::{Step, UploadError, Uploader};
pub use verify::{ArchiveReport, Checks, StreamReport, verify};

pub(crate) use name::Name;
pub(crate) use object::Object;
pub(crate) use progress::Progress;
