//! `kmsctl policy access`: lists who can use a key, or which keys a principal can use, in all sites.

mod merge;
mod row;

use clap::Args;
use kms_proto::admin::v1::ListKeyAccessRequest;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use self::merge::Merge;
use self::row::{EncodedRow, decode};
use crate::commands::audit::sites::Sites;
use crate::failure::Failure;
use crate::gap::Gap;
use crate::output::report::{Report, ReportArgs};
use crate::output::{Column, Format, print_stderr};
use crate::session::Session;

/// The rows that a table prints under one heading.
const TABLE_ROWS: usize = 1_000;

/// The most rows that the console receives.
const CONSOLE_ROWS_MAX: usize = 10_000;

const CSV_COLUMNS: &[Column] = &[
    ("KEY", "/KeyArn"),
    ("PRINCIPAL", "/Principal"),
    ("TYPE", "/PrincipalType"),
    ("MAY", "/Kinds"),
    ("ACTIONS", "/Actions"),
    ("ALLOWED BY", "/AllowedBy"),
    ("CONDITIONS", "/Conditions"),
    ("SITES", "/Sites"),
];

/// Arguments of `kmsctl policy access`.
#[derive(Args, Debug)]
#[command(after_help = "\
Every site is asked, so each needs a context with its name. A site that does not answer is named on standard
error. The table shows kinds of action, and JSON and CSV also have the actions themselves.

Examples:
  kmsctl policy access alias/orders --action Decrypt
  kmsctl policy access --as arn:aws:iam::111122223333:user/app --csv")]
pub(crate) struct Access {
    #[command(flatten)]
    question: Question,
    #[command(flatten)]
    report: ReportArgs,
}

/// The key, the principal or both that a report is about.
#[derive(Args, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub(crate) struct Question {
    /// Key ID, key ARN, alias or alias ARN [default with --as: every key]
    #[arg(required_unless_present = "principal")]
    key: Option<String>,
    /// ARN or ID of a user, role, session or account [default: everyone]
    #[arg(long = "as", value_name = "PRINCIPAL")]
    principal: Option<String>,
    /// List only this action, such as Decrypt; may be repeated
    #[arg(long = "action", value_name = "ACTION")]
    actions: Vec<String>,
}

impl Access {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let mut report = Report::new(session.format(), self.report, "Access", self.columns().leak())?;
        let sites = Box::pin(Sites::find(session)).await?;
        let mut merge = Merge::start(session, &sites, self.question.request()).await?;

        // Another thread prints each page while the sites compute the next.
        let mut next = merge.next_rows(TABLE_ROWS).await;
        if next.is_none() && session.format() == Format::Table {
            print_stderr("no access was found");
        }
        while let Some(rows) = next {
            let printing = tokio::task::spawn_blocking(move || print(&mut report, &rows).map(|()| report));
            next = merge.next_rows(TABLE_ROWS).await;
            let printed = printing.await;
            report = printed.map_err(|error| Failure::local("cannot print the report")(error.into()))??;
        }
        let more = Map::from_iter([("Sites".to_owned(), merge.complete_sites().into())]);
        report.finish(merge.gaps(), more)
    }

    /// A table omits the long list of actions, and the requested key. The sites distinguish its copies.
    fn columns(&self) -> Vec<Column> {
        let is_shown = |(heading, _): &&Column| match *heading {
            "ACTIONS" => self.report.csv || !self.question.actions.is_empty(),
            "KEY" => self.report.csv || self.question.key.is_none(),
            _ => true,
        };
        CSV_COLUMNS.iter().filter(is_shown).copied().collect()
    }
}

fn print(report: &mut Report<'_>, rows: &[EncodedRow]) -> Result<(), Failure> {
    rows.chunks(TABLE_ROWS)
        .try_for_each(|rows| report.rows(&decode(rows)?))
}

impl Question {
    /// Returns the report as the console shows it.
    pub(crate) async fn answer(&self, session: &Session) -> Result<Value, Failure> {
        let sites = Box::pin(Sites::find(session)).await?;
        let mut merge = Merge::start(session, &sites, self.request()).await?;
        let mut rows = merge.next_rows(CONSOLE_ROWS_MAX + 1).await.unwrap_or_default();

        let mut gaps = merge.gaps().to_vec();
        if rows.len() > CONSOLE_ROWS_MAX {
            rows.truncate(CONSOLE_ROWS_MAX);
            gaps.push(Gap::new(format!(
                "only the first {CONSOLE_ROWS_MAX} rows are included: `kmsctl policy access` lists all"
            )));
        }
        Ok(json!({ "Access": decode(&rows)?, "Sites": merge.complete_sites(), "Gaps": gaps }))
    }

    fn request(&self) -> ListKeyAccessRequest {
        let with_service = |action: &String| {
            let service = if action.contains(':') { "" } else { "kms:" };
            format!("{service}{action}")
        };
        ListKeyAccessRequest {
            key: self.key.clone(),
            principal: self.principal.clone(),
            actions: self.actions.iter().map(with_service).collect(),
            region: None,
            marker: None,
        }
    }
}
