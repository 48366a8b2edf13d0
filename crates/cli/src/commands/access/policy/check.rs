//! `kmsctl policy check`: lists statements that cannot have their intended effect. The node does the
//! analysis, because it knows the configured services and the account's principals.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use serde_json::{Value, json};

use crate::actions::iam;
use crate::failure::Failure;
use crate::input::read_policy;
use crate::output::{self, Column};
use crate::pages::rows;
use crate::session::Session;

const POLICY_COLUMNS: [Column; 2] = [("RESOURCE", "/ResourceArn"), ("POLICY", "/PolicyName")];
const FINDING_COLUMNS: [Column; 4] = [
    ("STATEMENT", "/Statement"),
    ("SID", "/Sid"),
    ("PROBLEM", "/Problem"),
    ("MESSAGE", "/Message"),
];

/// Arguments of `kmsctl policy check`.
#[derive(Args, Debug)]
#[command(after_help = "Exits with status 7 if it finds a problem.")]
pub(crate) struct Check {
    /// Policy file to check [default: all policies of the account, with the key policies of this region]
    file: Option<PathBuf>,
    /// The kind of policy in the file [default: inferred from its statements]
    #[arg(long = "type", value_name = "TYPE", requires = "file", value_parser = ["identity", "key", "trust"])]
    kind: Option<String>,
    /// Check the file as the policy of this key, which also finds statements about other keys
    #[arg(long, value_name = "KEY", requires = "file", conflicts_with = "kind")]
    key: Option<String>,
}

impl Check {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let (findings, columns) = match read_policy(self.file.as_ref())? {
            Some(text) => (self.check_file(session, text).await?, FINDING_COLUMNS.to_vec()),
            None => (
                check_account(session).await?,
                [&POLICY_COLUMNS[..], &FINDING_COLUMNS].concat(),
            ),
        };
        output::print(session.format(), &json!({ "Findings": findings }), || {
            if findings.is_empty() {
                "no problems found".to_owned()
            } else {
                output::list(&findings, &columns)
            }
        })?;
        match findings.len() {
            0 => Ok(()),
            count => Err(Failure::PolicyProblems(count)),
        }
    }

    async fn check_file(&self, session: &Session, text: String) -> Result<Vec<Value>, Failure> {
        if text.is_empty() {
            return Err(Failure::Usage("the policy file is empty".to_owned()));
        }
        let kind = match &self.key {
            Some(_) => "key",
            None => self.kind.as_deref().unwrap_or_else(|| infer_kind(&text)),
        };
        let mut parameters = BTreeMap::from([
            ("PolicyType".to_owned(), kind.to_owned()),
            ("PolicyDocument".to_owned(), text),
        ]);
        parameters.extend(self.key.clone().map(|key| ("KeyId".to_owned(), key)));

        let response = iam::call(session, "CheckCustomPolicy", parameters).await?;
        Ok(rows(&response, "Findings").to_vec())
    }
}

async fn check_account(session: &Session) -> Result<Vec<Value>, Failure> {
    let mut findings = Vec::new();
    let mut parameters = BTreeMap::new();
    loop {
        let page = iam::call(session, "CheckAccountPolicies", parameters).await?;
        findings.extend_from_slice(rows(&page, "Findings"));
        let Some(marker) = page["Marker"].as_str() else {
            return Ok(findings);
        };
        parameters = BTreeMap::from([("Marker".to_owned(), marker.to_owned())]);
    }
}

/// Infers the type of a policy. Only key and trust policies name principals, and only key policies also have
/// resources or KMS actions.
fn infer_kind(text: &str) -> &'static str {
    let document: Value = serde_json::from_str(text).unwrap_or_default();
    let statements = match &document["Statement"] {
        Value::Array(statements) => statements.as_slice(),
        statement => std::slice::from_ref(statement),
    };
    let has = |element| {
        statements
            .iter()
            .any(|statement| statement.get(element).is_some())
    };
    let is_about_kms = |statement: &Value| statement["Action"].to_string().to_lowercase().contains("kms:");
    if !has("Principal") && !has("NotPrincipal") {
        "identity"
    } else if has("Resource") || has("NotResource") || statements.iter().any(is_about_kms) {
        "key"
    } else {
        "trust"
    }
}
