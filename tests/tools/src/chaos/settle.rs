//! Ends a run: restarts stopped nodes, waits until the regions converge, and reads their state.

use crate::chaos::history::{Ciphertext, Finding, History, Name, Outcome};
use crate::chaos::roster::{Node, Roster};
use crate::chaos::traffic::batches::REQUEST_ID_PREFIX;
use crate::chaos::traffic::calls::Calls;
use crate::chaos::validate::audit_counts::Trail;
use crate::chaos::validate::ciphertexts::When;
use crate::chaos::validate::convergence::disagreements;
use crate::chaos::validate::observed::{Observed, ObservedKey};
use crate::chaos::watch::replication;
use anyhow::Context;
use kms_harness::cluster::Cluster;
use kms_harness::ledger::{CALL_WITHIN, within};
use kms_harness::wait::until;
use kms_proto::admin::v1::{KeyReplication, ReadAuditTrailRequest, RegionStatusRequest};
use kms_proto::kms::v1::{DescribeKeyRequest, EnableKeyRequest, ListKeyRotationsRequest, ListKeysRequest};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use tokio::task::JoinSet;

const CALLS_AT_ONCE: usize = 24;
const ATTEMPTS: usize = 10;
const PAGE: i32 = 1_000;
const TRAIL_PAGE_BYTES_MAX: usize = 64 << 20;

/// Starts any stopped nodes, and waits until replication has finished and the regions agree.
///
/// # Errors
/// Fails on timeout, with a description of what is outstanding.
pub async fn heal(cluster: &Cluster, roster: &Roster, converged_within: Duration) -> anyhow::Result<()> {
    cluster.start_all()?;
    for region in cluster.regions() {
        cluster.region_ready(region).await?;
    }
    until("replication to finish", converged_within, || {
        nothing_to_ship(roster)
    })
    .await?;
    for region in cluster.regions() {
        cluster.same_state_hash(region, converged_within).await?;
    }
    until("the regions to agree", converged_within, || async {
        let found = disagreements(&observe(roster).await?);
        let first = found.first().map_or("", |finding| finding.what.as_str());
        anyhow::ensure!(
            found.is_empty(),
            "disagreements: {}; the first is: {first}",
            found.len()
        );
        Ok(())
    })
    .await
}

async fn nothing_to_ship(roster: &Roster) -> anyhow::Result<()> {
    for region in roster.regions() {
        for node in roster.nodes(&region) {
            let (keys, peers) = replication(&mut node.admin.clone()).await?;
            for peer in peers {
                anyhow::ensure!(
                    peer.outbox_depth == 0,
                    "{} has an outbox depth of {} for {}; last failure: {:?}",
                    node.name,
                    peer.outbox_depth,
                    peer.region,
                    peer.last_failure
                );
            }
            for key in keys {
                let stuck = matches!(key.key_state.as_str(), "Creating" | "Updating") || key.rotation_pending;
                anyhow::ensure!(
                    !stuck,
                    "{} on {} is {}: {key:?}",
                    key.key_id,
                    node.name,
                    key.key_state
                );
            }
        }
    }
    Ok(())
}

/// Reads every key in every region, spreading the reads over the region's nodes.
///
/// # Errors
/// Fails if a node does not respond.
pub async fn observe(roster: &Roster) -> anyhow::Result<Observed> {
    let mut observed = Observed::new();
    for region in roster.regions() {
        let nodes = roster.nodes(&region);
        let first = nodes.first().context("the region has no nodes")?;
        let (replicated, _) = replication(&mut first.admin.clone()).await?;
        let replicated: BTreeMap<String, KeyReplication> = replicated
            .into_iter()
            .map(|key| (key.key_id.clone(), key))
            .collect();
        let mut reads = JoinSet::new();
        for (id, node) in list_keys(first).await?.into_iter().zip(nodes.iter().cycle()) {
            if reads.len() >= CALLS_AT_ONCE
                && let Some(read) = reads.join_next().await
            {
                let (id, key): (Name, ObservedKey) = read??;
                observed.insert((region.clone(), id), key);
            }
            let shown = replicated.get(&id).cloned();
            reads.spawn(read_key(node.clone(), id, shown));
        }
        while let Some(read) = reads.join_next().await {
            let (id, key) = read??;
            observed.insert((region.clone(), id), key);
        }
    }
    Ok(observed)
}

async fn list_keys(node: &Node) -> anyhow::Result<Vec<String>> {
    let mut kms = node.kms.clone();
    let mut ids = Vec::new();
    let mut marker = None;
    loop {
        let request = ListKeysRequest {
            limit: Some(PAGE),
            marker,
            ..Default::default()
        };
        let page = kms.list_keys(within(request, CALL_WITHIN)).await?.into_inner();
        ids.extend(page.keys.into_iter().map(|key| key.key_id));
        marker = page.next_marker;
        if marker.is_none() {
            return Ok(ids);
        }
    }
}

