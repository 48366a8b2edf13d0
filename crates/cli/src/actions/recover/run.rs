//! Chooses the next step of a plan, and repeats it while it may still succeed.

use std::collections::BTreeSet;
use std::mem::discriminant;
use std::time::Duration;

use kms_diagnosis::{Action, Decision, Step};
use tokio::time::{Instant, sleep};

use super::{Event, Operator, POLL_INTERVAL, Recovery, share_region};
use crate::exit_code::ExitCode;
use crate::failure::Failure;
use crate::sites::survey::Survey;

/// How long a step that a node refuses is repeated. A region that has just started refuses much for a few seconds.
const REFUSALS_MAX: Duration = Duration::from_secs(15);

/// How long a step may stay due without any change, while nodes are unavailable or catching up.
const STANDSTILL_MAX: Duration = Duration::from_secs(120);

/// A step that is due, and since when.
struct Due {
    step: Step,
    since: Instant,
    last_failure: Option<Failure>,
}

impl<O: Operator> Recovery<'_, O> {
    /// Reads the source of each restore that is due, and changes nothing. A real run does that before it
    /// asks.
    pub(crate) async fn inspect_sources(&mut self, survey: &Survey) -> Result<(), Failure> {
        for step in due_steps(&survey.plan, &[]) {
            if let Action::Restore { node_id } = step.action {
                self.inspect_source(survey, step, node_id).await?;
            }
        }
        Ok(())
    }

    /// Takes steps until none is left that can be taken. `shown` is the plan that the operator has confirmed.
    /// A region's failure does not stop the other regions.
    pub(crate) async fn carry_out(&mut self, shown: &[Step]) -> Result<(), Failure> {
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

    /// Has the plan confirmed again if it now has a step that replaces data, and that the operator has not
    /// seen.
    fn confirm_if_new(
        &mut self,
        step: &Step,
        plan: &[Step],
        confirmed: &mut Vec<Step>,
    ) -> Result<(), Failure> {
        let was_seen = |seen: &Step| {
            share_region(seen, step) && discriminant(&seen.action) == discriminant(&step.action)
        };
        if step.decision == Some(Decision::DisksAreGone) && !confirmed.iter().any(was_seen) {
            self.operator.confirm_changed_plan(plan, step)?;
            *confirmed = plan.to_vec();
        }
        Ok(())
    }

    /// Tries a step once. Returns whether it has changed anything, and fails once it is not worth repeating.
    async fn attempt(&mut self, survey: &Survey, step: &Step, all: &mut Vec<Due>) -> Result<bool, Failure> {
        let index = all.iter().position(|due| due.step == *step).unwrap_or(all.len());
        if index == all.len() {
            if step.action == Action::Wait {
                self.operator.report(Event::Waiting(step))?;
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

        if let Some(decision) = step.decision {
            self.operator.decide(survey, step, decision).await?;
        }
        let started = Instant::now();
        let outcome = Box::pin(self.take(survey, step)).await;
        let due = &mut all[index];
        match outcome {
            Ok(()) => {
                if !self.done.contains(step) {
                    self.operator.report(Event::Done(step))?;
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
            self.operator.report(Event::Stopped(&step))?;
            match failure {
                Failure::ApprovalRequired(more) => requests.extend(more),
                failure if first.is_none() => first = Some(failure),
                failure => self.note(format!("{}: {failure}", step.region))?,
            }
        }

        // The steps of several regions can need the same approval.
        let mut codes = BTreeSet::new();
        requests.retain(|request| codes.insert(request.code.clone()));
        if requests.is_empty() {
            return first.map_or(Ok(()), Err);
        }
        if let Some(failure) = first {
            self.note(failure.to_string())?;
        }

        // An approval is valid only for the operator who asked for it.
        let is_second_operator = self
            .choices
            .break_glass
            .as_ref()
            .is_some_and(|code| !code.is_empty());
        if is_second_operator
            && self
                .done
                .iter()
                .any(|step| step.decision == Some(Decision::BreakGlass))
        {
            self.note("The first operator can finish the recovery with the earlier approvals, and needs no new one.".to_owned())?;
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
