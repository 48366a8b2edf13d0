//! `kmsd restore`, `kmsd verify-backup` and `kmsd list-backups`. `kms_tasks::backup` does the work.

use crate::replay::{PATIENCE, ReplayOptions, confirm_discarding};
use anyhow::Context;
use clap::Args;
use kms_keyring::seal::offline::read_secret;
use kms_object_store::Location;
use kms_platform::clock::Clock;
use kms_platform::config::Config;
use kms_platform::memory;
use kms_seal::{Provider, Secret, Settings};
use kms_tasks::backup::{self, BackupStore, Beyond, Contents, Destination, Restored, SealSource};
use kms_text::count;
use std::io::Write;
use std::path::{Path, PathBuf};

/// The secret of a seal. Without one, the commands try the automatic seals, and then prompt.
#[derive(Args)]
#[group(multiple = false, id = "secret")]
struct SecretFiles {
    /// Open the root key with the shares in this file, or - for standard input. Repeat it for more files
    #[arg(long, value_name = "FILE")]
    share_file: Vec<PathBuf>,
    /// Open the root key with the passphrase in this file, or - for standard input
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

impl SecretFiles {
    fn read(&self) -> anyhow::Result<Option<Secret>> {
        Ok(read_secret(&self.share_file, self.passphrase_file.as_deref())?)
    }
}

#[derive(Args)]
pub(crate) struct Restore {
    /// The node's configuration file
    #[arg(long)]
    config: PathBuf,
    #[command(flatten)]
    source: RestoreSource,
    #[command(flatten)]
    replay: ReplayOptions,
    /// Discard the changes after --until or --until-index without asking
    #[arg(long, requires = "stop")]
    yes: bool,
    /// Accept the loss of key material or changes: restore even if the backup store or the audit archive shows some
    /// that the restored region would lack, or cannot be checked
    #[arg(long)]
    although_behind: bool,
    /// The address at which other nodes reach this node's Raft listener [default: raft.listen]
    #[arg(long, value_name = "HOST:PORT")]
    raft_address: Option<String>,
    #[command(flatten)]
    secret: SecretFiles,
}

#[derive(Args)]
#[group(required = true, multiple = false, id = "source")]
struct RestoreSource {
    /// The backup: a file, or s3://BUCKET/PREFIX/NAME on the server of `[object_store]`
    #[arg(long, value_name = "BACKUP")]
    from: Option<Location>,
    /// Use the region's newest backup in backup.folder or backup.url, and the archived log after it
    #[arg(long)]
    from_newest: bool,
    /// The data folder of a stopped node of the region, which is only read. Choose the node that was in
    /// contact with the others most recently
    #[arg(long, value_name = "FOLDER", conflicts_with = "replay_options")]
    from_survivor: Option<PathBuf>,
}

impl Restore {
    pub(crate) fn run(&self) -> anyhow::Result<()> {
        let config = crate::load(&self.config)?;
        memory::protect(config.mode, config.memory)?;
        let listens = config.raft.listen;
        let address = match &self.raft_address {
            Some(address) => address.clone(),
            None if listens.ip().is_unspecified() => anyhow::bail!(
                "raft.listen is {listens}, which other nodes cannot connect to: pass --raft-address HOST:PORT"
            ),
            None => listens.to_string(),
        };
        let restored = crate::runtime()?.block_on(Box::pin(async {
            let contents = self.read(&config).await?;
            let now = Clock::new(&config.data_dir).own();
            let destination = Destination {
                address,
                generation_min: 0,
                is_running: false,
            };
            anyhow::Ok(backup::restore(&config, contents, destination, now).await?)
        }));
        report(&config, restored.context("nothing was restored")?)
    }

    /// Reads the state to restore, and tells the operator which changes it lacks.
    async fn read(&self, config: &Config) -> anyhow::Result<Contents> {
        let secret = self.secret.read()?;
        match &self.source.from_survivor {
            Some(folder) => self.read_survivor(config, folder, secret.as_ref()).await,
            None => self.read_backup(config, secret.as_ref()).await,
        }
    }

    async fn read_survivor(
        &self,
        config: &Config,
        folder: &Path,
        secret: Option<&Secret>,
    ) -> anyhow::Result<Contents> {
        let mut contents = backup::read_survivor(config, folder, secret).await?;

        let beyond = Beyond::compare(config, &mut contents, PATIENCE).await;
        if !self.although_behind
            && let Some(time) = beyond.comparison.newer_until
        {
            anyhow::bail!(
                "the backup store has changes up to {time:.0} that this disk lacks: use --from-newest, or \
                 add --although-behind to give them up{}",
                beyond.losses().unwrap_or_default()
            );
        }
        self.check_losses(&beyond)?;
        Ok(contents)
    }

    async fn read_backup(&self, config: &Config, secret: Option<&Secret>) -> anyhow::Result<Contents> {
        let mut out = std::io::stdout();
        let location = match &self.source.from {
            Some(location) => location.clone(),
            None => {
                let newest = self.replay.newest_backup(config).await?;
                let before = self.replay.until().map(|until| format!(" up to {until}"));
                writeln!(
                    out,
                    "The newest backup{} is {newest}.",
                    before.unwrap_or_default()
                )?;
                newest
            }
        };

        let mut contents =
            backup::read_backup(config, &location, secret, SealSource::BackupAndNode, PATIENCE).await?;
        let beyond = if self.source.from_newest || self.replay.is_requested() {
            let (replayed, beyond) = self.replay.apply(config, &mut contents).await?;
            writeln!(out, "{replayed}")?;
            beyond
        } else {
            Beyond::compare(config, &mut contents, PATIENCE).await
        };

        self.check_losses(&beyond)?;
        if let Some(time) = beyond.comparison.newer_until {
            writeln!(
                out,
                "Warning: the backup store has newer changes, up to {time:.0}. To recover them, empty the data \
                 folder and restore again with --from-newest or --replay."
            )?;
        }
        if self.replay.until().is_some() && !self.yes {
            confirm_discarding()?;
        }
        Ok(contents)
    }

