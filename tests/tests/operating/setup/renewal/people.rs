//! Signing requests and revocation, with the commands of docs/operations/certificates.md.

use super::{FIRST_NODE, INSTALL, SETUP, Site, code_blocks};
use anyhow::Context;
use kms_harness::summary::skipped;
use std::process::Command;

const PAGE: &str = include_str!("../../../../../docs/operations/certificates.md");

/// Revokes a certificate as the manuals of earlier releases did.
const REVOKE_WITH_OPENSSL: &str = r#"
cd prod/authorities
touch admin-index.txt && date +%Y%m%d%H%M%S > admin-crlnumber
printf '[ca]\ndefault_ca=x\n[x]\ndatabase=admin-index.txt\ncrlnumber=admin-crlnumber\n' > admin-ca.cnf
ca="openssl ca -config admin-ca.cnf -cert admin-ca.pem -keyfile admin-ca-key.pem -md sha256"
$ca -revoke ../../machines/viewers/vera/viewer.pem
$ca -gencrl -crldays 3650 -out admin-crl.pem
"#;

fn printed(text: &str) -> anyhow::Result<&'static str> {
    code_blocks(PAGE)
        .map(|(_, block)| block.trim())
        .find(|block| block.contains(text))
        .with_context(|| format!("the page has no command with {text}"))
}

fn list_as(folder: &str) -> String {
    format!("kmsctl --config {folder}/kmsctl.toml certificates list")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn revocation_covers_renewals_and_a_request_replaces_the_key() -> anyhow::Result<()> {
    if Command::new("openssl").arg("version").output().is_err() {
        skipped("signing requests and revocation", "there is no openssl");
        return Ok(());
    }
    let mut site = Site::generate(&[1]).await?;
    site.start_nodes()?;
    site.expiries().await?;
    // The folder of an earlier release has no copies. Setup leaves it as it is, and renewal revokes nothing.
    let output = site
        .run(&format!("rm -r prod/authorities/issued\n{SETUP}"))
        .await?;
    assert!(output.starts_with("All files are up to date"), "{output}");
    site.renew("--force").await?;
    site.run("cp -Rp prod/operators/bob renewed").await?;
    let holders = ["machines/operators/bob", "renewed", "prod/viewers/vera"];
    for folder in holders {
        site.run(&list_as(folder)).await?;
    }

    let issue = printed("certificates issue")?;
    let revoke = printed("certificates revoke")?;
    site.run(printed("openssl req")?).await?;
    site.fails(issue, &["Revoke operator/bob first"]).await?;
    site.fails(revoke, &["add --yes"]).await?;
    site.fails(&format!("{revoke} nobody --yes"), &["nothing was revoked"])
        .await?;
    site.run(REVOKE_WITH_OPENSSL).await?;
    site.run(&format!("{revoke} --yes --keep-access-keys")).await?;
    site.run("openssl req -new -key renewed/operator-key.pem -subj /CN=bob -out old.csr")
        .await?;
    site.fails(&issue.replace("bob.csr", "old.csr"), &["is revoked"])
        .await?;
    site.run("openssl req -new -key prod/operators/alice/operator-key.pem -subj /CN=bob -out alice.csr")
        .await?;
    site.fails(
        &issue.replace("bob.csr", "alice.csr"),
        &["already belongs to", "operator/alice"],
    )
    .await?;
    site.run(&format!("{issue}\n{SETUP}\n{INSTALL}")).await?;
    assert!(!site.path("prod/operators/bob/operator-key.pem").exists());
    site.restart(FIRST_NODE).await?;
    site.expiries().await?;
    for folder in holders {
        site.fails(&list_as(folder), &["revoked"]).await?;
    }

    let error = site.renew("--force").await.unwrap_err().to_string();
    assert!(error.contains("viewer certificate of vera is revoked"), "{error}");
    site.run("cp operator-key.pem prod/operators/bob").await?;
    site.run(&list_as("prod/operators/bob")).await?;
    site.run(
        "cd prod/authorities
        openssl verify -x509_strict -crl_check -CRLfile admin-crl.pem -trusted admin-ca.pem ../operators/bob/operator.pem",
    )
    .await?;
    site.scratch.passed();
    Ok(())
}
