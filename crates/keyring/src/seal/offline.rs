//! Obtains root keys for the commands of `kmsd` that run without a node, such as `kmsd restore`.

use crate::Keyring;
use kms_crypto::CryptoError;
use kms_crypto::wrap::{RootKey, RootKeyId};
use kms_platform::config::{Config, Mode};
use kms_seal::{Opened, Place, Provider, Seal, SealError, SealName, Seals, Secret, ShareError, input};
use std::fmt::Write as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};

/// Returns the seals of the configured node.
pub fn seals_of(config: &Config) -> Seals {
    seals_in(config, &config.data_dir)
}

/// Returns the seals of the node whose data folder is `data_dir`, with the settings of the configured node.
pub fn seals_in(config: &Config, data_dir: &Path) -> Seals {
    let place = Place {
        data_dir: data_dir.to_owned(),
        cluster: config.cluster.clone(),
        region: config.region.to_string(),
        development: config.mode == Mode::Development,
        // Unlike the binary's path, this still names the running version after an upgrade.
        kmsd: "/proc/self/exe".into(),
    };
    Seals::new(config.seal.clone(), place)
}

/// Tries the configured node's automatic seals. It must not be called from within an async runtime.
///
/// # Errors
/// If no runtime can be started.
pub fn open_automatic(config: &Config) -> std::io::Result<Opened> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    Ok(runtime.block_on(seals_of(config).open_automatic(None)))
}

/// Returns a keyring with these root keys.
///
/// # Errors
/// If there are none.
pub fn keyring_of(keys: Vec<RootKey>) -> Result<Keyring, CryptoError> {
    let mut keys = keys.into_iter();
    let keyring = Keyring::new(keys.next().ok_or(CryptoError::RootKey("no seal opened"))?);
    for root in keys {
        keyring.add_root(root);
    }
    Ok(keyring)
}

/// The root keys that an offline command has obtained, and the seals that belong to them.
pub struct Unsealed {
    /// The root keys that the seals yielded.
    pub keys: Vec<RootKey>,
    /// The seals of those keys.
    pub seals: Vec<Seal>,
}

/// A search for the root key of a backup or of a surviving data folder.
pub struct Search<'a> {
    /// The configured node, whose settings and root key files are used.
    pub node: &'a Seals,
    /// The seals that came with the data.
    pub seals: Vec<Seal>,
    /// The key that the data needs, if that is known.
    pub wanted: Option<RootKeyId>,
}

