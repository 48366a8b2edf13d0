//! Records what the service does to keys automatically, under CloudTrail's names.
//!
//! Every node records each event when it applies the log entry, so no leader's crash can lose one. All copies
//! have the same `eventID`, and searches show one of them.

use super::Audit;
use super::recording::{KMS_SOURCE, key_resource};
use kms_domain::key::RotationKind;
use kms_domain::key_event::{KeyEvent, KeyEventKind};
use kms_trail::{Entry, Event, Identity, NOTE, Query, Record, Term, digest_of};
use serde_json::json;
use serde_json::value::to_raw_value;
use uuid::Builder;

/// CloudTrail's name for the service as an actor.
pub(super) const SERVICE: &str = "AWS Internal";

/// How far a node's clock may be behind the time of a log entry.
const CLOCK_SKEW_MS: u64 = 60_000;

impl Audit {
    /// Records an event of the log entry at `log_index`. If the disk fails, the record follows later.
    pub(crate) fn record_key_event(&self, log_index: u64, happened: KeyEvent) {
        let KeyEvent { key, time, kind } = happened;
        let mut details = json!({ "keyId": key.key_id.to_string() });
        let name = match kind {
            KeyEventKind::Created => "CreateKey",
            KeyEventKind::Synchronized => "SynchronizeMultiRegionKey",
            KeyEventKind::Deleted => "DeleteKey",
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
        let [a, b, c, d, e, f, g, h, i, j, ..] = digest_of(seed.as_bytes()).0;
        let id = Builder::from_unix_timestamp_millis(time.0, &[a, b, c, d, e, f, g, h, i, j]);
        let id = id.into_uuid().to_string();
        if time.0 <= self.opened_ms.saturating_add(CLOCK_SKEW_MS)
            && self.has_recorded(&id, &resource.arn, time.0)
        {
            return;
        }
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
        self.trail
            .write_detached(Entry::new(&event, Record::Outcome(id.clone())));
    }

    /// A node that restarts applies some entries again. Searches hide a repetition that this check misses.
    fn has_recorded(&self, id: &str, arn: &str, time_ms: u64) -> bool {
        let wanted = Query {
            terms: vec![Term::Id(id), Term::Resource(arn), Term::ReadOnly(false)],
            from_ms: time_ms.saturating_sub(CLOCK_SKEW_MS),
            to_ms: u64::MAX,
            before: u64::MAX,
            limit: 1,
        };
        tokio::task::block_in_place(|| self.trail.search(&wanted)).is_ok_and(|found| !found.is_empty())
    }
}
