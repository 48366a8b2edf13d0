//! `kmsctl region unfence`: lets a restored region use its keys again.

mod archived;

use kms_proto::admin::v1::{LiftFenceRequest, LiftFenceResponse};
use kms_text::count;
use serde_json::{Value, json};

use self::archived::Description;
use crate::actions::audit::revocations::Revocations;
use crate::actions::lost_revocations;
use crate::approval::approval_instructions;
use crate::confirm::confirm;
use crate::failure::Failure;
use crate::output::Column;
use crate::output::lost_revocations::show;
use crate::output::restored_access::report;
use crate::session::{Session, TIMEOUT};
use crate::{json as message, output};

/// Arguments of `kmsctl region unfence`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
A fenced region uses no keys. It lifts the fence automatically once it has been readmitted and has caught
up with the other regions. Use --dry-run to see what it is waiting for. After a restore, --dry-run also
lists the revocations that the audit archive has and the backup lacks. No option lifts the fence before
each lost revocation is applied or discarded: see `kmsctl disaster revocations`.")]
pub(crate) struct Unfence {
    /// Only show what the region is waiting for and how old its state is
    #[arg(long)]
    dry_run: bool,
    /// Lift the fence without catching up from the other regions. Without a value, prints an approval code
    /// with which a second operator must repeat the command within 15 minutes
    #[arg(long, value_name = "APPROVAL", num_args = 0..=1, default_missing_value = "")]
    break_glass: Option<String>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

const FENCE: &[Column] = &[
    ("fenced", "/Fenced"),
    ("waiting for", "/WaitsFor"),
    ("would be refused", "/Refusal"),
    ("state as of", "/AsOf"),
    ("enabled keys", "/EnabledKeys"),
    ("active access keys", "/ActiveAccessKeys"),
    ("destroyed since", "/DestroyedKeys"),
];

impl Unfence {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let before = self.send(session, true).await?;
        if before.as_of.is_some() {
            show(&lost_revocations::of_region(session).await);
        }

        if !self.dry_run && before.fenced && self.break_glass.as_deref() != Some("") {
            confirm(&warning(&before), self.yes)?;
        }
        let response = if self.dry_run {
            before
        } else {
            self.send(session, false).await?
        };
        let mut value = message::of(&response);
        let mut text = match &response.approval {
            Some(approval) => format!("{}\n{}", warning(&response), approval_instructions(approval)),
            None if self.dry_run && response.fenced => {
                format!("{}\n\n{}", warning(&response), fence_table(&value))
            }
            None => with_report(fence_table(&value), &value),
        };
        // The state of the fence is needed even if the archive cannot be read.
        if self.dry_run
            && let Some(as_of) = response.as_of
        {
            match Box::pin(Revocations::since_backup(session, as_of)).await {
                Ok(None) => {}
                Ok(Some(revocations)) => {
                    value["Archive"] = revocations.into_json();
                    text = format!("{text}\n\n{}", Description(&value["Archive"]));
                }
                Err(failure) => {
                    value["Archive"] = json!({ "Unreadable": failure.to_string() });
                    text =
                        format!("{text}\n\nCannot search the audit archive for later revocations: {failure}");
                }
            }
        }
        output::print(session.format(), &value, || text)
    }

    async fn send(&self, session: &Session, dry_run: bool) -> Result<LiftFenceResponse, Failure> {
        let request = LiftFenceRequest {
            dry_run,
            break_glass: self.break_glass.clone(),
        };
        session.admin(TIMEOUT)?.call(request).await
    }
}

/// Formats the state of the fence. A refusal that only repeats what the region is waiting for is shortened.
fn fence_table(response: &Value) -> String {
    let mut shown = response.clone();
    let texts = response["Refusal"].as_str().zip(response["WaitsFor"].as_str());
    if texts.is_some_and(|(refusal, reason)| refusal.contains(reason)) {
        shown["Refusal"] = Value::from("yes, for the reason above");
    }
    output::record(&shown, FENCE)
}

/// Describes the changes that may be lost if the region resumes from its restored state.
fn warning(response: &LiftFenceResponse) -> String {
    if response.is_replaced {
        return "This region was restored on other nodes. Unless that was for practice, these are its old nodes, \
                and would admit every caller that the restored region has revoked."
            .to_owned();
    }

    let value = message::of(response);
    let text = format!(
        "The region will resume from its state as of {}. Later changes that no other region has may be lost: \
         anything created since then may be gone, and anything disabled may be enabled again. This may \
         affect up to {} and {}.",
        value["AsOf"].as_str().unwrap_or("its backup"),
        count(response.enabled_keys, "key"),
        count(response.active_access_keys, "access key")
    );
    with_report(text, &value)
}

fn with_report(text: String, response: &Value) -> String {
    match report(response) {
        Some(report) => format!("{text}\n\n{report}"),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::fence_table;

    #[test]
    fn refusal_does_not_repeat_the_reason_for_waiting() {
        let table = fence_table(&json!({ "WaitsFor": "a peer", "Refusal": "the region is fenced: a peer" }));
        assert_eq!(table.matches("a peer").count(), 1, "{table}");
        let table = fence_table(&json!({ "WaitsFor": "a peer", "Refusal": "the approval has expired" }));
        assert!(table.contains("the approval has expired"), "{table}");
    }
}
