//! Measures how much one account's flood of calls delays the calls of another account on the same node.

use crate::bench::http::plain::{PlainLoad, request_json};
use crate::bench::operations::{CALLERS, Connections, Fixture, Operation};
use crate::bench::report::{Figure, Threshold, median};
use crate::bench::run::Settings;
use anyhow::Context;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kms_harness::aws_profiles::AwsCredentials;
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::http_callers::Call;
use kms_harness::load::LoadResult;
use kms_harness::names::NodeName;
use serde_json::{Value, json};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

const FLOODING_ACCOUNT: &str = "444455556666";

/// The rate of the other account's calls.
const CALLS_PER_SECOND: f64 = 200.0;

/// The number of callers of a flood in a smoke run, whose unoptimized nodes could not finish 64 batches in time.
const SMOKE_CALLERS: usize = 2;

const BATCH_ITEMS: usize = 1_000;

/// The pause between two syncs of the file that shows whether the disk has stalled.
const PROBE_INTERVAL: Duration = Duration::from_millis(50);

/// A load that one account sends over HTTP as fast as the node responds.
struct Flood {
    name: &'static str,
    request: Bytes,
    /// Text in the error that every call must return, or `None` if every call must succeed.
    error: Option<&'static str>,
    /// The other account's operation.
    beside: Operation,
}

struct Floods<'a> {
    port: u16,
    region: &'a str,
    credentials: AwsCredentials,
    settings: &'a Settings,
    connections: Connections,
    fixture: Arc<Fixture>,
    probe: PathBuf,
}

/// Measures the 99th percentile of one account's latency during each flood, relative to that just before.
/// The node's HTTP listener must not use TLS.
///
/// # Errors
/// Fails if a call has another outcome than expected.
pub async fn measure(cluster: &Cluster, node: &NodeName, settings: &Settings) -> anyhow::Result<Vec<Figure>> {
    let floods = Floods {
        port: cluster.port(node, Endpoint::Http),
        region: &node.region,
        credentials: cluster.create_administrator_at_home(FLOODING_ACCOUNT).await?,
        settings,
        connections: Connections::open(cluster, &cluster.address(node, Endpoint::Client))?,
        fixture: Arc::new(Fixture::make(&mut cluster.kms(node)?).await?),
        probe: cluster.folder().join("disk-probe"),
    };
    let mut figures = Vec::new();
    for flood in floods.prepare().await? {
        figures.extend(floods.measure(&flood).await.context(flood.name)?);
    }
    Ok(figures)
}

/// Returns the longest time that a write and a sync of `path` take during `duration`. Every call waits for a sync of
/// the audit trail, so a stall that shows here too is not caused by the node.
async fn probe_disk(path: &Path, duration: Duration) -> anyhow::Result<Duration> {
    let file = std::fs::File::create(path)?;
    let probing = tokio::task::spawn_blocking(move || {
        let began = Instant::now();
        let mut longest = Duration::ZERO;
        while began.elapsed() < duration {
            let write_began = Instant::now();
            file.write_all_at(&[0], 0)?;
            file.sync_data()?;
            longest = longest.max(write_began.elapsed());
            std::thread::sleep(PROBE_INTERVAL);
        }
        anyhow::Ok(longest)
    });
    probing.await?
}

