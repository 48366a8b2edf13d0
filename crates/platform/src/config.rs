//! The node's configuration: one TOML file, read once at start-up.
//!
//! Unknown settings are rejected, so that a misspelled one is never silently ignored. There are no
//! layers or environment overrides, so the file alone shows how a node is configured.
//! `docs/reference/configuration.md` describes every setting.

mod admin_listener;
mod backup;
mod client_listener;
mod console;
mod digests;
mod failover;
mod files;
mod hsm_clusters;
mod limits;
mod previous_kms;
mod stand_in;
mod validate;
mod xks_endpoints;
mod xks_listener;

#[cfg(test)]
mod tests;

pub use admin_listener::AdminListener;
pub use backup::Backup;
pub use client_listener::ClientListener;
pub use console::{Console, Origin, SingleSignOn};
pub use failover::Failover;
pub use files::Findings;
pub use hsm_clusters::read_trust_anchor;
pub use limits::{Consensus, Limits};
pub use previous_kms::PreviousKmsSection;
pub use stand_in::StandIn;
pub use xks_endpoints::XksEndpoint;
pub use xks_listener::XksListener;

use crate::proxy_protocol::Balancers;
use crate::tls::TlsFiles;
use kms_domain::vocabulary::{NodeId, RegionName};
use kms_text::stamp::Sections;
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;

/// The reason why a configuration cannot be used. The message names the file and the setting.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("cannot read {path}: {source}")]
    Read {
        /// The configuration file.
        path: PathBuf,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The file is not valid TOML, or a setting is unknown, missing or of the wrong type.
    #[error("{path}: {source}")]
    Parse {
        /// The configuration file.
        path: PathBuf,
        /// The parser's error, with the line and column.
        source: kms_text::TomlError,
    },
    /// A setting has an invalid value.
    #[error("{path}: {setting}: {problem}")]
    Invalid {
        /// The configuration file.
        path: PathBuf,
        /// The setting, such as `raft.advertise`.
        setting: &'static str,
        /// The problem with its value.
        problem: String,
    },
}

/// All settings of one node.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The file that the settings were read from. A node rereads its `[seal]` section.
    #[serde(skip)]
    pub path: PathBuf,
    /// Whether `kmsctl setup` has written that file.
    #[serde(skip)]
    pub is_from_setup: bool,
    /// The hashes of that file's sections.
    #[serde(skip)]
    pub sections: Sections,
    /// The name of the whole installation. It is part of every certificate identity.
    pub cluster: String,
    /// The region this node belongs to.
    #[serde(deserialize_with = "parsed")]
    pub region: RegionName,
    /// The node's id within its region, starting at 1. Only `kmsctl recover` reuses the id of a removed node.
    pub node_id: NodeId,
    /// Development or production mode.
    pub mode: Mode,
    /// How secrets are kept out of swap.
    #[serde(default)]
    pub memory: Memory,
    /// The folder that holds the node's persistent data.
    pub data_dir: PathBuf,
    /// The log format and levels.
    #[serde(default)]
    pub log: Log,
    /// The seals that protect the root key.
    #[serde(default)]
    pub seal: kms_seal::SealConfig,
    /// The listener for the gRPC API.
    pub client: ClientListener,
    /// The listener for the AWS-compatible API. It is disabled if absent.
    pub http: Option<HttpListener>,
    /// The web console on that listener. It is disabled if absent.
    pub console: Option<Console>,
    /// The regions whose AWS clients this node also serves.
    pub stand_in: Option<StandIn>,
    /// Automatic failover and failback. They are disabled if absent.
    pub failover: Option<Failover>,
    /// Whether a bootstrap creates a witness region.
    #[serde(default)]
    pub witness: bool,
    /// The listener for the XKS proxy API. It is disabled if absent.
    pub xks: Option<XksListener>,
    /// The listener for KMIP. It is disabled if absent.
    pub kmip: Option<ClientListener>,
    /// The listener for the admin API.
    pub admin: AdminListener,
    /// The listener for the other nodes of the region.
    pub raft: Listener,
    /// The listener for the nodes of other regions.
    pub replication: ReplicationListener,
    /// The listener for Prometheus.
    pub metrics: Metrics,
    /// The listener for liveness and readiness probes. It is disabled if absent.
    pub probes: Option<Probes>,
    /// Raft timeouts and sizes.
    #[serde(default)]
    pub consensus: Consensus,
    /// Limits on connections, requests and caches.
    #[serde(default)]
    pub limits: Limits,
    /// Request rate limits. There are none by default.
    #[serde(default)]
    pub rates: Rates,
    /// The audit trail's location and retention.
    #[serde(default)]
    pub audit: AuditTrail,
    /// Scheduled backups. They are disabled if absent.
    pub backup: Option<Backup>,
    /// The S3-compatible server of the buckets that other settings name.
    pub object_store: Option<kms_object_store::Settings>,
    /// The services that may act on behalf of their callers. Maps each service's name to the ARN of its user
    /// or role.
    #[serde(default)]
    pub services: BTreeMap<String, String>,
    /// The web identity providers whose signing keys this node may fetch. If absent, it fetches none.
    pub web_identity: Option<WebIdentity>,
    /// The external key store proxies that this node may contact.
    #[serde(default)]
    pub xks_endpoints: Vec<XksEndpoint>,
    /// The services that decrypt the old ciphertexts of adopted keys.
    #[serde(default)]
    pub previous_kms: Vec<PreviousKmsSection>,
    /// The clusters of HSMs that accounts may attach as custom key stores.
    #[serde(default)]
    pub hsm_clusters: Vec<kms_hsm::ClusterConfig>,
}

