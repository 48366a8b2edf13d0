//! Searches the audit archive for the revocations that a restore cannot find in the backup store.

use super::archive::configured;
use kms_domain::model::rows::Region;
use kms_domain::recovery::LOST_REVOCATIONS_MAX;
use kms_platform::config::Config;
use kms_proto::revocations::call_can_revoke;
use kms_trail::archive::{self, Catalog, Checks, Stream};
use kms_trail::{Digest, Event, INTENT, link_of};
use serde_json::Value;
use std::collections::BTreeMap;

/// How far a node's clock may have been behind log time.
pub(super) const CLOCK_SKEW_MS: u64 = 60_000;

/// The end of the part of an incarnation's log that a restore has kept or examined.
#[derive(Debug, Clone, Copy)]
pub struct LogEnd {
    /// The index of the last entry.
    pub index: u64,
    /// The log time after that entry, in milliseconds since the Unix epoch.
    pub time_ms: u64,
}

/// Returns an instruction for each archived call that can revoke access and follows `end` in the log of
/// `region`, or was made in a later incarnation. If the archive is unreadable or incomplete, an instruction
/// says so.
pub async fn later_revocations(config: &Config, region: &Region, end: LogEnd) -> Vec<String> {
    let mut search = Search {
        incarnation: region.incarnation.to_string(),
        end,
        as_of_ms: region.log_time.max(region.restored_at.unwrap_or_default()).0,
        calls: BTreeMap::new(),
    };
    let problems = Box::pin(search.run(config, region)).await;
    let problems = problems.unwrap_or_else(|error| vec![error.to_string()]);

    let mut instructions = Vec::new();
    if !problems.is_empty() {
        instructions.push(format!(
            "Look for revocations with `kmsctl region unfence --dry-run`, because the restore could not check \
             the whole audit archive: {}",
            problems.join("; ")
        ));
    }

    let mut calls: Vec<_> = search.calls.into_values().collect();
    calls.sort();
    instructions.extend(calls.into_iter().map(|(_, text)| text));
    instructions
}

struct Search {
    /// The restored incarnation.
    incarnation: String,
    end: LogEnd,
    /// The time of the restored state.
    as_of_ms: u64,
    /// The time and the instruction of each call, by event id.
    calls: BTreeMap<String, (u64, String)>,
}

impl Search {
    /// Reads and verifies the archive, if there is one. Returns its problems.
    async fn run(
        &mut self,
        config: &Config,
        region: &Region,
    ) -> Result<Vec<String>, kms_object_store::Error> {
        let Some(source) = configured(config)? else {
            return Ok(Vec::new());
        };

        let mut catalog = Catalog::load(&source).await?;
        catalog.trust(&Digest(region.signing_public).to_string());
        let checks = Checks {
            since_ms: self.as_of_ms.saturating_sub(CLOCK_SKEW_MS),
            uploaded: BTreeMap::new(),
            skips: &|_| false,
        };
        let on_line = |stream: &Stream, line: &[u8]| self.read(&stream.incarnation, line);
        let report = archive::verify(&source, &catalog, &checks, on_line).await?;

        let mut problems = [report.findings, report.losses].concat();
        if !catalog.origins().contains_key(&self.incarnation) {
            problems.push(format!(
                "{} has no records of the restored incarnation",
                source.location()
            ));
        }
        Ok(problems)
    }

    fn read(&mut self, incarnation: &str, line: &[u8]) {
        let (Ok(event), Some(link)) = (serde_json::from_slice::<Event<'_>>(line), link_of(line)) else {
            return;
        };

        // An outcome replaces its intent.
        self.calls.remove(&*event.event_id);

        let index = event
            .additional_event_data
            .as_ref()
            .and_then(|data| data.log_index);
        let is_later = match index {
            _ if incarnation != self.incarnation => link.ms >= self.as_of_ms,
            Some(index) => index > self.end.index,
            None => link.ms >= self.end.time_ms,
        };

        // One call beyond the limit makes the stored list say that it is incomplete.
        if is_later && may_have_revoked(&event) && self.calls.len() <= LOST_REVOCATIONS_MAX {
            self.calls
                .insert(event.event_id.to_string(), (link.ms, instruction(&event)));
        }
    }
}

fn may_have_revoked(event: &Event<'_>) -> bool {
    let may_have_changed = event.event_type == INTENT || event.is_undecided_change() || event.is_change();
    if !may_have_changed || event.is_automatic() {
        return false;
    }

    let parameters: Value = serde_json::from_str(parameters_of(event)).unwrap_or_default();
    call_can_revoke(&event.event_name, |name| parameters[name].to_string()) && parameters["dryRun"] != true
}

fn parameters_of<'a>(event: &'a Event<'_>) -> &'a str {
    event.request_parameters.as_ref().map_or("{}", |json| json.get())
}

fn instruction(event: &Event<'_>) -> String {
    let arns = event.resources.iter().map(|resource| &*resource.arn);
    let target: Vec<&str> = arns.chain([parameters_of(event)]).collect();
    format!(
        "Repeat {} (audit event {}), unless it was reversed later: {}",
        event.event_name,
        event.event_id,
        target.join(" ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_revocations_beyond_the_examined_log_are_listed() {
        let mut search = Search {
            incarnation: "old".to_owned(),
            end: LogEnd {
                index: 10,
                time_ms: 0,
            },
            as_of_ms: 0,
            calls: BTreeMap::new(),
        };
        let at = |index: u64| json!({ "additionalEventData": { "logIndex": index } });
        let intent = json!({ "eventType": INTENT });

        for (id, name, mut event) in [
            ("examined", "DisableKey", intent.clone()),
            ("examined", "DisableKey", at(10)),
            ("destroyed", "KmipDestroy", at(11)),
            ("created", "CreateKey", at(12)),
            ("denied", "DeleteAlias", json!({ "errorCode": "AccessDenied" })),
            (
                "enabled",
                "SetAccountStatus",
                json!({ "requestParameters": { "enabled": true } }),
            ),
            ("interrupted", "BlockIdentity", intent),
        ] {
            event["eventID"] = id.into();
            event["eventName"] = name.into();
            let chain = json!({ "node": 1, "sequence": 1, "ms": 1, "previous": "00".repeat(32) });
            let line = format!(
                "{},\"chain\":{chain}}}",
                event.to_string().strip_suffix('}').unwrap()
            );
            search.read("old", line.as_bytes());
        }

        assert_eq!(
            search.calls.keys().collect::<Vec<_>>(),
            ["destroyed", "interrupted"]
        );
    }
}
