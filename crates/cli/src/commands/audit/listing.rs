//! Prints audit events.

use kms_proto::admin::v1::AuditEvent;
use kms_trail::Event;
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::output::{self, Column, Format};

const EVENTS: &[Column] = &[
    ("TIME", "/Time"),
    ("CALLER", "/Who"),
    ("OPERATION", "/Operation"),
    ("RESOURCES", "/Resources"),
    ("SOURCE", "/Source"),
    ("OUTCOME", "/Outcome"),
    ("DECIDED BY", "/DecidedBy"),
];

/// The output of a search, which arrives in pages.
pub(super) struct Listing {
    format: Format,
    /// The events of the table. `None` for `--lines`, which may print millions and keeps none of them.
    kept: Option<Vec<AuditEvent>>,
}

impl Listing {
    pub(super) fn new(format: Format, lines: bool) -> Self {
        let kept = (!lines).then(Vec::new);
        Self { format, kept }
    }

    pub(super) fn add(&mut self, page: Vec<AuditEvent>) -> Result<(), Failure> {
        match &mut self.kept {
            Some(kept) => kept.extend(page),
            None => show(self.format, &page, true)?,
        }
        Ok(())
    }

    pub(super) fn finish(self) -> Result<(), Failure> {
        self.kept.map_or(Ok(()), |kept| show(self.format, &kept, false))
    }
}

pub(super) fn event_of(event: &AuditEvent) -> Event<'static> {
    serde_json::from_str(&event.record).unwrap_or_default()
}

/// Prints events as a table, or their complete records if `lines` is set.
pub(super) fn show(format: Format, events: &[AuditEvent], lines: bool) -> Result<(), Failure> {
    if lines {
        return match events {
            [] => Ok(()),
            events => {
                let records: Vec<&str> = events.iter().map(|event| event.record.as_str()).collect();
                output::print_text(&records.join("\n"))
            }
        };
    }
    let rows: Vec<Value> = events.iter().map(row).collect();
    output::print(format, &json!({ "Events": rows }), || output::list(&rows, EVENTS))
}

/// Returns the summary columns of an event, together with its complete record.
pub(super) fn row(event: &AuditEvent) -> Value {
    let record: Value = serde_json::from_str(&event.record).unwrap_or_default();
    let node = event.node_id;
    let event = event_of(event);
    let identity = event.user_identity.unwrap_or_default();
    let who = match identity
        .user_name
        .or(identity.principal_id)
        .or(identity.invoked_by)
    {
        Some(name) => format!("{}/{name}", identity.account_id),
        None => format!("node {node}"),
    };
    // Show only the resource part of an ARN, because the prefix is the same on every line.
    let name = |arn: &str| arn.splitn(6, ':').nth(5).unwrap_or(arn).to_owned();
    let resources = event.resources.iter().map(|resource| name(&resource.arn));
    // One record stands for all items of a batch that share its key, encryption context and outcome.
    let items = record["additionalEventData"]["itemCount"].as_u64().unwrap_or(1);
    let operation = match items {
        1 => event.event_name.to_string(),
        _ => format!("{} ({items} items)", event.event_name),
    };
    json!({
        "Time": record["eventTime"],
        "Who": who,
        "EventName": event.event_name,
        "ItemCount": items,
        "Operation": operation,
        "Resources": resources.collect::<Vec<_>>(),
        "Source": event.source_ip_address,
        "Outcome": event.error_code.as_deref().unwrap_or("ok"),
        "DecidedBy": event.additional_event_data.unwrap_or_default().decided_by,
        "NodeId": node,
        "Record": record,
    })
}

#[cfg(test)]
mod tests {
    use super::{AuditEvent, EVENTS, json, output, row};

    #[test]
    fn record_of_several_items_shows_their_count() {
        let rows = [json!({ "itemCount": 100 }), json!({})].map(|data| {
            let record = json!({ "eventName": "Encrypt", "additionalEventData": data }).to_string();
            row(&AuditEvent { node_id: 1, record })
        });
        assert_eq!(
            (&rows[0]["ItemCount"], &rows[1]["ItemCount"]),
            (&json!(100), &json!(1))
        );
        let table = output::list(&rows, EVENTS);
        assert!(table.contains("Encrypt (100 items)"), "{table}");
        assert_eq!(table.matches("items").count(), 1, "{table}");
    }
}
