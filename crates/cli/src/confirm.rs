//! Questions to the person at the terminal before something that is hard to undo.

use std::io::{self, BufRead, IsTerminal};

use crate::failure::Failure;
use crate::output;

/// Shows `question` and goes on only after "yes". With `skip_prompt` it does not ask; without a terminal it refuses.
pub(crate) fn confirm(question: &str, skip_prompt: bool) -> Result<(), Failure> {
    if skip_prompt {
        return Ok(());
    }
    let stdin = io::stdin();
    if !stdin.is_terminal() {
        let message =
            format!("{question}\nCannot ask for confirmation without a terminal: add --yes to proceed.");
        return Err(Failure::Usage(message));
    }
    output::tell(&format!("{question}\nType yes to continue:"));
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

/// Whether to ask, for a command that was released without a question: scripts have no `--yes`. A script
/// that is started from a terminal inherits it, but usually captures the output.
pub(crate) fn is_interactive(yes: bool) -> bool {
    !yes && io::stdin().is_terminal() && io::stdout().is_terminal()
}
