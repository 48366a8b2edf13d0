//! `kmsctl certificates revoke`: extends the revocation lists, and sends them to every node.

use std::collections::BTreeSet;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use futures_util::future::join_all;
use kms_proto::admin::v1::{GetCertificatesRequest, InstallRevocationListsRequest};
use kms_setup::certificates::Certificate;
use kms_setup::revocation::Revocation;
use kms_setup::signer::Signer;
use kms_setup::topology::{Listener, Node};
use kms_text::count;
use serde_json::json;

use super::created_keys::{CreatedKeys, creator_arn};
use super::{SetupFiles, explain};
use crate::confirm::{confirm, is_interactive};
use crate::connection::Connection;
use crate::failure::{Failure, usage};
use crate::options::Options;
use crate::output;
use crate::session::{Session, TIMEOUT};

/// The name under which the audit trail records the command's calls.
pub(super) const TEMPORARY_OPERATOR: &str = "certificate-revocation";

const KEYS_UNCHECKED: &str = "access keys that these people created still work, and were not listed. Repeat the \
    command without --offline, or see CREATED BY in `kmsctl access-keys list`.";

const BY_FILES: &str = "The nodes still accept these certificates until they have the lists. Run `kmsctl setup` \
    again, and install the files that it writes on every node. A node whose kmsd.toml changes needs a restart.";

const PARTLY: &str = "The other nodes may still accept these certificates. They get the lists when they \
    rejoin. Check that with `kmsctl status`, or run this command again without a holder.";

const NEW_KEYS_FIRST: &str = "Run `kmsctl setup`, and install the nodes' new certificates and keys, but not yet the lists or \
    kmsd.toml. Then run this command again without a holder.";

const OLDER_FOLDER: &str = "the nodes know of revocations that this folder lacked. If it is an older copy, it may also lack newer \
    nodes and certificates, so repeat the command in the current one.";

const DONE: &str = "Every node in the topology rejects these certificates.";

const UPDATE_TOPOLOGY: &str = "Remove a holder who is leaving from the topology before you run `kmsctl setup`, which \
    gives any other holder a new key.";

/// Arguments of `kmsctl certificates revoke`.
#[derive(Args, Debug)]
#[command(after_help = "\
The command needs the CAs' keys, but no root key, operator's key, quorum or restart. It names the nodes that it has missed.
Unless --offline is given, it fails if no node confirms the revocation, or if it must hold back that of a running node.
For a person, it then lists the active access keys that they created, and on a terminal it offers to deactivate them.
Otherwise, if there may be such keys, it exits with status 5 unless you pass --deactivate-access-keys or --keep-access-keys.
Without a HOLDER, it merges and sends the existing lists, and fails if it misses a node.")]
pub(crate) struct Revoke {
    #[command(flatten)]
    pub(super) files: SetupFiles,
    /// NAME for all certificates of a person; operator/NAME, auditor/NAME, viewer/NAME or caller/NAME for one
    /// kind; REGION/node-ID for a node; kmip/SCOPE/USER for a KMIP client; or FILE.pem for one key
    #[arg(value_name = "HOLDER")]
    holders: Vec<String>,
    /// Only write the lists, and contact no node
    #[arg(long, requires = "holders")]
    offline: bool,
    /// Your name for the audit trail [default: the operator in your kmsctl.toml, or else your login name]
    #[arg(long, value_name = "NAME", conflicts_with = "offline", value_parser = NonEmptyStringValueParser::new())]
    author: Option<String>,
    /// Also deactivate the access keys that these people created, and any created with those keys
    #[arg(long, requires = "holders", conflicts_with = "offline")]
    deactivate_access_keys: bool,
    /// Leave the access keys that these people created active
    #[arg(long, requires = "holders", conflicts_with = "deactivate_access_keys")]
    keep_access_keys: bool,
    /// Do not ask for confirmation; this decides nothing about access keys
    #[arg(long, short, requires = "holders")]
    yes: bool,
}

/// The results of sending the lists.
#[derive(Default)]
struct Delivery {
    confirmed: Vec<String>,
    missed: Vec<String>,
    /// The regions whose own lists were not sent.
    withheld: Vec<String>,
    /// The selected identities whose revocation at least one node has confirmed.
    enforced: BTreeSet<String>,
    /// The lists that the nodes have.
    kept: BTreeSet<Vec<u8>>,
}

impl Delivery {
    fn is_complete(&self) -> bool {
        self.missed.is_empty() && self.withheld.is_empty()
    }
}

