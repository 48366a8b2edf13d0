//! A rotation of the root key leaves `pkcs11` seals with which the region restarts.

use super::keys_when;
use kms_harness::calls::CALL;
use kms_harness::ledger::within;
use kms_harness::seals::{REGION, Witness, add_pkcs11, configure, remove, restart_all, seal, text};
use kms_harness::softhsm::{Fault, SoftHsm};
use kms_harness::test_cluster::TestCluster;
use kms_proto::admin::v1::ConfirmRootKeyRotationRequest;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn nodes_that_share_a_token_generate_one_new_key() -> anyhow::Result<()> {
    let Some(hsm) = SoftHsm::new("shared") else {
        return Ok(());
    };
    let cluster = TestCluster::start("rotate-label", &[REGION], 3).await?;
    let witness = Witness::create(&cluster, REGION).await?;
    add_pkcs11(&cluster, REGION, "hsm", &hsm)?;
    remove(&cluster, REGION, "file")?;
    // The seal's table is the last in the file.
    configure(&cluster, REGION, "key_label = \"next-pair\"")?;
    let before_rotation = seal(&cluster, REGION, &["test"]);
    seal(&cluster, REGION, &["rotate", "--yes"])?;
    let objects = hsm.as_user(&["--list-objects", "--type", "privkey"]);
    assert_eq!(objects.matches("next-pair").count(), 1, "{objects}");
    assert!(before_rotation.is_ok(), "{before_rotation:?}");

    hsm.as_user(&["--delete-object", "--type", "privkey", "--label", "concord-seal"]);
    restart_all(&cluster, REGION)?;
    witness.check(&cluster).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_that_share_a_label_still_unseal_and_rotate() -> anyhow::Result<()> {
    let Some(hsm) = SoftHsm::new("shared") else {
        return Ok(());
    };
    let generate = || {
        hsm.as_user(&[
            "--keypairgen",
            "--key-type",
            "rsa:2048",
            "--label",
            "concord-seal",
        ])
    };
    let cluster = TestCluster::start("rotate-duplicates", &[REGION], 1).await?;
    let witness = Witness::create(&cluster, REGION).await?;
    generate();
    add_pkcs11(&cluster, REGION, "hsm", &hsm)?;
    remove(&cluster, REGION, "file")?;
    generate();
    generate();
    seal(&cluster, REGION, &["test"])?;
    seal(&cluster, REGION, &["rotate", "--yes"])?;
    restart_all(&cluster, REGION)?;
    witness.check(&cluster).await?;
    cluster.passed();
    Ok(())
}

/// The token is lost after the node has sealed the new key, while the rotation waits for the operator.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn old_key_stays_until_the_new_seal_opens() -> anyhow::Result<()> {
    let Some(hsm) = SoftHsm::new("lost") else {
        return Ok(());
    };
    let cluster = TestCluster::start("rotate-lost-token", &[REGION], 1).await?;
    add_pkcs11(&cluster, REGION, "hsm", &hsm)?;
    let file = cluster.folder().join("new.key");
    seal(
        &cluster,
        REGION,
        &["rotate", "--yes", "--key-file-out", text(&file)],
    )?;
    let before = keys_when(&cluster, "the node to seal the new key", |keys| {
        keys.root_key_rotation
            .as_ref()
            .is_some_and(|rotation| rotation.waiting_for.is_empty())
    })
    .await?;

    hsm.inject(Fault::LostToken);
    let node = &cluster.nodes()[0];
    let request = ConfirmRootKeyRotationRequest {
        root_key_file: Some(std::fs::read(&file)?),
        ..Default::default()
    };
    cluster
        .admin(node)?
        .confirm_root_key_rotation(within(request, CALL))
        .await?;
    keys_when(&cluster, "the node to finish or report a problem", |keys| {
        keys.root_key_rotation
            .as_ref()
            .is_none_or(|rotation| rotation.waiting_for.iter().any(|node| node.problem.is_some()))
    })
    .await?;
    let seals = cluster.status(node).await?.seals.unwrap_or_default().seals;
    let old_seals = seals.iter().filter(|seal| seal.root_key_id == before.root_key_id);
    assert_eq!(old_seals.count(), 2, "{seals:?}");

    hsm.wipe();
    seal(&cluster, REGION, &["rotate", "--resume"])?;
    seal(&cluster, REGION, &["test"])?;
    cluster.passed();
    Ok(())
}
