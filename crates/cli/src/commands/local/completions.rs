//! `kmsctl completions`: prints a shell's completion script.

use clap::{Args, CommandFactory};
use clap_complete::Shell;

use crate::arguments::Arguments;
use crate::failure::Failure;
use crate::output;

/// Arguments of `kmsctl completions`.
#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  source <(kmsctl completions bash)")]
pub(crate) struct Completions {
    /// Shell to generate the script for
    shell: Shell,
}

impl Completions {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut Arguments::command(), "kmsctl", &mut script);
        output::print_bytes(&script)
    }
}
