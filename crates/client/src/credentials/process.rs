//! Runs a profile's `credential_process`, and keeps its credentials in memory until they are about to expire.
//!
//! Errors quote neither the command nor its output, because both may contain secrets.

use crate::locked;
use aws_credential_types::Credentials;
use kms_text::secret_file::read_secret;
use serde::Deserialize;
use std::io::IsTerminal;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::{Duration, SystemTime};
use zeroize::Zeroizing;

/// How long before their expiry credentials are renewed, so that they outlast the call that they sign.
const RENEW_BEFORE: Duration = Duration::from_secs(60);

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

/// Returns the credentials of `command`, or a phrase that says what the program has done wrong.
pub(super) fn credentials(command: &str) -> Result<Credentials, String> {
    let mut latest = locked(&LATEST);
    if let Some((known, credentials)) = &*latest
        && known == command
        && is_valid_at(credentials, SystemTime::now() + RENEW_BEFORE)
    {
        return Ok(credentials.clone());
    }

    let credentials = parse(&run(command)?)?;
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
    let mut child = Command::new("/bin/sh")
        .args(["-c", command])
        .stdin(input)
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| format!("cannot start: {error}"))?;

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
