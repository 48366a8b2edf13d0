//! The web console's static files, and the rules that both of its servers apply.
//!
//! `kmsd` serves the account pages and `kmsctl console` serves the operator pages. docs/internals/console.md
//! describes the design.

use std::borrow::Cow;
use std::path::PathBuf;

/// An embedded file: its path below `assets/`, and its contents.
type File = (&'static str, &'static [u8]);

include!(concat!(env!("OUT_DIR"), "/files.rs"));

/// One of the console's two parts. Each consists of its own folder and `shared/`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Site {
    /// The pages for key owners and an account's auditors.
    Account,
    /// The pages for operators.
    Operator,
}

impl Site {
    const fn folder(self) -> &'static str {
        match self {
            Self::Account => "account",
            Self::Operator => "operator",
        }
    }

    fn files(self) -> impl Iterator<Item = &'static File> {
        let own = match self {
            Self::Account => ACCOUNT,
            Self::Operator => OPERATOR,
        };
        own.iter().chain(SHARED)
    }
}

/// A file to send to the browser.
#[derive(Debug, Clone)]
pub struct Asset {
    /// The value of the `Content-Type` header.
    pub content_type: &'static str,
    /// The contents. They are borrowed if the file is embedded.
    pub bytes: Cow<'static, [u8]>,
}

/// The files of one site.
#[derive(Debug, Clone)]
pub struct Assets {
    site: Site,
    folder: Option<PathBuf>,
}

impl Assets {
    /// Returns the files that are compiled into the binary.
    pub const fn embedded(site: Site) -> Self {
        Self { site, folder: None }
    }

    /// Returns the files in `folder`, which is laid out like this crate's `assets/`. Each request reads its
    /// file again, so that edits need no build.
    pub const fn from_folder(site: Site, folder: PathBuf) -> Self {
        Self {
            site,
            folder: Some(folder),
        }
    }

    /// Returns the file at `path`, such as `shared/ui.js`. The empty path is the site's page.
    pub fn get(&self, path: &str) -> Option<Asset> {
        let path = match path {
            "" => Cow::Owned(format!("{}/index.html", self.site.folder())),
            // The page's relative links work only at the empty path.
            path if self.is_in_site(path) && !path.ends_with(".html") => Cow::Borrowed(path),
            _ => return None,
        };
        let content_type = content_type(&path)?;
        let bytes = match &self.folder {
            Some(folder) => Cow::Owned(std::fs::read(folder.join(&*path)).ok()?),
            None => Cow::Borrowed(self.site.files().find(|(name, _)| *name == path)?.1),
        };
        Some(Asset { content_type, bytes })
    }

    /// Returns whether `path` stays within the site's folders. It allows only plain names, so no path needs
    /// decoding or normalizing.
    fn is_in_site(&self, path: &str) -> bool {
        let is_plain = |name: &str| {
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
            !name.is_empty() && !name.starts_with('.') && name.bytes().all(is_allowed)
        };
        path.split_once('/').is_some_and(|(folder, rest)| {
            (folder == "shared" || folder == self.site.folder()) && rest.split('/').all(is_plain)
        })
    }
}

fn content_type(path: &str) -> Option<&'static str> {
    match path.rsplit_once('.')?.1 {
        "html" => Some("text/html; charset=utf-8"),
        "js" => Some("text/javascript; charset=utf-8"),
        "css" => Some("text/css; charset=utf-8"),
        "svg" => Some("image/svg+xml"),
        _ => None,
    }
}

/// Returns the headers that every response of the console carries, with names in lower case. Pages may connect
/// to their own origin and to the origins in `also_connect_to`, which the caller must have validated.
pub fn security_headers(also_connect_to: &[String]) -> Vec<(&'static str, String)> {
    let others: String = also_connect_to.iter().flat_map(|origin| [" ", origin]).collect();
    let policy = format!(
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'{others}; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
         trusted-types xml"
    );
    let constant = [
        ("cache-control", "no-store"),
        ("cross-origin-opener-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
        ("referrer-policy", "no-referrer"),
        ("x-content-type-options", "nosniff"),
        ("x-frame-options", "DENY"),
    ];
    let constant = constant.map(|(name, value)| (name, value.to_owned()));
    std::iter::once(("content-security-policy", policy))
        .chain(constant)
        .collect()
}

/// Returns whether a request's `Host` is exactly `own_authority`. A page that reaches the server by DNS
/// rebinding sends its own name instead.
pub fn is_own_host(host_header: Option<&str>, own_authority: &str) -> bool {
    host_header.is_some_and(|host| host.eq_ignore_ascii_case(own_authority))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn both_sources(site: Site) -> [Assets; 2] {
        let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("assets");
        [Assets::embedded(site), Assets::from_folder(site, folder)]
    }

    #[test]
    fn every_embedded_file_is_served() {
        for site in [Site::Account, Site::Operator] {
            for assets in both_sources(site) {
                for (name, _) in site.files() {
                    let path = if name.ends_with("/index.html") { "" } else { name };
                    assert!(assets.get(path).is_some(), "{name} cannot be served");
                }
            }
        }
    }

    #[test]
    fn paths_outside_the_site_are_not_served() {
        for assets in both_sources(Site::Account) {
            for path in [
                "operator/main.js",
                "shared/../operator/main.js",
                "shared/%2e%2e/operator/main.js",
                "shared//dom.js",
                "/shared/dom.js",
                "shared/",
                "account/index.html",
            ] {
                assert!(assets.get(path).is_none(), "{path}");
            }
        }
    }

    #[test]
    fn host_must_match_exactly() {
        assert!(is_own_host(Some("KMS.example:7106"), "kms.example:7106"));
        for host in [None, Some("kms.example"), Some("kms.example:7106.other.example")] {
            assert!(!is_own_host(host, "kms.example:7106"), "{host:?}");
        }
    }
}
