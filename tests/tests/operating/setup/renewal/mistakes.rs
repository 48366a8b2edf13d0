//! Ordinary mistakes with setup's files are prevented or reported.

use super::*;
use kms_harness::certificates::Authority;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn setup_keeps_due_keys_lists_new_ones_and_refuses_another_cluster() -> anyhow::Result<()> {
    let mut site = Site::generate(&[1]).await?;
    site.write_topology(4 * YEAR_S, "")?;
    let tls = format!("{FIRST_NODE}/tls");
    let printed = site
        .run(&format!(
            "rm prod/{tls}/admin.pem\n{SETUP}\ncmp {{prod,machines}}/{tls}/raft-key.pem"
        ))
        .await?;
    assert!(
        printed.contains("raft.pem") && printed.contains("admin-key.pem"),
        "{printed}"
    );
    assert!(Certificate::read(&site.path(&format!("prod/{tls}/raft.pem")))?.starts_at_s < now_s() - 600);

    site.run("cp -Rp prod before\nsed -i s/paper/papers/ topology.toml")
        .await?;
    site.fails(SETUP, &["cannot be renamed"]).await?;
    site.run("diff -r prod before").await?;
    site.scratch.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewal_reports_an_expiring_ca_and_does_not_outlast_it() -> anyhow::Result<()> {
    let mut site = Site::generate(&[1]).await?;
    let (tls, ca) = (format!("{FIRST_NODE}/tls"), "prod/authorities/client-ca.pem");
    site.shorten(&format!("prod/{tls}/client.pem"), 86_400).await?;
    site.write_topology(YEAR_S, "")?;
    fs::remove_file(site.path(ca))?;
    Authority::open_or_create(&site.path("prod/authorities"), "client", "Concord KMS")?;
    site.run(&format!("cp {ca} machines/{tls}")).await?;
    site.start_nodes()?;
    site.expiries().await?;
    let error = site.renew("").await.unwrap_err().to_string();
    assert!(error.contains("its client CA expires at"), "{error}");
    let end = |path: &str| Certificate::read(&site.path(path)).map(|certificate| certificate.expires_at_s);
    assert_eq!(end(&format!("prod/{tls}/client.pem"))?, end(ca)?);
    site.run(&format!("{SETUP}\n{INSTALL}")).await?;
    until("the renewal to succeed", WITHIN, || site.renew("")).await?;
    site.scratch.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn lost_ca_keys_are_replaced_by_the_runbook() -> anyhow::Result<()> {
    let mut site = Site::with_approvals(&[2, 1]).await?;
    site.start_nodes()?;
    site.run(&format!(
        "{APPLY}\nkmsctl certificates revoke topology.toml --out prod vera -y\nrm prod/authorities/*-key.pem"
    ))
    .await?;
    let key = site.replicate_key().await?;
    site.fails(SETUP, &["lost-ca-keys.md"]).await?;
    site.follow(
        &include_str!("../../../../../docs/runbooks/lost-ca-keys.md").replace("us-east-1", REGIONS[0]),
    )
    .await?;
    assert!(!site.path("prod/ap-south-1/root.key").exists());
    until("the old key to work", WITHIN, || site.use_key(0, 2, &key)).await?;
    until("replication to resume", WITHIN, || Box::pin(site.replicate_key())).await?;
    site.fails("cp prod/operators/bob/*-ca.pem machines/operators/bob\nkmsctl --config machines/operators/bob/kmsctl.toml status", &["access_denied"]).await?;
    site.scratch.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn status_fails_while_files_would_prevent_a_restart() -> anyhow::Result<()> {
    let mut site = Site::generate(&[1]).await?;
    site.start_nodes()?;
    site.run(APPLY).await?;
    for (mistake, cause) in [
        (
            "cp tls/admin-key.pem tls/raft-key.pem",
            "does not belong to this certificate",
        ),
        ("chmod 644 tls/raft-key.pem", "has mode 0644"),
        ("echo 'colour = 1' >> kmsd.toml", "kmsd.toml"),
        ("sed -i 's/^node_id.*/node_id = 2/' kmsd.toml", "is for another"),
    ] {
        site.run(&format!("cd machines/{FIRST_NODE}\n{mistake}")).await?;
        site.fails("kmsctl status -o json", &["restart_would_fail", cause])
            .await?;
        site.retry(&format!(
            "cp -Rp prod/{FIRST_NODE} machines/ap-south-1\nkmsctl status"
        ))
        .await?;
    }
    site.scratch.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_shows_the_protections_and_reports_no_running_or_removed_node_as_down() -> anyhow::Result<()> {
    let mut site = Site::generate(&[3]).await?;
    site.write_topology(
        YEAR_S,
        "settings.audit.size_max_mib = 64\nsettings.audit.keep_days = 36500",
    )?;
    site.run(&format!("{SETUP}\n{INSTALL}")).await?;
    site.start_nodes()?;
    site.run(APPLY).await?;
    let status = site.retry("kmsctl status").await?;
    for text in [
        "every key is lost (no backup)",
        "the root key is a plain file",
        "approvals: ap-south-1 off",
        "[backup] in the topology",
    ] {
        assert!(status.contains(text), "{status}");
    }
    let report: Value = serde_json::from_str(&site.run("kmsctl status -o json").await?)?;
    assert!(
        matches!(
            report["Regions"][0]["AuditRetentionS"].as_u64(),
            Some(600..1_000_000_000)
        ),
        "{report}"
    );

    let tls = "machines/ap-south-1/node-3/tls";
    site.run(&format!("cp {tls}/client-ca.pem {tls}/admin-ca.pem"))
        .await?;
    site.retry("kmsctl status > report; grep access_denied report && ! grep node_down report")
        .await?;
    site.stop("ap-south-1/node-3").await?;
    site.retry("kmsctl status | grep node_down").await?;
    site.retry("kmsctl region remove-node 3 -y").await?;
    site.retry("kmsctl status > report; grep 2/2 report && ! grep node_down report")
        .await?;
    site.scratch.passed();
    Ok(())
}

/// The old files have no revocation list, but the node has kept the one that it has seen.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn status_fails_while_a_node_uses_its_revoked_certificate() -> anyhow::Result<()> {
    let mut site = Site::generate(&[1]).await?;
    site.start_nodes()?;
    site.run(&format!("{APPLY}\ncp -Rp prod old")).await?;

    let revoke = "kmsctl certificates revoke topology.toml --out prod";
    site.run(&format!(
        "{revoke} --offline --yes {FIRST_NODE}\n{SETUP}\n{INSTALL}"
    ))
    .await?;
    site.retry(&format!("{revoke}\nkmsctl status")).await?;

    site.run(&format!("cp -R old/{FIRST_NODE}/tls machines/{FIRST_NODE}"))
        .await?;
    let expected = ["certificate_revoked", "admin, client, raft, replication"];
    site.fails("kmsctl status -o json", &expected).await?;

    site.run(INSTALL).await?;
    site.retry("kmsctl status").await?;
    site.scratch.passed();
    Ok(())
}