impl Search<'_> {
    /// Uses only `secret` if there is one, so that success proves that the secret suffices. Otherwise tries
    /// the automatic seals, and then prompts at the terminal. The error lists every way to obtain the key.
    pub async fn run(self, secret: Option<&Secret>) -> Result<Unsealed, String> {
        self.run_with(secret, true).await
    }

    /// Like [`Self::run`], but prompts only if `may_prompt` is set.
    pub async fn run_with(mut self, secret: Option<&Secret>, may_prompt: bool) -> Result<Unsealed, String> {
        let opened = match secret {
            Some(secret) => self.open_with(secret).await,
            None => {
                let opened = self.node.open_automatic_among(&self.seals, self.wanted).await;
                if !opened.keys.is_empty() {
                    return Ok(Unsealed {
                        keys: opened.keys,
                        seals: self.seals,
                    });
                }
                let failures: String = opened
                    .failures
                    .iter()
                    .map(|failure| format!("\n  {failure}"))
                    .collect();
                let problem = format!(
                    "no automatic seal opens it{}{failures}",
                    if failures.is_empty() { "" } else { ":" }
                );
                match may_prompt.then(|| self.prompt(&problem)).flatten() {
                    Some(Ok(secret)) => self.open_with(&secret).await,
                    Some(Err(error)) => Err(error),
                    None => return Err(self.explain(&problem)),
                }
            }
        };
        match opened {
            Ok(keys) => Ok(Unsealed {
                keys,
                seals: self.seals,
            }),
            Err(error) => Err(self.explain(&error.to_string())),
        }
    }

    /// Adds the node's own seals of the wanted key. They replace those of the data, which may be older.
    pub fn add_seals_of_node(&mut self) {
        let own = self.node.list().unwrap_or_default().into_iter();
        for seal in own.filter(|seal| Some(seal.root_key) == self.wanted && seal.provider() != Provider::File)
        {
            self.seals.retain(|other| other.name != seal.name);
            self.seals.push(seal);
        }
    }

    fn has(&self, provider: Provider) -> bool {
        self.seals.iter().any(|seal| seal.provider() == provider)
    }

    /// Prompts for shares, and for a passphrase if the operator has none. Returns `None` if that cannot help.
    fn prompt(&self, problem: &str) -> Option<Result<Secret, SealError>> {
        let has_shares = self.has(Provider::Shamir);
        let has_passphrase = self.has(Provider::Passphrase);
        if !(has_shares || has_passphrase) || !input::has_terminal() {
            return None;
        }
        let notice = format!("A secret is needed for {}, because {problem}", self.key_name());
        // The prompt works without the notice.
        drop(writeln!(
            std::io::stderr(),
            "{}",
            kms_text::escape_for_terminal(&notice)
        ));
        match has_shares.then(|| input::read_shares(&[])) {
            None | Some(Err(SealError::Share(ShareError::NotAShare))) if has_passphrase => {
                Some(input::read_passphrase(None).map(Secret::Passphrase))
            }
            shares => shares.map(|shares| shares.map(Secret::Shares)),
        }
    }

    async fn open_with(&mut self, secret: &Secret) -> Result<Vec<RootKey>, SealError> {
        let opened = self.node.open_with_among(&self.seals, secret, self.wanted).await;
        let (mut seal, root) = match (opened, secret) {
            // Shares need no seal, so those that were created after the backup open it too.
            (
                Err(SealError::NoSuchSeal(_) | SealError::Share(ShareError::OtherSet { .. })),
                Secret::Shares(shares),
            ) => self.node.adopt_shares(self.unused_name(), shares)?,
            (opened, _) => opened?,
        };
        if let Some(wanted) = self.wanted.filter(|wanted| *wanted != root.id()) {
            return Err(SealError::Invalid(format!(
                "the shares belong to root key {}, not {wanted}",
                root.id()
            )));
        }

        seal.tested_at_ms = u64::try_from(jiff::Timestamp::now().as_millisecond()).ok();
        self.seals
            .retain(|other| (&other.name, other.root_key) != (&seal.name, seal.root_key));
        self.seals.push(seal);

        let mut keys = vec![root];
        // During a root key rotation, one passphrase may open the seals of both keys.
        if self.wanted.is_none() && matches!(secret, Secret::Passphrase(_)) {
            let mut others = self.seals.clone();
            others.retain(|other| keys.iter().all(|key| key.id() != other.root_key));
            let opened = self.node.open_with_among(&others, secret, None).await;
            keys.extend(opened.ok().map(|(_, root)| root));
        }
        Ok(keys)
    }

    fn unused_name(&self) -> SealName {
        let configured = self.node.config();
        let is_unused = |name: &SealName| {
            self.seals.iter().all(|seal| seal.name != *name)
                && configured.files().all(|(file, _)| file != name)
        };
        let numbered = (2..).filter_map(|number| format!("recovery-{number}").parse().ok());
        let mut names = [SealName::recovery()].into_iter().chain(numbered);
        names.find(is_unused).unwrap_or_else(SealName::recovery)
    }

    fn key_name(&self) -> String {
        self.wanted
            .map_or("the region's root key".to_owned(), |id| format!("root key {id}"))
    }

    fn explain(&self, problem: &str) -> String {
        let mut text = format!(
            "it needs {}, but {problem}\nAny of these opens it:",
            self.key_name()
        );
        for seal in &self.seals {
            let remedy = match seal.provider() {
                Provider::Shamir => "pass --share-file".to_owned(),
                Provider::Passphrase => "pass --passphrase-file".to_owned(),
                _ => format!("configure it as [seal.{}]", seal.name),
            };
            // Writing to a string cannot fail.
            let _ = write!(text, "\n  {seal} ({}): {remedy}", seal.detail());
        }
        text + "\n  a root key file with that key: configure it as a file seal"
    }
}

/// Reads the secret in these files, if any are given.
///
/// # Errors
/// If a file cannot be read, or does not hold a valid secret.
pub fn read_secret(
    share_files: &[PathBuf],
    passphrase_file: Option<&Path>,
) -> Result<Option<Secret>, SealError> {
    Ok(match passphrase_file {
        Some(_) => Some(Secret::Passphrase(input::read_passphrase(passphrase_file)?)),
        None if share_files.is_empty() => None,
        None => Some(Secret::Shares(input::read_shares(share_files)?)),
    })
}
