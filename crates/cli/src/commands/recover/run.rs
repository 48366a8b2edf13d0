//! Chooses the next step of a plan, and repeats it while it may still succeed.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;
use std::time::Duration;

use kms_diagnosis::{Action, Decision, Step};
use kms_proto::admin::v1::SealSecret;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::sites::Survey;
use super::{POLL_INTERVAL, Recover, say, share_region};
use crate::commands::status::render;
use crate::confirm::confirm;
use crate::exit_code::ExitCode;
use crate::failure::Failure;
use crate::session::Session;

/// How long a step that a node refuses is repeated. A region that has just started refuses much for a few seconds.
const REFUSALS_MAX: Duration = Duration::from_secs(15);

/// How long a step may stay due without any change, while nodes are unavailable or catching up.
const STANDSTILL_MAX: Duration = Duration::from_secs(120);

/// A recovery in progress.
pub(super) struct Recovery<'r> {
    pub(super) arguments: &'r Recover,
    pub(super) session: &'r Session,
    /// The secret that opens each region's seals, once it has been read.
    pub(super) secrets: BTreeMap<String, SealSecret>,
    /// The region whose secret the options name. `None` if that is unclear.
    pub(super) secret_owner: Option<String>,
    /// The decisions that were made at the terminal, each with its region.
    pub(super) answers: Vec<(String, Decision)>,
    /// The regions whose loss was accepted at the terminal.
    pub(super) accepted_losses: Vec<String>,
    /// The source of each restore.
    pub(super) sources: Vec<Value>,
    pub(super) done: Vec<Step>,
    pub(super) notes: Vec<String>,
}

/// A step that is due, and since when.
struct Due {
    step: Step,
    since: Instant,
    last_failure: Option<Failure>,
}

impl<'r> Recovery<'r> {
    pub(super) fn new(arguments: &'r Recover, session: &'r Session) -> Self {
        Self {
            arguments,
            session,
            secrets: BTreeMap::new(),
            secret_owner: None,
            answers: Vec::new(),
            accepted_losses: Vec::new(),
            sources: Vec::new(),
            done: Vec::new(),
            notes: Vec::new(),
        }
    }

    pub(super) fn note(&mut self, text: String) -> Result<(), Failure> {
        say(self.session, &format!("note     {text}"))?;
        self.notes.push(text);
        Ok(())
    }

    /// Prints the plan. A dry run also reads the source of each restore, which a real run does before it asks.
    pub(super) async fn show_plan(&mut self) -> Result<Vec<Step>, Failure> {
        let survey = Survey::take(self.session).await?;
        if survey.plan.is_empty() {
            let text = if survey.sites.iter().all(|site| !site.nodes.is_empty()) {
                "There is nothing to recover."
            } else {
                "Some regions could not be queried. The others have nothing to recover."
            };
            say(self.session, text)?;
            return Ok(Vec::new());
        }

        self.secret_owner = survey.secret_owner(self.session);
        say(self.session, &format!("{}\n", render::plan(&survey.plan)))?;
        if self.arguments.dry_run {
            for step in due_steps(&survey.plan, &[]) {
                if let Action::Restore { node_id } = step.action {
                    self.inspect_source(&survey, step, node_id).await?;
                }
            }
        }
        Ok(survey.plan)
    }

    /// Takes steps until none is left that can be taken. A region's failure does not stop the other regions.
    pub(super) async fn carry_out(&mut self, shown: &[Step]) -> Result<(), Failure> {
        if shown.iter().all(|step| step.action == Action::ByHand) {
            return Ok(());
        }
        let options: BTreeSet<&str> = shown
            .iter()
            .filter_map(|step| step.decision)
            .map(Decision::option)
            .collect();
        let mut question = "The plan above will be carried out.".to_owned();
        if !options.is_empty() {
            question += &format!(
                " Its decisions are separate: {}.",
                Vec::from_iter(options).join(", ")
            );
        }
        confirm(&question, self.arguments.yes)?;

        let mut confirmed = shown.to_vec();
        let mut failed: Vec<(Step, Failure)> = Vec::new();
        let mut due: Vec<Due> = Vec::new();
        loop {
            let survey = Survey::take(self.session).await?;
            let mut steps = due_steps(&survey.plan, &self.done);
            steps.retain(|step| !failed.iter().any(|(other, _)| share_region(step, other)));
            steps.retain(|step| self.may_take(step, shown));

            // Nothing ends a wait for a region that has failed.
            let only_waits = steps.iter().all(|step| step.action == Action::Wait);
            if steps.is_empty() || (only_waits && !failed.is_empty()) {
                break;
            }

            due.retain(|due| steps.contains(&&due.step));
            for step in steps {
                self.confirm_if_new(step, &survey.plan, &mut confirmed)?;
                match self.attempt(&survey, step, &mut due).await {
                    Ok(true) => break,
                    Ok(false) => {}
                    Err(failure) => failed.push((step.clone(), failure)),
                }
            }
            sleep(POLL_INTERVAL).await;
        }

        if failed.is_empty() && !self.done.is_empty() {
            Box::pin(self.test_all_nodes()).await?;
        }
        self.first_failure(failed)
    }

