//! After a destruction, the root key and every byte of the data folders do not yield deleted key material.

use super::disk_search::{Disks, Opened};
use super::{NewSecrets, audited, keys, move_clocks, prepare_import, region};
use anyhow::Context;
use kms_crypto::MaterialName;
use kms_crypto::wrap::MaterialContext;
use kms_domain::model::rows::MATERIAL_ROW_FORMAT;
use kms_domain::vocabulary::{KeyOrigin, KeySpec};
use kms_harness::calls::{CALL, SETTLED, any_kms, create_key, describe, reported, same_state_hash};
use kms_harness::client::exception;
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::faults::DAY_MS;
use kms_harness::imports::{delete_material, import};
use kms_harness::ledger::within;
use kms_harness::replacement::purge_logs;
use kms_harness::seals::{REGION, Witness, add_shamir, assert_fails, restart_all};
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until_true;
use kms_proto::kms::v1::{DescribeKeyRequest, ScheduleKeyDeletionRequest};
use std::collections::BTreeSet;

const DESTROY: [&str; 2] = ["region", "destroy-deleted-keys"];

const IMPORTED: [u8; 32] = *b"material that must be destroyed.";

/// The public facts about a key that its wrapped material is bound to.
struct Target(MaterialName, KeyOrigin);

impl Target {
    async fn of(cluster: &Cluster, key_id: &str) -> anyhow::Result<Self> {
        let key = describe(&mut any_kms(cluster, REGION)?, key_id).await?;
        let name = MaterialName {
            account: ACCOUNT.parse()?,
            key_id: key.key_id.parse()?,
            material_id: key
                .current_key_material_id
                .context("the key has no material")?
                .parse()?,
        };
        Ok(Self(name, key.origin.parse()?))
    }

    fn recover(&self, cluster: &Cluster, opened: &Opened) -> Option<Vec<u8>> {
        opened.material(&MaterialContext {
            cluster: &cluster.plan().cluster,
            region: &REGION.parse().unwrap(),
            name: self.0,
            spec: KeySpec::SymmetricDefault,
            origin: self.1,
            row_format: MATERIAL_ROW_FORMAT,
        })
    }
}

/// Searches all data folders with the root key that the region uses now.
async fn search(cluster: &Cluster, at_start: &BTreeSet<Vec<u8>>) -> anyhow::Result<Opened> {
    let id = keys(cluster).await?.root_key_id;
    let file = std::fs::read(cluster.folder().join(REGION).join("root.key"))?;
    let mut roots = kms_seal::parse_root_key_file(&file)?.into_iter();
    let (root, _) = roots
        .find(|(root, _)| root.id().to_string() == id)
        .context("the file lacks the key")?;
    tokio::task::block_in_place(|| {
        Disks::read(cluster)?
            .changed_since(at_start)
            .open(cluster, REGION, &root)
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn destroyed_material_cannot_be_recovered_from_the_disks_with_the_root_key() -> anyhow::Result<()> {
    let cluster = TestCluster::start("destruction", &[REGION], 3).await?;
    add_shamir(&cluster, REGION, "recovery")?;
    let at_start = Disks::read(&cluster)?.digests();
    let (witness, mut kms) = (
        Witness::create(&cluster, REGION).await?,
        any_kms(&cluster, REGION)?,
    );
    let (kept, generated) = (
        create_key(&mut kms, false).await?,
        create_key(&mut kms, false).await?,
    );
    let imported = import(
        &mut kms,
        prepare_import(any_kms(&cluster, REGION)?, &IMPORTED).await?,
    )
    .await?
    .key_id;
    let kept = Target::of(&cluster, &kept).await?;
    let deleted = [
        Target::of(&cluster, &generated).await?,
        Target::of(&cluster, &imported).await?,
    ];
    // The material now reaches the snapshots too.
    purge_logs(&cluster, REGION).await?;

    delete_material(&mut kms, &imported, None).await?;
    let request = ScheduleKeyDeletionRequest {
        key_id: generated.clone(),
        pending_window_in_days: Some(7),
    };
    kms.schedule_key_deletion(within(request, CALL)).await?;
    // The waiting period starts when the region's time next advances.
    move_clocks(&cluster, DAY_MS).await?;
    move_clocks(&cluster, 9 * DAY_MS).await?;
    let is_deleted = || async {
        let request = DescribeKeyRequest {
            key_id: generated.clone(),
            ..Default::default()
        };
        let described = kms.clone().describe_key(within(request, CALL)).await;
        described.is_err_and(|status| exception(&status) == "NotFoundException")
    };
    until_true("the key to be deleted", SETTLED, is_deleted).await?;
    same_state_hash(&cluster, REGION).await?;

    // The control: deletion alone leaves the material on the disks.
    let opened = search(&cluster, &at_start).await?;
    assert!(deleted[0].recover(&cluster, &opened).is_some());
    assert!(
        deleted[1]
            .recover(&cluster, &opened)
            .is_some_and(|material| material.ends_with(&IMPORTED))
    );

    assert_fails(
        region(&cluster, &["destroy-deleted-keys", "--resume"]),
        &["no destruction"],
    );
    assert_fails(
        region(&cluster, &["destroy-deleted-keys", "--yes"]),
        &["not complete", "--end-sessions"],
    );
    let ending = ["destroy-deleted-keys", "--resume", "--end-sessions", "--yes"];
    assert_fails(region(&cluster, &ending), &["--shares-out"]);
    reported(&cluster, "rotation_waiting", "destruction").await?;
    // A new wrapping key alone is not enough either.
    assert!(
        deleted[1]
            .recover(&cluster, &search(&cluster, &at_start).await?)
            .is_some()
    );

    let (new, last) = (
        NewSecrets::new(&cluster, "new"),
        cluster.nodes().pop().context("no nodes")?,
    );
    cluster.kill(&last)?;
    keys(&cluster).await?;
    assert_fails(
        new.begin(&cluster, &[&DESTROY[..], &["--resume"]].concat()),
        &["store the new secrets"],
    );
    let waiting = new.resume(&cluster, &[&DESTROY[..], &["--wait", "2s"]].concat());
    assert_fails(waiting, &[&format!("waiting for node {}", last.id)]);
    assert_eq!(keys(&cluster).await?.destroyed_before, None);
    cluster.start(&last)?;
    let printed = region(&cluster, &["destroy-deleted-keys", "--resume"])?;
    assert!(printed.contains("complete on every node"), "{printed}");

    let opened = search(&cluster, &at_start).await?;
    assert_eq!(opened.wrapping_key_ids(), [keys(&cluster).await?.wrapping_key_id]);
    assert!(
        kept.recover(&cluster, &opened).is_some(),
        "the search still finds a key that exists"
    );
    assert!(
        deleted
            .iter()
            .all(|target| target.recover(&cluster, &opened).is_none())
    );

    restart_all(&cluster, REGION)?;
    witness.check(&cluster).await?;
    let records = audited(&cluster, &["DestroyDeletedKeyMaterial"]).await?;
    assert_eq!(records.matches("deletedBefore").count(), 1, "{records}");
    cluster.passed();
    Ok(())
}
