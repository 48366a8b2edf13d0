//! Buckets with strict policies, cold storage, versions or slow listings, and the cost of an idle region.

use super::histories::restore_copy;
use super::{LOST, Scene, lose_all_disks, offline, reported, start_restored};
use anyhow::ensure;
use kms_harness::calls::{SETTLED, any_kms, create_key, log_lines};
use kms_harness::continuous_backup::{configure, wait_until_covered, wait_until_proved};
use kms_harness::documented_commands::fenced_blocks;
use kms_harness::interop::python;
use kms_harness::programs::shell;
use kms_harness::releases::{self, PREVIOUS, released_binary};
use kms_harness::s3::S3Server;
use kms_harness::s3_proxy::{S3Proxy, Traffic};
use kms_harness::summary::{figure, skipped};
use kms_harness::wait::until;
use std::path::Path;
use std::time::{Duration, Instant};

const PAGE: &str = include_str!("../../../../../docs/operations/object-storage.md");

const RELEASE_0_5_0: &str = "5ec3c94d";
const LOG_FOLDER: &str = "test-us-east-1-log";
const AUDIT: &str = "[audit]\narchive = 's3://concord/audit'\narchive_every_s = 1\n";

/// Plans a region whose bucket is behind a proxy.
pub(super) async fn plan(test: &str, nodes: u64) -> anyhow::Result<Option<(Scene, S3Proxy, S3Server)>> {
    let Some(server) = S3Server::start(test).await? else {
        return Ok(None);
    };
    let proxy = S3Proxy::start(&server).await?;

    let mut scene = Scene::plan(test, nodes).await?;
    scene.sections.clone_from(&proxy.sections);
    Ok(Some((scene, proxy, server)))
}

/// Starts the region with the server of a release, and requires backups.
async fn start_released(scene: &Scene, packed: &Path) -> anyhow::Result<()> {
    let cluster = &scene.cluster;
    configure(cluster, &scene.sections)?;
    releases::start_released(cluster, packed, &cluster.nodes())?;

    cluster.bring_up().await?;
    wait_until_covered(cluster, LOST).await?;
    cluster.kmsctl(&["backup", "require", "on"]).map(drop)
}

async fn names(server: &S3Server, folder: &str) -> anyhow::Result<Vec<String>> {
    let entries = server.store("backups")?.list(folder, None, 1_000).await?;
    Ok(entries.into_iter().map(|entry| entry.name).collect())
}

/// Lists the markers, without the record that a restore leaves beside them.
async fn markers(server: &S3Server) -> anyhow::Result<Vec<String>> {
    let mut names = names(server, LOG_FOLDER).await?;
    names.retain(|name| name.starts_with("owner"));
    Ok(names)
}

/// Uses a new key, and waits until a search of the audit archive finds that call.
async fn use_audited_key(scene: &mut Scene) -> anyhow::Result<()> {
    let since = format!("--since={}", jiff::Timestamp::now());
    let key = scene.use_new_key().await?;

    let search = [
        "audit",
        "search",
        "--archive",
        "--lines",
        "--event=Encrypt",
        &since,
    ];
    until("the call to be archived", SETTLED, || async {
        let found = scene.cluster.kmsctl(&search)?;
        ensure!(found.contains(&key), "{found}");
        Ok(())
    })
    .await
}

