//! The `[seal]` section of a node's configuration.
//!
//! Each `[seal.NAME]` table configures the seal with that name. A provider's settings may also stand directly
//! in `[seal]`, which names the seal after its provider.

use crate::{Provider, Quorum, Result, SealError, SealName};
use kms_client::KmsSettings;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use toml::{Table, Value};

const ENTRIES_MAX: usize = 16;

/// The most bytes in a PKCS#11 token's label.
const TOKEN_LABEL_BYTES_MAX: usize = 32;

const KEY_LABEL_BYTES_MAX: usize = 64;

/// The seals that a node is configured to use.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Table")]
pub struct SealConfig {
    /// The settings of each seal. Existing shares and passphrases need none, so this can be empty.
    pub entries: BTreeMap<SealName, Settings>,
    /// Whether a running node may issue shares or accept a new passphrase, which disclose the root key.
    pub allow_new_secrets: bool,
}

/// The settings of one seal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Settings {
    /// A root key file.
    File {
        /// The file.
        path: PathBuf,
    },
    /// Shares, which `kmsd seal init` creates.
    Shamir(Quorum),
    /// A passphrase, which `kmsd seal init` prompts for.
    Passphrase,
    /// An RSA key in an HSM.
    Pkcs11(Pkcs11Settings),
    /// A key in AWS KMS or in another region.
    Kms(KmsSettings),
}

/// The settings of a `pkcs11` seal.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pkcs11Settings {
    /// The vendor's PKCS#11 library.
    pub module: PathBuf,
    /// The label of the token.
    pub token_label: String,
    /// The file with the user PIN.
    pub pin_file: PathBuf,
    /// The label of the RSA key pair. It is generated if the token has none.
    #[serde(default = "default_key_label")]
    pub key_label: String,
    /// The environment variables of the process that loads the module.
    #[serde(default)]
    pub environment: BTreeMap<String, String>,
}

