//! Data that a release stored opens completely in this version. `tests/releases` has the stores, and its
//! README explains how to add one.
//!
//! These tests do not depend on the date. Certificates are reissued, and the nodes' clocks continue from the
//! time when the store was stopped, so nothing has expired, rotated or been deleted.

mod access;
mod admissions;
mod audit;
mod disaster;
mod expected;
mod failover;
mod interrupted;
mod key_stores;
mod keys;
mod killed_region;
mod kmip;
mod level_12;
mod level_13;
mod level_14;
mod level_15;
mod seals;

use anyhow::Context;
use expected::{assert_contains, object, text, time};
use jiff::Timestamp;
use kms_domain::feature_level::NEWEST_RELEASED_LEVEL;
use kms_harness::aws_client::AwsClient;
use kms_harness::calls::{kmsctl_json, status};
use kms_harness::faults;
use kms_harness::files::write_private;
use kms_harness::names::NodeName;
use kms_harness::operators::{add_operator, two_operators};
use kms_harness::restore::{kmsd, plan_first, restore_on};
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_proto::floor::OLDEST_SERVED_LEVEL;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

const EAST: &str = "us-east-1";
const WEST: &str = "eu-west-1";

/// How long after its last known change a store's clock resumes. This is later than its last log entry.
const CLOCK_AHEAD_MS: i64 = 120_000;

/// The settings that the stores with access control were created with.
const SETTINGS: &str =
    "\n[services]\ns3 = \"arn:aws:iam::444455556666:user/object-store\"\n\n[audit]\nkeep_days = 3650\n";

/// A folder in `tests/releases`.
struct Store {
    folder: PathBuf,
    /// The contents of `expected.json`.
    expected: Value,
    /// By role name, the last use that the release recorded. It is not left in `expected`, because the tests
    /// use the roles again.
    last_uses: BTreeMap<String, Value>,
    /// The difference between the nodes' clocks and the real time.
    clock_offset_ms: i64,
}

fn stores_folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("releases")
}