async fn read_key(
    node: Node,
    id: String,
    shown: Option<KeyReplication>,
) -> anyhow::Result<(Name, ObservedKey)> {
    let mut kms = node.kms.clone();
    let request = DescribeKeyRequest {
        key_id: id.clone(),
        ..Default::default()
    };
    let response = kms.describe_key(within(request, CALL_WITHIN)).await?.into_inner();
    let key = response
        .key_metadata
        .context("DescribeKey returned no metadata")?;
    let request = ListKeyRotationsRequest {
        key_id: id.clone(),
        include_key_material: Some("ALL_KEY_MATERIAL".to_owned()),
        limit: Some(PAGE),
        marker: None,
    };
    let mut rotations = kms
        .list_key_rotations(within(request, CALL_WITHIN))
        .await?
        .into_inner()
        .rotations;
    // Material that a lost primary prepared but never used is listed in order of arrival, which differs
    // between regions. Sort it by id, and keep the order of the rest.
    let later = rotations.get_mut(1..).unwrap_or_default();
    later.sort_by_key(|entry| {
        entry
            .key_material_id
            .clone()
            .filter(|_| entry.rotation_date.is_none())
    });
    let material = |entry: kms_proto::kms::v1::RotationsListEntry| {
        (
            entry.key_material_id.unwrap_or_default(),
            entry.key_material_state.unwrap_or_default(),
        )
    };
    let configuration = key.multi_region_configuration;
    let is_primary = configuration
        .as_ref()
        .is_some_and(|c| c.multi_region_key_type == "PRIMARY");
    let observed = ObservedKey {
        state: key.key_state,
        enabled: key.enabled,
        description: key.description,
        primary: configuration
            .and_then(|c| c.primary_key)
            .map(|primary| primary.region),
        is_primary,
        current_material: key.current_key_material_id,
        materials: rotations.into_iter().map(material).collect(),
        shared_at: shown.and_then(|key| {
            let epoch = key.epoch?;
            Some((
                epoch.counter,
                epoch.region,
                epoch.incarnation,
                key.shared_revision,
            ))
        }),
    };
    Ok((Name::from(id), observed))
}

/// Reads the records of batches from the audit trail of every current node.
///
/// # Errors
/// Fails if a node does not respond, or returns a line that is not JSON.
pub async fn read_trails(roster: &Roster) -> anyhow::Result<BTreeMap<(Name, u64), Trail>> {
    let mut trails = BTreeMap::new();
    for region in roster.regions() {
        for node in roster.nodes(&region) {
            let trail = read_trail(&node).await.with_context(|| node.name.to_string())?;
            trails.insert((region.clone(), node.name.id), trail);
        }
    }
    Ok(trails)
}

async fn read_trail(node: &Node) -> anyhow::Result<Trail> {
    let mut admin = node.admin.clone().max_decoding_message_size(TRAIL_PAGE_BYTES_MAX);
    let status = admin.region_status(within(RegionStatusRequest::default(), CALL_WITHIN));
    let generation = status.await?.into_inner().generation;

    let (mut trail, mut from, mut last) = (Trail::default(), 1, u64::MAX);
    while from <= last {
        let request = ReadAuditTrailRequest {
            node_id: kms_trail::writer_id(node.name.id, generation),
            from,
            trail: None,
        };
        let page = admin
            .read_audit_trail(within(request, CALL_WITHIN))
            .await?
            .into_inner();
        anyhow::ensure!(page.next > from, "the trail ends at line {from} of {}", page.last);
        let lines = str::from_utf8(&page.lines)?.lines();
        if from == 1 && generation > 0 {
            let first = lines.clone().find_map(|line| kms_trail::link_of(line.as_bytes()));
            trail.began = first.map(|link| UNIX_EPOCH + Duration::from_millis(link.ms));
        }
        for line in lines.filter(|line| line.contains(REQUEST_ID_PREFIX)) {
            trail.add(&serde_json::from_str(line)?);
        }
        // Each read adds a record, so the end is the one that the first read reported.
        (from, last) = (page.next, last.min(page.last));
    }
    Ok(trail)
}

/// Enables every key that was left disabled, so that all ciphertexts can be decrypted.
///
/// # Errors
/// Fails if a region rejects the request.
pub async fn enable_all(roster: &Roster, observed: &Observed) -> anyhow::Result<()> {
    for ((region, id), _) in observed.iter().filter(|(_, key)| !key.enabled) {
        let node = roster
            .nodes(region)
            .into_iter()
            .next()
            .context("the region has no nodes")?;
        let request = EnableKeyRequest {
            key_id: id.to_string(),
        };
        node.kms
            .clone()
            .enable_key(within(request, CALL_WITHIN))
            .await
            .with_context(|| format!("EnableKey of {id} in {region}"))?;
    }
    Ok(())
}

/// Decrypts every ciphertext in every region that holds its key. Returns the number of successes and the
/// findings.
pub async fn decrypt_all(roster: &Roster, history: &History, observed: &Observed) -> (u64, Vec<Finding>) {
    // Use a separate history, so that these checks do not count as traffic.
    let checks = Arc::new(History::default());
    let mut tasks = JoinSet::new();
    let mut decrypted = 0;
    for region in roster.regions() {
        let nodes = roster.nodes(&region);
        let here = history
            .ciphertexts()
            .into_iter()
            .filter(|c| observed.contains_key(&(region.clone(), c.key.clone())));
        for (ciphertext, node) in here.zip(nodes.iter().cycle()) {
            if tasks.len() >= CALLS_AT_ONCE {
                decrypted += tasks.join_next().await.map_or(0, |done| done.unwrap_or(0));
            }
            tasks.spawn(decrypt_at_last(
                Arc::clone(&checks),
                region.clone(),
                node.clone(),
                ciphertext,
            ));
        }
    }
    while let Some(done) = tasks.join_next().await {
        decrypted += done.unwrap_or(0);
    }
    (decrypted, checks.findings())
}

async fn decrypt_at_last(checks: Arc<History>, region: Name, node: Node, ciphertext: Arc<Ciphertext>) -> u64 {
    for attempt in 1..=ATTEMPTS {
        let when = if attempt == ATTEMPTS {
            When::AtTheEnd
        } else {
            When::Running
        };
        let mut calls = Calls {
            history: &checks,
            region: &region,
            node: node.name.id,
            kms: node.kms.clone(),
        };
        match calls.decrypt(&ciphertext, when).await {
            Ok(()) => return 1,
            Err(Outcome::Unknown | Outcome::Refused(_)) => {}
            Err(Outcome::Acknowledged) => break,
        }
    }
    0
}
