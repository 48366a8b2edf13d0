//! `kmsctl recover` leads from each disaster back to OK. The operator only starts nodes, and makes the decisions.

mod inventory;
mod key_access;
mod no_council;
mod scene;
mod shares;
mod who_did;

use anyhow::{Context, ensure};
use kms_harness::scratch::copy_folder;
use scene::{AP, EU, Scene, US};
use serde_json::Value;
use std::fs;

const GONE: &str = "--disks-are-gone";

/// Returns the rest of the line that starts with `start`.
fn after<'t>(text: &'t str, start: &str) -> anyhow::Result<&'t str> {
    let found = text.lines().find_map(|line| line.trim().strip_prefix(start));
    found.with_context(|| format!("no {start:?} in {text}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn site_without_disks_is_restored_only_after_the_decision() -> anyhow::Result<()> {
    let Some(scene) = Scene::two_sites(2).await? else {
        return Ok(());
    };
    scene.lose_disks(US, &[1, 2]).await?;
    scene.plans("restore").await?;

    let (_, shown) = scene.kmsctl("alice", "recover --dry-run -o json").await?;
    let shown: Value = serde_json::from_str(&shown)?;
    assert_eq!(shown["Sources"][0]["Keys"], 2, "{shown}");
    assert_eq!(shown["Plan"][0]["Decision"], "disks_are_gone", "{shown}");

    scene.expect(&format!("recover {GONE}"), 2, "add --yes").await?;
    scene.expect("recover --yes", 5, GONE).await?;
    scene.plans("restore").await?;
    scene.recover(GONE).await?;

    // The nodes have their old ids, the site manages its accounts again, and the trail says who did it.
    scene
        .run(
            "test \"$(kmsctl -o json region status | grep -o '\"NodeId\": [0-9]*' | sort -u | wc -l)\" = 2
            kmsctl accounts list | grep us-east-1
            kmsctl audit export --out trail.jsonl
            grep NodeRebuilt trail.jsonl | grep alice",
        )
        .await?;
    scene.expect("recover", 0, "nothing to recover").await?;
    scene.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn lost_node_and_lost_quorum_are_recovered_under_the_old_ids() -> anyhow::Result<()> {
    let Some(mut scene) = Scene::two_sites(3).await? else {
        return Ok(());
    };
    scene.kill(US, &[2])?;
    let old_disk = scene.folder().join("old-disk");
    copy_folder(&scene.node(US, 2).data(), &old_disk)?;
    scene.lose_disks(US, &[2]).await?;
    scene.plans("add_node").await?;
    scene.expect("recover --yes", 5, GONE).await?;
    scene.recover(GONE).await?;
    scene.use_and_revoke().await?;

    // The disk that was given up comes back, and is refused.
    let new_disk = scene.folder().join("new-disk");
    scene.kill(US, &[2])?;
    fs::rename(scene.node(US, 2).data(), &new_disk)?;
    fs::rename(&old_disk, scene.node(US, 2).data())?;
    scene.start_nodes()?;
    scene
        .retry("kmsctl status > status || true; tr -s ' \\n' ' ' < status | grep 'emptied or replaced'")
        .await?;
    scene.kill(US, &[2])?;
    fs::remove_dir_all(scene.node(US, 2).data())?;
    fs::rename(&new_disk, scene.node(US, 2).data())?;
    scene.start_nodes()?;
    scene.retry("kmsctl region wait-for-node 2").await?;

    // Only the node with the reused id keeps its disk.
    scene.lose_disks(US, &[1, 3]).await?;
    scene.plans("restore").await?;
    let printed = scene.recover(GONE).await?;
    assert!(printed.contains("the disk of node 2"), "{printed}");
    scene.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn empty_node_is_not_restored_beside_a_quorum_that_the_operator_cannot_reach() -> anyhow::Result<()> {
    let scene = Scene::start(&[(US, 3)], "").await?;
    scene.lose_disks(US, &[3]).await?;
    scene
        .retry("kmsctl status > status || true; tr -s ' \\n' ' ' < status | grep 'emptied or replaced'")
        .await?;

    // Carol's file names only the last node.
    scene
        .run(r#"sed -i -E 's/^(admin_endpoints = \[).*, ("[^"]*"\])/\1\2/' prod/operators/carol/kmsctl.toml"#)
        .await?;
    let (status, printed) = scene.kmsctl("carol", &format!("recover --yes {GONE}")).await?;
    ensure!(
        status != 0 && printed.contains("is running with its data"),
        "{printed}"
    );

    let printed = scene.recover(GONE).await?;
    assert!(!printed.contains("Restore"), "{printed}");
    scene.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn recovery_that_waits_for_another_site_keeps_its_last_step() -> anyhow::Result<()> {
    let Some(scene) = Scene::two_sites(1).await? else {
        return Ok(());
    };
    scene.lose_disks(US, &[1]).await?;
    scene.plans("restore").await?;
    scene.kill(EU, &[1])?;
    scene
        .expect(&format!("recover --yes {GONE}"), 10, "done     Restore")
        .await?;
    scene.plans("finish").await?;

    scene.start_nodes()?;
    scene.all_respond().await?;
    let printed = scene.recover("").await?;
    assert!(
        printed.contains("done     Recreate any lost replicas"),
        "{printed}"
    );
    scene.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partner_answers_the_shared_reads_while_the_default_site_is_down() -> anyhow::Result<()> {
    let Some(scene) = Scene::two_sites(1).await? else {
        return Ok(());
    };
    scene
        .run("kmsctl blocks add $(cat revoked-1.id) --reason leaked")
        .await?;
    scene.kill(US, &[1])?;

    let reads = [
        ("accounts list", "111122223333"),
        ("access-keys list", "holder-1"),
        ("blocks list", "leaked"),
        ("council status", AP),
        ("disaster status", ""),
    ];
    for (command, words) in reads {
        let printed = scene.expect(&format!("--timeout 2s {command}"), 0, words).await?;
        ensure!(printed.contains("this is what eu-west-1 knows"), "{printed}");
    }

    // A script that names the site must not get another's view.
    scene
        .expect("--timeout 1s -c us-east-1 blocks list", 6, "")
        .await?;
    scene.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn site_fails_over_and_back_and_a_witness_is_created_again() -> anyhow::Result<()> {
    let Some(mut scene) = Scene::two_sites(1).await? else {
        return Ok(());
    };
    scene.kill(US, &[1])?;
    scene.plans("fail_over").await?;
    scene.expect("recover --yes", 0, "done     Fail over").await?;
    scene.use_and_revoke().await?;

    scene.start_nodes()?;
    scene.plans("fail_back").await?;
    scene.recover("").await?;

    scene.lose_disks(AP, &[1]).await?;
    scene.plans("create_witness").await?;
    scene.recover(GONE).await?;

    // The new witness has a vote.
    scene.kill(EU, &[1])?;
    scene.plans("fail_over").await?;
    scene.expect("recover --yes", 0, "done     Fail over").await?;
    scene.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn site_on_old_copies_of_its_disks_is_restored_from_its_store() -> anyhow::Result<()> {
    let Some(mut scene) = Scene::two_sites(3).await? else {
        return Ok(());
    };
    let copy = |scene: &Scene, id: u16| scene.folder().join(format!("copy-{id}"));
    scene.kill(US, &[1, 2, 3])?;
    for id in 1..=3 {
        copy_folder(&scene.node(US, id).data(), &copy(&scene, id))?;
    }
    scene.start_nodes()?;
    scene.retry("kmsctl region wait-for-node 1").await?;
    scene.use_and_revoke().await?;

    scene.kill(US, &[1, 2, 3])?;
    for id in 1..=3 {
        fs::remove_dir_all(scene.node(US, id).data())?;
        fs::rename(copy(&scene, id), scene.node(US, id).data())?;
    }
    scene.start_nodes()?;
    scene.all_respond().await?;
    scene.plans("restore").await?;
    let printed = scene.recover(GONE).await?;
    assert!(printed.contains("keeps its old data"), "{printed}");
    scene.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn loss_of_all_disks_everywhere_takes_two_operators() -> anyhow::Result<()> {
    let Some(scene) = Scene::two_sites(1).await? else {
        return Ok(());
    };
    for region in [US, EU, AP] {
        scene.kill(region, &[1])?;
        fs::remove_dir_all(scene.node(region, 1).data())?;
    }
    scene.start_nodes()?;
    scene.all_respond().await?;

    scene
        .expect(&format!("recover --yes {GONE}"), 5, "--break-glass")
        .await?;
    let printed = scene
        .expect("recover --yes --break-glass", 5, "second operator")
        .await?;
    let line = format!(
        "recover --yes --break-glass {}",
        after(&printed, "--break-glass ")?
    );
    let (status, printed) = scene.kmsctl("bob", &line).await?;
    ensure!(status == 0, "{printed}");
    scene.recover("").await?;
    scene.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn one_of_three_sites_is_restored_although_the_command_is_killed() -> anyhow::Result<()> {
    let scene = Scene::start(&[(US, 3), (EU, 1), (AP, 1)], "").await?;
    scene.lose_disks(US, &[1, 2, 3]).await?;
    scene.plans("restore").await?;
    for _ in 0..12 {
        let limit = rand::random_range(0.1..3.0);
        eprintln!("killing the command after {limit:.2} s");
        let line = format!("timeout -s KILL {limit:.2} kmsctl recover --yes {GONE} 2>&1 || true");
        eprintln!("{}", scene.run(&line).await?);
    }
    scene.all_respond().await?;
    scene.recover(GONE).await?;
    scene.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_site_needs_its_shares_and_the_acceptance_of_a_loss() -> anyhow::Result<()> {
    let mut scene = Scene::generate(&[(US, 2)], "seal.provider = 'shamir'").await?;
    let shares = "--share-file shares.txt";
    scene
        .run(
            "kmsd seal init --config prod/us-east-1/node-1/kmsd.toml --shares-out shares
            cat shares/* > shares.txt",
        )
        .await?;
    scene.start_nodes()?;
    scene.retry(&format!("kmsctl seal unseal {shares}")).await?;
    scene.apply().await?;

    scene.lose_disks(US, &[1, 2]).await?;
    scene
        .expect(&format!("recover --yes {GONE}"), 5, "--share-file")
        .await?;

    // An archive that is not mounted cannot show that no newer key exists.
    let (archive, away) = (scene.folder().join("archive"), scene.folder().join("away"));
    fs::rename(&archive, &away)?;
    let options = format!("{GONE} {shares}");
    scene
        .expect(&format!("recover --yes {options}"), 5, "--accept-loss")
        .await?;
    fs::rename(&away, &archive)?;

    scene.recover(&options).await?;
    scene.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn empty_node_refuses_a_revoked_operator_and_one_approval_covers_the_plan() -> anyhow::Result<()> {
    let mut scene = Scene::generate(&[(US, 2), (EU, 1), (AP, 1)], "approvals = true").await?;
    let approve = async |scene: &Scene, refusal: &str| {
        let codes = after(refusal, "kmsctl approve ")?.replace('\'', "");
        let (_, printed) = scene.kmsctl("bob", &format!("approve --yes {codes}")).await?;
        anyhow::Ok(format!("--approval {}", after(&printed, "--approval ")?))
    };

    scene.start_nodes()?;
    let mut apply = "setup apply topology.toml --out prod --yes".to_owned();
    while let (4, refusal) = scene.kmsctl("alice", &apply).await? {
        apply = format!("{apply} {}", approve(&scene, &refusal).await?);
    }
    scene.use_and_revoke().await?;

    // Only the other regions learn of this revocation.
    scene.kill(US, &[1, 2])?;
    scene.run("cp -Rp prod/operators/carol carol").await?;
    scene
        .run("kmsctl certificates revoke topology.toml --out prod carol --yes --keep-access-keys || true")
        .await?;
    scene
        .run("rm -rf prod/operators/carol; cp -Rp carol prod/operators/carol; ! kmsctl --config carol/kmsctl.toml -c eu-west-1 accounts list")
        .await?;
    scene.lose_disks(US, &[1, 2]).await?;
    let (status, printed) = scene.kmsctl("carol", &format!("recover --yes {GONE}")).await?;
    ensure!(status != 0 && printed.contains("has been revoked"), "{printed}");
    ensure!(!printed.contains("kmsctl approve"), "{printed}");

    // Once the restored region has Carol's revocation, its earlier approvals end, because she may have given them.
    let mut approvals = String::new();
    for _ in 0..2 {
        let line = format!("recover --yes {GONE} {approvals}");
        let refusal = scene.expect(&line, 4, "second operator").await?;
        approvals = format!("{approvals} {}", approve(&scene, &refusal).await?);
    }
    scene.recover(&format!("{GONE} {approvals}")).await?;

    scene.use_and_revoke().await?;
    scene.lose_disks(US, &[1, 2]).await?;
    scene.plans("restore").await?;
    let refusal = scene
        .expect(&format!("recover --yes {GONE}"), 4, "second operator")
        .await?;
    scene.plans("restore").await?;
    let approvals = approve(&scene, &refusal).await?;
    scene.recover(&format!("{GONE} {approvals}")).await?;
    scene
        .run("kmsctl audit search --event NodeRebuilt -o json | grep approvedBy | grep bob")
        .await?;
    scene.passed();
    Ok(())
}
