//! Records each rehearsal of a restore. The trail is signed and archived, so the record outlives the region's disks.

use super::Audit;
use super::automatic::SERVICE;
use super::size::clip;
use kms_domain::vocabulary::AccountId;
use kms_proto::REHEARSAL_EVENT;
use kms_trail::{Entry, Event, Identity, NOTE, Record};
use serde_json::json;
use serde_json::value::to_raw_value;
use std::time::Duration;

/// A rehearsal that has ended.
pub struct Rehearsal {
    /// The location of the backup from which it started.
    pub backup: String,
    /// When that backup was made.
    pub backup_time: jiff::Timestamp,
    /// How long it took.
    pub duration: Duration,
    /// The state that it restored, or the reason that it failed.
    pub outcome: Result<Rehearsed, String>,
}

/// The state that a rehearsal has restored and decrypted.
#[derive(Clone, Copy)]
pub struct Rehearsed {
    /// The last log entry that it has replayed.
    pub log_index: u64,
    /// The number of its keys.
    pub keys: usize,
}

impl Audit {
    /// Writes the event [`REHEARSAL_EVENT`].
    pub async fn record_rehearsal(&self, rehearsal: &Rehearsal) {
        let mut details = json!({
            "backup": rehearsal.backup,
            "backupTime": format!("{:.0}", rehearsal.backup_time),
            "durationMs": u64::try_from(rehearsal.duration.as_millis()).unwrap_or(u64::MAX),
        });
        if let Ok(restored) = &rehearsal.outcome {
            details["logIndex"] = restored.log_index.into();
            details["keys"] = restored.keys.into();
        }

        let failure = rehearsal.outcome.as_ref().err();
        let event = Event {
            user_identity: Some(Identity {
                account_id: AccountId::FIRST.to_string().into(),
                invoked_by: Some(SERVICE.into()),
                ..Identity::default()
            }),
            event_type: NOTE.into(),
            error_code: failure.map(|_| "RehearsalFailed".into()),
            error_message: failure.map(|reason| clip(reason).to_owned().into()),
            service_event_details: to_raw_value(&details).ok(),
            ..self.admin_event(REHEARSAL_EVENT)
        };

        // After a disk error, the trail keeps the record in memory and writes it later.
        let entry = Entry::new(&event, Record::Outcome(event.event_id.to_string()));
        if let Err(error) = self.write([entry]).await {
            tracing::warn!(%error, "cannot write a rehearsal to the audit trail now");
        }
    }
}