/// Rate limits for one node, in requests per second. An absent value means no limit.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Rates {
    /// The limit on operations that use a key, for all callers of an account together.
    pub uses_per_account: Option<u32>,
    /// The limit on operations that use a key, for one caller.
    pub uses_per_caller: Option<u32>,
    /// The limit on all other operations, for all callers of an account together.
    pub others_per_account: Option<u32>,
    /// The limit on all other operations, for one caller.
    pub others_per_caller: Option<u32>,
}

impl Rates {
    /// Returns a warning for each limit of 0, which is valid but easily mistaken for "no limit".
    pub fn warnings(&self) -> impl Iterator<Item = String> + use<> {
        let limits = [
            ("uses_per_account", self.uses_per_account),
            ("uses_per_caller", self.uses_per_caller),
            ("others_per_account", self.others_per_account),
            ("others_per_caller", self.others_per_caller),
        ];
        let zeros = limits.into_iter().filter(|(_, limit)| *limit == Some(0));
        zeros.map(|(name, _)| {
            format!(
                "rates.{name} is 0, so the node rejects all such requests; remove the setting for no limit"
            )
        })
    }
}

/// The audit trail's location and retention.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AuditTrail {
    /// The trail's folder. The default is `audit` in the data folder.
    pub folder: Option<PathBuf>,
    /// How long records are kept, in days.
    pub keep_days: u32,
    /// The trail's maximum size, in MiB. The default is half of the disk. The oldest records are deleted
    /// first.
    pub size_max_mib: Option<u64>,
    /// The disk space reserved for the trail, in MiB.
    pub reserve_mib: u64,
    /// The bucket or mounted folder to which the node uploads its records.
    pub archive: Option<kms_object_store::Location>,
    /// The time between two uploads to the archive, in seconds. The default is 10.
    pub archive_every_s: Option<u64>,
}

impl Default for AuditTrail {
    fn default() -> Self {
        Self {
            folder: None,
            keep_days: 90,
            size_max_mib: None,
            reserve_mib: 64,
            archive: None,
            archive_every_s: None,
        }
    }
}

/// The web identity providers whose signing keys a node may fetch.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WebIdentity {
    /// The hosts of the providers and of their key sets. Include the port unless it is 443.
    pub hosts: Vec<String>,
    /// A PEM file of the CAs that issue the hosts' certificates. The default is the system's trust store.
    pub ca: Option<PathBuf>,
}

