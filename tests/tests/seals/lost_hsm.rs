//! A region survives an HSM that hangs and one that is wiped. The second part follows the runbook.

use kms_harness::calls::SETTLED;
use kms_harness::cluster::Cluster;
use kms_harness::documented_commands::{run, run_line};
use kms_harness::files::write_private;
use kms_harness::names::NodeName;
use kms_harness::operators::enable_approvals;
use kms_harness::restore::raft_address;
use kms_harness::seals::{
    REGION, Witness, add_pkcs11, add_shamir, assert_fails, configure, pkcs11_entry, problems, remove,
    restart, restart_all, seal, seal_names, sealed_reason,
};
use kms_harness::softhsm::{Fault, PIN, SoftHsm};
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_harness::wait::until;
use std::fs;

const RUNBOOK: &str = include_str!("../../../docs/runbooks/sealed-node.md");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn region_recovers_from_a_wiped_token_with_shares() -> anyhow::Result<()> {
    let (Some(old), Some(new)) = (SoftHsm::new("hsm-a"), SoftHsm::new("hsm-b")) else {
        return Ok(());
    };
    let mut cluster = TestCluster::start("seal-lost-hsm", &[REGION], 3).await?;
    let (nodes, witness) = (cluster.nodes(), Witness::create(&cluster, REGION).await?);
    add_pkcs11(&cluster, REGION, "hsm-a", &old)?;
    let shares = add_shamir(&cluster, REGION, "recovery")?;
    for (share, holder) in shares.iter().zip(["alice.txt", "bob.txt", "carol.txt"]) {
        fs::copy(share, cluster.folder().join(holder))?;
    }
    hanging_token_delays_no_other_seal(&cluster, &nodes[2], &old).await?;
    remove(&cluster, REGION, "file")?;
    node_unseals_when_its_token_returns(&cluster, &nodes[2], &old).await?;
    enable_approvals(&cluster).await?;
    witness.check(&cluster).await?;

    let wiping = async {
        old.wipe();
        assert_fails(seal(&cluster, REGION, &["test"]), &["concord-seal"]);
        problems(&cluster, &["seal_failing"]).await
    };
    witness.under_load(&cluster, wiping).await?;
    // The shares are now the last seal that opens.
    assert_fails(
        run_line(&cluster, "kmsctl seal remove recovery", "", ""),
        &["Seal \"hsm-a\" does not open"],
    );

    restart(&cluster, &nodes[1..])?;
    for node in &nodes[1..] {
        let reason = sealed_reason(&cluster, node, "concord-seal").await?;
        assert!(
            reason.contains("pkcs11 seal \"hsm-a\"") && reason.ends_with("kmsctl seal unseal"),
            "{reason}"
        );
    }
    run(&cluster, RUNBOOK, "## 1. Find out why the node is sealed").await?;
    let unsealed = run(&cluster, RUNBOOK, "## 2. Unseal with shares").await?;
    assert_eq!(
        unsealed.matches("unsealed with seal \"recovery\"").count(),
        2,
        "{unsealed}"
    );
    witness.check(&cluster).await?;

    let entry = pkcs11_entry(&cluster, "hsm-b", &new)?;
    configure(&cluster, REGION, &entry)?;
    wrong_pin_reaches_the_token_once(&cluster, &new)?;
    run(&cluster, RUNBOOK, "## 3. Replace a lost HSM or KMS key").await?;
    assert_eq!(seal_names(&cluster)?, [["hsm-b", "recovery"]; 3]);
    restart_all(&cluster, REGION)?;
    witness.check(&cluster).await?;
    run(&cluster, RUNBOOK, "## Verify").await?;
    problems(&cluster, &[]).await?;

    // A new node needs only the settings of the HSM.
    let added = cluster.plan_node(REGION)?;
    append_config(&cluster, &added, &entry)?;
    cluster.start(&added)?;
    sealed_reason(&cluster, &added, "").await?;
    assert!(seal(&cluster, REGION, &["unseal"])?.contains("node 4: unsealed automatically"));
    cluster.kmsctl(&[
        "region",
        "add-node",
        &format!("4={}", raft_address(&cluster, &added)),
    ])?;
    witness.check(&cluster).await?;
    cluster.passed();
    Ok(())
}

async fn wait_until_unsealed(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    until("the node to unseal", SETTLED, || async {
        anyhow::ensure!(
            cluster
                .status(node)
                .await?
                .seals
                .is_some_and(|seals| !seals.sealed)
        );
        Ok(())
    })
    .await
}

async fn hanging_token_delays_no_other_seal(
    cluster: &Cluster,
    node: &NodeName,
    hsm: &SoftHsm,
) -> anyhow::Result<()> {
    hsm.inject(Fault::Hang);
    restart(cluster, std::slice::from_ref(node))?;
    wait_until_unsealed(cluster, node).await?;
    // The attempt on the token has not even timed out yet.
    let seals = cluster.status(node).await?.seals.unwrap_or_default().seals;
    assert!(seals.iter().all(|seal| seal.problem.is_none()), "{seals:?}");
    hsm.heal();
    Ok(())
}

async fn node_unseals_when_its_token_returns(
    cluster: &Cluster,
    node: &NodeName,
    hsm: &SoftHsm,
) -> anyhow::Result<()> {
    hsm.inject(Fault::Hang);
    restart(cluster, std::slice::from_ref(node))?;
    sealed_reason(cluster, node, "pkcs11 seal \"hsm-a\": it has not responded yet").await?;
    problems(cluster, &["node_sealed"]).await?;
    hsm.heal();
    wait_until_unsealed(cluster, node).await
}

fn wrong_pin_reaches_the_token_once(cluster: &Cluster, hsm: &SoftHsm) -> anyhow::Result<()> {
    let pin_file = cluster.folder().join("hsm-b.pin");
    write_private(&pin_file, b"not-the-pin")?;
    for _ in 0..2 {
        assert_fails(seal(cluster, REGION, &["add", "hsm-b"]), &["rejected the PIN"]);
    }
    assert_eq!(hsm.failed_logins(), 1);
    write_private(&pin_file, PIN.as_bytes())
}
