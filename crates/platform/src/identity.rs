//! Identifies the peer of a connection from the SPIFFE URI in its verified certificate.
//!
//! rustls has already verified the chain, the validity period and, for servers, the DNS name. This module
//! checks only the kind of peer and its cluster. It verifies no signatures.

use kms_client::Fingerprint;
use kms_domain::State;
use kms_domain::model::proxy_store::ProxyStore;
use kms_domain::vocabulary::{AccountId, IamId, IamKind, KmipScope, NodeId, Principal, RegionName};
use rustls_pki_types::CertificateDer;
use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;
use std::sync::Arc;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

/// The reason for rejecting a certificate that passed TLS verification. Messages contain only public names.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// The handshake ended without a client certificate.
    #[error("the peer presented no certificate")]
    NoCertificate,
    /// The certificate does not parse as X.509.
    #[error("the certificate is not valid X.509")]
    Unreadable,
    /// The certificate has no URI, or several.
    #[error("the certificate must have exactly one URI subject alternative name, but has {0}")]
    NotOneUri(usize),
    /// The URI is not a node, user or operator identity.
    #[error("the certificate's URI {0:?} is not a valid node, user or operator identity")]
    Malformed(String),
    /// The identity is not allowed on this listener.
    #[error("the certificate names {uri}, but this listener accepts only {admitted}")]
    NotAdmitted {
        /// The certificate's URI.
        uri: String,
        /// A description of the identities that the listener accepts.
        admitted: String,
    },
    /// The issuing CA has revoked the certificate.
    #[error("the certificate has been revoked")]
    Revoked,
}

/// The identity in a certificate's URI.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The cluster name, which is the SPIFFE trust domain.
    pub cluster: String,
    /// The node, user or operator.
    pub subject: Subject,
}

/// The subject of a certificate, from the path of its URI.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    /// `/region/<region>/node/<id>`.
    Node {
        /// The node's region.
        region: RegionName,
        /// The node's id within its region.
        node_id: NodeId,
    },
    /// `/account/<12 digits>/user/<name>`.
    User {
        /// The caller, as `arn:aws:iam::<account>:user/<name>`.
        principal: Principal,
    },
    /// `/account/<12 digits>/kmip/<scope>/user/<unique id>`.
    KmipClient(KmipClient),
    /// `/operator/<name>`, `/auditor/<name>` or `/viewer/<name>`.
    Operator {
        /// The operator's name.
        name: String,
        /// The first segment of the path.
        role: Role,
    },
}

/// The identity and address of a connection's peer. The client and admin listeners add it to the extensions
/// of every request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer<I> {
    /// The authenticated identity.
    pub identity: I,
    /// The remote socket address.
    pub address: SocketAddr,
}

/// An authenticated client of the KMIP listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KmipClient {
    /// The account of the scope and of the user.
    pub account: AccountId,
    /// The only scope that the client can reach.
    pub scope: KmipScope,
    /// The IAM user whose policies apply. A new user with the same name has another id.
    pub user: IamId,
    /// The certificate's fingerprint, if the client is an enrolled device.
    pub fingerprint: Option<Fingerprint>,
}

impl KmipClient {
    /// Identifies the device with this certificate. Returns `None` if several users have enrolled the
    /// certificate, so that another account's home region cannot divert the device's keys.
    pub fn enrolled(state: &State, fingerprint: Fingerprint) -> Option<Self> {
        let mut enrolments = state.kmip_devices(fingerprint.0);
        let (user, device) = enrolments.next()?;
        let other_enrolment = enrolments.next();
        if other_enrolment.is_some() {
            return None;
        }

        Some(Self {
            account: user.account,
            scope: device.scope.clone(),
            user: user.id,
            fingerprint: Some(fingerprint),
        })
    }
}

/// An authenticated client of the admin API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operator {
    /// The name in the certificate.
    pub name: Arc<str>,
    /// The role in the certificate.
    pub role: Role,
}

impl Operator {
    /// Returns the ARN for audit records. Operators belong to no account, so it has the reserved account
    /// 000000000000.
    pub fn arn(&self) -> String {
        format!("arn:aws:iam::{}:{}/{}", AccountId::FIRST, self.role, self.name)
    }
}

/// The rights of a client of the admin API. Each role includes the lower ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// May read the status and the listings.
    Viewer,
    /// May also read the audit trail.
    Auditor,
    /// May make every call.
    Operator,
}

impl Role {
    const ALL: [Self; 3] = [Self::Viewer, Self::Auditor, Self::Operator];

    const fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Auditor => "auditor",
            Self::Operator => "operator",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

impl FromStr for Identity {
    type Err = IdentityError;

