//! An upgraded region stands in for one that still runs the previous release.

use super::{EAST, PREVIOUS, WEST, released_binary, start_released};
use anyhow::ensure;
use kms_harness::aws_client::{AwsClient, signer};
use kms_harness::calls::{SETTLED, any_kms, create_key, replicate};
use kms_harness::cluster::ACCOUNT;
use kms_harness::failover::enable_stand_in;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn revocations_work_beside_a_partner_of_the_previous_release() -> anyhow::Result<()> {
    let Some(packed) = released_binary(PREVIOUS) else {
        return Ok(());
    };
    let cluster = TestCluster::make("old_partner", &[EAST, WEST], 1, |_| ()).await?;
    let east = NodeName::new(EAST, 1);
    enable_stand_in(&cluster)?;
    let old = start_released(&cluster, &packed, &cluster.nodes_of(EAST))?;
    cluster.bring_up().await?;
    let kmsctl = |line: String| cluster.kmsctl(&line.split(' ').collect::<Vec<_>>());
    let linked = create_key(&mut any_kms(&cluster, EAST)?, true).await?;
    replicate(&cluster, EAST, WEST, &linked).await?;
    kmsctl(format!("-c {EAST} replication link {linked} --yes"))?;
    let caller = signer(cluster.create_administrator(ACCOUNT).await?);
    let expect = async |region, operation, key: &str, text| {
        let client = AwsClient::new(&cluster, region, 0)?.signing_for(EAST);
        let mut request = json!({ "KeyId": key });
        if operation == "Encrypt" {
            request["Plaintext"] = "eA==".into();
        }
        let response = client.kms(&caller, operation, &request).await?;
        ensure!(
            response.to_string().contains(text),
            "{operation} in {region}: expected {text} in {response}"
        );
        Ok(())
    };

    // The stand-in asks the release for its aliases.
    kmsctl(format!("-c {EAST} aliases create alias/shared {linked}"))?;
    until("the alias", SETTLED, || {
        expect(WEST, "Encrypt", "alias/shared", "CiphertextBlob")
    })
    .await?;

    let id = caller.access_key_id();
    for options in ["--reason test --this-region", "--reason test"] {
        kmsctl(format!("-c {EAST} blocks add {id} {options}"))?;
        expect(EAST, "Encrypt", &linked, "UnrecognizedClient").await?;
        expect(WEST, "Encrypt", &linked, "DependencyTimeout").await?;
        kmsctl(format!("-c {EAST} blocks remove {id} --all-regions"))?;
        expect(WEST, "Encrypt", &linked, "CiphertextBlob").await?;
    }

    // The stand-in acknowledges a disable, and the release learns of it when it returns.
    cluster.kill(&east)?;
    until("the stand-in to disable the key", SETTLED, || {
        expect(WEST, "DisableKey", &linked, "{}")
    })
    .await?;
    cluster.node(&east).start(&old, &[])?;
    until("the disable", SETTLED, || {
        expect(EAST, "Encrypt", &linked, "DisabledException")
    })
    .await?;
    cluster.passed();
    Ok(())
}
