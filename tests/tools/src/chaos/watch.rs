//! Polls every region for the keys of which it claims to be primary, and updates the callers' view of the
//! keys.

use crate::chaos::history::{Claim, Finding, History, Name};
use crate::chaos::plan::one_of;
use crate::chaos::roster::Roster;
use crate::chaos::traffic::keys::Keys;
use kms_harness::client::Admin;
use kms_harness::ledger::within;
use kms_proto::admin::v1::{DescribeReplicationRequest, KeyReplication, PeerReplication};
use rand::SeedableRng;
use rand::rngs::SmallRng;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tonic::Status;

const EVERY: Duration = Duration::from_millis(400);
const CALL_WITHIN: Duration = Duration::from_secs(2);
const KEYS_PER_PAGE: i32 = 1_000;

/// The running polling tasks.
#[derive(Debug)]
pub struct Watch {
    stop: Arc<AtomicBool>,
    tasks: JoinSet<u64>,
}

impl Watch {
    /// Starts polling every region.
    pub fn start(seed: u64, history: &Arc<History>, keys: &Arc<Keys>, roster: &Roster) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let mut tasks = JoinSet::new();
        for (place, region) in (0..).zip(roster.regions()) {
            tasks.spawn(watch_region(
                SmallRng::seed_from_u64(seed ^ (0xa11 + place)),
                region,
                Arc::clone(history),
                Arc::clone(keys),
                roster.clone(),
                Arc::clone(&stop),
            ));
        }
        Self { stop, tasks }
    }

    /// Stops polling and returns the number of successful polls.
    pub async fn stop(mut self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        let mut responses = 0;
        while let Some(ended) = self.tasks.join_next().await {
            responses += ended.unwrap_or(0);
        }
        responses
    }
}

async fn watch_region(
    mut random: SmallRng,
    region: Name,
    history: Arc<History>,
    keys: Arc<Keys>,
    roster: Roster,
    stop: Arc<AtomicBool>,
) -> u64 {
    let mut responses = 0;
    // The highest epoch seen per node and key. A node's epoch for a key must never decrease, even across
    // crashes.
    let mut highest: BTreeMap<(u64, String), (u64, u64)> = BTreeMap::new();
    while !stop.load(Ordering::Relaxed) {
        let nodes = roster.nodes(&region);
        if let Some(node) = one_of(&nodes, &mut random)
            && let Ok((shown, _)) = replication(&mut node.admin.clone()).await
        {
            responses += 1;
            for key in &shown {
                let now = (epoch_counter(key), key.shared_revision);
                let before = highest.entry((node.name.id, key.key_id.clone())).or_insert(now);
                if now.0 < before.0 {
                    let what = format!(
                        "{} in {}: epoch {} after {}",
                        key.key_id, node.name, now.0, before.0
                    );
                    history.finding(Finding::new("epochs never decrease", what));
                }
                *before = (*before).max(now);
                update_known_key(&keys, &region, key);
            }
            history.claims(shown.iter().filter_map(|key| claim(&region, key)));
        }
        tokio::time::sleep(EVERY).await;
    }
    responses
}

fn epoch_counter(key: &KeyReplication) -> u64 {
    key.epoch.as_ref().map_or(0, |epoch| epoch.counter)
}

/// Returns the region's claim if it reports itself as the key's primary.
pub fn claim(region: &Name, key: &KeyReplication) -> Option<Claim> {
    let epoch = key.epoch.as_ref().filter(|_| key.role == "PRIMARY")?;
    Some(Claim {
        key: Name::from(key.key_id.as_str()),
        counter: epoch.counter,
        epoch_region: epoch.region.clone(),
        incarnation: epoch.incarnation.clone(),
        claimant: region.clone(),
    })
}

fn update_known_key(keys: &Keys, region: &Name, shown: &KeyReplication) {
    let Some(key) = keys.get(&shown.key_id) else {
        return;
    };
    if shown.key_state != "Creating" {
        key.seen_in(region);
    }
    if shown.role == "PRIMARY" {
        key.primary_seen(region, epoch_counter(shown));
    }
}

/// Fetches all pages of DescribeReplication.
///
/// # Errors
/// Returns the node's error.
pub async fn replication(admin: &mut Admin) -> Result<(Vec<KeyReplication>, Vec<PeerReplication>), Status> {
    let mut keys = Vec::new();
    let mut marker = None;
    loop {
        let request = DescribeReplicationRequest {
            limit: Some(KEYS_PER_PAGE),
            marker,
            ..Default::default()
        };
        let page = admin
            .describe_replication(within(request, CALL_WITHIN))
            .await?
            .into_inner();
        keys.extend(page.keys);
        marker = page.next_marker;
        if marker.is_none() {
            return Ok((keys, page.peers));
        }
    }
}
