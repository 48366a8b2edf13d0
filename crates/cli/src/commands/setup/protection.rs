//! The step that protects the accounts in `protected_accounts`. It never turns protection off.

use kms_proto::EVERY_ACCOUNT;
use kms_proto::admin::v1::{CheckApprovalRequest, ProtectAccountRequest};

use super::compare::Call;
use super::differences;
use super::installation::Installation;
use super::report::{Report, Step};
use super::survey::Region;
use crate::commands::approve;
use crate::failure::Failure;

/// Names an entry of `protected_accounts` in a sentence.
pub(super) fn describe(account: &str) -> String {
    if account == EVERY_ACCOUNT {
        "every account".to_owned()
    } else {
        format!("account {account}")
    }
}

pub(super) async fn protect(
    installation: &Installation,
    regions: &[Region],
    report: &mut Report,
) -> Result<(), Failure> {
    let listed = installation.topology.protected_accounts();
    let mut due = Vec::new();
    for region in regions {
        let name = &region.name;
        if installation.topology.stand_ins_of(name).is_empty() {
            continue;
        }

        let calls = differences::calls(installation, region, &region.nodes);
        for account in listed {
            if !calls.contains(&Call::Protect(account.clone())) {
                let message = format!("{} is already protected in {name}", describe(account));
                report.skipped(Step::Protection, &message)?;
            }
        }
        for call in calls {
            if let Call::Protect(account_id) = call {
                let request = ProtectAccountRequest {
                    account_id,
                    off: false,
                };
                due.push((name, &region.live()?.admin, request));
            }
        }
    }

    let checks = due.iter().map(|(_, admin, request)| {
        (
            *admin,
            CheckApprovalRequest {
                protect_account: Some(request.clone()),
                ..Default::default()
            },
        )
    });
    approve::check_all(checks.collect()).await?;

    // Setup creates only the first account, so its protection must not depend on the others.
    let first = [EVERY_ACCOUNT, &installation.topology.account];
    due.sort_by_key(|(.., request)| !first.contains(&request.account_id.as_str()));
    for (name, admin, request) in due {
        let attempt = async || admin.call(request.clone()).await;
        let account = describe(&request.account_id);
        installation
            .retry(&format!("{account} to be protected in {name}"), attempt)
            .await?;
        report.done(Step::Protection, &format!("protected {account} in {name}"))?;
    }
    Ok(())
}
