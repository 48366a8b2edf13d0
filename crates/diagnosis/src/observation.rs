//! The input of the diagnosis: what each node returned, or why it returned nothing.

use kms_proto::admin::v1::RegionStatusResponse;

/// The results of querying every context once.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    /// The observer's time, in seconds since the Unix epoch.
    pub now_s: i64,
    /// The observer's version, such as `1.2.0`.
    pub own_version: String,
    /// The path that suggested commands must pass as `--config`, if they would not find the file otherwise.
    pub config_path: Option<String>,
    /// The context whose region is suggested when several regions could take over.
    pub preferred_context: Option<String>,
    /// The contexts, in the order in which their regions are reported.
    pub contexts: Vec<ContextObservation>,
    /// The endpoints for AWS clients to which the observer tried to connect.
    pub http_endpoints: Vec<HttpEndpoint>,
    /// How their responses differ from the topology file, if the observer knows what that declares.
    pub differences: Vec<TopologyDifference>,
}

/// One way in which a region differs from the topology file.
#[derive(Clone, Debug)]
pub struct TopologyDifference {
    /// The name of the installation.
    pub cluster: String,
    /// The name of the region.
    pub region: String,
    /// What differs, and what to do.
    pub message: String,
    /// The region whose callers use a load balancer with an outdated file, if that is the difference.
    pub outdated_balancer: Option<String>,
}

/// The results for one context of `kmsctl.toml`.
#[derive(Clone, Debug, Default)]
pub struct ContextObservation {
    /// The name of the context.
    pub name: String,
    /// The context's client and admin endpoints. Contexts that share an endpoint belong to the same region.
    pub endpoints: Vec<String>,
    /// Why no node was queried: the context has no operator credentials, or they cannot be read.
    pub credentials_error: Option<String>,
    /// One entry for each admin endpoint.
    pub nodes: Vec<NodeObservation>,
    /// The context's own admin and caller certificates.
    pub own_certificates: Vec<OwnCertificate>,
    /// The endpoints that presented an expired certificate, each with the Unix time of its expiry.
    pub expired_endpoints: Vec<(String, i64)>,
}

/// The result of connecting to a context's `http_endpoint`.
#[derive(Clone, Debug, serde::Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct HttpEndpoint {
    /// The name of the context.
    pub context: String,
    /// The URL.
    pub url: String,
    /// Why the connection or its TLS handshake failed.
    pub problem: Option<String>,
}

/// A certificate with which the observer connects.
#[derive(Clone, Debug)]
pub struct OwnCertificate {
    /// The path of its file.
    pub path: String,
    /// Its identity.
    pub uri: String,
    /// The Unix time at which it expires.
    pub expires_at_s: i64,
    /// The length of its whole validity period.
    pub lifetime_s: i64,
}

/// The result of calling RegionStatus on one admin endpoint.
#[derive(Clone, Debug)]
pub struct NodeObservation {
    /// The URL that was called.
    pub endpoint: String,
    /// The response, or why there is none.
    pub result: Result<RegionStatusResponse, NodeError>,
}

/// Why a node returned no status. Each variant holds the reason as text.
#[derive(Clone, Debug)]
pub enum NodeError {
    /// The connection failed, the call timed out, or the node returned an error.
    Unreachable(String),
    /// The node is running, but one side rejected the other's certificate.
    Denied(String),
}

impl ContextObservation {
    pub(crate) fn responses(&self) -> impl Iterator<Item = &RegionStatusResponse> {
        self.nodes.iter().filter_map(|node| node.result.as_ref().ok())
    }

    /// The reason for which a certificate was rejected, provided that no node accepted the connection.
    pub(crate) fn denial(&self) -> Option<&str> {
        if self.responses().next().is_some() {
            return None;
        }
        self.nodes.iter().find_map(|node| match &node.result {
            Err(NodeError::Denied(reason)) => Some(reason.as_str()),
            _ => None,
        })
    }
}
