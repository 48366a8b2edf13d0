//! The steps that adopt a changed backup store, and require backups in new production regions.

use std::time::Duration;

use kms_proto::admin::v1::{AdoptBackupStoreRequest, RequireBackupRequest};

use super::installation::Installation;
use super::report::{Report, Step};
use super::survey::Region;
use crate::connection::Repeat;
use crate::exit_code::ExitCode;
use crate::failure::Failure;

/// The time limit of the call, which waits for the region's first backup.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Adopts the topology's store if the region has recorded another location. An unknown store at the recorded
/// location is usually a missing mount, so it is left to the operator.
pub(super) async fn adopt(
    installation: &Installation,
    region: &Region,
    report: &mut Report,
) -> Result<(), Failure> {
    let Some(Ok(wanted)) = installation
        .topology
        .backup_of(&region.name)
        .map(|backup| backup.checked_location())
    else {
        return Ok(());
    };
    let name = &region.name;
    let admin = installation.connect(name, region.nodes.iter().map(|(node, _)| node), TIMEOUT)?;
    let call = async |dry_run| {
        let request = AdoptBackupStoreRequest {
            take_over: false,
            dry_run,
        };
        admin.call_with(Repeat::Unsafe, request).await
    };
    let adopted = match call(true).await {
        // A node puts its own folder before a relative path, and the server after a bucket.
        Ok(plan) if !plan.location.contains(&wanted.to_string()) => {
            report.warn(format!(
                "{name} writes its backups to {}, not to {wanted}. Install the nodes' new files, restart them, and \
                 run this command again.",
                plan.location
            ));
            return Ok(());
        }
        Ok(plan)
            if !plan.already_adopted
                && plan
                    .previous_location
                    .as_ref()
                    .is_some_and(|previous| *previous != plan.location) =>
        {
            call(false).await
        }
        Ok(_)
        | Err(Failure::Service {
            code: tonic::Code::Unimplemented,
            ..
        }) => return Ok(()),
        failed => failed,
    };
    match adopted {
        Ok(adopted) => report.done(
            Step::Backup,
            &format!("adopted {} as the backup store of {name}", adopted.location),
        )?,
        Err(failure) => report.warn(format!("{name} cannot use its backup store: {failure}")),
    }
    Ok(())
}

/// Requires backups once, so that a later run does not undo an operator's decision. A store that is unsuitable
/// or down causes only a warning, because the region works without it.
pub(super) async fn require(
    installation: &Installation,
    region: &mut Region,
    report: &mut Report,
) -> Result<(), Failure> {
    if !region.record.must_require_backup {
        return Ok(());
    }
    let name = &region.name;
    let admin = installation.connect(name, region.nodes.iter().map(|(node, _)| node), TIMEOUT)?;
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
    region.update_record(installation, |record| record.must_require_backup = false)
}
