//! Finds and queries the nodes and sites of a cluster, and names those that do not respond. It prints
//! nothing.

pub(crate) mod all_regions;
mod differences;
pub(crate) mod endpoints;
pub(crate) mod nodes;
pub(crate) mod observe;
pub(crate) mod peers;
pub(crate) mod seals;
pub(crate) mod survey;

use crate::failure::Failure;

/// Describes a failure in one line.
pub(crate) fn reason(failure: &Failure) -> String {
    match failure {
        Failure::Unreachable {
            certificate_refused: false,
            ..
        } => "no node responds".to_owned(),
        _ => Vec::from_iter(failure.to_string().split_whitespace()).join(" "),
    }
}

/// Returns the last line of a failure, which has its cause. For a failed connection that is "ENDPOINT:
/// REASON".
pub(crate) fn last_line(failure: &Failure) -> String {
    let text = failure.to_string();
    text.lines().last().unwrap_or_default().trim().to_owned()
}