impl Revoke {
    pub(super) async fn run(&self, signer: &Signer<'_>, options: &Options) -> Result<(), Failure> {
        let revocation = Revocation::prepare(signer, &self.files.out, &self.holders).map_err(usage)?;
        let identities = revocation.identities();
        let people: Vec<String> = identities.iter().copied().filter_map(creator_arn).collect();
        if self.deactivate_access_keys && people.is_empty() {
            return Err(usage(
                "--deactivate-access-keys needs an operator or a caller, because no other holder creates access keys",
            ));
        }

        let question = format!(
            "This permanently revokes certificates of these identities, and deletes them and their keys from {}:\n  {}",
            self.files.out.display(),
            identities.join("\n  ")
        );
        confirm(&question, self.yes || self.holders.is_empty())?;

        // Writing deletes the author's own certificate, if that is among the revoked ones.
        let author = self.author.clone().unwrap_or_else(|| default_author(options));

        let write = |kept: &_| {
            revocation.write(kept).map_err(|error| {
                Failure::PartlyDone(format!("{error:#}\nFix this and run the command again."))
            })
        };
        let mut written = BTreeSet::from_iter(write(&BTreeSet::new())?);
        let mut delivery = Delivery::default();
        let mut warnings = Vec::new();
        if !self.offline {
            delivery = send(signer, &revocation, &author, options).await?;
            let merged = write(&delivery.kept)?;
            if !merged.is_empty() {
                warnings.push(OLDER_FOLDER.to_owned());
                written.extend(merged);
                delivery = send(signer, &revocation, &author, options).await?;
            }
        }

        // The certificates come first, so that their holders cannot create an access key after the search.
        let keys = self.review_access_keys(signer, &people, options).await?;
        warnings.extend(keys.warnings());
        if self.offline && !people.is_empty() {
            warnings.push(KEYS_UNCHECKED.to_owned());
        }

        let outcome = self.check_effect(&revocation, &delivery);
        let is_complete = delivery.is_complete();
        let Delivery {
            confirmed,
            missed,
            withheld,
            ..
        } = delivery;
        if !missed.is_empty() {
            warnings.push(format!(
                "{} may still accept revoked certificates.",
                count(missed.len(), "node")
            ));
        }
        warnings.extend(withheld.iter().map(|region| {
            format!("{region} would lose its quorum, so the revocations of its nodes were not sent.")
        }));

        let next = if confirmed.is_empty() {
            BY_FILES
        } else if !withheld.is_empty() {
            NEW_KEYS_FIRST
        } else if is_complete {
            DONE
        } else {
            PARTLY
        };
        let next = format!("{next}\n{UPDATE_TOPOLOGY}");

        let written: Vec<String> = written.iter().map(|path| path.display().to_string()).collect();
        let value = json!({
            "Revoked": identities,
            "Written": written,
            "Confirmed": confirmed,
            "Missed": missed,
            "AccessKeys": keys.rows(),
            "Warnings": warnings,
            "Next": next,
        });
        output::print(options.output, &value, || {
            let sections = [
                ("Revoked", identities.join("\n  ")),
                ("Written", written.join("\n  ")),
                ("Confirmed by", confirmed.join("\n  ")),
                ("NOT confirmed by", missed.join("\n  ")),
                (
                    "Access keys that they created",
                    keys.table().replace('\n', "\n  "),
                ),
            ];
            let sections = sections.iter().filter(|(_, lines)| !lines.is_empty());
            sections
                .map(|(title, lines)| format!("{title}:\n  {lines}\n"))
                .collect::<String>()
                + "\n"
                + next.as_str()
        })?;
        for warning in warnings {
            output::print_stderr(&format!("warning: {warning}"));
        }

        outcome?;
        if self.offline && !people.is_empty() && !self.keep_access_keys {
            return Err(Failure::PartlyDone(
                "the lists are written, but the access keys that these people created stay active. Repeat the command \
                 without --offline, or accept that with --keep-access-keys"
                    .to_owned(),
            ));
        }
        keys.check_settled()
    }

    /// Finds the access keys that `people` created, and deactivates them if the operator chooses to.
    async fn review_access_keys(
        &self,
        signer: &Signer<'_>,
        people: &[String],
        options: &Options,
    ) -> Result<CreatedKeys, Failure> {
        if self.offline || people.is_empty() {
            return Ok(CreatedKeys::default());
        }

        let timeout = options.timeout.unwrap_or(TIMEOUT);
        let mut keys = CreatedKeys::find(signer, people, timeout).await?;

        if self.keep_access_keys {
            keys.keep();
        } else if self.deactivate_access_keys || (is_interactive(self.yes) && keys.offer_deactivation()?) {
            keys.deactivate(signer, timeout).await?;
        }
        Ok(keys)
    }

