//! `kmsctl seal remove`.

use std::rc::Rc;

use clap::Args;
use kms_proto::admin::v1::RemoveSealRequest;
use kms_seal::SealName;

use super::outcomes::report;
use crate::confirm::confirm;
use crate::failure::Failure;
use crate::output;
use crate::session::Session;
use crate::sites::seals::{Node, Nodes, each, incomplete};

/// Arguments of `kmsctl seal remove`.
#[derive(Args, Debug)]
#[command(after_help = "\
Nothing is removed unless every node is up, is unsealed, and keeps another tested seal that also opens the
newest backup in its store. Removing a file seal deletes its file. A copy of a removed file or set of shares
still reveals the root key, until you run `kmsctl seal rotate`.")]
pub(crate) struct Remove {
    /// Name of the seal
    name: SealName,
    /// Only check that the seal can be removed
    #[arg(long)]
    dry_run: bool,
    /// Do not wait for a stored backup that a remaining seal opens
    #[arg(long)]
    compromised: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

impl Remove {
    pub(super) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let name = self.name.as_str();
        let Nodes { nodes, mut missing } = Nodes::survey(session).await?.take_unsealed()?;
        let checks = each(&nodes, |node| {
            remove(node, name.to_owned(), true, self.compromised)
        })
        .await;
        missing.extend(
            checks
                .iter()
                .filter_map(|(id, check)| Some(format!("node {id}: {}", check.as_ref().err()?))),
        );
        if !missing.is_empty() {
            return Err(incomplete(
                &format!("seal \"{name}\" was not removed from any node"),
                &missing,
                "",
            ));
        }
        if self.dry_run {
            return report(session, checks, &[]);
        }
        if nodes.iter().any(|node| node.seal(name).is_some()) {
            confirm(&self.question(&nodes), self.yes)?;
        }
        report(
            session,
            each(&nodes, |node| {
                remove(node, name.to_owned(), false, self.compromised)
            })
            .await,
            &[],
        )
    }

    /// Describes the consequences of the removal.
    fn question(&self, nodes: &[Rc<Node>]) -> String {
        let name = self.name.as_str();
        let mut lines = vec![format!(
            "Seal \"{name}\" will be removed from {}.",
            kms_text::count(nodes.len(), "node")
        )];
        let holders = || nodes.iter().filter_map(|node| Some((node, node.seal(name)?)));
        let others = |node: &Node| {
            node.current_seals()
                .filter(|seal| seal.name != name)
                .cloned()
                .collect::<Vec<_>>()
        };
        if holders().any(|(_, seal)| seal.provider == "file") {
            lines.push("Each node deletes its root key file.".to_owned());
        }
        if holders().any(|(node, seal)| {
            seal.automatic && !others(node).iter().any(|other| other.automatic && other.tested)
        }) {
            lines.push(
                "After a restart, a node will stay sealed until you run `kmsctl seal unseal`.".to_owned(),
            );
        }
        if holders().any(|(node, _)| !others(node).iter().any(|other| other.self_contained)) {
            lines.push(
                "All remaining seals depend on an HSM or a KMS. If those are lost, so is every key."
                    .to_owned(),
            );
        }
        lines.push(
            "Backups from before you added the remaining seals may open only with this one, so keep its \
             secret for as long as you keep them. Unless the region has a working backup store, make a new \
             backup first, with `kmsctl backup create`."
                .to_owned(),
        );
        lines.join("\n")
    }
}

async fn remove(node: Rc<Node>, name: String, dry_run: bool, compromised: bool) -> Result<String, Failure> {
    let request = RemoveSealRequest {
        name: name.clone(),
        dry_run,
        compromised,
    };
    let response = node.connection.call(request).await?;
    if let Some(reason) = &response.unrecorded_reason {
        output::print_stderr(&format!(
            "Warning: node {} cannot record the removal in the backup store: {}. It keeps trying. Until it \
             succeeds, a restore may install the seal again.",
            node.id,
            reason.replace(char::is_control, " ")
        ));
    }

    Ok(match (response.removed || node.seal(&name).is_some(), dry_run) {
        (false, _) => format!("has no seal \"{name}\""),
        (true, true) => format!("seal \"{name}\" can be removed"),
        (true, false) => format!("removed seal \"{name}\""),
    })
}
