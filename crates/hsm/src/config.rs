//! The configuration of a cluster of HSMs, and the command that starts their workers.

use crate::HsmError;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;
use zeroize::Zeroizing;

const PASSWORD_PLACEHOLDER: &str = "{password}";
const MEMBERS_MAX: usize = 16;
const MEMBER_NAME_BYTES_MAX: usize = 64;
/// The size of a token's label in PKCS#11.
const TOKEN_LABEL_BYTES_MAX: usize = 32;
pub(crate) const SESSIONS_MAX: u32 = 64;

/// One `[[hsm_clusters]]` entry of a node's configuration.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterConfig {
    /// The `CloudHsmClusterId` by which a key store names the cluster.
    pub id: String,
    /// The accounts that may attach the cluster to a key store.
    pub accounts: Vec<String>,
    /// The certificate that `TrustAnchorCertificate` must equal.
    pub trust_anchor: PathBuf,
    /// The template of the PIN, in which `{password}` stands for the key store's password.
    #[serde(default = "default_pin")]
    pub pin: String,
    /// Which side generates AES-GCM IVs.
    pub gcm_iv: GcmIv,
    /// Which side copies keys between the HSMs.
    #[serde(default)]
    pub key_sync: KeySync,
    /// How long one HSM may take for an operation before another is tried.
    #[serde(default = "default_timeout_ms")]
    pub timeout_ms: u64,
    /// How many operations each HSM performs at once for this node.
    #[serde(default = "default_sessions")]
    pub sessions: u32,
    /// How many calls may be waiting or running at once.
    #[serde(default = "default_queued_calls_max")]
    pub queued_calls_max: u32,
    /// The HSMs.
    pub members: Vec<MemberConfig>,
}

fn default_pin() -> String {
    PASSWORD_PLACEHOLDER.to_owned()
}

const fn default_timeout_ms() -> u64 {
    250
}

const fn default_sessions() -> u32 {
    8
}

const fn default_queued_calls_max() -> u32 {
    1024
}

/// One HSM, or one token that a vendor's module presents for several.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberConfig {
    /// The name in errors, logs and metrics.
    pub name: String,
    /// The vendor's PKCS#11 module.
    pub module: PathBuf,
    /// The label of the token.
    pub token_label: String,
    /// The whole environment of the worker.
    #[serde(default)]
    pub environment: BTreeMap<String, String>,
}

/// Which side generates the IV of an AES-GCM encryption, and how it is returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, prost::Enumeration)]
#[serde(rename_all = "snake_case")]
#[repr(i32)]
pub enum GcmIv {
    /// The worker supplies 12 random bytes.
    Caller = 0,
    /// The HSM writes 12 bytes into a buffer of zeros.
    InPlace = 1,
    /// The HSM appends 16 bytes after the tag.
    Appended = 2,
}

/// Which side copies keys between the HSMs of a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeySync {
    /// Concord does, wrapped under a transfer key that every member holds.
    #[default]
    Concord,
    /// The vendor's module or the HSMs themselves do.
    Vendor,
}

impl ClusterConfig {
    /// Checks the entry without reading any file.
    ///
    /// # Errors
    /// Returns [`HsmError::InvalidInput`], which names the cluster and the key.
    pub fn validate(&self) -> Result<(), HsmError> {
        let describe = |problem| HsmError::InvalidInput(format!("HSM cluster {:?}: {problem}", self.id));
        self.check().map_err(describe)
    }

    fn check(&self) -> Result<(), String> {
        let is_id_character = |byte: u8| byte.is_ascii_alphabetic() || (b'2'..=b'7').contains(&byte);
        let suffix = self.id.strip_prefix("cluster-").unwrap_or_default();
        require(
            (11..=16).contains(&suffix.len()) && suffix.bytes().all(is_id_character),
            "id must be \"cluster-\" followed by 11 to 16 letters or digits from 2 to 7, as AWS clients require",
        )?;

        let is_account = |id: &String| id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_digit());
        require(
            !self.accounts.is_empty() && self.accounts.iter().all(is_account),
            "accounts must list at least one account, each as 12 digits",
        )?;
        require(
            self.pin.matches(PASSWORD_PLACEHOLDER).count() == 1,
            "pin is a template and must contain {password} once; the password belongs in the key store",
        )?;

        require_in("timeout_ms", self.timeout_ms, 10..=10_000)?;
        require_in("sessions", self.sessions.into(), 1..=SESSIONS_MAX.into())?;
        require_in("queued_calls_max", self.queued_calls_max.into(), 1..=65_536)?;

        require_in(
            "the number of members",
            self.members.len() as u64,
            1..=MEMBERS_MAX as u64,
        )?;
        require(
            self.key_sync == KeySync::Vendor || self.members.len() >= 2,
            "key_sync = \"concord\" needs at least two members, because every key is stored in two HSMs",
        )?;

