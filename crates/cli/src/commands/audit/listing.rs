//! Prints audit events, or their summary by caller.

use clap::Args;
use serde_json::{Value, json};

use crate::actions::audit::activity::Callers;
use crate::actions::audit::record::Record;
use crate::failure::Failure;
use crate::gap::Gap;
use crate::output::report::{Report, ReportArgs};
use crate::output::{self, Column, Format};

/// The most rows that are printed together.
const PAGE_ROWS: usize = 1_000;

const TRUNCATION: &str = "there may be older events: raise --limit to see them";

const EVENTS: &[Column] = &[
    ("TIME", "/Time"),
    ("SITE", "/Site"),
    ("CALLER", "/Who"),
    ("OPERATION", "/Operation"),
    ("RESOURCES", "/Resources"),
    ("SOURCE", "/Source"),
    ("OUTCOME", "/Outcome"),
    ("DECIDED BY", "/DecidedBy"),
];

const EVENTS_IN_CSV: &[Column] = &[
    ("TIME", "/Time"),
    ("SITE", "/Site"),
    ("CALLER", "/Who"),
    ("ACCESS KEY", "/AccessKeyId"),
    ("OPERATION", "/EventName"),
    ("CALLS", "/ItemCount"),
    ("RESOURCES", "/Resources"),
    ("SOURCE", "/Source"),
    ("OUTCOME", "/Outcome"),
    ("DECIDED BY", "/DecidedBy"),
    ("REQUEST ID", "/RequestId"),
    ("EVENT ID", "/EventId"),
];

const CALLERS: &[Column] = &[
    ("CALLER", "/Who"),
    ("CALLS", "/Calls"),
    ("FAILED", "/Failed"),
    ("FIRST", "/FirstCall"),
    ("LAST", "/LastCall"),
    ("SITES", "/Sites"),
    ("SOURCES", "/Sources"),
    ("OPERATIONS", "/Operations"),
];

/// The options that choose the output of a search.
#[derive(Args, Clone, Copy, Debug)]
pub(super) struct ListingArgs {
    /// Sum up the events by caller
    #[arg(long)]
    pub(super) by_caller: bool,
    /// Print complete records as JSON, one per line
    #[arg(long, conflicts_with_all = ["by_caller", "csv"])]
    lines: bool,
    #[command(flatten)]
    report: ReportArgs,
}

/// The output of a search. It may have millions of records, and keeps only a page of them.
pub(super) enum Listing {
    Lines,
    Events(Report<'static>, Vec<Value>),
    Callers(Report<'static>, Box<Callers>),
}

impl Listing {
    pub(super) fn new(format: Format, arguments: ListingArgs) -> Result<Self, Failure> {
        let report = |member, columns| Report::new(format, arguments.report, member, columns);
        Ok(match arguments {
            ListingArgs { lines: true, .. } => Self::Lines,
            ListingArgs { by_caller: true, .. } => Self::Callers(report("Callers", CALLERS)?, Box::default()),
            _ if arguments.report.csv => Self::Events(report("Events", EVENTS_IN_CSV)?, Vec::new()),
            _ => Self::Events(report("Events", EVENTS)?, Vec::new()),
        })
    }

    pub(super) fn add(&mut self, record: &Record) -> Result<(), Failure> {
        match self {
            Self::Lines => output::print_text(&record.text)?,
            Self::Callers(_, callers) => callers.add(record),
            Self::Events(report, rows) => {
                rows.push(record.row());
                if rows.len() >= PAGE_ROWS {
                    report.rows(&std::mem::take(rows))?;
                }
            }
        }
        Ok(())
    }

    /// Ends the output. `is_truncated` means that the search has stopped at its limit.
    pub(super) fn finish(self, gaps: &[Gap], is_truncated: bool) -> Result<(), Failure> {
        let (mut report, rows) = match self {
            Self::Lines => {
                let missing = gaps.iter().map(Gap::sentence);
                missing
                    .chain(is_truncated.then_some(TRUNCATION))
                    .for_each(print_gap);
                return Ok(());
            }
            Self::Events(report, rows) => (report, rows),
            Self::Callers(report, callers) => (report, callers.into_rows()),
        };

        report.rows(&rows)?;
        let more = report.limit(is_truncated, TRUNCATION);
        report.finish(gaps, more)
    }
}

pub(super) fn print_gap(gap: &str) {
    output::print_stderr(&format!("incomplete: {gap}"));
}

/// Prints the new events of `tail` as a table, or their complete records if `lines` is set.
pub(super) fn show(format: Format, records: &[Record], lines: bool) -> Result<(), Failure> {
    if lines {
        return records
            .iter()
            .try_for_each(|record| output::print_text(&record.text));
    }
    let rows: Vec<Value> = records.iter().map(Record::row).collect();
    output::print(format, &json!({ "Events": rows }), || output::list(&rows, EVENTS))
}
