//! Changes that use up the space which a node has left on a full disk.

use crate::client::{Kms, within};
use crate::ledger::CALL_WITHIN;
use kms_proto::kms::v1::UpdateKeyDescriptionRequest;
use std::time::{Duration, Instant};

/// The size of a disk that holds the reserved space, file system metadata, log, image and snapshots.
pub const DISK_MIB: u64 = 224;

/// How long to wait for a node to react to a full disk.
pub const REFUSED_WITHIN: Duration = Duration::from_secs(120);

/// This many changes write 512 MiB, which is more than the disk of any test holds.
const MAX_CHANGES: u32 = 16_384;

/// Writes 32 KiB to the log. The change is large because the log file gains internal free space each time
/// that the disk fills.
///
/// # Errors
/// Returns the node's error.
pub async fn change(kms: &mut Kms, key_id: &str) -> Result<(), tonic::Status> {
    let request = UpdateKeyDescriptionRequest {
        key_id: key_id.to_owned(),
        description: "\u{20000}".repeat(8_192),
    };
    kms.update_key_description(within(request, CALL_WITHIN))
        .await
        .map(drop)
}

/// Changes a key until the node reports a full disk, and returns that error message. A node calls its disk
/// full only when the log has used part of the reserved space.
///
/// # Errors
/// Fails if the node keeps accepting changes, or keeps failing for another reason.
pub async fn refused_by_disk(mut kms: Kms, key_id: &str) -> anyhow::Result<String> {
    let mut last_accepted = Instant::now();
    let mut accepted = 0;
    while accepted < MAX_CHANGES {
        match change(&mut kms, key_id).await {
            Err(status) if status.message().starts_with("disk full: ") => {
                return Ok(status.message().to_owned());
            }
            Err(status) if last_accepted.elapsed() >= REFUSED_WITHIN => {
                anyhow::bail!("changes fail without reporting a full disk: {status}");
            }
            Err(status) => tracing::info!(%status, "a change has an unknown outcome"),
            Ok(()) => {
                last_accepted = Instant::now();
                accepted += 1;
            }
        }
    }
    anyhow::bail!("the node accepted {accepted} changes on a full disk")
}
