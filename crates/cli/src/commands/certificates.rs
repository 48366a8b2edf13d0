//! `kmsctl certificates`. Only `list` uses `kmsctl.toml`. The other commands work from the topology and the CAs.

mod created_keys;
mod list;
mod renew;
mod revoke;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use kms_setup::signer::Signer;
use kms_setup::topology::Topology;
use serde_json::{Value, json};

use crate::failure::{Failure, usage};
use crate::input::check_out;
use crate::options::Options;
use crate::output::{self, Format};
use crate::session::{Session, block_on};

/// The subcommands of `kmsctl certificates`.
#[derive(Debug, Subcommand)]
pub(crate) enum CertificatesCommand {
    /// Show when the certificates of all nodes, their CAs and your own expire
    List(list::List),
    /// Renew the certificates that are due, and install them on the running nodes
    Renew(renew::Renew),
    /// Issue a personal certificate for a key that stays with its owner
    Issue(Issue),
    /// Revoke the certificates of people, nodes or KMIP clients on all running nodes
    Revoke(revoke::Revoke),
}

impl CertificatesCommand {
    /// Runs the command. It must not be called from within an async runtime.
    pub(crate) fn run(&self, options: &Options) -> Result<(), Failure> {
        match self {
            Self::List(list) => block_on(list.run(&Session::open(options.clone(), output::print_stderr)?)),
            _ if options.has_target() => Err(usage(
                "this command works from the topology, so it takes no --context or --endpoint",
            )),
            Self::Renew(renew) => block_on(renew.run(options)),
            Self::Issue(issue) => issue
                .files
                .with_signer(|signer| issue.run(signer, options.output)),
            Self::Revoke(revoke) => revoke
                .files
                .with_signer(|signer| block_on(revoke.run(signer, options))),
        }
    }
}

#[derive(Args, Debug)]
struct SetupFiles {
    /// Topology file (TOML)
    #[arg(value_name = "TOPOLOGY")]
    plan: PathBuf,
    /// Output folder of `kmsctl setup`
    #[arg(long, value_name = "FOLDER")]
    out: PathBuf,
    /// Folder of the certificate authorities [default: OUT/authorities]
    #[arg(long, value_name = "FOLDER")]
    authorities: Option<PathBuf>,
}

impl SetupFiles {
    fn with_signer(&self, run: impl FnOnce(&Signer<'_>) -> Result<(), Failure>) -> Result<(), Failure> {
        check_out(&self.out)?;
        let topology = Topology::read(&self.plan).map_err(usage)?;
        let authorities = self
            .authorities
            .clone()
            .unwrap_or_else(|| self.out.join("authorities"));
        run(&Signer {
            topology: &topology,
            authorities: &authorities,
            keeps_copies: true,
        })
    }
}

/// Arguments of `kmsctl certificates issue`.
#[derive(Args, Debug)]
pub(crate) struct Issue {
    #[command(flatten)]
    files: SetupFiles,
    /// A person in the topology: NAME for the certificate of their role, or caller/NAME
    holder: String,
    /// Certificate signing request (PEM); only its public key is used
    #[arg(long, value_name = "FILE")]
    csr: PathBuf,
}

impl Issue {
    fn run(&self, signer: &Signer<'_>, format: Format) -> Result<(), Failure> {
        let profiles = signer.topology.personal_profiles();
        let names: Vec<String> = profiles
            .iter()
            .map(|profile| format!("{}/{}", profile.kind, profile.holder))
            .collect();
        let found = profiles
            .iter()
            .zip(&names)
            .find(|(profile, name)| profile.holder == self.holder || **name == self.holder);
        let Some((profile, _)) = found else {
            return Err(usage(format!(
                "the topology has no certificate for {}, only for: {}",
                self.holder,
                names.join(", ")
            )));
        };
        let issued = signer.issue(profile, &self.csr, &self.files.out).map_err(usage)?;
        let path = profile.files(&self.files.out).certificate.display().to_string();
        let mut value = row(&profile.holder, profile.kind, issued.expires_at_s);
        value["File"] = json!(path);
        output::print(format, &value, || {
            format!(
                "Issued {path} for {}.\nIts owner keeps the private key beside it, as {}-key.pem. For a new \
                 person, `kmsctl setup` writes the other files of that folder.",
                issued.uri, profile.kind
            )
        })
    }
}

fn seconds_until(time_s: i64) -> i64 {
    time_s.saturating_sub(jiff::Timestamp::now().as_second())
}

/// Returns the members that describe a certificate in the output of every command.
fn row(holder: &str, kind: &str, expires_at_s: i64) -> Value {
    json!({
        "Holder": holder,
        "Kind": kind,
        "ExpiresAt": crate::json::time(expires_at_s, 0),
        "DaysLeft": seconds_until(expires_at_s).div_euclid(86_400),
    })
}

/// Explains why the certificates of `holder` could not be read or renewed.
fn explain(holder: &str, failure: &Failure) -> String {
    let text = failure.to_string();
    match failure {
        _ if crate::connection::expiry_in_error(&text).is_some() => {
            format!("{holder}: its admin certificate has expired. See docs/runbooks/expired-certificates.md")
        }
        Failure::Unreachable { .. }
            if text.contains("CertificateExpired") && text.contains("(temporary)") =>
        {
            format!("{holder}: its clock differs from this machine's by more than 15 minutes")
        }
        Failure::Unreachable { attempts, .. } => format!("{holder}: {}", attempts.concat().trim()),
        _ => format!("{holder}: {text}"),
    }
}

/// Fails if the command has missed any certificates, so that a scheduler notices.
fn finish(verb: &str, errors: &[String]) -> Result<(), Failure> {
    if errors.is_empty() {
        return Ok(());
    }
    Err(Failure::PartlyDone(format!(
        "cannot {verb} all certificates:\n  {}",
        errors.join("\n  ")
    )))
}
