//! `kmsctl policy access`: lists who can use a key, or which keys a principal can use, in all sites.

use std::borrow::Cow;

use clap::Args;
use serde_json::Map;

use crate::actions::key_access::row::{AccessRow, EncodedRow, decode};
use crate::actions::key_access::{Merge, Question};
use crate::failure::Failure;
use crate::output::report::{Report, ReportArgs};
use crate::output::{Column, Format, Row, on_one_line, print_stderr};
use crate::session::Session;
use crate::sites::peers::Sites;

/// The rows that a table prints under one heading.
const TABLE_ROWS: usize = 1_000;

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
    /// Key ID, key ARN, alias or alias ARN [default with --as: every key]
    #[arg(required_unless_present = "principal")]
    key: Option<String>,
    /// ARN or ID of a user, role, session or account [default: everyone]
    #[arg(long = "as", value_name = "PRINCIPAL")]
    principal: Option<String>,
    /// List only this action, such as Decrypt; may be repeated
    #[arg(long = "action", value_name = "ACTION")]
    actions: Vec<String>,
    #[command(flatten)]
    report: ReportArgs,
}

impl Access {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let mut report = Report::new(session.format(), self.report, "Access", self.columns().leak())?;
        let sites = Box::pin(Sites::find(session)).await?;
        let question = Question {
            key: self.key.clone(),
            principal: self.principal.clone(),
            actions: self.actions.clone(),
        };
        let mut merge = Merge::start(session, &sites, question).await?;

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
            "ACTIONS" => self.report.csv || !self.actions.is_empty(),
            "KEY" => self.report.csv || self.key.is_none(),
            _ => true,
        };
        CSV_COLUMNS.iter().filter(is_shown).copied().collect()
    }
}

fn print(report: &mut Report<'_>, rows: &[EncodedRow]) -> Result<(), Failure> {
    rows.chunks(TABLE_ROWS)
        .try_for_each(|rows| report.rows(&decode(rows)?))
}

impl Row for AccessRow<'_> {
    fn text(&self, pointer: &str) -> Cow<'_, str> {
        on_one_line(match pointer {
            "/KeyArn" => self.key_arn.into(),
            "/Principal" => self.principal.into(),
            "/PrincipalType" => self.principal_type.into(),
            "/Kinds" => self.kinds.join(", ").into(),
            "/Actions" => self.actions.join(", ").into(),
            "/AllowedBy" => self.allowed_by.join(", ").into(),
            "/Conditions" => self.conditions.join(", ").into(),
            "/Sites" => self.sites.join(", ").into(),
            _ => "".into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{AccessRow, CSV_COLUMNS, Row};

    #[test]
    fn each_column_has_its_json_text() {
        let list = |name| vec![name, "two\nlines"];
        let row = AccessRow {
            key_arn: "key",
            principal: "principal",
            principal_type: "user",
            kinds: list("kind"),
            actions: list("action"),
            allowed_by: list("statement"),
            grant_id: Some("grant"),
            conditions: list("condition"),
            sites: list("site"),
        };
        let json = serde_json::to_value(&row).unwrap();
        for (_, pointer) in CSV_COLUMNS {
            assert!(!row.text(pointer).is_empty(), "{pointer}");
            assert_eq!(row.text(pointer), json.text(pointer));
        }
    }
}
