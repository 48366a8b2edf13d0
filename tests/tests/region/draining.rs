//! A node that shuts down responds to every request that it has accepted.

use anyhow::Context;
use kms_harness::calls::SETTLED;
use kms_harness::cluster::{ACCOUNT, Endpoint};
use kms_harness::http_callers::{Call, Callers, Target};
use kms_harness::summary::figure;
use kms_harness::test_cluster::{TestCluster, rounds};
use kms_harness::wait::until_true;
use kms_proto::kms::v1::CreateKeyRequest;
use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;

const REGION: &str = "us-east-1";

/// Number of callers per HTTP version. Each has its own connection to every node.
const CALLERS: usize = 4;

/// Maximum pause after each call, so that connections are often idle.
const REST_MS_MAX: usize = 20;

/// Minimum number of calls for the test to be meaningful.
const CALLS_MIN: usize = 100;

/// Whether a failed request is safe to retry: it was never sent, or the server reported it as unprocessed.
fn is_unprocessed(error: &anyhow::Error) -> bool {
    let error = error.downcast_ref::<hyper::Error>();
    let reason = error.and_then(|error| error.source()?.downcast_ref::<h2::Error>());
    let is_refused = |error: &h2::Error| {
        let left = error.is_go_away() && error.reason() == Some(h2::Reason::NO_ERROR);
        error.is_remote() && (left || error.reason() == Some(h2::Reason::REFUSED_STREAM))
    };
    error.is_some_and(hyper::Error::is_canceled) || reason.is_some_and(is_refused)
}

/// Calls each node in turn until `ended` is set, and counts the successes. Fails if a request was sent but
/// got no response, because HTTP does not allow retrying such a request.
async fn call_all(
    caller: usize,
    nodes: &[(Callers, Call)],
    ended: &AtomicBool,
    calls: &AtomicUsize,
) -> anyhow::Result<()> {
    for turn in caller.. {
        if ended.load(Ordering::Relaxed) {
            break;
        }
        let (callers, call) = &nodes[turn % nodes.len()];
        match callers.call(caller, &call.sign()?).await {
            Ok((status, body)) => {
                anyhow::ensure!(status.is_success(), "{status} {}", String::from_utf8_lossy(&body));
                calls.fetch_add(1, Ordering::Relaxed);
            }
            Err(error) => {
                let was_sent = error.is::<hyper::Error>() && !is_unprocessed(&error);
                let calls = calls.load(Ordering::Relaxed);
                anyhow::ensure!(!was_sent, "after {calls} calls: {error:#}");
            }
        }
        let rest = u64::try_from((turn * 7) % REST_MS_MAX)?;
        tokio::time::sleep(Duration::from_millis(rest)).await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_restart_leaves_no_http_request_unanswered() -> anyhow::Result<()> {
    let cluster = TestCluster::start_with("draining", &[REGION], 3, |plan| plan.http_tls = true).await?;
    let nodes = cluster.nodes_of(REGION);
    let mut kms = cluster.kms(&nodes[0])?;
    let created = kms.create_key(CreateKeyRequest::default()).await?.into_inner();
    let key = created.key_metadata.context("metadata")?.key_id;
    let credentials = cluster.create_administrator(ACCOUNT).await?;
    let (ended, mut calls) = (Arc::new(AtomicBool::new(false)), BTreeMap::new());
    let mut callers = JoinSet::new();
    for protocol in ["http/1.1", "h2"] {
        let targets = nodes.iter().map(|node| {
            let port = cluster.port(node, Endpoint::Http);
            let target = Target::new(port, &cluster.client_ca(), protocol.as_bytes())?;
            let body = format!("{{\"KeyId\":\"{key}\",\"Plaintext\":\"aGk=\"}}");
            let call = Call::new(&target, REGION, &credentials, "Encrypt", body);
            Ok((Callers::new(&target, CALLERS), call))
        });
        let targets: Arc<Vec<_>> = Arc::new(targets.collect::<anyhow::Result<_>>()?);
        let answered: &Arc<AtomicUsize> = calls.entry(protocol).or_default();
        for caller in 0..CALLERS {
            let (targets, ended, answered) = (Arc::clone(&targets), Arc::clone(&ended), Arc::clone(answered));
            callers.spawn(async move { call_all(caller, &targets, &ended, &answered).await });
        }
    }
    for node in std::iter::repeat_n(&nodes, rounds(1, 5)).flatten() {
        // Stopping blocks until the process exits, and must not stall the callers' tasks.
        tokio::task::block_in_place(|| {
            cluster.stop(node)?;
            cluster.start(node)
        })?;
        cluster.region_ready(REGION).await?;
    }
    let is_enough = || async {
        calls
            .values()
            .all(|calls| calls.load(Ordering::Relaxed) >= CALLS_MIN)
    };
    let enough = until_true("enough calls over each protocol", SETTLED, is_enough).await;
    ended.store(true, Ordering::Relaxed);
    while let Some(caller) = callers.join_next().await {
        caller??;
    }
    enough?;
    for (protocol, calls) in calls {
        let calls = calls.load(Ordering::Relaxed);
        figure(
            "a rolling restart",
            &format!("{calls} calls over {protocol}, each answered"),
        );
    }
    cluster.passed();
    Ok(())
}
