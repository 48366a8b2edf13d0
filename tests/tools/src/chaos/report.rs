//! The verdict of a run, and the counts that support it.

use crate::chaos::faults::FaultResult;
use crate::chaos::history::{Event, Finding, Kind, Outcome};
use crate::chaos::plan::{FaultKind, Plan};
use crate::chaos::validate::disabled_keys::DisabledUses;
use crate::chaos::validate::readiness::HealthCounts;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;

/// The maximum number of findings printed per guarantee. The rest are only counted.
const SHOWN_PER_GUARANTEE: usize = 8;

/// The overall result of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// All that was planned happened, and every guarantee held.
    Passed,
    /// A guarantee was violated.
    Failed,
    /// Too few operations or faults completed for a conclusive result.
    Invalid,
}

impl Verdict {
    /// Returns the process exit status for this verdict.
    pub const fn exit_code(self) -> u8 {
        match self {
            Self::Passed => 0,
            Self::Failed => 1,
            Self::Invalid => 3,
        }
    }

    /// Returns the last line of a report.
    pub fn line(self, seed: u64, took: Duration) -> String {
        let verdict = match self {
            Self::Passed => "PASSED: every guarantee held",
            Self::Failed => "FAILED: a guarantee was violated",
            Self::Invalid => "INVALID: too few operations or faults for a conclusive result",
        };
        format!("\n{verdict} (seed {seed}, {:.0} s)\n", took.as_secs_f64())
    }
}

/// Counts of the checks performed.
#[derive(Debug, Clone, Copy, Default)]
pub struct Checks {
    /// Ciphertexts decrypted at the end, counted once per region.
    pub ciphertexts: u64,
    /// Ciphertexts decrypted by the region that was restored from its backup store.
    pub restored_ciphertexts: u64,
    /// Acknowledged changes checked against the end state.
    pub changes: u64,
    /// Uses that got a definite response while their key was definitely disabled.
    pub disabled: DisabledUses,
    /// Acknowledged items of batches that were checked against their node's audit trail.
    pub audited_items: u64,
    /// Distinct primary role claims.
    pub claims: u64,
    /// DescribeReplication responses received during the run.
    pub watched: u64,
    /// Health checks that were compared with the nodes' responses.
    pub health: HealthCounts,
    /// Acknowledged KMIP keys, which every region had to serve at the end.
    pub kmip_keys: usize,
    /// Lists of KMIP keys that were checked during the run.
    pub kmip_lists: u64,
    /// Protected keys, which both partners had to serve at the end.
    pub protected_keys: usize,
}

/// A finished run.
#[derive(Debug)]
pub struct Report {
    /// The plan of the run.
    pub plan: Plan,
    /// All calls.
    pub events: Vec<Event>,
    /// The faults that were injected.
    pub done: Vec<FaultResult>,
    /// The faults that could not be injected, with the reasons.
    pub not_done: Vec<String>,
    /// The violations.
    pub findings: Vec<Finding>,
    /// Counts of the checks performed.
    pub checks: Checks,
    /// The time from cluster startup to the last check.
    pub took: Duration,
}

#[derive(Default)]
struct Count {
    acknowledged: u64,
    refused: u64,
    unknown: u64,
}

fn counts(events: &[Event]) -> BTreeMap<Kind, Count> {
    let mut counts: BTreeMap<Kind, Count> = BTreeMap::new();
    for event in events {
        let count = counts.entry(event.operation.kind()).or_default();
        match event.outcome {
            Outcome::Acknowledged => count.acknowledged += 1,
            Outcome::Refused(_) => count.refused += 1,
            Outcome::Unknown => count.unknown += 1,
        }
    }
    counts
}

/// Lists the calls that the plan requires more of than `events` has.
pub(super) fn missing_calls(plan: &Plan, events: &[Event], disabled: DisabledUses) -> Vec<String> {
    let mut missing = Vec::new();
    let counts = counts(events);
    for (kind, least) in &plan.least {
        let had = counts.get(kind).map_or(0, |count| count.acknowledged);
        if had < *least {
            missing.push(format!("{kind}: {had} acknowledged, {least} needed"));
        }
    }
    let least = plan.least_disabled_uses;
    for (what, tested) in [
        ("Encrypts", disabled.encrypts),
        ("batch items", disabled.batch_items),
    ] {
        if tested < least {
            missing.push(format!(
                "{what} on disabled keys: {tested} checked, {least} needed"
            ));
        }
    }
    missing
}

impl Report {
    /// Returns the verdict. A violation fails the run even if the run is also incomplete.
    pub fn verdict(&self) -> Verdict {
        if !self.findings.is_empty() {
            Verdict::Failed
        } else if self.missing().is_empty() {
            Verdict::Passed
        } else {
            Verdict::Invalid
        }
    }

