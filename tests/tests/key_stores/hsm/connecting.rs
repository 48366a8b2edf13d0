//! Each connection error code of an HSM key store comes from its real cause, and a wrong configuration is
//! reported before the node starts.

use kms_harness::cluster::ACCOUNT;
use kms_harness::hsm_region::{HsmRegion, REGION};
use kms_harness::softhsm::{Fault, PIN, to_toml};
use kms_hsm::{ClusterConfig, GcmIv};
use std::fs;
use std::process::Command;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn each_cause_fails_the_connection_with_its_code() -> anyhow::Result<()> {
    let Some(mut region) = HsmRegion::make("hsm-connecting", 1, |_| ()).await? else {
        return Ok(());
    };
    invalid_configurations_are_rejected(&region)?;
    region.plant_fault("low-hsm-limits");
    region.bring_up(PIN).await?;
    let (a, b) = (&region.hsms.a, &region.hsms.b);

    a.inject(Fault::LockedPin);
    assert_fails(&region, "USER_LOCKED_OUT", "hsm-a").await?;

    // The token generates IVs although the configuration says that the caller does.
    a.inject(Fault::IvAppended);
    assert_fails(&region, "INTERNAL_ERROR", "gcm_iv").await?;

    a.inject(Fault::LostToken);
    b.inject(Fault::LostToken);
    assert_fails(&region, "NETWORK_ERRORS", "hsm-a").await?;

    // One HSM suffices, even if it appears only after the attempt has started.
    region.begin_connecting().await?;
    b.heal();
    region.wait_for_hsms(["DOWN", "UP"]).await?;
    region.disconnect().await?;
    a.heal();

    // SoftHSM would accept this setting, and encrypt every message under an IV of zeros.
    reconfigure(&region, |config| config.gcm_iv = GcmIv::InPlace).await?;
    assert_fails(&region, "INTERNAL_ERROR", "gcm_iv").await?;
    assert_eq!([a.encryptions(), b.encryptions()], [0, 0]);

    reconfigure(&region, |config| {
        for member in &mut config.members {
            member.module.set_file_name("missing-module.so");
        }
    })
    .await?;
    assert_fails(&region, "INTERNAL_ERROR", "missing-module.so").await?;

    reconfigure(&region, |config| {
        config.accounts = vec!["444455556666".to_owned()]
    })
    .await?;
    assert_fails(&region, "CLUSTER_NOT_FOUND", "node 1").await?;

    reconfigure(&region, |_| ()).await?;
    a.wipe();
    b.wipe();
    assert_fails(&region, "INSUFFICIENT_CLOUDHSM_HSMS", "kmsd hsm prepare").await?;
    assert_eq!([a.failed_logins(), b.failed_logins()], [0, 0]);

    a.wipe_without_user();
    assert_fails(&region, "USER_NOT_FOUND", "hsm-a").await?;
    region.passed();
    Ok(())
}

/// Connects, expects `code` and a status that mentions `cause`, and disconnects.
async fn assert_fails(region: &HsmRegion, code: &str, cause: &str) -> anyhow::Result<()> {
    region.begin_connecting().await?;
    let store = region.wait_for_state("FAILED").await?;
    assert_eq!(store.connection_error_code.as_deref(), Some(code), "{store:?}");
    let detail = region
        .health(&region.cluster.nodes()[0])
        .await?
        .problem
        .unwrap_or_default();
    assert!(detail.contains(cause), "{detail}");
    let shown = region
        .cluster
        .kmsctl(&["--context", REGION, "key-stores", "status"])?;
    assert!(shown.contains(code) && shown.contains(&detail), "{shown}");
    region.disconnect().await
}

/// Replaces the `[[hsm_clusters]]` entries of the node with changed copies of the working one.
fn write_config(
    region: &HsmRegion,
    copies: usize,
    change: impl FnOnce(&mut ClusterConfig),
) -> anyhow::Result<()> {
    let mut config = region.hsms.config(&[ACCOUNT]);
    change(&mut config);
    let path = region.cluster.node(&region.cluster.nodes()[0]).config();
    let text = fs::read_to_string(&path)?;
    let others = text.split("[[hsm_clusters]]").next().unwrap();
    Ok(fs::write(
        path,
        format!("{others}{}", to_toml(&config).repeat(copies)),
    )?)
}

async fn reconfigure(region: &HsmRegion, change: impl FnOnce(&mut ClusterConfig)) -> anyhow::Result<()> {
    write_config(region, 1, change)?;
    region.restart(&region.cluster.nodes()).await
}

fn invalid_configurations_are_rejected(region: &HsmRegion) -> anyhow::Result<()> {
    let assert_rejected = |reason: &str| {
        let path = region.cluster.node(&region.cluster.nodes()[0]).config();
        let mut command = Command::new(&region.cluster.binaries().kmsd);
        let output = command
            .args(["check-config", "--files", "--config"])
            .arg(path)
            .output()
            .unwrap();
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(!output.status.success() && printed.contains(reason), "{printed}");
    };
    write_config(region, 2, |_| ())?;
    assert_rejected("two entries have the id");
    write_config(region, 1, |config| config.members.truncate(1))?;
    assert_rejected("at least two members");
    write_config(region, 1, |config| {
        config.trust_anchor.set_file_name("missing-anchor.pem")
    })?;
    assert_rejected("missing-anchor.pem");
    write_config(region, 1, |_| ())
}
