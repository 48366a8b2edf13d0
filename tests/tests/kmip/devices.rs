//! Devices that keep a certificate of their own.

use super::absence::SECOND;
use super::*;
use kms_harness::certificates::CertificateFiles;
use kms_harness::kmip::port;
use kms_harness::programs::shell;
use kms_harness::summary::skipped;
use rustls::version::{TLS12, TLS13};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn enrolled_certificate_works_in_every_region_until_it_is_removed() -> anyhow::Result<()> {
    if std::process::Command::new("openssl")
        .arg("version")
        .output()
        .is_err()
    {
        skipped("KMIP devices", "there is no openssl");
        return Ok(());
    }
    let cluster = start("kmip-devices", &[REGION, SECOND], 1).await?;
    // Without extensions, OpenSSL 3.0 writes X.509 version 1.
    let script = "openssl req -new -newkey rsa:2048 -nodes -subj /CN=nas -keyout nas-key.pem -out nas.csr
        openssl x509 -req -in nas.csr -signkey nas-key.pem -out nas.pem
        cp nas.pem thief.pem
        openssl genrsa -out thief-key.pem 2048
        openssl x509 -in nas.pem -noout -fingerprint -sha256";
    let fingerprint = &shell(cluster.folder(), script).await?;
    let devices =
        |words: &[&str]| cluster.kmsctl(&[&["--context", REGION, "kmip", "devices"], words].concat());
    let connect = async |region, version, holder| {
        let files = CertificateFiles::in_folder(cluster.folder(), holder);
        let mut client = Client::connect_with(
            &[version],
            port(&cluster, &cluster.nodes_of(region)[0]),
            &cluster.client_ca(),
            &files,
        )
        .await?;
        client.locate(&[]).await.and(Ok(client))
    };
    assert!(connect(REGION, &TLS12, "nas").await.is_err());
    wait_for_coverage(&cluster).await?;
    let other_scope = new_client(&cluster, "orders")
        .await?
        .add(create(256, &[]))
        .await?;
    for _ in 0..2 {
        devices(&["add", "storage", "nas", fingerprint])?;
    }
    assert_eq!(devices(&["list"])?.matches("user/nas").count(), 1);
    for (text, words) in [(fingerprint, "remove it first"), (&"ab".repeat(20), "SHA-1")] {
        let error = devices(&["add", "orders", "nas", text]).unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }

    let client = &mut connect(REGION, &TLS12, "nas").await?;
    let id = client.add(register_key(&[1; 32], &[])).await?;
    refused(
        client,
        on(&other_scope, Get, []),
        Reason::ItemNotFound,
        "scope storage",
    )
    .await?;
    let remote = &mut until("the enrolment to replicate", SETTLED, || {
        connect(SECOND, &TLS13, "nas")
    })
    .await?;
    remote.call(on(&id, Activate, [])).await?;
    for version in [&TLS12, &TLS13] {
        assert!(
            connect(REGION, version, "thief").await.is_err(),
            "the certificate works without its key"
        );
    }
    let user = &format!("arn:aws:iam::{ACCOUNT}:user/nas");
    cluster.kmsctl(&["blocks", "add", user, "--all-regions", "--reason", "test"])?;
    refused(remote, on(&id, Get, []), Reason::PermissionDenied, "").await?;
    cluster.kmsctl(&["blocks", "remove", user, "--all-regions"])?;

    devices(&["remove", fingerprint])?;
    refused(
        client,
        on(&id, Get, []),
        Reason::PermissionDenied,
        "no longer enrolled",
    )
    .await?;
    refused(
        remote,
        on(&id, Activate, []),
        Reason::PermissionDenied,
        "no longer enrolled",
    )
    .await?;
    assert!(connect(REGION, &TLS13, "nas").await.is_err());
    assert!(devices(&["remove", fingerprint]).is_err());
    cluster.passed();
    Ok(())
}