    /// Fails unless the revocation is in force. A node that it has missed gets the lists from the others.
    fn check_effect(&self, revocation: &Revocation<'_>, delivery: &Delivery) -> Result<(), Failure> {
        if self.offline {
            return Ok(());
        }

        if revocation.is_withheld(&delivery.withheld) {
            return Err(Failure::PartlyDone(format!(
                "the revocation is not in force, because {} would lose its quorum. Install new keys on the \
                 nodes, and run the command without a holder. Or stop the nodes, and repeat it",
                delivery.withheld.join(" and ")
            )));
        }

        let mut unconfirmed = revocation.identities();
        unconfirmed.retain(|uri| !delivery.enforced.contains(*uri));
        if !unconfirmed.is_empty() {
            return Err(Failure::PartlyDone(format!(
                "no node has confirmed the revocation of {}. Run the command again, or add --offline and \
                 install the lists as files",
                unconfirmed.join(", ")
            )));
        }

        if self.holders.is_empty() && !delivery.is_complete() {
            return Err(Failure::PartlyDone(
                "the lists have not reached every node".to_owned(),
            ));
        }
        Ok(())
    }
}

/// Names the person who runs the command, whom its temporary certificate does not identify.
fn default_author(options: &Options) -> String {
    if let Some(uri) = configured_operator(options) {
        return uri;
    }

    let login = ["SUDO_USER", "USER", "LOGNAME"]
        .iter()
        .filter_map(|name| std::env::var(name).ok())
        .find(|login| !login.is_empty());
    let user = login.unwrap_or_else(|| rustix::process::getuid().as_raw().to_string());
    format!("local user {user}")
}

/// Returns the URI of the admin certificate in `kmsctl.toml`. The machine with the CAs need not have one.
fn configured_operator(options: &Options) -> Option<String> {
    let session = Session::open(options.clone(), output::print_stderr).ok()?;
    let (_, context) = session.context().ok()?;
    let certificate = Certificate::read(context.admin_certificate.as_ref()?).ok()?;
    Some(certificate.uri)
}

async fn send(
    signer: &Signer<'_>,
    revocation: &Revocation<'_>,
    author: &str,
    options: &Options,
) -> Result<Delivery, Failure> {
    let operator = signer.temporary_operator(TEMPORARY_OPERATOR).map_err(usage)?;
    let nodes = signer.topology.nodes().map_err(usage)?;
    let connect = |node: &Node| {
        Connection::temporary(
            &node.region,
            &[node.url(Listener::Admin)],
            &operator,
            options.timeout.unwrap_or(TIMEOUT),
        )
    };

    let queries = nodes
        .iter()
        .map(connect)
        .map(|connection| async move { raft_certificate(&connection.ok()?).await });
    let certificates = join_all(queries).await;
    let running: Vec<_> = nodes
        .iter()
        .zip(certificates)
        .filter_map(|(node, certificate)| Some((node, certificate?)))
        .collect();
    let mut delivery = Delivery {
        withheld: revocation.endangered_regions(&running).map_err(usage)?,
        ..Delivery::default()
    };

    let selected = revocation.identities();
    let mut calls = Vec::new();
    for node in &nodes {
        let connection = connect(node)?;
        let lists = revocation.lists_for(node, &delivery.withheld).map_err(usage)?;
        let (holders, earlier_holders): (Vec<_>, Vec<_>) = revocation
            .holders_in(&lists)
            .map_err(usage)?
            .into_iter()
            .partition(|uri| selected.contains(&uri.as_str()));

        let request = InstallRevocationListsRequest {
            lists,
            author: Some(author.to_owned()),
            holders: holders.clone(),
            earlier_holders,
        };
        calls.push(async move { (holders, connection.call(request).await) });
    }

    let results = join_all(calls).await;
    for (node, (holders, result)) in nodes.iter().zip(results) {
        match result {
            Ok(response) => {
                delivery.confirmed.push(node.to_string());
                delivery.enforced.extend(holders);
                delivery.kept.extend(response.lists);
            }
            Err(failure) => delivery.missed.push(explain(&node.to_string(), &failure)),
        }
    }
    Ok(delivery)
}

/// Returns the certificate that a node presents to its peers, or `None` if the node does not provide it.
async fn raft_certificate(connection: &Connection) -> Option<Certificate> {
    let response = connection.call(GetCertificatesRequest {}).await.ok()?;
    let raft = response
        .certificates
        .iter()
        .find(|found| found.listener == "raft")?;
    Certificate::parse(&raft.certificate).ok()
}