    /// Lists the planned faults and required operations that did not happen often enough.
    pub fn missing(&self) -> Vec<String> {
        let mut missing = self.not_done.clone();
        missing.extend(missing_calls(&self.plan, &self.events, self.checks.disabled));
        for kind in FaultKind::all() {
            let (had, planned) = (self.done_of(kind), self.plan.planned(kind));
            if had < planned {
                missing.push(format!("{kind}: {had} injected, {planned} planned"));
            }
        }
        if self.checks.audited_items < self.plan.least_audited_items {
            missing.push(format!(
                "batch items in audit trails: {} checked, {} needed",
                self.checks.audited_items, self.plan.least_audited_items
            ));
        }
        let (sampled, least) = (self.checks.health.samples, self.plan.steps.len());
        if sampled < least {
            missing.push(format!("/readyz: {sampled} responses, {least} needed"));
        }
        let watched = u64::try_from(self.plan.steps.len()).unwrap_or(u64::MAX);
        if self.checks.watched < watched {
            missing.push(format!(
                "DescribeReplication: {} responses, {watched} needed",
                self.checks.watched
            ));
        }
        if self.checks.kmip_lists < watched {
            missing.push(format!(
                "KMIP lists: {} checked, {watched} needed",
                self.checks.kmip_lists
            ));
        }
        missing
    }

    fn done_of(&self, kind: FaultKind) -> usize {
        self.done.iter().filter(|done| done.fault.kind == kind).count()
    }

    /// Formats the report as text.
    ///
    /// # Errors
    /// Never fails, because it writes to a `String`.
    pub fn text(&self) -> Result<String, std::fmt::Error> {
        let mut text = String::new();
        writeln!(
            text,
            "\n{:<26} {:>12} {:>9} {:>9}",
            "OPERATION", "ACKNOWLEDGED", "REJECTED", "UNKNOWN"
        )?;
        let counts = counts(&self.events);
        for kind in Kind::ALL {
            let none = Count::default();
            let count = counts.get(&kind).unwrap_or(&none);
            writeln!(
                text,
                "{kind:<26} {:>12} {:>9} {:>9}",
                count.acknowledged, count.refused, count.unknown
            )?;
        }
        self.write_refusals(&mut text)?;
        writeln!(text, "\n{:<26} {:>12} {:>9}", "FAULT", "INJECTED", "PLANNED")?;
        for kind in FaultKind::all() {
            writeln!(
                text,
                "{kind:<26} {:>12} {:>9}",
                self.done_of(kind),
                self.plan.planned(kind)
            )?;
        }
        self.write_checks(&mut text)?;
        self.write_verdict(&mut text)?;
        Ok(text)
    }

    fn write_refusals(&self, text: &mut String) -> std::fmt::Result {
        let mut refusals: BTreeMap<(Kind, &str), u64> = BTreeMap::new();
        for event in &self.events {
            if let Outcome::Refused(exception) = &event.outcome {
                *refusals.entry((event.operation.kind(), exception)).or_insert(0) += 1;
            }
        }
        writeln!(text, "\nrejections by exception:")?;
        for ((kind, exception), count) in refusals {
            writeln!(text, "  {kind:<26} {count:>6} {exception}")?;
        }
        Ok(())
    }

    fn write_checks(&self, text: &mut String) -> std::fmt::Result {
        let mut failovers: Vec<Duration> = self.done.iter().filter_map(|done| done.failover).collect();
        failovers.sort_unstable();
        if let Some(slowest) = failovers.last() {
            writeln!(
                text,
                "\nslowest leader failover {} ms, median {} ms",
                slowest.as_millis(),
                failovers[failovers.len() / 2].as_millis(),
            )?;
        }
        let Checks {
            ciphertexts,
            restored_ciphertexts,
            changes,
            disabled: DisabledUses {
                encrypts,
                batch_items,
            },
            audited_items,
            claims,
            watched,
            health,
            kmip_keys,
            kmip_lists,
            protected_keys,
        } = self.checks;
        writeln!(text, "checked: {protected_keys} protected keys in both partners")?;
        writeln!(
            text,
            "checked: {kmip_keys} KMIP keys in {kmip_lists} lists, at the end and after a restore"
        )?;
        writeln!(
            text,
            "checked: {} responses of /readyz, wrong for at most {} ms; {} runs of kmsctl status during outages",
            health.samples,
            health.longest.as_millis(),
            health.status_runs
        )?;
        writeln!(
            text,
            "checked: {ciphertexts} ciphertexts decrypted at the end and {restored_ciphertexts} after a restore, \
             {changes} acknowledged changes, \
             {encrypts} Encrypts and {batch_items} batch items on disabled keys, \
             {audited_items} batch items in audit trails, {claims} primary role claims in {watched} polls"
        )
    }

    fn write_verdict(&self, text: &mut String) -> std::fmt::Result {
        for missing in self.missing() {
            writeln!(text, "missing: {missing}")?;
        }
        let mut shown: BTreeMap<&str, usize> = BTreeMap::new();
        for finding in &self.findings {
            let count = shown.entry(finding.guarantee).or_insert(0);
            *count += 1;
            if *count <= SHOWN_PER_GUARANTEE {
                writeln!(text, "BROKEN: {}: {}", finding.guarantee, finding.what)?;
            }
        }
        for (guarantee, count) in shown.iter().filter(|(_, count)| **count > SHOWN_PER_GUARANTEE) {
            writeln!(text, "BROKEN: {guarantee}: {} more", count - SHOWN_PER_GUARANTEE)?;
        }
        text.write_str(&self.verdict().line(self.plan.seed, self.took))
    }
}
