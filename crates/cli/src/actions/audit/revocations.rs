//! Finds the revocations that a restore has undone, in the audit archive.

use std::collections::{BTreeMap, BTreeSet};

use kms_proto::admin::v1::{AuditEvent, AuditFilter, RegionStatusResponse, SearchAuditTrailRequest};
use kms_proto::revocations::call_can_revoke;
use kms_trail::archive::{self, Checks, Restore, Stream, StreamReport};
use kms_trail::{Event, INTENT, link_of};
use prost_types::Timestamp;
use serde_json::{Value, json};

use super::archive::Archive;
use super::record::Record;
use super::{ANSWER_BYTES_MAX, ms_of, time};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::session::Session;
use crate::sites::peers::CALL_TIMEOUT;

/// How far a node's clock may have been behind the time of the restored state.
const CLOCK_SKEW_MS: u64 = 60_000;

/// The most revocations that are listed.
const LISTED_MAX: usize = 10_000;

/// Operations that reverse a revocation of the same subject, each with that revocation. CancelKeyDeletion is
/// not one, because it leaves the key disabled.
const REVERSALS: [(&str, &str); 8] = [
    ("ConnectCustomKeyStore", "DisconnectCustomKeyStore"),
    ("EnableKey", "DisableKey"),
    ("EnableKey", "ScheduleKeyDeletion"),
    ("OfferKey", "WithdrawKey"),
    ("SetAccessKeyStatus", "SetAccessKeyStatus"),
    ("SetAccountStatus", "SetAccountStatus"),
    ("UnblockIdentity", "BlockIdentity"),
    ("UpdateAccessKey", "UpdateAccessKey"),
];

/// A change that the backup lacks.
struct Change {
    ms: u64,
    name: String,
    /// The subject that a reversal must share with the revocation.
    subject: String,
    row: Value,
}

/// Collects the changes after a backup.
#[derive(Default)]
struct Changes {
    /// The time of the restored state, and the incarnation and log index that it came from.
    as_of_ms: u64,
    incarnation: Option<String>,
    log_index: Option<u64>,
    /// The revocations by event id. One that has only an intent so far counts, because it may have been made.
    revocations: BTreeMap<String, Change>,
    reversals: Vec<Change>,
    unlisted: u64,
    others: u64,
    /// The nodes of the incarnation that were added, and those that were removed with the time of that.
    added: BTreeSet<u64>,
    removed: BTreeMap<u64, u64>,
}

impl Change {
    fn new(event: &Event<'_>, parameters: &Value, line: &[u8]) -> Option<Self> {
        let link = link_of(line)?;
        let mut row = Record::new(AuditEvent {
            node_id: link.node,
            record: String::from_utf8_lossy(line).into_owned(),
        })
        .row();

        let arns = event.resources.iter().map(|resource| resource.arn.to_string());
        let is_shown = |name: &str| match name {
            "keyId" => event.resources.is_empty(),
            "policy" | "reason" => false,
            _ => !name.ends_with("Document"),
        };
        let members = parameters.as_object().into_iter().flatten();
        let details = members.filter(|(name, _)| is_shown(name)).map(|(name, value)| {
            let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            format!("{name}={value}")
        });
        row["Target"] = arns.chain(details).collect::<Vec<_>>().join(" ").into();
        if event.event_type == INTENT || event.error_code.is_some() {
            row["Outcome"] = "unknown".into();
        }

        let named = [
            "accessKeyId",
            "accountId",
            "who",
            "customKeyStoreId",
            "store",
            "key",
        ];
        let named: Vec<&str> = named
            .iter()
            .filter_map(|name| parameters[*name].as_str())
            .collect();
        Some(Self {
            ms: link.ms,
            name: event.event_name.to_string(),
            subject: match event.resources.first() {
                Some(resource) if named.is_empty() => resource.arn.to_string(),
                _ => named.join(" "),
            },
            row,
        })
    }
}

impl Changes {
    fn read(&mut self, stream: &Stream, line: &[u8]) {
        let event = serde_json::from_slice::<Event<'_>>(line).ok();
        let Some(event) = event.filter(|event| !event.read_only && !event.is_automatic()) else {
            return;
        };

        // An outcome replaces its intent.
        self.revocations.remove(&*event.event_id);

        let is_restored = self.incarnation.as_ref() == Some(&stream.incarnation);
        let index = event
            .additional_event_data
            .as_ref()
            .and_then(|data| data.log_index);
        let is_later = match index.zip(self.log_index) {
            Some((index, restored)) if is_restored => index > restored,
            _ => link_of(line).is_none_or(|link| link.ms >= self.as_of_ms),
        };

        let parameters = event.request_parameters.as_ref();
        let parameters: Value = parameters
            .and_then(|json| serde_json::from_str(json.get()).ok())
            .unwrap_or_default();
        let name = &*event.event_name;
        let is_intent = event.event_type == INTENT;
        let may_have_changed = is_intent || event.is_undecided_change() || event.is_change();
        if !is_later || !may_have_changed || parameters["dryRun"] == true {
            return;
        }

        if call_can_revoke(name, |parameter| parameters[parameter].to_string()) {
            if self.revocations.len() < LISTED_MAX {
                let change = Change::new(&event, &parameters, line);
                self.revocations
                    .extend(change.map(|change| (event.event_id.to_string(), change)));
            } else {
                self.unlisted += u64::from(!is_intent);
            }
            return;
        }

        self.others += u64::from(!is_intent);
        let is_made = !is_intent && event.error_code.is_none();
        match name {
            _ if !is_made => {}
            "AddNode" if is_restored => self.added.extend(parameters["node"]["nodeId"].as_u64()),
            "RemoveNode" if is_restored => {
                let ms = link_of(line).map(|link| link.ms);
                self.removed.extend(parameters["nodeId"].as_u64().zip(ms));
            }
            _ if REVERSALS.iter().any(|(reversal, _)| *reversal == name)
                && self.reversals.len() < LISTED_MAX =>
            {
                self.reversals.extend(Change::new(&event, &parameters, line));
            }
            _ => {}
        }
    }

