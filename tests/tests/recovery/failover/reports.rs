//! Failover commands report what happened, dry runs predict it, and a dismissal is confirmed first.

use super::*;
use kms_harness::calls::kmsctl_json;
use kms_harness::summary::skipped;
use kms_harness::terminal::on_terminal;
use std::process::Command;

/// Asserts that a promotion and its dry run are both refused with `reason`.
fn both_are_refused(cluster: &Cluster, arguments: &[&str], reason: &str) {
    for mode in ["--dry-run", "--yes"] {
        let outcome = disaster(cluster, SUCCESSOR, &[&["promote", mode], arguments].concat());
        let outcome = format!("{outcome:?}");
        assert!(
            outcome.starts_with("Err") && outcome.contains(reason),
            "{mode}: {outcome}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn dry_run_of_promote_is_refused_like_the_real_command() -> anyhow::Result<()> {
    let cluster = TestCluster::start("dry-run", &THREE_REGIONS, 1).await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    // The regions were paired a moment ago, so the first heartbeats may not have been sent yet.
    both_are_refused(
        &cluster,
        &["--lost", LOST, "--to", SUCCESSOR],
        "us-east-1 is reachable",
    );
    both_are_refused(&cluster, &["--lost", LOST], "us-east-1 is reachable");
    let lost = ["--lost", LOST, "--although-it-answers"];
    both_are_refused(
        &cluster,
        &[&lost[..], &["--lost", THIRD]].concat(),
        "not a majority",
    );
    both_are_refused(
        &cluster,
        &[&lost[..], &["--reason", &"x".repeat(257)]].concat(),
        "at most 256 characters",
    );
    let alone = ["--lost", THIRD, "--break-glass", "forged"];
    both_are_refused(
        &cluster,
        &[&lost[..], &alone].concat(),
        "the approval is for another action",
    );
    disaster(
        &cluster,
        SUCCESSOR,
        &[&["promote", "--dry-run"], &lost[..]].concat(),
    )?;
    kill_and_promote(&cluster)?;
    both_are_refused(&cluster, &lost, "nothing is left to do");
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn give_back_fails_and_names_a_key_that_stays() -> anyhow::Result<()> {
    let cluster = TestCluster::start("give-back", &THREE_REGIONS, 1).await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let mut kms = any_kms(&cluster, LOST)?;
    let (doomed, healthy) = (
        create_key(&mut kms, true).await?,
        create_key(&mut kms, true).await?,
    );
    for key in [&doomed, &healthy] {
        replicate(&cluster, LOST, SUCCESSOR, key).await?;
    }
    cluster.kmsctl(&[
        "--context",
        LOST,
        "keys",
        "schedule-deletion",
        &doomed,
        "--days",
        "30",
    ])?;
    kill_and_promote(&cluster)?;
    let give_back = || {
        let mut command = Command::new(&cluster.binaries().kmsctl);
        command.arg("--config").arg(cluster.kmsctl_config());
        let output = command
            .args(["--context", SUCCESSOR, "disaster", "give-back", LOST, "--yes"])
            .output()?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        anyhow::Ok((output.status.code(), text))
    };
    until("the region to be reported as unreachable", SETTLED, || async {
        let peers = cluster.kmsctl(&["--context", SUCCESSOR, "council", "status"])?;
        anyhow::ensure!(peers.contains("did not answer"), "{peers}");
        Ok(())
    })
    .await?;
    let (code, text) = give_back()?;
    assert!(
        code == Some(5) && text.contains("has not returned"),
        "{code:?} {text}"
    );

    cluster.start(&NodeName::new(LOST, 1))?;
    // The command itself waits until the region has received the keys.
    until("the region to return", SETTLED, || async {
        let status = disaster(&cluster, SUCCESSOR, &["status"])?;
        anyhow::ensure!(status["Losses"]["Regions"][0]["Returned"] == true, "{status}");
        Ok(())
    })
    .await?;
    let (code, text) = give_back()?;
    assert_eq!(code, Some(5), "{text}");
    for expected in ["1 key moved to us-east-1", &doomed, "pending deletion"] {
        assert!(text.contains(expected), "{text}");
    }
    assert_eq!(primary(&cluster, SUCCESSOR, &doomed).await?, SUCCESSOR);
    assert_eq!(primary(&cluster, SUCCESSOR, &healthy).await?, LOST);

    for command in ["cancel-deletion", "enable"] {
        cluster.kmsctl(&["--context", LOST, "keys", command, &doomed])?;
    }
    let (code, text) = give_back()?;
    assert!(code == Some(0) && text.contains("1 key moved"), "{code:?} {text}");
    assert_eq!(primary(&cluster, SUCCESSOR, &doomed).await?, LOST);
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn dismissal_needs_confirmation_also_in_a_script() -> anyhow::Result<()> {
    if Command::new("script").arg("--version").output().is_err() {
        skipped("confirmation on a terminal", "it needs script(1)");
        return Ok(());
    }
    let cluster = TestCluster::start("dismiss", &THREE_REGIONS, 1).await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let is_member = || {
        anyhow::Ok(
            cluster
                .kmsctl(&["--context", SUCCESSOR, "council", "status"])?
                .contains(THIRD),
        )
    };
    // A heartbeat fails if it is sent before the peer has completed its half of the pairing.
    until("the region to respond to a heartbeat", SETTLED, || async {
        let status = kmsctl_json(&cluster, SUCCESSOR, &["council", "status"])?;
        let members = status["Council"]["Members"].as_array().context("a list")?;
        let responds = |member: &Value| {
            member["Region"] == THIRD && member["LastHeardMs"].is_u64() && member["Problem"].is_null()
        };
        anyhow::ensure!(members.iter().any(responds), "{status}");
        Ok(())
    })
    .await?;
    let dismiss = format!("council dismiss {THIRD}");
    let (code, screen) = on_terminal(&cluster, SUCCESSOR, &dismiss, "no")?;
    assert!(
        code == Some(2) && screen.contains("ap-southeast-1 is running"),
        "{code:?} {screen}"
    );
    assert!(is_member()?);
    let (code, screen) = on_terminal(&cluster, SUCCESSOR, "disaster discard --all", "no")?;
    assert!(
        code == Some(2) && screen.contains("cancelled at the prompt"),
        "{code:?} {screen}"
    );

    for (arguments, response) in [(dismiss.clone(), "yes"), (format!("{dismiss} --yes"), "no")] {
        let (code, screen) = on_terminal(&cluster, SUCCESSOR, &arguments, response)?;
        assert!(code == Some(0) && !is_member()?, "{code:?} {screen}");
        until("the region to be admitted again", SETTLED, || async {
            cluster.kmsctl(&["--context", SUCCESSOR, "council", "admit", THIRD])
        })
        .await?;
    }

    // A script gets no further than a terminal on which nobody confirms.
    for line in [dismiss.as_str(), "disaster discard --all"] {
        let line = format!("--context {SUCCESSOR} {line}");
        let refused = cluster.kmsctl(&Vec::from_iter(line.split(' '))).unwrap_err();
        assert!(refused.to_string().contains("add --yes"), "{refused}");
    }
    assert!(is_member()?);
    cluster.passed();
    Ok(())
}
