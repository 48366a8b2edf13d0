//! Seals with which a node restarts by itself. `packages::machine` runs the recipes that need systemd.

use super::super::{HEADER, WITHIN};
use super::site::Site;
use anyhow::ensure;
use kms_harness::documented_commands::fenced_blocks;
use kms_harness::interop::python;
use kms_harness::ports::PortBlock;
use kms_harness::programs::shell;
use kms_harness::summary::skipped;
use kms_harness::tpm::{PIN, Tpm};
use kms_harness::wait::until;

const PAGE: &str = include_str!("../../../../../docs/operations/seals.md");

/// The number of power cuts after which swtpm locks.
const LOCKOUT_AFTER: usize = 3;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn tpm_opens_a_node_and_shares_outlive_the_tpm() -> anyhow::Result<()> {
    let mut site = Site::new("tpm")?;
    let Some(mut tpm) = Tpm::new("TPM seal", &site.path("tpm")) else {
        site.passed();
        return Ok(());
    };
    tpm.start().await?;
    tpm.create_token().await?;
    site.generate(&[1])?;
    site.start()?;
    site.apply("").await?;
    site.encrypt()?;

    site.section = tpm.seal_section(&site.write("pin", PIN)?);
    site.generate(&[1])?;
    site.apply("").await?;
    site.run("kmsctl seal add recovery --provider shamir --shares-out shares")?;
    site.run("kmsctl seal remove file --yes")?;
    assert!(!site.path("out/us-east-1/node-1/root.key").exists());

    // A lockout is not mistaken for a wrong PIN, which the node would never send again.
    for cut in 1..=LOCKOUT_AFTER {
        site.stop();
        tpm.cut_power().await?;
        tpm.start().await?;
        if cut < LOCKOUT_AFTER {
            site.restart().await?;
        }
    }
    site.start()?;
    await_sealed(&site, "us-east-1", "the PIN is locked").await?;
    tpm.run("tpm2_dictionarylockout --clear-lockout").await?;
    site.retry("kmsctl decrypt --in ciphertext").await?;

    // A new machine has another key, here of the size that every TPM supports.
    site.stop();
    tpm.cut_power().await?;
    std::fs::remove_dir_all(site.path("tpm"))?;
    tpm.start().await?;
    tpm.create_token().await?;
    tpm.generate_rsa_2048().await?;
    site.start()?;
    await_sealed(
        &site,
        "us-east-1",
        "is not the one that the seal was created with",
    )
    .await?;

    site.run(&format!("kmsctl seal unseal {}", site.shares("shares", 3)?))?;
    site.retry("kmsctl decrypt --in ciphertext").await?;
    site.assert_fails("kmsctl seal add tpm", "seal remove tpm");
    site.run("kmsctl seal remove tpm --yes")?;
    site.run("kmsctl seal add tpm")?;
    site.restart().await?;

    tpm.cut_power().await?;
    site.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn sites_seal_each_other_with_the_commands_of_the_manual() -> anyhow::Result<()> {
    if python().is_none() {
        skipped("sites that seal each other", "there is no AWS CLI");
        return Ok(());
    }
    let ports = PortBlock::take()?;
    let east = ("us-east-1", ports.base());
    let west = ("eu-west-1", ports.base() + 10);
    let mut topology = HEADER.to_owned();
    for (region, port) in [east, west] {
        topology += &format!("[regions.{region}]\n1 = 'localhost:{port}'\n");
    }

    let mut site = Site::new("seal-each-other")?;
    site.write("topology.toml", &topology)?;
    site.run("kmsctl setup topology.toml --out out")?;
    site.start()?;
    site.apply("").await?;
    site.encrypt()?;

    let recipe = fenced_blocks(PAGE, "### Sites that seal each other")?;
    let switch = fenced_blocks(PAGE, "### Switch to the new seal")?;
    for ((sealed, _), (other, port), account) in [(east, west, "900000000001"), (west, east, "900000000002")]
    {
        let adapt = |text: &str| {
            text.replace("us-east-1", "SEALED")
                .replace("eu-west-1", other)
                .replace("SEALED", sealed)
                .replace("900000000001", account)
                .replace("kms.eu.example.com:7106", &format!("localhost:{}", port + 6))
                .replace("prod", "out")
        };
        topology += &adapt(&recipe[1].1);
        site.write("topology.toml", &topology)?;

        let install = "cp us-east-1-seal out/us-east-1/node-1\nkmsctl setup topology.toml --out out";
        for step in [
            recipe[0].1.as_str(),
            install,
            switch[0].1.as_str(),
            switch[1].1.as_str(),
        ] {
            let script = format!(
                "export KMSCTL_CONFIG=out/operators/alice/kmsctl.toml\n{}",
                adapt(step)
            );
            shell(&site.path(""), &script).await?;
        }
    }

    // The ciphertext belongs to eu-west-1, whose shares are never presented.
    site.stop();
    site.start()?;
    await_sealed(&site, "eu-west-1", "other-site").await?;
    let shares = site.shares("us-east-1-shares", 3)?;
    site.retry(&format!("kmsctl -c us-east-1 seal unseal {shares}"))
        .await?;
    site.retry("kmsctl -c eu-west-1 decrypt --in ciphertext").await?;
    site.passed();
    Ok(())
}

async fn await_sealed(site: &Site, region: &str, reason: &str) -> anyhow::Result<()> {
    until("a sealed node", WITHIN, || async {
        let result = site.run(&format!("kmsctl -c {region} --output json seal status"));
        let printed = result.unwrap_or_else(|error| error.to_string());
        ensure!(
            printed.contains("\"Sealed\": true") && printed.contains(reason),
            "{printed}"
        );
        Ok(())
    })
    .await
}
