//! The steps that adopt a changed backup store, and set whether backups are required.

use std::time::Duration;

use kms_proto::admin::v1::{AdoptBackupStoreRequest, RequireBackupRequest};

use super::differences;
use super::installation::Installation;
use super::report::{Report, Step};
use super::survey::Region;
use crate::comparison::{Action, Call, Difference, requires_backups};
use crate::confirm::{confirm, is_interactive};
use crate::connection::{Connection, Repeat};
use crate::exit_code::ExitCode;
use crate::failure::Failure;

/// The time limit of the call, which waits for the region's first backup.
const TIMEOUT: Duration = Duration::from_secs(30);

fn connect(installation: &Installation, region: &Region) -> Result<Connection, Failure> {
    installation.connect(&region.name, &super::regions::listed_members(region), TIMEOUT)
}

/// Asks a region whether it has recorded another location than the topology's. An unknown store at the
/// recorded location is usually a missing mount, so it is left to `status` and the operator.
pub(super) async fn compare_store(
    installation: &Installation,
    region: &Region,
) -> Result<Option<Difference>, Failure> {
    let name = &region.name;
    let Some(Ok(wanted)) = installation
        .topology
        .backup_of(name)
        .map(|backup| backup.checked_location())
    else {
        return Ok(None);
    };
    let mut reports = region
        .nodes
        .iter()
        .filter_map(|(_, status)| status.health.as_ref());
    if region.live.is_none() || reports.any(|health| health.backup_interval_s.is_none()) {
        return Ok(None);
    }

    let request = AdoptBackupStoreRequest {
        take_over: false,
        dry_run: true,
    };
    let admin = connect(installation, region)?;
    let difference = match admin.call_with(Repeat::Unsafe, request).await {
        // A node puts its own folder before a relative path, and the server after a bucket.
        Ok(plan) if !plan.location.contains(&wanted.to_string()) => {
            if installation.topology.overrides_backup_store(name) {
                return Ok(None);
            }
            Difference::manual(format!(
                "{name} writes its backups to {}, not to {wanted}. Install the nodes' new files, restart them, and \
                 run this command again.",
                plan.location
            ))
        }
        Ok(plan) => {
            let has_moved = plan
                .previous_location
                .as_ref()
                .is_some_and(|previous| *previous != plan.location);
            if plan.already_adopted || !has_moved {
                return Ok(None);
            }
            Difference::call(
                Call::AdoptBackupStore,
                format!("{name} has to adopt the backup store {}.", plan.location),
            )
        }
        Err(failure) => Difference::manual(format!("{name} cannot use its backup store: {failure}")),
    };
    Ok(Some(difference.in_region(name)))
}

/// Adopts the topology's store if it has moved.
pub(super) async fn adopt(
    installation: &Installation,
    region: &Region,
    report: &mut Report,
) -> Result<(), Failure> {
    let difference = compare_store(installation, region).await?;
    if difference.is_none_or(|found| found.action != Action::Apply(Call::AdoptBackupStore)) {
        return Ok(());
    }

    let name = &region.name;
    let admin = connect(installation, region)?;
    match admin
        .call_with(Repeat::Unsafe, AdoptBackupStoreRequest::default())
        .await
    {
        Ok(adopted) => report.done(
            Step::Backup,
            &format!("adopted {} as the backup store of {name}", adopted.location),
        )?,
        Err(failure) => report.warn(format!("{name} cannot use its backup store: {failure}")),
    }
    Ok(())
}

/// Makes the region follow `backup.required`. If the topology leaves that open, only a new production region
/// is changed, and only once, so that a later run does not undo an operator's decision.
pub(super) async fn require(
    installation: &Installation,
    region: &mut Region,
    yes: bool,
    report: &mut Report,
) -> Result<(), Failure> {
    let name = &region.name;
    let calls = differences::calls(installation, region, &region.nodes);
    if calls.contains(&Call::RequireBackup(false)) {
        stop_requiring(installation, region, yes, report).await?;
    } else if calls.contains(&Call::RequireBackup(true)) {
        // The region works without its store, so the other steps continue.
        let admin = connect(installation, region)?;
        match admin
            .call_with(Repeat::Unsafe, RequireBackupRequest { required: true })
            .await
        {
            Ok(_) => report.done(
                Step::Backup,
                &format!("required backups in {name}: new keys wait for the backup store"),
            )?,
            Err(failure) => {
                report.warn(format!(
                    "{name} uses new keys before they are backed up: {failure}. Fix that, and run \
                     `kmsctl -c {name} backup require on`."
                ));
                if failure.exit_code() == ExitCode::Unavailable {
                    return Ok(());
                }
            }
        }
    } else {
        ask_to_declare(installation, region, report);
    }

    region.update_record(installation, |record| record.must_require_backup = false)
}

async fn stop_requiring(
    installation: &Installation,
    region: &Region,
    yes: bool,
    report: &mut Report,
) -> Result<(), Failure> {
    let name = &region.name;
    if !yes && !is_interactive(yes) {
        report.warn(format!(
            "{name} still requires backups. Pass --yes to use new keys before they are backed up."
        ));
        return Ok(());
    }
    confirm(
        &format!("{name} will use new keys before they are backed up, and could then lose them."),
        yes,
    )?;

    let admin = connect(installation, region)?;
    let attempt = async || {
        admin
            .call_with(Repeat::Unsafe, RequireBackupRequest { required: false })
            .await
    };
    installation
        .retry(&format!("{name} to stop requiring backups"), attempt)
        .await?;
    report.done(Step::Backup, &format!("stopped requiring backups in {name}"))
}

/// Warns if the topology leaves open whether a running region requires backups.
pub(super) fn ask_to_declare(installation: &Installation, region: &Region, report: &mut Report) {
    let name = &region.name;
    if installation
        .topology
        .backup_of(name)
        .is_none_or(|backup| backup.is_required().is_some())
    {
        return;
    }

    let is_required = region.nodes.iter().any(|(_, status)| requires_backups(status));
    report.warn(format!(
        "the topology does not say whether new keys wait for their backup, so {name} keeps required = \
         {is_required}. Declare `required` under [backup]; only true keeps every used key."
    ));
}