/// How strictly the node enforces its security requirements at start-up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// Warns about conditions that production mode rejects, and listens on loopback addresses only.
    Development,
    /// Refuses to start with memory that can be swapped, with a development CA, or with a development root key.
    Production,
}

/// How a node keeps secrets out of swap.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Memory {
    /// The process locks all of its memory.
    #[default]
    Locked,
    /// The process checks at start-up that its machine or its cgroup has no swap.
    NoSwap,
}

/// The log format and levels.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Log {
    /// The format of each line.
    pub format: LogFormat,
    /// Levels by target, in the syntax of `tracing_subscriber::EnvFilter`, such as `info,kms_raft=debug`.
    pub filter: String,
}

impl Default for Log {
    fn default() -> Self {
        Self {
            format: LogFormat::Text,
            filter: "info".to_owned(),
        }
    }
}

/// The format of a log line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

/// A mutual TLS listener: its address, its certificate and the CAs of its clients.
///
/// The Raft listener's certificate is also the node's client certificate. Other nodes learn the Raft address
/// from `region bootstrap` and `region add-node`, not from this file.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Listener {
    /// Address and port to listen on.
    pub listen: SocketAddr,
    /// The certificate chain in PEM, with the server's certificate first.
    pub certificate: PathBuf,
    /// Private key in PEM, PKCS#8 or SEC1, mode 0600.
    pub key: PathBuf,
    /// A PEM file of the CAs that issue the clients' certificates.
    pub ca: PathBuf,
    /// A PEM file of these CAs' revocation lists.
    pub crl: Option<PathBuf>,
}

/// The listener for the AWS-compatible API. Its clients sign their requests instead of presenting a
/// certificate.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HttpListener {
    /// Address and port to listen on.
    pub listen: SocketAddr,
    /// The certificate chain in PEM, with the server's certificate first. Without it the listener uses plain
    /// HTTP.
    pub certificate: Option<PathBuf>,
    /// The private key in PEM, PKCS#8 or SEC1, mode 0600. Set it if and only if `certificate` is set.
    pub key: Option<PathBuf>,
    /// Allows plain HTTP on a non-loopback address. Use it only if something else encrypts the traffic.
    #[serde(default)]
    pub plain_beyond_loopback: bool,
    /// Whether to forward requests that are signed for a paired region, if they expose no plaintext.
    #[serde(default = "yes")]
    pub hand_on: bool,
    /// The load balancers that must send a PROXY protocol header.
    #[serde(default)]
    pub proxy_protocol_from: Balancers,
}

fn yes() -> bool {
    true
}

impl HttpListener {
    /// Returns the certificate and key files, or `None` for plain HTTP.
    pub fn tls_files(&self) -> Option<TlsFiles> {
        let (certificate, key) = self.certificate.clone().zip(self.key.clone())?;
        Some(TlsFiles::without_ca(certificate, key))
    }
}

/// The listener for the nodes of other regions.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicationListener {
    /// Address and port to listen on.
    pub listen: SocketAddr,
    /// Where other regions reach this node: `https://host:port`.
    pub advertise: String,
    /// The endpoints that other regions pin when they are paired with this one. If empty, they pin the
    /// `advertise` of every member.
    #[serde(default)]
    pub region_endpoints: Vec<String>,
    /// The certificate chain in PEM, with the node's certificate first.
    pub certificate: PathBuf,
    /// Private key in PEM, PKCS#8 or SEC1, mode 0600.
    pub key: PathBuf,
    /// A PEM file of the CAs of all regions.
    pub ca: PathBuf,
    /// A PEM file of these CAs' revocation lists.
    pub crl: Option<PathBuf>,
}

impl ReplicationListener {
    /// Returns these settings without the advertised addresses.
    pub fn listener(&self) -> Listener {
        Listener {
            listen: self.listen,
            certificate: self.certificate.clone(),
            key: self.key.clone(),
            ca: self.ca.clone(),
            crl: self.crl.clone(),
        }
    }
}

/// The listener for Prometheus: plain HTTP without authentication.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Metrics {
    /// Address and port of `/metrics`.
    pub listen: SocketAddr,
    /// Allows a non-loopback address.
    #[serde(default)]
    pub beyond_loopback: bool,
}

