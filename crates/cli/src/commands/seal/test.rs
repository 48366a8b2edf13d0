//! `kmsctl seal test`.

use std::collections::BTreeMap;
use std::rc::Rc;

use clap::Args;
use kms_proto::admin::v1::{SealSecret, SealStatus, TestSealRequest};
use kms_seal::{SealName, input};

use super::outcomes::report;
use crate::failure::Failure;
use crate::output;
use crate::secrets::SecretArgs;
use crate::session::Session;
use crate::sites::seals::{Node, Nodes, each};

/// Arguments of `kmsctl seal test`.
#[derive(Args, Debug)]
#[command(after_help = "\
Without a name, the command tests every automatic seal, and lists the seals that need a secret. The nodes keep
serving requests.

Examples:
  kmsctl seal test
  kmsctl seal test recovery --share-file alice.txt --share-file bob.txt --share-file carol.txt")]
pub(crate) struct Test {
    /// Name of the seal [default: all automatic seals]
    name: Option<SealName>,
    #[command(flatten)]
    secret: SecretArgs,
}

impl Test {
    pub(super) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let Nodes { nodes, missing } = Nodes::survey(session).await?.take_unsealed()?;
        let all = nodes.iter().flat_map(|node| node.current_seals());
        let seals: BTreeMap<&str, &SealStatus> = all.map(|seal| (seal.name.as_str(), seal)).collect();
        let mut outcomes = Vec::new();
        for request in self.requests(&seals)? {
            outcomes.extend(each(&nodes, |node| test(node, request.clone())).await);
        }
        report(session, outcomes, &missing)
    }

    /// Selects the seals to test, and reads the secret if one is needed.
    fn requests(&self, seals: &BTreeMap<&str, &SealStatus>) -> Result<Vec<TestSealRequest>, Failure> {
        let request = |name: &str, secret: Option<SealSecret>| TestSealRequest {
            name: name.to_owned(),
            secret,
        };
        if let Some(name) = &self.name {
            let manual = seals.get(name.as_str()).filter(|seal| !seal.automatic);
            let provider = self
                .secret
                .provider()
                .or(manual.map(|seal| seal.provider.as_str()));
            return Ok(vec![request(
                name.as_str(),
                provider.map(|provider| self.secret.read(provider)).transpose()?,
            )]);
        }
        if self.secret.provider().is_some() {
            return Err(Failure::Usage(
                "name the seal that the secret belongs to".to_owned(),
            ));
        }
        let (automatic, manual): (Vec<&SealStatus>, Vec<&SealStatus>) =
            seals.values().partition(|seal| seal.automatic);
        if automatic.is_empty() {
            return match manual.as_slice() {
                [only] if input::has_terminal() => {
                    Ok(vec![request(&only.name, Some(self.secret.read(&only.provider)?))])
                }
                _ => Err(Failure::Usage(
                    "no seal opens automatically: name the seal to test".to_owned(),
                )),
            };
        }
        for SealStatus { name, .. } in manual {
            output::print_stderr(&format!(
                "Seal \"{name}\" needs its secret. To test it, run: kmsctl seal test {name}"
            ));
        }
        Ok(automatic.iter().map(|seal| request(&seal.name, None)).collect())
    }
}

async fn test(node: Rc<Node>, request: TestSealRequest) -> Result<String, Failure> {
    let opens = format!("seal \"{}\" opens", request.name);
    node.connection.call(request).await.map(|_| opens)
}
