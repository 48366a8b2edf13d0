//! The settings of a KMS client, which are also those of a `kms` seal.

use http::Uri;
use serde::Deserialize;
use std::net::IpAddr;
use std::path::PathBuf;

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
        let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        if self.region.is_empty() || !self.region.bytes().all(is_allowed) {
            return Err(format!(
                "region {:?} must be a name such as us-east-1",
                self.region
            ));
        }
        if self.key_id.is_empty() {
            return Err("key_id must be the id, ARN or alias of a key".to_owned());
        }
        if self.url()?.scheme_str() == Some("http") && self.ca.is_some() {
            return Err("ca has no effect, because the endpoint does not begin with https://".to_owned());
        }
        Ok(self)
    }

    /// Returns the URL of the service. Requests contain keys, so plain HTTP may not leave the machine.
    pub fn url(&self) -> Result<Uri, String> {
        let suffix = if self.region.starts_with("cn-") { ".cn" } else { "" };
        let of_aws = || format!("https://kms.{}.amazonaws.com{suffix}", self.region);
        let text = self.endpoint.clone().unwrap_or_else(of_aws);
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
            Some("http") if is_loopback => Ok(url),
            Some("http") => Err(format!(
                "endpoint {text} would receive keys unencrypted: use https://, or a loopback address"
            )),
            _ => Err(malformed()),
        }
    }
}
