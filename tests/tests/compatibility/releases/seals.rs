//! The seals of release 583ec436, and the wrapping key and root key that it rotated.

use super::expected::{array, text};
use super::{EAST, Store, WEST, assert_backup_opens};
use kms_harness::calls::{CALL, SETTLED, kmsctl_json};
use kms_harness::cluster::Cluster;
use kms_harness::files::write_private;
use kms_harness::ledger::within;
use kms_harness::names::NodeName;
use kms_harness::restore::kmsd;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_proto::admin::v1::{GetKeyHierarchyRequest, KeyHierarchy};
use std::collections::BTreeSet;
use std::fs;

const RELEASE: &str = "583ec436";

/// The root keys of eu-west-1, as its audit trail records their rotation.
const OLD_ROOT_KEY: &str = "5254da966cd97bbb7dbd11b9763455fa";
const NEW_ROOT_KEY: &str = "40e1b7094037ae03d98bfbf21fe09fd2";

/// Returns the options that present these shares or this passphrase. The files are copied, because a
/// checkout may let others read them.
fn secret_options(cluster: &Cluster, store: &Store, names: &[&str]) -> anyhow::Result<Vec<String>> {
    let mut options = Vec::new();
    for name in names {
        let copy = cluster.folder().join(name);
        write_private(&copy, &fs::read(store.folder.join(name))?)?;
        let kind = if *name == "passphrase" {
            "passphrase"
        } else {
            "share"
        };
        options.push(format!("--{kind}-file={}", copy.display()));
    }
    Ok(options)
}

async fn key_hierarchy(cluster: &Cluster, region: &str) -> anyhow::Result<KeyHierarchy> {
    until("the key hierarchy", SETTLED, || async {
        let mut admin = cluster.admin(&NodeName::new(region, 1))?;
        let request = within(GetKeyHierarchyRequest {}, CALL);
        Ok(admin.get_key_hierarchy(request).await?.into_inner())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn release_583ec436_keeps_its_seals_and_rotated_keys() -> anyhow::Result<()> {
    let store = Store::read(RELEASE)?;
    let cluster = store.cluster(&[EAST, WEST]).await?;
    cluster.bring_up().await?;

    let east = key_hierarchy(&cluster, EAST).await?;
    let retiring = east.retiring_wrapping_keys.iter();
    let retiring: Vec<_> = retiring.map(|key| (key.id, key.secret_count)).collect();
    assert_eq!(east.wrapping_key_id, 2);
    assert_eq!(retiring, [(1, 0)], "the old key waits only for its sessions");

    let west = key_hierarchy(&cluster, WEST).await?;
    let former: Vec<_> = west.former_root_keys.iter().map(|key| &key.id).collect();
    assert_eq!(west.root_key_id, NEW_ROOT_KEY);
    assert_eq!(former, [OLD_ROOT_KEY]);
    assert_eq!(west.root_key_rotation, None);

    let status = kmsctl_json(&cluster, EAST, &["seal", "status"])?;
    let seals = array(&status["Nodes"][0]["Seals"])?.iter();
    let shown: BTreeSet<String> = seals.map(|seal| text(&seal["Name"])).collect();
    let added = array(&store.expected["seals"])?.iter().map(text);
    assert_eq!(shown, added.chain(["file".to_owned()]).collect());
    for (seal, secrets) in [
        ("recovery", &["share-0", "share-2"][..]),
        ("spoken", &["passphrase"]),
    ] {
        let options = secret_options(&cluster, &store, secrets)?;
        let mut arguments = vec!["--context", EAST, "seal", "test", seal];
        arguments.extend(options.iter().map(String::as_str));
        cluster.kmsctl(&arguments)?;
    }
    cluster.passed();
    Ok(())
}

/// The node's own root key file holds an unrelated key.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn either_seal_alone_opens_the_backup_of_release_583ec436() -> anyhow::Result<()> {
    let store = Store::read(RELEASE)?;
    let cluster = TestCluster::make("released", &[EAST], 1, |plan| plan.cluster = "local".into()).await?;
    let config = cluster.node(&NodeName::new(EAST, 1)).config();
    let config = config.display().to_string();
    let file = store.backup_file();
    let verify = |secrets: &[&str]| {
        let options = secret_options(&cluster, &store, secrets)?;
        let mut arguments = vec!["verify-backup", "--config", &config, &file];
        arguments.extend(options.iter().map(String::as_str));
        kmsd(&cluster, &arguments)
    };
    for secrets in [
        &["passphrase"][..],
        &["share-0", "share-1"],
        &["share-0", "share-2"],
        &["share-1", "share-2"],
    ] {
        assert_backup_opens(&store, &verify(secrets)?);
    }
    let refused = verify(&["share-0"]).unwrap_err().to_string();
    assert!(refused.contains("share"), "{refused}");
    cluster.passed();
    Ok(())
}
