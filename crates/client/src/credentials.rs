//! Credentials in the format of `~/.aws/credentials`. Clients read the file for every call, so another
//! program can keep temporary credentials in it up to date.

use crate::{Error, Result};
use aws_credential_types::Credentials;
use kms_text::secret_file;
use std::path::Path;

/// Reads an access key from a private file in the format of `~/.aws/credentials`. Without a `profile`, it uses
/// the only one, or `default`.
///
/// # Errors
/// If the file cannot be read, is open to other users, or has no such key.
pub fn read_aws_credentials(path: &Path, profile: Option<&str>) -> Result<Credentials> {
    let text = secret_file::read_private_text("credentials file", path)
        .map_err(|error| Error::File(error.to_string()))?;
    parse(&text, profile)
        .map_err(|problem| Error::File(format!("credentials file {} {problem}", path.display())))
}

/// Finds an access key as the AWS CLI does: in the variables, or else in a profile of the credentials file.
///
/// # Errors
/// If the variables are incomplete, or the file has no usable profile.
pub fn aws_credentials_from_environment() -> Result<Credentials> {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    match (variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY")) {
        (Some(id), Some(secret)) => Ok(Credentials::from_keys(id, secret, variable("AWS_SESSION_TOKEN"))),
        (None, None) => {
            let path = variable("AWS_SHARED_CREDENTIALS_FILE")
                .unwrap_or_else(|| variable("HOME").unwrap_or_default() + "/.aws/credentials");
            read_aws_credentials(
                Path::new(&path),
                Some(variable("AWS_PROFILE").as_deref().unwrap_or("default")),
            )
        }
        _ => Err(Error::Invalid(
            "set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither".to_owned(),
        )),
    }
}

/// Parses the file. It also accepts settings without a section, and shell assignments.
fn parse(text: &str, profile: Option<&str>) -> Result<Credentials, String> {
    let mut section = "default";
    let mut settings = Vec::new();
    for line in text.split(['\r', '\n']).map(str::trim) {
        if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            section = name.trim().trim_start_matches("profile ").trim();
        } else if !line.starts_with(['#', ';'])
            && let Some((name, value)) = line.split_once('=')
        {
            // No value contains a space, so what follows one is a comment.
            let value = value.split_whitespace().next().unwrap_or_default();
            settings.push((
                section,
                name.trim_start_matches("export ").trim(),
                value.trim_matches(['"', '\'']),
            ));
        }
    }

    let first = settings.first().map(|(section, ..)| *section);
    let only = first.filter(|first| settings.iter().all(|(section, ..)| section == first));
    let profile = profile.or(only).unwrap_or("default");
    let find = |wanted: &str| {
        let mut candidates = settings.iter().rev().filter(|(section, ..)| *section == profile);
        let found =
            candidates.find(|(_, name, value)| name.eq_ignore_ascii_case(wanted) && !value.is_empty());
        found.map(|(.., value)| *value)
    };
    let require = |name| find(name).ok_or_else(|| format!("has no {name} in the profile {profile:?}"));

    Ok(Credentials::from_keys(
        require("aws_access_key_id")?,
        require("aws_secret_access_key")?,
        find("aws_session_token").map(str::to_owned),
    ))
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn common_layouts_yield_the_same_credentials() {
        for (text, profile) in [
            (
                "[default]\naws_access_key_id = ID\naws_secret_access_key = se/cret=\n",
                None,
            ),
            (
                "[seal]\r\naws_access_key_id=ID # new\r\n; aws_session_token=old\r\naws_secret_access_key=se/cret=",
                None,
            ),
            (
                "export AWS_ACCESS_KEY_ID=\"ID\"\nexport AWS_SECRET_ACCESS_KEY='se/cret='\n",
                None,
            ),
            (
                "[a]\naws_access_key_id = X\n[profile b]\naws_access_key_id = ID\naws_secret_access_key = se/cret=",
                Some("b"),
            ),
        ] {
            let found = parse(text, profile).unwrap();
            let found = (
                found.access_key_id(),
                found.secret_access_key(),
                found.session_token(),
            );
            assert_eq!(found, ("ID", "se/cret=", None), "{text}");
        }
    }

    #[test]
    fn missing_setting_is_named_and_profiles_do_not_mix() {
        let text = "[a]\naws_access_key_id = ID\n[b]\naws_secret_access_key = secret\n";
        let error = |profile| parse(text, profile).unwrap_err();
        assert_eq!(
            error(Some("a")),
            "has no aws_secret_access_key in the profile \"a\""
        );
        assert_eq!(error(None), "has no aws_access_key_id in the profile \"default\"");
    }
}
