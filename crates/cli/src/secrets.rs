//! Reads shares and passphrases from files or prompts, and hands new shares to the operator.

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use kms_proto::admin::v1::SealSecret;
use kms_seal::{Passphrase, SealError, Share, check_shares, input};
use kms_text::count;

use crate::failure::Failure;
use crate::output;
use crate::sites::seals::Node;

/// The source of the secret of a shamir or passphrase seal. Without an option, kmsctl prompts for it.
#[derive(Args, Debug)]
pub(crate) struct SecretArgs {
    /// File with one or more shares, or - for standard input; repeat for each file [default: prompt]
    #[arg(long = "share-file", value_name = "FILE", conflicts_with = "passphrase_file")]
    share_files: Vec<PathBuf>,
    /// File with the passphrase, or - for standard input [default: prompt]
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

impl SecretArgs {
    /// Returns the provider whose secret the options name, if they name one.
    pub(crate) fn provider(&self) -> Option<&'static str> {
        match (self.share_files.is_empty(), &self.passphrase_file) {
            (false, _) => Some("shamir"),
            (true, Some(_)) => Some("passphrase"),
            (true, None) => None,
        }
    }

    /// Reads the secret that the options name, or else prompts for that of `provider`.
    pub(crate) fn read(&self, provider: &str) -> Result<SealSecret, Failure> {
        match self.provider().unwrap_or(provider) {
            "shamir" => read_shares(&self.share_files),
            _ => Ok(of_passphrase(
                &input::read_passphrase(self.passphrase_file.as_deref()).map_err(unusable)?,
            )),
        }
    }
}

/// Reads the secret in these files, if any are given. It never prompts.
pub(crate) fn read_given(
    share_files: &[PathBuf],
    passphrase_file: Option<&Path>,
) -> Result<Option<SealSecret>, Failure> {
    let given = SecretArgs {
        share_files: share_files.to_vec(),
        passphrase_file: passphrase_file.map(Path::to_owned),
    };
    given.provider().map(|provider| given.read(provider)).transpose()
}

/// Reads a complete set of shares from `files`, or from a prompt if there are none.
pub(crate) fn read_shares(files: &[PathBuf]) -> Result<SealSecret, Failure> {
    let shares = input::read_shares(files).map_err(unusable)?;
    // A typing error found here does not count against the nodes' limit on wrong guesses.
    check_shares(&shares).map_err(unusable)?;
    Ok(SealSecret {
        shares: shares.iter().map(|share| share.to_text().to_string()).collect(),
        passphrase: None,
    })
}

pub(crate) fn of_passphrase(passphrase: &Passphrase) -> SealSecret {
    SealSecret {
        shares: Vec::new(),
        passphrase: Some(passphrase.expose().to_owned()),
    }
}

/// Converts an error in local input. Nothing was sent.
pub(crate) fn unusable(error: SealError) -> Failure {
    Failure::Usage(error.to_string())
}

/// Writes each share durably to a file of its own in the folder `out`, and returns the files. If `out` is `-`,
/// it prints the shares instead, and returns no files.
pub(crate) fn deliver_shares(shares: &[Share], out: &Path, node: &Node) -> Result<Vec<PathBuf>, Failure> {
    let cluster = &node.status.cluster;
    let region = &node.status.region;
    // The name of the region becomes part of a path.
    if !region
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    {
        return Err(Failure::Incomplete("valid region name"));
    }
    if out == Path::new("-") {
        // Unlike `output`, this treats a closed pipe as an error, because the shares would be lost.
        let mut stdout = io::stdout().lock();
        for share in shares {
            let document = share.to_document(cluster, region);
            let written = writeln!(stdout, "{}", kms_text::escape_for_terminal(&document))
                .and_then(|()| stdout.flush());
            written.map_err(Failure::local("cannot print the shares, so no seal was added"))?;
        }
        return Ok(Vec::new());
    }
    let files = input::write_shares(shares, out, cluster, region).map_err(|error| Failure::Local {
        doing: "cannot save the shares, so no seal was added".to_owned(),
        source: io::Error::other(error),
    })?;
    output::print_stderr(&format!(
        "Wrote {} to {}. Give each to a different person. Delete the files only after the holders' copies \
         have been tested.",
        count(files.len(), "share"),
        out.display()
    ));
    Ok(files)
}

/// How much of a root key file is read. A valid one is much shorter.
const KEY_FILE_BYTES_MAX: u64 = 16 << 10;

/// Reads a copy of a root key file.
pub(crate) fn read_key_file(path: &Path) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let read =
        std::fs::File::open(path).and_then(|file| file.take(KEY_FILE_BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(Failure::local(format!("cannot read {}", path.display())))?;
    Ok(bytes)
}
