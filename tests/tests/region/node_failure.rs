//! Callers do not notice a dead follower, and a dead leader is replaced. With two of three nodes dead, calls
//! fail with a clear error and no data is lost. `scripts/bench recovery` checks the time limits.

use kms_harness::calls::{CALL, any_kms, create_key, describe, encrypt, same_state_hash};
use kms_harness::client::{Kms, exception};
use kms_harness::ledger::{Writers, count, decrypt, verify, wait_until_working, within};
use kms_harness::replacement::wait_for_leader;
use kms_harness::summary::figure;
use kms_harness::test_cluster::{TestCluster, rounds};
use kms_proto::kms::v1::{
    CreateKeyRequest, DecryptRequest, DescribeKeyRequest, EnableKeyRotationRequest, EncryptRequest,
    GenerateDataKeyRequest, ListKeysRequest, UpdateKeyDescriptionRequest,
};
use std::time::Duration;
use tokio::task::JoinSet;

const REGION: &str = "us-east-1";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_leader_is_replaced_without_losing_a_write() -> anyhow::Result<()> {
    let cluster = TestCluster::start("failover", &[REGION], 3).await?;
    let key = create_key(&mut any_kms(&cluster, REGION)?, false).await?;
    let ciphertext = encrypt(&mut any_kms(&cluster, REGION)?, &key, b"before").await?;
    for round in 0..rounds(2, 20) {
        let leader = wait_for_leader(&cluster, REGION).await?;
        let mut writers = Writers::start(&cluster, REGION, 4).await?;
        writers.complete_rounds(20).await?;
        cluster.kill(&leader)?;
        let survivors: Vec<_> = cluster
            .nodes_of(REGION)
            .into_iter()
            .filter(|node| *node != leader)
            .collect();
        wait_until_working(&cluster, &survivors, &key).await?;
        let acknowledged = writers.stop().await?;
        for node in &survivors {
            verify(&cluster, node, &acknowledged).await?;
            assert_eq!(decrypt(&mut cluster.kms(node)?, &ciphertext).await?, b"before");
        }
        cluster.start(&leader)?;
        cluster.region_ready(REGION).await?;
        verify(&cluster, &leader, &acknowledged).await?;
        figure(
            "leader killed",
            &format!("kill {round}: {} acknowledged writes kept", count(&acknowledged)),
        );
    }
    same_state_hash(&cluster, REGION).await?;
    cluster.passed();
    Ok(())
}

/// A deadline that ends before the node's own limit on a call.
const IMPATIENT: Duration = Duration::from_millis(500);