/// Every object moves to cold storage while the region is stopped. It needs no operator afterwards.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn encrypted_write_once_bucket_outlasts_cold_storage_and_a_restore() -> anyhow::Result<()> {
    let Some((mut scene, proxy, server)) = plan("write-once", 1).await? else {
        return Ok(());
    };
    proxy.change_rules(|rules| {
        rules.is_write_once = true;
        rules.requires_encryption = true;
    });
    scene.sections = proxy
        .sections
        .replace("[backup]", "server_side_encryption = 'AES256'\n[backup]")
        + AUDIT;
    let mut scene = scene.start().await?;
    use_audited_key(&mut scene).await?;
    assert_eq!(markers(&server).await?, ["owner"]);

    let move_to_cold_storage = || {
        proxy.change_rules(|rules| rules.cold_before = Some(Instant::now()));
        Ok(())
    };
    scene.restart_after(move_to_cold_storage).await?;
    use_audited_key(&mut scene).await?;
    assert_eq!(markers(&server).await?, ["owner", "owner-1"]);

    let verify = ["audit", "verify", "--archive"];
    let error = scene.cluster.kmsctl(&verify).unwrap_err().to_string();
    assert!(
        error.contains("is in cold storage") && error.contains("exit status: 3"),
        "{error}"
    );

    // After a retrieval, the new objects turn out to continue the old ones.
    let mut cold_before = None;
    proxy.change_rules(|rules| cold_before = rules.cold_before.take());
    scene.cluster.kmsctl(&verify)?;
    proxy.change_rules(|rules| rules.cold_before = cold_before);

    // The audit records that could show newer keys are in cold storage too.
    lose_all_disks(&mut scene.cluster, &scene.sections)?;
    offline(&scene.cluster, "restore", &["--from-newest", "--although-behind"])?;
    scene.check_restored().await?;
    assert_eq!(markers(&server).await?, ["owner", "owner-1", "owner-2"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn new_bucket_that_denies_parts_is_reported_while_backups_are_small() -> anyhow::Result<()> {
    let Some((scene, proxy, server)) = plan("denied-parts", 1).await? else {
        return Ok(());
    };
    proxy.change_rules(|rules| {
        rules.is_write_once = true;
        rules.checks_parts = true;
    });
    let scene = scene.start().await?;
    reported(
        &scene.cluster,
        "object_store_failing",
        "refuses multipart uploads",
    )
    .await?;

    // A new backup starts the next inspection immediately.
    proxy.change_rules(|rules| rules.checks_parts = false);
    scene.cluster.kmsctl(&["backup", "create", "--to-store"])?;
    until("the check to pass", SETTLED, || async {
        let report = scene.cluster.kmsctl(&["status", "--output", "json"])?;
        ensure!(!report.contains("object_store_failing"), "{report}");
        Ok(())
    })
    .await?;
    assert_eq!(
        names(&server, "test-us-east-1-checks").await?,
        ["multipart-upload"]
    );
    scene.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn failed_upload_to_a_write_once_bucket_is_repeated() -> anyhow::Result<()> {
    let Some((mut scene, proxy, mut server)) = plan("failed-upload", 1).await? else {
        return Ok(());
    };
    scene.sections += AUDIT;
    proxy.change_rules(|rules| rules.is_write_once = true);
    let mut scene = scene.start().await?;
    use_audited_key(&mut scene).await?;

    server.stop()?;
    create_key(&mut any_kms(&scene.cluster, LOST)?, false).await?;
    let node = &scene.cluster.nodes()[0];
    until("an upload to fail", SETTLED, || async {
        let failures = log_lines(&scene.cluster, node, "cannot write s3://concord/audit")?;
        ensure!(!failures.is_empty(), "no upload has failed");
        Ok(())
    })
    .await?;

    server.restart().await?;
    use_audited_key(&mut scene).await?;
    scene.restores().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn cold_marker_stops_neither_backups_nor_an_adoption_nor_a_restore() -> anyhow::Result<()> {
    let Some((scene, proxy, server)) = plan("cold-marker", 1).await? else {
        return Ok(());
    };
    let mut scene = scene.start().await?;
    let cool_all_but_a_new_backup = |scene: &Scene| {
        let before = Instant::now();
        scene.cluster.kmsctl(&["backup", "create", "--to-store"])?;
        proxy.change_rules(|rules| rules.cold_before = Some(before));
        anyhow::Ok(())
    };

    cool_all_but_a_new_backup(&scene)?;
    scene.use_new_key().await?;

    cool_all_but_a_new_backup(&scene)?;
    scene.cluster.kmsctl(&["backup", "adopt"])?;
    scene.use_new_key().await?;

    let before = Instant::now();
    scene.cluster.kmsctl(&["backup", "create", "--to-store"])?;
    lose_all_disks(&mut scene.cluster, &scene.sections)?;
    proxy.change_rules(|rules| rules.cold_before = Some(before));
    let restored = offline(&scene.cluster, "restore", &["--from-newest"])?;
    assert!(!restored.contains("cannot check"), "{restored}");

    scene.check_restored().await?;
    assert_eq!(markers(&server).await?, ["owner"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn running_region_notices_a_takeover_of_a_write_once_bucket() -> anyhow::Result<()> {
    let Some((scene, proxy, _server)) = plan("taken-over", 1).await? else {
        return Ok(());
    };
    proxy.change_rules(|rules| rules.is_write_once = true);
    Box::pin(take_over_and_back(scene.start().await?)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn previous_release_and_this_one_notice_each_others_takeover() -> anyhow::Result<()> {
    let Some(packed) = released_binary(PREVIOUS) else {
        return Ok(());
    };
    let Some((scene, _proxy, _server)) = plan("released-owner", 1).await? else {
        return Ok(());
    };
    start_released(&scene, &packed).await?;
    Box::pin(take_over_and_back(scene)).await
}

/// A restored copy takes the store from `first`, which then takes it back.
async fn take_over_and_back(mut first: Scene) -> anyhow::Result<()> {
    let take_over = ["backup", "adopt", "--take-over", "--yes"];
    let mut copy = restore_copy(&mut first).await?;
    first.use_new_key().await?;
    start_restored(&copy.cluster).await?;

    copy.cluster.kmsctl(&take_over)?;
    copy.use_new_key().await?;
    let key = first.held_back_key().await?;
    reported(&first.cluster, "backup_store_conflict", "belongs to").await?;

    first.cluster.kmsctl(&take_over)?;
    first.use_key(&key).await?;
    copy.held_back_key().await?;

    copy.cluster.passed();
    first.cluster.passed();
    Ok(())
}

/// The restarted node examines the store and continues its audit archive before its last objects are listed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn lagging_listings_cause_no_further_backup_and_no_finding() -> anyhow::Result<()> {
    let Some((mut scene, proxy, server)) = plan("lagging", 1).await? else {
        return Ok(());
    };
    proxy.change_rules(|rules| rules.listing_lag = Duration::from_secs(5));
    scene.sections += "rehearse_every_s = 1\n";
    scene.sections += AUDIT;
    let mut scene = scene.start().await?;

    scene.restart_after(|| Ok(())).await?;
    let restarted_at = Instant::now();
    scene.use_new_key().await?;
    scene.cluster.kmsctl(&["audit", "verify", "--archive"])?;
    wait_until_proved(&scene.cluster, LOST, restarted_at).await?;

    let log = std::fs::read_to_string(scene.cluster.node(&scene.cluster.nodes()[0]).log())?;
    assert!(!log.contains("a check of the backup store failed"), "{log}");
    assert_eq!(names(&server, "").await?.len(), 1);
    scene.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn manual_recovers_the_segments_behind_delete_markers() -> anyhow::Result<()> {
    if python().is_none() {
        skipped("delete markers", "the AWS CLI is not installed");
        return Ok(());
    }
    let Some((scene, _proxy, server)) = plan("delete-markers", 1).await? else {
        return Ok(());
    };
    let versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    server
        .request("PUT", "/concord?versioning=", &[], versioning)
        .await?;
    let mut scene = scene.start().await?;

    let store = server.store("backups")?;
    let folder = format!("{LOG_FOLDER}/{}", store.folders(LOG_FOLDER).await?[0]);
    let kept = names(&server, &folder).await?;
    let last_kept: u64 = kept.last().unwrap()[..20].parse()?;
    for _ in 0..2 {
        scene.use_new_key().await?;
    }

    lose_all_disks(&mut scene.cluster, &scene.sections)?;
    for name in &names(&server, &folder).await?[kept.len()..] {
        store.delete(&format!("{folder}/{name}")).await?;
    }
    let verified = offline(&scene.cluster, "verify-backup", &["--newest"])?;
    assert!(
        verified.contains(&format!("(log index {last_kept}): decrypted 3 keys")),
        "{verified}"
    );
    assert!(verified.contains("delete markers"), "{verified}");

    let (_, recipe) = fenced_blocks(PAGE, "### Delete markers")?.remove(0);
    let script = format!(
        "export AWS_ENDPOINT_URL={} AWS_SHARED_CREDENTIALS_FILE={:?} AWS_DEFAULT_REGION=us-east-1\n{}",
        server.endpoint(),
        server.credentials_file(),
        recipe.replace("prod-", "test-").replace("2027-", "2020-")
    );
    // The second run finds no markers.
    for _ in 0..2 {
        shell(scene.cluster.folder(), &script).await?;
    }

    let verified = offline(&scene.cluster, "verify-backup", &["--newest"])?;
    assert!(verified.contains("decrypted 5 keys"), "{verified}");
    offline(&scene.cluster, "restore", &["--from-newest"])?;
    scene.check_restored().await
}

/// The other files sort after the backups, and fill more than one page.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn files_of_another_program_cost_no_listing() -> anyhow::Result<()> {
    let Some((scene, proxy, server)) = plan("foreign-files", 1).await? else {
        return Ok(());
    };
    let scene = scene.start().await?;
    scene.cluster.stop_all()?;
    let listings = || {
        proxy.take_traffic();
        let printed = offline(&scene.cluster, "list-backups", &[])?;
        ensure!(printed.contains(".backup"), "{printed}");
        Ok(proxy.take_traffic().listings)
    };
    let before = listings()?;

    let store = server.store("backups")?;
    for number in 0..1_100 {
        store.put(&format!("video-{number}"), "".into()).await?;
    }
    assert_eq!(listings()?, before);
    scene.cluster.passed();
    Ok(())
}

/// The segments that an idle region has written half a day after its full backup.
const MIDDAY_SEGMENTS: u64 = 144;

/// This spans several inspections of either release.
const IDLE_WINDOW: Duration = Duration::from_secs(360);

/// Returns the traffic of an idle region with the chain of midday.
async fn idle_traffic(scene: Scene, proxy: &S3Proxy) -> anyhow::Result<Traffic> {
    let mut kms = any_kms(&scene.cluster, LOST)?;
    for _ in 0..MIDDAY_SEGMENTS {
        create_key(&mut kms, false).await?;
    }
    wait_until_covered(&scene.cluster, LOST).await?;

    proxy.take_traffic();
    tokio::time::sleep(IDLE_WINDOW).await;
    let traffic = proxy.take_traffic();

    scene.cluster.passed();
    Ok(traffic)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn idle_region_reads_a_tenth_as_often_as_release_0_5_0() -> anyhow::Result<()> {
    let Some(packed) = released_binary(RELEASE_0_5_0) else {
        return Ok(());
    };
    let Some((current, proxy, server)) = plan("idle-reads", 3).await? else {
        return Ok(());
    };
    let current = current.start().await?;

    let released_proxy = S3Proxy::start(&server).await?;
    let mut released = Scene::plan("idle-reads-released", 3).await?;
    released.sections = released_proxy
        .sections
        .replace("concord/backups", "concord/released");
    start_released(&released, &packed).await?;

    let (now, before) = tokio::try_join!(
        Box::pin(idle_traffic(current, &proxy)),
        Box::pin(idle_traffic(released, &released_proxy))
    )?;
    let summary = format!("{now:?}, against {before:?} in 0.5.0");
    figure("six idle minutes of three nodes", &summary);
    assert!(now.reads > 0 && 10 * now.reads <= before.reads, "{summary}");
    Ok(())
}
