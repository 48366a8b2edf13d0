//! Carries out the plan of `kms-diagnosis`.
//!
//! A recovery keeps no state of its own. It takes one step, queries all nodes, and plans again. Its
//! [`Operator`] sees what happens, and makes the decisions.

mod approvals;
mod nodes;
mod operator;
mod regions;
mod run;

pub(crate) use operator::{Event, Operator};

use std::collections::BTreeMap;
use std::time::Duration;

use kms_diagnosis::{Action, Report, Severity, Step};
use kms_proto::admin::v1::SealSecret;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::failure::Failure;
use crate::session::Session;
use crate::sites::observe;

/// How long the problems that a finished recovery leaves may take to disappear. Some checks run only every 30 seconds.
const SETTLING_MAX: Duration = Duration::from_secs(45);

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// What the operator has chosen before the recovery starts.
pub(crate) struct Choices {
    /// The reason for the council's resolutions and the audit trail.
    pub(crate) reason: String,
    /// The first operator's approval to act without a majority. If there is none, such a step requests one.
    pub(crate) break_glass: Option<String>,
    /// Whether the returned values win the disputes, rather than the current ones.
    pub(crate) adopts_returned_values: bool,
}

/// The source of a region's restore.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Source {
    pub(crate) region: String,
    /// The node's description of it.
    #[serde(rename = "Source")]
    pub(crate) description: String,
    pub(crate) keys: u64,
    /// The time of its last change, in RFC 3339.
    pub(crate) ends_at: String,
    /// What a restore from it may give up.
    pub(crate) losses: Option<String>,
}

/// A recovery in progress.
pub(crate) struct Recovery<'r, O> {
    session: &'r Session,
    choices: Choices,
    operator: O,
    /// The secret that opens each region's seals, once it has been read.
    secrets: BTreeMap<String, SealSecret>,
    /// The source of each restore.
    pub(crate) sources: Vec<Source>,
    pub(crate) done: Vec<Step>,
    pub(crate) notes: Vec<String>,
}

impl<'r, O: Operator> Recovery<'r, O> {
    pub(crate) const fn new(session: &'r Session, choices: Choices, operator: O) -> Self {
        Self {
            session,
            choices,
            operator,
            secrets: BTreeMap::new(),
            sources: Vec::new(),
            done: Vec::new(),
            notes: Vec::new(),
        }
    }

    fn note(&mut self, text: String) -> Result<(), Failure> {
        self.operator.report(Event::Note(&text))?;
        self.notes.push(text);
        Ok(())
    }

    /// Returns the secret of a region's seal, which is read at most once.
    fn secret(&mut self, region: &str, provider: &str) -> Result<SealSecret, Failure> {
        if let Some(secret) = self.secrets.get(region) {
            return Ok(secret.clone());
        }
        let secret = self.operator.read_secret(region, provider)?;
        self.secrets.insert(region.to_owned(), secret.clone());
        Ok(secret)
    }
}

/// Returns the status. After a recovery, it gives the nodes' periodic checks time to notice that.
pub(crate) async fn settled_status(session: &Session, waits: bool) -> Result<(String, Report), Failure> {
    let deadline = Instant::now() + SETTLING_MAX;
    loop {
        let (time, report) = observe::check(session).await?;
        let needs_person = report.plan.iter().any(|step| step.action == Action::ByHand);
        if !waits || report.severity != Severity::Failing || needs_person || Instant::now() >= deadline {
            return Ok((time, report));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Whether two steps recover the same region.
fn share_region(one: &Step, other: &Step) -> bool {
    (&one.cluster, &one.region) == (&other.cluster, &other.region)
}
