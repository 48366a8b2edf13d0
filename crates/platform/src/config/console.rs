//! The optional `[console]` section: the web console on the listener for AWS clients.

use super::{Config, Mode};
use kms_domain::vocabulary::RegionName;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;

type Problem = (&'static str, String);

/// The account console's addresses and its single sign-on.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Console {
    /// The origin at which browsers reach the `[http]` listener.
    pub url: Origin,
    /// Further origins of this region's console, such as that of a load balancer.
    #[serde(default)]
    pub other_urls: Vec<Origin>,
    /// The origin of each other region's console. An entry for this node's region is ignored, so that all
    /// regions can share one list.
    #[serde(default)]
    pub regions: BTreeMap<String, Origin>,
    /// The OpenID Connect provider that people sign in with.
    pub single_sign_on: Option<SingleSignOn>,
    /// A folder from which to read the pages instead of the embedded ones. For development mode only.
    pub folder: Option<PathBuf>,
}

/// An OpenID Connect provider, and the roles that its users may try to assume. All of it is public.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SingleSignOn {
    /// The provider's name on the sign-in page.
    pub name: Option<String>,
    /// The provider's issuer URL.
    pub issuer: String,
    /// The id of a public client that is registered with the provider.
    pub client_id: String,
    /// The ARNs of the roles that the sign-in page offers.
    pub roles: Vec<String>,
    /// The scopes to request.
    #[serde(default = "SingleSignOn::scopes")]
    pub scopes: Vec<String>,
    /// The origin of the provider's token endpoint, if it differs from the issuer's.
    pub token_origin: Option<Origin>,
}

/// A scheme, host and port as browsers write them: in lower case, and without a default port.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Origin(String);

impl Origin {
    /// Returns the whole origin, such as `https://kms.example.com:7106`.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the value of the `Host` header that browsers send to this origin.
    pub fn authority(&self) -> &str {
        self.0.split_once("://").unwrap_or_default().1
    }
}

impl TryFrom<String> for Origin {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let malformed =
            || format!("{text:?} is not of the form https://HOST or https://HOST:PORT, without a path");

        let lower_case = text.strip_suffix('/').unwrap_or(&text).to_ascii_lowercase();
        let (scheme, authority) = lower_case.split_once("://").ok_or_else(malformed)?;
        let default_port = match scheme {
            "https" => 443,
            "http" => 80,
            _ => return Err(malformed()),
        };

        let (host, port) = match authority.rsplit_once(':') {
            Some((host, port)) if !authority.ends_with(']') => {
                (host, port.parse::<u16>().map_err(|_| malformed())?)
            }
            _ => (authority, default_port),
        };

        let in_brackets = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let ipv6 = in_brackets.and_then(|address| address.parse::<Ipv6Addr>().ok());
        let is_name = !host.is_empty()
            && host
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b));
        if port == 0 || !(is_name || ipv6.is_some()) {
            return Err(malformed());
        }

        let is_loopback = host == "localhost"
            || host.parse().is_ok_and(|address: Ipv4Addr| address.is_loopback())
            || ipv6.is_some_and(|address| address.is_loopback());
        if scheme == "http" && !is_loopback {
            return Err(format!(
                "{text:?} must use https, because browsers can sign requests only over HTTPS or on localhost"
            ));
        }

        let host = ipv6.map_or_else(|| host.to_owned(), |address| format!("[{address}]"));
        Ok(Self(if port == default_port {
            format!("{scheme}://{host}")
        } else {
            format!("{scheme}://{host}:{port}")
        }))
    }
}

impl SingleSignOn {
    fn scopes() -> Vec<String> {
        ["openid", "profile", "email"].map(str::to_owned).into()
    }

    /// Returns the origin of the issuer, or `None` if it is not an HTTPS URL.
    pub fn issuer_origin(&self) -> Option<Origin> {
        let authority = self.issuer.strip_prefix("https://")?.split('/').next()?;
        Origin::try_from(format!("https://{authority}")).ok()
    }

    fn problem(&self) -> Option<Problem> {
        let is_role = |arn: &str| arn.starts_with("arn:aws:iam::") && arn.contains(":role/");
        if self.issuer_origin().is_none() || self.issuer.contains(['?', '#']) {
            let text = format!("{:?} must be an https URL without a query", self.issuer);
            return Some(("console.single_sign_on.issuer", text));
        }
        if self.client_id.is_empty() {
            return Some(("console.single_sign_on.client_id", "must not be empty".to_owned()));
        }
        if self.roles.is_empty() || !self.roles.iter().all(|arn| is_role(arn)) {
            let text = "must list one or more ARNs of the form arn:aws:iam::ACCOUNT:role/NAME";
            return Some(("console.single_sign_on.roles", text.to_owned()));
        }
        let has_openid = self.scopes.iter().any(|scope| scope == "openid");
        (!has_openid).then(|| {
            (
                "console.single_sign_on.scopes",
                "must include \"openid\"".to_owned(),
            )
        })
    }
}

impl Config {
    /// Returns the first invalid setting of `[console]` and a description of the problem.
    pub(super) fn console_problem(&self) -> Option<Problem> {
        let console = self.console.as_ref()?;
        if self.http.is_none() {
            return Some((
                "console",
                "needs an [http] section, whose listener serves it".to_owned(),
            ));
        }
        let mut regions = console.regions.keys();
        if let Some(name) = regions.find(|name| name.parse::<RegionName>().is_err()) {
            return Some(("console.regions", format!("{name:?} is not a region name")));
        }
        if let Some(folder) = &console.folder {
            if self.mode != Mode::Development {
                return Some(("console.folder", "is allowed only in development mode".to_owned()));
            }
            if !folder.join("account/index.html").is_file() {
                let text = format!(
                    "{} has no account/index.html; use crates/console/assets",
                    folder.display()
                );
                return Some(("console.folder", text));
            }
        }
        console.single_sign_on.as_ref()?.problem()
    }
}

#[cfg(test)]
mod tests {
    use super::Origin;

    #[test]
    fn origins_are_written_as_browsers_write_them() {
        for (text, origin) in [
            ("https://KMS.example:443/", "https://kms.example"),
            ("https://kms.example:7106", "https://kms.example:7106"),
            ("http://localhost:80", "http://localhost"),
            ("http://[::1]:4599", "http://[::1]:4599"),
            ("https://[2001:0db8:0::1]", "https://[2001:db8::1]"),
        ] {
            assert_eq!(Origin::try_from(text.to_owned()).unwrap().as_str(), origin);
        }
    }

    #[test]
    fn unusable_origins_are_rejected() {
        for text in [
            "kms.example",
            "http://kms.example",
            "https://",
            "https://kms.example/console/",
            "https://kms.example:0",
            "https://user@kms.example",
            "https://kms.example; script-src *",
        ] {
            assert!(Origin::try_from(text.to_owned()).is_err(), "{text}");
        }
    }
}