        let mut names = BTreeSet::new();
        for member in &self.members {
            let is_new = names.insert(&member.name);
            let unique = require(is_new, "another member has the same name");
            let checked = unique.and_then(|()| member.check());
            checked.map_err(|problem| format!("member {:?}: {problem}", member.name))?;
        }
        Ok(())
    }

    /// Makes relative paths relative to `base`, the folder of the configuration file.
    pub fn resolve_paths(&mut self, base: &Path) {
        self.trust_anchor = base.join(&self.trust_anchor);
        for member in &mut self.members {
            member.module = base.join(&member.module);
        }
    }

    /// Returns the PIN for a key store's password.
    pub(crate) fn pin_for(&self, password: &str) -> Zeroizing<String> {
        let (before, after) = self.pin.split_once(PASSWORD_PLACEHOLDER).unwrap_or_default();
        Zeroizing::new([before, password, after].concat())
    }

    pub(crate) const fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms)
    }
}

impl MemberConfig {
    fn check(&self) -> Result<(), String> {
        let is_name_character = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        require(
            (1..=MEMBER_NAME_BYTES_MAX).contains(&self.name.len())
                && self.name.bytes().all(is_name_character),
            "name must have 1 to 64 letters, digits, hyphens, underscores or dots",
        )?;
        require(
            (1..=TOKEN_LABEL_BYTES_MAX).contains(&self.token_label.len()),
            "token_label must have 1 to 32 bytes",
        )?;
        let is_variable = |(name, value): (&String, &String)| {
            !name.is_empty() && !name.contains(['=', '\0']) && !value.contains('\0')
        };
        require(
            self.environment.iter().all(is_variable),
            "environment has an empty name, a name with \"=\", or a NUL character",
        )
    }
}

fn require(condition: bool, problem: &str) -> Result<(), String> {
    if condition {
        Ok(())
    } else {
        Err(problem.to_owned())
    }
}

fn require_in(name: &str, value: u64, range: RangeInclusive<u64>) -> Result<(), String> {
    let problem = format!(
        "{name} is {value}, but must be from {} to {}",
        range.start(),
        range.end()
    );
    require(range.contains(&value), &problem)
}

/// A command that runs [`worker::serve`](crate::worker::serve) on its standard streams.
#[derive(Clone, Debug)]
pub struct WorkerCommand {
    /// The executable.
    pub program: PathBuf,
    /// Its arguments.
    pub arguments: Vec<OsString>,
}

impl WorkerCommand {
    /// Runs the `kmsd` that is calling, even if an upgrade has since replaced its file. A node and its
    /// workers therefore always have the same version.
    pub fn own_program(development: bool) -> Self {
        Self::kmsd("/proc/self/exe", development)
    }

    /// Runs `kmsd hsm-worker`. With `development`, the worker continues if it cannot lock its memory.
    pub fn kmsd(program: impl Into<PathBuf>, development: bool) -> Self {
        let mut arguments = vec!["hsm-worker".into()];
        arguments.extend(development.then(|| "--development".into()));
        Self {
            program: program.into(),
            arguments,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn valid() -> ClusterConfig {
        let member = |name: &str| MemberConfig {
            name: name.to_owned(),
            module: "vendor.so".into(),
            token_label: "token".to_owned(),
            environment: BTreeMap::new(),
        };
        ClusterConfig {
            id: "cluster-abcdefgh234".to_owned(),
            accounts: vec!["111122223333".to_owned()],
            trust_anchor: "/etc/ca.pem".into(),
            pin: "kmsuser:{password}".to_owned(),
            gcm_iv: GcmIv::Caller,
            key_sync: KeySync::Concord,
            timeout_ms: 250,
            sessions: 8,
            queued_calls_max: 1024,
            members: vec![member("a"), member("b")],
        }
    }

    #[test]
    fn each_invalid_setting_is_named() {
        type Change = fn(&mut ClusterConfig);
        valid().validate().unwrap();
        let cases: [(Change, &str); 11] = [
            (|c| c.id = "cluster-1".to_owned(), "id must be"),
            (|c| c.accounts.clear(), "accounts must"),
            (|c| c.accounts.push("*".to_owned()), "accounts must"),
            (|c| c.pin = "hunter2".to_owned(), "pin is a template"),
            (|c| c.timeout_ms = 0, "timeout_ms is 0"),
            (|c| c.sessions = 65, "sessions is 65"),
            (|c| c.queued_calls_max = 0, "queued_calls_max is 0"),
            (|c| c.members.truncate(1), "at least two members"),
            (|c| c.members[1].name = "a".to_owned(), "the same name"),
            (|c| c.members[1].name = "a b".to_owned(), "name must"),
            (|c| c.members[1].token_label.clear(), "token_label must"),
        ];
        for (change, expected) in cases {
            let mut config = valid();
            change(&mut config);
            let message = config.validate().unwrap_err().to_string();
            assert!(
                message.contains(expected) && !message.contains("hunter2"),
                "{message}"
            );
        }
    }

    #[test]
    fn password_is_inserted_into_the_template_literally() {
        assert_eq!(*valid().pin_for("a{password}"), "kmsuser:a{password}");
    }

    #[test]
    fn only_relative_paths_are_resolved() {
        let mut config = valid();
        config.resolve_paths(Path::new("/node"));
        assert_eq!(config.trust_anchor, Path::new("/etc/ca.pem"));
        assert_eq!(config.members[0].module, Path::new("/node/vendor.so"));
    }
}
