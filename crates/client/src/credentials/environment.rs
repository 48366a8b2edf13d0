//! Finds the credentials of the person who runs `kmsctl`. Nodes read only the files that their configuration
//! names, and never run a program for credentials.

use super::{process, read_aws_credentials, settings, values};
use crate::{Error, Result};
use aws_credential_types::Credentials;
use kms_text::shell_word;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// The settings of profiles whose credentials only the AWS CLI and SDKs can obtain.
const NEEDS_AWS_CLI: [&str; 4] = ["role_arn", "sso_session", "sso_start_url", "login_session"];

/// Finds an access key as the AWS CLI does: in the variables, or else in a profile, which may name a
/// `credential_process`. Call it again to renew credentials that have an expiry.
///
/// # Errors
/// If the variables are incomplete, the profile is unusable, or its program fails.
pub fn aws_credentials_from_environment() -> Result<Credentials> {
    match (variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY")) {
        (Some(id), Some(secret)) => Ok(Credentials::from_keys(id, secret, variable("AWS_SESSION_TOKEN"))),
        (None, None) => from_profile(variable("AWS_PROFILE").as_deref().unwrap_or("default")),
        _ => Err(Error::Invalid(
            "set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither".to_owned(),
        )),
    }
}

fn from_profile(profile: &str) -> Result<Credentials> {
    let credentials_path = file_path("AWS_SHARED_CREDENTIALS_FILE", "credentials");
    let no_stored_key = match read_aws_credentials(&credentials_path, Some(profile)) {
        Ok(credentials) => return Ok(credentials),
        Err(error) => error,
    };

    let credentials_file = read_if_present(&credentials_path)?;
    if setting(&credentials_file, profile, "aws_access_key_id").is_some() {
        return Err(no_stored_key);
    }

    let config_path = file_path("AWS_CONFIG_FILE", "config");
    let config_file = read_if_present(&config_path)?;
    let find =
        |name: &str| setting(&credentials_file, profile, name).or(setting(&config_file, profile, name));

    // Beside a role, the program supplies the credentials that assume it, which belong to another identity.
    if let Some(command) = find("credential_process")
        && find("role_arn").is_none()
    {
        return process::credentials(command).map_err(|problem| {
            Error::File(format!(
                "the credential_process of the profile {profile:?} {problem}"
            ))
        });
    }

    if let Some(name) = NEEDS_AWS_CLI.into_iter().find(|name| find(name).is_some()) {
        return Err(Error::File(format!(
            "the profile {profile:?} has {name}, which needs the AWS CLI. Use another profile with the setting \
             `credential_process = aws configure export-credentials --profile {}`",
            shell_word(profile)
        )));
    }

    if find("aws_access_key_id").is_some() {
        return read_aws_credentials(&config_path, Some(profile));
    }
    Err(Error::File(format!(
        "{no_stored_key}, and {} has no credential_process in the profile {profile:?}",
        config_path.display()
    )))
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns the path in a variable, or else that of the file in `~/.aws`.
fn file_path(variable_name: &str, file_name: &str) -> PathBuf {
    let in_home = || format!("{}/.aws/{file_name}", variable("HOME").unwrap_or_default());
    variable(variable_name).unwrap_or_else(in_home).into()
}

/// Reads a file, which counts as empty if it does not exist.
fn read_if_present(path: &Path) -> Result<Zeroizing<String>> {
    match kms_text::read(path) {
        Ok(text) => Ok(Zeroizing::new(text)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Zeroizing::default()),
        Err(error) => Err(Error::File(format!("cannot read {}: {error}", path.display()))),
    }
}

fn setting<'a>(file: &'a str, profile: &str, name: &str) -> Option<&'a str> {
    let settings = settings(file);
    values(&settings, profile, name).find(|value| !value.is_empty())
}
