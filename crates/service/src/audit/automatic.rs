//! Records what the service does to keys automatically, under CloudTrail's names.
//!
//! Every node records each event when it applies the log entry, so no leader's crash can lose one. All copies
//! have the same `eventID`, and searches show one of them.

mod milestones;

use super::recording::{KMS_SOURCE, key_resource};
use futures_util::future::BoxFuture;
use kms_domain::model::key::RotationKind;
use kms_domain::model::key_event::{KeyEvent, KeyEventKind};
use kms_domain::model::key_hierarchy::HierarchyEvent;
use kms_domain::vocabulary::Timestamp;
use kms_raft::EventRecorder;
use kms_trail::{Entry, Event, Identity, NOTE, Query, Record, Term, Trail, digest_of};
use serde_json::json;
use serde_json::value::to_raw_value;
use std::sync::Arc;
use std::time::Duration;
use uuid::Builder;

/// CloudTrail's name for the service as an actor.
pub(super) const SERVICE: &str = "AWS Internal";

/// How far a node's clock may be behind the time of a log entry.
const CLOCK_SKEW_MS: u64 = 60_000;

/// How long apply waits for the trail. A hanging audit disk must not stop this node from applying its log.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// Writes automatic events to the node's trail.
pub(super) struct KeyEventRecorder {
    pub(super) trail: Arc<Trail>,
    pub(super) region: String,
    /// Entries up to this index may already have been applied before the node restarted.
    pub(super) last_index_at_start: Option<u64>,
}

impl EventRecorder for KeyEventRecorder {
    fn record(&self, events: Vec<(u64, KeyEvent)>) -> BoxFuture<'_, ()> {
        let entries = events
            .into_iter()
            .filter_map(|(index, event)| self.entry(index, event));
        Box::pin(self.write(entries.collect()))
    }

    fn record_milestones(&self, events: Vec<(u64, Timestamp, HierarchyEvent)>) -> BoxFuture<'_, ()> {
        let entries = events.into_iter();
        let entries = entries.filter_map(|(index, time, event)| self.milestone_entry(index, time, event));
        Box::pin(self.write(entries.collect()))
    }
}

impl KeyEventRecorder {
    async fn write(&self, entries: Vec<Entry>) {
        // After a timeout or a disk error, the trail keeps the records in memory and writes them later.
        match tokio::time::timeout(WRITE_TIMEOUT, self.trail.write_all(entries)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::warn!(%error, "cannot write automatic key events to the audit trail now")
            }
            Err(_) => tracing::warn!("the audit trail is slow to write automatic key events"),
        }
    }

    /// Returns the record of an event of the log entry at `log_index`, unless the trail already has it.
    fn entry(&self, log_index: u64, KeyEvent { key, time, kind }: KeyEvent) -> Option<Entry> {
        let mut details = json!({ "keyId": key.key_id.to_string() });
        let name = match kind {
            KeyEventKind::Created => "CreateKey",
            KeyEventKind::Synchronized => "SynchronizeMultiRegionKey",
            KeyEventKind::Deleted => "DeleteKey",
            KeyEventKind::Recovered => "RecoverDeletedKey",
            KeyEventKind::CopyErased => "EraseProtectedCopy",
            KeyEventKind::MaterialExpired(material) => {
                details["keyMaterialId"] = material.to_string().into();
                "DeleteExpiredKeyMaterial"
            }
            KeyEventKind::Rotated(material, cause) => {
                details["currentKeyMaterialId"] = material.to_string().into();
                match cause {
                    Some(RotationKind::Automatic) => details["rotationType"] = "AUTOMATIC".into(),
                    Some(RotationKind::OnDemand) => details["rotationType"] = "ON_DEMAND".into(),
                    None => {}
                }
                "RotateKey"
            }
        };
        let resource = key_resource(key, &self.region);
        // Nodes of all versions must derive the same id.
        let material = details["keyMaterialId"].as_str().unwrap_or_default();
        let seed = format!("{log_index} {name} {} {material}", resource.arn);
        let id = self.new_event_id(log_index, &seed, Some(&resource.arn), time)?;
        let seconds = i64::try_from(time.0 / 1_000).unwrap_or(i64::MAX);
        let event = Event {
            event_time: jiff::Timestamp::from_second(seconds)
                .ok()
                .map(|time| time.to_string().into()),
            user_identity: Some(Identity {
                account_id: key.account.to_string().into(),
                invoked_by: Some(SERVICE.into()),
                ..Identity::default()
            }),
            event_source: KMS_SOURCE.into(),
            event_name: name.into(),
            aws_region: self.region.as_str().into(),
            source_ip_address: Some(SERVICE.into()),
            user_agent: Some(SERVICE.into()),
            event_id: id.as_str().into(),
            resources: vec![resource],
            event_type: NOTE.into(),
            recipient_account_id: key.account.to_string().into(),
            service_event_details: to_raw_value(&details).ok(),
            ..Event::new()
        };
        Some(Entry::new(&event, Record::Outcome(id.clone())))
    }

    /// Derives an event's id from `seed`. Returns `None` if the trail already has that event.
    fn new_event_id(&self, log_index: u64, seed: &str, arn: Option<&str>, time: Timestamp) -> Option<String> {
        let [a, b, c, d, e, f, g, h, i, j, ..] = digest_of(seed.as_bytes()).0;
        let id = Builder::from_unix_timestamp_millis(time.0, &[a, b, c, d, e, f, g, h, i, j]);
        let id = id.into_uuid().to_string();
        let is_recorded = Some(log_index) <= self.last_index_at_start && self.has_recorded(&id, arn, time.0);
        (!is_recorded).then_some(id)
    }

    /// A node that restarts applies some entries again. Searches hide a repetition that this check misses.
    fn has_recorded(&self, id: &str, arn: Option<&str>, time_ms: u64) -> bool {
        let mut terms = vec![Term::Id(id), Term::ReadOnly(false)];
        terms.extend(arn.map(Term::Resource));
        let query = Query {
            terms,
            from_ms: time_ms.saturating_sub(CLOCK_SKEW_MS),
            to_ms: u64::MAX,
            before: u64::MAX,
            limit: 1,
            bytes_max: usize::MAX,
        };
        tokio::task::block_in_place(|| self.trail.search(&query)).is_ok_and(|found| !found.is_empty())
    }
}
