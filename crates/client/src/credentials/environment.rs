//! Finds the credentials of the person who runs `kmsctl`. Nodes read only the files that their configuration
//! names, and never run a program for credentials.
//!
//! The sources are tried in the order of the AWS CLI. One that only the AWS CLI can use is an error, because any later
//! source would be another identity. `tests/interop/profile_choice.py` compares the result with botocore's.

use super::process::{self, Unattended};
use super::profiles::{Profile, ProfilesFile};
use crate::{Error, Result};
use aws_credential_types::Credentials;
use kms_text::{secret_file, shell_word};
use std::path::{Path, PathBuf};
use std::time::Duration;
use zeroize::Zeroizing;

/// The settings of roles and of single sign-on, which take precedence over every access key in a file.
const BEFORE_STORED_KEYS: [&str; 4] = [
    "role_arn",
    "web_identity_token_file",
    "sso_account_id",
    "sso_role_name",
];

/// The settings that show a profile without any credentials to be meant for single sign-on.
const SIGN_ON: [&str; 2] = ["sso_session", "sso_start_url"];

const KEY_ID: &str = "aws_access_key_id";

/// Finds an access key as the AWS CLI does: in the variables, or else in a profile, which may name a
/// `credential_process`. Call it again to renew credentials that have an expiry.
///
/// # Errors
/// If the variables are incomplete, the profile is unusable or needs the AWS CLI, or its program fails.
pub fn aws_credentials_from_environment() -> Result<Credentials> {
    find_credentials(None)
}

/// Like [`aws_credentials_from_environment`], for a process without a user. A `credential_process` cannot prompt, and
/// is killed after `limit`. If its last credentials `were_rejected`, it runs again even though they have not expired.
///
/// # Errors
/// As [`aws_credentials_from_environment`].
pub fn aws_credentials_unattended(limit: Duration, were_rejected: bool) -> Result<Credentials> {
    find_credentials(Some(Unattended { limit, were_rejected }))
}

fn find_credentials(unattended: Option<Unattended>) -> Result<Credentials> {
    match (filled("AWS_ACCESS_KEY_ID"), filled("AWS_SECRET_ACCESS_KEY")) {
        (Some(id), Some(secret)) => {
            let token = filled("AWS_SECURITY_TOKEN").or_else(|| filled("AWS_SESSION_TOKEN"));
            Ok(Credentials::from_keys(id, secret, token))
        }
        (None, None) => from_profile(&profile_name()?, unattended),
        _ => Err(Error::Invalid(
            "set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither".to_owned(),
        )),
    }
}

fn profile_name() -> Result<String> {
    match (variable("AWS_PROFILE"), variable("AWS_DEFAULT_PROFILE")) {
        // AWS's tools do not agree on which of the two wins.
        (Some(one), Some(other)) if one != other => Err(Error::Invalid(
            "AWS_PROFILE and AWS_DEFAULT_PROFILE differ; unset one of them".to_owned(),
        )),
        (one, other) => Ok(one.or(other).unwrap_or_else(|| "default".to_owned())),
    }
}

