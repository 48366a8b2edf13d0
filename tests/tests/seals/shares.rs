//! Shares: creating them safely, the errors for wrong ones, the limit on guesses, and their audit records.

use kms_harness::calls::SETTLED;
use kms_harness::client::exception;
use kms_harness::cluster::Cluster;
use kms_harness::faults::set_rate_clock;
use kms_harness::names::NodeName;
use kms_harness::restore::kmsd;
use kms_harness::seals::{
    REGION, Witness, add_shamir, all_sealed, assert_fails, files_in, problems, remove, restart, restart_all,
    seal, seal_names, sealed_reason, shares_folder, text, unseal,
};
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_proto::admin::v1::{SealSecret, UnsealRequest};
use std::fs;
use std::path::{Path, PathBuf};

/// Returns the share in a share file, without the notes.
fn share_in(file: &Path) -> String {
    let document = fs::read_to_string(file).unwrap();
    document.lines().filter(|line| !line.starts_with('#')).collect()
}

fn save(cluster: &Cluster, name: &str, text: &str) -> anyhow::Result<PathBuf> {
    let path = cluster.folder().join(name);
    fs::write(&path, text)?;
    Ok(path)
}

/// Calls Unseal directly, without the checks of `kmsctl`, and returns its error.
async fn submit(cluster: &Cluster, node: &NodeName, files: &[PathBuf]) -> anyhow::Result<tonic::Status> {
    let secret = SealSecret {
        shares: files.iter().map(|file| share_in(file)).collect(),
        passphrase: None,
    };
    Ok(cluster
        .admin(node)?
        .unseal(UnsealRequest { secret: Some(secret) })
        .await
        .unwrap_err())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_shares_are_explained_limited_and_audited() -> anyhow::Result<()> {
    let cluster = TestCluster::start("seal-shares", &[REGION], 3).await?;
    let (nodes, witness) = (cluster.nodes(), Witness::create(&cluster, REGION).await?);
    let revoked = add_shamir(&cluster, REGION, "revoked")?;
    remove(&cluster, REGION, "revoked")?;
    let shares = add_shamir(&cluster, REGION, "recovery")?;
    let (key_file, kept) = (
        cluster.folder().join(REGION).join("root.key"),
        cluster.folder().join("kept.key"),
    );
    fs::rename(&key_file, &kept)?;
    // A lost file is reported although the shares remain. The test makes the nodes check now.
    assert_fails(
        seal(&cluster, REGION, &["test", "file"]),
        &["no seal named", "root.key is missing"],
    );
    assert_eq!(
        problems(&cluster, &["seal_failing"]).await?[0]["Severity"],
        "warning"
    );
    restart_all(&cluster, REGION)?;
    all_sealed(&cluster, REGION).await?;

    let mut altered = share_in(&shares[1]).into_bytes();
    let at = altered.iter().rposition(u8::is_ascii_digit).unwrap();
    altered[at] = if altered[at] == b'7' { b'4' } else { b'7' };
    let altered = save(&cluster, "altered.txt", &String::from_utf8(altered)?)?;
    let first = || shares[0].clone();
    for (files, words) in [
        (vec![first(), altered], "share 2 has an invalid checksum"),
        (
            vec![first(), revoked[2].clone()],
            "share 3 belongs to a different set",
        ),
        (vec![first(), first()], "share 1 was given more than once"),
        (vec![first()], "too few shares: got 1 share, but 2 are needed"),
    ] {
        assert_fails(unseal(&cluster, REGION, &files), &[words]);
        let error = submit(&cluster, &nodes[1], &files).await?;
        assert!(error.message().contains(words), "{error}");
    }
    assert_fails(
        unseal(&cluster, REGION, &revoked),
        &["belongs to a different set"],
    );

    // Node 1 accepts five guesses, and then one every ten seconds. Its automatic seal opens it nevertheless.
    for (clock_ms, guesses) in [(60_000, 5), (69_000, 0), (71_000, 1)] {
        set_rate_clock(&cluster, &nodes[0], clock_ms)?;
        for guess in 0..=guesses {
            let error = submit(&cluster, &nodes[0], &revoked).await?;
            let is_throttled = exception(&error) == "ThrottlingException";
            assert_eq!(
                is_throttled,
                guess == guesses,
                "guess {guess} at {clock_ms} ms: {error}"
            );
        }
    }
    fs::copy(&kept, &key_file)?;
    witness.check(&cluster).await?;

    fs::remove_file(&key_file)?;
    restart(&cluster, &nodes[1..])?;
    for node in &nodes[1..] {
        sealed_reason(&cluster, node, "To unseal with shares").await?;
    }
    let typed = [
        share_in(&shares[2]).to_lowercase().replace('-', "  "),
        share_in(&shares[0]).replace('-', "\r\n"),
    ];
    unseal(
        &cluster,
        REGION,
        &[save(&cluster, "typed.txt", &typed.join("\n\n"))?],
    )?;
    witness.check(&cluster).await?;

    let events = until("the attempts to reach the audit trail", SETTLED, || async {
        let events = cluster.kmsctl(&["audit", "search", "--changes", "--output", "json"])?;
        for words in [
            "ThrottlingException",
            "belongs to a different set",
            "\"Unseal\"",
            "NodeUnsealed",
            "AddSeal",
        ] {
            anyhow::ensure!(events.contains(words), "{words} is not in {events}");
        }
        Ok(events)
    })
    .await?;
    cluster.kmsctl(&["audit", "verify"])?;
    let logs = nodes
        .iter()
        .map(|node| fs::read_to_string(cluster.node(node).log()));
    let written = events + &logs.collect::<Result<String, _>>()?;
    assert!(!written.contains("CKMS-SHARE"), "a share was recorded");
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn interrupted_changes_are_repeatable_and_keep_a_tested_seal() -> anyhow::Result<()> {
    let cluster = TestCluster::start("seal-changes", &[REGION], 3).await?;
    let nodes = cluster.nodes();
    let add = |name, out: &str| {
        seal(
            &cluster,
            REGION,
            &["add", name, "--provider", "shamir", "--shares-out", out],
        )
    };
    assert_fails(seal(&cluster, REGION, &["add", "hsm-a"]), &["no [seal.hsm-a]"]);
    // Shares that cannot be saved do not become a seal.
    assert_fails(
        add("lost", text(&cluster.kmsctl_config().join("shares"))),
        &["no seal was added"],
    );
    assert_eq!(seal_names(&cluster)?, [["file"]; 3]);

    // Printed shares are untested until they have been entered.
    let printed = save(&cluster, "printed.txt", &add("printed", "-")?)?;
    problems(&cluster, &["seal_untested"]).await?;
    assert_fails(
        remove(&cluster, REGION, "file"),
        &["\"file\" cannot be removed", "\"printed\" is untested"],
    );
    assert!(!add("printed", "-")?.contains("CKMS-SHARE"));
    seal(
        &cluster,
        REGION,
        &["test", "printed", "--share-file", text(&printed)],
    )?;
    problems(&cluster, &[]).await?;

    cluster.kill(&nodes[2])?;
    assert_fails(
        add_shamir(&cluster, REGION, "recovery").map(|_| String::new()),
        &["node 3: it is down"],
    );
    assert_fails(
        remove(&cluster, REGION, "printed"),
        &["not removed from any node", "node 3"],
    );
    let shares = files_in(&shares_folder(&cluster, REGION, "recovery"))?;
    cluster.start(&nodes[2])?;
    let differing = problems(&cluster, &["seals_differ"]).await?;
    assert_eq!(
        differing[0]["Summary"],
        "Seal recovery is missing on node 3 of us-east-1."
    );
    assert_eq!(add_shamir(&cluster, REGION, "recovery")?, shares);
    problems(&cluster, &[]).await?;

    let config = cluster.node(&nodes[0]).config();
    fs::write(
        &config,
        fs::read_to_string(&config)?.replace("[seal]\n", "[seal]\nallow_new_secrets = false\n"),
    )?;
    assert_fails(add("more", "-"), &["allow_new_secrets"]);

    for name in ["printed", "file", "file"] {
        remove(&cluster, REGION, name)?;
    }
    assert_fails(
        remove(&cluster, REGION, "recovery"),
        &["\"recovery\" cannot be removed"],
    );
    assert_eq!(seal_names(&cluster)?, [["recovery"]; 3]);

    // A stray root key file must not format the disk of a node whose seals hold another key.
    cluster.kill(&nodes[2])?;
    let data = cluster.node(&nodes[2]).data();
    let moved = cluster.folder().join("old-data");
    fs::rename(&data, &moved)?;
    fs::create_dir(&data)?;
    fs::rename(moved.join("seal"), data.join("seal"))?;
    let stray = cluster.folder().join(REGION).join("root.key");
    kmsd(
        &cluster,
        &["seal", "init", "--development", "--out", text(&stray)],
    )?;
    cluster.start(&nodes[2])?;
    sealed_reason(&cluster, &nodes[2], "other seals hold another root key").await?;
    assert_eq!(files_in(&data)?, [data.join("seal")]);
    cluster.passed();
    Ok(())
}