    /// Returns the revocations in order of time, each with the first call that reversed it.
    fn rows(&self) -> Vec<Value> {
        let mut revocations: Vec<&Change> = self.revocations.values().collect();
        revocations.sort_by_key(|revocation| revocation.ms);
        let row = |revocation: &Change| {
            let reversals = self.reversals.iter().filter(|later| {
                later.ms > revocation.ms
                    && later.subject == revocation.subject
                    && REVERSALS.contains(&(later.name.as_str(), revocation.name.as_str()))
            });
            let mut row = revocation.row.clone();
            row["ReversedBy"] = json!(reversals.min_by_key(|later| later.ms).map(|later| &later.name));
            row
        };
        revocations.into_iter().map(row).collect()
    }

    /// Describes each removed node whose archive ends before its removal.
    fn removed_early(&self, streams: &[StreamReport]) -> Vec<String> {
        let streams = streams.iter();
        let streams =
            streams.filter(|summary| self.incarnation.as_ref() == Some(&summary.stream.incarnation));
        let problems = streams.filter_map(|summary| {
            let node = summary.stream.node;
            let removed_ms = self.removed.get(&node).filter(|ms| **ms > summary.until_ms)?;
            Some(format!(
                "node {node} was removed at {}, but its archive ends at {}: revocations that it answered in \
                 between are missing",
                time(*removed_ms),
                time(summary.until_ms)
            ))
        });
        problems.collect()
    }

    /// Returns the time until which the archive has the calls of all nodes that were members to the end.
    fn complete_until_ms(&self, members: &[u64], streams: &[StreamReport]) -> Option<u64> {
        let streams = streams.iter();
        let streams =
            streams.filter(|summary| self.incarnation.as_ref() == Some(&summary.stream.incarnation));
        let until: BTreeMap<u64, u64> = streams
            .map(|summary| (summary.stream.node, summary.until_ms))
            .collect();
        let members = members.iter().chain(&self.added);
        let remaining = members.filter(|node| !self.removed.contains_key(node));
        remaining.map(|node| until.get(node).copied()).min()?
    }
}

/// The contents of the archive for the time after the backup.
pub(crate) struct Revocations(Value);

impl Revocations {
    /// Reads and verifies the earlier incarnations' records from `as_of` on. Returns `None` if the region has
    /// no archive.
    pub(crate) async fn since_backup(session: &Session, as_of: Timestamp) -> Result<Option<Self>, Failure> {
        let connection = session.admin(CALL_TIMEOUT)?;
        let source = Archive::Region(session.admin(CALL_TIMEOUT)?);
        let has_archive = |region: &RegionStatusResponse| {
            region
                .audit_trail
                .as_ref()
                .is_some_and(|trail| trail.archive.is_some())
        };
        let Some(region) = source.region().await?.filter(has_archive) else {
            return Ok(None);
        };

        // The archive may not have the note of the restore yet.
        let restore = latest_restore(&connection).await?;
        let catalog = source.catalog(&[], Some(&region), restore).await?;

        let origins = catalog.origins();
        let restore = origins
            .get(&region.incarnation)
            .and_then(|origin| origin.restore.as_ref());
        let restored = origins
            .iter()
            .find(|(_, origin)| restore.is_some_and(|restore| restore.former_key == origin.key));
        let mut changes = Changes {
            as_of_ms: ms_of(as_of),
            incarnation: restored.map(|(incarnation, _)| incarnation.clone()),
            log_index: restore.and_then(|restore| restore.log_index),
            ..Changes::default()
        };

        let checks = Checks {
            since_ms: changes.as_of_ms.saturating_sub(CLOCK_SKEW_MS),
            uploaded: BTreeMap::new(),
            skips: &|stream| stream.incarnation == region.incarnation,
        };
        let on_line = |stream: &Stream, line: &[u8]| changes.read(stream, line);
        let report = Box::pin(archive::verify(&source, &catalog, &checks, on_line)).await?;

        let members = restore.map_or(&[][..], |restore| &restore.former_nodes);
        let nodes = report.streams.iter();
        let nodes = nodes.filter(|summary| summary.objects > 0 || members.contains(&summary.stream.node));
        let nodes = nodes.map(|summary| {
            json!({
                "Incarnation": summary.stream.incarnation,
                "NodeId": summary.stream.node,
                "Until": (summary.until_ms > 0).then(|| time(summary.until_ms)),
                "LaterLines": summary.unarchived,
            })
        });

        let until_ms = changes.complete_until_ms(members, &report.streams);
        let removed = changes.removed_early(&report.streams);
        let problems = [report.findings.as_slice(), &report.losses, &removed].concat();
        Ok(Some(Self(json!({
            "Revocations": changes.rows(),
            "UnlistedRevocations": changes.unlisted,
            "OtherChanges": changes.others,
            "CompleteUntil": until_ms.filter(|ms| *ms > 0).map(time),
            "Nodes": nodes.collect::<Vec<_>>(),
            "Problems": problems,
        }))))
    }

