//! Confirmation prompts for operations that are hard to undo.

use std::io::{self, BufRead, IsTerminal};

use crate::failure::Failure;
use crate::output;

/// Prints `question` and fails unless the user types "yes". With `skip_prompt` it succeeds immediately.
/// Otherwise it fails if standard input is not a terminal.
pub(crate) fn confirm(question: &str, skip_prompt: bool) -> Result<(), Failure> {
    if skip_prompt {
        return Ok(());
    }
    let stdin = io::stdin();
    if !stdin.is_terminal() {
        let message = format!(
            "confirmation is required, but there is no terminal: add --yes to confirm this:\n{question}"
        );
        return Err(Failure::Usage(message));
    }
    output::print_stderr(&format!("{question}\nType yes to continue:"));
    let mut answer = String::new();
    stdin
        .lock()
        .read_line(&mut answer)
        .map_err(Failure::local("cannot read the confirmation"))?;
    if answer.trim() == "yes" {
        Ok(())
    } else {
        Err(Failure::NotConfirmed)
    }
}

/// Returns whether to offer an optional step, which a command leaves out if it cannot ask. Every step that cannot be
/// undone still goes through [`confirm`].
///
/// A script started from a terminal inherits standard input but usually captures the output, so both must be
/// terminals.
pub(crate) fn is_interactive(yes: bool) -> bool {
    !yes && io::stdin().is_terminal() && io::stdout().is_terminal()
}
