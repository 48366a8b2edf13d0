//! Searches, verifies and copies audit trails and their archives.

pub(crate) mod activity;
pub(crate) mod archive;
pub(crate) mod copying;
pub(crate) mod merged;
pub(crate) mod record;
pub(crate) mod rehearsals;
pub(crate) mod revocations;
pub(crate) mod search;
pub(crate) mod target;
pub(crate) mod trails;

use prost_types::Timestamp;

use crate::json as message;

/// The maximum size of one response, in bytes.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// Formats milliseconds since the Unix epoch, as records have them.
pub(crate) fn time(ms: u64) -> String {
    let seconds = i64::try_from(ms / 1_000).unwrap_or(i64::MAX);
    message::time(seconds, i32::try_from(ms % 1_000 * 1_000_000).unwrap_or_default())
}

/// Converts a time to milliseconds since the Unix epoch.
pub(crate) fn ms_of(time: Timestamp) -> u64 {
    let ms = time.seconds.saturating_mul(1_000);
    u64::try_from(ms.saturating_add(i64::from(time.nanos / 1_000_000))).unwrap_or(0)
}
