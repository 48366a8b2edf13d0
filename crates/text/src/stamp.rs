//! Digests by which `kmsctl` compares a node's configuration with the topology, without seeing it.
//!
//! A section can hold a guessable secret, such as a PIN in a module's environment, and every viewer receives
//! the digests. They are therefore keyed. Only setup and the node have the key, in the node's `stamp.toml`.

use aws_lc_rs::{digest, hmac};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use toml::{Table, Value};

/// The name of the file, which lies beside `kmsd.toml`.
pub const FILE: &str = "stamp.toml";

/// The length of a key and of a digest.
const BYTES: usize = 16;

/// The contents of a node's `stamp.toml`.
#[derive(Clone, Deserialize, Serialize)]
pub struct Stamp {
    /// The revision of the topology from which the node's folder was generated.
    pub revision: u64,
    key: String,
}

impl Stamp {
    /// Generates a stamp with a new key.
    ///
    /// # Errors
    /// If the system has no randomness.
    pub fn generate() -> io::Result<Self> {
        let mut key = [0; BYTES];
        aws_lc_rs::rand::fill(&mut key).map_err(|_| io::Error::other("cannot generate a random key"))?;
        Ok(Self {
            revision: 0,
            key: base16ct::lower::encode_string(&key),
        })
    }

    /// Reads the stamp in a node's folder. An unusable file counts as missing, and is then replaced.
    pub fn read(folder: &Path) -> Option<Self> {
        let stamp: Self = toml::from_str(&crate::read(folder.join(FILE)).ok()?).ok()?;
        (stamp.key.len() == 2 * BYTES).then_some(stamp)
    }

    /// Returns the digest of each section.
    pub fn digests(&self, sections: &Sections) -> BTreeMap<String, String> {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.key.as_bytes());
        let mut digests = BTreeMap::new();
        for (name, hash) in &sections.0 {
            let tag = hmac::sign(&key, hash.as_bytes());
            digests.insert(
                name.clone(),
                base16ct::lower::encode_string(&tag.as_ref()[..BYTES]),
            );
        }
        digests
    }
}

/// A hash of each top-level entry of a TOML file. It has no key, so it is as secret as that file.
#[derive(Clone, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct Sections(BTreeMap<String, String>);

impl std::fmt::Debug for Sections {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Sections {
    /// Hashes the settings in `text`, regardless of their order, layout and comments.
    ///
    /// # Errors
    /// If the text is not TOML.
    pub fn parse(text: &str) -> Result<Self, toml::de::Error> {
        let mut hashes = BTreeMap::new();
        for (name, mut value) in toml::from_str::<Table>(text)? {
            // Setup adds this setting after a revocation, which running nodes receive through the admin API.
            if let Some(listener) = value.as_table_mut()
                && listener.get("crl") == Some(&Value::String(format!("tls/{name}-crl.pem")))
            {
                listener.remove("crl");
            }

            let hash = digest::digest(&digest::SHA256, canonical(&value).as_bytes());
            hashes.insert(name, base16ct::lower::encode_string(hash.as_ref()));
        }
        Ok(Self(hashes))
    }
}

/// Encodes a value unambiguously. Different releases compare the results, so the encoding must not change.
fn canonical(value: &Value) -> String {
    match value {
        Value::String(text) => format!("s{}:{text}", text.len()),
        Value::Integer(number) => format!("i{number};"),
        Value::Float(number) => format!("f{};", number.to_bits()),
        Value::Boolean(flag) => format!("b{flag};"),
        Value::Datetime(time) => format!("d{time};"),
        Value::Array(items) => format!("[{}]", items.iter().map(canonical).collect::<String>()),
        Value::Table(table) => {
            let mut entries: Vec<String> = table
                .iter()
                .map(|(key, value)| format!("{}:{key}{}", key.len(), canonical(value)))
                .collect();
            entries.sort();
            format!("{{{}}}", entries.concat())
        }
    }
}

/// Returns the names of the sections whose digests differ, or that only one side has.
pub fn changed<'a>(one: &'a BTreeMap<String, String>, other: &'a BTreeMap<String, String>) -> Vec<&'a str> {
    let mut names: Vec<&str> = one.keys().chain(other.keys()).map(String::as_str).collect();
    names.retain(|name| one.get(*name) != other.get(*name));
    names.sort_unstable();
    names.dedup();
    names
}

/// Like [`changed`], without `[seal]`, which a running node reads again.
pub fn awaiting_restart<'a>(
    loaded: &'a BTreeMap<String, String>,
    on_disk: &'a BTreeMap<String, String>,
) -> Vec<&'a str> {
    let mut names = changed(loaded, on_disk);
    names.retain(|name| *name != "seal");
    names
}

#[cfg(test)]
mod tests {
    use super::{Sections, Stamp, changed};

    #[test]
    fn digests_follow_the_settings_and_not_their_layout() {
        let stamp = Stamp::generate().unwrap();
        let digests = |text: &str| stamp.digests(&Sections::parse(text).unwrap());
        let first = digests("admin = { a = 1, b = ['x', 'y'] }");

        let same = "# A comment\n[admin]\nb = [\"x\", \"y\"]\na = 0x1\ncrl = 'tls/admin-crl.pem'";
        assert_eq!(first, digests(same));

        let other = digests("admin = { a = 1, b = ['xy'] }\nlog = {}");
        assert_eq!(changed(&first, &other), ["admin", "log"]);
    }

    #[test]
    fn guessed_secret_cannot_be_confirmed_without_the_key() {
        let sections = Sections::parse("seal.environment.PIN = '1234'").unwrap();
        let digests = || Stamp::generate().unwrap().digests(&sections);
        assert_ne!(digests(), digests());
        assert_eq!(format!("{sections:?}"), "{\"seal\"}");
    }

    #[test]
    fn digest_is_the_same_in_every_release() {
        let stamp: Stamp = toml::from_str("revision = 1\nkey = 'k'").unwrap();
        let sections = Sections::parse("log = { b = [1, true], a = 'x' }").unwrap();
        assert_eq!(
            stamp.digests(&sections)["log"],
            "28637cae7d4e51b988f613e6845845bd"
        );
    }
}
