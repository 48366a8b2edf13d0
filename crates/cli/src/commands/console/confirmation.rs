//! Holds a requested change until the operator confirms or declines it in the terminal.
//!
//! Three rules keep a page from swapping a change after it is shown:
//!
//! - The value that was described is the value that runs. A confirmation carries nothing from the page.
//! - Only a line typed in the terminal removes a prompt, and no other change is accepted until then.
//! - The operator confirms with a random number that the page never receives, so an answer that was typed
//!   early or twice cannot confirm another change.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use uuid::Uuid;

use super::changes::{Change, Description};
use super::terminal;
use crate::failure::Failure;
use crate::output;
use crate::session::Session;

/// A later confirmation is refused, because the operator decided on a state that may no longer hold.
const CONFIRM_WITHIN: Duration = Duration::from_secs(600);

/// The most changes whose progress a page can still query.
const CHANGES_REMEMBERED_MAX: usize = 16;

/// The requested changes, newest last. Only the newest can be unfinished.
pub(super) struct Confirmations {
    has_terminal: bool,
    changes: RefCell<VecDeque<Requested>>,
}

struct Requested {
    id: u64,
    description: Description,
    stage: Stage,
}

enum Stage {
    Waiting(Box<Prompt>),
    Running,
    Declined,
    Expired,
    Ended(Result<Value, Failure>),
}

struct Prompt {
    change: Change,
    session: Rc<Session>,
    number: String,
    shown_at: Instant,
}

/// Why a change was not shown in the terminal.
pub(super) enum Refusal {
    NoTerminal,
    /// Another change is waiting or running.
    Busy,
}

impl Confirmations {
    pub(super) fn new(has_terminal: bool) -> Self {
        Self {
            has_terminal,
            changes: RefCell::default(),
        }
    }

    pub(super) fn has_terminal(&self) -> bool {
        self.has_terminal
    }

    /// Shows `change` in the terminal, and returns its progress.
    pub(super) fn request(
        &self,
        context: &str,
        session: Rc<Session>,
        change: Change,
    ) -> Result<Value, Refusal> {
        if !self.has_terminal {
            return Err(Refusal::NoTerminal);
        }

        let mut changes = self.changes.borrow_mut();
        let newest = changes.back();
        if newest.is_some_and(|newest| matches!(newest.stage, Stage::Waiting(_) | Stage::Running)) {
            return Err(Refusal::Busy);
        }

        let description = change.describe(context);
        // The low bits of a version 4 UUID are random.
        let number = (Uuid::new_v4().as_u64_pair().1 % 9_000 + 1_000).to_string();
        output::print_stderr(&terminal::prompt(&description, &number));

        let requested = Requested {
            id: newest.map_or(1, |newest| newest.id + 1),
            description,
            stage: Stage::Waiting(Box::new(Prompt {
                change,
                session,
                number,
                shown_at: Instant::now(),
            })),
        };
        let progress = requested.to_json();

        if changes.len() == CHANGES_REMEMBERED_MAX {
            changes.pop_front();
        }
        changes.push_back(requested);
        Ok(progress)
    }

    /// Returns the description and the stage of a change, or `None` if it is unknown.
    pub(super) fn progress(&self, id: u64) -> Option<Value> {
        let changes = self.changes.borrow();
        changes
            .iter()
            .find(|change| change.id == id)
            .map(Requested::to_json)
    }

    /// Treats `line` as the answer to the open prompt, and runs the change if the line confirms it. Returns
    /// false if no prompt is open.
    pub(super) async fn answer(&self, line: &str) -> bool {
        let Some(prompt) = self.take_prompt() else {
            return false;
        };
        let (stage, text) = if line.trim() != prompt.number {
            (Stage::Declined, "Declined. Nothing was changed.".to_owned())
        } else if prompt.shown_at.elapsed() > CONFIRM_WITHIN {
            let text =
                "The request is more than 10 minutes old, so nothing was changed. Repeat it in the browser.";
            (Stage::Expired, text.to_owned())
        } else {
            output::print_stderr("Confirmed. Working...");
            let result = Box::pin(prompt.change.apply(&prompt.session)).await;
            let text = match &result {
                Ok(_) => "Done. The browser shows the result.".to_owned(),
                Err(Failure::ApprovalRequired(_)) => {
                    "A second operator must approve this. Continue in the browser.".to_owned()
                }
                Err(failure) => format!("Failed: {}", failure.to_string().replace(char::is_control, " ")),
            };
            (Stage::Ended(result), text)
        };
        output::print_stderr(&text);
        if let Some(newest) = self.changes.borrow_mut().back_mut() {
            newest.stage = stage;
        }
        true
    }

    /// Removes the open prompt. Its change counts as running until `answer` has set the outcome.
    fn take_prompt(&self) -> Option<Box<Prompt>> {
        let mut changes = self.changes.borrow_mut();
        let stage = &mut changes.back_mut()?.stage;
        match std::mem::replace(stage, Stage::Running) {
            Stage::Waiting(prompt) => Some(prompt),
            other => {
                *stage = other;
                None
            }
        }
    }
}

impl Requested {
    fn to_json(&self) -> Value {
        let (stage, mut value) = match &self.stage {
            Stage::Waiting(_) => ("waiting", json!({})),
            Stage::Running => ("running", json!({})),
            Stage::Declined => ("declined", json!({})),
            Stage::Expired => ("expired", json!({})),
            Stage::Ended(Ok(result)) => ("done", json!({ "Result": result })),
            Stage::Ended(Err(failure)) => ("failed", failure.to_json()),
        };
        value["Id"] = json!(self.id);
        value["Stage"] = json!(stage);
        value["Description"] = json!(self.description);
        value
    }
}
