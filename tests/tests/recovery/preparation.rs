//! Preparing for failover: creating replicas, linking keys, and running a drill.

use kms_harness::calls::{SETTLED, any_kms, create_key, enabled, encrypt, replicate};
use kms_harness::cluster::ACCOUNT;
use kms_harness::documented_commands;
use kms_harness::failover::{LOST, SUCCESSOR, THIRD, disaster, primary};
use kms_harness::operators::enable_approvals_with;
use kms_harness::region_links::RegionLinks;
use kms_harness::summary::figure;
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster};
use kms_harness::wait::until;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn linked_key_follows_its_primary_and_survives_a_drill() -> anyhow::Result<()> {
    let cluster = TestCluster::start("prepared", &THREE_REGIONS, 1).await?;
    let links = RegionLinks::between(&cluster).await?;
    // Without `--move-accounts`, the drill needs a region that is no account's home.
    cluster.kmsctl(&["-c", THIRD, "accounts", "create", ACCOUNT, "--name", "first"])?;
    let user = format!("arn:aws:iam::{ACCOUNT}:user/administrator");
    enable_approvals_with(
        &cluster,
        cluster
            .create_access_key(&cluster.nodes_of(THIRD)[0], user)
            .await?,
    )
    .await?;
    let kmsctl_in = |region: &str, words: &[&str]| cluster.kmsctl(&[&["--context", region], words].concat());
    let refused = |region: &str, words: &[&str], why: &str| {
        let message = kmsctl_in(region, words).unwrap_err().to_string();
        assert!(message.contains(why), "{message}");
    };
    kmsctl_in(LOST, &["council", "form"])?;
    let key = create_key(&mut any_kms(&cluster, LOST)?, true).await?;
    for region in [SUCCESSOR, THIRD] {
        replicate(&cluster, LOST, region, &key).await?;
    }
    refused(
        SUCCESSOR,
        &["disaster", "readmit", LOST, "--yes"],
        "pair it again first",
    );
    let break_glass = [
        "disaster",
        "promote",
        "--lost",
        LOST,
        "--although-it-answers",
        "--break-glass",
    ];
    until("a majority to be reachable", SETTLED, || async {
        let message = format!("{:?}", kmsctl_in(SUCCESSOR, &break_glass));
        anyhow::ensure!(
            message.contains("a majority of regions is reachable"),
            "{message}"
        );
        Ok(())
    })
    .await?;
    let other = create_key(&mut any_kms(&cluster, THIRD)?, false).await?;
    kmsctl_in(LOST, &["aliases", "create", "alias/orders", &key])?;
    kmsctl_in(THIRD, &["aliases", "create", "alias/orders", &other])?;
    let line = format!("kmsctl -c {SUCCESSOR} replication link {key}");
    let error = documented_commands::run_line(&cluster, &line, "", "")
        .unwrap_err()
        .to_string();
    assert!(error.contains("is a replica in this region"), "{error}");

    let page = include_str!("../../../docs/operations/prepare.md").replace("KEY_ID", &key);
    documented_commands::run(&cluster, &page, "## 1. Check the council").await?;
    let linked =
        documented_commands::run(&cluster, &page, "## 3. Replicate and link any multi-Region keys").await?;
    let taken: Vec<&str> = linked
        .lines()
        .filter(|line| line.contains("alias/orders"))
        .collect();
    assert!(matches!(taken[..], [line] if line.contains(THIRD)), "{linked}");
    encrypt(&mut any_kms(&cluster, SUCCESSOR)?, "alias/orders", b"x").await?;
    refused(SUCCESSOR, &["aliases", "delete", "alias/orders"], "is linked");

    let status = documented_commands::run(&cluster, &page, "## Verify").await?;
    assert!(status.contains("LINKED"), "{status}");

    let drilled = documented_commands::run(&cluster, &page, "## Run a drill").await?;
    let drilled = drilled
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
        .replace(':', "");
    assert!(
        drilled.contains("changes lost 0") && drilled.contains("keys failed back 21"),
        "{drilled}"
    );
    figure("a drill", &drilled);
    assert_eq!(
        disaster(&cluster, SUCCESSOR, &["status"])?["Losses"]["Reason"],
        "disaster drill"
    );
    let left = kmsctl_in(SUCCESSOR, &["keys", "list", "--details"])?;
    assert_eq!(left.matches("PendingDeletion").count(), 20, "{left}");
    kmsctl_in(
        SUCCESSOR,
        &["accounts", "create", "444455556666", "--name", "tenant"],
    )?;
    until(
        "the account to be known, and the key to be back",
        SETTLED,
        || async {
            anyhow::ensure!(
                kmsctl_in(LOST, &["accounts", "list"])?.contains("tenant"),
                "no account"
            );
            anyhow::ensure!(primary(&cluster, LOST, &key).await? == LOST, "not back");
            Ok(())
        },
    )
    .await?;
    refused(
        LOST,
        &["disaster", "drill", "--lost", SUCCESSOR, "--to", LOST, "--yes"],
        "--move-accounts",
    );

    // A change that no other region has acknowledged fails, but DisableKey does not wait for that.
    links.cut_off(LOST);
    refused(
        LOST,
        &["--timeout", "5s", "aliases", "create", "alias/late", &key],
        "not confirmed by",
    );
    kmsctl_in(LOST, &["keys", "disable", &key])?;
    links.repair(LOST);
    until("the replica to be disabled", SETTLED, || async {
        let answer = format!(
            "{:?}",
            encrypt(&mut any_kms(&cluster, SUCCESSOR)?, "alias/late", b"x").await
        );
        anyhow::ensure!(answer.contains("is disabled"), "{answer}");
        Ok(())
    })
    .await?;
    refused(SUCCESSOR, &["keys", "enable", &key], "is linked");
    kmsctl_in(SUCCESSOR, &["replication", "unlink", &key])?;
    kmsctl_in(SUCCESSOR, &["keys", "enable", &key])?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn create_with_replicas_resumes_after_a_region_outage() -> anyhow::Result<()> {
    let cluster = TestCluster::start("resumed", &THREE_REGIONS, 1).await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    cluster.kill_all(&cluster.nodes_of(THIRD))?;
    let create = format!(
        "--context {LOST} --timeout 5s --invocation-id orders keys create --replica {THIRD} --replica {SUCCESSOR}"
    );
    let create: Vec<&str> = create.split(' ').collect();
    let message = cluster.kmsctl(&create).unwrap_err().to_string();
    assert!(
        message.contains(&format!("replicating it to {THIRD} failed")),
        "{message}"
    );
    let key = message.split(' ').find(|word| word.starts_with("mrk-")).unwrap();
    enabled(&cluster, SUCCESSOR, key).await?;
    cluster.start_all()?;
    let created = until("the same command to succeed", SETTLED, || async {
        cluster.kmsctl(&create)
    })
    .await?;
    assert!(created.contains(key), "{created}");
    enabled(&cluster, THIRD, key).await?;
    cluster.passed();
    Ok(())
}
