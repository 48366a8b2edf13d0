//! Runs the scripts in `tests/browser`, which drive Chromium. `tests/browser/harness.js` is their counterpart.

use anyhow::Context;
use kms_harness::cluster::ACCOUNT;
use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::TestCluster;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;

/// The time limit for a script's next line of output. Every step prints one.
const LINE_WITHIN: Duration = Duration::from_secs(300);

/// Proof that Chromium and the scripts' packages are installed.
pub(crate) struct Browser {
    guarantee: String,
}

impl Browser {
    /// Returns `None`, and reports that `guarantee` was skipped, if a tool is missing.
    pub(crate) fn find(guarantee: &str) -> anyhow::Result<Option<Self>> {
        for variable in ["CONCORD_CHROMIUM", "CONCORD_BROWSER_MODULES"] {
            let Some(path) = std::env::var_os(variable) else {
                skipped(guarantee, &format!("{variable} is not set"));
                return Ok(None);
            };
            anyhow::ensure!(
                Path::new(&path).exists(),
                "{variable} names {path:?}, which does not exist"
            );
        }
        let guarantee = guarantee.to_owned();
        Ok(Some(Self { guarantee }))
    }

    /// Runs a script, and fails with its output if it fails.
    pub(crate) async fn run(&self, script: &str, input: Value) -> anyhow::Result<()> {
        let refuse = async |request: Value| anyhow::bail!("unexpected request {request}");
        self.run_with(script, input, refuse).await
    }

    /// Like [`Browser::run`], but `respond` handles the script's calls of `ask`. A line of output that starts
    /// with `FIGURE` is reported as a measurement. The script trusts the CA in the file `input["ca"]`, if any.
    pub(crate) async fn run_with(
        &self,
        script: &str,
        input: Value,
        mut respond: impl AsyncFnMut(Value) -> anyhow::Result<Value>,
    ) -> anyhow::Result<()> {
        let mut child = Command::new("node")
            .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("browser").join(script))
            .env_remove("CONCORD_BROWSER_INPUT")
            .envs(input["ca"].as_str().map(|ca| ("NODE_EXTRA_CA_CERTS", ca)))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // Chromium exits when its pipe to the script closes.
            .kill_on_drop(true)
            .spawn()
            .context("cannot start node")?;
        let mut replies = child.stdin.take().context("no standard input")?;
        let mut lines = BufReader::new(child.stdout.take().context("no standard output")?).lines();
        replies.write_all(format!("{input}\n").as_bytes()).await?;
        let mut output = String::new();
        loop {
            let next = tokio::time::timeout(LINE_WITHIN, lines.next_line()).await;
            let Some(line) = next.with_context(|| format!("{script} stalled after:\n{output}"))?? else {
                break;
            };
            if let Some(request) = line.strip_prefix("ASK ") {
                let reply = respond(serde_json::from_str(request)?).await;
                let reply =
                    reply.with_context(|| format!("{script} requested {request} after:\n{output}"))?;
                replies.write_all(format!("{reply}\n").as_bytes()).await?;
            } else if let Some(text) = line.strip_prefix("FIGURE ") {
                figure(&self.guarantee, text);
            } else {
                output.extend([&line, "\n"]);
            }
        }
        anyhow::ensure!(child.wait().await?.success(), "{script} failed:\n{output}");
        eprint!("{output}");
        Ok(())
    }
}

/// Returns the folder in `CONCORD_CONSOLE_FOLDER`, whose pages replace the embedded ones so that edits need no
/// build.
pub(crate) fn assets_folder() -> Option<PathBuf> {
    std::env::var_os("CONCORD_CONSOLE_FOLDER").map(PathBuf::from)
}

/// Starts a cluster with consoles and an administrator's access key.
pub(crate) async fn start_cluster(test: &str, regions: &[&str], nodes: u64) -> anyhow::Result<TestCluster> {
    let cluster = TestCluster::make(test, regions, nodes, |_| ()).await?;
    start_configured(&cluster, "").await?;
    Ok(cluster)
}

/// Like [`start_cluster`], for a cluster from [`TestCluster::make`]. It appends `sections` to every `kmsd.toml`.
pub(crate) async fn start_configured(cluster: &TestCluster, sections: &str) -> anyhow::Result<()> {
    cluster.enable_console(&BTreeMap::new(), assets_folder().as_deref())?;
    for node in cluster.nodes() {
        let path = cluster.node(&node).config();
        std::fs::write(
            &path,
            format!("{}\n{sections}\n", std::fs::read_to_string(&path)?),
        )?;
    }
    cluster.bring_up().await?;
    cluster.create_aws_profiles().await
}

/// Returns the addresses and credentials that the harness expects as `input.cluster`.
pub(crate) fn describe(cluster: &TestCluster) -> anyhow::Result<Value> {
    let region = |name: &String| {
        let urls = json!({ "console": cluster.console_url(name), "endpoint": cluster.http_endpoint(name) });
        (name.clone(), urls)
    };
    let credentials = std::fs::read_to_string(cluster.aws_credentials())?;
    let first = |name: &str| credentials.lines().find_map(|line| line.strip_prefix(name));
    Ok(json!({
        "home": cluster.regions().first(),
        "regions": cluster.regions().iter().map(region).collect::<Map<_, _>>(),
        "account": ACCOUNT,
        "admin": {
            "accessKeyId": first("aws_access_key_id = "),
            "secretAccessKey": first("aws_secret_access_key = "),
        },
    }))
}
