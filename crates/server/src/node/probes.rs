//! The probes for kubelets and load balancers, which have no client certificate.
//!
//! Liveness depends on nothing but the process, because a restart cures neither a lost quorum nor a closed
//! seal. Anyone can connect, so the responses omit the reason why a node is not ready.

use super::{NodeError, ReadinessStatus, Running, plain_http};
use axum::Router;
use axum::extract::{Path, State};
use axum::routing::get;
use http::{HeaderMap, StatusCode, Uri};
use kms_domain::vocabulary::RegionName;
use kms_platform::config::Config;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// The header in which a load balancer says how many nodes of this region it uses.
const NODES_IN_USE: &str = "x-concord-nodes-in-use";

/// The header in which a load balancer says how many nodes of each partner report this region as lost, such as
/// `eu-west-1=3,ap-southeast-1=0`.
const LOST_AT: &str = "x-concord-lost-at";

/// The header in which it says, in the same form, how many nodes of each partner it uses.
const READY_AT: &str = "x-concord-ready-at";

/// The header in which a generated load balancer names its region, the revision of its file, and its machine.
const BALANCER: &str = "x-concord-balancer";

/// How long one probe waits for a catch-up.
const CATCH_UP_WAIT_MAX: Duration = Duration::from_millis(300);

/// The parameter of `/readyz` that says for how many seconds a starting node may wait until its peers reach it.
/// It is not a route of its own, so that the same probe works with older releases, which ignore it.
const WAIT_FOR_PEERS: &str = "wait_for_peers";

/// The node, once it has started.
#[derive(Clone, Default)]
pub(super) struct Probed(Arc<OnceLock<Attached>>);

struct Attached {
    node: Weak<Running>,
    started_at: Instant,
    /// Ends when the running members of the region first reach the node.
    waiting_for_peers: JoinHandle<()>,
}

impl Probed {
    /// Makes the probes report on a node that has just started.
    pub(super) fn attach(&self, running: &Arc<Running>) {
        let raft = running.raft.clone();
        self.0.get_or_init(|| Attached {
            node: Arc::downgrade(running),
            started_at: Instant::now(),
            waiting_for_peers: tokio::spawn(async move { raft.wait_until_reached().await }),
        });
    }

    fn node(&self) -> Option<Arc<Running>> {
        self.0.get()?.node.upgrade()
    }

    /// Whether the peers have reached the node, or `limit` has passed since it started. This never becomes false again.
    fn has_waited_for_peers(&self, limit: Duration) -> bool {
        self.0.get().is_some_and(|attached| {
            attached.waiting_for_peers.is_finished() || attached.started_at.elapsed() >= limit
        })
    }
}

/// Serves the probes in the background until the process exits, if they are configured.
pub(super) fn serve(config: &Config) -> Result<Probed, NodeError> {
    let probed = Probed::default();
    if let Some(probes) = &config.probes {
        let routes = Router::new()
            .route("/livez", get(async || "ok\n"))
            .route("/readyz", get(ready))
            .route("/readyz/keys", get(ready_for_keys))
            .route("/lost/{region}", get(lost))
            .with_state(probed.clone());
        let never = CancellationToken::new();
        tokio::spawn(plain_http::listen(
            "probes",
            probes.listen,
            routes,
            &config.limits,
            never,
        )?);
    }
    Ok(probed)
}

async fn ready(State(probed): State<Probed>, uri: Uri) -> (StatusCode, &'static str) {
    let Some(limit) = peer_wait_limit(&uri) else {
        return (
            StatusCode::BAD_REQUEST,
            "wait_for_peers must be a whole number of seconds\n",
        );
    };

    let is_serving = probed
        .node()
        .is_some_and(|node| node.readiness.status() == ReadinessStatus::Serving);
    response(is_serving && probed.has_waited_for_peers(limit))
}

/// Returns the value of [`WAIT_FOR_PEERS`], which is zero if it is absent, or `None` if it is invalid.
fn peer_wait_limit(uri: &Uri) -> Option<Duration> {
    for parameter in uri.query().unwrap_or_default().split('&') {
        let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        if name == WAIT_FOR_PEERS {
            return value.parse().ok().map(Duration::from_secs);
        }
    }
    Some(Duration::ZERO)
}

/// Also fails while the region may lack revocations. `/readyz` must not, because operators and peers have to reach such
/// a region. The headers can only fail their own probe, affect status or hold back an automatic failover, so they need no
/// authentication.
async fn ready_for_keys(State(probed): State<Probed>, headers: HeaderMap) -> (StatusCode, &'static str) {
    let header = |name| {
        headers
            .get(name)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
    };
    if let Some(node) = probed.node() {
        node.readiness
            .record_balancer_check(headers.contains_key(NODES_IN_USE), header(BALANCER));

        // A balancer that follows failovers would leave a partner that still works for its callers.
        for partner in node.config.stand_in_partners() {
            let follows_failovers = nodes_at(header(LOST_AT), partner).is_some();
            if follows_failovers && nodes_at(header(READY_AT), partner) != Some("0") {
                node.readiness.record_partner_reached(partner);
            }
        }
    }

    let Some(node) = serving_keys(&probed) else {
        return response(false);
    };
    let is_checked = |partner: &RegionName| {
        !header(NODES_IN_USE).is_empty()
            && nodes_at(header(LOST_AT), partner).is_some()
            && (node.config.failover.is_none() || nodes_at(header(READY_AT), partner).is_some())
    };
    let partners = node
        .raft
        .view()
        .state
        .without_retired(node.config.stand_in_partners());
    if !partners.iter().all(is_checked) {
        node.readiness.record_outdated_check();
    }
    // A region that is cut off cannot know that it was declared lost. If both sides have failed over, both stay ready.
    if reports(header(LOST_AT))
        .any(|(partner, nodes)| nodes.parse().is_ok_and(|nodes: u32| nodes > 0) && !is_lost(&node, partner))
    {
        return response(false);
    }
    // The callers may have been at a stand-in, and have revoked something there.
    if header(NODES_IN_USE) == "0" {
        let caught_up = tokio::time::timeout(CATCH_UP_WAIT_MAX, node.replication.renew_catch_up()).await;
        return response(caught_up.is_ok() && node.readiness.serves_keys());
    }
    response(true)
}

/// Splits a header such as `eu-west-1=3,ap-southeast-1=0`.
fn reports(header: &str) -> impl Iterator<Item = (&str, &str)> {
    header
        .split(',')
        .filter_map(|report| report.trim().split_once('='))
}

fn nodes_at<'h>(header: &'h str, partner: &RegionName) -> Option<&'h str> {
    reports(header).find_map(|(region, nodes)| (region == partner.as_str()).then_some(nodes))
}

/// Succeeds only if a stand-in partner is declared lost, so that no failure can look like that report.
async fn lost(State(probed): State<Probed>, Path(region): Path<String>) -> (StatusCode, &'static str) {
    if serving_keys(&probed).is_some_and(|node| is_lost(&node, &region)) {
        (StatusCode::OK, "lost\n")
    } else {
        (StatusCode::NOT_FOUND, "not known to be lost\n")
    }
}

fn serving_keys(probed: &Probed) -> Option<Arc<Running>> {
    probed.node().filter(|node| node.readiness.serves_keys())
}

fn is_lost(node: &Running, partner: &str) -> bool {
    let mut partners = node.config.stand_in_partners();
    partners.any(|region| region.as_str() == partner && node.raft.view().state.is_lost(region))
}

fn response(is_ready: bool) -> (StatusCode, &'static str) {
    if is_ready {
        (StatusCode::OK, "ok\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "not ready\n")
    }
}
