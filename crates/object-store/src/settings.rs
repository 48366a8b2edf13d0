//! The `[object_store]` section, which describes how to reach an S3-compatible server.

use crate::{Error, Result};
use serde::Deserialize;
use std::path::{Path, PathBuf};
use std::time::Duration;
use url::{Host, Url};

/// How to reach an S3-compatible server. A [`crate::Location`] selects the bucket.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// The server, as `https://host[:port]`. The default is Amazon S3 in `region`.
    pub endpoint: Option<String>,
    /// The region that requests are signed for.
    pub region: String,
    /// A private file in the format of `~/.aws/credentials`. It is read for every request.
    pub credentials_file: PathBuf,
    /// The profile in that file. The default is its only profile, or `default`.
    pub profile: Option<String>,
    /// A PEM file of the CAs that issue the server's certificate. The default is the system's trust store.
    pub ca: Option<PathBuf>,
    /// Whether a request names the bucket in its path instead of its host. By default it does if `endpoint`
    /// is set, or if the bucket's name has a dot, which Amazon's certificates do not cover.
    pub path_style: Option<bool>,
    /// Allows an `http://` endpoint that is not on loopback.
    #[serde(default)]
    pub plain_beyond_loopback: bool,
    /// Whether uploads carry `x-amz-checksum-sha256`. Buckets with Object Lock require a checksum, but some
    /// servers reject the header. A request's signature covers its body in either case.
    #[serde(default = "Settings::send_checksums")]
    pub send_checksums: bool,
    /// The value of `x-amz-server-side-encryption` in uploads, for a bucket whose policy requires it.
    pub server_side_encryption: Option<String>,
    /// The KMS key with which the server encrypts uploads. By default the server chooses it.
    pub sse_kms_key_id: Option<String>,
    /// The time limit of one request, in seconds.
    #[serde(default = "Settings::timeout_s")]
    pub timeout_s: u64,
}

impl Settings {
    const fn send_checksums() -> bool {
        true
    }

    pub(crate) const fn timeout_s() -> u64 {
        30
    }

    /// Reads the `[object_store]` section of a TOML file, and ignores the rest. Relative paths are resolved
    /// against the file's folder.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or the section is missing or invalid.
    pub fn load(path: &Path) -> Result<Self> {
        #[derive(Deserialize)]
        struct File {
            object_store: Option<Settings>,
        }
        let invalid = |problem: &str| Error::invalid(problem).during("load", path.display());
        let text = kms_text::read(path).map_err(|error| invalid(&error.to_string()))?;
        // The parser's full error quotes the line, which is a secret if this is the credentials file.
        let file: File = toml::from_str(&text).map_err(|error| {
            let before = error.span().and_then(|span| text.get(..span.start));
            let line = before.unwrap_or_default().matches('\n').count() + 1;
            invalid(&format!(
                "line {line}: {}",
                kms_text::shorten_error(error.message())
            ))
        })?;
        let mut settings = file
            .object_store
            .ok_or_else(|| invalid("it has no [object_store] section"))?;
        if let Some((setting, problem)) = settings.problem() {
            return Err(invalid(&format!("{setting}: {problem}")));
        }
        let folder = path.parent().unwrap_or(Path::new("."));
        for path in settings.paths_mut() {
            *path = folder.join(&*path);
        }
        Ok(settings)
    }

    /// Returns the paths of the files that the settings name, so that relative ones can be resolved.
    pub fn paths_mut(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        std::iter::once(&mut self.credentials_file).chain(&mut self.ca)
    }

