//! A follower forwards changes to the leader, and returns the leader's results and exceptions.

use super::{REGION, limits, pass_unless_panicked, quotas};
use anyhow::Context;
use kms_harness::calls::start_with_stable_leader;
use kms_harness::client::Kms;
use kms_harness::every_operation::every_operation_once;

/// Runs `check` against a follower in a new cluster.
async fn on_a_follower(check: impl AsyncFnOnce(&mut Kms) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let cluster = start_with_stable_leader("follower", REGION).await?;
    let leader = cluster.leader(REGION).await?;
    let follower = cluster.nodes().into_iter().find(|node| *node != leader);
    check(&mut cluster.kms(&follower.context("the region has no follower")?)?).await?;
    pass_unless_panicked(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_serves_every_operation() -> anyhow::Result<()> {
    on_a_follower(async |kms| {
        every_operation_once(kms).await?;
        limits::requests_that_are_repeated(kms).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_refuses_malformed_input() -> anyhow::Result<()> {
    on_a_follower(async |kms| {
        limits::wrong_identifiers(kms).await?;
        limits::wrong_cryptographic_parameters(kms).await?;
        limits::foreign_and_altered_ciphertexts(kms).await?;
        limits::wrong_management_parameters(kms).await?;
        limits::wrong_markers_and_states(kms).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn follower_enforces_quotas() -> anyhow::Result<()> {
    on_a_follower(async |kms| {
        quotas::aliases(kms).await?;
        quotas::tags(kms).await?;
        quotas::long_texts(kms).await?;
        quotas::random_and_data_keys(kms).await?;
        quotas::lists(kms).await?;
        quotas::request_ids(kms).await?;
        quotas::on_demand_rotations(kms).await
    })
    .await
}
