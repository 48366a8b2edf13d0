//! Runs the guides for cryptsetup, OpenSSL and GnuPG as printed.

use kms_harness::guide::{CREATE_USER, Guide, REGIONS, is_installed_or_skip, start_cluster};
use kms_harness::summary::skipped;
use std::ffi::OsString;
use std::fs;

const HOME: &str = REGIONS[0];

/// Returns the value of the variable that names an installed tool, or reports `topic` as skipped.
fn tool_or_skip(topic: &str, variable: &str) -> Option<OsString> {
    let value = std::env::var_os(variable);
    if value.is_none() {
        skipped(topic, &format!("{variable} is not set"));
    }
    value.filter(|_| is_installed_or_skip(topic, &[]))
}

/// The disk is a file. The test only tries the key, because opening a disk needs the kernel's device mapper.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn luks_disk_unlocks_only_while_its_user_may_decrypt() -> anyhow::Result<()> {
    let Some(cryptsetup) = tool_or_skip("LUKS", "CONCORD_CRYPTSETUP") else {
        return Ok(());
    };
    let cluster = start_cluster("luks", &[HOME]).await?;
    let page = include_str!("../../../docs/guides/luks.md")
        .replace("open /dev/vdb data", "open /dev/vdb --test-passphrase")
        .replace("luksAddKey", "luksAddKey --key-file recovery.txt")
        .replace("/dev/vdb", "disk.img")
        .replace("cryptsetup ", &format!("{} ", cryptsetup.display()))
        .replace("kms.us-east-1.internal:7101", "localhost:1");
    let guide = Guide::new(&cluster, &page).await?;

    guide.administer(CREATE_USER).await?;
    guide.save("## 2. Configure kmsctl", "toml", "kmsctl.toml")?;
    fs::write(guide.path("recovery.txt"), "correct-horse")?;
    let format = format!(
        "truncate --size 20M disk.img
         {cryptsetup:?} luksFormat disk.img recovery.txt --batch-mode --pbkdf pbkdf2 --pbkdf-force-iterations 1000"
    );
    guide.run_script(&format).await?;
    guide.run("## 3. Add Concord's key to the disk").await?;

    // The header alone must be enough.
    fs::remove_file(guide.path("disk.kms"))?;
    fs::remove_file(guide.path("recovery.txt"))?;
    guide.run("## 4. Unlock").await?;
    guide.assert_policy_is_exact(HOME, "db1", "alias/disks")?;

    let credentials = fs::read_to_string(guide.path("db1.env"))?;
    let id = credentials
        .lines()
        .find_map(|line| line.strip_prefix("AWS_ACCESS_KEY_ID="));
    cluster.kmsctl(&["access-keys", "delete", "--yes", id.unwrap_or_default()])?;
    let error = guide.run("## 4. Unlock").await.unwrap_err().to_string();
    assert!(error.contains("UnrecognizedClient"), "{error}");

    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn openssl_and_gnupg_verify_signatures_offline() -> anyhow::Result<()> {
    let Some(pgpkms) = tool_or_skip("signing tools", "CONCORD_PGPKMS") else {
        return Ok(());
    };
    let cluster = start_cluster("signing", &[HOME]).await?;
    let mut guide = Guide::new(&cluster, include_str!("../../../docs/guides/signing.md")).await?;
    guide.environment.push(("PYTHONPATH", pgpkms));

    guide.administer(CREATE_USER).await?;
    fs::write(guide.path("release.tar"), "version 1")?;
    guide.run("## 2. Sign for OpenSSL").await?;
    guide.run("## 3. Sign for GnuPG").await?;
    guide.assert_policy_is_exact(HOME, "signer", "alias/PGP_KEY")?;

    cluster.kill_all(&cluster.nodes())?;
    let verifiers = [
        ("## 4. Verify with OpenSSL", "Verification failure"),
        ("## 5. Verify with GnuPG", "BAD signature"),
    ];
    for (heading, _) in verifiers {
        guide.run(heading).await?;
    }

    fs::write(guide.path("release.tar"), "version 2")?;
    for (heading, refusal) in verifiers {
        let error = guide.run(heading).await.unwrap_err().to_string();
        assert!(error.contains(refusal), "{error}");
    }

    cluster.passed();
    Ok(())
}
