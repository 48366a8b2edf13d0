//! `kmsctl` obtains credentials from a profile's `credential_process`.

use kms_harness::aws_client::{AwsClient, signer};
use kms_harness::cluster::{ACCOUNT, Endpoint};
use kms_harness::files::write_private;
use kms_harness::programs;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use serde_json::{Value, json};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

const REGION: &str = "us-east-1";

/// The program counts its runs. Its arguments need quotes, and `cat` would consume any input that it inherited.
const AWS_CONFIG: &str = r#"
[profile program]
sso_start_url = https://sso.invalid
credential_process = sh -c 'cat >> runs; echo >> runs; cat "$1"' name=value "the output.json"

[profile failing]
credential_process = sh -c 'echo Sign in first >&2; exit 3'

[profile role]
role_arn = arn:aws:iam::111122223333:role/reader
credential_process = cat "the output.json"

[profile portal]
sso_session = company
"#;

/// A home folder with [`AWS_CONFIG`] and no credentials file.
struct Home {
    folder: PathBuf,
    kmsctl: PathBuf,
}

impl Home {
    fn create(cluster: &TestCluster, endpoint: &str) -> anyhow::Result<Self> {
        let folder = cluster.folder().join("home");
        fs::create_dir_all(folder.join(".aws"))?;
        fs::write(folder.join(".aws/config"), AWS_CONFIG)?;
        fs::write(folder.join("input"), "piped\n")?;

        let context = format!(
            "[contexts.{REGION}]\nendpoints = ['{}']\nserver_ca = {:?}\nhttp_endpoint = '{endpoint}'\n",
            cluster.address(&cluster.nodes()[0], Endpoint::Client),
            cluster.client_ca()
        );
        fs::write(folder.join("kmsctl.toml"), context)?;
        Ok(Self {
            folder,
            kmsctl: cluster.binaries().kmsctl.clone(),
        })
    }

    /// Runs `kmsctl` while the program prints `output`. Returns what `kmsctl` prints, and the number of runs.
    async fn kmsctl(&self, profile: &str, output: &Value, line: &str) -> anyhow::Result<(String, usize)> {
        fs::write(self.folder.join("the output.json"), output.to_string())?;
        fs::write(self.folder.join("runs"), "")?;

        let mut command = programs::command(&self.kmsctl);
        command
            .args(["--context", REGION])
            .args(line.split(' '))
            .current_dir(&self.folder)
            .stdin(fs::File::open(self.folder.join("input"))?)
            .env("HOME", &self.folder)
            .env("AWS_PROFILE", profile);
        let done = programs::run("kmsctl", &mut command, Duration::from_secs(120)).await?;

        let runs = fs::read_to_string(self.folder.join("runs"))?;
        assert!(
            !runs.contains("piped"),
            "the program has read the input of kmsctl"
        );
        Ok((done.output, runs.lines().count()))
    }
}

fn with(output: &Value, member: &str, value: impl Into<Value>) -> Value {
    let mut output = output.clone();
    output[member] = value.into();
    output
}

fn expiring_in(output: &Value, seconds: i64) -> Value {
    let time = jiff::Timestamp::now() + jiff::SignedDuration::from_secs(seconds);
    with(output, "Expiration", time.to_string())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kmsctl_runs_and_renews_a_credential_process() -> anyhow::Result<()> {
    let cluster = TestCluster::start("credential-process", &[REGION], 1).await?;
    let administrator = signer(cluster.create_administrator(ACCOUNT).await?);
    let client = AwsClient::new(&cluster, REGION, 0)?;
    let created = client.kms(&administrator, "CreateKey", &json!({})).await?;
    let key_id = created["KeyMetadata"]["KeyId"].as_str().unwrap_or("no key");

    let session = client.sts(Some(&administrator), "GetSessionToken", &[]).await?;
    let output = json!({
        "Version": 1,
        "AccessKeyId": session.access_key_id(),
        "SecretAccessKey": session.secret_access_key(),
        "SessionToken": session.session_token(),
    });
    let endpoint = cluster.address(&cluster.nodes()[0], Endpoint::Http);
    let home = Home::create(&cluster, &endpoint)?;
    let list = "--config kmsctl.toml keys list";

    // A plan takes many calls, but one run. The region is its own source, so only the check of the plan fails.
    let plan = format!(
        "--config {} migrate plan --out plan.json --from {endpoint}",
        cluster.kmsctl_config().display()
    );
    let planned = home.kmsctl("program", &expiring_in(&output, 3_600), &plan).await;
    let written = fs::read_to_string(home.folder.join("plan.json")).unwrap_or_default();
    assert!(written.contains(key_id), "{planned:?}");
    assert_eq!(fs::read_to_string(home.folder.join("runs"))?, "\n");

    let (printed, runs) = home.kmsctl("program", &output, list).await?;
    assert!(printed.contains(key_id) && runs == 1, "{runs} runs: {printed}");

    // Credentials that expire within a minute are renewed before each call.
    let (printed, runs) = home.kmsctl("program", &expiring_in(&output, 59), list).await?;
    assert!(printed.contains(key_id) && runs > 1, "{runs} runs: {printed}");

    let secret = session.secret_access_key();
    let failures = [
        ("program", expiring_in(&output, -1), "have expired"),
        ("program", with(&output, "Version", 2), "Version 2"),
        (
            "program",
            with(&output, "Version", secret),
            "did not print a JSON object",
        ),
        ("program", with(&output, "Expiration", secret), "not a time"),
        (
            "program",
            with(&output, "Padding", "x".repeat(1 << 20)),
            "longer than",
        ),
        ("failing", output.clone(), "Sign in first"),
        ("failing", output.clone(), "exit status: 3"),
        ("role", output.clone(), "export-credentials --profile role"),
        ("portal", output.clone(), "export-credentials --profile portal"),
        ("absent", output.clone(), "has no credential_process"),
    ];
    for (profile, output, cause) in failures {
        let error = home.kmsctl(profile, &output, list).await.unwrap_err().to_string();
        assert!(
            error.contains(cause) && !error.contains(secret),
            "{cause}: {error}"
        );
    }
    cluster.passed();
    Ok(())
}

/// Containers often run a program like this.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn user_without_a_home_needs_no_default_file() -> anyhow::Result<()> {
    const AS_UNKNOWN_USER: &str = "unshare --user --map-user=54321 env -u HOME";
    let cluster = TestCluster::start("no-home", &[REGION], 1).await?;
    if programs::shell(cluster.folder(), &format!("{AS_UNKNOWN_USER} true"))
        .await
        .is_err()
    {
        skipped("a user without a home", "user namespaces are not available");
        cluster.passed();
        return Ok(());
    }

    let key = cluster.create_administrator(ACCOUNT).await?;
    let home = Home::create(&cluster, &cluster.address(&cluster.nodes()[0], Endpoint::Http))?;
    let (id, secret) = (key.access_key_id, key.secret_access_key);
    let profile = format!("[default]\naws_access_key_id = {id}\naws_secret_access_key = {secret}\n");
    write_private(&home.folder.join("credentials"), profile.as_bytes())?;

    let script = format!(
        "{AS_UNKNOWN_USER} AWS_SHARED_CREDENTIALS_FILE=credentials kmsctl --config kmsctl.toml -c {REGION} keys list"
    );
    programs::shell(&home.folder, &script).await?;
    cluster.passed();
    Ok(())
}
