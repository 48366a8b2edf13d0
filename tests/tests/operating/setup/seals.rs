//! The life of a region with each seal provider: setup, a root key rotation, a new node, and restores after
//! the loss of every disk.

mod changes;
mod node_user;
mod site;
mod unattended;

use super::WITHIN;
use anyhow::ensure;
use kms_harness::calls::{any_kms, create_key};
use kms_harness::cluster::{ACCOUNT, Endpoint};
use kms_harness::softhsm::{PIN, SoftHsm};
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use site::{Site, config};
use std::fs;
use std::path::Path;

fn init(options: &str) -> String {
    format!("kmsd seal init --config {} {options}", config(1))
}

fn verify(node: u16, options: &str) -> String {
    format!("kmsd verify-backup --config {} {options}", config(node))
}

pub(super) fn hsm_section(hsm: &SoftHsm, pin_file: &Path) -> String {
    let member = hsm.member();
    let mut section = format!(
        "[seal.hsm]\nprovider = \"pkcs11\"\nmodule = {:?}\ntoken_label = \"hsm-a\"\npin_file = {pin_file:?}\n\
         [seal.hsm.environment]\n",
        member.module
    );
    section.extend(
        member
            .environment
            .iter()
            .map(|(name, value)| format!("{name} = {value:?}\n")),
    );
    section
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn backup_and_shares_restore_a_region_that_lost_its_hsm() -> anyhow::Result<()> {
    let Some(hsm) = SoftHsm::new("hsm-a") else {
        return Ok(());
    };
    let mut site = Site::new("seal-pkcs11")?;
    site.section = hsm_section(&hsm, &site.write("pin", "a wrong PIN\n")?);
    site.prefer_production()?;
    assert!(site.generate(&[1, 2, 3])?.contains("kmsd seal init"));
    site.start()?;
    site.assert_fails(
        "kmsctl setup apply topology.toml --out out",
        "us-east-1 has no root key yet",
    );
    let error = site.error_of("kmsctl seal unseal");
    assert!(
        error.contains("No other node that responded has seals") && !error.contains("run: kmsctl"),
        "{error}"
    );

    // A rejected PIN is not sent again, even by another process and from a rewritten file.
    for _ in 0..2 {
        site.write("pin", "a wrong PIN\n")?;
        site.assert_fails(&init("--shares-out first"), "the token rejected the PIN");
    }
    assert_eq!(hsm.failed_logins(), 1);
    assert!(!site.path("first").exists());
    site.write("pin", &format!("\u{feff}{PIN}\r\n"))?;
    site.run(&init("--shares-out first"))?;
    site.assert_fails(&init(""), "never overwritten");
    site.apply("").await?;
    site.encrypt()?;
    let old_key = site.back_up("before.backup")?;

    site.run("kmsctl seal rotate --yes --shares-out second")?;
    site.run(&format!(
        "kmsctl seal rotate --resume {}",
        site.shares("second", 3)?
    ))?;
    let new_key = site.back_up("after.backup")?;
    assert_ne!(old_key, new_key);
    site.add_node("").await?;
    assert!(site.run(&verify(4, "before.backup"))?.contains(&old_key));
    assert!(site.run(&verify(4, "after.backup"))?.contains(&new_key));
    site.assert_no_root_key_file()?;

    let node = site.lose_nodes()?;
    hsm.wipe();
    let (first, second) = (site.shares("first", 3)?, site.shares("second", 3)?);
    let restore = format!("kmsd restore --config {} --from after.backup", config(node));
    let error = site.error_of(&restore);
    for fragment in [
        &new_key,
        "has no key \"concord-seal\"",
        "3 of 5 shares",
        "--share-file",
    ] {
        assert!(error.contains(fragment), "{error}");
    }
    site.assert_fails(
        &format!("{restore} {first}"),
        &format!("a different root key ({old_key})"),
    );
    site.assert_fails(
        &format!("{restore} {}", site.shares("second", 2)?),
        "too few shares",
    );
    site.restore("--from after.backup", &second).await?;

    site.lose_nodes()?;
    site.restore("--from before.backup --although-behind", &first)
        .await?;
    site.assert_no_root_key_file()?;
    site.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn region_with_only_shares_grows_and_is_restored() -> anyhow::Result<()> {
    let mut site = Site::new("seal-shamir")?;
    site.section = "[seal]\nprovider = \"shamir\"\nshares = 3\nthreshold = 2\n".to_owned();
    site.generate(&[1, 2])?;
    site.assert_fails(&init("--no-recovery"), "has no effect");

    // The printed output serves as a share file, however it was retyped.
    let printed = site.run(&init(""))?;
    site.write("typed", &printed.to_lowercase().replace('-', " \r\n"))?;
    site.run(&format!("kmsd seal init --config {}", config(2)))?;
    site.start()?;
    site.assert_fails(
        "kmsctl setup apply topology.toml --out out",
        "seals of different root keys",
    );
    let import = format!(
        "kmsd seal import --config {} out/us-east-1/node-1/data/seal/seals.json",
        config(2)
    );
    site.assert_fails(&import, "already has seals");
    fs::remove_dir_all(site.path("out/us-east-1/node-2/data/seal"))?;
    site.run(&import)?;
    site.apply("--share-file typed").await?;
    site.encrypt()?;

    let shares: Vec<&str> = printed
        .lines()
        .filter(|line| line.starts_with("CKMS-SHARE"))
        .collect();
    site.back_up("before.backup")?;
    for (text, message) in [
        (
            format!("{}{}", shares[0], shares[1].replacen("-02-0", "-02-1", 1)),
            "share 2 has an invalid checksum",
        ),
        (
            format!("{}{}", shares[0], &shares[2][..60]),
            "share 3 is incomplete",
        ),
        (shares[0].repeat(2), "share 1 was given more than once"),
        (
            shares[0].to_owned(),
            "too few shares: got 1 share, but 2 are needed",
        ),
    ] {
        site.write("faulty", &text)?;
        site.assert_fails(&verify(1, "--share-file faulty before.backup"), message);
    }

    // Shares of a later set open an earlier backup of the same root key, but sets do not mix.
    site.run("kmsctl seal add later --provider shamir --shares 2 --threshold 2 --shares-out later")?;
    site.run(&verify(1, &format!("{} before.backup", site.shares("later", 2)?)))?;
    let mixed = format!("--share-file faulty {} before.backup", site.shares("later", 2)?);
    site.assert_fails(&verify(1, &mixed), "share 1 belongs to a different set");
    site.run("kmsctl seal remove later --yes")?;

    // The shares alone replace a lost seal file.
    site.stop();
    for node in [1, 2] {
        fs::remove_dir_all(site.path(&format!("out/us-east-1/node-{node}/data/seal")))?;
    }
    site.run(&format!(
        "kmsd seal import --config {} --share-file typed",
        config(1)
    ))?;
    site.start()?;
    site.apply("--share-file typed").await?;

    site.run("kmsctl seal rotate --yes --shares-out second")?;
    let second = site.shares("second", 2)?;
    site.run(&format!("kmsctl seal rotate --resume {second}"))?;
    site.add_node(&second).await?;
    site.lose_nodes()?;
    site.restore("--from-survivor survivor", &second).await?;
    site.assert_no_root_key_file()?;
    site.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn region_with_a_passphrase_grows_and_is_restored() -> anyhow::Result<()> {
    let mut site = Site::new("seal-passphrase")?;
    site.section = "[seal]\nprovider = \"passphrase\"\n".to_owned();
    site.generate(&[1])?;
    let secret = "--passphrase-file phrase";
    site.write("phrase", "too short\n")?;
    site.assert_fails(&init(secret), "at least 12 characters");
    site.assert_fails(&init(""), "pass --passphrase-file");
    site.write("phrase", "correct horse battery staple\n")?;
    site.run(&init(secret))?;
    site.start()?;
    site.apply(secret).await?;
    site.encrypt()?;

    site.write("phrase", "another six quite random words here\r\n")?;
    site.run(&format!("kmsctl seal rotate --yes {secret}"))?;
    site.run(&format!("kmsctl seal rotate --resume {secret}"))?;
    site.add_node(secret).await?;
    site.back_up("after.backup")?;
    site.write("former", "correct horse battery staple")?;
    site.assert_fails(
        &verify(1, "--passphrase-file former after.backup"),
        "the passphrase is wrong",
    );
    site.lose_nodes()?;
    site.restore("--from after.backup", secret).await?;
    site.assert_no_root_key_file()?;
    site.passed();
    Ok(())
}

/// The KMS is another installation, whose region happens to have the same name.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn region_sealed_by_a_kms_grows_and_is_restored() -> anyhow::Result<()> {
    let kms =
        TestCluster::start_with("seal-kms-server", &["us-east-1"], 1, |plan| plan.http_tls = true).await?;
    let credentials = kms.create_administrator(ACCOUNT).await?;
    let key = create_key(&mut any_kms(&kms, "us-east-1")?, false).await?;
    let profile = |secret: &str| {
        format!(
            "[seal]\naws_access_key_id = {}\naws_secret_access_key = {secret}\n",
            credentials.access_key_id
        )
    };
    let mut site = Site::new("seal-kms")?;
    site.section = format!(
        "[seal.other]\nprovider = \"kms\"\nkey_id = \"{key}\"\nregion = \"us-east-1\"\nendpoint = \"{}\"\nca = {:?}\n\
         credentials_file = {:?}\n",
        kms.address(&kms.nodes()[0], Endpoint::Http),
        kms.client_ca(),
        site.write("credentials", &profile(&"x".repeat(40)))?
    );
    site.generate(&[1])?;
    site.assert_fails(&init("--no-recovery"), "Signature");
    site.write("credentials", &profile(&credentials.secret_access_key))?;
    let printed = site.run(&init("--no-recovery"))?;
    assert!(
        printed.contains("Warning") && !printed.contains("CKMS-SHARE"),
        "{printed}"
    );
    site.start()?;
    site.apply("").await?;
    site.encrypt()?;
    let old_key = site.back_up("before.backup")?;

    site.run("kmsctl seal rotate --yes")?;
    site.add_node("").await?;
    assert_ne!(site.back_up("after.backup")?, old_key);
    site.run(&verify(2, "after.backup"))?;
    let node = site.lose_nodes()?;
    kms.kmsctl(&["keys", "disable", &key])?;
    site.assert_fails(&verify(node, "before.backup"), "DisabledException");
    kms.kmsctl(&["keys", "enable", &key])?;
    site.restore("--from before.backup --although-behind", "").await?;
    site.assert_no_root_key_file()?;
    site.passed();
    kms.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn root_key_files_follow_a_rotation() -> anyhow::Result<()> {
    let mut site = Site::new("seal-file")?;
    site.section = format!("[backup]\nfolder = {:?}\n", site.path("backups"));
    site.generate(&[1])?;
    site.start()?;
    site.apply("").await?;
    site.encrypt()?;
    let old_key = site.back_up("before.backup")?;
    let (generated, of_node) = (
        site.path("out/us-east-1/root.key"),
        site.path("out/us-east-1/node-1/root.key"),
    );
    fs::copy(&generated, site.path("old.key"))?;

    site.run("kmsctl seal rotate --yes --key-file-out new.key")?;
    site.run("kmsctl seal rotate --resume --key-file new.key")?;
    let new_key = site.back_up("after.backup")?;
    until("a scheduled backup under the new root key", WITHIN, || async {
        let newest = fs::read_dir(site.path("backups"))?
            .flatten()
            .map(|entry| entry.path())
            .filter(|path| path.is_file())
            .max();
        let shown = site.run(&format!(
            "kmsctl backup verify {}",
            newest.unwrap_or_default().display()
        ))?;
        ensure!(
            shown.contains(&new_key) && fs::read(&of_node)? == fs::read(site.path("new.key"))?,
            "{shown}"
        );
        Ok(())
    })
    .await?;
    assert!(
        site.apply("")
            .await?
            .contains(&format!("does not hold root key {new_key}"))
    );
    site.assert_fails(
        "kmsctl setup topology.toml --out out",
        "After a root key rotation",
    );
    fs::copy(&of_node, &generated)?;
    site.add_node("").await?;
    site.run(&verify(2, "after.backup"))?;
    site.assert_fails(
        &verify(2, "before.backup"),
        &format!("it needs root key {old_key}"),
    );
    site.run(&verify(2, "--root-key-file old.key before.backup"))?;

    // This is the procedure of docs/operations/recovery-steps.md for a backup from before a rotation.
    fs::copy(site.path("old.key"), &generated)?;
    site.lose_nodes()?;
    site.restore("--from before.backup --although-behind", "").await?;
    site.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn apply_requires_backups_in_a_new_production_region() -> anyhow::Result<()> {
    let mut site = Site::new("require-backup")?;
    site.prefer_production()?;
    site.section = kms_harness::continuous_backup::in_folder(&site.path("backups"))?;
    site.generate(&[1])?;
    site.start()?;

    // The folder of an earlier release has no such record, so apply requires backups only once.
    fs::rename(site.path("out/generated.toml"), site.path("record"))?;
    let applied = site.apply("").await?;
    assert_eq!(
        applied.contains("required backups in us-east-1"),
        site.is_production(),
        "{applied}"
    );
    let is_required = async || {
        anyhow::Ok(
            site.retry("kmsctl status --output json")
                .await?
                .contains("\"BackupRequired\": true"),
        )
    };
    assert_eq!(is_required().await?, site.is_production());
    site.run("kmsctl backup require off --yes")?;
    site.apply("").await?;
    assert!(!is_required().await?);

    // In a new installation, the default counts as declared.
    fs::rename(site.path("record"), site.path("out/generated.toml"))?;
    site.apply("").await?;
    assert_eq!(is_required().await?, site.is_production());
    site.passed();
    Ok(())
}
