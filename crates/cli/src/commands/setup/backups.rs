//! The step that requires backups in new production regions.

use std::time::Duration;

use kms_proto::admin::v1::RequireBackupRequest;

use super::installation::{Installation, admin_call};
use super::report::{Report, Step};
use super::survey::Region;
use crate::exit_code::ExitCode;
use crate::failure::Failure;

/// The time limit of the call, which waits for the region's first backup.
const TIMEOUT: Duration = Duration::from_secs(30);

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
    match admin_call!(
        admin,
        Unsafe,
        require_backup,
        RequireBackupRequest { required: true }
    )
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
