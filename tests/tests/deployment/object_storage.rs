//! Object storage against a real S3 server, and its configuration.

mod backups;
mod minio;
mod policy;
mod sse_kms;
mod store;

use kms_harness::documented_commands::fenced_blocks;
use kms_harness::scratch::Scratch;
use kms_harness::test_cluster::binaries;
use std::fs;
use std::process::Command;

const PAGE: &str = include_str!("../../../docs/operations/object-storage.md");

/// Returns the first block below a heading of the manual's page.
fn block(heading: &str) -> anyhow::Result<String> {
    Ok(fenced_blocks(PAGE, heading)?.remove(0).1)
}

#[test]
fn setup_writes_the_manuals_settings_and_kmsd_rejects_mistakes() -> anyhow::Result<()> {
    let (binaries, mut scratch) = (binaries()?, Scratch::new("object-store-settings")?);
    let (topology, out) = (scratch.path().join("topology.toml"), scratch.path().join("prod"));
    let regions = "cluster = 'prod'\naccount = '111122223333'\noperators = ['alice']\nseal.provider = 'file'\n\
                   [regions.us-east-1]\n1 = 'a.test'\n";
    let settings = block("## Settings")?;
    let set_up = |settings: &str| {
        fs::write(&topology, format!("{regions}{settings}"))?;
        let mut command = Command::new(&binaries.kmsctl);
        command
            .arg("setup")
            .arg(&topology)
            .arg("--out")
            .arg(&out)
            .output()
    };
    for (mistake, message) in [
        (settings.replace("https://", "http://"), "object_store.endpoint"),
        (
            settings.replace("AES256", "aes"),
            "object_store.server_side_encryption",
        ),
        (
            settings[settings.find("[backup]").unwrap()..].to_owned(),
            "needs an [object_store] section",
        ),
    ] {
        let refused = set_up(&mistake)?;
        assert!(
            String::from_utf8_lossy(&refused.stderr).contains(message),
            "{refused:?}"
        );
    }
    let written = set_up(&settings)?;
    assert!(written.status.success(), "{written:?}");

    let config = out.join("us-east-1/node-1/kmsd.toml");
    let text = fs::read_to_string(&config)?;
    let check = |text: &str| -> anyhow::Result<String> {
        fs::write(&config, text)?;
        let mut command = Command::new(&binaries.kmsd);
        let output = command.args(["check-config", "--config"]).arg(&config).output()?;
        Ok(String::from_utf8(output.stderr)?)
    };
    assert_eq!(check(&text)?, "");
    assert!(text.contains("archive = \"s3://concord/audit\""), "{text}");
    assert!(text.contains("server_side_encryption = \"AES256\""), "{text}");
    let url = "url = \"s3://concord/backups\"";
    for (mistake, message) in [
        ("", "backup.folder: is required"),
        ("url = '/mnt/backups'", "backup.url: must have the form"),
        ("url = 's3://A/b'", "a bucket's name"),
        ("folder = 's3://concord/backups'", "for a bucket, set backup.url"),
        ("url = 's3://concord'\nfolder = '/mnt'", "cannot be combined"),
        ("url = 's3://concord'\ncreate_folder = false", "has no effect"),
    ] {
        let error = check(&text.replace(url, mistake))?;
        assert!(error.contains(message), "{mistake}: {error}");
    }
    let error = check(&text[..text.find("[object_store]").unwrap()])?;
    assert!(error.contains("needs an [object_store] section"), "{error}");
    scratch.passed();
    Ok(())
}