    /// Returns the first invalid setting and a description of the problem.
    pub fn problem(&self) -> Option<(&'static str, String)> {
        let problem = |setting, text: &str| Some((setting, text.to_owned()));
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        if !(1..=63).contains(&self.region.len()) || !self.region.bytes().all(is_allowed) {
            return problem("object_store.region", "must be a name such as us-east-1");
        }
        if !(1..=600).contains(&self.timeout_s) {
            return problem("object_store.timeout_s", "must be between 1 and 600");
        }

        let Some(endpoint) = self.endpoint_url() else {
            return problem(
                "object_store.endpoint",
                "must have the form https://HOST or https://HOST:PORT, without a bucket or a user",
            );
        };
        let is_plain = endpoint.scheme() == "http";
        if is_plain && !is_loopback(&endpoint) && !self.plain_beyond_loopback {
            return problem(
                "object_store.endpoint",
                "must start with https://, unless it is a loopback address or \
                 object_store.plain_beyond_loopback is true",
            );
        }

        if is_plain && self.ca.is_some() {
            return problem("object_store.ca", "has no effect with an http:// endpoint");
        }
        if self.path_style == Some(false) && endpoint.domain().is_none() {
            return problem(
                "object_store.path_style",
                "must be true, because the endpoint is an IP address",
            );
        }
        self.encryption_problem()
    }

    fn encryption_problem(&self) -> Option<(&'static str, String)> {
        let uses_kms = match self.server_side_encryption.as_deref() {
            None | Some("AES256") => false,
            Some("aws:kms" | "aws:kms:dsse") => true,
            Some(_) => {
                let problem = "must be AES256, aws:kms or aws:kms:dsse";
                return Some(("object_store.server_side_encryption", problem.to_owned()));
            }
        };

        let key = self.sse_kms_key_id.as_ref()?;
        let problem = if !uses_kms {
            "has no effect unless object_store.server_side_encryption is aws:kms or aws:kms:dsse"
        } else if key.is_empty() || !key.bytes().all(|byte| byte.is_ascii_graphic()) {
            "must be the id or the ARN of a key"
        } else {
            return None;
        };
        Some(("object_store.sse_kms_key_id", problem.to_owned()))
    }

    /// Reads the credentials and the CAs as a request would, without contacting the server.
    ///
    /// # Errors
    /// Fails if a file is missing, malformed, or open to other users.
    pub fn check_files(&self) -> Result<()> {
        crate::bucket::check_files(self)
    }

    pub(crate) const fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout_s)
    }

    pub(crate) fn uses_tls(&self) -> bool {
        self.endpoint_url().is_none_or(|url| url.scheme() == "https")
    }

    /// Returns the URL below which the keys of `bucket` lie, without a final slash.
    pub(crate) fn bucket_url(&self, bucket: &str) -> Result<String> {
        if let Some((setting, problem)) = self.problem() {
            return Err(Error::invalid(format!("{setting}: {problem}")));
        }
        let by_default = self.endpoint.is_some() || bucket.contains('.');
        let origin = self.endpoint_url().map(|url| url.origin().ascii_serialization());
        let origin = origin.unwrap_or_default();
        let url = if self.path_style.unwrap_or(by_default) {
            format!("{origin}/{bucket}")
        } else {
            origin.replacen("://", &format!("://{bucket}."), 1)
        };
        // The client library panics on a URL that either of these parsers rejects.
        if Url::parse(&url).is_ok() && url.parse::<http::Uri>().is_ok() {
            Ok(url)
        } else {
            Err(Error::invalid(format!("{url:?} is not a valid URL")))
        }
    }

    /// Returns the endpoint, or `None` if it is malformed.
    fn endpoint_url(&self) -> Option<Url> {
        let amazon = format!("https://s3.{}.amazonaws.com", self.region);
        let url = Url::parse(self.endpoint.as_ref().unwrap_or(&amazon)).ok()?;
        let is_origin = url.as_str() == format!("{}/", url.origin().ascii_serialization());
        (is_origin && ["http", "https"].contains(&url.scheme())).then_some(url)
    }
}

fn is_loopback(url: &Url) -> bool {
    match url.host() {
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        host => host == Some(Host::Domain("localhost")),
    }
}
