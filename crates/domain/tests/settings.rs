//! Environment variables that select how much is tested.
//!
//! | Variable | Meaning | Default |
//! |---|---|---|
//! | `CONCORD_SIM_SEEDS` | Number of seeds of each seeded test | 200 |
//! | `CONCORD_SIM_SEED` | Runs this seed alone | |
//! | `CONCORD_SIM_TRACE` | Number of last steps to print when a run fails | 80 with one seed, else 0 |
//! | `CONCORD_SIM_LATE` | Messages that `every_order` may delay, lose or repeat | 1 |
//! | `CONCORD_SIM_EVENTS` | Length of the histories in `every_history` | 4 |
//! | `CONCORD_LONG` | `yes` adds restore, abandon and delete to `every_order`, and more large runs | |
//! | `CONCORD_SIM_LEVEL` | Treats this feature level as the newest | `FEATURE_LEVEL` |
//! | `CONCORD_SIM_LOGS` | Directory for the logs of all runs; see [`crate::replay`] | |

use kms_domain::feature_level::FEATURE_LEVEL;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

#[allow(
    clippy::disallowed_methods,
    reason = "selects what is tested and printed, never what a region does"
)]
fn text(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|text| !text.is_empty())
}

fn number<T: std::str::FromStr>(name: &str) -> Option<T> {
    let text = text(name)?;
    let number = text.parse().ok();
    Some(number.unwrap_or_else(|| panic!("{name} must be a number, but is {text:?}")))
}

/// The seeds that a seeded test runs.
pub(crate) fn seeds() -> Vec<u64> {
    match number("CONCORD_SIM_SEED") {
        Some(seed) => vec![seed],
        None => (0..number("CONCORD_SIM_SEEDS").unwrap_or(200)).collect(),
    }
}

/// How many of its last steps a failing run prints. Tracing is slow, so by default only a single seed is
/// traced.
pub(crate) fn trace_lines_max() -> usize {
    let default = if text("CONCORD_SIM_SEED").is_some() { 80 } else { 0 };
    number("CONCORD_SIM_TRACE").unwrap_or(default)
}

/// How many messages may be late, lost or repeated in one order of events.
pub(crate) fn late_messages_max() -> usize {
    number("CONCORD_SIM_LATE").unwrap_or(1)
}

/// The most events in one history.
pub(crate) fn history_events_max() -> usize {
    number("CONCORD_SIM_EVENTS").unwrap_or(4)
}

/// Whether the tests run in their long form.
pub(crate) fn is_long() -> bool {
    text("CONCORD_LONG").is_some_and(|text| text == "yes")
}

/// The feature level at which the simulation runs, and to which regions upgrade from the floor.
pub(crate) fn newest_level() -> u32 {
    number("CONCORD_SIM_LEVEL").unwrap_or(FEATURE_LEVEL)
}

/// The directory to which every run writes its logs, if one is set.
pub(crate) fn log_directory() -> Option<&'static Path> {
    static DIRECTORY: LazyLock<Option<PathBuf>> =
        LazyLock::new(|| text("CONCORD_SIM_LOGS").map(PathBuf::from));
    DIRECTORY.as_deref()
}
