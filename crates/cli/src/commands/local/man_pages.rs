//! `kmsctl man-pages`: writes a manual page for each command.

use std::path::PathBuf;

use clap::{Args, CommandFactory};

use crate::arguments::Arguments;
use crate::failure::Failure;

/// Arguments of `kmsctl man-pages`.
#[derive(Args, Debug)]
pub(crate) struct ManPages {
    /// Existing directory for the pages, such as /usr/local/share/man/man1
    #[arg(value_name = "DIRECTORY")]
    folder: PathBuf,
}

impl ManPages {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        clap_mangen::generate_to(Arguments::command(), &self.folder).map_err(Failure::local(format!(
            "cannot write manual pages to {}",
            self.folder.display()
        )))
    }
}
