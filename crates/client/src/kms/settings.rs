//! The settings of a KMS client, which are also those of a `kms` seal.

use http::Uri;
use serde::Deserialize;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

/// A key in a KMS, and how to reach it.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KmsSettings {
    /// The id, ARN or alias of a symmetric encryption key.
    pub key_id: String,
    /// The region of that key.
    pub region: String,
    /// A file in the format of `~/.aws/credentials`.
    pub credentials_file: PathBuf,
    /// The section of that file. The default is `default`, or the file's only section.
    pub profile: Option<String>,
    /// The URL of the service. The default is AWS KMS in `region`.
    pub endpoint: Option<String>,
    /// A PEM file of the CAs that issue the service's certificate. The default is the system's trust store.
    pub ca: Option<PathBuf>,
}

impl KmsSettings {
    /// Returns the settings, or describes the first invalid one. It reads no file.
    pub fn validated(self) -> Result<Self, String> {
        self.url()?;
        if self.key_id.is_empty() {
            return Err("key_id must be the id, ARN or alias of a key".to_owned());
        }
        Ok(self)
    }

    /// See [`kms_url`].
    pub fn url(&self) -> Result<Uri, String> {
        kms_url(&self.region, self.endpoint.as_deref(), self.ca.as_deref())
    }
}

/// Returns the URL of a KMS, or describes the first invalid setting. Calls contain keys, so plain HTTP may not leave
/// the machine.
pub fn kms_url(region: &str, endpoint: Option<&str>, ca: Option<&Path>) -> Result<Uri, String> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if region.is_empty() || !region.bytes().all(is_allowed) {
        return Err(format!("region {region:?} must be a name such as us-east-1"));
    }

    let suffix = if region.starts_with("cn-") { ".cn" } else { "" };
    let of_aws = || format!("https://kms.{region}.amazonaws.com{suffix}");
    let text = endpoint.map_or_else(of_aws, str::to_owned);

    let malformed = || "endpoint must be https://HOST or https://HOST:PORT".to_owned();
    let url: Uri = text.parse().map_err(|_| malformed())?;
    let host = url.host().ok_or_else(malformed)?;
    let authority = url
        .port_u16()
        .map_or(host.to_owned(), |port| format!("{host}:{port}"));
    let is_bare = url.authority().is_some_and(|given| given.as_str() == authority);
    if !is_bare || url.path() != "/" || url.query().is_some() {
        return Err(malformed());
    }

    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    let is_loopback = host == "localhost" || address.is_ok_and(|address| address.is_loopback());
    match url.scheme_str() {
        Some("https") => Ok(url),
        Some("http") if is_loopback && ca.is_some() => {
            Err("ca has no effect, because the endpoint does not begin with https://".to_owned())
        }
        Some("http") if is_loopback => Ok(url),
        Some("http") => Err(format!(
            "endpoint {text} would receive keys unencrypted: use https://, or a loopback address"
        )),
        _ => Err(malformed()),
    }
}
