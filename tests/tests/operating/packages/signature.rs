//! Signs a release's checksums with a key in Concord, and verifies them as the manual says.

use super::run;
use anyhow::ensure;
use kms_harness::calls::kmsctl_json;
use kms_harness::cluster::ACCOUNT;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const REGION: &str = "us-east-1";
const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Returns every shell block of the manual that verifies the checksums.
fn documented_verifications() -> anyhow::Result<Vec<String>> {
    const COMMAND: &str = "verify-blob SHA256SUMS";
    let pages = run(Command::new("grep")
        .args(["-r", "-l", "--include=*.md", COMMAND])
        .arg(Path::new(REPOSITORY).join("docs")))?;

    let mut scripts = Vec::new();
    for page in pages.lines() {
        let text = fs::read_to_string(page)?;
        let blocks = text.split("```").filter_map(|block| block.strip_prefix("sh\n"));
        scripts.extend(blocks.filter(|block| block.contains(COMMAND)).map(str::to_owned));
    }
    ensure!(!scripts.is_empty(), "no shell block in {pages}");
    Ok(scripts)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_file_or_checksum_or_signer_fails_the_verification() -> anyhow::Result<()> {
    let programs = std::env::var_os("CONCORD_PROGRAMS").map(PathBuf::from);
    let Some(programs) = programs.filter(|folder| folder.join("cosign").is_file()) else {
        skipped("signing a release", "CONCORD_PROGRAMS has no cosign");
        return Ok(());
    };
    let cluster = TestCluster::start("signed-release", &[REGION], 1).await?;
    let signer = cluster.create_administrator(ACCOUNT).await?;
    let folder = cluster.folder().join("release");
    fs::create_dir(&folder)?;

    // Without `-e`, as in a reader's terminal.
    let search_path = format!("{}:{}", programs.display(), std::env::var("PATH")?);
    let shell = |script: &str| {
        run(Command::new("bash")
            .args(["-c", script])
            .current_dir(&folder)
            .env_clear()
            .env("PATH", &search_path)
            .env("HOME", cluster.folder())
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .env("AWS_REGION", REGION)
            .env(
                "AWS_ENDPOINT_URL",
                cluster.http_endpoint(REGION).unwrap_or_default(),
            )
            .env("AWS_ACCESS_KEY_ID", &signer.access_key_id)
            .env("AWS_SECRET_ACCESS_KEY", &signer.secret_access_key))
    };
    let new_key = || {
        let create = [
            "keys",
            "create",
            "--spec",
            "ECC_NIST_P256",
            "--usage",
            "SIGN_VERIFY",
        ];
        let created = kmsctl_json(&cluster, REGION, &create)?;
        let id = created["KeyMetadata"]["KeyId"].as_str().unwrap_or_default();
        anyhow::Ok(format!("awskms:///{id}"))
    };
    let (key, other_key) = (new_key()?, new_key()?);
    let sign = |key: &str| format!("{REPOSITORY}/packaging/sign {key} .");
    let (change, list) = ("echo changed > kms.deb", "sha256sum kms.* > SHA256SUMS");
    shell(&format!("cosign public-key --key {key} > cosign.pub"))?;

    for verify in documented_verifications()? {
        // A reader downloads only some of the files.
        shell(&format!(
            "echo original | tee kms.deb kms.rpm && {list} && {} && rm kms.rpm",
            sign(&key)
        ))?;
        assert!(shell(&verify)?.contains("kms.deb: OK"));

        for (tampering, message) in [
            (change.to_owned(), "kms.deb: FAILED"),
            (list.to_owned(), "invalid signature"),
            (sign(&other_key), "signature"),
        ] {
            shell(&tampering)?;
            let error = shell(&verify).unwrap_err().to_string();
            let printed = error.rsplit("SHA256SUMS\\n").next().unwrap_or_default();
            assert!(printed.contains(message), "{tampering}: {error}");
        }
    }

    let error = shell(&format!("echo again > kms.deb && {}", sign(&key))).unwrap_err();
    assert!(error.to_string().contains("kms.deb: FAILED"), "{error}");
    cluster.passed();
    Ok(())
}
