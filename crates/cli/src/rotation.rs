//! The options and prompts of a root key rotation, which `kmsctl seal rotate` and `region
//! destroy-deleted-keys` share.

pub(crate) mod progress;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use kms_proto::admin::v1::{
    BeginRootKeyRotationRequest, BeginRootKeyRotationResponse, ConfirmRootKeyRotationRequest, KeyHierarchy,
    NewPassphrase, RootKeyRotation,
};
use kms_seal::{Share, input};
use zeroize::Zeroizing;

use self::progress::Patience;
use crate::actions::key_hierarchy::{cancel, fetch, present};
use crate::confirm::confirm;
use crate::connection::Repeat;
use crate::failure::Failure;
use crate::output::print_stderr;
use crate::secrets::{deliver_shares, read_key_file, read_shares, unusable};
use crate::session::Session;
use crate::sites::seals::{Node, Nodes};

/// The options of a root key rotation, which a destruction has too.
#[derive(Args, Debug)]
pub(crate) struct RootKeyOptions {
    /// Folder for the new shares, or - to print them; required to begin if there is a shamir seal
    #[arg(long, value_name = "FOLDER")]
    shares_out: Option<PathBuf>,
    /// File to create for the new root key; required to begin if there is a file seal
    #[arg(long, value_name = "FILE")]
    key_file_out: Option<PathBuf>,
    /// File with the new passphrase; repeat for each passphrase seal, in order of name [default: prompt]
    #[arg(long = "passphrase-file", value_name = "FILE")]
    passphrase_files: Vec<PathBuf>,
    /// To resume: file with new shares of one seal, or - for standard input; repeat for each [default: prompt]
    #[arg(long = "share-file", value_name = "FILE", requires = "resume")]
    share_files: Vec<PathBuf>,
    /// To resume: your copy of the new root key file
    #[arg(long, value_name = "FILE", requires = "resume")]
    key_file: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) patience: Patience,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(crate) yes: bool,
}

impl RootKeyOptions {
    /// Begins a rotation and saves its secrets. If there are none to confirm, it waits for the end.
    pub(crate) async fn begin(
        &self,
        session: &Session,
        keys: &KeyHierarchy,
    ) -> Result<KeyHierarchy, Failure> {
        let nodes = Nodes::survey(session).await?;
        let node = serving_node(&nodes)?;
        let passphrase_seals = seal_names(node, "passphrase");
        self.check_destinations(node, passphrase_seals.len())?;
        let mut warning = format!(
            "This replaces root key {}, and erases it from every node. All existing backups need it: to restore \
             one later, you must have kept its shares, its passphrase or a copy of its file.",
            keys.root_key_id
        );
        if keys.destruction_started_at.is_some() && !keys.destruction_needs_root_key_rotation {
            warning += " The destruction in progress needs another rotation, after the old wrapping key has retired.";
        }
        confirm(&warning, self.yes)?;
        let mut request = BeginRootKeyRotationRequest::default();
        for (index, seal) in passphrase_seals.into_iter().enumerate() {
            let file = self.passphrase_files.get(index);
            if file.is_none() {
                print_stderr(&format!(
                    "Choose the passphrase that seal \"{seal}\" has from now on."
                ));
            }
            let passphrase = input::read_new_passphrase(file.map(PathBuf::as_path)).map_err(unusable)?;
            let passphrase = passphrase.expose().to_owned();
            request.passphrases.push(NewPassphrase { seal, passphrase });
        }
        let begun = node
            .connection
            .call_with(Repeat::Unsafe, request)
            .await
            .inspect_err(|failure| {
                if matches!(failure, Failure::NoResponse { .. }) {
                    print_stderr(
                        "If the rotation has begun, its secrets are lost: run `kmsctl seal rotate --cancel`.",
                    );
                }
            })?;
        let new_key = begun.new_root_key_id.clone();
        if let Err(failure) = self.save(begun, node) {
            cancel(session, &new_key).await?;
            print_stderr("The rotation is cancelled, because its secrets could not be saved.");
            return Err(failure);
        }
        let keys = fetch(session).await?;
        match &keys.root_key_rotation {
            Some(rotation) if !rotation.unconfirmed_seals.is_empty() => Ok(keys),
            _ => self.complete(session, &new_key).await,
        }
    }

    /// Checks, before anything changes, that the options match the node's seals.
    fn check_destinations(&self, node: &Node, passphrase_seals: usize) -> Result<(), Failure> {
        let destinations = [
            ("shamir", "--shares-out FOLDER", &self.shares_out),
            ("file", "--key-file-out FILE", &self.key_file_out),
        ];
        for (provider, option, path) in destinations {
            let problem = match (seal_names(node, provider).is_empty(), path) {
                (false, None) => {
                    format!("the region has a {provider} seal, so add {option} for its new secret")
                }
                (true, Some(_)) => format!("the region has no {provider} seal, so omit {option}"),
                _ => continue,
            };
            return Err(Failure::Usage(problem));
        }
        if let Some(path) = self.key_file_out.as_ref().filter(|path| path.exists()) {
            return Err(Failure::Usage(format!(
                "{} exists, and is never overwritten",
                path.display()
            )));
        }
        if ![0, passphrase_seals].contains(&self.passphrase_files.len()) {
            return Err(Failure::Usage(format!(
                "give --passphrase-file once for each passphrase seal; the region has {passphrase_seals}"
            )));
        }
        Ok(())
    }

