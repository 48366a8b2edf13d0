//! The plugin's log. The API server repeats its calls, so only changes are logged.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

#[derive(Debug)]
pub(crate) struct Log {
    write: fn(&str),
    states: Mutex<BTreeMap<&'static str, String>>,
}

impl Log {
    pub(crate) fn new(write: fn(&str)) -> Self {
        Self {
            write,
            states: Mutex::default(),
        }
    }

    /// Logs the state of `subject` and its `details`, unless the subject was last in the same state.
    pub(crate) fn change(&self, subject: &'static str, state: &str, details: &[String]) {
        let mut states = self.states.lock().unwrap_or_else(PoisonError::into_inner);
        if states.insert(subject, state.to_owned()).as_deref() == Some(state) {
            return;
        }
        match details {
            [] => (self.write)(&format!("{subject} {state}")),
            _ => (self.write)(&format!("{subject} {state} ({})", details.join("; "))),
        }
    }
}
