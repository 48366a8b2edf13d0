//! `kmsctl seal add`.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use clap::Args;
use kms_proto::admin::v1::{AddSealRequest, CreateSealRequest, CreateSealResponse, SealSecret, SealStatus};
use kms_seal::{Quorum, SealName, Share, input};
use zeroize::Zeroizing;

use super::outcomes::report;
use crate::connection::Repeat;
use crate::failure::Failure;
use crate::output::{self, Format};
use crate::secrets::{deliver_shares, of_passphrase, read_shares, unusable};
use crate::session::Session;
use crate::sites::seals::{Node, Nodes, each, incomplete};

/// Arguments of `kmsctl seal add`.
#[derive(Args, Debug)]
#[command(after_help = "\
For a file, pkcs11 or kms seal, first add [seal.NAME] to kmsd.toml on every node. No restart is needed.

If some nodes have the seal already, the command gives that same seal to the others. It never replaces a seal,
and never creates a second set of shares for it.

Examples:
  kmsctl seal add hsm-a
  kmsctl seal add recovery --provider shamir --shares 5 --threshold 3 --shares-out shares
  kmsctl seal add spoken --provider passphrase")]
pub(crate) struct Add {
    /// Name of the seal: 1 to 32 characters (a-z, 0-9, hyphen, underscore)
    name: SealName,
    /// Provider of a seal that needs no configuration [default: that of [seal.NAME] in kmsd.toml]
    #[arg(long, value_parser = ["shamir", "passphrase"])]
    provider: Option<String>,
    /// Number of shares to create [default: 5]
    #[arg(long, value_name = "COUNT", requires = "shares_out")]
    shares: Option<u32>,
    /// Number of shares that open the seal [default: 3]
    #[arg(long, value_name = "COUNT", requires = "shares_out")]
    threshold: Option<u32>,
    /// Folder in which to write one file for each share, or - to print the shares
    #[arg(long, value_name = "FOLDER", required_if_eq("provider", "shamir"))]
    shares_out: Option<PathBuf>,
    /// File with the new passphrase, or - for standard input [default: prompt]
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// Keep a removed seal that a restore has reinstated, so that `kmsctl status` no longer reports it
    #[arg(long, conflicts_with = "provider")]
    keep: bool,
}

impl Add {
    pub(super) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let quorum = self.check_arguments(session)?;
        let Nodes { mut nodes, missing } = Nodes::survey(session).await?.take_unsealed()?;

        // One node goes first, if possible one that has the seal. A mistake then changes nothing, a wrong PIN
        // reaches a token only once, and nodes that share a token do not each generate a key in it.
        nodes.sort_by_key(|node| node.seal(self.name.as_str()).is_none());
        let (first, others) = nodes.split_first().ok_or(Failure::Incomplete("node"))?;

        let existing = first.seal(self.name.as_str());
        if self.keep && existing.is_none() {
            return Err(Failure::Usage(format!(
                "no node has a seal \"{}\" to keep",
                self.name
            )));
        }

        let (seals, secret) = match (existing, self.provider.as_deref()) {
            (Some(seal), Some(provider)) if seal.provider != provider => {
                let problem = format!("node {} has a {} seal with this name", first.id, seal.provider);
                return Err(incomplete(
                    "nothing was added",
                    &[problem],
                    "Choose another name.",
                ));
            }
            (Some(seal), _) if !seal.automatic => (Some(first.export_seals().await?), self.secret_of(seal)?),
            (_, None) => (None, None),
            (_, Some("shamir")) => self.create_shares(first, quorum).await?,
            (_, Some(_)) => self.create_passphrase(first).await?,
        };

        let name = self.name.to_string();
        let request = AddSealRequest {
            name,
            seals,
            secret,
            keep: self.keep,
        };
        let outcome = add(Rc::clone(first), request.clone()).await;
        if outcome.is_err() && existing.is_none() && self.shares_out.is_some() {
            output::print_stderr(
                "The new shares reveal the root key. Keep them if `kmsctl seal status` shows this seal on any \
                 node, or if a node is down. Otherwise destroy them.",
            );
        }