/// The listener for `/livez`, `/readyz` and `/readyz/keys`: plain HTTP without authentication.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Probes {
    /// Address and port to listen on.
    pub listen: SocketAddr,
}

impl Config {
    /// Reads and validates a configuration file. Relative paths are resolved against the file's folder.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or if a setting is unknown, missing, of the wrong type or invalid.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        let text = kms_text::read(path).map_err(|source| ConfigError::Read {
            path: path.to_owned(),
            source,
        })?;
        let malformed = |source: toml::de::Error| ConfigError::Parse {
            path: path.to_owned(),
            source: source.into(),
        };
        let mut config: Self = toml::from_str(&text).map_err(malformed)?;
        config.sections = Sections::parse(&text).map_err(malformed)?;
        path.clone_into(&mut config.path);
        config.is_from_setup = text.starts_with("# Written by `kmsctl setup`");
        config.resolve_paths(path.parent().unwrap_or(Path::new(".")));
        match config.first_problem() {
            None => Ok(config),
            Some((setting, problem)) => Err(ConfigError::Invalid {
                path: path.to_owned(),
                setting,
                problem,
            }),
        }
    }

    /// Returns the TLS files of a node-to-node listener, with the SPIFFE URI that its certificate must
    /// contain. The node also uses this certificate as a client.
    pub fn node_tls_files(&self, listener: &Listener) -> TlsFiles {
        let Self {
            cluster,
            region,
            node_id,
            ..
        } = self;
        TlsFiles {
            uri: Some(format!("spiffe://{cluster}/region/{region}/node/{node_id}")),
            ..listener.into()
        }
    }

    fn resolve_paths(&mut self, folder: &Path) {
        for cluster in &mut self.hsm_clusters {
            cluster.resolve_paths(folder);
        }
        self.seal.resolve_paths(folder);

        let admin = &mut self.admin;
        let raft = &mut self.raft;
        let replication = &mut self.replication;
        let of_http = self.http.iter_mut();
        let of_http = of_http.flat_map(|http| [http.certificate.as_mut(), http.key.as_mut()]);
        let lists = [&mut admin.crl, &mut raft.crl, &mut replication.crl];
        let backups = self.backup.as_mut().and_then(|backup| backup.folder.as_mut());
        let issuers = self.web_identity.as_mut().and_then(|web| web.ca.as_mut());
        let optional = of_http.chain(lists.map(Option::as_mut)).flatten();
        let optional = optional
            .chain(backups)
            .chain(
                self.object_store
                    .iter_mut()
                    .flat_map(kms_object_store::Settings::paths_mut),
            )
            .chain(issuers)
            .chain(
                self.previous_kms
                    .iter_mut()
                    .flat_map(PreviousKmsSection::paths_mut),
            )
            .chain(self.console.as_mut().and_then(|console| console.folder.as_mut()))
            .chain(self.xks_endpoints.iter_mut().flat_map(XksEndpoint::paths_mut))
            .chain(self.xks.iter_mut().flat_map(XksListener::paths_mut))
            .chain(self.client.paths_mut())
            .chain(self.kmip.iter_mut().flat_map(ClientListener::paths_mut))
            .chain(
                self.audit
                    .archive
                    .as_mut()
                    .and_then(|archive| archive.folder_mut()),
            )
            .chain(&mut self.audit.folder);

        let paths = [
            &mut self.data_dir,
            &mut admin.certificate,
            &mut admin.key,
            &mut admin.ca,
            &mut raft.certificate,
            &mut raft.key,
            &mut raft.ca,
            &mut replication.certificate,
            &mut replication.key,
            &mut replication.ca,
        ];

        for path in paths.into_iter().chain(optional) {
            // `join` leaves an absolute path unchanged.
            *path = folder.join(&*path);
        }
    }
}

/// Deserializes a string and parses it with `FromStr`.
fn parsed<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: FromStr,
    T::Err: std::fmt::Display,
{
    let text = String::deserialize(deserializer)?;
    text.parse().map_err(serde::de::Error::custom)
}