    fn save(&self, begun: BeginRootKeyRotationResponse, node: &Node) -> Result<(), Failure> {
        let texts = Zeroizing::new(begun.shares);
        let file = Zeroizing::new(begun.root_key_file);

        match &self.key_file_out {
            Some(_) if file.is_empty() => print_stderr(
                "The nodes issue no secrets (seal.allow_new_secrets). Copy the root key file from one of them, \
                 once it holds both keys.",
            ),
            Some(path) => {
                let keys = kms_seal::parse_root_key_file(&file).ok();
                let key = keys.and_then(|keys| keys.into_iter().next());
                let (root, development) = key.ok_or(Failure::Incomplete("valid root key file"))?;
                kms_seal::create_root_key_file(path, &root, development).map_err(|error| Failure::Local {
                    doing: "cannot save the new root key".to_owned(),
                    source: io::Error::other(error),
                })?;
                print_stderr(&format!(
                    "Wrote the new root key to {}. Keep it as safe as the old one.",
                    path.display()
                ));
            }
            None => {}
        }

        if let Some(out) = &self.shares_out {
            let mut shares = Vec::new();
            for text in texts.iter() {
                shares.extend(Share::parse_all(text).map_err(|_| Failure::Incomplete("valid shares"))?);
            }
            deliver_shares(&shares, out, node)?;
        }
        Ok(())
    }

    /// Presents the secrets that the options name, prompts for those that are still needed, and waits for
    /// the end of the rotation.
    pub(crate) async fn resume(
        &self,
        session: &Session,
        mut keys: KeyHierarchy,
    ) -> Result<KeyHierarchy, Failure> {
        let Some(new_key) = keys
            .root_key_rotation
            .as_ref()
            .map(|rotation| rotation.new_root_key_id.clone())
        else {
            return Ok(keys);
        };
        let mut given = Vec::new();
        if !self.share_files.is_empty() {
            given.push(of_shares(&self.share_files)?);
        }
        for file in &self.passphrase_files {
            given.push(of_passphrase(Some(file))?);
        }
        given.extend(self.key_file.as_deref().map(of_key_file).transpose()?);
        for request in given {
            keys = present(session, request).await?;
        }
        while let Some(seal) = keys.root_key_rotation.as_ref().and_then(first_unconfirmed) {
            let nodes = Nodes::survey(session).await?;
            let provider = serving_node(&nodes)?
                .current_seals()
                .find(|known| known.name == seal);
            let provider = provider.map_or("file", |known| known.provider.as_str());
            if provider == "file" || !input::has_terminal() {
                let option = match provider {
                    "shamir" => "--share-file",
                    "passphrase" => "--passphrase-file",
                    _ => "--key-file",
                };
                return Err(Failure::PartlyDone(format!(
                    "the rotation is waiting for the new secret of {provider} seal \"{seal}\": present it with \
                     --resume {option}"
                )));
            }
            print_stderr(&format!("Present the new secret of {provider} seal \"{seal}\"."));
            let request = if provider == "shamir" {
                of_shares(&[])?
            } else {
                of_passphrase(None)?
            };
            keys = present(session, request).await?;
        }
        self.complete(session, &new_key).await
    }

    async fn complete(&self, session: &Session, new_key: &str) -> Result<KeyHierarchy, Failure> {
        let keys = self.patience.wait_for_root_key(session, new_key).await?;
        print_stderr(
            "Every node has erased the old root key. Check that a new backup exists. Keep your copies of the old \
             key for as long as you keep older backups, and then destroy them.",
        );
        Ok(keys)
    }
}

fn first_unconfirmed(rotation: &RootKeyRotation) -> Option<String> {
    rotation.unconfirmed_seals.first().cloned()
}

fn serving_node(nodes: &Nodes) -> Result<&Node, Failure> {
    let node = nodes
        .nodes
        .iter()
        .find(|node| node.status.not_serving_reason.is_none());
    let none = || Failure::RotationWaiting("no node of the region is serving".to_owned());
    node.map(|node| &**node).ok_or_else(none)
}

fn seal_names(node: &Node, provider: &str) -> BTreeSet<String> {
    let seals = node.current_seals().filter(|seal| seal.provider == provider);
    seals.map(|seal| seal.name.clone()).collect()
}

fn of_shares(files: &[PathBuf]) -> Result<ConfirmRootKeyRotationRequest, Failure> {
    Ok(ConfirmRootKeyRotationRequest {
        shares: read_shares(files)?.shares,
        ..Default::default()
    })
}

fn of_passphrase(file: Option<&Path>) -> Result<ConfirmRootKeyRotationRequest, Failure> {
    Ok(ConfirmRootKeyRotationRequest {
        passphrase: Some(
            input::read_passphrase(file)
                .map_err(unusable)?
                .expose()
                .to_owned(),
        ),
        ..Default::default()
    })
}

fn of_key_file(path: &Path) -> Result<ConfirmRootKeyRotationRequest, Failure> {
    Ok(ConfirmRootKeyRotationRequest {
        root_key_file: Some(read_key_file(path)?),
        ..Default::default()
    })
}
