//! The calls that the plugin makes at one HTTP endpoint of Concord.

use crate::Error;
use futures_util::future::join_all;
use kms_client::{KmsClient, KmsSettings};
use kms_crypto::symmetric::CiphertextHeader;
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use zeroize::Zeroizing;

const ENDPOINTS_MAX: usize = 32;

/// The plaintext of a health check.
const PROBE: &[u8] = b"health check";

/// The key, and how to reach it.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The id, alias or ARN of a symmetric encryption key.
    pub key: String,
    /// Pairs of a region and the URL of one of its HTTP listeners, in order of preference.
    pub urls: Vec<(String, String)>,
    /// A file in the format of `~/.aws/credentials`.
    pub credentials: PathBuf,
    /// The section of that file.
    pub profile: Option<String>,
    /// A PEM file of the CAs that issue the listeners' certificates. The default is the system's trust store.
    pub ca: Option<PathBuf>,
}

/// One HTTP listener, or one name for several listeners of a region.
#[derive(Debug)]
pub struct Endpoint {
    /// The region.
    pub region: String,
    /// The URL.
    pub url: String,
    client: KmsClient,
}

/// The result of testing one endpoint.
#[derive(Debug)]
pub struct Check<'a> {
    /// The endpoint.
    pub endpoint: &'a Endpoint,
    /// The `key_id` that the API server would receive, or the reason why the endpoint is unusable.
    pub result: Result<String, String>,
}

/// The result of a successful health check.
#[derive(Debug, Clone)]
pub(crate) struct Probe {
    pub(crate) key_id: String,
    /// A ciphertext under that key and material.
    pub(crate) ciphertext: Vec<u8>,
}

impl Settings {
    /// Returns the endpoints, after checking the settings and their files. It does not connect.
    ///
    /// # Errors
    /// If a setting is invalid, or a file is unusable.
    pub fn endpoints(&self) -> Result<Vec<Endpoint>, Error> {
        if !(1..=ENDPOINTS_MAX).contains(&self.urls.len()) {
            return Err(Error::Settings(format!(
                "the plugin needs 1 to {ENDPOINTS_MAX} endpoints, but has {}",
                self.urls.len()
            )));
        }
        let endpoint = |(region, url): &(String, String)| -> Result<Endpoint, Error> {
            let client = KmsClient::new(KmsSettings {
                key_id: key_in_region(&self.key, region),
                region: region.clone(),
                credentials_file: self.credentials.clone(),
                profile: self.profile.clone(),
                endpoint: Some(url.clone()),
                ca: self.ca.clone(),
            });
            Ok(Endpoint {
                client: client
                    .map_err(|error| Error::Settings(format!("cannot use {region}={url}: {error}")))?,
                region: region.clone(),
                url: url.clone(),
            })
        };
        self.urls.iter().map(endpoint).collect()
    }
}

/// Replaces the region of an ARN, so that it names that region's copy of the key or alias.
fn key_in_region(key: &str, region: &str) -> String {
    let mut fields: Vec<&str> = key.split(':').collect();
    if let ["arn", _, _, named, _, _] = fields.as_mut_slice() {
        *named = region;
    }
    fields.join(":")
}

/// Returns the encryption context. Stored ciphertexts depend on it, so it must never change.
fn context() -> BTreeMap<&'static str, String> {
    BTreeMap::from([("concord:purpose", "kubernetes".to_owned())])
}

/// Returns the `key_id` of Kubernetes for a ciphertext. It includes the material, so that the API server
/// notices a rotation, and omits the region, so that a failover does not look like one.
pub(crate) fn key_id_of(ciphertext: &[u8]) -> Option<String> {
    let header = CiphertextHeader::parse(ciphertext).ok()?;
    Some(format!("{}/{}", header.key_id, header.material_id))
}

impl Endpoint {
    /// Returns the ciphertext and its `key_id`.
    pub(crate) async fn encrypt(&self, plaintext: &[u8]) -> Result<(Vec<u8>, String), String> {
        let ciphertext = self.client.encrypt(context(), plaintext).await;
        let ciphertext = ciphertext.map_err(|error| error.to_string())?;
        let key_id = key_id_of(&ciphertext);
        let key_id =
            key_id.ok_or_else(|| format!("{} returned a ciphertext that is not Concord's", self.url))?;
        Ok((ciphertext, key_id))
    }

    pub(crate) async fn decrypt(&self, ciphertext: &[u8]) -> Result<Zeroizing<Vec<u8>>, String> {
        let plaintext = self.client.decrypt(context(), ciphertext).await;
        plaintext.map_err(|error| error.to_string())
    }

    /// Encrypts and decrypts, which proves both permissions.
    pub(crate) async fn probe(&self) -> Result<Probe, String> {
        let (ciphertext, key_id) = self.encrypt(PROBE).await?;
        if self.decrypt(&ciphertext).await?.as_slice() != PROBE {
            return Err(format!(
                "Decrypt at {} did not return what was encrypted",
                self.url
            ));
        }
        Ok(Probe { key_id, ciphertext })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}={}", self.region, self.url)
    }
}

/// Tests every endpoint. One that uses another key than the first working endpoint fails, because an alias
/// can name unrelated keys in two regions.
pub async fn check(endpoints: &[Endpoint]) -> Vec<Check<'_>> {
    let probes = join_all(endpoints.iter().map(Endpoint::probe)).await;
    let mut results: Vec<_> = probes
        .into_iter()
        .map(|result| result.map(|probe| probe.key_id))
        .collect();
    reject_other_keys(&mut results);
    let checks = endpoints.iter().zip(results);
    checks
        .map(|(endpoint, result)| Check { endpoint, result })
        .collect()
}

/// Ignores the material, because a replica receives a rotation slightly later than its primary.
fn reject_other_keys(results: &mut [Result<String, String>]) {
    let mut first = None;
    for result in results {
        let Ok(key_id) = result else { continue };
        let key = key_id.split('/').next().unwrap_or_default().to_owned();
        let expected = first.get_or_insert_with(|| key.clone());
        if key != *expected {
            *result = Err(format!(
                "this region uses {key} instead of {expected}; all regions need one multi-Region key"
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{key_in_region, reject_other_keys};

    #[test]
    fn only_an_arn_is_adapted_to_the_region() {
        for (key, expected) in [
            ("alias/a", "alias/a"),
            ("mrk-1", "mrk-1"),
            (
                "arn:aws:kms:us-east-1:1:key/mrk-1",
                "arn:aws:kms:eu-west-1:1:key/mrk-1",
            ),
            (
                "arn:aws:kms:us-east-1:1:alias/a",
                "arn:aws:kms:eu-west-1:1:alias/a",
            ),
        ] {
            assert_eq!(key_in_region(key, "eu-west-1"), expected);
        }
    }

    #[test]
    fn check_rejects_another_key_but_not_another_material() {
        let works = |key_id: &str| Ok(key_id.to_owned());
        let mut results = [Err("down".to_owned()), works("a/1"), works("a/2"), works("b/1")];
        reject_other_keys(&mut results);
        assert_eq!(results.each_ref().map(Result::is_ok), [false, true, true, false]);
    }
}
