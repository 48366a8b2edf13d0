//! Rotation of the root key: under load and crashes, with nodes that are down or new, and with a restore.

use super::{NewSecrets, administrator, audited, call_as, keys, keys_when, prepare_import, region, session};
use kms_harness::calls::{CALL, SETTLED, any_kms, create_key, replicate, reported, same_state_hash};
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::files::write_private;
use kms_harness::imports::import;
use kms_harness::ledger::{Writers, count, verify, within};
use kms_harness::load::each_of;
use kms_harness::names::NodeName;
use kms_harness::replacement::{add_node, start_new_node, wait_for_leader};
use kms_harness::restore::{plan_first, restore_on};
use kms_harness::seals::{
    OTHER_REGION, REGION, Witness, add_passphrase, add_pkcs11, add_shamir, all_sealed, assert_fails,
    problems, remove, restart, restart_all, seal, text, two_regions, unseal,
};
use kms_harness::softhsm::SoftHsm;
use kms_harness::summary::figure;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_proto::admin::v1::{KeyHierarchy, RotateWrappingKeyRequest};
use kms_proto::kms::v1::{CreateGrantRequest, RetireGrantRequest};
use std::fs;
use std::path::PathBuf;

const ROTATE: [&str; 2] = ["seal", "rotate"];

/// Enough keys that re-wrapping them takes several seconds.
const KEYS: u64 = 2_000;

/// Kills the leader and leaves it down.
async fn kill_leader(cluster: &Cluster) -> anyhow::Result<NodeName> {
    let leader = wait_for_leader(cluster, REGION).await?;
    cluster.kill(&leader)?;
    Ok(leader)
}

/// Configures a planned node with a root key file that no other node uses.
fn give_own_key_file(cluster: &Cluster, node: &NodeName, contents: &[u8]) -> anyhow::Result<PathBuf> {
    let config = cluster.node(node).config();
    let file = config.with_extension("own.key");
    write_private(&file, contents)?;
    let settings = fs::read_to_string(&config)?;
    let line = settings.lines().find(|line| line.contains("root.key")).unwrap();
    let setting = format!("{}= {file:?}", line.split('=').next().unwrap());
    fs::write(&config, settings.replace(line, &setting))?;
    Ok(file)
}

async fn logged(cluster: &Cluster, node: &NodeName, words: &str) -> anyhow::Result<()> {
    until(&format!("{node} to log {words:?}"), SETTLED, || async {
        anyhow::ensure!(
            fs::read_to_string(cluster.node(node).log())?.contains(words),
            "not logged yet"
        );
        Ok(())
    })
    .await
}

async fn crash_leader(cluster: &Cluster) -> anyhow::Result<()> {
    cluster.start(&kill_leader(cluster).await?)
}

fn left_to_rewrap(keys: &KeyHierarchy) -> u64 {
    keys.retiring_wrapping_keys
        .iter()
        .map(|key| key.secret_count)
        .sum()
}

async fn grant_token(cluster: &Cluster) -> anyhow::Result<String> {
    let mut kms = any_kms(cluster, REGION)?;
    let request = CreateGrantRequest {
        key_id: create_key(&mut kms, false).await?,
        grantee_principal: format!("arn:aws:iam::{ACCOUNT}:root"),
        operations: vec!["Encrypt".to_owned()],
        ..Default::default()
    };
    Ok(kms
        .create_grant(within(request, CALL))
        .await?
        .into_inner()
        .grant_token)
}

async fn rotate_wrapping_key_with_crashes(cluster: &Cluster) -> anyhow::Result<()> {
    let mut admin = cluster.admin(&wait_for_leader(cluster, REGION).await?)?;
    let rotated = admin
        .rotate_wrapping_key(within(RotateWrappingKeyRequest::default(), CALL))
        .await?;
    crash_leader(cluster).await?;
    let half = left_to_rewrap(rotated.get_ref()) / 2;
    let midway = keys_when(cluster, "half of the secrets to be re-wrapped", |keys| {
        left_to_rewrap(keys) < half
    })
    .await?;
    crash_leader(cluster).await?;
    assert!(left_to_rewrap(&midway) > 0, "re-wrapping is not paced");
    keys_when(cluster, "all secrets to be re-wrapped", |keys| {
        left_to_rewrap(keys) == 0
    })
    .await?;
    crash_leader(cluster).await?;
    cluster.region_ready(REGION).await
}