type Ended = (&'static str, Result<(), tonic::Status>);

/// Sends several kinds of call to one node concurrently. Returns each outcome.
async fn call_each_kind(
    kms: &Kms,
    key: &str,
    ciphertext: &[u8],
    allowed: Duration,
) -> anyhow::Result<Vec<Ended>> {
    let mut calls: JoinSet<Ended> = JoinSet::new();
    macro_rules! call {
        ($method:ident, $request:expr) => {{
            let (mut kms, request) = (kms.clone(), $request);
            calls.spawn(async move {
                let response = kms.$method(within(request, allowed)).await;
                (stringify!($method), response.map(|_| ()))
            });
        }};
    }
    let key_id = key.to_owned();
    call!(create_key, CreateKeyRequest::default());
    call!(list_keys, ListKeysRequest::default());
    call!(
        describe_key,
        DescribeKeyRequest {
            key_id: key_id.clone(),
            ..Default::default()
        }
    );
    call!(
        update_key_description,
        UpdateKeyDescriptionRequest {
            key_id: key_id.clone(),
            description: "lost?".to_owned(),
        }
    );
    call!(
        enable_key_rotation,
        EnableKeyRotationRequest {
            key_id: key_id.clone(),
            ..Default::default()
        }
    );
    call!(
        generate_data_key,
        GenerateDataKeyRequest {
            key_id: key_id.clone(),
            number_of_bytes: Some(32),
            ..Default::default()
        }
    );
    call!(
        encrypt,
        EncryptRequest {
            key_id,
            plaintext: b"x".to_vec(),
            ..Default::default()
        }
    );
    call!(
        decrypt,
        DecryptRequest {
            ciphertext_blob: Some(ciphertext.to_vec()),
            ..Default::default()
        }
    );
    let mut ended = Vec::new();
    while let Some(call) = calls.join_next().await {
        ended.push(call?);
    }
    Ok(ended)
}

/// Checks that a node without a quorum fails every call. A patient caller must get the node's own error.
async fn refuses_every_call(kms: &Kms, key: &str, ciphertext: &[u8]) -> anyhow::Result<()> {
    for allowed in [IMPATIENT, CALL] {
        for (operation, outcome) in call_each_kind(kms, key, ciphertext, allowed).await? {
            let status = outcome.expect_err(operation);
            let error_name = exception(&status);
            let own_deadline = error_name.is_empty()
                && allowed == IMPATIENT
                && matches!(
                    status.code(),
                    tonic::Code::DeadlineExceeded | tonic::Code::Cancelled
                );
            assert!(
                error_name == "DependencyTimeoutException" || own_deadline,
                "{operation}: {status:?}"
            );
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn quorum_loss_fails_calls_and_loses_no_write() -> anyhow::Result<()> {
    let cluster = TestCluster::start("no-quorum", &[REGION], 3).await?;
    let mut writers = Writers::start(&cluster, REGION, 4).await?;
    writers.complete_rounds(20).await?;
    let acknowledged = writers.stop().await?;
    let mut kms = any_kms(&cluster, REGION)?;
    let key = create_key(&mut kms, false).await?;
    let ciphertext = encrypt(&mut kms, &key, b"kept").await?;
    let nodes = cluster.nodes_of(REGION);
    for leader_survives in [true, false] {
        let leader = wait_for_leader(&cluster, REGION).await?;
        let survivor = nodes
            .iter()
            .find(|node| (**node == leader) == leader_survives)
            .unwrap();
        let mut kms = cluster.kms(survivor)?;
        assert_eq!(decrypt(&mut kms, &ciphertext).await?, b"kept");
        let dead: Vec<_> = nodes.iter().filter(|node| *node != survivor).cloned().collect();
        cluster.kill_all(&dead)?;
        refuses_every_call(&kms, &key, &ciphertext).await?;
        for node in &dead {
            cluster.start(node)?;
        }
        cluster.region_ready(REGION).await?;
        for node in &nodes {
            verify(&cluster, node, &acknowledged).await?;
            assert_eq!(decrypt(&mut cluster.kms(node)?, &ciphertext).await?, b"kept");
            // The failed UpdateKeyDescription has an unknown outcome, so either value is correct.
            let shown = describe(&mut cluster.kms(node)?, &key).await?.description;
            assert!(shown.is_empty() || shown == "lost?", "{shown}");
        }
        same_state_hash(&cluster, REGION).await?;
    }
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_operation_works_with_one_dead_node_per_region() -> anyhow::Result<()> {
    const OTHER: &str = "eu-west-1";
    let cluster = TestCluster::start("dead-node", &[REGION, OTHER], 3).await?;
    let mut dead = Vec::new();
    for region in [REGION, OTHER] {
        let leader = wait_for_leader(&cluster, region).await?;
        let follower = cluster
            .nodes_of(region)
            .into_iter()
            .find(|node| *node != leader)
            .unwrap();
        cluster.kill(&follower)?;
        dead.push(follower);
    }
    for node in cluster.nodes().iter().filter(|node| !dead.contains(node)) {
        kms_harness::every_operation::every_operation_once(&mut cluster.kms(node)?).await?;
    }
    let key = create_key(&mut any_kms(&cluster, REGION)?, true).await?;
    kms_harness::calls::replicate(&cluster, REGION, OTHER, &key).await?;
    kms_harness::failover::move_primary(&cluster, REGION, OTHER, &key).await?;
    for node in &dead {
        cluster.start(node)?;
        cluster.region_ready(&node.region).await?;
        same_state_hash(&cluster, &node.region).await?;
    }
    cluster.passed();
    Ok(())
}
