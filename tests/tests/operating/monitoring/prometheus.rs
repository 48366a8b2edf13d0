//! Runs a real Prometheus that scrapes a test cluster and evaluates docs/alerts.yml.

use anyhow::Context;
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::wait::until;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;

/// Unused ports in the cluster's block, for Prometheus and for the synthetic target.
const PORT: u16 = 399;
const SYNTHETIC_PORT: u16 = 398;

/// The region label of the target whose metrics the test supplies.
pub(super) const SYNTHETIC_REGION: &str = "made-up";

/// How long Prometheus may take to detect a change. It allows for several scrapes on a busy machine.
const SEEN_WITHIN: Duration = Duration::from_secs(60);

/// Returns the folder of the Prometheus binaries, if `scripts/install-test-tools` has installed them.
pub(super) fn binaries() -> Option<PathBuf> {
    std::env::var_os("CONCORD_PROMETHEUS").map(PathBuf::from)
}

/// Returns the path of the alert rules.
pub(super) fn rules() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/alerts.yml")
}

/// Returns the names of all alerts in the rules.
pub(super) fn alert_names() -> anyhow::Result<BTreeSet<String>> {
    let rules = std::fs::read_to_string(rules())?;
    let names = rules
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- alert: "));
    Ok(names.map(str::to_owned).collect())
}

/// A running Prometheus, which is killed on drop.
pub(super) struct Prometheus {
    address: String,
    synthetic: Arc<Mutex<String>>,
    _process: Child,
    serving: JoinHandle<()>,
}

impl Prometheus {
    /// Starts Prometheus in the cluster's folder, and waits until it has scraped every node.
    pub(super) async fn start(binaries: &Path, cluster: &Cluster) -> anyhow::Result<Self> {
        let folder = cluster.folder().join("prometheus");
        std::fs::create_dir_all(&folder)?;
        std::fs::write(
            folder.join("alerts.yml"),
            without_delays(&std::fs::read_to_string(rules())?),
        )?;
        std::fs::write(folder.join("prometheus.yml"), configuration(cluster))?;
        let address = format!("127.0.0.1:{}", cluster.plan().port_base + PORT);
        let log = std::fs::File::create(folder.join("prometheus.log"))?;
        let process = Command::new(binaries.join("prometheus"))
            .arg(format!(
                "--config.file={}",
                folder.join("prometheus.yml").display()
            ))
            .arg(format!("--storage.tsdb.path={}", folder.join("data").display()))
            .arg(format!("--web.listen-address={address}"))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .context("prometheus cannot be started")?;
        let synthetic = Arc::<Mutex<String>>::default();
        let listener = TcpListener::bind(("127.0.0.1", cluster.plan().port_base + SYNTHETIC_PORT)).await?;
        let serving = tokio::spawn(serve_synthetic(listener, Arc::clone(&synthetic)));
        let started = Self {
            address,
            synthetic,
            _process: process,
            serving,
        };
        let targets = cluster.nodes().len() + 1;
        until("Prometheus to see every node", SEEN_WITHIN, || async {
            let up = started.value("sum(up)").await?;
            anyhow::ensure!(up == Some(targets.to_string()), "it sees {up:?} of {targets}");
            Ok(())
        })
        .await?;
        Ok(started)
    }

    /// Replaces the metrics of the synthetic target. `COUNT` becomes a number that grows with each scrape.
    pub(super) fn set_synthetic_metrics(&self, metrics: &str) {
        *self.synthetic.lock().unwrap() = metrics.to_owned();
    }

    /// Whether any real node exports `metric`.
    pub(super) async fn has_real_metric(&self, metric: &str) -> anyhow::Result<bool> {
        let query = format!("count({metric}{{region!=\"{SYNTHETIC_REGION}\"}})");
        Ok(self.value(&query).await?.is_some())
    }

