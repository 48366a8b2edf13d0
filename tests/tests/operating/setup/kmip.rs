//! Runs the commands of docs/operations/kmip.md as printed.

use super::manual::code_blocks;
use super::{HEADER, Nodes, WITHIN};
use anyhow::{Context, ensure};
use kms_harness::certificates::{Certificate, CertificateFiles};
use kms_harness::kmip::Client;
use kms_harness::ports::PortBlock;
use kms_harness::programs::shell;
use kms_harness::scratch::Scratch;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::binaries;
use kms_harness::wait::until;
use kms_kmip::requests::name;
use std::path::Path;
use std::process::Command;

const PAGE: &str = include_str!("../../../../docs/operations/kmip.md");

fn printed(start: &str) -> anyhow::Result<&'static str> {
    code_blocks(PAGE)
        .map(|(_, text)| text.trim_end())
        .find(|text| text.starts_with(start))
        .with_context(|| format!("no block starts with {start}"))
}

async fn as_alice(folder: &Path, script: &str) -> anyhow::Result<String> {
    shell(
        folder,
        &format!("export KMSCTL_CONFIG=$PWD/prod/operators/alice/kmsctl.toml\n{script}"),
    )
    .await
}

/// Fetches the key by name, with the client's files in `folder`.
async fn master_key(port: u16, folder: &Path) -> anyhow::Result<Vec<u8>> {
    let files = CertificateFiles::in_folder(folder, "kmip");
    let mut client = Client::connect_to(port, &folder.join("kmip-ca.pem"), &files).await?;
    let ids = client.locate(&[name("master-key")]).await?;
    client.get(ids.first().context("the key is not found")?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn manual_leads_from_a_topology_to_a_renewed_and_revoked_client() -> anyhow::Result<()> {
    let ports = PortBlock::take()?;
    let mut scratch = Scratch::new("setup-kmip")?;
    let folder = scratch.path();
    let base = ports.base() + 10;
    let port = base + 8;
    let topology = format!(
        "{HEADER}{}\nregions.us-east-1.1 = 'localhost:{base}'\n",
        printed("kmip =")?
    );
    std::fs::write(folder.join("topology.toml"), topology)?;
    shell(folder, printed("kmsctl setup")?).await?;
    let mut nodes = Nodes::default();
    nodes.start_all(&binaries()?, &folder.join("prod"))?;
    shell(folder, "kmsctl setup apply topology.toml --out prod").await?;

    let add = printed("kmsctl kmip clients add")?;
    let added = as_alice(folder, add).await?;
    assert!(added.contains(&format!("localhost:{port}")), "{added}");
    let error = as_alice(folder, add).await.unwrap_err();
    assert!(error.to_string().contains("already exists"), "{error}");
    let created = as_alice(folder, printed("kmsctl kmip create")?).await?;
    assert!(created.contains(" Active"), "{created}");
    let client = folder.join("prod/kmip/orders/orders-db");
    let key = master_key(port, &client).await?;
    assert_eq!(key.len(), 32);

    let listed = as_alice(folder, printed("kmsctl certificates renew")?).await?;
    assert_eq!(listed.matches("orders/orders-db").count(), 2, "{listed}");
    let first = Certificate::read(&client.join("kmip.pem"))?;
    let renew = "cp -r prod/kmip/orders/orders-db first
        kmsctl certificates renew topology.toml --out prod --force
        cp -r prod/kmip/orders/orders-db renewed";
    as_alice(folder, renew).await?;
    assert!(Certificate::read(&client.join("kmip.pem"))?.expires_at_s > first.expires_at_s);
    assert_eq!(master_key(port, &folder.join("renewed")).await?, key);

    // The client is as 0.4.0 added it, and the first attempt ends before it has reached a node.
    let revoke = "kmsctl certificates revoke topology.toml --out prod --yes";
    let interrupted = format!(
        "rm -r prod/authorities/issued/kmip
         {revoke} --offline kmip/orders/orders-db
         (! {revoke} prod/kmip/orders/orders-db/kmip.pem 2>&1) | grep 'without a holder'"
    );
    as_alice(folder, &interrupted).await?;
    assert_eq!(master_key(port, &folder.join("renewed")).await?, key);
    as_alice(folder, printed("kmsctl certificates revoke")?).await?;

    let handed_over = "kmsctl kmip clients add orders moved --topology topology.toml --out prod
        mv prod/kmip/orders/moved .";
    as_alice(folder, handed_over).await?;
    assert_eq!(master_key(port, &folder.join("moved")).await?, key);
    as_alice(folder, &format!("{revoke} kmip/orders/moved")).await?;
    for copy in ["first", "renewed", "moved"] {
        until("the revocation to apply", WITHIN, || async {
            ensure!(
                master_key(port, &folder.join(copy)).await.is_err(),
                "the {copy} certificate works"
            );
            Ok(())
        })
        .await?;
    }
    as_alice(folder, &format!("{add} --rsa")).await?;
    assert_eq!(master_key(port, &client).await?, key);

    if Command::new("openssl").arg("version").output().is_ok() {
        let script = "openssl rsa -noout -in prod/kmip/orders/orders-db/kmip-key.pem
            openssl req -new -newkey rsa:2048 -nodes -subj /CN=nas -keyout nas.key -out nas.csr
            openssl req -new -sha1 -key nas.key -subj /CN=nas -out old.csr
            (! kmsctl kmip clients add orders nas --topology topology.toml --out prod --csr old.csr 2>&1) | grep SHA-1
            sed -i 's/CERTIFICATE REQUEST/NEW &/' nas.csr
            kmsctl kmip clients add orders nas --topology topology.toml --out prod --csr nas.csr
            ln nas.key prod/kmip/orders/nas/kmip-key.pem";
        as_alice(folder, script).await?;
        assert_eq!(master_key(port, &folder.join("prod/kmip/orders/nas")).await?, key);

        let handshake = format!(
            "cd prod/kmip/orders/nas
             openssl s_client -connect 127.0.0.1:{port} -tls1_2 -cipher ECDHE-RSA-AES256-GCM-SHA384 \
                 -verify_return_error -CAfile kmip-ca.pem -cert kmip.pem -key kmip-key.pem < /dev/null"
        );
        assert!(shell(folder, &handshake).await.is_err());
        shell(
            folder,
            "echo 'kmip_rsa = true' >> topology.toml; kmsctl setup topology.toml --out prod",
        )
        .await?;
        until("the RSA certificate", WITHIN, || shell(folder, &handshake)).await?;
        as_alice(
            folder,
            "kmsctl certificates renew topology.toml --out prod --force",
        )
        .await?;
        shell(folder, &handshake).await?;
    } else {
        skipped("a KMIP client's signing request", "there is no openssl");
    }
    drop(nodes);
    scratch.passed();
    Ok(())
}
