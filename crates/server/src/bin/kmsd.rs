//! `kmsd`, the server binary: runs one node, and has the offline commands for root keys and restores.

#[path = "kmsd/dev.rs"]
mod dev;
#[path = "kmsd/install_dev_key.rs"]
mod install_dev_key;

use anyhow::Context;
use clap::{Args, CommandFactory, Parser, Subcommand};
use kms_server::backup::{self, Restored, Source};
use kms_server::clock::Clock;
use kms_server::config::{Config, Mode};
use kms_server::keyring::Keyring;
use kms_server::{logging, memory, node, seal};
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::mpsc;
use std::time::Duration;

/// How long the exiting process waits for a blocked standard error.
const STDERR_TIMEOUT: Duration = Duration::from_secs(1);

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Parser)]
#[command(name = "kmsd", version, about = "The Concord KMS server: runs one node")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run the node until SIGTERM or SIGINT. SIGHUP reloads its certificates
    Run {
        /// The node's configuration file
        #[arg(long)]
        config: PathBuf,
        /// Exit when standard input is closed
        #[arg(long, hide = true)]
        while_stdin: bool,
    },
    /// Run a development server for AWS clients, with no configuration, until Ctrl-C
    Dev(dev::Dev),
    /// Install the fixed access key of `kmsd dev` in a stopped node
    #[command(hide = true)]
    InstallDevKey(install_dev_key::InstallDevKey),
    /// Validate a configuration file
    CheckConfig {
        /// The configuration file
        #[arg(long)]
        config: PathBuf,
        /// Also check its certificates, root key and data folder. Run this on the node, as the node's user
        #[arg(long)]
        files: bool,
    },
    /// Restore a region into one node's empty data folder, from a backup or from a surviving node's disk
    ///
    /// Add the other nodes afterwards. See docs/runbooks/lost-disks.md.
    Restore(Restore),
    /// Verify a backup by decrypting every key in it with the region's root key
    VerifyBackup {
        /// The configuration file of any node in the backup's region
        #[arg(long)]
        config: PathBuf,
        /// The backup file
        file: PathBuf,
    },
    /// Write the manual pages into an existing folder
    ManPages {
        /// The folder, such as /usr/local/share/man/man1
        folder: PathBuf,
    },
    /// Manage the region's root key
    Seal {
        #[command(subcommand)]
        command: SealCommand,
    },
}

#[derive(Args)]
struct Restore {
    /// The node's configuration file. Its node id must be higher than any that the region has ever used
    #[arg(long)]
    config: PathBuf,
    #[command(flatten)]
    source: RestoreSource,
    /// The address at which other nodes reach this node's Raft listener [default: raft.listen]
    #[arg(long, value_name = "HOST:PORT")]
    raft_address: Option<String>,
}

#[derive(Args)]
#[group(required = true, multiple = false, id = "source")]
struct RestoreSource {
    /// The backup file
    #[arg(long, value_name = "BACKUP")]
    from: Option<PathBuf>,
    /// The data folder of a stopped node of the region, which is only read. Choose the node that was in
    /// contact with the others most recently
    #[arg(long, value_name = "FOLDER")]
    from_survivor: Option<PathBuf>,
}

#[derive(Subcommand)]
enum SealCommand {
    /// Generate a region's root key file. Run this once per region; it never overwrites a file
    Init(SealInit),
}

#[derive(Args)]
#[group(required = true, multiple = false, id = "place")]
struct SealDestination {
    /// Write the key to the seal.path of this configuration file. The node must have no data yet
    #[arg(long)]
    config: Option<PathBuf>,
    /// Write the key to this file. Copy it to every node of the region over a secure channel
    #[arg(long)]
    out: Option<PathBuf>,
}

#[derive(Args)]
struct SealInit {
    #[command(flatten)]
    place: SealDestination,
    /// With --out: mark the key as a development key, which production nodes refuse
    #[arg(long, requires = "out")]
    development: bool,
}

