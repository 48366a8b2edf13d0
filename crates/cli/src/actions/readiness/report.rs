//! Groups the samples on which two regions disagree by their cause.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use kms_proto::admin::v1::{
    AccessCause, AccessOutcome, AccessSample, AccessVerdict, EvaluateAccessSamplesResponse,
};
use kms_proto::outage::CauseCode;
use serde::Serialize;
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::json as message;

/// The comparison stops after the page that reaches this many rows.
const ROWS_MAX: usize = 100_000;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum Effect {
    Fails,
    GainsAccess,
}

/// The identity of a row. A row without a principal concerns every caller.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Subject {
    key: String,
    alias: Option<String>,
    principal: Option<String>,
}

struct Row {
    actions: BTreeSet<String>,
    /// The conditions of the first sample that showed the difference.
    example: BTreeMap<String, String>,
    last_used_seconds: Option<i64>,
}

struct Finding {
    cause: AccessCause,
    rows: BTreeMap<Subject, Row>,
}

/// One region's decision on one action of a sample.
#[derive(Clone, Copy)]
struct Side<'a> {
    causes: &'a [AccessCause],
    outcome: &'a AccessOutcome,
    verdict: &'a AccessVerdict,
}

impl<'a> Side<'a> {
    fn cause(self, index: Option<u32>) -> Option<&'a AccessCause> {
        self.causes.get(usize::try_from(index?).ok()?)
    }
}

/// Chooses the cause that explains why only one region allows a call.
fn explain<'a>(allowing: Side<'a>, denying: Side<'a>) -> Option<&'a AccessCause> {
    if denying.verdict.lacks_grant && allowing.verdict.grant.is_some() {
        return allowing.cause(allowing.verdict.grant);
    }
    let cause = denying
        .cause(denying.verdict.cause)
        .or(allowing.cause(allowing.verdict.cause))?;
    let unlinked = denying
        .cause(denying.outcome.unlinked)
        .or(allowing.cause(allowing.outcome.unlinked));
    match unlinked {
        Some(unlinked) if cause.code == "key_policy" => Some(unlinked),
        _ => Some(cause),
    }
}

#[derive(Default)]
pub(super) struct Report {
    /// The findings by effect and summary.
    findings: BTreeMap<(Effect, String), Finding>,
    rows: usize,
    samples: usize,
}

impl Report {
    pub(super) fn is_full(&self) -> bool {
        self.rows >= ROWS_MAX
    }

    fn finding(&mut self, effect: Effect, cause: &AccessCause) -> &mut Finding {
        self.findings
            .entry((effect, cause.summary.clone()))
            .or_insert_with(|| Finding {
                cause: cause.clone(),
                rows: BTreeMap::new(),
            })
    }

    pub(super) fn add_not_configured(&mut self, lost: &str, to: &str) {
        let cause = AccessCause {
            code: CauseCode::NotConfigured.into(),
            summary: format!(
                "{to} does not stand in for {lost}, so every application must switch regions itself."
            ),
            advice: "List both regions under `[stand_in]`, as in docs/guides/one-endpoint.md. The other \
                     findings assume that you have."
                .to_owned(),
            manual: true,
            ..Default::default()
        };
        self.finding(Effect::Fails, &cause);
    }

    /// Adds the differences between the decisions of the lost region and those of the stand-in.
    pub(super) fn compare(
        &mut self,
        samples: &[AccessSample],
        lost: &EvaluateAccessSamplesResponse,
        stand_in: &EvaluateAccessSamplesResponse,
    ) -> Result<(), Failure> {
        if lost.outcomes.len() != samples.len() || stand_in.outcomes.len() != samples.len() {
            return Err(Failure::Incomplete("Outcomes"));
        }
        self.samples += samples.len();
        for ((sample, before), during) in samples.iter().zip(&lost.outcomes).zip(&stand_in.outcomes) {
            for verdict in &before.verdicts {
                let opposite = during
                    .verdicts
                    .iter()
                    .find(|other| other.action == verdict.action && other.allowed != verdict.allowed);
                if let Some(opposite) = opposite {
                    let before = Side {
                        causes: &lost.causes,
                        outcome: before,
                        verdict,
                    };
                    let during = Side {
                        causes: &stand_in.causes,
                        outcome: during,
                        verdict: opposite,
                    };
                    self.add(sample, before, during)?;
                }
            }
        }
        Ok(())
    }