    /// A region that goes down during the recovery may only be restarting. It is never failed over unasked.
    fn may_take(&self, step: &Step, shown: &[Step]) -> bool {
        match step.action {
            Action::ByHand => false,
            Action::FailOver { .. } => shown.contains(step) && !self.done.contains(step),
            _ => true,
        }
    }

    /// Shows the plan again if it now has a step that replaces data, and that the operator has not seen.
    fn confirm_if_new(&self, step: &Step, plan: &[Step], confirmed: &mut Vec<Step>) -> Result<(), Failure> {
        let was_seen = |seen: &Step| {
            share_region(seen, step) && discriminant(&seen.action) == discriminant(&step.action)
        };
        if step.decision == Some(Decision::DisksAreGone) && !confirmed.iter().any(was_seen) {
            say(self.session, &format!("\n{}\n", render::plan(plan)))?;

            // The options were given for a lesser step, such as replacing one node.
            if self.arguments.yes && !matches!(step.action, Action::AddNode { .. }) {
                return Err(Failure::Undecided(format!(
                    "the plan has changed, and now replaces the data of {}: check why, and repeat the command to go on",
                    step.region
                )));
            }
            confirm("The plan has changed, as shown above.", self.arguments.yes)?;
            *confirmed = plan.to_vec();
        }
        Ok(())
    }

    /// Tries a step once. Returns whether it has changed anything, and fails once it is not worth repeating.
    async fn attempt(&mut self, survey: &Survey, step: &Step, all: &mut Vec<Due>) -> Result<bool, Failure> {
        let index = all.iter().position(|due| due.step == *step).unwrap_or(all.len());
        if index == all.len() {
            if step.action == Action::Wait {
                say(self.session, &format!("waiting  {}", step.description))?;
            }
            all.push(Due {
                step: step.clone(),
                since: Instant::now(),
                last_failure: None,
            });
        }

        let due = &mut all[index];
        if due.since.elapsed() >= STANDSTILL_MAX {
            return Err(due.last_failure.take().unwrap_or_else(|| {
                Failure::NotYet(format!(
                    "nothing has changed for {} s, so run the command again later",
                    STANDSTILL_MAX.as_secs()
                ))
            }));
        }

        // The nodes' reports lag behind a step that has succeeded.
        let was_taken = due.last_failure.is_none() && self.done.contains(step);
        if step.action == Action::Wait || (was_taken && due.since.elapsed() < REFUSALS_MAX) {
            return Ok(false);
        }

        self.decide(survey, step).await?;
        let started = Instant::now();
        let outcome = Box::pin(self.take(survey, step)).await;
        let due = &mut all[index];
        match outcome {
            Ok(()) => {
                if !self.done.contains(step) {
                    say(self.session, &format!("done     {}", step.description))?;
                    self.done.push(step.clone());
                    due.since = Instant::now();
                }
                due.last_failure = None;
                Ok(true)
            }
            Err(failure) => {
                // A prompt or a long transfer is no standstill.
                if due.last_failure.is_none() && !self.done.contains(step) {
                    due.since += started.elapsed();
                }
                let is_refusal =
                    matches!(failure, Failure::Service { .. }) && failure.exit_code() != ExitCode::Denied;
                if failure.exit_code() == ExitCode::Unavailable
                    || (is_refusal && due.since.elapsed() < REFUSALS_MAX)
                {
                    due.last_failure = Some(failure);
                    return Ok(false);
                }
                Err(failure)
            }
        }
    }

    /// Returns the one failure that decides the exit status, and reports the others. Approvals are asked for together.
    fn first_failure(&mut self, failed: Vec<(Step, Failure)>) -> Result<(), Failure> {
        let mut requests = Vec::new();
        let mut first = None;
        for (step, failure) in failed {
            say(self.session, &format!("stopped  {}", step.description))?;
            match failure {
                Failure::ApprovalRequired(more) => requests.extend(more),
                failure if first.is_none() => first = Some(failure),
                failure => self.note(format!("{}: {failure}", step.region))?,
            }
        }

        if requests.is_empty() {
            return first.map_or(Ok(()), Err);
        }
        if let Some(failure) = first {
            self.note(failure.to_string())?;
        }
        Err(Failure::ApprovalRequired(requests))
    }
}

/// Returns the first step of each region. It skips those that are taken only once, and then leave the rest to a person.
fn due_steps<'p>(plan: &'p [Step], done: &[Step]) -> Vec<&'p Step> {
    let mut due: Vec<&Step> = Vec::new();
    for step in plan {
        let is_once = matches!(
            step.action,
            Action::AdoptChanges | Action::FailBack { .. } | Action::Finish { .. }
        );
        let is_finished = is_once && done.contains(step);
        if !is_finished && !due.iter().any(|earlier| share_region(earlier, step)) {
            due.push(step);
        }
    }
    due
}
