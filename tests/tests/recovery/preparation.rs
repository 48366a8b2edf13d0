//! Before a region is lost: keys are linked, so that applications find them elsewhere, and the loss is tried.

use crate::recovery::failover::{HEIR, LOST, THIRD, disaster, primary};
use crate::support::documented_commands;
use crate::support::{SETTLED, any_kms, create_key, enabled, encrypt, replicate};
use kms_tests::region_links::RegionLinks;
use kms_tests::summary::figure;
use kms_tests::test_cluster::{THREE_REGIONS, TestCluster};
use kms_tests::wait::until;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_linked_key_is_the_same_in_all_regions_and_a_drill_leaves_it_where_it_was() -> anyhow::Result<()> {
    let cluster = TestCluster::start("prepared", &THREE_REGIONS, 1).await?;
    let links = RegionLinks::between(&cluster).await?;
    let ask = |region: &str, words: &[&str]| cluster.kmsctl(&[&["--context", region], words].concat());
    let refused = |region: &str, words: &[&str], why: &str| {
        let said = ask(region, words).unwrap_err().to_string();
        assert!(said.contains(why), "{said}");
    };
    ask(LOST, &["council", "form"])?;
    let key = create_key(&mut any_kms(&cluster, LOST)?, true).await?;
    for region in [HEIR, THIRD] {
        replicate(&cluster, LOST, region, &key).await?;
    }
    refused(
        HEIR,
        &["disaster", "readmit", LOST, "--yes"],
        "pair it again first",
    );
    let alone = [
        "disaster",
        "promote",
        "--lost",
        LOST,
        "--although-it-answers",
        "--break-glass",
    ];
    until("a majority to be heard", SETTLED, || async {
        let said = format!("{:?}", ask(HEIR, &alone));
        anyhow::ensure!(said.contains("a majority of regions is reachable"), "{said}");
        Ok(())
    })
    .await?;
    let other = create_key(&mut any_kms(&cluster, THIRD)?, false).await?;
    ask(LOST, &["aliases", "create", "alias/orders", &key])?;
    ask(THIRD, &["aliases", "create", "alias/orders", &other])?;
    refused(
        HEIR,
        &["replication", "link", &key, "--yes"],
        "is a replica in this region",
    );

    let page = include_str!("../../../docs/runbooks/lost-region.md").replace("KEY-ID", &key);
    let linked = documented_commands::run(&cluster, &page, "## Beforehand: linked keys").await?;
    let taken: Vec<&str> = linked
        .lines()
        .filter(|line| line.contains("alias/orders"))
        .collect();
    assert!(matches!(taken[..], [line] if line.contains(THIRD)), "{linked}");
    encrypt(&mut any_kms(&cluster, HEIR)?, "alias/orders", b"x").await?;
    refused(HEIR, &["aliases", "delete", "alias/orders"], "is linked");

    let drilled = documented_commands::run(&cluster, &page, "## Beforehand: a drill").await?;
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
        disaster(&cluster, HEIR, &["status"])?["Losses"]["Reason"],
        "disaster drill"
    );
    let left = ask(HEIR, &["keys", "list", "--details"])?;
    assert_eq!(left.matches("PendingDeletion").count(), 20, "{left}");
    ask(HEIR, &["accounts", "create", "444455556666", "--name", "tenant"])?;
    until(
        "the account to be known, and the key to be back",
        SETTLED,
        || async {
            anyhow::ensure!(ask(LOST, &["accounts", "list"])?.contains("tenant"), "no account");
            anyhow::ensure!(primary(&cluster, LOST, &key).await? == LOST, "not back");
            Ok(())
        },
    )
    .await?;
    refused(
        LOST,
        &["disaster", "drill", "--lost", HEIR, "--to", LOST, "--yes"],
        "--move-accounts",
    );

    // What nobody else has is not called done; disabling waits for nobody.
    links.cut_off(LOST);
    refused(
        LOST,
        &["--timeout", "2s", "aliases", "create", "alias/late", &key],
        "not confirmed by",
    );
    ask(LOST, &["keys", "disable", &key])?;
    links.mend(LOST);
    until("the replica to be disabled", SETTLED, || async {
        let answer = format!(
            "{:?}",
            encrypt(&mut any_kms(&cluster, HEIR)?, "alias/late", b"x").await
        );
        anyhow::ensure!(answer.contains("is disabled"), "{answer}");
        Ok(())
    })
    .await?;
    refused(HEIR, &["keys", "enable", &key], "is linked");
    ask(HEIR, &["replication", "unlink", &key])?;
    ask(HEIR, &["keys", "enable", &key])?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_with_replicas_is_made_once_although_a_region_is_down_at_first() -> anyhow::Result<()> {
    let cluster = TestCluster::start("resumed", &THREE_REGIONS, 1).await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    cluster.kill_all(&cluster.nodes_of(THIRD))?;
    let create = format!(
        "--context {LOST} --timeout 3s --invocation-id orders keys create --replica {THIRD} --replica {HEIR}"
    );
    let create: Vec<&str> = create.split(' ').collect();
    let said = cluster.kmsctl(&create).unwrap_err().to_string();
    assert!(
        said.contains(&format!("replicating it to {THIRD} failed")),
        "{said}"
    );
    let key = said.split(' ').find(|word| word.starts_with("mrk-")).unwrap();
    enabled(&cluster, HEIR, key).await?;
    cluster.start_all()?;
    let made = until("the same command to succeed", SETTLED, || async {
        cluster.kmsctl(&create)
    })
    .await?;
    assert!(made.contains(key), "{made}");
    enabled(&cluster, THIRD, key).await?;
    cluster.passed();
    Ok(())
}
