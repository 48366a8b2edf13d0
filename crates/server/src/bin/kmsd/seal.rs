//! `kmsd seal`: creates a region's root key with its first seals, and gives them to other nodes.

use anyhow::{Context, ensure};
use clap::{Args, Subcommand};
use kms_keyring::seal::offline::seals_of;
use kms_platform::config::{Config, Memory, Mode};
use kms_platform::memory;
use kms_platform::node_user::NodeUser;
use kms_seal::{
    ENCODED_BYTES_MAX, Passphrase, Provider, Quorum, RootKey, Seal, SealConfig, SealError, SealName, Seals,
    Settings, Share, create_root_key_file, decode_seals, input,
};
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use std::fs::File;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

#[derive(Subcommand)]
pub(crate) enum SealCommand {
    /// Generate a region's root key and its seals. Run this once per region, on one node
    ///
    /// It creates every seal in the configuration, and never overwrites one. See docs/operations/setup.md.
    Init(Init),
    /// Give a node that has no seals those of another node or of a backup, or one for existing shares
    ///
    /// `kmsctl setup apply` and `kmsctl seal unseal` do the same for a running node.
    Import {
        /// The node's configuration file
        #[arg(long)]
        config: PathBuf,
        /// A copy of seal/seals.json from another node's data folder, or a backup
        #[arg(required_unless_present = "share_file")]
        file: Option<PathBuf>,
        /// Instead, recreate the seal of the shares in this file, or - for standard input. Repeat it for more
        /// files
        #[arg(long, value_name = "FILE", conflicts_with = "file")]
        share_file: Vec<PathBuf>,
    },
}

#[derive(Args)]
#[group(required = true, multiple = false, id = "place")]
struct Destination {
    /// Create the seals that this configuration file describes. The node must have no data yet
    #[arg(long)]
    config: Option<PathBuf>,
    /// Only write a root key file. Copy it to every node of the region over a secure channel
    #[arg(long)]
    out: Option<PathBuf>,
}

#[derive(Args)]
pub(crate) struct Init {
    #[command(flatten)]
    place: Destination,
    /// With --out: mark the key as a development key, which production nodes refuse
    #[arg(long, conflicts_with = "config")]
    development: bool,
    /// Write each share to a file in this folder, or - to print the shares [default: -]
    #[arg(long, value_name = "FOLDER", conflicts_with = "out")]
    shares_out: Option<PathBuf>,
    /// Read the passphrase of a passphrase seal from this file, or - for standard input [default: prompt]
    #[arg(long, value_name = "FILE", conflicts_with = "out")]
    passphrase_file: Option<PathBuf>,
    /// Create no recovery shares beside pkcs11 and kms seals. Losing the HSM or KMS key then loses the region
    #[arg(long, conflicts_with = "out")]
    no_recovery: bool,
}

impl SealCommand {
    pub(crate) fn run(&self) -> anyhow::Result<()> {
        match self {
            Self::Init(init) => init.run(),
            Self::Import {
                config,
                file,
                share_file,
            } => import(&crate::load(config)?, file.as_deref(), share_file),
        }
    }
}

impl Init {
    fn run(&self) -> anyhow::Result<()> {
        let generate = || RootKey::generate(&mut UnwrapErr(SysRng));
        if let Some(out) = &self.place.out {
            memory::protect(Mode::Development, Memory::Locked)?;
            return Ok(create_root_key_file(out, &generate(), self.development)?);
        }

        let config = crate::load(
            self.place
                .config
                .as_ref()
                .context("--config or --out is required")?,
        )?;
        memory::protect(config.mode, config.memory)?;

        let seals = seals_of(&config);
        check_is_new(&config, &seals)?;
        let planned = self.plan(&config.seal)?;

        let root = generate();
        let created = self.create(&config, &seals, planned, &root);
        if let Err(error) = created {
            // This deletes any root key file that was written, so that the command can be repeated.
            drop(seals.remove_root_key(root.id()));
            return Err(error.context("no root key was created, and any shares from this attempt are void"));
        }

        report(&config, &seals, &root)
    }