fn main() -> ExitCode {
    let Err(error) = run_command() else {
        return ExitCode::SUCCESS;
    };
    let text = format!(
        "error: {}\n",
        kms_text::escape_for_terminal(&format_error_chain(&error))
    );
    let (written, done) = mpsc::channel();
    std::thread::spawn(move || written.send(std::io::stderr().write_all(text.as_bytes())));
    // A failed write to standard error cannot be reported anywhere.
    let _ = done.recv_timeout(STDERR_TIMEOUT);
    ExitCode::FAILURE
}

/// Formats an error with its causes. A cause is omitted if an outer message already includes it.
fn format_error_chain(error: &anyhow::Error) -> String {
    let mut text = error.to_string();
    for cause in error.chain().skip(1).map(ToString::to_string) {
        if !text.contains(&cause) {
            text = text + ": " + &cause;
        }
    }
    text
}

fn run_command() -> anyhow::Result<()> {
    match Arguments::parse().command {
        Command::Run { config, while_stdin } => {
            node::defer_hangup().context("cannot block SIGHUP during startup")?;
            if while_stdin {
                exit_when_stdin_closes();
            }
            run(load(&config)?)
        }
        Command::Dev(dev) => dev.run(),
        Command::InstallDevKey(install) => install.run(),
        Command::Restore(restore) => run_restore(&restore),
        Command::VerifyBackup { config, file } => verify_backup(&load(&config)?, &file),
        Command::ManPages { folder } => {
            clap_mangen::generate_to(Arguments::command(), folder).context("cannot write the manual pages")
        }
        Command::CheckConfig { config, files: false } => load(&config).map(drop),
        Command::CheckConfig { config, files: true } => check_files(&load(&config)?),
        Command::Seal {
            command: SealCommand::Init(init),
        } => seal_init(&init),
    }
}

/// Shuts the node down when standard input closes, which detects that the parent process has died.
fn exit_when_stdin_closes() {
    std::thread::spawn(|| {
        let ended = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
        let signal = nix::sys::signal::Signal::SIGTERM;
        // If a graceful shutdown cannot be triggered, exit immediately. The parent is gone, so nothing is
        // printed.
        if ended.is_err() || nix::sys::signal::raise(signal).is_err() {
            std::process::exit(1);
        }
    });
}

fn load(path: &std::path::Path) -> anyhow::Result<Config> {
    Config::load(path).context("cannot load the configuration")
}

fn check_files(config: &Config) -> anyhow::Result<()> {
    memory::protect(Mode::Development)?;
    let found = config.check_files();
    let mut out = std::io::stdout().lock();
    for warning in &found.warnings {
        writeln!(out, "warning: {warning}")?;
    }
    if found.is_running {
        writeln!(
            out,
            "the node is running, so its root key was not checked against its data"
        )?;
    }
    anyhow::ensure!(found.problems.is_empty(), "{}", found.problems.join("\n"));
    Ok(())
}