async fn rotate_root_key_with_crashes(cluster: &Cluster, new: &NewSecrets) -> anyhow::Result<()> {
    let old = keys(cluster).await?.root_key_id;
    let waits_for = |keys: &KeyHierarchy, ids: &[u64]| {
        let waiting = keys
            .root_key_rotation
            .iter()
            .flat_map(|rotation| &rotation.waiting_for);
        waiting.map(|node| &node.node_id).eq(ids)
    };
    // The first attempt loses its leader twice before the confirmation, and is cancelled.
    let cancelled = NewSecrets::new(cluster, "cancelled");
    cancelled.begin(cluster, &ROTATE)?;
    crash_leader(cluster).await?;
    keys_when(cluster, "every node to seal the key", |keys| waits_for(keys, &[])).await?;
    crash_leader(cluster).await?;
    cluster.region_ready(REGION).await?;
    assert_fails(seal(cluster, REGION, &["rotate", "--resume"]), &["--key-file"]);

    // This node misses both the cancellation and the next beginning.
    let down = kill_leader(cluster).await?;
    assert_eq!(keys(cluster).await?.root_key_id, old);
    seal(cluster, REGION, &["rotate", "--cancel"])?;
    new.begin(cluster, &ROTATE)?;
    keys_when(cluster, "the running nodes to seal the key", |keys| {
        waits_for(keys, &[down.id])
    })
    .await?;
    assert_fails(cancelled.resume(cluster, &ROTATE), &["different root key"]);
    let named = format!("waiting for node {}", down.id);
    assert_fails(
        new.resume(cluster, &["seal", "rotate", "--wait", "1s"]),
        &[&named, "seal the new root key"],
    );
    reported(cluster, "rotation_waiting", &named).await?;
    assert_eq!(keys(cluster).await?.root_key_id, old);

    // The leader dies as soon as it has committed, before the nodes have erased the old key.
    let leader = wait_for_leader(cluster, REGION).await?;
    cluster.start(&down)?;
    until("the commit", SETTLED, || async {
        let keys = cluster.status(&leader).await?.key_hierarchy.unwrap_or_default();
        anyhow::ensure!(keys.root_key_id != old, "{keys:?}");
        Ok(())
    })
    .await?;
    cluster.kill(&leader)?;
    let committed = keys(cluster)
        .await?
        .root_key_rotation
        .is_some_and(|rotation| rotation.committed);
    figure(
        "root key rotation",
        &format!("the leader died between commit and completion: {committed}"),
    );
    cluster.start(&leader)?;
    seal(cluster, REGION, &["rotate", "--resume"])?;
    crash_leader(cluster).await?;
    cluster.region_ready(REGION).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn both_keys_rotate_under_load_with_the_leader_killed_at_each_step() -> anyhow::Result<()> {
    let cluster = two_regions("rotation").await?;
    let (old_shares, user) = (
        add_shamir(&cluster, REGION, "recovery")?,
        administrator(&cluster).await?,
    );
    let (session, import_request) = (
        session(&cluster, &user, 0).await?,
        prepare_import(any_kms(&cluster, REGION)?, &[7; 32]).await?,
    );
    let (grant_token, kms) = (grant_token(&cluster).await?, any_kms(&cluster, REGION)?);
    let create = |_| {
        let mut kms = kms.clone();
        async move { create_key(&mut kms, false).await }
    };
    each_of(KEYS, create).await?;
    let key_file = cluster.folder().join(REGION).join("root.key");
    let (old_file, new) = (fs::read(&key_file)?, NewSecrets::new(&cluster, "new"));

    let writers = Writers::start(&cluster, REGION, 1).await?;
    rotate_wrapping_key_with_crashes(&cluster).await?;
    rotate_root_key_with_crashes(&cluster, &new).await?;
    let ledgers = writers.stop().await?;
    figure(
        "rotation",
        &format!("{} writes were acknowledged meanwhile", count(&ledgers)),
    );
    assert_eq!(
        fs::read(&key_file)?,
        fs::read(&new.file)?,
        "the nodes' file has only the new key"
    );

    // Only the new secrets open the region.
    write_private(&key_file, &old_file)?;
    restart_all(&cluster, REGION)?;
    all_sealed(&cluster, REGION).await?;
    assert_fails(unseal(&cluster, REGION, &old_shares), &["different root key"]);
    fs::remove_file(&key_file)?;
    unseal(&cluster, REGION, &new.share_files()?)?;
    cluster.region_ready(REGION).await?;

    verify(&cluster, &wait_for_leader(&cluster, REGION).await?, &ledgers).await?;
    let mut kms = any_kms(&cluster, REGION)?;
    import(&mut kms, import_request).await?;
    let retire = RetireGrantRequest {
        grant_token: Some(grant_token),
        ..Default::default()
    };
    kms.retire_grant(within(retire, CALL)).await?;
    for region in [REGION, OTHER_REGION] {
        call_as(&cluster, region, &session, 0).await?;
        call_as(&cluster, region, &user, 0).await?;
    }
    for (from, to) in [(REGION, OTHER_REGION), (OTHER_REGION, REGION)] {
        replicate(
            &cluster,
            from,
            to,
            &create_key(&mut any_kms(&cluster, from)?, true).await?,
        )
        .await?;
    }
    same_state_hash(&cluster, REGION).await?;

    let events = [
        "BeginRootKeyRotation",
        "ConfirmRootKeyRotation",
        "ActivateRootKey",
        "EraseRootKey",
    ];
    let logs = cluster
        .nodes()
        .into_iter()
        .map(|node| fs::read_to_string(cluster.node(&node).log()));
    let written = audited(&cluster, &events).await? + &logs.collect::<Result<String, _>>()?;
    assert!(
        !written.contains("CKMS-SHARE") && !written.to_lowercase().contains("rootkeyfile"),
        "{written}"
    );
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn rotation_with_manual_seals_survives_restarts_of_all_nodes() -> anyhow::Result<()> {
    let cluster = TestCluster::start("rotation-manual", &[REGION], 3).await?;
    let (witness, old_shares) = (
        Witness::create(&cluster, REGION).await?,
        add_shamir(&cluster, REGION, "recovery")?,
    );
    let old_passphrase = add_passphrase(&cluster, REGION, "spare")?;
    remove(&cluster, REGION, "file")?;
    let (new, passphrase) = (
        NewSecrets::new(&cluster, "new"),
        cluster.folder().join("new.passphrase"),
    );
    write_private(&passphrase, b"another long passphrase\n")?;
    assert_fails(seal(&cluster, REGION, &["rotate", "--yes"]), &["--shares-out"]);
    assert_fails(new.begin(&cluster, &ROTATE), &["no file seal"]);
    let with_passphrase = ["--passphrase-file", text(&passphrase)];
    let begin = ["rotate", "--yes", "--shares-out", text(&new.shares)];
    seal(&cluster, REGION, &[&begin[..], &with_passphrase].concat())?;
    assert_fails(seal(&cluster, REGION, &begin), &["already in progress"]);
    assert_fails(remove(&cluster, REGION, "spare"), &["rotation"]);
    let is_sealed = |keys: &KeyHierarchy| {
        keys.root_key_rotation
            .iter()
            .all(|rotation| rotation.waiting_for.is_empty())
    };
    keys_when(&cluster, "every node to seal the key", is_sealed).await?;

    // No node has the new key in memory now.
    restart_all(&cluster, REGION)?;
    all_sealed(&cluster, REGION).await?;
    unseal(&cluster, REGION, &old_shares)?;
    witness.check(&cluster).await?;
    let resume = |options: &[&str]| seal(&cluster, REGION, &[&["rotate", "--resume"], options].concat());
    let (shares, flag) = (new.share_files()?, "--share-file");
    assert_fails(
        resume(&[flag, text(&old_shares[0]), flag, text(&old_shares[1])]),
        &["different root key"],
    );
    assert_fails(
        resume(&["--passphrase-file", text(&old_passphrase)]),
        &["passphrase"],
    );
    assert_fails(
        resume(&[flag, text(&shares[0]), flag, text(&shares[1])]),
        &["\"spare\"", "--passphrase-file"],
    );
    witness
        .under_load(&cluster, async {
            tokio::task::block_in_place(|| resume(&with_passphrase))
        })
        .await?;
    assert_fails(
        seal(&cluster, REGION, &["rotate", "--cancel"]),
        &["no root key rotation"],
    );

    restart_all(&cluster, REGION)?;
    all_sealed(&cluster, REGION).await?;
    assert_fails(
        seal(
            &cluster,
            REGION,
            &["unseal", "--passphrase-file", text(&old_passphrase)],
        ),
        &["passphrase"],
    );
    seal(&cluster, REGION, &[&["unseal"][..], &with_passphrase].concat())?;
    witness.check(&cluster).await?;
    problems(&cluster, &[]).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_join_during_a_rotation_and_old_backups_need_the_old_key() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("rotation-join", &[REGION], 1).await?;
    let witness = Witness::create(&cluster, REGION).await?;
    let (key_file, backup) = (
        cluster.folder().join(REGION).join("root.key"),
        cluster.folder().join("old.backup"),
    );
    let (old_file, old) = (fs::read(&key_file)?, keys(&cluster).await?.root_key_id);
    let new = cluster.folder().join("new.key");
    seal(
        &cluster,
        REGION,
        &["rotate", "--yes", "--key-file-out", text(&new)],
    )?;
    cluster.kmsctl(&["--context", REGION, "backup", "create", "--out", text(&backup)])?;

    // The node is given only the old key.
    let during = cluster.plan_node(REGION)?;
    let own_file = give_own_key_file(&cluster, &during, &old_file)?;
    cluster.start(&during)?;
    add_node(&cluster, &during).await?;
    assert_fails(
        seal(
            &cluster,
            REGION,
            &["rotate", "--resume", "--key-file", text(&backup)],
        ),
        &["root key file"],
    );
    let printed = seal(
        &cluster,
        REGION,
        &["rotate", "--resume", "--key-file", text(&new)],
    )?;
    assert!(printed.contains(&format!("need root key {old}")), "{printed}");
    assert_eq!(fs::read(&own_file)?, fs::read(&new)?);

    let after = start_new_node(&mut cluster, REGION).await?;
    add_node(&cluster, &after).await?;

    // This node formats its folder with the old key, joins with both, and then keeps only the new one.
    let late = cluster.plan_node(REGION)?;
    let late_file = give_own_key_file(&cluster, &late, &old_file)?;
    cluster.start(&late)?;
    logged(&cluster, &late, "data folder open").await?;
    fs::write(&late_file, [old_file.clone(), fs::read(&new)?].concat())?;
    restart(&cluster, std::slice::from_ref(&late))?;
    add_node(&cluster, &late).await?;
    logged(&cluster, &late, "only the current root key opens").await?;
    fs::write(&late_file, fs::read(&new)?)?;
    restart(&cluster, &[during, after, late])?;
    witness.check(&cluster).await?;

    cluster.stop_all()?;
    let first = plan_first(&mut cluster, REGION)?;
    let source = ["--from", text(&backup)];
    let refused = restore_on(&cluster, REGION, &first, source)
        .await
        .unwrap_err()
        .to_string();
    assert!(refused.contains(&old), "{refused}");
    write_private(&key_file, &old_file)?;
    restore_on(&cluster, REGION, &first, source).await?;
    let restored = keys(&cluster).await?;
    assert_eq!((restored.root_key_id, restored.root_key_rotation), (old, None));
    region(&cluster, &["unfence", "--yes"])?;
    witness.check(&cluster).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn rotation_with_only_an_hsm_seal_needs_no_confirmation() -> anyhow::Result<()> {
    let Some(hsm) = SoftHsm::new("rotation") else {
        return Ok(());
    };
    let cluster = TestCluster::start("rotation-hsm", &[REGION], 3).await?;
    let (witness, old) = (
        Witness::create(&cluster, REGION).await?,
        keys(&cluster).await?.root_key_id,
    );
    add_pkcs11(&cluster, REGION, "hsm", &hsm)?;
    remove(&cluster, REGION, "file")?;
    let rotating = async { tokio::task::block_in_place(|| seal(&cluster, REGION, &["rotate", "--yes"])) };
    witness.under_load(&cluster, rotating).await?;
    let rotated = keys(&cluster).await?;
    assert!(
        rotated.root_key_id != old && rotated.root_key_rotation.is_none(),
        "{rotated:?}"
    );
    restart_all(&cluster, REGION)?;
    witness.check(&cluster).await?;
    cluster.passed();
    Ok(())
}
