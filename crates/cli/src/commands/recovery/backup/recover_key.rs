//! `kmsctl backup recover-key`.

use std::path::PathBuf;

use clap::Args;
use kms_proto::admin::v1::{RecoverKeyRequest, RecoverKeyResponse};
use kms_text::count;
use serde_json::Value;

use super::STORE_TIMEOUT;
use crate::connection::Repeat;
use crate::failure::Failure;
use crate::output::Column;
use crate::secrets::{read_given, read_key_file};
use crate::session::Session;
use crate::{json as message, output, pages};

const FOUND: &[Column] = &[
    ("key materials", "/MaterialCount"),
    ("state as of", "/KnownUntil"),
    ("replayed from", "/Backup"),
];

const GRANTS: &[Column] = &[
    ("GRANTEE", "/GranteePrincipal"),
    ("OPERATIONS", "/Operations"),
    ("CONSTRAINT", "/Constraint"),
    ("NAME", "/Name"),
];

/// Arguments of `kmsctl backup recover-key`.
#[derive(Args, Debug)]
#[command(after_help = "\
A node finds the key's last state in the backup store. The key returns disabled, with its ARN, generated materials,
policy and tags. Its grants and aliases are only listed. If the policy names no administrator that still exists, the
key's account may manage it. Recover a multi-Region key where its primary was, and a retired region's protected key at
the successor. The command is safe to interrupt and to repeat.

Example:
  kmsctl -c us-east-1 backup recover-key KEY_ARN --reason INC-4211")]
pub(crate) struct RecoverKey {
    /// ARN of the deleted key
    #[arg(value_name = "ARN")]
    key_arn: String,
    /// Reason for the audit trail, such as an incident number
    #[arg(long, value_name = "TEXT", required_unless_present = "dry_run")]
    reason: Option<String>,
    /// Only show what would be recovered
    #[arg(long)]
    dry_run: bool,
    /// Confirm that rotations and revocations may be missing if the replay does not reach the deletion
    #[arg(long)]
    accept_incomplete: bool,
    /// File with shares of an earlier root key, or - for standard input; repeat for each file
    #[arg(long = "share-file", value_name = "FILE", conflicts_with = "passphrase_file")]
    share_files: Vec<PathBuf>,
    /// File with the passphrase of an earlier root key, or - for standard input
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// Your copy of an earlier root key file
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
}

impl RecoverKey {
    pub(super) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let request = RecoverKeyRequest {
            key_arn: self.key_arn.clone(),
            reason: self.reason.clone().unwrap_or_default(),
            dry_run: self.dry_run,
            accept_incomplete: self.accept_incomplete,
            secret: read_given(&self.share_files, self.passphrase_file.as_deref())?,
            root_key_file: self.key_file.as_deref().map(read_key_file).transpose()?,
        };

        let connection = session.admin(STORE_TIMEOUT)?;
        let response = loop {
            let response = connection.call_with(Repeat::Safe, request.clone()).await?;
            if !response.searching {
                break response;
            }
            output::print_stderr("The node is still searching the backup store.");
        };

        let value = message::of(&response);
        output::print(session.format(), &value, || self.describe(&response, &value))
    }

    fn describe(&self, response: &RecoverKeyResponse, value: &Value) -> String {
        let arn = &self.key_arn;
        if response.already_exists {
            return format!("{arn} exists: it has been recovered already, or was never deleted.");
        }

        let next_step = if response.is_kmip_object {
            "an operator runs `kmsctl kmip recover`"
        } else if response.awaits_import {
            "its owner imports the same material again, and runs `kmsctl keys enable`"
        } else {
            "its owner runs `kmsctl keys enable`"
        };
        let headline = if response.recovered {
            format!("Recovered {arn}.\nIt is disabled until {next_step}.")
        } else {
            format!("{arn} can be recovered. Nothing was changed.")
        };
        let mut parts = vec![headline, output::record(value, FOUND)];

        if response.adds_administrator {
            parts.push(
                "The key's policy names no administrator that still exists. The recovery adds the statement \
                 ManageRecoveredKey, which lets the key's account enable the key and change its policy."
                    .to_owned(),
            );
        }
        if let Some(reason) = &response.incomplete_reason {
            parts.push(format!(
                "Warning: later rotations and revocations may be missing. {reason}"
            ));
        }
        if !response.former_aliases.is_empty() {
            let aliases = response.former_aliases.join("\n");
            parts.push(format!("These aliases do not return:\n{aliases}"));
        }
        if !response.former_grants.is_empty() {
            let grants = output::list(pages::rows(value, "FormerGrants"), GRANTS);
            parts.push(format!("These grants do not return:\n{grants}"));
        }

        let unlisted = response
            .former_grant_count
            .saturating_sub(response.former_grants.len() as u64);
        if unlisted > 0 {
            parts.push(format!("The list omits {}.", count(unlisted, "grant")));
        }
        parts.join("\n\n")
    }
}
