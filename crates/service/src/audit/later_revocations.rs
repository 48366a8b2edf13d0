//! Searches the audit archive for the revocations that a restore cannot find in the backup store.

mod removals;

use super::archive::configured;
use kms_domain::State;
use kms_domain::model::lost_revocations::{Decision, Revocation};
use kms_domain::model::rows::Region;
use kms_domain::recovery::LOST_REVOCATIONS_MAX;
use kms_platform::config::Config;
use kms_proto::revocations::{AccessEffect, call_can_revoke};
use kms_trail::archive::{self, Catalog, Checks, Stream};
use kms_trail::{Digest, Event, INTENT, link_of};
use removals::RecordedCall;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The most other changes that a search remembers. Beyond that, any removal may be half of a replacement.
const OTHER_CHANGES_MAX: usize = 100_000;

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

/// Returns an item for each archived call that can revoke access and follows `end` in the log of the region, or was
/// made in a later incarnation. If the archive is unreadable or incomplete, an item says so.
///
/// `is_newest` means that `state` is the newest that the operator could have restored. Plain removals are then accepted.
pub async fn later_revocations(
    config: &Config,
    state: &State,
    end: LogEnd,
    is_newest: bool,
) -> Vec<(Revocation, Option<Decision>)> {
    let Some(region) = state.region() else {
        return Vec::new();
    };
    let as_of_ms = region.log_time.max(region.restored_at.unwrap_or_default()).0;
    let mut search = Search::new(state, region.incarnation.to_string(), end, as_of_ms);
    let problems = Box::pin(search.run(config, region)).await;
    let problems = problems.unwrap_or_else(|error| vec![error.to_string()]);

    // A damaged archive may have forged records, or lack the other half of a replacement.
    let mut items = search.finish(is_newest && problems.is_empty());
    if !problems.is_empty() {
        let advice = format!(
            "Look for revocations with `kmsctl region unfence --dry-run`, because the restore could not check \
             the whole audit archive: {}",
            problems.join("; ")
        );
        items.insert(0, (Revocation::Manual(advice), None));
    }
    items
}

struct Search<'a> {
    state: &'a State,
    /// The restored incarnation.
    incarnation: String,
    end: LogEnd,
    /// The time of the restored state.
    as_of_ms: u64,
    /// The calls that may have revoked access, by event id.
    calls: BTreeMap<String, LostCall>,
    /// The subjects of each lost change that did more than remove something, by event id.
    other_changes: BTreeMap<String, Vec<String>>,
    /// Whether there were more such changes than the limit.
    has_unknown_changes: bool,
}

struct LostCall {
    ms: u64,
    /// What an operator must do if the region cannot apply the call.
    instruction: String,
    /// The same change in the restored state, if the call is known to have removed something.
    removal: Option<Revocation>,
    subjects: Vec<String>,
}

impl<'a> Search<'a> {
    const fn new(state: &'a State, incarnation: String, end: LogEnd, as_of_ms: u64) -> Self {
        Self {
            state,
            incarnation,
            end,
            as_of_ms,
            calls: BTreeMap::new(),
            other_changes: BTreeMap::new(),
            has_unknown_changes: false,
        }
    }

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
        problems.retain(|problem| !report.rollbacks.contains(problem));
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
        self.other_changes.remove(&*event.event_id);

        let index = event
            .additional_event_data
            .as_ref()
            .and_then(|data| data.log_index);
        let is_later = match index {
            _ if incarnation != self.incarnation => link.ms >= self.as_of_ms,
            Some(index) => index > self.end.index,
            None => link.ms >= self.end.time_ms,
        };

        if is_later && may_have_changed(&event) {
            // Only a successful call with a place in this incarnation's log is certain to have changed its state.
            let is_committed = index.is_some() && event.error_code.is_none() && event.event_type != INTENT;
            self.record(&event, link.ms, is_committed && incarnation == self.incarnation);
        }
    }

    fn record(&mut self, event: &Event<'_>, ms: u64, is_certain: bool) {
        let parameters: Value = serde_json::from_str(parameters_of(event)).unwrap_or_default();
        if parameters["dryRun"] == true {
            return;
        }
        let can_revoke = call_can_revoke(&event.event_name, |name| parameters[name].to_string());
        let call = RecordedCall {
            state: self.state,
            event,
            parameters: &parameters,
        };

        let only_removes = can_revoke && AccessEffect::of(&event.event_name) != AccessEffect::Edits;
        if !only_removes {
            self.has_unknown_changes |= self.other_changes.len() >= OTHER_CHANGES_MAX;
            if !self.has_unknown_changes {
                self.other_changes
                    .insert(event.event_id.to_string(), call.subjects());
            }
        }

        // One call beyond the limit makes the stored list say that it is incomplete.
        if can_revoke && self.calls.len() <= LOST_REVOCATIONS_MAX {
            let lost = LostCall {
                ms,
                instruction: instruction(event),
                removal: call.removal().filter(|_| is_certain),
                subjects: call.subjects(),
            };
            self.calls.insert(event.event_id.to_string(), lost);
        }
    }

    /// Returns the items in the order of their calls. A removal whose subject has another lost change is left to the
    /// operator: that change may have replaced what was removed, or given it back.
    fn finish(self, accepts_removals: bool) -> Vec<(Revocation, Option<Decision>)> {
        let changed: BTreeSet<String> = self.other_changes.into_values().flatten().collect();
        let mut calls: Vec<_> = self.calls.into_values().collect();
        calls.sort_by_key(|call| call.ms);

        let mut items = Vec::new();
        for call in calls {
            let stands_alone =
                !self.has_unknown_changes && !call.subjects.iter().any(|subject| changed.contains(subject));
            let (revocation, decision) = match call.removal.filter(|_| stands_alone) {
                Some(removal) if accepts_removals && !removal.can_grant(self.state) => {
                    (removal, Decision::Accepted)
                }
                Some(removal) => (removal, Decision::Undecided),
                None => (Revocation::Manual(call.instruction), Decision::Undecided),
            };
            items.push((revocation, Some(decision)));
        }
        items
    }
}

fn may_have_changed(event: &Event<'_>) -> bool {
    (event.event_type == INTENT || event.is_undecided_change() || event.is_change()) && !event.is_automatic()
}

fn parameters_of<'a>(event: &'a Event<'_>) -> &'a str {
    event.request_parameters.as_ref().map_or("{}", |json| json.get())
}

fn instruction(event: &Event<'_>) -> String {
    let arns = event.resources.iter().map(|resource| &*resource.arn);
    let target: Vec<&str> = arns.chain([parameters_of(event)]).collect();
    format!(
        "Repeat {} (audit event {}), unless it was reversed or is half of a replacement: {}",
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
        let state = State::default();
        let end = LogEnd {
            index: 10,
            time_ms: 0,
        };
        let mut search = Search::new(&state, "old".to_owned(), end, 0);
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