    /// Returns the configured seals, with recovery shares if every one of them depends on another machine.
    fn plan(&self, configured: &SealConfig) -> anyhow::Result<Vec<(SealName, Settings)>> {
        let mut planned: Vec<_> = configured.entries.clone().into_iter().collect();
        ensure!(
            !planned.is_empty(),
            "the configuration describes no seal: add a [seal.NAME] table with a provider"
        );
        let needs_recovery = !planned
            .iter()
            .any(|(_, settings)| settings.provider().needs_no_other_machine());
        ensure!(
            needs_recovery || !self.no_recovery,
            "--no-recovery has no effect, because the configuration has a file, shamir or passphrase seal"
        );
        if needs_recovery && !self.no_recovery {
            ensure!(
                !configured.entries.contains_key(&SealName::recovery()),
                "the recovery shares need the name of [seal.recovery]: rename that seal"
            );
            planned.push((SealName::recovery(), Settings::Shamir(Quorum::default())));
        }
        let count = |provider| {
            planned
                .iter()
                .filter(|(_, settings)| settings.provider() == provider)
                .count()
        };
        ensure!(
            self.shares_out.is_none() || count(Provider::Shamir) > 0,
            "--shares-out has no effect, because no shares will be created"
        );
        ensure!(
            self.passphrase_file.is_none() || count(Provider::Passphrase) == 1,
            "--passphrase-file needs exactly one passphrase seal in the configuration"
        );
        Ok(planned)
    }

    /// Creates the seals. Nothing is stored until every provider has worked and the operator has the shares.
    fn create(
        &self,
        config: &Config,
        seals: &Seals,
        planned: Vec<(SealName, Settings)>,
        root: &RootKey,
    ) -> anyhow::Result<()> {
        let user = NodeUser::find(&config.data_dir).context("cannot look up the data folder's owner")?;

        let mut created = Vec::new();
        let mut sets = Vec::new();
        for (name, settings) in planned {
            let label = format!("{} seal \"{name}\"", settings.provider());
            let seal = match settings {
                Settings::File { .. } => continue,
                Settings::Shamir(quorum) => {
                    let (seal, shares) = seals.create_shares(name, root, quorum).context(label.clone())?;
                    sets.push((label.clone(), shares));
                    Ok(seal)
                }
                Settings::Passphrase => {
                    block_on(passphrase_seal(seals, name, root, self.read_passphrase(&label)?))
                }
                // A region without a root key has no keys, so a KMS that responds is another one.
                Settings::Pkcs11(_) | Settings::Kms(_) => {
                    as_node(user.as_ref(), || block_on(seals.prepare(&name, root, &|_| false)))
                }
            };
            created.push(seal.context(label)?);
        }

        for (label, shares) in &sets {
            self.deliver(config, label, shares)?;
        }

        for (name, path) in config.seal.files() {
            // The node's user need not be able to write in the file's folder.
            let seal = block_on(seals.create(name, root, &|_| false))?;
            if let Some(user) = &user {
                user.take_file(path)
                    .with_context(|| format!("cannot give {} to user {}", path.display(), user.name))?;
                as_node(Some(user), || block_on(seals.open(&seal, None)).map(drop))?;
            }
        }
        if !created.is_empty() {
            seals.install(created)?;
        }
        Ok(())
    }

    fn read_passphrase(&self, label: &str) -> anyhow::Result<Passphrase> {
        if self.passphrase_file.is_none() {
            ensure!(
                input::has_terminal(),
                "{label} needs a passphrase: pass --passphrase-file, or use a terminal"
            );
            writeln!(std::io::stderr(), "Choose the passphrase of {label}.")?;
        }
        Ok(input::read_new_passphrase(self.passphrase_file.as_deref())?)
    }

    fn deliver(&self, config: &Config, label: &str, shares: &[Share]) -> anyhow::Result<()> {
        let mut out = std::io::stdout().lock();
        let cluster = config.cluster.as_str();
        let region = config.region.as_str();
        let needed = shares.first().map_or(0, Share::threshold);
        writeln!(
            out,
            "Any {needed} of the {} shares of {label} open {region} and its backups. Give each to another \
             person, and keep none on a node. They cannot be shown again.\n",
            shares.len()
        )?;
        match self
            .shares_out
            .as_deref()
            .filter(|folder| *folder != Path::new("-"))
        {
            Some(folder) => {
                for path in input::write_shares(shares, folder, cluster, region)? {
                    writeln!(out, "  {}", path.display())?;
                }
                writeln!(out)?;
            }
            None => {
                for share in shares {
                    writeln!(out, "{}", share.to_document(cluster, region).as_str())?;
                }
            }
        }
        out.flush().context("cannot print the shares")
    }
}

/// Runs `work` on a new runtime, whose threads have the same user as the calling thread.
fn block_on<T>(work: impl Future<Output = Result<T, SealError>>) -> anyhow::Result<T> {
    Ok(crate::runtime()?.block_on(Box::pin(work))?)
}

