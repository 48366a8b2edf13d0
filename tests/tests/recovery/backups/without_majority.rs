//! Restores in which no majority of the council is left to readmit the restored regions.

use super::*;
use kms_harness::documented_commands::run_line;
use kms_harness::operators::{add_operator, two_operators};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn two_operators_restore_regions_without_a_majority() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("few", &[LOST, OTHER], 1).await?;
    enable_approvals(&cluster).await?;
    add_operator(&cluster)?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let mut kms = any_kms(&cluster, LOST)?;
    let (single_region, shared) = (
        create_key(&mut kms, false).await?,
        create_key(&mut kms, true).await?,
    );
    replicate(&cluster, LOST, OTHER, &shared).await?;
    enabled(&cluster, OTHER, &shared).await?;
    let (file, _) = back_up(&cluster, LOST, "one.backup")?;
    rotate(&cluster, LOST, &shared).await?;
    let ciphertexts = [
        (LOST, encrypt(&mut kms, &single_region, b"text").await?),
        (LOST, encrypt(&mut kms, &shared, b"text").await?),
        (
            OTHER,
            encrypt(&mut any_kms(&cluster, OTHER)?, &shared, b"text").await?,
        ),
    ];

    // One of two regions is not a majority.
    cluster.kill_all(&cluster.nodes_of(LOST))?;
    restore(&mut cluster, LOST, ["--from", &file]).await?;
    pair(&cluster, OTHER, LOST)?;
    let rejected = cluster.kmsctl(&["--context", OTHER, "disaster", "readmit", LOST, "--yes"]);
    assert!(rejected.unwrap_err().to_string().contains("not a majority"));
    run(&cluster, RUNBOOK, "### Readmit one of two regions").await?;
    wait_until_unfenced(&cluster, LOST).await?;
    for (region, ciphertext) in &ciphertexts {
        assert_eq!(
            decrypt(&mut any_kms(&cluster, region)?, ciphertext).await?,
            b"text"
        );
    }

    // Both regions are lost, so only the backups remain.
    let files = [LOST, OTHER].map(|region| back_up(&cluster, region, &format!("{region}.backup")));
    cluster.kill_all(&cluster.nodes())?;
    for (region, file) in [LOST, OTHER].into_iter().zip(files) {
        restore(&mut cluster, region, ["--from", &file?.0]).await?;
        check_fenced(&cluster, region, &shared).await?;
        two_operators(&cluster, region, &["region", "unfence"])?;
    }
    for (region, ciphertext) in &ciphertexts {
        assert_eq!(
            decrypt(&mut any_kms(&cluster, region)?, ciphertext).await?,
            b"text"
        );
    }
    // Regions whose fence was lifted early can still re-form the council.
    refound(&cluster, &[LOST, OTHER], &[]).await?;
    rotate(&cluster, LOST, &shared).await?;
    cluster.passed();
    Ok(())
}

fn pair(cluster: &Cluster, region: &str, other: &str) -> anyhow::Result<String> {
    run_line(
        cluster,
        &format!("kmsctl -c {region} region pair --with {other} --mutual"),
        "",
        "",
    )
}

