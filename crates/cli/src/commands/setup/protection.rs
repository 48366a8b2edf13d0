//! The step that protects the accounts in `protected_accounts`. It never turns protection off.

use kms_proto::EVERY_ACCOUNT;
use kms_proto::admin::v1::{CheckApprovalRequest, ProtectAccountRequest};

use super::differences;
use super::installation::Installation;
use super::report::{Report, Step};
use super::survey::Region;
use crate::actions::approvals;
use crate::comparison::{Call, describe_account};
use crate::failure::Failure;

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
                let message = format!("{} is already protected in {name}", describe_account(account));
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
    approvals::check_all(checks.collect()).await?;

    // Setup creates only the first account, so its protection must not depend on the others.
    let first = [EVERY_ACCOUNT, &installation.topology.account];
    due.sort_by_key(|(.., request)| !first.contains(&request.account_id.as_str()));
    for (name, admin, request) in due {
        let attempt = async || admin.call(request.clone()).await;
        let account = describe_account(&request.account_id);
        installation
            .retry(&format!("{account} to be protected in {name}"), attempt)
            .await?;
        report.done(Step::Protection, &format!("protected {account} in {name}"))?;
    }
    Ok(())
}