fn run_restore(arguments: &Restore) -> anyhow::Result<()> {
    let config = load(&arguments.config)?;
    memory::protect(config.mode)?;
    let listens = config.raft.listen;
    let address = match &arguments.raft_address {
        Some(address) => address.clone(),
        None if listens.ip().is_unspecified() => {
            anyhow::bail!(
                "raft.listen is {listens}, which other nodes cannot connect to: pass --raft-address HOST:PORT"
            )
        }
        None => listens.to_string(),
    };
    let now = Clock::new(&config.data_dir).own();
    let source = match (&arguments.source.from, &arguments.source.from_survivor) {
        (Some(file), _) => Source::Backup(file.clone()),
        (None, Some(folder)) => Source::Survivor(folder.clone()),
        (None, None) => anyhow::bail!("--from or --from-survivor is required"),
    };
    let restoring = backup::restore(&config, &source, &address, now);
    let restored = runtime()?.block_on(restoring).context("nothing was restored")?;
    let mut out = std::io::stdout().lock();
    let Restored {
        as_of,
        keys,
        node_id,
        has_peers,
        access_warning,
        audit_trails,
    } = restored;
    writeln!(out, "{audit_trails}")?;
    let as_of = jiff::Timestamp::from_millisecond(i64::try_from(as_of.0)?)?;
    writeln!(
        out,
        "Restored {} as of {as_of}, with {}. It is fenced, so it does not use its keys yet.\nStart this node with \
         `kmsd run`, and add the other nodes with `kmsctl region add-node`, using ids from {} up. Then run:",
        config.region,
        kms_text::count(keys, "key"),
        node_id + 1
    )?;
    let region = &config.region;
    match has_peers {
        false => writeln!(out, "  kmsctl --context {region} region unfence")?,
        true => writeln!(
            out,
            "  kmsctl --context OTHER region pair --with {region} --mutual    # in every other region\n  kmsctl \
             --context OTHER disaster readmit {region}    # in one of them\nIf all regions were restored, run \
             `kmsctl council refound` in one region instead of `disaster readmit`."
        )?,
    }
    writeln!(out, "\n{access_warning}")?;
    Ok(())
}

fn verify_backup(config: &Config, file: &std::path::Path) -> anyhow::Result<()> {
    memory::protect(config.mode)?;
    let keyring = Keyring::new(seal::load(config)?)?;
    let contents = backup::read(file, &config.cluster, &config.region, &keyring)?;
    let mut out = std::io::stdout().lock();
    writeln!(
        out,
        "{} is intact: decrypted {} and {}",
        file.display(),
        kms_text::count(contents.state.key_count(), "key"),
        kms_text::count(contents.state.access_key_count(), "access key")
    )?;
    Ok(())
}

/// Runs a node. Memory is locked before any secret is loaded.
fn run(config: Config) -> anyhow::Result<()> {
    logging::start(&config.log)?;
    let outcome = memory::protect(config.mode)
        .map_err(node::NodeError::from)
        .and_then(|()| run_protected(config));
    if let Err(error) = &outcome {
        tracing::error!(%error, "the node is exiting");
    }
    logging::flush();
    outcome.context("the node failed")
}

fn run_protected(config: Config) -> Result<(), node::NodeError> {
    let runtime = runtime().map_err(|source| node::NodeError::Process {
        what: "starting threads",
        source,
    })?;
    runtime.block_on(node::run(config))
}

/// Builds a runtime that runs tasks in the order in which they were woken. With tokio's LIFO slot, a
/// connection would run as soon as one of its calls completes instead of batching several, which costs a busy
/// node a few per cent of its throughput.
fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.enable_all().thread_name("kmsd");
    #[cfg(tokio_unstable)]
    builder.disable_lifo_slot();
    builder.build()
}

fn seal_init(init: &SealInit) -> anyhow::Result<()> {
    match (&init.place.config, &init.place.out) {
        (Some(config), _) => {
            let config = load(config)?;
            memory::protect(config.mode)?;
            seal::init(&config)?;
        }
        (None, Some(out)) => {
            let mode = match init.development {
                true => Mode::Development,
                false => Mode::Production,
            };
            memory::protect(Mode::Development)?;
            seal::init_file(out, mode)?;
        }
        (None, None) => anyhow::bail!("--config or --out is required"),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;

    #[test]
    fn error_chain_prints_each_cause_once() {
        let refused = || io::Error::from(io::ErrorKind::AddrInUse);
        let error = node::NodeError::Listen {
            listener: "client",
            address: ([127, 0, 0, 1], 7101).into(),
            source: refused(),
        };
        let message = format_error_chain(&anyhow::Error::from(error).context("the node failed"));
        let expected = "the node failed: client: cannot listen on 127.0.0.1:7101: address in use";
        assert_eq!(message, expected);
        // A cause that the outer message does not include is appended.
        let silent = anyhow::Error::from(refused()).context("no log");
        assert_eq!(format_error_chain(&silent), "no log: address in use");
    }
}
