//! Release 0.6.0 paused the grants for a partner that ran 0.5.0. They resume once both are upgraded.

use super::{EAST, PREVIOUS, WEST, released_binary, restart_with_binary, start_released};
use anyhow::{Context, ensure};
use kms_harness::aws_client::{AwsClient, signer};
use kms_harness::calls::{SETTLED, kmsctl_json, new_user};
use kms_harness::cluster::ACCOUNT;
use kms_harness::failover::pair_as_stand_ins;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn paused_grants_reach_the_partner_after_the_upgrade() -> anyhow::Result<()> {
    let Some((owner, partner)) = released_binary(PREVIOUS).zip(released_binary("5ec3c94d")) else {
        return Ok(());
    };
    let cluster = TestCluster::make("old_partner_grants", &[EAST, WEST], 1, |_| ()).await?;
    pair_as_stand_ins(&cluster)?;
    start_released(&cluster, &owner, &cluster.nodes_of(EAST))?;
    start_released(&cluster, &partner, &cluster.nodes_of(WEST))?;
    cluster.bring_up().await?;

    let at_owner = |line: &str| kmsctl_json(&cluster, EAST, &Vec::from_iter(line.split(' ')));
    cluster.create_administrator_at_home(ACCOUNT).await?;
    until("the council", SETTLED, || async { at_owner("council form") }).await?;
    until("protection", SETTLED, || async {
        at_owner(&format!("accounts protect {ACCOUNT}"))
    })
    .await?;
    let grantee = signer(new_user(&cluster, EAST, "volumes")?);
    let created = at_owner("keys create")?;
    let key = created["KeyMetadata"]["Arn"].as_str().context("no ARN")?;
    at_owner(&format!(
        "grants create {key} --to arn:aws:iam::{ACCOUNT}:user/volumes --operation Encrypt"
    ))?;

    let has_settled = async |protection: &str| {
        let shown = at_owner(&format!("keys describe {key}"))?;
        ensure!(shown["KeyMetadata"]["OutageProtection"] == protection, "{shown}");
        let replication = at_owner("replication status")?;
        ensure!(replication["Peers"][0]["OutboxDepth"] == 0, "{replication}");
        Ok(())
    };
    until("an empty outbox", SETTLED, || has_settled("at risk: grants")).await?;

    for region in [EAST, WEST] {
        restart_with_binary(&cluster, &NodeName::new(region, 1), &cluster.binaries().kmsd).await?;
    }
    until("the copy of the grant", SETTLED, || has_settled("protected")).await?;

    let stand_in = AwsClient::new(&cluster, WEST, 0)?.signing_for(EAST);
    let request = json!({"KeyId": key, "Plaintext": "eA=="});
    let response = stand_in.kms(&grantee, "Encrypt", &request).await?;
    assert_eq!(response["KeyId"], key, "{response}");
    cluster.passed();
    Ok(())
}
