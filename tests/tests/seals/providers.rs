//! Each provider opens a region on its own, and a region moves between providers while it serves.

use kms_harness::cluster::Cluster;
use kms_harness::seals::{
    OTHER_REGION, REGION, Witness, add_file, add_kms, add_passphrase, add_pkcs11, add_shamir, all_sealed,
    assert_fails, problems, remove, restart_all, seal, seal_names, sealed_reason, text, two_regions, unseal,
};
use kms_harness::softhsm::SoftHsm;
use kms_harness::summary::figure;
use kms_harness::test_cluster::TestCluster;
use std::fs;

/// A region that has exactly one seal.
struct Migration<'a> {
    cluster: &'a Cluster,
    witness: Witness,
    current: &'static str,
    calls: usize,
}

impl Migration<'_> {
    /// Under load, adds the seal `name` with `add` and removes the previous one. Then restarts every node.
    async fn to<T>(
        &mut self,
        name: &'static str,
        add: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        let migrating = async {
            let secret = add.await?;
            remove(self.cluster, REGION, self.current)?;
            Ok(secret)
        };
        let (secret, calls) = self.witness.under_load(self.cluster, migrating).await?;
        assert_eq!(seal_names(self.cluster)?, [[name]; 3]);
        (self.current, self.calls) = (name, self.calls + calls);
        restart_all(self.cluster, REGION)?;
        Ok(secret)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn each_provider_opens_the_region_and_migration_fails_no_call() -> anyhow::Result<()> {
    let cluster = two_regions("seal-providers").await?;
    let mut region = Migration {
        cluster: &cluster,
        witness: Witness::create(&cluster, REGION).await?,
        current: "file",
        calls: 0,
    };
    problems(&cluster, &[]).await?;

    let shares = region
        .to("paper", async { add_shamir(&cluster, REGION, "paper") })
        .await?;
    assert!(!cluster.folder().join(REGION).join("root.key").exists());
    all_sealed(&cluster, REGION).await?;
    unseal(&cluster, REGION, &shares[1..])?;
    region.witness.check(&cluster).await?;

    let passphrase = region
        .to("spoken", async { add_passphrase(&cluster, REGION, "spoken") })
        .await?;
    all_sealed(&cluster, REGION).await?;
    assert_fails(unseal(&cluster, REGION, &shares), &["no shamir seal"]);
    seal(
        &cluster,
        REGION,
        &["unseal", "--passphrase-file", text(&passphrase)],
    )?;
    region.witness.check(&cluster).await?;

    let hsm = SoftHsm::new("hsm-a");
    if let Some(hsm) = &hsm {
        region
            .to("hsm-a", async { add_pkcs11(&cluster, REGION, "hsm-a", hsm) })
            .await?;
        region.witness.check(&cluster).await?;
    }

    region
        .to("peer", Box::pin(add_kms(&cluster, REGION, "peer", OTHER_REGION)))
        .await?;
    region.witness.check(&cluster).await?;
    problems(&cluster, &["no_recovery_seal"]).await?;

    region
        .to("local", async { add_file(&cluster, REGION, "local") })
        .await?;
    region.witness.check(&cluster).await?;
    problems(&cluster, &[]).await?;
    figure("seal migration", &format!("0 of {} calls failed", region.calls));
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn regions_that_seal_each_other_come_back_with_shares() -> anyhow::Result<()> {
    let cluster = two_regions("seal-mutual").await?;
    let own = Box::pin(add_kms(&cluster, OTHER_REGION, "itself", OTHER_REGION)).await;
    assert_fails(own.map(|()| String::new()), &["cannot unseal itself"]);
    let shares = add_shamir(&cluster, REGION, "recovery")?;
    let mut witnesses = Vec::new();
    for (region, other) in [(REGION, OTHER_REGION), (OTHER_REGION, REGION)] {
        witnesses.push(Witness::create(&cluster, region).await?);
        Box::pin(add_kms(&cluster, region, "peer", other)).await?;
        remove(&cluster, region, "file")?;
    }

    cluster.stop_all()?;
    cluster.start_all()?;
    for node in cluster.nodes() {
        sealed_reason(&cluster, &node, "kms seal \"peer\"").await?;
    }
    // The shares of one region suffice, because that region then opens the other.
    unseal(&cluster, REGION, &shares[..2])?;
    for witness in witnesses {
        witness.check(&cluster).await?;
    }
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn role_in_the_credentials_is_ignored_with_one_warning() -> anyhow::Result<()> {
    let cluster = TestCluster::start("seal-role", &[REGION, OTHER_REGION], 1).await?;
    let witness = Witness::create(&cluster, REGION).await?;
    Box::pin(add_kms(&cluster, REGION, "peer", OTHER_REGION)).await?;
    remove(&cluster, REGION, "file")?;

    let node = &cluster.nodes_of(REGION)[0];
    cluster.kill(node)?;
    let file = cluster.folder().join("seal-credentials");
    fs::write(
        &file,
        fs::read_to_string(&file)? + "role_arn = arn:aws:iam::111122223333:role/seal\n",
    )?;
    cluster.start(node)?;
    witness.check(&cluster).await?;
    seal(&cluster, REGION, &["test"])?;

    let log = fs::read_to_string(cluster.node(node).log())?;
    assert_eq!(log.matches("role_arn is ignored").count(), 1, "{log}");
    cluster.passed();
    Ok(())
}