impl Floods<'_> {
    async fn prepare(&self) -> anyhow::Result<[Flood; 4]> {
        let data = STANDARD.encode([0x5a; 32]);
        let symmetric = self.create_key(&json!({})).await?;
        let rsa = json!({"KeySpec": "RSA_2048", "KeyUsage": "SIGN_VERIFY"});
        let rsa = self.create_key(&rsa).await?;
        let foreign = format!(
            "arn:aws:kms:{}:{}:key/{}",
            self.region,
            kms_harness::cluster::ACCOUNT,
            self.fixture.key_id
        );
        let batch = json!({"KeyId": symmetric, "Items": vec![json!({"Plaintext": data}); BATCH_ITEMS]});
        let sign = json!({"KeyId": rsa, "Message": data, "SigningAlgorithm": "RSASSA_PSS_SHA_256"});
        let signatures = |beside| {
            anyhow::Ok(Flood {
                name: "RSA-2048 signatures",
                request: self.request("Sign", &sign)?,
                error: None,
                beside,
            })
        };
        Ok([
            Flood {
                name: "batches of 1,000 items",
                request: self.request("BatchEncrypt", &batch)?,
                error: None,
                beside: Operation::Encrypt,
            },
            Flood {
                name: "denied calls",
                request: self.request("Encrypt", &json!({"KeyId": foreign, "Plaintext": data}))?,
                error: Some("AccessDeniedException"),
                beside: Operation::Encrypt,
            },
            signatures(Operation::Encrypt)?,
            signatures(Operation::SignRsa2048)?,
        ])
    }

    async fn measure(&self, flood: &Flood) -> anyhow::Result<[Figure; 5]> {
        let load = self.settings.load;
        // The other account starts after the flood's connections have opened, and stops before they close.
        let margin = load / 8;
        self.other_account(flood.beside, margin).await?;
        let mut undisturbed = Vec::new();
        let mut disturbed = Vec::new();
        let mut rates = Vec::new();
        let mut longest_sync = Duration::ZERO;
        for _ in 0..self.settings.repetitions {
            undisturbed.push(self.other_account(flood.beside, load).await?);
            let (rate, (beside, sync)) = tokio::try_join!(self.flood(flood, load + 2 * margin), async {
                self.other_account(flood.beside, margin).await?;
                tokio::try_join!(
                    self.other_account(flood.beside, load),
                    probe_disk(&self.probe, load)
                )
            })?;
            longest_sync = longest_sync.max(sync);
            disturbed.push(beside);
            rates.push(rate);
        }
        // One round has too few calls for a 99th percentile.
        let undisturbed = LoadResult::sum(&undisturbed)?.p99_ms();
        let disturbed = LoadResult::sum(&disturbed)?;
        let longest_ms = disturbed.latency_us.max() as f64 / 1e3;
        let disturbed = disturbed.p99_ms();
        let name = format!("{} beside {}", flood.beside, flood.name);
        Ok([
            Figure::plain(format!("{name}: undisturbed 99th percentile"), undisturbed, "ms"),
            Figure::plain(format!("{name}: 99th percentile"), disturbed, "ms")
                .by("undisturbed", disturbed / undisturbed)
                .ratio_must_be(Threshold::AtMost(3.0)),
            Figure::plain(format!("{name}: longest call"), longest_ms, "ms"),
            Figure::plain(
                format!("{name}: longest sync of another file"),
                longest_sync.as_secs_f64() * 1e3,
                "ms",
            ),
            Figure::plain(format!("{name}: rate of the flood"), median(&rates), "1/s"),
        ])
    }

    async fn other_account(&self, operation: Operation, duration: Duration) -> anyhow::Result<LoadResult> {
        self.connections
            .open_at(operation, &self.fixture, CALLS_PER_SECOND, duration)
            .await?
            .without_failures()
    }

    /// Runs a flood, and returns its calls per second.
    async fn flood(&self, flood: &Flood, duration: Duration) -> anyhow::Result<f64> {
        let request = flood.request.clone();
        let load = PlainLoad {
            port: self.port,
            requests: Box::new(move || Ok(request.clone())),
            failure_marker: Some("\"ErrorCode\""),
        };
        let callers = if self.settings.smoke {
            SMOKE_CALLERS
        } else {
            CALLERS
        };
        let (result, _) = load.run(callers, duration).await?;
        let Some(expected) = flood.error else {
            return Ok(result.without_failures()?.per_second());
        };
        let error = result.first_failure.unwrap_or_default();
        anyhow::ensure!(
            result.succeeded == 0 && error.contains(expected),
            "every call must fail with {expected}, but {} succeeded; first error: {error}",
            result.succeeded
        );
        Ok(result.failed as f64 / result.took.as_secs_f64())
    }

    async fn create_key(&self, parameters: &Value) -> anyhow::Result<Value> {
        let created = request_json(self.port, &self.request("CreateKey", parameters)?).await?;
        Ok(created["KeyMetadata"]["KeyId"].clone())
    }

    fn request(&self, operation: &'static str, body: &Value) -> anyhow::Result<Bytes> {
        let call = Call::to_port(
            self.port,
            self.region,
            &self.credentials,
            operation,
            body.to_string(),
        );
        Ok(call.sign()?.serialize())
    }
}
