//! `kmsd hsm-worker`, the hidden command that loads one PKCS#11 module on behalf of another `kmsd`.

use anyhow::Context;
use clap::Args;
use kms_platform::config::Mode;
use kms_platform::memory;
use nix::sys::signal::{SigSet, Signal, raise};
use nix::unistd::{dup2_stdin, dup2_stdout};
use std::fs::File;
use std::io::{
    IsTerminal, Write, {self},
};
use std::os::fd::AsFd;

/// The module, the token and the PIN arrive on standard input.
#[derive(Args)]
pub(crate) struct HsmWorker {
    /// Continue even if memory cannot be locked
    #[arg(long)]
    development: bool,
}

impl HsmWorker {
    /// Serves until standard input is closed, which includes the death of the parent.
    pub(crate) fn run(&self) -> anyhow::Result<()> {
        anyhow::ensure!(!io::stdin().is_terminal(), "only kmsd itself runs this command");
        let mode = if self.development {
            Mode::Development
        } else {
            Mode::Production
        };
        memory::protect_worker(mode)?;
        // Without a name, `ps` would show "exe".
        nix::sys::prctl::set_name(c"kmsd-hsm-worker")?;
        // A service manager may signal all of a node's processes, and the node needs its workers to drain.
        SigSet::from_iter([Signal::SIGTERM, Signal::SIGHUP]).thread_block()?;
        let (input, output) = take_standard_streams().context("cannot redirect the standard streams")?;
        if let Err(error) = kms_hsm::worker::serve(input, output) {
            // The process ends either way.
            let _ = writeln!(io::stderr(), "error: {error}");
        }
        // An ordinary exit would run the module's destructors, which can hang or crash while it is in use.
        Ok(raise(Signal::SIGKILL)?)
    }
}

/// Moves standard input and output to other descriptors, so that a module that prints cannot corrupt a frame.
fn take_standard_streams() -> io::Result<(File, File)> {
    let input = io::stdin().as_fd().try_clone_to_owned()?;
    let output = io::stdout().as_fd().try_clone_to_owned()?;
    let null = File::options().read(true).write(true).open("/dev/null")?;
    dup2_stdin(&null)?;
    dup2_stdout(&null)?;
    Ok((input.into(), output.into()))
}
