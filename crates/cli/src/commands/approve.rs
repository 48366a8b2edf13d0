//! `kmsctl approve`: approves the requests of another operator.

use clap::Args;
use kms_proto::admin::v1::{ApproveRequest, ApproveResponse};
use kms_proto::admin_access::region_of_request_code;
use serde_json::{Value, json};

use crate::confirm::confirm;
use crate::connection::{Connection, Repeat};
use crate::failure::Failure;
use crate::session::{Session, TIMEOUT};
use crate::{json as message, output};

/// Arguments of `kmsctl approve`.
#[derive(Args, Debug)]
#[command(after_help = "\
Shows each request as its region has verified it, and asks for confirmation. An approval is valid for 15 minutes,
only for that request and for the operator who made it. See docs/operations/operators.md.

Each code goes to the context that is named after its region, unless you select a context.")]
pub(crate) struct Approve {
    /// Request code that another operator's command has printed
    #[arg(required = true, value_name = "CODE")]
    codes: Vec<String>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

impl Approve {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let mut connections = Vec::new();
        let mut descriptions = Vec::new();
        for code in &self.codes {
            let connection = connect(session, code)?;
            let shown = send(&connection, code, true).await?;
            descriptions.push(format!(
                "{} requests your approval in {}:\n  {}",
                shown.requester,
                shown.region,
                shown.subject.replace('\n', "\n  ")
            ));
            connections.push(connection);
        }

        let question = descriptions.join("\n\n");
        confirm(&question, self.yes)?;
        if self.yes {
            output::print_stderr(&question);
        }

        let mut approvals: Vec<Value> = Vec::new();
        let mut options = Vec::new();
        for (code, connection) in self.codes.iter().zip(&connections) {
            let response = send(connection, code, false).await?;
            approvals.push(message::of(&response));
            let token = response
                .approval_token
                .ok_or(Failure::Incomplete("ApprovalToken"))?;
            options.push(format!("--approval {token}"));
        }

        output::print(session.format(), &json!({ "Approvals": approvals }), || {
            format!(
                "Within 15 minutes, the requester can repeat the command with:\n  {}",
                options.join(" ")
            )
        })
    }
}

fn connect(session: &Session, code: &str) -> Result<Connection, Failure> {
    let named = region_of_request_code(code).filter(|region| session.config().contexts.contains_key(*region));
    match named {
        Some(region) if !session.selects_context_or_node() => session.admin_of(region, TIMEOUT),
        _ => session.admin(TIMEOUT),
    }
}

async fn send(connection: &Connection, code: &str, dry_run: bool) -> Result<ApproveResponse, Failure> {
    let request = ApproveRequest {
        request_code: code.to_owned(),
        dry_run,
    };
    connection.call_with(Repeat::Reads, request).await
}