    pub(crate) fn into_json(self) -> Value {
        self.0
    }
}

/// Reads the note of the region's latest restore from its nodes' trails.
async fn latest_restore(connection: &Connection) -> Result<Option<Restore>, Failure> {
    let request = SearchAuditTrailRequest {
        filter: Some(AuditFilter {
            event_name: Some("RegionRestored".to_owned()),
            ..AuditFilter::default()
        }),
        limit: Some(1),
        marker: None,
    };
    let notes = connection.call_large(request, ANSWER_BYTES_MAX).await?.events;
    Ok(notes.first().and_then(|note| Restore::of(note.record.as_bytes())))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the names, outcomes and reversals that are listed for calls of (id, name, members), with a
    /// backup at log index 10.
    fn listed(calls: &[(&str, &str, Value)]) -> Vec<String> {
        let stream = Stream {
            incarnation: "old".to_owned(),
            node: 1,
        };
        let mut changes = Changes {
            incarnation: Some("old".to_owned()),
            log_index: Some(10),
            ..Changes::default()
        };
        for (ms, (id, name, members)) in (1..).zip(calls) {
            let mut event = json!({ "eventID": id, "eventName": name, "eventType": "AwsApiCall" });
            event
                .as_object_mut()
                .unwrap()
                .extend(members.as_object().unwrap().clone());
            let chain = json!({ "node": 1, "sequence": ms, "ms": ms, "previous": "00".repeat(32) });
            let line = format!(
                "{},\"chain\":{chain}}}",
                event.to_string().strip_suffix('}').unwrap()
            );
            changes.read(&stream, line.as_bytes());
        }
        let text = |row: &Value| format!("{} {} {}", row["EventName"], row["Outcome"], row["ReversedBy"]);
        changes
            .rows()
            .iter()
            .map(|row| text(row).replace('"', ""))
            .collect()
    }

    #[test]
    fn only_revocations_that_the_backup_may_lack_are_listed() {
        let at = |index: u64| json!({ "additionalEventData": { "logIndex": index } });
        let intent = json!({ "eventType": INTENT });
        let status =
            |enabled: bool| json!({ "requestParameters": { "accessKeyId": "A", "enabled": enabled } });
        let found = listed(&[
            ("in the backup", "DisableKey", intent.clone()),
            ("in the backup", "DisableKey", at(10)),
            ("later", "RevokeGrant", intent.clone()),
            ("later", "RevokeGrant", at(11)),
            ("denied", "DeleteAlias", intent.clone()),
            ("denied", "DeleteAlias", json!({ "errorCode": "AccessDenied" })),
            ("no revocation", "CreateKey", at(12)),
            ("disabled", "SetAccessKeyStatus", status(false)),
            ("enabled", "SetAccessKeyStatus", status(true)),
            ("interrupted", "BlockIdentity", intent),
        ]);
        let expected = [
            "RevokeGrant ok null",
            "SetAccessKeyStatus ok SetAccessKeyStatus",
            "BlockIdentity unknown null",
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn every_declared_revocation_is_listed() {
        let call = json!({ "requestParameters": { "setAsDefault": true, "off": true } });
        for name in kms_proto::revocations::revoking_operations() {
            assert_eq!(listed(&[("id", name, call.clone())]), [format!("{name} ok null")]);
        }
    }

    #[test]
    fn indirect_and_undecided_revocations_are_listed() {
        let later = json!({ "additionalEventData": { "logIndex": 11 } });
        let undecided = json!({ "errorCode": "DependencyTimeoutException", "additionalEventData": {} });
        let found = listed(&[
            ("scheduled", "ScheduleKeyDeletion", later.clone()),
            ("still disabled", "CancelKeyDeletion", later.clone()),
            ("quarantined", "AttachUserPolicy", later.clone()),
            ("tagged", "TagResource", later),
            ("timed out", "DetachUserPolicy", undecided),
        ]);
        let expected = [
            "ScheduleKeyDeletion ok null",
            "AttachUserPolicy ok null",
            "TagResource ok null",
            "DetachUserPolicy unknown null",
        ];
        assert_eq!(found, expected);
    }
}
