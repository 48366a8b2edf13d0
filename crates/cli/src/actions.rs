//! What the single commands, `recover`, `setup apply` and the console do to a cluster.
//!
//! An action takes plain values, and returns a typed result. It neither prints nor asks, so its caller has
//! already obtained any confirmation. One that takes long reports what happens meanwhile as a [`Notice`].

pub(crate) mod access_keys;
pub(crate) mod accounts;
pub(crate) mod approvals;
pub(crate) mod audit;
pub(crate) mod blocks;
pub(crate) mod council;
pub(crate) mod disputes;
pub(crate) mod failback;
pub(crate) mod failover;
pub(crate) mod iam;
pub(crate) mod key_access;
pub(crate) mod key_hierarchy;
pub(crate) mod key_stores;
pub(crate) mod keys;
pub(crate) mod leak;
pub(crate) mod lost_revocations;
mod notice;
pub(crate) mod readiness;
pub(crate) mod recover;
pub(crate) mod rolled_back;
pub(crate) mod unseal;
pub(crate) mod wait;

pub(crate) use notice::{Notice, Notify};

use crate::failure::Failure;

/// Returns the entries of all pages of a listing. `fetch` receives a marker, and returns a page with the next
/// marker.
async fn all_pages<T>(
    fetch: impl AsyncFn(Option<String>) -> Result<(Vec<T>, Option<String>), Failure>,
) -> Result<Vec<T>, Failure> {
    let (mut entries, mut marker) = fetch(None).await?;
    while marker.is_some() {
        let (more, next) = fetch(marker).await?;
        entries.extend(more);
        marker = next;
    }
    Ok(entries)
}