fn default_key_label() -> String {
    "concord-seal".to_owned()
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FileSettings {
    path: PathBuf,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NoSettings {}

impl Default for SealConfig {
    fn default() -> Self {
        Self {
            entries: BTreeMap::new(),
            allow_new_secrets: true,
        }
    }
}

impl SealConfig {
    /// Resolves relative paths against `folder`.
    pub fn resolve_paths(&mut self, folder: &Path) {
        for settings in self.entries.values_mut() {
            let paths = match settings {
                Settings::File { path } => vec![path],
                Settings::Shamir(_) | Settings::Passphrase => Vec::new(),
                Settings::Pkcs11(hsm) => vec![&mut hsm.module, &mut hsm.pin_file],
                Settings::Kms(kms) => [&mut kms.credentials_file]
                    .into_iter()
                    .chain(&mut kms.ca)
                    .collect(),
            };
            for path in paths {
                *path = folder.join(&*path);
            }
        }
    }

    /// Iterates over the names and paths of the `file` seals.
    pub fn files(&self) -> impl Iterator<Item = (&SealName, &Path)> {
        self.entries.iter().filter_map(|(name, settings)| match settings {
            Settings::File { path } => Some((name, path.as_path())),
            _ => None,
        })
    }
}

impl TryFrom<Table> for SealConfig {
    type Error = SealError;

    fn try_from(mut section: Table) -> Result<Self> {
        let allow_new_secrets = match section.remove("allow_new_secrets") {
            None => true,
            Some(Value::Boolean(allow)) => allow,
            Some(_) => return Err(invalid("seal.allow_new_secrets", "it must be true or false")),
        };

        let mut entries = BTreeMap::new();
        let mut unnamed = Table::new();
        for (key, value) in section {
            match value {
                Value::Table(table) if key != "environment" => {
                    let settings =
                        Settings::parse(table).map_err(|error| invalid(&format!("seal.{key}"), error));
                    entries.insert(key.parse::<SealName>()?, settings?);
                }
                value => drop(unnamed.insert(key, value)),
            }
        }

        if !unnamed.is_empty() {
            let settings = Settings::parse(unnamed).map_err(|error| invalid("seal", error))?;
            let name = SealName::from(settings.provider());
            let previous = entries.insert(name.clone(), settings);
            if previous.is_some() {
                let problem = "the seal in [seal] has this name already";
                return Err(invalid(&format!("seal.{name}"), problem));
            }
        }

        if entries.len() > ENTRIES_MAX {
            return Err(invalid(
                "seal",
                format!("at most {ENTRIES_MAX} seals are allowed"),
            ));
        }
        Ok(Self {
            entries,
            allow_new_secrets,
        })
    }
}

fn invalid(setting: &str, problem: impl std::fmt::Display) -> SealError {
    SealError::Invalid(format!("{setting}: {problem}"))
}

impl Settings {
    /// Returns the provider that these settings are for.
    pub const fn provider(&self) -> Provider {
        match self {
            Self::File { .. } => Provider::File,
            Self::Shamir(_) => Provider::Shamir,
            Self::Passphrase => Provider::Passphrase,
            Self::Pkcs11(_) => Provider::Pkcs11,
            Self::Kms(_) => Provider::Kms,
        }
    }

    fn parse(mut table: Table) -> Result<Self, String> {
        fn fields<T: DeserializeOwned>(table: Table) -> Result<T, String> {
            let parsed = table.try_into();
            parsed.map_err(|error: toml::de::Error| error.to_string().trim_end().replace('\n', " "))
        }
        let Some(Value::String(provider)) = table.remove("provider") else {
            return Err(
                "set `provider` to \"file\", \"shamir\", \"passphrase\", \"pkcs11\" or \"kms\"".to_owned(),
            );
        };
        Ok(
            match provider.parse().map_err(|error: SealError| error.to_string())? {
                Provider::File => Self::File {
                    path: fields::<FileSettings>(table)?.path,
                },
                Provider::Shamir => Self::Shamir(fields(table)?),
                Provider::Passphrase => fields(table).map(|NoSettings {}| Self::Passphrase)?,
                Provider::Pkcs11 => Self::Pkcs11(fields::<Pkcs11Settings>(table)?.validated()?),
                Provider::Kms => Self::Kms(fields::<KmsSettings>(table)?.validated()?),
            },
        )
    }
}

impl Pkcs11Settings {
    fn validated(self) -> Result<Self, String> {
        for (setting, label, bytes_max) in [
            ("token_label", &self.token_label, TOKEN_LABEL_BYTES_MAX),
            ("key_label", &self.key_label, KEY_LABEL_BYTES_MAX),
        ] {
            if !(1..=bytes_max).contains(&label.len()) {
                return Err(format!("{setting} must have 1 to {bytes_max} bytes"));
            }
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KMS: &str =
        "provider = 'kms'\nkey_id = 'alias/seal'\nregion = 'eu-west-1'\ncredentials_file = 'aws'\n";
    const PKCS11: &str = "provider = 'pkcs11'\nmodule = 'm.so'\ntoken_label = 'a'\npin_file = 'pin'\n";

    fn parse(text: &str) -> Result<SealConfig, String> {
        toml::from_str(text).map_err(|error| error.to_string())
    }

    #[test]
    fn unnamed_and_named_seals_combine() {
        let text = format!(
            "{PKCS11}environment = {{ A = 'b' }}\n[old]\nprovider = 'file'\npath = 'k'\n[aws]\n{KMS}"
        );
        let mut config = parse(&text).unwrap();
        config.resolve_paths(Path::new("/etc/concord"));
        let names: Vec<_> = config.entries.keys().map(SealName::as_str).collect();
        assert_eq!(names, ["aws", "old", "pkcs11"]);
        let files: Vec<_> = config.files().map(|(_, path)| path).collect();
        assert_eq!(files, [Path::new("/etc/concord/k")]);
        let Some(Settings::Kms(kms)) = config.entries.values().next() else {
            panic!("{config:?}");
        };
        assert_eq!(kms.url().unwrap(), "https://kms.eu-west-1.amazonaws.com/");
    }

    #[test]
    fn section_without_seals_is_valid() {
        assert_eq!(parse("").unwrap(), SealConfig::default());
        assert!(!parse("allow_new_secrets = false").unwrap().allow_new_secrets);
    }

    #[test]
    fn invalid_settings_are_rejected_by_name() {
        for (text, message) in [
            ("path = 'k'".to_owned(), "seal: set `provider`"),
            ("provider = 'vault'".to_owned(), "unknown provider \"vault\""),
            ("provider = 'file'".to_owned(), "missing field `path`"),
            (
                "provider = 'passphrase'\npassphrase = 'x'".to_owned(),
                "unknown field `passphrase`",
            ),
            (
                "[a]\nprovider = 'shamir'\nshares = 2".to_owned(),
                "seal.a: a threshold of 3 with 2 shares",
            ),
            (
                "[a]\nprovider = 'shamir'\nshares = 33".to_owned(),
                "1 to 32 shares",
            ),
            ("[A]\nprovider = 'shamir'".to_owned(), "the seal name \"A\""),
            (
                "provider = 'shamir'\n[shamir]\nprovider = 'shamir'".to_owned(),
                "has this name already",
            ),
            (format!("{PKCS11}pin = '1234'"), "unknown field `pin`"),
            (format!("{PKCS11}key_label = ''"), "key_label must have"),
            (format!("{KMS}endpoint = 'http://kms.example.com'"), "unencrypted"),
            (
                format!("{KMS}endpoint = 'kms.example.com'"),
                "must be https://HOST",
            ),
            (
                format!("{KMS}endpoint = 'https://me@kms.example.com'"),
                "must be https://HOST",
            ),
            (
                format!("{KMS}endpoint = 'https://kms.example.com:99999'"),
                "must be https://HOST",
            ),
            (
                format!("{KMS}endpoint = 'http://[::1]:1'\nca = 'ca.pem'"),
                "ca has no effect",
            ),
        ] {
            let error = parse(&text).unwrap_err();
            assert!(error.contains(message), "{text}: {error}");
        }
    }
}
