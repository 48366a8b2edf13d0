//! Prints the notices of an action to standard error.

use kms_text::count;

use super::print_stderr;
use crate::actions::Notice;
use crate::progress::ProgressLines;

/// Returns the receiver for the notices of one action. It limits the rate of progress lines from now on, so a
/// short action prints none.
pub(crate) fn printer() -> impl FnMut(Notice) {
    let mut progress = ProgressLines::start();
    move |notice| match notice {
        Notice::FailingOver { .. } | Notice::CatchingUp { .. } | Notice::FailingBack { .. } => {
            progress.report(&format!("In progress: {}", describe(notice)));
        }
        // The line only introduces the prompt for the secret.
        Notice::SealedNodes { .. } if !kms_seal::input::has_terminal() => {}
        notice => print_stderr(&describe(notice)),
    }
}

fn describe(notice: Notice) -> String {
    match notice {
        Notice::FailingOver { keys } => format!("{} left to fail over", count(keys, "key")),
        Notice::ProgressUnknown { problem } => format!("Cannot read the progress: {problem}"),
        Notice::CatchingUp { region, records } => match records {
            Some(records) => format!("{region} is catching up, with {} left", count(records, "record")),
            None => format!("{region} is catching up"),
        },
        Notice::FailingBack { region, keys } => format!("{} moved to {region}", count(keys, "key")),
        Notice::ChangesNotSettled { problem } => problem,
        Notice::DisputeNotSettled { arn, problem } => format!("{arn}: {problem}"),
        Notice::SealsCopied { from, to } => format!("Copied the seals of node {from} to node {to}."),
        Notice::SealedNodes { region, node_ids } => {
            let ids: Vec<String> = node_ids.iter().map(u64::to_string).collect();
            format!("Sealed nodes of {region}: {}", ids.join(", "))
        }
        Notice::Transferring { report } => report,
        Notice::TrailNotCopied { node_id, problems } => format!(
            "warning: the audit trail of node {node_id} was not copied ({problems}). `kmsctl audit verify` \
             will report it as lost"
        ),
        Notice::TrailKept { node_id, holder_id } => {
            format!("node {holder_id} keeps the audit trail of node {node_id}")
        }
        Notice::TrailUnconfirmed {
            node_id,
            holder_id,
            problem,
        } => format!(
            "warning: node {holder_id} has not confirmed the last lines of node {node_id}'s audit trail \
             ({}). Run `kmsctl audit verify` before you stop node {node_id}",
            problem.as_deref().unwrap_or("it is still copying")
        ),
    }
}
