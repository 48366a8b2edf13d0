//! `kmsctl policy`: reads, replaces, checks and resets key policies, and reports whom they allow.

mod access;
mod check;

use std::path::PathBuf;

use clap::Subcommand;
use kms_proto::admin::v1::ResetKeyPolicyRequest;
use kms_proto::kms::v1::{GetKeyPolicyRequest, ListKeyPoliciesRequest, PutKeyPolicyRequest};

use crate::commands::access::simulate::Simulate;
use crate::failure::Failure;
use crate::input::read_policy;
use crate::output::Format;
use crate::pages::Page;
use crate::session::{Session, TIMEOUT};
use crate::{json, output};

/// Commands on key policies.
#[derive(Debug, Subcommand)]
pub(crate) enum PolicyCommand {
    /// Print a key's policy
    Get {
        /// Key ID or key ARN
        key: String,
    },
    /// Replace a key's policy
    Put {
        /// Key ID or key ARN
        key: String,
        /// File with the new key policy (JSON)
        file: PathBuf,
        /// Accept a policy even if it prevents you from changing the policy again
        #[arg(long)]
        bypass_policy_lockout_safety_check: bool,
    },
    /// Find policy statements that can never match, in a file or in the whole account
    Check(check::Check),
    /// Show whether a user or role may perform actions on a key, and why
    Simulate(Simulate),
    /// List who can use a key, or which keys a principal can use (auditors and operators only)
    Access(access::Access),
    /// Restore the default policy of a key whose policy locks everyone out (operators only)
    Reset {
        /// Key ARN
        key: String,
        /// Reason to write to the audit trail, such as an incident number
        #[arg(long, value_name = "TEXT")]
        reason: String,
    },
    /// List the names of a key's policies
    List {
        /// Key ID or key ARN
        key: String,
        #[command(flatten)]
        page: Page,
    },
}

impl PolicyCommand {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Get { key } => get(session, key).await,
            Self::Put {
                key,
                file,
                bypass_policy_lockout_safety_check,
            } => {
                let request = PutKeyPolicyRequest {
                    key_id: key.clone(),
                    policy_name: None,
                    policy: read_policy(Some(file))?.unwrap_or_default(),
                    bypass_policy_lockout_safety_check: bypass_policy_lockout_safety_check.then_some(true),
                };
                session.kms()?.call(request).await?;
                output::done(session.format(), &format!("updated the policy of {key}"))
            }
            Self::Check(check) => check.run(session).await,
            Self::Simulate(simulate) => simulate.run(session).await,
            Self::Access(access) => Box::pin(access.run(session)).await,
            Self::Reset { key, reason } => {
                let request = ResetKeyPolicyRequest {
                    key_arn: key.clone(),
                    reason: reason.clone(),
                };
                session.admin(TIMEOUT)?.call(request).await?;
                output::done(
                    session.format(),
                    &format!("{key} now has the default policy, which delegates access to its account"),
                )
            }
            Self::List { key, page } => list(session, key, page).await,
        }
    }
}

async fn get(session: &Session, key: &str) -> Result<(), Failure> {
    let request = GetKeyPolicyRequest {
        key_id: key.to_owned(),
        policy_name: None,
    };
    let response = session.kms()?.call(request).await?;
    match session.format() {
        Format::Json => output::print_text(&output::json_text(&json::of(&response))),
        Format::Table => output::print_text(&response.policy),
    }
}

async fn list(session: &Session, key: &str, page: &Page) -> Result<(), Failure> {
    let connection = session.kms()?;
    let response = page
        .fetch("PolicyNames", async |limit, marker| {
            let request = ListKeyPoliciesRequest {
                key_id: key.to_owned(),
                limit,
                marker,
            };
            Ok(json::of(&connection.call(request).await?))
        })
        .await?;
    output::print(session.format(), &response, || {
        let names = response["PolicyNames"].as_array().into_iter().flatten();
        let names: Vec<&str> = names.filter_map(|name| name.as_str()).collect();
        names.join("\n")
    })
}