/// Pairs the restored regions, re-forms the council with two operators, and waits until no region is fenced.
/// `more` is appended to `council refound`.
async fn refound(cluster: &Cluster, regions: &[&str], more: &[&str]) -> anyhow::Result<()> {
    for (place, region) in regions.iter().enumerate() {
        for other in &regions[place + 1..] {
            pair(cluster, region, other)?;
        }
    }
    let (first, last) = (regions[0], regions[regions.len() - 1]);
    until("the restored regions to reach each other", SETTLED, || async {
        let preview = json(
            cluster,
            last,
            &[&["council", "refound", "--dry-run"], more].concat(),
        )?;
        let all = preview["Regions"].as_array().context("a list")?.iter();
        anyhow::ensure!(
            all.filter(|region| region["Restored"] == true).count() == regions.len(),
            "{preview}"
        );
        Ok(())
    })
    .await?;
    two_operators(
        cluster,
        last,
        &[
            &["council", "refound", "--reason", "INC-4211", "--to", first],
            more,
        ]
        .concat(),
    )?;
    for region in regions {
        wait_until_unfenced(cluster, region).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn council_is_reformed_after_all_regions_are_restored() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("all", &THREE_REGIONS, 1).await?;
    enable_approvals(&cluster).await?;
    add_operator(&cluster)?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let mut kms = any_kms(&cluster, LOST)?;
    let (single_region, shared) = (
        create_key(&mut kms, false).await?,
        create_key(&mut kms, true).await?,
    );
    replicate(&cluster, LOST, OTHER, &shared).await?;
    enabled(&cluster, OTHER, &shared).await?;
    let mut ciphertexts = vec![(LOST, encrypt(&mut kms, &single_region, b"text").await?)];
    let everywhere = encrypt(&mut kms, &shared, b"text").await?;
    // The first backup lacks a rotation and a move that the other backups have.
    let mut files = vec![back_up(&cluster, LOST, "first.backup")?.0];
    rotate(&cluster, LOST, &shared).await?;
    cluster.kmsctl(&["--context", LOST, "promote", &shared, OTHER, "--wait=60s"])?;
    let rotated = encrypt(&mut any_kms(&cluster, OTHER)?, &shared, b"text").await?;
    for region in [LOST, OTHER] {
        ciphertexts.extend([(region, everywhere.clone()), (region, rotated.clone())]);
    }
    for region in &THREE_REGIONS[1..] {
        files.push(back_up(&cluster, region, &format!("{region}.backup"))?.0);
    }

    cluster.kill_all(&cluster.nodes())?;
    let started = Instant::now();
    for (region, file) in THREE_REGIONS.iter().zip(&files) {
        restore(&mut cluster, region, ["--from", file]).await?;
    }
    let early = cluster.kmsctl(&["--context", LOST, "council", "refound", "--dry-run"]);
    let early = early.unwrap_err().to_string();
    assert!(
        early.contains("pair them again") || early.contains("was not restored yet"),
        "{early}"
    );
    run(&cluster, RUNBOOK, "### Form the council again").await?;
    run(&cluster, RECOVER, "## Verify").await?;
    for region in THREE_REGIONS {
        wait_until_unfenced(&cluster, region).await?;
    }
    figure(
        "all of three regions restored",
        &format!("{:?}", started.elapsed()),
    );
    for (region, ciphertext) in &ciphertexts {
        let opened = decrypt(&mut any_kms(&cluster, region)?, ciphertext).await;
        assert_eq!(opened.with_context(|| format!("in {region}"))?, b"text");
    }

    // Replication works again: rotate, add a replica, move the primary to it, and rotate there.
    let third = THREE_REGIONS[2];
    let copy = describe(&mut any_kms(&cluster, LOST)?, &shared).await?;
    let primary = copy.multi_region_configuration.and_then(|copy| copy.primary_key);
    let primary = primary.context("a primary")?.region;
    rotate(&cluster, &primary, &shared).await?;
    replicate(&cluster, &primary, third, &shared).await?;
    enabled(&cluster, third, &shared).await?;
    cluster.kmsctl(&["--context", &primary, "promote", &shared, third, "--wait=60s"])?;
    rotate(&cluster, third, &shared).await?;
    let last = encrypt(&mut any_kms(&cluster, third)?, &shared, b"text").await?;
    for region in THREE_REGIONS {
        for ciphertext in [&everywhere, &rotated, &last] {
            assert_eq!(
                decrypt(&mut any_kms(&cluster, region)?, ciphertext).await?,
                b"text"
            );
        }
    }
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn council_is_reformed_without_an_unrestored_region() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("without", &THREE_REGIONS, 1).await?;
    let (left, gone) = ([LOST, OTHER], THREE_REGIONS[2]);
    add_operator(&cluster)?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let key = create_key(&mut any_kms(&cluster, gone)?, true).await?;
    let kept = encrypt(&mut any_kms(&cluster, gone)?, &key, b"kept").await?;
    let mut files = Vec::new();
    for region in left {
        replicate(&cluster, gone, region, &key).await?;
        files.push(back_up(&cluster, region, &format!("{region}.backup"))?.0);
    }
    cluster.kill_all(&cluster.nodes())?;
    for (region, file) in left.iter().zip(&files) {
        restore(&mut cluster, region, ["--from", file]).await?;
    }
    refound(&cluster, &left, &["--without", gone]).await?;
    for region in left {
        assert_eq!(decrypt(&mut any_kms(&cluster, region)?, &kept).await?, b"kept");
    }
    rotate(&cluster, LOST, &key).await?;
    cluster.passed();
    Ok(())
}