        let mut outcomes = vec![(first.id, Ok(outcome?))];
        outcomes.extend(each(others, |node| add(node, request.clone())).await);
        report(session, outcomes, &missing)
    }

    /// Rejects the options that do not apply to the provider, and returns the numbers of shares.
    fn check_arguments(&self, session: &Session) -> Result<Quorum, Failure> {
        let usage = |text: &str| Err(Failure::Usage(text.to_owned()));
        let provider = self.provider.as_deref();
        if self.shares_out.is_some() && provider != Some("shamir") {
            return usage("--shares-out needs --provider shamir");
        }
        if self.passphrase_file.is_some() && provider != Some("passphrase") {
            return usage("--passphrase-file needs --provider passphrase");
        }
        if self.shares_out.as_deref() == Some(Path::new("-")) && session.format() == Format::Json {
            return usage("shares cannot be printed as JSON: give --shares-out a folder");
        }
        let default = Quorum::default();
        let threshold = self.threshold.unwrap_or(default.threshold().into());
        Quorum::new(threshold, self.shares.unwrap_or(default.shares().into())).map_err(unusable)
    }

    /// Creates the shares and saves them before any node stores their seal. Saved shares are read back to
    /// test the seal. Printed ones leave it untested until their holders have entered them.
    async fn create_shares(&self, node: &Node, quorum: Quorum) -> Result<Prepared, Failure> {
        let request = CreateSealRequest {
            name: self.name.to_string(),
            share_count: Some(quorum.shares().into()),
            threshold: Some(quorum.threshold().into()),
            passphrase: None,
        };
        let created = create(node, request).await?;
        let mut shares = Vec::new();
        for text in Zeroizing::new(created.shares).iter() {
            shares.extend(Share::parse_all(text).map_err(|_| Failure::Incomplete("readable shares"))?);
        }
        let files = deliver_shares(
            &shares,
            self.shares_out.as_deref().unwrap_or(Path::new("-")),
            node,
        )?;
        let secret = (!files.is_empty()).then(|| read_shares(&files)).transpose()?;
        Ok((Some(created.seals), secret))
    }

    async fn create_passphrase(&self, node: &Node) -> Result<Prepared, Failure> {
        let secret =
            of_passphrase(&input::read_new_passphrase(self.passphrase_file.as_deref()).map_err(unusable)?);
        let request = CreateSealRequest {
            name: self.name.to_string(),
            share_count: None,
            threshold: None,
            passphrase: secret.passphrase.clone(),
        };
        Ok((Some(create(node, request).await?.seals), Some(secret)))
    }

    /// Returns the secret of a seal that an earlier run created, if the arguments lead to it.
    fn secret_of(&self, seal: &SealStatus) -> Result<Option<SealSecret>, Failure> {
        if self.provider.as_deref() == Some("passphrase") {
            let passphrase = input::read_passphrase(self.passphrase_file.as_deref()).map_err(unusable)?;
            return Ok(Some(of_passphrase(&passphrase)));
        }
        let Some(folder) = &self.shares_out else {
            return Ok(None);
        };
        output::print_stderr(&format!(
            "Seal \"{}\" exists ({}), so no new shares were created.",
            seal.name, seal.detail
        ));
        let Some(set) = seal.share_set.as_deref() else {
            return Ok(None);
        };

        // The folder may also have the files of other sets.
        let marker = format!("-share-{set}-");
        let entries = folder.read_dir().into_iter().flatten().flatten();
        let of_set = entries.filter(|entry| entry.file_name().to_string_lossy().contains(&marker));
        let files: Vec<PathBuf> = of_set.map(|entry| entry.path()).collect();
        Ok((!files.is_empty()).then(|| read_shares(&files).ok()).flatten())
    }
}

/// The encoded seal and the secret with which the nodes test it.
type Prepared = (Option<Vec<u8>>, Option<SealSecret>);

async fn create(node: &Node, request: CreateSealRequest) -> Result<CreateSealResponse, Failure> {
    node.connection.call_with(Repeat::Reads, request).await
}

async fn add(node: Rc<Node>, request: AddSealRequest) -> Result<String, Failure> {
    let keep = request.keep;
    let response = node.connection.call(request).await?;
    let SealStatus {
        name,
        provider,
        tested,
        ..
    } = response.seal.ok_or(Failure::Incomplete("seal"))?;
    let verb = match (response.added, keep) {
        (true, _) => "added",
        (false, true) => "kept",
        (false, false) => "already had",
    };
    Ok(if tested {
        format!("{verb} {provider} seal \"{name}\", tested")
    } else {
        format!("{verb} {provider} seal \"{name}\", untested until you run: kmsctl seal test {name}")
    })
}
