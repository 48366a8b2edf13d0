//! `kmsctl status`: queries every context, and prints the diagnosis of `kms-diagnosis`.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use clap::Args;
use kms_diagnosis::{Severity, diagnose};
use kms_text::escape_for_terminal;

use crate::failure::Failure;
use crate::output::{self, Format, status};
use crate::parse;
use crate::session::Session;
use crate::sites::observe;

/// Moves the cursor to the top left corner, and clears the screen.
const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

const AFTER_HELP: &str = "\
All contexts are queried in parallel. --timeout (default: 10s) limits the wait for a node that hangs.
--context selects only the region to suggest for a failover. With --endpoint, only that node is queried.

Columns:
  UP       nodes that responded / nodes that were queried
  QUORUM   whether a majority of the nodes is in contact
  DISK     the fullest data disk
  AUDIT    whether the audit trail can be written
  FENCED   whether the region was restored and may not use its keys yet
  SPLIT    whether the region is part of a split brain
  LAG      age of the oldest change that another region has not acknowledged
  BACKUP   age of the newest backup, or of the recovery point if the log is archived
  CERT     time until the first certificate of a node expires
  CLOCK    largest offset of a node's clock
  VERSION  version of kmsd
A ? means that the value is unknown. docs/reference/problems.md lists every problem.

Below the table, status says what happens if you lose a node, a region or all disks, or restart every node.
For that, it also connects to each context's http_endpoint. These answers do not change the exit status.

The exit status is 0 if there are at most warnings, and 10 if something is failing.";

/// Arguments of `kmsctl status`.
#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Status {
    /// Repeat until interrupted, with this pause [default: 2s]; JSON is then printed as one report per line
    #[arg(long, short, value_name = "TIME", num_args = 0..=1, default_missing_value = "2s")]
    #[arg(value_parser = parse::duration)]
    watch: Option<Duration>,
}

impl Status {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        if let Some(pause) = self.watch {
            return watch(session, pause).await;
        }
        let (time, report) = observe::check(session).await?;
        output::print(session.format(), &status::to_json(&time, &report), || {
            status::report(&report)
        })?;
        match report.severity {
            Severity::Failing => Err(Failure::Unhealthy),
            Severity::Ok | Severity::Warning => Ok(()),
        }
    }
}

/// Prints reports until the process is interrupted or standard output is closed.
async fn watch(session: &Session, pause: Duration) -> Result<(), Failure> {
    loop {
        let (time, report) = observe::check(session).await?;
        let (prefix, text) = match session.format() {
            Format::Json => ("", status::to_json(&time, &report).to_string()),
            Format::Table => (
                if io::stdout().is_terminal() {
                    CLEAR_SCREEN
                } else {
                    ""
                },
                format!("{time}\n{}\n", status::report(&report)),
            ),
        };
        // The functions of `output` ignore a closed pipe, so `status --watch | head` would never end.
        match writeln!(io::stdout(), "{prefix}{}", escape_for_terminal(&text)) {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()),
            written => written.map_err(Failure::local("cannot write to standard output"))?,
        }
        tokio::time::sleep(pause).await;
    }
}

/// Runs `command`, the status command called `name`, and then prints the problems that affect its region.
///
/// The result of `command` is returned unchanged, and JSON output is left as it is, because scripts rely on
/// both.
pub(super) async fn with_problems(
    session: &Session,
    name: &str,
    command: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    let (Format::Table, Ok(context)) = (session.format(), session.context_name()) else {
        return command.await;
    };
    let (result, observed) = tokio::join!(Box::pin(command), Box::pin(observe::observe(session)));
    if let Ok(observations) = observed
        && !matches!(result, Err(Failure::Usage(_)))
    {
        let report = diagnose(&observations);
        let problems = report.problems_of_context(context);
        if !problems.is_empty() {
            let running = format!("-c {context} {name}");
            output::print_text(&format!("\n{}", status::problems(problems, Some(&running))))?;
        }
    }
    result
}