    fn from_str(uri: &str) -> Result<Self, IdentityError> {
        let malformed = || IdentityError::Malformed(uri.chars().take(256).collect());
        let rest = uri.strip_prefix("spiffe://").ok_or_else(malformed)?;
        let parts: Vec<&str> = rest.split('/').collect();
        let name_fits = |name: &str| {
            let allowed = |b: u8| b.is_ascii_alphanumeric() || b"+=,.@_-".contains(&b);
            (1..=64).contains(&name.len()) && name.bytes().all(allowed)
        };

        let (cluster, subject) = match parts.as_slice() {
            [cluster, "region", region, "node", id] => {
                let region = region.parse().map_err(|_| malformed())?;
                let node_id = parse_node_id(id).ok_or_else(malformed)?;
                (cluster, Subject::Node { region, node_id })
            }
            [cluster, "account", account, "user", name] if name_fits(name) => {
                // Parse the account separately. Inside the ARN, text after a colon would become part of the
                // user name.
                let account: AccountId = account.parse().map_err(|_| malformed())?;
                let principal = format!("arn:aws:iam::{account}:user/{name}")
                    .parse()
                    .map_err(|_| malformed())?;
                (cluster, Subject::User { principal })
            }
            [cluster, "account", account, "kmip", scope, "user", user] => {
                let client = KmipClient {
                    fingerprint: None,
                    account: account.parse().map_err(|_| malformed())?,
                    scope: scope.parse().map_err(|_| malformed())?,
                    user: user
                        .parse()
                        .ok()
                        .filter(|id: &IamId| id.kind() == IamKind::User)
                        .ok_or_else(malformed)?,
                };
                (cluster, Subject::KmipClient(client))
            }
            [cluster, role, name] if name_fits(name) => {
                let role = Role::ALL
                    .into_iter()
                    .find(|known| known.as_str() == *role)
                    .ok_or_else(malformed)?;
                let name = (*name).to_owned();
                (cluster, Subject::Operator { name, role })
            }
            _ => return Err(malformed()),
        };

        if cluster.is_empty() {
            return Err(malformed());
        }
        Ok(Self {
            cluster: (*cluster).to_owned(),
            subject,
        })
    }
}

/// Accepts only decimal digits without a leading zero, so that each node has exactly one URI.
fn parse_node_id(text: &str) -> Option<NodeId> {
    let canonical = !text.starts_with('0') && text.bytes().all(|b| b.is_ascii_digit());
    if canonical { text.parse().ok() } else { None }
}

/// Returns the URI of the leaf certificate of a verified chain.
///
/// # Errors
/// If the chain is empty, or the leaf cannot be parsed or does not have exactly one URI.
pub fn uri_of(chain: &[CertificateDer<'_>]) -> Result<String, IdentityError> {
    let own = chain.first().ok_or(IdentityError::NoCertificate)?;
    let (_, certificate) = X509Certificate::from_der(own).map_err(|_| IdentityError::Unreadable)?;
    let names = certificate
        .subject_alternative_name()
        .map_err(|_| IdentityError::Unreadable)?;
    let uris: Vec<&str> = names
        .iter()
        .flat_map(|extension| &extension.value.general_names)
        .filter_map(|name| match name {
            GeneralName::URI(uri) => Some(*uri),
            _ => None,
        })
        .collect();
    match uris.as_slice() {
        [uri] => Ok((*uri).to_owned()),
        several => Err(IdentityError::NotOneUri(several.len())),
    }
}

/// Identifies a user of `cluster`, for the client listener.
///
/// # Errors
/// If the certificate does not identify a user of this cluster.
pub fn caller(cluster: &str, chain: &[CertificateDer<'_>]) -> Result<Principal, IdentityError> {
    let uri = uri_of(chain)?;
    let identity: Identity = uri.parse()?;
    match identity.subject {
        Subject::User { principal } if identity.cluster == cluster => Ok(principal),
        _ => Err(IdentityError::NotAdmitted {
            uri,
            admitted: format!("spiffe://{cluster}/account/ACCOUNT/user/NAME"),
        }),
    }
}

/// Identifies an operator, auditor or viewer of `cluster`, for the admin listener.
///
/// # Errors
/// If the certificate does not identify one of these in this cluster.
pub fn operator(cluster: &str, chain: &[CertificateDer<'_>]) -> Result<Operator, IdentityError> {
    let uri = uri_of(chain)?;
    let identity: Identity = uri.parse()?;
    match identity.subject {
        Subject::Operator { name, role } if identity.cluster == cluster => Ok(Operator {
            name: name.into(),
            role,
        }),
        _ => Err(IdentityError::NotAdmitted {
            uri,
            admitted: format!("spiffe://{cluster}/operator/NAME, /auditor/NAME and /viewer/NAME"),
        }),
    }
}

/// Identifies a KMIP client of `cluster`.
///
/// # Errors
/// If the certificate does not identify a KMIP client of this cluster.
pub fn kmip_client(cluster: &str, chain: &[CertificateDer<'_>]) -> Result<KmipClient, IdentityError> {
    let uri = uri_of(chain)?;
    match uri.parse() {
        Ok(Identity {
            cluster: named,
            subject: Subject::KmipClient(client),
        }) if named == cluster => Ok(client),
        _ => Err(IdentityError::NotAdmitted {
            uri,
            admitted: format!("spiffe://{cluster}/account/ACCOUNT/kmip/SCOPE/user/USER_ID"),
        }),
    }
}

/// Identifies a node of `cluster`, for the Raft and replication listeners. The caller must still check that
/// this region and node are allowed.
///
/// # Errors
/// If the certificate does not identify a node of this cluster.
pub fn node(cluster: &str, chain: &[CertificateDer<'_>]) -> Result<(RegionName, NodeId), IdentityError> {
    let uri = uri_of(chain)?;
    let identity: Identity = uri.parse()?;
    match identity.subject {
        Subject::Node { region, node_id } if identity.cluster == cluster => Ok((region, node_id)),
        _ => Err(IdentityError::NotAdmitted {
            uri,
            admitted: format!("spiffe://{cluster}/region/REGION/node/ID"),
        }),
    }
}

/// The DNS name in a node's Raft certificate. Using it as the TLS server name lets the standard verifier
/// distinguish nodes.
pub fn node_dns_name(cluster: &str, region: &RegionName, node_id: NodeId) -> String {
    format!("node-{node_id}.{region}.{cluster}.concord.internal")
}

/// The DNS name in the replication certificates of a region's nodes.
pub fn region_dns_name(cluster: &str, region: &RegionName) -> String {
    format!("{region}.{cluster}.concord.internal")
}

/// Returns the principal that represents a proxy store's clients in key policies and audit records.
pub fn proxy_store_arn(store: &ProxyStore) -> String {
    format!("arn:aws:iam::{}:proxy-store/{}", store.account, store.name)
}
