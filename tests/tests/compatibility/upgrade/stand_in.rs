//! An upgraded region stands in for one that still runs release 0.4.0, and `kmsctl` avoids a stand-in of 0.5.0.

use super::{EAST, WEST, released_binary, restart_with_binary, unpack};
use anyhow::ensure;
use kms_harness::aws_client::{AwsClient, signer};
use kms_harness::calls::{SETTLED, any_kms, create_key, describe, replicate, reported};
use kms_harness::cluster::ACCOUNT;
use kms_harness::failover::{enable_stand_in, let_kmsctl_fall_back};
use kms_harness::names::NodeName;
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_harness::wait::until;
use kms_proto::kms::v1::DescribeKeyRequest;
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revocations_work_beside_a_partner_of_release_2e288734() -> anyhow::Result<()> {
    let Some(packed) = released_binary("2e288734") else {
        return Ok(());
    };
    let cluster = TestCluster::make("old_partner", &[EAST, WEST], 1, |_| ()).await?;
    let (old, east) = (cluster.folder().join("released-kmsd"), NodeName::new(EAST, 1));
    unpack(&packed, &old)?;
    enable_stand_in(&cluster)?;
    append_config(&cluster, &NodeName::new(WEST, 1), "forward_plaintexts = true")?;
    cluster.node(&east).start(&old, &[])?;
    cluster.bring_up().await?;
    let kmsctl = |line: String| cluster.kmsctl(&line.split(' ').collect::<Vec<_>>());
    let mut kms = any_kms(&cluster, EAST)?;
    let (linked, single) = (
        create_key(&mut kms, true).await?,
        create_key(&mut kms, false).await?,
    );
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

    reported(&cluster, "stand_in_incomplete", "do not exchange").await?;

    // The release refuses forwarded plaintexts, but copies its blocks.
    expect(WEST, "Encrypt", &single, "DependencyTimeout").await?;
    let id = caller.access_key_id();
    for options in ["--reason test", "--reason test --all-regions"] {
        kmsctl(format!("-c {EAST} blocks add {id} {options}"))?;
        expect(EAST, "Encrypt", &linked, "UnrecognizedClient").await?;
        expect(WEST, "Encrypt", &linked, "DependencyTimeout").await?;
        kmsctl(format!("-c {EAST} blocks remove {id} --all-regions"))?;
        expect(WEST, "Encrypt", &linked, "CiphertextBlob").await?;
    }

    let refused = kmsctl(format!("-c {WEST} accounts protect {ACCOUNT}")).unwrap_err();
    assert!(refused.to_string().contains("feature level 13"), "{refused}");

    // The stand-in acknowledges no disable that the release would ignore. A direct one arrives after the upgrade.
    cluster.kill(&east)?;
    expect(WEST, "DisableKey", &linked, "feature level 13").await?;
    kmsctl(format!("-c {WEST} keys disable {linked}"))?;
    restart_with_binary(&cluster, &east, &cluster.binaries().kmsd).await?;
    kmsctl(format!("-c {EAST} region raise-feature-level"))?;
    until("the disable", SETTLED, || {
        expect(EAST, "Encrypt", &linked, "DisabledException")
    })
    .await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kmsctl_does_not_fall_back_to_release_5ec3c94d() -> anyhow::Result<()> {
    let Some(packed) = released_binary("5ec3c94d") else {
        return Ok(());
    };
    let cluster = TestCluster::make("old_stand_in", &[EAST, WEST], 1, |_| ()).await?;
    let old = cluster.folder().join("released-kmsd");
    unpack(&packed, &old)?;
    enable_stand_in(&cluster)?;
    for node in cluster.nodes() {
        cluster.node(&node).start(&old, &[])?;
    }
    cluster.bring_up().await?;

    let key = create_key(&mut any_kms(&cluster, EAST)?, true).await?;
    replicate(&cluster, EAST, WEST, &key).await?;
    let_kmsctl_fall_back(&cluster, &[WEST])?;
    cluster.kill(&NodeName::new(EAST, 1))?;

    // The release ignores the addressed region, and so would disable its own replica.
    let mut kms = any_kms(&cluster, WEST)?;
    let mut request = tonic::Request::new(DescribeKeyRequest {
        key_id: key.clone(),
        ..Default::default()
    });
    request.metadata_mut().insert("concord-region", EAST.parse()?);
    let before = kms
        .describe_key(request)
        .await?
        .into_inner()
        .key_metadata
        .unwrap();
    assert!(before.arn.contains(WEST), "{before:?}");

    for options in [&["-c", EAST][..], &["-c", WEST, "--for-region", EAST]] {
        for command in ["describe", "disable"] {
            let error = cluster
                .kmsctl(&[options, &["keys", command, &key]].concat())
                .unwrap_err();
            assert!(
                error.to_string().contains("upgrade it to release 0.6.0"),
                "{error}"
            );
        }
    }
    assert_eq!(describe(&mut kms, &key).await?.key_state, before.key_state);

    // Addressing needs no new feature level.
    restart_with_binary(&cluster, &NodeName::new(WEST, 1), &cluster.binaries().kmsd).await?;
    let described = until("the fallback", SETTLED, || async {
        cluster.kmsctl(&["-c", EAST, "keys", "describe", &key])
    })
    .await?;
    assert!(
        described.contains(&format!("arn:aws:kms:{EAST}:{ACCOUNT}:key/{key}")),
        "{described}"
    );
    cluster.passed();
    Ok(())
}
