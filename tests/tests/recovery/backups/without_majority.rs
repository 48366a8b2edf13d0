//! Too few regions are left to take a restored one back, or none is.

use super::*;
use crate::recovery::failover::{add_operator, two_operators};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn where_no_majority_is_left_two_operators_bring_regions_back() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("few", &[LOST, OTHER], 1).await?;
    add_operator(&cluster)?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let mut kms = any_kms(&cluster, LOST)?;
    let (alone, shared) = (
        create_key(&mut kms, false).await?,
        create_key(&mut kms, true).await?,
    );
    replicate(&cluster, LOST, OTHER, &shared).await?;
    enabled(&cluster, OTHER, &shared).await?;
    let (file, _) = back_up(&cluster, LOST, "one.backup")?;
    rotate(&cluster, LOST, &shared).await?;
    let ciphertexts = [
        (LOST, encrypt(&mut kms, &alone, b"text").await?),
        (LOST, encrypt(&mut kms, &shared, b"text").await?),
        (
            OTHER,
            encrypt(&mut any_kms(&cluster, OTHER)?, &shared, b"text").await?,
        ),
    ];

    // One of two regions is no majority.
    cluster.kill_all(&cluster.nodes_of(LOST))?;
    restore(&mut cluster, LOST, ["--from", &file]).await?;
    json(
        &cluster,
        OTHER,
        &["region", "pair", "--with", LOST, "--mutual", "--yes"],
    )?;
    let few = cluster.kmsctl(&["--context", OTHER, "disaster", "readmit", LOST, "--yes"]);
    assert!(few.unwrap_err().to_string().contains("not a majority"));
    two_operators(&cluster, OTHER, &["disaster", "readmit", LOST])?;
    until("the region to serve again", SETTLED, || async {
        let fence = json(&cluster, LOST, &["region", "unfence", "--dry-run"])?;
        anyhow::ensure!(fence["Fenced"] == false, "{fence}");
        Ok(())
    })
    .await?;
    for (region, ciphertext) in &ciphertexts {
        assert_eq!(
            decrypt(&mut any_kms(&cluster, region)?, ciphertext).await?,
            b"text"
        );
    }

    // Nobody is left who knows more than the backups.
    let files = [LOST, OTHER].map(|region| back_up(&cluster, region, &format!("{region}.backup")));
    cluster.kill_all(&cluster.nodes())?;
    for (region, file) in [LOST, OTHER].into_iter().zip(files) {
        restore(&mut cluster, region, ["--from", &file?.0]).await?;
        is_refused(&cluster, region, &shared).await?;
        two_operators(&cluster, region, &["region", "unfence"])?;
    }
    for (region, ciphertext) in &ciphertexts {
        assert_eq!(
            decrypt(&mut any_kms(&cluster, region)?, ciphertext).await?,
            b"text"
        );
    }
    // Those that serve already found the council anew like those that wait.
    refound(&cluster, &[LOST, OTHER], &[]).await?;
    rotate(&cluster, LOST, &shared).await?;
    cluster.passed();
    Ok(())
}

/// Restored regions are paired anew, and two operators have them found the council; until all of them serve.
async fn refound(cluster: &Cluster, regions: &[&str], more: &[&str]) -> anyhow::Result<()> {
    for (place, region) in regions.iter().enumerate() {
        for other in &regions[place + 1..] {
            let pair = ["region", "pair", "--with", other, "--mutual", "--yes"];
            json(cluster, region, &pair)?;
        }
    }
    let (first, last) = (regions[0], regions[regions.len() - 1]);
    until(
        "the regions to hear each other in their new lives",
        SETTLED,
        || async {
            let foretold = json(
                cluster,
                last,
                &[&["council", "refound", "--dry-run"], more].concat(),
            )?;
            let all = foretold["Regions"].as_array().context("a list")?.iter();
            anyhow::ensure!(
                all.filter(|region| region["Restored"] == true).count() == regions.len(),
                "{foretold}"
            );
            Ok(())
        },
    )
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
    until("all regions to serve", SETTLED, || async {
        for region in regions {
            let fence = json(cluster, region, &["region", "unfence", "--dry-run"])?;
            anyhow::ensure!(fence["Fenced"] == false, "{region}: {fence}");
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn regions_that_were_all_restored_found_their_council_anew_and_go_on() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("all", &THREE_REGIONS, 1).await?;
    add_operator(&cluster)?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let mut kms = any_kms(&cluster, LOST)?;
    let (alone, shared) = (
        create_key(&mut kms, false).await?,
        create_key(&mut kms, true).await?,
    );
    replicate(&cluster, LOST, OTHER, &shared).await?;
    enabled(&cluster, OTHER, &shared).await?;
    let mut ciphertexts = vec![(LOST, encrypt(&mut kms, &alone, b"text").await?)];
    let everywhere = encrypt(&mut kms, &shared, b"text").await?;
    // The first backup is older than what the others have: a rotation, and a role that has moved.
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
    let began = Instant::now();
    for (region, file) in THREE_REGIONS.iter().zip(&files) {
        restore(&mut cluster, region, ["--from", file]).await?;
    }
    let early = cluster.kmsctl(&["--context", LOST, "council", "refound", "--dry-run"]);
    let early = early.unwrap_err().to_string();
    assert!(
        early.contains("pair them again") || early.contains("was not restored yet"),
        "{early}"
    );
    refound(&cluster, &THREE_REGIONS, &[]).await?;
    figure("all of three regions restored", &format!("{:?}", began.elapsed()));
    for (region, ciphertext) in &ciphertexts {
        let opened = decrypt(&mut any_kms(&cluster, region)?, ciphertext).await;
        assert_eq!(opened.with_context(|| format!("in {region}"))?, b"text");
    }

    // What regions share changes as before: a rotation, a new replica, a move to it, and a rotation there.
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
async fn a_council_is_founded_anew_without_a_region_that_has_no_backup() -> anyhow::Result<()> {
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
