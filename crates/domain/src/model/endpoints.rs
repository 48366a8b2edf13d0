//! The replication endpoints that a region publishes for its members.
//!
//! The endpoints that an operator pinned become stale as nodes are replaced. Each region therefore keeps a
//! list of its members' current endpoints and sends it, signed, to its peers. The list only says where to
//! connect. The pinned certificate authority still decides which server is trusted.

use crate::vocabulary::{Incarnation, NodeId, RegionName};
use std::collections::BTreeMap;

/// Maximum number of members in a published list.
pub const PUBLISHED_ENDPOINTS_MAX: usize = 16;

/// Maximum length of a published endpoint, in bytes.
const ENDPOINT_BYTES_MAX: usize = 256;

/// The endpoints of this region's members, or the newest list that a peer region has sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublishedEndpoints {
    /// The region whose members are listed.
    pub region: RegionName,
    /// The incarnation that published the list.
    pub incarnation: Incarnation,
    /// Increases with every change within one incarnation.
    pub version: u64,
    /// Each member's endpoint, as `https://host:port`. Several members may share one.
    pub members: BTreeMap<NodeId, String>,
}

impl PublishedEndpoints {
    /// Whether the list is not empty, is within its limit, and has only publishable endpoints.
    pub fn is_well_formed(&self) -> bool {
        (1..=PUBLISHED_ENDPOINTS_MAX).contains(&self.members.len())
            && self.members.values().all(|endpoint| is_publishable(endpoint))
    }

    /// The endpoints in the order of their node ids, each once.
    pub fn distinct(&self) -> Vec<String> {
        distinct_endpoints(self.members.values())
    }
}

/// Whether `endpoint` is `https://` followed only by the characters of a host and a port. Endpoints come from
/// other regions and appear in logs and terminals.
pub fn is_publishable(endpoint: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte);
    let authority = endpoint.strip_prefix("https://").unwrap_or_default();
    !authority.is_empty() && endpoint.len() <= ENDPOINT_BYTES_MAX && authority.bytes().all(is_allowed)
}

/// Returns the first occurrence of each endpoint, in order.
pub fn distinct_endpoints<'a>(endpoints: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    let mut distinct = Vec::new();
    for endpoint in endpoints {
        if !distinct.contains(endpoint) {
            distinct.push(endpoint.clone());
        }
    }
    distinct
}