    fn add<'a>(&mut self, sample: &AccessSample, before: Side<'a>, during: Side<'a>) -> Result<(), Failure> {
        let (effect, allowing, denying) = if before.verdict.allowed {
            (Effect::Fails, before, during)
        } else {
            (Effect::GainsAccess, during, before)
        };
        let cause = explain(allowing, denying).ok_or(Failure::Incomplete("Cause"))?;
        let subject = Subject {
            key: sample.key.clone(),
            alias: sample.alias.clone(),
            principal: allowing.outcome.principal.clone(),
        };
        let rows = &mut self.finding(effect, cause).rows;
        let is_new = !rows.contains_key(&subject);
        let row = rows.entry(subject).or_insert_with(|| Row {
            actions: BTreeSet::new(),
            example: sample.conditions.clone(),
            last_used_seconds: before.outcome.last_used_at.as_ref().map(|at| at.seconds),
        });
        if sample.caller.is_some() {
            row.actions.insert(before.verdict.action.clone());
        }
        self.rows += usize::from(is_new);
        Ok(())
    }

    /// Findings about the whole region come first, and then those with the most recently used keys.
    pub(super) fn to_json(&self, lost: &str, to: &str) -> Value {
        let mut findings: Vec<_> = self.findings.iter().collect();
        findings.sort_by_cached_key(|(_, finding)| {
            let last_use = finding
                .rows
                .values()
                .filter_map(|row| row.last_used_seconds)
                .max();
            Reverse((finding.rows.is_empty(), last_use))
        });
        let findings: Vec<Value> = findings
            .into_iter()
            .map(|((effect, _), finding)| finding.to_json(*effect))
            .collect();
        json!({
            "Lost": lost,
            "To": to,
            "Samples": self.samples,
            "Truncated": self.is_full(),
            "Findings": findings,
        })
    }
}

impl Finding {
    fn to_json(&self, effect: Effect) -> Value {
        let mut rows: Vec<_> = self.rows.iter().collect();
        rows.sort_by_key(|(_, row)| Reverse(row.last_used_seconds));
        let affected = rows.into_iter().map(|(subject, row)| {
            json!({
                "Key": subject.key,
                "Alias": subject.alias,
                "Principal": subject.principal,
                "Actions": row.actions,
                "Example": row.example,
                "LastUsedAt": row.last_used_seconds.map(|seconds| message::time(seconds, 0)),
            })
        });
        let mut value = message::of(&self.cause);
        value["Effect"] = json!(effect);
        value["Affected"] = Value::Array(affected.collect());
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(summary: &str, allowed: bool, used: Option<i64>) -> EvaluateAccessSamplesResponse {
        let verdict = AccessVerdict {
            allowed,
            cause: Some(0),
            ..Default::default()
        };
        let outcome = AccessOutcome {
            verdicts: vec![verdict],
            last_used_at: used.map(|seconds| prost_types::Timestamp { seconds, nanos: 0 }),
            ..Default::default()
        };
        let cause = AccessCause {
            summary: summary.to_owned(),
            ..Default::default()
        };
        EvaluateAccessSamplesResponse {
            outcomes: vec![outcome],
            causes: vec![cause],
        }
    }

    #[test]
    fn findings_are_listed_once_and_most_recently_used_first() {
        let mut report = Report::default();
        for (key, used) in [
            ("never", None),
            ("old", Some(1)),
            ("recent", Some(2)),
            ("old", Some(1)),
        ] {
            let sample = AccessSample {
                key: key.to_owned(),
                ..Default::default()
            };
            report
                .compare(&[sample], &response("", true, used), &response(key, false, None))
                .unwrap();
        }
        let listed = report.to_json("us", "eu");
        let summaries: Vec<&str> = listed["Findings"]
            .as_array()
            .unwrap()
            .iter()
            .map(|finding| finding["Summary"].as_str().unwrap())
            .collect();
        assert_eq!(summaries, ["recent", "old", "never"]);
        assert_eq!(report.rows, 3);
    }
}
