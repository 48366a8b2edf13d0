//! Adds profiles to the credentials and configuration files of the AWS CLI and SDKs. Existing content is
//! never changed.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use zeroize::Zeroizing;

use crate::failure::Failure;
use crate::payload;

/// The size limit for an existing file, in bytes.
const BYTES_MAX: u64 = 1 << 20;

const DEFAULT: &str = "default";

/// A profile name: 1 to 64 letters, digits and `_ . @ -`. These characters have no special meaning in either
/// file.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct ProfileName(String);

impl Default for ProfileName {
    fn default() -> Self {
        Self(DEFAULT.to_owned())
    }
}

impl FromStr for ProfileName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '@' | '-');
        if (1..=64).contains(&text.len()) && text.chars().all(allowed) {
            return Ok(Self(text.to_owned()));
        }
        Err("a profile name must have 1 to 64 characters: letters, digits and _ . @ -".to_owned())
    }
}

/// The type of AWS file. The two types use different section headings for a profile.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Kind {
    /// `~/.aws/credentials`
    Credentials,
    /// `~/.aws/config`
    Configuration,
}

impl Kind {
    /// Returns the text between the brackets of the profile's section heading.
    fn heading(self, profile: &ProfileName) -> String {
        match self {
            Self::Configuration if profile.0 != DEFAULT => format!("profile {}", profile.0),
            _ => profile.0.clone(),
        }
    }
}

/// Formats a profile as an INI section.
pub(crate) fn text_of(kind: Kind, profile: &ProfileName, settings: &[(&str, &str)]) -> Zeroizing<String> {
    let mut text = Zeroizing::new(String::with_capacity(512));
    for part in ["[", &kind.heading(profile), "]\n"] {
        text.push_str(part);
    }
    for (name, value) in settings {
        for part in [name, " = ", value, "\n"] {
            text.push_str(part);
        }
    }
    text
}

/// An AWS file that was checked not to contain `profile` yet.
pub(crate) struct ProfilesFile {
    path: PathBuf,
    kind: Kind,
    profile: ProfileName,
    existing: Zeroizing<String>,
}

impl ProfilesFile {
    /// Reads the file if it exists. Fails if it is malformed or already has the profile, or if `path` is `-`.
    pub(crate) fn open(path: &Path, kind: Kind, profile: ProfileName) -> Result<Self, Failure> {
        if payload::is_standard(path) {
            let message = "cannot add a profile to standard output: give a file name".to_owned();
            return Err(Failure::Usage(message));
        }
        let existing = Zeroizing::new(read(path)?);
        let parsed = kms_client::ProfilesFile::parse(&existing).map_err(|problem| {
            Failure::Usage(format!("cannot add a profile to {}: {problem}", path.display()))
        })?;

        // A second heading of the profile would hide the settings of the first.
        let has_profile = match kind {
            Kind::Credentials => parsed.has_credentials_of(&profile.0),
            Kind::Configuration => parsed.has_configuration_of(&profile.0),
        };
        if has_profile {
            let heading = kind.heading(&profile);
            return Err(Failure::Usage(format!(
                "{} already has a profile [{heading}]: choose another name with --profile",
                path.display()
            )));
        }
        Ok(Self {
            path: path.to_owned(),
            kind,
            profile,
            existing,
        })
    }

    /// Appends the profile by atomically replacing the file. The new file has mode 0600.
    pub(crate) fn add(&self, settings: &[(&str, &str)]) -> Result<(), Failure> {
        let mut text = Zeroizing::new(String::with_capacity(self.existing.len() + 512));
        text.push_str(&self.existing);
        if !self.existing.is_empty() {
            text.push_str(if self.existing.ends_with('\n') {
                "\n"
            } else {
                "\n\n"
            });
        }
        text.push_str(&text_of(self.kind, &self.profile, settings));
        payload::write(Some(&self.path), text.as_bytes())
    }
}

fn read(path: &Path) -> Result<String, Failure> {
    let action = || format!("cannot read {}", path.display());
    match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(Failure::local(action())(error)),
        Ok(found) if !found.is_file() || found.len() > BYTES_MAX => Err(Failure::Usage(format!(
            "cannot add a profile to {}: it is not a regular file of at most 1 MiB",
            path.display()
        ))),
        Ok(_) => kms_text::read(path).map_err(Failure::local(action())),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::{Kind, ProfileName, ProfilesFile};
    use crate::exit_code::ExitCode;

    fn profile(name: &str) -> ProfileName {
        name.parse().unwrap()
    }

    #[test]
    fn adding_a_profile_keeps_existing_content() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("credentials");
        let settings = |id, secret| [("aws_access_key_id", id), ("aws_secret_access_key", secret)];
        let first = ProfilesFile::open(&path, Kind::Credentials, ProfileName::default()).unwrap();
        first
            .add(&settings("AKIAAAAAAAAAAAAAAAAA", "first/secret"))
            .unwrap();
        let second = ProfilesFile::open(&path, Kind::Credentials, profile("concord-us-east-1")).unwrap();
        second
            .add(&settings("AKIABAAAAAAAAAAAAAAA", "second+secret"))
            .unwrap();
        let expected = "[default]
aws_access_key_id = AKIAAAAAAAAAAAAAAAAA
aws_secret_access_key = first/secret

[concord-us-east-1]
aws_access_key_id = AKIABAAAAAAAAAAAAAAA
aws_secret_access_key = second+secret
";
        assert_eq!(fs::read_to_string(&path).unwrap(), expected);
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }

    #[test]
    fn config_heading_has_profile_prefix_except_for_default() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("config");
        for name in ["default", "p"] {
            let file = ProfilesFile::open(&path, Kind::Configuration, profile(name)).unwrap();
            file.add(&[("region", "us-east-1")]).unwrap();
        }
        let expected = "[default]\nregion = us-east-1\n\n[profile p]\nregion = us-east-1\n";
        assert_eq!(fs::read_to_string(&path).unwrap(), expected);
    }

    #[test]
    fn existing_profile_is_never_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("profiles");
        for (kind, text) in [
            (Kind::Credentials, "[p]\n"),
            (Kind::Credentials, "[other]\n [p] # mine\n"),
            (Kind::Configuration, "[profile  p]\n"),
            (Kind::Configuration, "[profile \"p\"]\n"),
        ] {
            fs::write(&path, text).unwrap();
            let refused = ProfilesFile::open(&path, kind, profile("p")).err().unwrap();
            assert_eq!(refused.exit_code(), ExitCode::Usage);
            assert!(ProfilesFile::open(&path, kind, profile("pp")).is_ok());
        }
    }

    #[test]
    fn file_is_read_as_the_aws_cli_reads_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("credentials");
        for (text, can_add) in [
            ("[other]\nnote = continued\n  [p]\n", true),
            ("no_heading = 1\n", false),
        ] {
            fs::write(&path, text).unwrap();
            let opened = ProfilesFile::open(&path, Kind::Credentials, profile("p"));
            assert_eq!(opened.is_ok(), can_add, "{text}");
        }
    }

    #[test]
    fn invalid_paths_and_profile_names_are_rejected() {
        let folder = tempfile::tempdir().unwrap();
        for path in [folder.path(), "-".as_ref()] {
            assert!(ProfilesFile::open(path, Kind::Credentials, profile("p")).is_err());
        }
        for name in ["", "a b", "a]", "a\nb", "x".repeat(65).as_str()] {
            assert!(name.parse::<ProfileName>().is_err(), "{name:?}");
        }
    }
}
