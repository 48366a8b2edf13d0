//! Runs a profile's `credential_process`, and keeps its credentials in memory until they are about to expire.
//!
//! Errors quote neither the command nor its output, because both may contain secrets.

use crate::locked;
use aws_credential_types::Credentials;
use kms_text::secret_file::read_secret;
use rustix::process::{Pid, Signal, kill_process_group};
use serde::Deserialize;
use std::io::IsTerminal;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, mpsc};
use std::time::{Duration, SystemTime};
use zeroize::Zeroizing;

/// How long before their expiry credentials are renewed, so that they outlast the call that they sign.
const RENEW_BEFORE: Duration = Duration::from_secs(60);

const SHELL: &str = "/bin/sh";

/// The latest command and its credentials. The program may be slow, or ask its user to sign in.
static LATEST: Mutex<Option<(String, Credentials)>> = Mutex::new(None);

/// What the program prints.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Output {
    version: u32,
    access_key_id: String,
    secret_access_key: String,
    session_token: Option<String>,
    expiration: Option<String>,
}

/// How to run the program for a process that has no user.
#[derive(Clone, Copy)]
pub(super) struct Unattended {
    pub(super) limit: Duration,
    pub(super) were_rejected: bool,
}

/// Whether credentials expire so soon that they should be renewed.
pub fn aws_credentials_are_due(credentials: &Credentials) -> bool {
    !is_valid_at(credentials, SystemTime::now() + RENEW_BEFORE)
}

/// Returns the credentials of `command`, or a phrase that says what the program has done wrong.
pub(super) fn credentials(command: &str, unattended: Option<Unattended>) -> Result<Credentials, String> {
    let mut latest = locked(&LATEST);
    if let Some((known, credentials)) = &*latest
        && known == command
        && !aws_credentials_are_due(credentials)
        && !unattended.is_some_and(|run| run.were_rejected)
    {
        return Ok(credentials.clone());
    }

    let output = match unattended {
        Some(run) => run_within(command, run.limit)?,
        None => run(command)?,
    };
    let credentials = parse(&output)?;
    if !is_valid_at(&credentials, SystemTime::now()) {
        return Err("returned credentials that have expired; sign in again".to_owned());
    }

    *latest = Some((command.to_owned(), credentials.clone()));
    Ok(credentials)
}

fn is_valid_at(credentials: &Credentials, time: SystemTime) -> bool {
    credentials.expiry().is_none_or(|expiry| expiry > time)
}

/// Runs the command, and returns its standard output. It has no time limit, because it may wait for its user.
fn run(command: &str) -> Result<Zeroizing<Vec<u8>>, String> {
    // The program may prompt at a terminal, but must not consume data that is piped to this process.
    let input = if std::io::stdin().is_terminal() {
        Stdio::inherit()
    } else {
        Stdio::null()
    };
    output_of(start(command, Command::new(SHELL).stdin(input))?)
}

/// Like [`run`], but kills the program and its children after `limit`.
fn run_within(command: &str, limit: Duration) -> Result<Zeroizing<Vec<u8>>, String> {
    let child = start(command, Command::new(SHELL).stdin(Stdio::null()).process_group(0))?;
    let group = Pid::from_child(&child);

    let (sender, receiver) = mpsc::channel();
    let reader = std::thread::Builder::new().spawn(move || drop(sender.send(output_of(child))));
    let finished = reader
        .map_err(|error| format!("cannot be awaited: {error}"))
        .and_then(|_| {
            receiver
                .recv_timeout(limit)
                .map_err(|_| format!("was killed after {limit:?}"))
        });
    if finished.is_err() {
        // This fails only if the program has just ended.
        let _ = kill_process_group(group, Signal::KILL);
    }
    finished?
}

fn start(command: &str, shell: &mut Command) -> Result<Child, String> {
    let child = shell.args(["-c", command]).stdout(Stdio::piped()).spawn();
    child.map_err(|error| format!("cannot start: {error}"))
}

fn output_of(mut child: Child) -> Result<Zeroizing<Vec<u8>>, String> {
    // Reading closes the pipe, which also ends a program that prints too much.
    let output = child.stdout.take().map(read_secret).transpose();
    let status = child
        .wait()
        .map_err(|error| format!("cannot be awaited: {error}"))?;

    let output = output.map_err(|error| format!("printed unusable output: {error}"))?;
    if !status.success() {
        return Err(format!("failed ({status})"));
    }
    Ok(output.unwrap_or_default())
}

fn parse(output: &[u8]) -> Result<Credentials, String> {
    let output: Output = serde_json::from_slice(output)
        .map_err(|_| "did not print a JSON object with Version, AccessKeyId and SecretAccessKey")?;
    if output.version != 1 {
        return Err(format!(
            "printed Version {}, but only 1 is supported",
            output.version
        ));
    }

    let expiration = output.expiration.filter(|text| !text.is_empty());
    let expiry = expiration
        .map(|text| text.parse::<jiff::Timestamp>().and_then(SystemTime::try_from))
        .transpose()
        .map_err(|_| "printed an Expiration that is not a time such as 2027-01-31T12:00:00Z")?;

    Ok(Credentials::new(
        output.access_key_id,
        output.secret_access_key,
        output.session_token.filter(|token| !token.is_empty()),
        expiry,
        "credential_process",
    ))
}
