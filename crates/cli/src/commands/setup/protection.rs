//! The step that protects the accounts in `protected_accounts`. It never turns protection off.

use kms_proto::admin::v1::{CheckApprovalRequest, ProtectAccountRequest};

use super::compare::Call;
use super::differences;
use super::installation::Installation;
use super::report::{Report, Step};
use super::survey::Region;
use crate::commands::approve;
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
                report.skipped(
                    Step::Protection,
                    &format!("account {account} is already protected in {name}"),
                )?;
            } else {
                due.push((
                    name,
                    &region.live()?.admin,
                    ProtectAccountRequest {
                        account_id: account.clone(),
                        off: false,
                    },
                ));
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
    due.sort_by_key(|(.., request)| request.account_id != installation.topology.account);
    for (name, admin, request) in due {
        let attempt = async || admin.call(request.clone()).await;
        let account = &request.account_id;
        installation
            .retry(&format!("account {account} to be protected in {name}"), attempt)
            .await?;
        report.done(
            Step::Protection,
            &format!("protected account {account} in {name}"),
        )?;
    }
    Ok(())
}
