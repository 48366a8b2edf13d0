//! An audit record that a search has found, and its row in a listing.

use kms_proto::admin::v1::AuditEvent;
use kms_trail::{Event, STS_SOURCE};
use serde_json::{Value, json};

/// An audit record that a search has found.
#[derive(Clone)]
pub(crate) struct Record {
    node_id: u64,
    /// When it was written, in milliseconds since the Unix epoch.
    pub(crate) ms: u64,
    pub(crate) event: Event<'static>,
    pub(crate) text: String,
}

impl Record {
    pub(crate) fn new(found: AuditEvent) -> Self {
        Self {
            node_id: found.node_id,
            ms: kms_trail::link_of(found.record.as_bytes()).map_or(0, |link| link.ms),
            event: serde_json::from_str(&found.record).unwrap_or_default(),
            text: found.record,
        }
    }

    /// Returns the caller's name, which `--user` accepts.
    pub(crate) fn caller(&self) -> String {
        let identity = self.event.user_identity.as_ref();
        identity
            .and_then(|identity| identity.display_name())
            .unwrap_or_else(|| format!("node {}", self.node_id))
    }

    /// Returns how many calls the record stands for. One record has all items of a batch that share its key, encryption
    /// context and outcome.
    pub(crate) fn calls(&self) -> u64 {
        let data = self.event.additional_event_data.as_ref();
        data.and_then(|data| data.item_count).unwrap_or(1)
    }

    /// Returns only the resource part of each ARN, because the prefix is the same on every line.
    pub(crate) fn resources(&self) -> impl Iterator<Item = &str> {
        let arns = self.event.resources.iter().map(|resource| &*resource.arn);
        arns.map(|arn| arn.splitn(6, ':').nth(5).unwrap_or(arn))
    }

    /// Whether a node of 0.6.0 has started a session here. The records of that session may not name its origin.
    pub(crate) fn starts_untraced_session(&self) -> bool {
        let event = &self.event;
        event.event_source == STS_SOURCE
            && event
                .user_identity
                .as_ref()
                .is_some_and(|caller| caller.origin_access_key_id.is_none())
            && self.response()["credentials"].is_object()
    }

    pub(crate) fn response(&self) -> Value {
        let response = self.event.response_elements.as_ref();
        response
            .and_then(|json| serde_json::from_str(json.get()).ok())
            .unwrap_or_default()
    }

    /// Returns the summary columns of the event, together with its complete record.
    pub(crate) fn row(&self) -> Value {
        let record: Value = serde_json::from_str(&self.text).unwrap_or_default();
        let event = &self.event;
        let operation = match self.calls() {
            1 => event.event_name.to_string(),
            items => format!("{} ({items} items)", event.event_name),
        };
        json!({
            "Time": record["eventTime"],
            "Site": event.aws_region,
            "Who": self.caller(),
            "EventName": event.event_name,
            "ItemCount": self.calls(),
            "Operation": operation,
            "Resources": Vec::from_iter(self.resources()),
            "Source": event.source_ip_address,
            "Outcome": event.error_code.as_deref().unwrap_or("ok"),
            "DecidedBy": event.additional_event_data.as_ref().map_or(&[][..], |data| &data.decided_by),
            "NodeId": self.node_id,
            "AccessKeyId": record["userIdentity"]["accessKeyId"],
            "RequestId": event.request_id,
            "EventId": event.event_id,
            "Record": record,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{AuditEvent, Record, json};

    #[test]
    fn record_of_several_items_shows_their_count() {
        let [batch, single] = [json!({ "itemCount": 100 }), json!({})].map(|data| {
            let record = json!({ "eventName": "Encrypt", "additionalEventData": data }).to_string();
            Record::new(AuditEvent { node_id: 1, record }).row()
        });
        assert_eq!(
            (&batch["ItemCount"], &single["ItemCount"]),
            (&json!(100), &json!(1))
        );
        assert_eq!(batch["Operation"], "Encrypt (100 items)");
        assert_eq!(single["Operation"], "Encrypt");
    }
}
