//! The disputed settings in `kmsctl disaster review`, `adopt` and `discard`.

use kms_proto::admin::v1::Dispute;
use kms_text::count;
use serde_json::{Value, json};

use super::failback::KeySelection;
use crate::actions::disputes::{concerns, fetch, fetch_page, settle_each};
use crate::failure::Failure;
use crate::json as message;
use crate::output::{self, notices};
use crate::session::Session;

/// Tells the operator if disputes are open. This never fails the command that it accompanies.
pub(super) async fn mention_open(session: &Session) {
    match fetch_page(session, Some(1), None).await {
        Ok(page) if page.disputes.is_empty() => {}
        Ok(_) => {
            output::print_stderr("Some settings are still disputed. `kmsctl disaster review` lists them.")
        }
        Err(failure) => output::print_stderr(&format!("cannot check for disputed settings: {failure}")),
    }
}

/// Converts disputes to a JSON array.
pub(super) fn to_json(disputes: &[Dispute]) -> Value {
    disputes.iter().map(message::of).collect()
}

/// Describes the disputes, and how to settle them.
pub(super) fn report(disputes: &[Dispute]) -> String {
    let described: Vec<String> = disputes.iter().map(describe).collect();
    format!(
        "{}:\n\n{}\n\nTake the returned values with `kmsctl disaster adopt ARN`, or keep the current ones with \
         `kmsctl disaster discard ARN`.",
        count(disputes.len(), "disputed setting"),
        described.join("\n\n")
    )
}

fn describe(dispute: &Dispute) -> String {
    let effect = if dispute.replaced {
        "both values must allow a call; only `discard --setting` keeps this permission"
    } else if dispute.enforced {
        "both values must allow a call"
    } else {
        "the returned value has no effect yet"
    };
    let lines = [
        ("Resource", dispute.arn.as_str()),
        ("Setting", dispute.setting.as_str()),
        ("Current", dispute.current_value.as_deref().unwrap_or("(not set)")),
        (
            "Returned",
            dispute.returned_value.as_deref().unwrap_or("(removed)"),
        ),
        ("Returned by", dispute.returning_region.as_str()),
        ("Effect", effect),
        ("Settle in", dispute.managing_region.as_str()),
    ];

    // Each value stays on its line, so that it cannot imitate another dispute.
    lines
        .map(|(label, value)| format!("{label:<13}{}", value.replace(char::is_control, " ")))
        .join("\n")
}

/// Adopts or discards the returned values of the selected resources, and prints the disputes that remain.
pub(super) async fn settle(session: &Session, selection: &KeySelection, adopt: bool) -> Result<(), Failure> {
    let mut arns = selection.keys.clone();
    if selection.all_disputes {
        let open = fetch(session).await?;
        let own = open
            .disputes
            .iter()
            .filter(|dispute| dispute.managing_region == open.region);
        arns.extend(own.map(|dispute| dispute.arn.clone()));
    }
    arns.dedup();
    settle_each(
        session,
        &arns,
        selection.setting.as_deref(),
        adopt,
        &mut notices::printer(),
    )
    .await?;

    // The selected region may still list a dispute that another region has just settled.
    let mut left = fetch(session).await?.disputes;
    if selection.setting.is_none() && !selection.all_disputes {
        left.retain(|dispute| dispute.replaced || !arns.iter().any(|arn| concerns(dispute, arn)));
    }
    let value = json!({ "Settled": arns, "Disputes": to_json(&left) });
    output::print(session.format(), &value, || {
        format!(
            "settled disputes of {}; {} left",
            count(arns.len(), "resource"),
            count(left.len(), "dispute")
        )
    })?;

    match left.first() {
        Some(dispute) if selection.all_disputes => Err(Failure::PartlyDone(format!(
            "some settings are still disputed: repeat the command in {}",
            dispute.managing_region
        ))),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::{Dispute, describe};

    #[test]
    fn disputed_value_cannot_add_lines_to_the_report() {
        let text = describe(&Dispute {
            current_value: Some("a\nReturned\u{1b}b".to_owned()),
            ..Dispute::default()
        });
        assert!(
            text.contains("Current      a Returned b\nReturned     (removed)\n"),
            "{text}"
        );
    }
}