/// The commits of the releases that have a folder.
fn stored_releases() -> anyhow::Result<Vec<String>> {
    let mut releases = Vec::new();
    for entry in stores_folder().read_dir()? {
        let entry = entry?;
        if entry.path().is_dir() {
            releases.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    Ok(releases)
}

fn read_expected(folder: &Path) -> anyhow::Result<Value> {
    let path = folder.join("expected.json");
    let contents = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
    Ok(serde_json::from_slice(&contents)?)
}

/// Returns the offset that makes a node's clock resume shortly after `last_change`.
fn clock_offset_ms(last_change: Timestamp) -> anyhow::Result<i64> {
    let now_ms = i64::try_from(UNIX_EPOCH.elapsed()?.as_millis())?;
    Ok(last_change.as_millisecond() + CLOCK_AHEAD_MS - now_ms)
}

/// Deletes a node's state image, so that the node must read its snapshot and replay its log.
fn delete_image(cluster: &TestCluster, node: &NodeName) -> anyhow::Result<()> {
    Ok(fs::remove_dir_all(cluster.node(node).data().join("image"))?)
}

/// Checks the level at which a stored region serves. Its leader raises it to the floor, and no further.
async fn check_level(cluster: &TestCluster, node: &NodeName, stored_level: u32) -> anyhow::Result<()> {
    let level = status(cluster, node).await?.feature_level;
    assert_eq!(level, stored_level.max(OLDEST_SERVED_LEVEL), "{node}");
    Ok(())
}

async fn raise_level(cluster: &TestCluster, region: &str) -> anyhow::Result<()> {
    cluster.kmsctl(&["--context", region, "region", "raise-feature-level", "--yes"])?;
    let raised = status(cluster, &NodeName::new(region, 1)).await?;
    assert_eq!(raised.feature_level, raised.newest_feature_level, "{region}");
    Ok(())
}

impl Store {
    fn read(release: &str) -> anyhow::Result<Self> {
        let folder = stores_folder().join(release);
        let mut expected = read_expected(&folder)?;
        let last_uses = access::take_last_uses(&mut expected);
        let keys = object(&expected["east"])?.values();
        let newest = keys.filter_map(|key| time(&key["key"]["CreationDate"])).max();
        Ok(Self {
            folder,
            expected,
            last_uses,
            clock_offset_ms: clock_offset_ms(newest.context("no key has a creation date")?)?,
        })
    }

    /// Creates a cluster from a copy of the store, but does not start it.
    async fn cluster(&self, regions: &[&str]) -> anyhow::Result<TestCluster> {
        let mut cluster = TestCluster::from_release(&self.folder, regions).await?;
        for node in cluster.nodes() {
            self.configure(&mut cluster, &node)?;
        }
        Ok(cluster)
    }

    fn backup_file(&self) -> String {
        let name = text(&self.expected["rights"]["backup"]["file"]);
        self.folder.join(name).display().to_string()
    }

    /// Gives a node the store's clock and settings.
    fn configure(&self, cluster: &mut TestCluster, node: &NodeName) -> anyhow::Result<()> {
        faults::set_variable(cluster, node, "CLOCK_OFFSET_MS", self.clock_offset_ms)?;
        if self.expected.get("level_12").is_some() {
            level_12::configure(cluster, node)?;
        }
        if self.expected.get("level_13").is_some() {
            admissions::trust_setup(cluster, self)?;
        }
        append_config(cluster, node, SETTINGS)
    }
}

#[test]
fn every_stored_release_is_listed() -> anyhow::Result<()> {
    let sources = [
        include_str!("releases.rs"),
        include_str!("releases/killed_region.rs"),
        include_str!("upgrade.rs"),
    ]
    .concat();
    let require = |test: String| assert!(sources.contains(&format!("fn {test}(")), "add the test {test}");

    let mut levels = Vec::new();
    for release in stored_releases()? {
        require(format!("store_of_release_{release}_opens_completely"));
        require(format!("killed_region_of_release_{release}_loses_no_write"));
        let level = Store::read(&release)?.expected["rights"]["feature_level"].as_u64();
        levels.push((level, release));
    }

    // Only the newest release's programs can run beside this version.
    let (level, newest) = levels.into_iter().max().context("no release is stored")?;
    assert_eq!(
        level,
        Some(NEWEST_RELEASED_LEVEL.into()),
        "add the newest release's store"
    );
    require(format!("rolling_upgrade_from_{newest}_loses_no_write"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_of_release_490e71a_opens_completely() -> anyhow::Result<()> {
    open_store(&Store::read("490e71a")?, 1).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_of_release_76a2c35_opens_completely() -> anyhow::Result<()> {
    open_store(&Store::read("76a2c35")?, 10).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_of_release_583ec436_opens_completely() -> anyhow::Result<()> {
    open_store(&Store::read("583ec436")?, 11).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_of_release_2e288734_opens_completely() -> anyhow::Result<()> {
    open_store(&Store::read("2e288734")?, 12).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_of_release_5ec3c94d_opens_completely() -> anyhow::Result<()> {
    open_store(&Store::read("5ec3c94d")?, 13).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_of_release_cede5b97_opens_completely() -> anyhow::Result<()> {
    open_store(&Store::read("cede5b97")?, 14).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_of_release_162629fc_opens_completely() -> anyhow::Result<()> {
    open_store(&Store::read("162629fc")?, 15).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn store_of_release_cede5b97_opens_without_its_images() -> anyhow::Result<()> {
    open_without_images(Store::read("cede5b97")?).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn store_of_release_162629fc_opens_without_its_images() -> anyhow::Result<()> {
    open_without_images(Store::read("162629fc")?).await
}

/// us-east-1 reads its snapshot and the entries after it, and eu-west-1 replays its whole log.
async fn open_without_images(store: Store) -> anyhow::Result<()> {
    let cluster = store.cluster(&[EAST, WEST]).await?;
    for node in cluster.nodes() {
        delete_image(&cluster, &node)?;
    }

    cluster.bring_up().await?;
    level_14::check_snapshot(&cluster, &store.expected["level_14"]["snapshot"]).await?;
    for region in [EAST, WEST] {
        access::check_last_uses(&cluster, region, &store.last_uses)?;
    }
    for region in [EAST, WEST] {
        access::check_operator_view(&cluster, region, &store.expected["rights"]["operated"][region])?;
        check_contents(&cluster, &store, region).await?;
    }
    level_14::check_copies(&cluster, &store).await?;
    if let Some(expected) = store.expected.get("level_15") {
        level_15::check_copies(&cluster, &store, expected).await?;
    }
    cluster.passed();
    Ok(())
}

async fn open_store(store: &Store, level: u32) -> anyhow::Result<()> {
    let cluster = store.cluster(&[EAST, WEST]).await?;
    cluster.bring_up().await?;
    let expected = &store.expected;
    let rights = expected.get("rights");
    for region in [EAST, WEST] {
        access::check_last_uses(&cluster, region, &store.last_uses)?;
    }
    if let Some(expected) = expected.get("level_15") {
        level_15::check_records(&cluster, store, expected)?;
    }
    for region in [EAST, WEST] {
        check_level(&cluster, &NodeName::new(region, 1), level).await?;
        if let Some(rights) = rights {
            audit::check_trail(&cluster, region, &rights["audit"])?;
            access::check_operator_view(&cluster, region, &rights["operated"][region])?;
        }
        check_contents(&cluster, store, region).await?;
    }
    // Raising the feature level may migrate rows, so everything is checked again afterwards.
    for region in [EAST, WEST] {
        raise_level(&cluster, region).await?;
        check_contents(&cluster, store, region).await?;
    }
    if let Some(expected) = expected.get("level_13") {
        level_13::check(&cluster, store, expected).await?;
    }
    if let Some(expected) = expected.get("level_12") {
        level_12::check(&cluster, store, expected).await?;
    }
    if let Some(expected) = expected.get("level_14") {
        level_14::check(&cluster, store, expected).await?;
    }
    if let Some(expected) = expected.get("level_15") {
        level_15::check_copies(&cluster, store, expected).await?;
        level_15::check_recovery(&cluster, &expected["deleted"]).await?;
    }
    keys::check_other_account(&cluster, &expected["other"]).await?;
    keys::check_replication(&cluster, expected).await?;
    if let Some(rights) = rights {
        audit::check_export(&cluster, &store.folder, &rights["audit"])?;
        access::check_linked_key(&cluster, &text(&rights["linked"])).await?;
    }
    cluster.passed();
    Ok(())
}

/// Checks everything in a region that a backup also contains.
async fn check_contents(cluster: &TestCluster, store: &Store, region: &str) -> anyhow::Result<()> {
    keys::check_region(cluster, region, &store.expected).await?;
    if let Some(rights) = store.expected.get("rights") {
        access::check_iam(cluster, region, &rights["iam"])?;
        let client = AwsClient::new(cluster, region, store.clock_offset_ms)?;
        access::check_decisions(&client, rights).await?;
    }
    if store.expected.get("level_12").is_some() {
        kmip::check_objects(cluster, store, region).await?;
    }
    if store.expected.get("level_13").is_some() {
        level_13::check_contents(cluster, store, region).await?;
    }
    if store.expected.get("level_14").is_some() {
        level_14::check_contents(cluster, store, region).await?;
    }
    if store.expected.get("level_15").is_some() {
        level_15::check_contents(cluster, store, region).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn backup_of_release_76a2c35_restores_completely() -> anyhow::Result<()> {
    restore_backup(Store::read("76a2c35")?, Source::File).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn backup_of_release_583ec436_restores_completely() -> anyhow::Result<()> {
    restore_backup(Store::read("583ec436")?, Source::File).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn backup_of_release_2e288734_restores_completely() -> anyhow::Result<()> {
    restore_backup(Store::read("2e288734")?, Source::File).await
}

/// The KMIP objects and two keys are newer than the scheduled backup, so only the segments have them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn archived_log_of_release_2e288734_restores_completely() -> anyhow::Result<()> {
    restore_backup(Store::read("2e288734")?, Source::BackupStore).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn backup_of_release_5ec3c94d_restores_completely() -> anyhow::Result<()> {
    restore_backup(Store::read("5ec3c94d")?, Source::File).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn archived_log_of_release_5ec3c94d_restores_completely() -> anyhow::Result<()> {
    restore_backup(Store::read("5ec3c94d")?, Source::BackupStore).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn backup_of_release_cede5b97_restores_completely() -> anyhow::Result<()> {
    restore_backup(Store::read("cede5b97")?, Source::File).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn archived_log_of_release_cede5b97_restores_completely() -> anyhow::Result<()> {
    restore_backup(Store::read("cede5b97")?, Source::BackupStore).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn backup_of_release_162629fc_restores_completely() -> anyhow::Result<()> {
    restore_backup(Store::read("162629fc")?, Source::File).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn archived_log_of_release_162629fc_restores_completely() -> anyhow::Result<()> {
    restore_backup(Store::read("162629fc")?, Source::BackupStore).await
}

enum Source {
    File,
    BackupStore,
}

/// Checks the output of `kmsd verify-backup`.
#[track_caller]
fn assert_backup_opens(store: &Store, output: &str) {
    let counts = &store.expected["rights"]["backup"]["opened"];
    let expected = format!("decrypted {} keys and {} access keys", counts[0], counts[1]);
    assert!(output.contains(&expected), "{output}");
}

/// Restores the region alone, on a new node, with nothing but its root key and the backup.
async fn restore_backup(mut store: Store, source: Source) -> anyhow::Result<()> {
    let backup = &store.expected["rights"]["backup"];
    let file = store.backup_file();
    let mut cluster = TestCluster::make("released", &[EAST], 1, |plan| plan.cluster = "local".into()).await?;
    let root_key = Path::new(EAST).join("root.key");
    write_private(
        &cluster.folder().join(&root_key),
        &fs::read(store.folder.join(&root_key))?,
    )?;
    let node = plan_first(&mut cluster, EAST)?;
    store.configure(&mut cluster, &node)?;

    let verified = kmsctl_json(&cluster, EAST, &["backup", "verify", &file])?;
    assert_contains("backup verify", &backup["verify"], &verified)?;
    let config = cluster.node(&node).config().display().to_string();
    let opened = kmsd(&cluster, &["verify-backup", "--config", &config, &file])?;
    assert_backup_opens(&store, &opened);

    match source {
        Source::File => restore_on(&cluster, EAST, &node, ["--from", &file, "--although-behind"]).await?,
        Source::BackupStore => level_12::restore_archived_log(&cluster, &node, &store).await?,
    }
    add_operator(&cluster)?;
    two_operators(&cluster, EAST, &["region", "unfence"])?;
    // A restore restarts the waiting period of a pending deletion. Everything else is as it was.
    for (id, key) in store.expected["east"].as_object_mut().into_iter().flatten() {
        if let Some(due) = time(&key["key"]["DeletionDate"]) {
            let shown = kmsctl_json(&cluster, EAST, &["keys", "describe", id])?;
            let restarted = &shown["KeyMetadata"]["DeletionDate"];
            assert!(time(restarted) > Some(due), "{restarted} is not after {due}");
            key["key"]["DeletionDate"] = restarted.clone();
        }
    }
    kmip::expect_restored_alone(&cluster, &mut store.expected)?;
    check_contents(&cluster, &store, EAST).await?;
    cluster.passed();
    Ok(())
}
