//! Runs the guide to leaving as printed. `tests/interop/leaving.py` has the keys and the reader's other cases.

use kms_harness::calls::SETTLED;
use kms_harness::cluster::ACCOUNT;
use kms_harness::failover::pair_as_stand_ins;
use kms_harness::guide::{Guide, REGIONS, is_installed_or_skip};
use kms_harness::names::NodeName;
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_harness::wait::until;
use kms_harness::xks_proxy::{ACCESS_KEY_ID, PATH, SECRET, TestProxy};

const PAGE: &str = include_str!("../../../docs/guides/migration.md");
const READER: &str = include_str!("../../../examples/read_backup.py");
const CASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/interop/leaving.py");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn example_reader_opens_a_backup_while_no_node_runs() -> anyhow::Result<()> {
    if !is_installed_or_skip("the example reader of backups", &[]) {
        return Ok(());
    }
    let cluster = TestCluster::make("leaving", &REGIONS, 1, |_| ()).await?;
    let proxy = TestProxy::start(cluster.folder(), "xks.test").await?;
    pair_as_stand_ins(&cluster)?;
    append_config(&cluster, &NodeName::new(REGIONS[0], 1), &proxy.configuration())?;
    cluster.bring_up().await?;
    let mut guide = Guide::new(&cluster, PAGE).await?;
    guide.environment = vec![("KMSCTL_CONFIG", cluster.kmsctl_config().into())];
    std::fs::write(guide.path("read_backup.py"), READER)?;
    for command in [
        "kmsctl council form",
        &format!("kmsctl accounts protect {ACCOUNT}"),
    ] {
        until(command, SETTLED, || guide.run_script(command)).await?;
    }
    let uri = proxy.uri();
    let connect = format!(
        "kmsctl key-stores create outside --proxy {uri} --path {PATH} \
             --access-key-id {ACCESS_KEY_ID} --secret-file - <<< {SECRET}
         kmsctl key-stores connect outside --yes"
    );
    guide.run_script(&connect).await?;
    guide.run_script(&format!("python3 -B {CASES:?} prepare")).await?;
    guide.run("## Away from Concord").await?;

    cluster.kill_all(&cluster.nodes())?;
    guide.run("### Read the backup").await?;
    guide.run_script(&format!("python3 -B {CASES:?} check")).await?;
    cluster.passed();
    Ok(())
}