fn from_profile(profile: &str, unattended: Option<Unattended>) -> Result<Credentials> {
    if filled("AWS_WEB_IDENTITY_TOKEN_FILE").is_some() {
        return Err(Error::Invalid(
            "AWS_WEB_IDENTITY_TOKEN_FILE selects a role, which needs the AWS CLI. Unset it, or run \
             `eval \"$(aws configure export-credentials --format env)\"` first"
                .to_owned(),
        ));
    }

    let credentials_path = file_path("AWS_SHARED_CREDENTIALS_FILE", "credentials")?;
    let config_path = file_path("AWS_CONFIG_FILE", "config")?;
    let (credentials_file, config_file) = (read(&credentials_path)?, read(&config_path)?);
    let in_credentials = credentials_file.in_credentials(profile);
    let in_config = config_file.in_configuration(profile);

    let find = |name: &str| in_credentials.get(name).or(in_config.get(name));
    let refuse_any_of = |names: &[&str]| match names.iter().find(|name| find(name).is_some()) {
        Some(name) => Err(needs_aws_cli(profile, name)),
        None => Ok(()),
    };

    refuse_any_of(&BEFORE_STORED_KEYS)?;
    if in_credentials.get(KEY_ID).is_some() {
        return stored_key(&credentials_path, profile, in_credentials);
    }

    refuse_any_of(&["login_session"])?;
    if let Some(command) = find("credential_process") {
        // The shell would take each continued line for another command.
        return process::credentials(&command.replace('\n', " "), unattended).map_err(|problem| {
            Error::File(format!(
                "the credential_process of the profile {profile:?} {problem}"
            ))
        });
    }
    if in_config.get(KEY_ID).is_some() {
        return stored_key(&config_path, profile, in_config);
    }

    refuse_any_of(&SIGN_ON)?;
    Err(Error::File(format!(
        "the profile {profile:?} has no credential_process and no {KEY_ID} in {} or {}",
        credentials_path.display(),
        config_path.display()
    )))
}

fn needs_aws_cli(profile: &str, setting: &str) -> Error {
    Error::File(format!(
        "the profile {profile:?} has {setting}, which needs the AWS CLI. Use another profile with the setting \
         `credential_process = aws configure export-credentials --profile {}`",
        shell_word(profile)
    ))
}

/// Returns the access key in `settings`, provided that their file is private.
fn stored_key(path: &Path, profile: &str, settings: Profile<'_>) -> Result<Credentials> {
    secret_file::read_private("credentials file", path).map_err(|error| Error::File(error.to_string()))?;

    let invalid =
        |problem: String| Error::File(format!("the profile {profile:?} in {} {problem}", path.display()));
    let get = |name: &str| {
        let value = settings.get(name).unwrap_or_default();
        if value.contains(|character: char| !character.is_ascii_graphic() || "\"'".contains(character)) {
            return Err(invalid(format!(
                "has quotes, a comment or a second line in {name}, which the AWS CLI takes as part of the value"
            )));
        }
        Ok((!value.is_empty()).then(|| value.to_owned()))
    };
    let require = |name: &str| get(name)?.ok_or_else(|| invalid(format!("has no {name}")));

    let token_name = match settings.get("aws_security_token") {
        Some(_) => "aws_security_token",
        None => "aws_session_token",
    };
    Ok(Credentials::from_keys(
        require(KEY_ID)?,
        require("aws_secret_access_key")?,
        get(token_name)?,
    ))
}

/// Returns a variable, even if it is empty. An empty name of a profile or a file does not select the default.
fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
}

fn filled(name: &str) -> Option<String> {
    variable(name).filter(|value| !value.is_empty())
}

/// Returns the path in a variable, or else that of the file in `~/.aws`. It starts with `~` only if the user has no
/// home folder, and so no such file.
fn file_path(variable_name: &str, file_name: &str) -> Result<PathBuf> {
    let Some(path) = variable(variable_name) else {
        let home = std::env::home_dir().unwrap_or_else(|| "~".into());
        return Ok(home.join(".aws").join(file_name));
    };
    match path.strip_prefix("~/").zip(std::env::home_dir()) {
        Some((rest, home)) if !rest.contains('$') => Ok(home.join(rest.trim_start_matches('/'))),
        // The AWS CLI expands these, and might find a role in the file.
        _ if path.starts_with('~') || path.contains('$') => Err(Error::Invalid(format!(
            "cannot expand {path:?}; set {variable_name} to a path without ~ and $"
        ))),
        _ => Ok(path.into()),
    }
}

/// Reads a file. As in the AWS CLI, anything but a regular file counts as empty.
fn read(path: &Path) -> Result<ProfilesFile> {
    if path.starts_with("~") || !path.is_file() {
        return Ok(ProfilesFile::default());
    }
    kms_text::read(path)
        .map_err(|error| error.to_string())
        .and_then(|text| ProfilesFile::parse(&Zeroizing::new(text)))
        .map_err(|problem| Error::File(format!("cannot read {}: {problem}", path.display())))
}
