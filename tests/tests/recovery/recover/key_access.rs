//! Who can use a key, while a site is down, after a failback and after a restore.

use super::GONE;
use super::scene::{EU, Scene, US};
use anyhow::{Context, ensure};
use kms_harness::calls::SETTLED;
use kms_harness::wait::until;
use serde_json::{Value, json};

/// Creates a user, and lets it decrypt with the key `alias/orders` through a grant.
async fn allow(scene: &Scene, region: &str, user: &str) -> anyhow::Result<()> {
    scene
        .retry(&format!("kmsctl -c {region} iam CreateUser UserName={user}"))
        .await?;
    let grantee = format!("arn:aws:iam::111122223333:user/{user}");
    scene
        .retry(&format!(
            "kmsctl grants create $(cat used-1.arn) --name {user} --to {grantee} --operation Decrypt"
        ))
        .await
        .map(drop)
}

/// Waits until exactly these users have a grant at exactly these sites, and any other site is named as missing.
async fn expect(scene: &Scene, users: &[&str], sites: &[&str]) -> anyhow::Result<()> {
    let arns = Vec::from_iter(
        users
            .iter()
            .map(|user| format!("arn:aws:iam::111122223333:user/{user}")),
    );
    let last = arns.last().context("no user")?;

    for (question, arns) in [
        ("alias/orders".to_owned(), &arns[..]),
        (format!("--as {last}"), &arns[arns.len() - 1..]),
    ] {
        until(&format!("{users:?} at {sites:?}"), SETTLED, || async {
            let report = scene
                .run(&format!("kmsctl -c {US} -o json policy access {question}"))
                .await?;
            let report: Value = serde_json::from_str(&report)?;
            let rows = report["Access"].as_array().context("no rows")?.iter();
            let granted = rows
                .filter(|row| row["PrincipalType"] == "user" && !row["GrantId"].is_null())
                .map(|row| json!([row["Principal"], row["Sites"]]));
            ensure!(granted.eq(arns.iter().map(|arn| json!([arn, sites]))), "{report}");

            let gaps = report["Gaps"].to_string();
            for site in [EU, US] {
                ensure!(
                    gaps.contains(&format!("{site} has not answered")) != sites.contains(&site),
                    "{gaps}"
                );
            }
            ensure!(report["Sites"] == json!(sites), "{report}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn key_access_covers_or_names_each_site_through_disasters() -> anyhow::Result<()> {
    let Some(mut scene) = Scene::two_sites(1).await? else {
        return Ok(());
    };
    scene
        .retry("kmsctl aliases create alias/orders $(cat used-1.arn)")
        .await?;
    allow(&scene, US, "first").await?;
    expect(&scene, &["first"], &[EU, US]).await?;

    scene.kill(US, &[1])?;
    expect(&scene, &["first"], &[EU]).await?;
    scene
        .expect(
            "policy access alias/orders",
            0,
            "incomplete: us-east-1 has not answered",
        )
        .await?;

    scene
        .expect(
            "policy access alias/orders --csv",
            6,
            "\"incomplete: us-east-1 has not answered",
        )
        .await?;

    // Only the lost site could know this alias, so the command must not say that there is none.
    let (status, printed) = scene.kmsctl("alice", "policy access alias/unknown").await?;
    ensure!(
        status == 6 && printed.contains("us-east-1 has not answered"),
        "{printed}"
    );

    scene.plans("fail_over").await?;
    scene.expect("recover --yes", 0, "done     Fail over").await?;
    allow(&scene, EU, "second").await?;
    expect(&scene, &["first", "second"], &[EU]).await?;

    scene.start_nodes()?;
    scene.plans("fail_back").await?;
    scene.recover("").await?;
    expect(&scene, &["first", "second"], &[EU, US]).await?;

    // An empty site must not be mistaken for one in which nobody has access.
    scene.use_and_revoke().await?;
    scene.lose_disks(US, &[1]).await?;
    expect(&scene, &["first", "second"], &[EU]).await?;
    scene.plans("restore").await?;
    scene.recover(GONE).await?;
    expect(&scene, &["first", "second"], &[EU, US]).await?;
    scene.passed();
    Ok(())
}
