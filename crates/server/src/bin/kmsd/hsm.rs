//! `kmsd hsm`, the commands that work on the HSMs of a node's configuration without a running node.

use anyhow::Context;
use clap::{Args, Subcommand};
use kms_hsm::{ClusterConfig, OfficerPins, PrepareOptions, Prepared, WorkerCommand};
use kms_platform::config::{Config, Mode};
use kms_platform::memory;
use std::io::Write;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

#[derive(Subcommand)]
pub(crate) enum HsmCommand {
    /// Give every HSM of a cluster the transfer key, under which keys travel between them
    ///
    /// The key is copied from an HSM that has it, and is never in plaintext outside an HSM. Nothing is
    /// replaced or deleted, so the command can be repeated, and the nodes can keep running.
    Prepare(Prepare),
}

#[derive(Args)]
pub(crate) struct Prepare {
    /// A node's configuration file
    #[arg(long)]
    config: PathBuf,
    /// The id of the entry in hsm_clusters [default: the only entry]
    #[arg(long, value_name = "ID")]
    cluster: Option<String>,
    /// Generate the transfer key if no HSM has one. Use it only for a cluster that has no keys
    #[arg(long)]
    new: bool,
    /// Read the key store's password from this file, or from standard input for -, instead of prompting
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Prompt for the security officer's PIN of each HSM, and mark the transfer key as trusted
    #[arg(long)]
    officer: bool,
    /// As --officer, but read the PIN from a file: that of all HSMs, or of one member. Can be repeated
    #[arg(long, value_name = "[MEMBER=]FILE", conflicts_with = "officer")]
    officer_pin_file: Vec<String>,
}

impl HsmCommand {
    pub(crate) fn run(&self) -> anyhow::Result<()> {
        let Self::Prepare(prepare) = self;
        prepare.run()
    }
}

impl Prepare {
    fn run(&self) -> anyhow::Result<()> {
        let config = crate::load(&self.config)?;
        memory::protect(config.mode, config.memory)?;

        let cluster = self.choose_cluster(&config)?;
        let password = read_pin("Password of the key store", self.password_file.as_deref())?;
        let options = PrepareOptions {
            generate: self.new,
            officer_pins: self.read_officer_pins(cluster)?,
        };

        let worker = WorkerCommand::own_program(config.mode == Mode::Development);
        let mut out = std::io::stdout();
        let mut failures = Vec::new();
        let preparing = kms_hsm::prepare(cluster, &worker, &password, &options, |member, outcome| {
            let text = match outcome {
                Ok(Prepared::Unchanged) => "already has the transfer key".to_owned(),
                Ok(Prepared::Generated) => "generated the transfer key".to_owned(),
                Ok(Prepared::CopiedFrom(source)) => format!("received the transfer key from {source}"),
                Err(error) => return failures.push(error.to_string()),
            };
            // A closed output must not interrupt a transfer. The last line below reports the error.
            let _ = writeln!(out, "{member}: {text}");
        });
        let trusted = crate::runtime()?.block_on(preparing)?;
        anyhow::ensure!(
            failures.is_empty(),
            "not every HSM is prepared: {}",
            failures.join("; ")
        );

        let protection = if trusted {
            "is trusted: copying it to another HSM needs the security officer"
        } else {
            "is not trusted: anyone with the PIN can export it"
        };
        writeln!(
            out,
            "Every HSM of {} is prepared. The transfer key {protection}.",
            cluster.id
        )?;
        Ok(())
    }

    fn choose_cluster<'a>(&self, config: &'a Config) -> anyhow::Result<&'a ClusterConfig> {
        let clusters = config.hsm_clusters.as_slice();
        let ids: Vec<&str> = clusters.iter().map(|cluster| cluster.id.as_str()).collect();
        let ids = ids.join(", ");
        match (&self.cluster, clusters) {
            (_, []) => anyhow::bail!("{} has no [[hsm_clusters]] entry", self.config.display()),
            (None, [only]) => Ok(only),
            (None, _) => anyhow::bail!("pass --cluster with one of these ids: {ids}"),
            (Some(id), _) => {
                let found = clusters.iter().find(|cluster| cluster.id == *id);
                found.with_context(|| format!("the configuration has no HSM cluster {id}, only {ids}"))
            }
        }
    }

    fn read_officer_pins(&self, cluster: &ClusterConfig) -> anyhow::Result<OfficerPins> {
        let members = || cluster.members.iter().map(|member| member.name.clone());
        let mut pins = OfficerPins::new();
        if self.officer {
            for member in members() {
                let pin = read_pin(&format!("Security officer's PIN of {member}"), None)?;
                pins.insert(member, pin);
            }
        }
        for argument in &self.officer_pin_file {
            match argument
                .split_once('=')
                .filter(|(name, _)| members().any(|member| member == *name))
            {
                Some((member, file)) => {
                    pins.insert(member.to_owned(), read_pin("", Some(Path::new(file)))?);
                }
                None => {
                    let pin = read_pin("", Some(Path::new(argument)))?;
                    for member in members() {
                        pins.entry(member).or_insert_with(|| pin.clone());
                    }
                }
            }
        }
        Ok(pins)
    }
}

/// Reads a PIN from a file, or else prompts for it. An empty one is refused before it costs a login attempt.
fn read_pin(question: &str, file: Option<&Path>) -> anyhow::Result<Zeroizing<String>> {
    let pin = kms_seal::input::read_pin(question, file)?;
    let source = file.map_or_else(|| "the input".to_owned(), |file| file.display().to_string());
    anyhow::ensure!(
        !pin.is_empty() && !pin.contains('\n'),
        "{source} must hold one line, with the PIN"
    );
    Ok(pin)
}
