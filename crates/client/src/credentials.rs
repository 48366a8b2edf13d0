//! Credentials in the format of `~/.aws/credentials`. Clients read the file for every call, so another
//! program can keep temporary credentials in it up to date.

mod environment;
mod process;
mod profiles;

pub use environment::{aws_credentials_from_environment, aws_credentials_unattended};
pub use process::aws_credentials_are_due;
pub use profiles::ProfilesFile;

use crate::{Error, Result, locked};
use aws_credential_types::Credentials;
use kms_text::secret_file;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

/// The files whose `role_arn` has been logged. Only the configuration names such files, which limits their number.
static WARNED: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// Reads an access key from a private file in the format of `~/.aws/credentials`. Without a `profile`, it uses
/// the only one, or `default`.
///
/// # Errors
/// If the file cannot be read, is open to other users, or has no such key.
pub fn read_aws_credentials(path: &Path, profile: Option<&str>) -> Result<Credentials> {
    let text = secret_file::read_private_text("credentials file", path)
        .map_err(|error| Error::File(error.to_string()))?;
    let (credentials, has_role) = parse(&text, profile)
        .map_err(|problem| Error::File(format!("credentials file {} {problem}", path.display())))?;

    // A node first reads the file before its log is open, and then for every call.
    if has_role && tracing::enabled!(tracing::Level::WARN) && locked(&WARNED).insert(path.to_owned()) {
        tracing::warn!(
            file = %path.display(),
            "the profile's role_arn is ignored, so the node acts as the access key's user. Remove that setting, or \
             let another program write the role's temporary credentials to the file"
        );
    }
    Ok(credentials)
}

/// A setting in a node's credentials file.
struct Setting<'a> {
    profile: &'a str,
    name: &'a str,
    /// The rest of the line, including any comment.
    value: &'a str,
}

/// Splits a file into its settings. It also accepts settings without a section, and shell assignments.
fn settings(text: &str) -> Vec<Setting<'_>> {
    let mut profile = "default";
    let mut settings = Vec::new();
    for line in text.split(['\r', '\n']).map(str::trim) {
        if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            profile = name.trim().trim_start_matches("profile ").trim();
            profile = profile.trim_matches(['"', '\'']);
        } else if !line.starts_with(['#', ';'])
            && let Some((name, value)) = line.split_once('=')
        {
            settings.push(Setting {
                profile,
                name: name.trim_start_matches("export ").trim(),
                value: value.trim(),
            });
        }
    }
    settings
}

/// Returns the values of one of a profile's settings, starting with the last.
fn values<'a>(settings: &[Setting<'a>], profile: &str, name: &str) -> impl Iterator<Item = &'a str> {
    let matching = settings
        .iter()
        .filter(move |setting| setting.profile == profile && setting.name.eq_ignore_ascii_case(name));
    matching.rev().map(|setting| setting.value)
}

/// Returns the first word of a value, without quotes. No credential contains a space, so the rest is a comment.
fn first_word(value: &str) -> &str {
    let word = value.split_whitespace().next().unwrap_or_default();
    word.trim_matches(['"', '\''])
}

/// Finds a profile's access key in the text of a file, and whether the profile also names a role.
fn parse(text: &str, profile: Option<&str>) -> Result<(Credentials, bool), String> {
    let settings = settings(text);
    let first = settings.first().map(|setting| setting.profile);
    let only = first.filter(|first| settings.iter().all(|setting| setting.profile == *first));
    let profile = profile.or(only).unwrap_or("default");

    let find = |name: &'static str| {
        values(&settings, profile, name)
            .map(first_word)
            .find(|word| !word.is_empty())
    };
    let require = |name| find(name).ok_or_else(|| format!("has no {name} in the profile {profile:?}"));

    let credentials = Credentials::from_keys(
        require("aws_access_key_id")?,
        require("aws_secret_access_key")?,
        find("aws_session_token").map(str::to_owned),
    );
    Ok((credentials, find("role_arn").is_some()))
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
            let (found, _) = parse(text, profile).unwrap();
            let found = (
                found.access_key_id(),
                found.secret_access_key(),
                found.session_token(),
            );
            assert_eq!(found, ("ID", "se/cret=", None), "{text}");
        }
    }

    #[test]
    fn key_beside_a_role_is_used_and_the_role_noticed() {
        let text = "[profile 'a b']\naws_access_key_id = ID\naws_secret_access_key = secret\nrole_arn = arn:aws:iam::1:role/r";
        let (found, has_role) = parse(text, Some("a b")).unwrap();
        assert_eq!((found.access_key_id(), has_role), ("ID", true));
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
