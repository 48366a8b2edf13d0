//! `kmsctl policy simulate`: shows whether a principal may perform actions on a key, and why.

use std::collections::BTreeMap;

use clap::Args;

use crate::actions::iam;
use crate::failure::Failure;
use crate::output::Column;
use crate::session::Session;
use crate::{output, parse};

const RESULTS: &[Column] = &[
    ("ACTION", "/EvalActionName"),
    ("DECISION", "/EvalDecision"),
    ("DECIDED BY", "/DecidedBy"),
];

/// Arguments of `kmsctl policy simulate`.
#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  kmsctl policy simulate alias/orders Encrypt Decrypt --as arn:aws:iam::111122223333:user/app -e tenant=7")]
pub(crate) struct Simulate {
    /// Key ID, key ARN or alias
    key: String,
    /// Actions to evaluate, such as Decrypt or kms:ScheduleKeyDeletion
    #[arg(required = true, value_name = "ACTION")]
    actions: Vec<String>,
    /// ARN of the user or role to simulate; it must be in your account
    #[arg(long = "as", value_name = "ARN")]
    principal: String,
    /// Encryption context pair; may be repeated
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = parse::pair)]
    encryption_context: Vec<(String, String)>,
    /// Value of a condition key, such as aws:SourceIp=10.0.0.7; may be repeated [default: the address and
    /// time of this request]
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse::pair)]
    given: Vec<(String, String)>,
}

impl Simulate {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let response = iam::call(session, "SimulatePrincipalPolicy", self.parameters()).await?;
        let results = response["EvaluationResults"]
            .as_array()
            .ok_or(Failure::Incomplete("json"))?;
        output::print(session.format(), &response, || output::list(results, RESULTS))
    }

    fn parameters(&self) -> BTreeMap<String, String> {
        let mut parameters = BTreeMap::from([
            ("KeyId".to_owned(), self.key.clone()),
            ("PolicySourceArn".to_owned(), self.principal.clone()),
        ]);
        for (index, action) in (1..).zip(&self.actions) {
            let service = if action.contains(':') { "" } else { "kms:" };
            parameters.insert(
                format!("ActionNames.member.{index}"),
                format!("{service}{action}"),
            );
        }
        let mut entries: BTreeMap<String, Vec<&String>> = BTreeMap::new();
        for (start, pairs) in [
            ("kms:EncryptionContext:", &self.encryption_context),
            ("", &self.given),
        ] {
            for (name, value) in pairs {
                entries.entry(format!("{start}{name}")).or_default().push(value);
            }
        }
        for (index, (name, values)) in (1..).zip(entries) {
            let entry = format!("ContextEntries.member.{index}");
            parameters.insert(format!("{entry}.ContextKeyName"), name);
            for (index, value) in (1..).zip(values) {
                parameters.insert(format!("{entry}.ContextKeyValues.member.{index}"), value.clone());
            }
        }
        parameters
    }
}
