//! `kmsctl audit verify` detects trails that were edited, truncated, deleted or rolled back.

use super::{MANUAL, REGION, SOON, export_and_verify, findings, restart_after};
use kms_harness::audit::{only_segment, wait_until_node_2_is_witnessed};
use kms_harness::calls::{create_key, encrypt};
use kms_harness::documented_commands::run;
use kms_harness::names::NodeName;
use kms_harness::scratch::copy_folder;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_trail::{INTENT, Verifier};
use std::fs;
use std::path::Path;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn verify_detects_tampering_with_a_stopped_node() -> anyhow::Result<()> {
    let cluster = TestCluster::start("audit_damage", &[REGION], 3).await?;
    let node = cluster.nodes_of(REGION)[1].clone();
    let mut kms = cluster.kms(&node)?;
    let key_id = create_key(&mut kms, false).await?;
    for _ in 0..20 {
        encrypt(&mut kms, &key_id, b"audited").await?;
    }
    cluster.kmsctl(&["keys", "disable", &key_id])?;
    let all = export_and_verify(&cluster, "whole.jsonl")?;
    // An `OutcomeUnknown` record is a copy of its intent, so the intent must name the key to be searchable.
    let intent = all
        .iter()
        .find(|event| event.event_type == INTENT && event.event_name == "DisableKey");
    assert!(intent.unwrap().resources[0].arn.ends_with(&key_id));
    anyhow::ensure!(
        findings(&cluster)?.is_empty(),
        "an intact trail is reported as damaged"
    );
    wait_until_node_2_is_witnessed(&cluster).await?;
    let edited = restart_after(&cluster, &node, |folder| {
        let path = only_segment(folder)?;
        let text = fs::read_to_string(&path)?;
        Ok(fs::write(
            path,
            text.replacen("\"eventName\":\"Encrypt\"", "\"eventName\":\"Decrypt\"", 1),
        )?)
    });
    let edited = edited.await?;
    anyhow::ensure!(
        edited.contains("us-east-1/2, line ") && edited.contains("the line before it was changed"),
        "{edited}"
    );
    // Truncate the trail, as an attacker or the restore of an old copy would.
    let cut = restart_after(&cluster, &node, |folder| {
        let path = only_segment(folder)?;
        let text = fs::read_to_string(&path)?;
        let kept: Vec<&str> = text.lines().take(10).collect();
        Ok(fs::write(path, kept.join("\n") + "\n")?)
    });
    let cut = cut.await?;
    anyhow::ensure!(
        cut.contains("us-east-1/2, line ") && cut.contains("lines 11 to "),
        "{cut}"
    );
    let lost = restart_after(&cluster, &node, |folder| Ok(fs::remove_dir_all(folder)?)).await?;
    anyhow::ensure!(
        lost.contains("lines 1 to ") && lost.contains("are missing"),
        "{lost}"
    );
    // The node and its disk are permanently lost.
    cluster.kill(&node)?;
    until("the other trails to be read", SOON, || async {
        cluster.kmsctl(&["--context", REGION, "audit", "verify", "--without", "us-east-1/2"])
    })
    .await?;
    cluster.kmsctl(&["--context", REGION, "region", "remove-node", "2", "--yes"])?;
    until("the missing trail to be named", SOON, || async {
        let gone = findings(&cluster)?;
        anyhow::ensure!(
            gone.contains("exit status: 3") && gone.contains("lost with its disk: us-east-1/2"),
            "{gone}"
        );
        Ok(())
    })
    .await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn witness_region_detects_rollback_of_all_disks() -> anyhow::Result<()> {
    const WITNESS: &str = "eu-west-1";
    let cluster = TestCluster::start("witness", &[REGION, WITNESS], 1).await?;
    let verify = || cluster.kmsctl(&["--context", REGION, "audit", "verify", "--witness", WITNESS]);
    let node = NodeName::new(REGION, 1);
    let data = cluster.node(&node).data();
    let copy = data.with_extension("old");
    restart_after(&cluster, &node, |_| copy_folder(&data, &copy)).await?;
    until("the witness to have seen something", SOON, || async { verify() }).await?;
    run(&cluster, MANUAL, "## Verifying").await?;
    let own = cluster.kmsctl(&["--context", REGION, "audit", "verify", "--witness", REGION]);
    assert!(own.unwrap_err().to_string().contains("choose another region"));
    let copied = fs::read_to_string(only_segment(&copy.join("audit"))?)?
        .lines()
        .count() as u64;
    until(
        "the witness to have seen more than the copy has",
        SOON,
        || async {
            let folder = cluster.node(&NodeName::new(WITNESS, 1)).data().join("audit");
            let mut verifier = Verifier::new();
            let lines = fs::read_to_string(only_segment(&folder)?)?;
            lines.lines().for_each(|line| verifier.line(line.as_bytes()));
            anyhow::ensure!(verifier.seen_up_to(REGION, 1) > copied, "not yet");
            Ok(())
        },
    )
    .await?;
    let put_back = |_: &Path| Ok(fs::remove_dir_all(&data).and_then(|()| fs::rename(&copy, &data))?);
    assert_eq!(restart_after(&cluster, &node, put_back).await?, "");
    let found = verify().unwrap_err().to_string();
    assert!(
        found.contains("us-east-1/1, line ") && found.contains("eu-west-1/1 has recorded"),
        "{found}"
    );
    cluster.passed();
    Ok(())
}