    /// Fails if key material may be lost, unless the operator has accepted that.
    fn check_losses(&self, beyond: &Beyond) -> anyhow::Result<()> {
        let Some(losses) = beyond.losses() else {
            return Ok(());
        };
        anyhow::ensure!(
            self.although_behind,
            "this restore may give up keys or other changes.{losses}\n{} To accept the loss, add --although-behind",
            beyond.remedies()
        );
        Ok(writeln!(
            std::io::stdout(),
            "Warning: this restore gives up changes.{losses}"
        )?)
    }
}

fn report(config: &Config, restored: Restored) -> anyhow::Result<()> {
    let Restored {
        as_of,
        keys,
        access_warning,
        audit_trails,
        root_key,
        seals,
        seal_notes,
        ..
    } = restored;
    let region = &config.region;
    let mut out = std::io::stdout().lock();
    writeln!(out, "{audit_trails}")?;

    for note in seal_notes {
        writeln!(out, "{}", kms_text::escape_for_terminal(&note))?;
    }
    if seals.iter().any(|seal| seal.provider() != Provider::File) {
        writeln!(out, "The node has these seals of root key {root_key}:")?;
        for seal in &seals {
            writeln!(out, "  {seal}: {}", seal.detail())?;
        }
        writeln!(
            out,
            "Once it runs, `kmsctl --context {region} seal unseal` opens it if no automatic seal does. Run that \
             command for each new node too, before you add it."
        )?;
    }

    let as_of = jiff::Timestamp::from_millisecond(i64::try_from(as_of.0)?)?;
    writeln!(
        out,
        "Restored {region} as of {as_of}, with {}. It is fenced, so it does not use its keys yet.\nStart this node, \
         and the other nodes with empty data folders. Then run:\n  kmsctl recover",
        count(keys, "key"),
    )?;

    writeln!(out, "\n{access_warning}")?;
    Ok(())
}

#[derive(Args)]
pub(crate) struct VerifyBackup {
    /// The configuration file of any node in the backup's region
    #[arg(long)]
    config: PathBuf,
    #[command(flatten)]
    secret: SecretFiles,
    /// Use only this root key file, such as one from before a rotation
    #[arg(long, value_name = "FILE", conflicts_with = "secret")]
    root_key_file: Option<PathBuf>,
    /// Verify the region's newest backup in backup.folder or backup.url, and the archived log after it
    #[arg(long, alias = "from-newest", conflicts_with = "backup")]
    newest: bool,
    #[command(flatten)]
    replay: ReplayOptions,
    /// The backup: a file, or s3://BUCKET/PREFIX/NAME on the server of `[object_store]`
    #[arg(required_unless_present = "newest")]
    backup: Option<Location>,
}

impl VerifyBackup {
    pub(crate) fn run(&self) -> anyhow::Result<()> {
        let mut config = crate::load(&self.config)?;
        memory::protect(config.mode, config.memory)?;
        if let Some(path) = self.root_key_file.clone() {
            config.seal.entries = [(Provider::File.into(), Settings::File { path })].into();
        }
        crate::runtime()?.block_on(Box::pin(self.verify(&config)))
    }

    async fn verify(&self, config: &Config) -> anyhow::Result<()> {
        let location = match &self.backup {
            Some(location) => location.clone(),
            None => self.replay.newest_backup(config).await?,
        };
        let secret = self.secret.read()?;
        let mut contents =
            backup::read_backup(config, &location, secret.as_ref(), SealSource::Backup, PATIENCE).await?;

        let mut replayed = String::new();
        if self.newest || self.replay.is_requested() {
            let (description, beyond) = self.replay.apply(config, &mut contents).await?;
            replayed = format!("\n{description}");
            if let Some(losses) = beyond.losses() {
                replayed += &format!("\nWarning: a restore needs --although-behind.{losses}");
            }
        }

        contents.verify_secrets()?;
        let state = contents.state();
        let root_key = contents.root_key();
        let as_of = jiff::Timestamp::from_millisecond(i64::try_from(state.log_time().0)?)?;
        writeln!(
            std::io::stdout(),
            "{location} is intact up to {as_of:.0} (log index {}): decrypted {} and {} with root key \
             {root_key}{replayed}",
            contents.log_index(),
            count(state.key_count(), "key"),
            count(state.access_key_count(), "access key")
        )?;
        Ok(())
    }
}

#[derive(Args)]
pub(crate) struct ListBackups {
    /// The configuration file of any node in the region
    #[arg(long)]
    config: PathBuf,
}

impl ListBackups {
    pub(crate) fn run(&self) -> anyhow::Result<()> {
        let config = crate::load(&self.config)?;
        let store = BackupStore::open(&config)?;
        let backups = crate::runtime()?.block_on(Box::pin(store.list()))?;
        let mut out = std::io::stdout().lock();
        if backups.is_empty() {
            writeln!(out, "{} has no backup of {}", store.location(), config.region)?;
        }
        for backup in backups {
            writeln!(
                out,
                "{}  {:>11} bytes  {}",
                backup.time, backup.bytes, backup.location
            )?;
        }
        Ok(())
    }
}