/// Runs `work` as the node's user, because root can use files and devices that the node cannot.
fn as_node<T: Send>(
    user: Option<&NodeUser>,
    work: impl FnOnce() -> anyhow::Result<T> + Send,
) -> anyhow::Result<T> {
    let Some(user) = user else {
        return work();
    };

    let name = &user.name;
    user.run(work)
        .with_context(|| {
            format!("cannot become user {name}, who owns the data folder; run this command as that user")
        })?
        .with_context(|| format!("the seal does not work for user {name}, who owns the data folder"))
}

/// Creates a passphrase seal, and tests it.
async fn passphrase_seal(
    seals: &Seals,
    name: SealName,
    root: &RootKey,
    passphrase: Passphrase,
) -> Result<Seal, SealError> {
    let mut seal = seals.create_passphrase(name, root, &passphrase).await?;
    seals
        .open(&seal, Some(&kms_seal::Secret::Passphrase(passphrase)))
        .await?;
    seal.tested_at_ms = Some(seal.created_at_ms);
    Ok(seal)
}

/// Fails if the node has data or a seal, which belong to another root key.
fn check_is_new(config: &Config, seals: &Seals) -> anyhow::Result<()> {
    if let Some((_, path)) = config
        .seal
        .files()
        .find(|(_, path)| path.symlink_metadata().is_ok())
    {
        return Err(SealError::Exists(path.to_owned()).into());
    }
    if !seals.list()?.is_empty() {
        return Err(SealError::AlreadyInitialized(seals.path()).into());
    }
    let mut entries = std::fs::read_dir(&config.data_dir)
        .into_iter()
        .flatten()
        .flatten();
    let allowed = [kms_seal::FOLDER, kms_platform::tls::RENEWED_FOLDER, "lost+found"];
    ensure!(
        entries.all(|entry| allowed.iter().any(|name| entry.file_name() == *name)),
        "data folder {} is not empty: a new root key could not decrypt its contents",
        config.data_dir.display()
    );
    Ok(())
}

fn report(config: &Config, seals: &Seals, root: &RootKey) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    writeln!(
        out,
        "Created root key {} for {}, with these seals:",
        root.id(),
        config.region
    )?;
    let created = seals.list()?;
    for seal in &created {
        writeln!(out, "  {seal}: {}", seal.detail())?;
    }
    writeln!(out, "Do not run this command on the region's other nodes.")?;
    for (_, path) in config.seal.files() {
        writeln!(
            out,
            "Copy {} to them over a secure channel, and keep a copy in a safe place.",
            path.display()
        )?;
    }
    if created.iter().any(|seal| seal.provider() != Provider::File) {
        writeln!(
            out,
            "Start them; `kmsctl setup apply` or `kmsctl seal unseal` gives them the seals. Or run `kmsd seal import` \
             on each with a copy of {}.",
            seals.path().display()
        )?;
    }
    if !created
        .iter()
        .any(|seal| seal.provider().needs_no_other_machine())
    {
        writeln!(
            out,
            "Warning: if the HSM or KMS key is lost, so are the region and its backups."
        )?;
    }
    Ok(())
}

fn import(config: &Config, file: Option<&Path>, share_files: &[PathBuf]) -> anyhow::Result<()> {
    let seals = seals_of(config);
    let found = match file {
        Some(file) => read_seals(file).with_context(|| format!("cannot read {}", file.display()))?,
        None => {
            memory::protect(config.mode, config.memory)?;
            vec![
                seals
                    .adopt_shares(SealName::recovery(), &input::read_shares(share_files)?)?
                    .0,
            ]
        }
    };
    seals.install(found.clone())?;
    let mut out = std::io::stdout().lock();
    for seal in found {
        writeln!(
            out,
            "Imported {seal} of root key {}: {}",
            seal.root_key,
            seal.detail()
        )?;
    }
    Ok(())
}

fn read_seals(file: &Path) -> anyhow::Result<Vec<Seal>> {
    match kms_backup::Reader::open(File::open(file)?) {
        Ok(backup) => Ok(kms_tasks::backup::seals_in(backup.head())?),
        Err(kms_backup::Damage::NotABackup) => {
            let mut bytes = Vec::new();
            File::open(file)?
                .take(ENCODED_BYTES_MAX as u64 + 1)
                .read_to_end(&mut bytes)?;
            Ok(decode_seals(&bytes)?)
        }
        Err(damage) => Err(damage.into()),
    }
}
