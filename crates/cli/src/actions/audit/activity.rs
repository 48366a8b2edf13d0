//! Sums up audit records: what one caller or credential did.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::record::Record;
use super::time;

/// The most resources, and the most addresses, that one summary names.
const NAMES_MAX: usize = 20;

/// The most callers that are summed up separately. Each role session is one.
const CALLERS_MAX: usize = 10_000;

/// The sum of some records.
#[derive(Default)]
pub(crate) struct Activity {
    calls: u64,
    failed: u64,
    /// The times of the oldest and the newest record.
    times_ms: Option<(u64, u64)>,
    operations: BTreeMap<String, u64>,
    resources: Names,
    sources: Names,
    sites: Names,
}

#[derive(Default)]
struct Names {
    kept: BTreeSet<String>,
    has_more: bool,
}

impl Names {
    fn add(&mut self, name: &str) {
        if self.kept.contains(name) {
            return;
        }
        if self.kept.len() < NAMES_MAX {
            self.kept.insert(name.to_owned());
        } else {
            self.has_more = true;
        }
    }

    fn list(&self) -> Vec<&str> {
        let more = self.has_more.then_some("and more");
        self.kept.iter().map(String::as_str).chain(more).collect()
    }
}

impl Activity {
    pub(crate) fn add(&mut self, record: &Record) {
        let (event, calls) = (&record.event, record.calls());
        self.calls = self.calls.saturating_add(calls);
        if event.error_code.is_some() {
            self.failed = self.failed.saturating_add(calls);
        }
        let of_operation = self.operations.entry(event.event_name.to_string()).or_default();
        *of_operation = of_operation.saturating_add(calls);

        let (first_ms, last_ms) = self.times_ms.unwrap_or((record.ms, record.ms));
        self.times_ms = Some((first_ms.min(record.ms), last_ms.max(record.ms)));

        record.resources().for_each(|name| self.resources.add(name));
        if let Some(address) = &event.source_ip_address {
            self.sources.add(address);
        }
        self.sites.add(&event.aws_region);
    }

    /// Returns the members of a report's row.
    pub(crate) fn to_json(&self) -> Value {
        json!({
            "Calls": self.calls,
            "Failed": self.failed,
            "Operations": self.operations,
            "Resources": self.resources.list(),
            "Sources": self.sources.list(),
            "Sites": self.sites.list(),
            "FirstCall": self.times_ms.map(|(first_ms, _)| time(first_ms)),
            "LastCall": self.times_ms.map(|(_, last_ms)| time(last_ms)),
        })
    }
}

/// The activity of each caller.
#[derive(Default)]
pub(crate) struct Callers {
    named: BTreeMap<String, Activity>,
    /// The sum for all callers beyond the limit.
    others: Option<Activity>,
}

impl Callers {
    pub(crate) fn add(&mut self, record: &Record) {
        let caller = record.caller();
        if self.named.len() < CALLERS_MAX || self.named.contains_key(&caller) {
            self.named.entry(caller).or_default().add(record);
        } else {
            self.others.get_or_insert_default().add(record);
        }
    }

    /// Returns a row for each caller, the busiest first.
    pub(crate) fn into_rows(self) -> Vec<Value> {
        let mut callers = Vec::from_iter(self.named);
        callers.sort_by_key(|(_, activity)| std::cmp::Reverse(activity.calls));
        callers.extend(
            self.others
                .map(|others| ("all further callers".to_owned(), others)),
        );

        let rows = callers.into_iter().map(|(caller, activity)| {
            let mut row = activity.to_json();
            row["Who"] = caller.into();
            row
        });
        rows.collect()
    }
}
