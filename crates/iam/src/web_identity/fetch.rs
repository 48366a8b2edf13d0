//! Fetches a provider's signing keys: first its discovery document (OpenID Connect Discovery 1.0, section 4),
//! then its key set (RFC 7517).
//!
//! An account's administrator chooses the provider's URL. To prevent server-side request forgery, a node
//! contacts only the hosts in its configuration, only over TLS, and follows no redirects.

use super::key_set::{parse_json, verification_keys};
use bytes::Bytes;
use http::header::ACCEPT;
use http::uri::Authority;
use http::{Request, StatusCode, Uri};
use kms_client::{Client, Endpoint, HttpError};
use kms_domain::limits::KEY_SET_BYTES_MAX;
use kms_platform::config::WebIdentity;
use rustls::ClientConfig;
use serde::Deserialize;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::time::Instant;

/// The most characters of a provider's text that an error quotes.
const QUOTED_CHARACTERS_MAX: usize = 256;
/// The time limit for both requests to a provider together.
const FETCH_TIME: Duration = Duration::from_secs(4);
const HTTPS_PORT: u16 = 443;
/// Kubernetes serves its discovery document only as the first type, and its key set only as the second.
const MEDIA_TYPES: &str = "application/json, application/jwk-set+json";

/// Fetches key sets from the configured hosts.
pub struct Fetcher {
    hosts: Vec<String>,
    tls: Option<ClientConfig>,
}

impl Fetcher {
    /// Creates a fetcher for the configured hosts. Without a configuration it contacts no host.
    ///
    /// # Errors
    /// If the CA certificates cannot be read, or there are none.
    pub fn new(config: Option<&WebIdentity>) -> Result<Self, String> {
        let Some(config) = config.filter(|config| !config.hosts.is_empty()) else {
            return Ok(Self {
                hosts: Vec::new(),
                tls: None,
            });
        };
        let tls = kms_platform::tls::authorities(config.ca.as_deref())
            .map_err(|error| error.to_string())?
            .tls("web_identity.ca")
            .map_err(|error| error.to_string())?;
        Ok(Self {
            hosts: config.hosts.clone(),
            tls: Some(tls.with_no_client_auth()),
        })
    }

    /// Fetches the keys of the provider at `address`, as JSON. The set is empty if the provider has withdrawn
    /// them all.
    ///
    /// # Errors
    /// A message that explains why the keys could not be fetched.
    pub(super) async fn key_set(&self, address: &str) -> Result<String, String> {
        #[derive(Deserialize)]
        struct Discovered {
            issuer: String,
            jwks_uri: String,
        }
        let deadline = Instant::now() + FETCH_TIME;
        let url = format!(
            "https://{}/.well-known/openid-configuration",
            address.trim_end_matches('/')
        );
        let discovered = self.get(&url, deadline).await?;
        let Discovered { issuer, jwks_uri } = parse_json(&discovered)
            .ok_or_else(|| format!("{url} is not a JSON object with the members issuer and jwks_uri"))?;
        // OpenID Connect Discovery 1.0, section 4.3.
        if issuer.strip_prefix("https://") != Some(address) {
            let issuer: String = issuer.chars().take(QUOTED_CHARACTERS_MAX).collect();
            return Err(format!(
                "{url} names the issuer {issuer:?}, which differs from the provider's URL"
            ));
        }
        let keys = verification_keys(&self.get(&jwks_uri, deadline).await?);
        let keys = keys.ok_or_else(|| format!("{jwks_uri} is not a JSON Web Key Set"))?;
        serde_json::to_string(&keys).map_err(|error| error.to_string())
    }

    /// Sends a GET request to `url` and returns the response body.
    async fn get(&self, url: &str, deadline: Instant) -> Result<Bytes, String> {
        let uri: Uri = url.parse().map_err(|_| format!("{url:?} is not a valid URL"))?;
        let (Some("https"), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
            return Err(format!("{url:?} does not begin with https://"));
        };

        let is_listed = || self.hosts.iter().any(|host| is_same_server(host, authority));
        let tls = match &self.tls {
            Some(tls) if is_listed() => tls,
            _ => {
                return Err(format!(
                    "this node may not contact {authority}; add it to web_identity.hosts in the configuration"
                ));
            }
        };

        let endpoint = Endpoint::from_url(&uri, || Ok(tls.clone())).map_err(|error| error.to_string())?;
        let client = Client::new(endpoint.with_address_guard(is_allowed_address));
        let request = Request::get(uri.clone())
            .header(ACCEPT, MEDIA_TYPES)
            .body(Bytes::new())
            .map_err(|error| format!("{authority}: {error}"))?;

        let failed = |error: HttpError| {
            let reason = kms_text::printable(&error.to_string(), QUOTED_CHARACTERS_MAX);
            match error {
                HttpError::ConnectTimeout | HttpError::Timeout => {
                    format!("no response within {} s", FETCH_TIME.as_secs())
                }
                HttpError::Unreachable(_) => format!("cannot connect to {}: {reason}", authority.host()),
                _ => format!("{authority}: {reason}"),
            }
        };
        let response = client.send(request, deadline).await.map_err(failed)?;
        match response.head.status {
            StatusCode::OK => {}
            status @ (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) => {
                return Err(format!(
                    "{url} returned {status}; it must be readable without credentials"
                ));
            }
            status => return Err(format!("{url} returned {status}")),
        }

        let response = response.read(KEY_SET_BYTES_MAX).await.map_err(failed)?;
        Ok(response.into_body())
    }
}

/// Whether a configured `host` or `host:port` names a URL's server. Case and the default port do not matter.
fn is_same_server(configured: &str, authority: &Authority) -> bool {
    let port = |authority: &Authority| authority.port_u16().unwrap_or(HTTPS_PORT);
    configured.parse().is_ok_and(|configured: Authority| {
        configured.host().eq_ignore_ascii_case(authority.host()) && port(&configured) == port(authority)
    })
}

/// Whether the server is allowed to contact an address: any except link-local and unspecified ones. Cloud
/// metadata services hand out the machine's credentials at link-local addresses.
fn is_allowed_address(address: &SocketAddr) -> bool {
    match address.ip().to_canonical() {
        IpAddr::V4(ip) => !ip.is_link_local() && !ip.is_unspecified(),
        IpAddr::V6(ip) => !ip.is_unicast_link_local() && !ip.is_unspecified(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn unconfigured_hosts_are_never_contacted() {
        let nobody = Fetcher::new(None).unwrap();
        let refused = nobody.key_set("issuer.example").await.unwrap_err();
        assert!(refused.contains("may not contact issuer.example"), "{refused}");
    }

    #[test]
    fn hosts_match_regardless_of_case_and_default_port() {
        for (configured, authority, is_same) in [
            ("issuer.example", "Issuer.Example:443", true),
            ("issuer.example:443", "issuer.example", true),
            ("issuer.example", "issuer.example:6443", false),
            ("issuer.example", "issuer.example@other.example", false),
        ] {
            assert_eq!(
                is_same_server(configured, &authority.parse().unwrap()),
                is_same,
                "{authority}"
            );
        }
    }

    #[test]
    fn link_local_addresses_are_never_contacted() {
        for (address, is_allowed) in [
            ("169.254.169.254:443", false),
            ("[fe80::1]:443", false),
            ("[::ffff:169.254.169.254]:443", false),
            ("0.0.0.0:443", false),
            ("127.0.0.1:443", true),
            ("192.0.2.1:443", true),
        ] {
            assert_eq!(
                is_allowed_address(&address.parse().unwrap()),
                is_allowed,
                "{address}"
            );
        }
    }
}
