//! The input of the diagnosis: what each node returned, or why it returned nothing.

use kms_proto::admin::v1::{
    Council, DescribeReplicationResponse, GetLossesResponse, NodeHealth, PeerHealth, RegionPair,
    RegionStatusResponse,
};

/// The results of querying every context once.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    /// The observer's time, in seconds since the Unix epoch.
    pub now_s: i64,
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
    /// Additional responses, if [`needs_legacy_responses`](Self::needs_legacy_responses).
    pub legacy: Option<LegacyResponses>,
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

/// Responses that substitute for `RegionStatusResponse.health`, which older releases do not send.
#[derive(Clone, Debug, Default)]
pub struct LegacyResponses {
    /// The result of ListRegionPairs.
    pub pairs: Vec<RegionPair>,
    /// The result of GetCouncil.
    pub council: Council,
    /// The result of GetLosses, if it arrived in time.
    pub losses: Option<GetLossesResponse>,
    /// The first page of DescribeReplication, if it arrived in time.
    pub replication: Option<DescribeReplicationResponse>,
}

impl ContextObservation {
    /// Whether the region serves requests, but all of its nodes are too old to report their health. The
    /// caller should then fill in [`legacy`](Self::legacy). Without it, the region's view of its peers is
    /// unknown.
    pub fn needs_legacy_responses(&self) -> bool {
        self.responses().all(|node| node.health.is_none())
            && self.responses().any(|node| node.not_serving_reason.is_none())
    }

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

impl LegacyResponses {
    /// Builds the fields of [`NodeHealth`] that describe the region. Those that describe one node stay unset.
    pub(crate) fn to_health(&self, now_s: i64) -> NodeHealth {
        let peers: Vec<PeerHealth> = self.pairs.iter().map(|pair| self.peer(pair, now_s)).collect();
        NodeHealth {
            council_resolution: self.council.resolution,
            loss_resolution: self.losses.as_ref().map_or(0, |losses| losses.resolution),
            // Older releases do not report break-glass, but only then does a lost region refuse to follow.
            break_glass: peers.iter().any(|peer| peer.lost && peer.split_brain),
            keys_without_primary: self.losses.as_ref().map(|losses| losses.waiting),
            keys_with_rolled_back_changes: self.replication.as_ref().map(|all| all.keys_with_undone_changes),
            peers,
            ..NodeHealth::default()
        }
    }

    fn peer(&self, pair: &RegionPair, now_s: i64) -> PeerHealth {
        let identity = pair.identity.clone().unwrap_or_default();
        let name = &identity.name;
        let heartbeat = pair.greeting.as_ref();
        let mut losses = self.losses.iter().flat_map(|losses| &losses.regions);
        let mut outboxes = self.replication.iter().flat_map(|all| &all.peers);
        let lag_ms = outboxes.find(|outbox| outbox.region == *name).map(|outbox| {
            let since_s = outbox.oldest_dirty_since.map_or(now_s, |since| since.seconds);
            let lag_s = u64::try_from(now_s.saturating_sub(since_s)).unwrap_or(0);
            lag_s.saturating_mul(1_000)
        });
        PeerHealth {
            last_heard_ms: heartbeat.map(|heartbeat| heartbeat.last_heard_ms),
            problem: heartbeat.and_then(|heartbeat| heartbeat.problem.clone()),
            clock_offset_ms: heartbeat.and_then(|heartbeat| heartbeat.clock_offset_ms),
            council_member: self.council.members.iter().any(|member| member.region == *name),
            lost: losses.any(|loss| loss.region == *name && !loss.returned),
            split_brain: self.losses.iter().any(|losses| losses.unsettled.contains(name)),
            lag_ms,
            witness: false,
            feature_level: None,
            primary_keys: None,
            home_accounts: None,
            region: identity.name,
            incarnation: identity.incarnation,
        }
    }
}
