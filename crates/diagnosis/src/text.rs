//! Formatting for the sentences and commands of a problem.

use std::fmt::Display;

use kms_text::{count, plural};

/// Formats a duration in one unit, rounded down: "90 seconds", "4 minutes", "3 days".
pub(crate) fn duration(seconds: u64) -> String {
    match seconds {
        0..120 => count(seconds, "second"),
        120..7_200 => count(seconds / 60, "minute"),
        7_200..172_800 => count(seconds / 3_600, "hour"),
        _ => count(seconds / 86_400, "day"),
    }
}

/// Formats a duration in one unit, rounded down: "59s", "4m", "47h", "89d".
pub fn short_duration(seconds: u64) -> String {
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3_600 => format!("{}m", seconds / 60),
        3_600..172_800 => format!("{}h", seconds / 3_600),
        _ => format!("{}d", seconds / 86_400),
    }
}

/// Formats a clock offset: "3 seconds ahead of", "2 minutes behind".
pub(crate) fn offset(offset_ms: i64) -> String {
    let side = if offset_ms < 0 { "behind" } else { "ahead of" };
    format!(
        "{} {side}",
        duration(offset_ms.unsigned_abs().saturating_add(500) / 1_000)
    )
}

/// Joins items as in a sentence: "a", "a and b", "a, b and c".
pub(crate) fn list(items: impl IntoIterator<Item = impl Display>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    match items.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("{} and {last}", rest.join(", ")),
        _ => items.concat(),
    }
}

/// Names nodes by id: "node 1", "nodes 1 and 2".
pub(crate) fn nodes(ids: &[u64]) -> String {
    format!("{} {}", plural(ids.len(), "node", "nodes"), list(ids))
}
