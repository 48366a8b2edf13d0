//! `kmsd`, the server binary: runs one node, and has the offline commands for root keys and restores.

#[path = "kmsd/dev.rs"]
mod dev;
#[path = "kmsd/hsm.rs"]
mod hsm;
#[path = "kmsd/hsm_worker.rs"]
mod hsm_worker;
#[path = "kmsd/install_dev_key.rs"]
mod install_dev_key;
#[path = "kmsd/replay.rs"]
mod replay;
#[path = "kmsd/restore.rs"]
mod restore;
#[path = "kmsd/seal.rs"]
mod seal;

use anyhow::Context;
use clap::{CommandFactory, Parser, Subcommand};
use kms_platform::config::{Config, Memory, Mode};
use kms_platform::{logging, memory};
use kms_server::node;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::mpsc;
use std::time::Duration;

/// How long the exiting process waits for a blocked standard error.
const STDERR_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a node that has shut down waits for work that grows with its state, such as a snapshot or freeing memory.
/// Nothing durable depends on that work.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Parser)]
#[command(name = "kmsd", version = kms_version::DESCRIPTION)]
#[command(about = "The Concord KMS server: runs one node")]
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
    /// Manage the HSMs of custom key stores
    Hsm {
        #[command(subcommand)]
        command: hsm::HsmCommand,
    },
    /// Load one PKCS#11 module on behalf of another kmsd
    #[command(hide = true)]
    HsmWorker(hsm_worker::HsmWorker),
    /// Validate a configuration file
    CheckConfig {
        /// The configuration file
        #[arg(long)]
        config: PathBuf,
        /// Also check its certificates, seals and data folder. Run this on the node, as the node's user
        #[arg(long)]
        files: bool,
    },
    /// Restore a region into one node's empty data folder, from a backup or from a surviving node's disk
    ///
    /// Run `kmsctl recover` afterwards. See docs/operations/recovery-steps.md.
    Restore(restore::Restore),
    /// Verify a backup by decrypting every key in it with the region's root key
    VerifyBackup(restore::VerifyBackup),
    /// List the region's backups in the configured folder or bucket, oldest first
    ListBackups(restore::ListBackups),
    /// Write the manual pages into an existing folder
    ManPages {
        /// The folder, such as /usr/local/share/man/man1
        folder: PathBuf,
    },
    /// Create a region's root key and seals, or import them
    Seal {
        #[command(subcommand)]
        command: seal::SealCommand,
    },
}

fn main() -> ExitCode {
    memory::raise_lock_capability();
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
        Command::Hsm { command } => command.run(),
        Command::HsmWorker(worker) => worker.run(),
        Command::InstallDevKey(install) => install.run(),
        Command::Restore(restore) => restore.run(),
        Command::VerifyBackup(verify) => verify.run(),
        Command::ListBackups(list) => list.run(),
        Command::ManPages { folder } => {
            clap_mangen::generate_to(Arguments::command(), folder).context("cannot write the manual pages")
        }
        Command::CheckConfig { config, files } => check_config(&load(&config)?, files),
        Command::Seal { command } => command.run(),
    }
}

/// Shuts this process down when standard input closes, which detects that the parent process has died.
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

fn check_config(config: &Config, with_files: bool) -> anyhow::Result<()> {
    let checked = if with_files {
        check_files(config)?;
        "the configuration and its files are"
    } else {
        "the configuration is"
    };
    writeln!(std::io::stdout(), "OK: {checked} valid")?;
    Ok(())
}

fn check_files(config: &Config) -> anyhow::Result<()> {
    memory::protect(Mode::Development, Memory::Locked)?;
    let found = node::check(config);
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

/// Runs a node. Memory is locked before any secret is loaded.
fn run(config: Config) -> anyhow::Result<()> {
    logging::start(&config.log)?;
    let outcome = memory::protect(config.mode, config.memory)
        .map_err(node::NodeError::from)
        .and_then(|()| run_protected(config));
    if let Err(error) = &outcome {
        tracing::error!(%error, "the node is exiting");
    }
    logging::flush();
    match outcome.context("the node failed")? {
        node::Ending::Stopped => Ok(()),
        node::Ending::Rebuilt => Err(restart()).context("the node has new data, but cannot restart itself"),
    }
}

/// Runs the same command again in this process, so that whatever supervises it needs to do nothing. Returns only if
/// that fails.
fn restart() -> std::io::Error {
    match std::env::current_exe() {
        Ok(program) => std::process::Command::new(program)
            .args(std::env::args_os().skip(1))
            .exec(),
        Err(error) => error,
    }
}

fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name("kmsd")
        .build()
}

fn run_protected(config: Config) -> Result<node::Ending, node::NodeError> {
    let runtime = runtime().map_err(|source| node::NodeError::Process {
        what: "starting threads",
        source,
    })?;
    let outcome = runtime.block_on(node::run(config));
    runtime.shutdown_timeout(EXIT_TIMEOUT);
    outcome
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