    /// Evaluates an instant query, and returns its series.
    pub(super) async fn query(&self, query: &str) -> anyhow::Result<Vec<serde_json::Value>> {
        let encoded: String = form_urlencoded::byte_serialize(query.as_bytes()).collect();
        let response = self.get_json(&format!("/api/v1/query?query={encoded}")).await?;
        let series = response["data"]["result"].as_array();
        series.cloned().with_context(|| format!("{query}: {response}"))
    }

    async fn value(&self, query: &str) -> anyhow::Result<Option<String>> {
        let series = self.query(query).await?;
        Ok(series
            .first()
            .and_then(|first| first["value"][1].as_str())
            .map(str::to_owned))
    }

    /// Returns the name and region of each alert that is firing.
    pub(super) async fn firing(&self) -> anyhow::Result<Vec<(String, String)>> {
        let response = self.get_json("/api/v1/alerts").await?;
        let alerts = response["data"]["alerts"]
            .as_array()
            .context("no list of alerts")?;
        let firing = alerts.iter().filter(|alert| alert["state"] == "firing");
        let label = |alert: &serde_json::Value, name: &str| {
            alert["labels"][name].as_str().unwrap_or_default().to_owned()
        };
        Ok(firing
            .map(|alert| (label(alert, "alertname"), label(alert, "region")))
            .collect())
    }

    /// Waits until an alert fires for a region.
    pub(super) async fn wait_for(&self, alert: &str, region: &str) -> anyhow::Result<()> {
        until(&format!("{alert} to fire for {region}"), SEEN_WITHIN, || async {
            let firing = self.firing().await?;
            let fires = firing.iter().any(|(name, of)| name == alert && of == region);
            anyhow::ensure!(fires, "these fire: {firing:?}");
            Ok(())
        })
        .await
    }

    async fn get_json(&self, path: &str) -> anyhow::Result<serde_json::Value> {
        let mut stream = TcpStream::connect(&self.address).await?;
        // With HTTP/1.0 the body is not chunked, and ends when the connection closes.
        let request = format!("GET {path} HTTP/1.0\r\nHost: {}\r\n\r\n", self.address);
        stream.write_all(request.as_bytes()).await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        let (_, body) = response.split_once("\r\n\r\n").context("no body")?;
        serde_json::from_str(body).with_context(|| format!("no JSON: {body}"))
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

/// Sets the `for` duration of every rule to zero, and leaves the expressions unchanged.
fn without_delays(rules: &str) -> String {
    let lines = rules.lines().map(|line| {
        if line.trim_start().starts_with("for: ") {
            "        for: 0s"
        } else {
            line
        }
    });
    lines.collect::<Vec<_>>().join("\n")
}

fn configuration(cluster: &Cluster) -> String {
    let mut text = "global: { scrape_interval: 500ms, scrape_timeout: 500ms, evaluation_interval: 500ms }\n\
                    rule_files: [alerts.yml]\n\
                    scrape_configs:\n  - job_name: concord-kms\n    static_configs:\n"
        .to_owned();
    for node in cluster.nodes() {
        let port = cluster.port(&node, Endpoint::Metrics);
        let region = &node.region;
        text.push_str(&format!(
            "      - {{ targets: [\"127.0.0.1:{port}\"], labels: {{ region: {region} }} }}\n"
        ));
    }
    let port = cluster.plan().port_base + SYNTHETIC_PORT;
    text.push_str(&format!(
        "      - {{ targets: [\"127.0.0.1:{port}\"], labels: {{ region: {SYNTHETIC_REGION} }} }}\n"
    ));
    text
}

async fn serve_synthetic(listener: TcpListener, metrics: Arc<Mutex<String>>) {
    for scrape in 1_u64.. {
        let Ok((mut stream, _)) = listener.accept().await else {
            return;
        };
        let body = metrics.lock().unwrap().replace("COUNT", &scrape.to_string());
        let mut request = [0; 4_096];
        // Errors can be ignored, because Prometheus scrapes again.
        let _ = stream.read(&mut request).await;
        let response = format!(
            "HTTP/1.1 200 OK\r\nContent-Type: text/plain; version=0.0.4\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let _ = stream.write_all(response.as_bytes()).await;
    }
}
