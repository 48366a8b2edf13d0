//! Compares KMIP's Get with PyKMIP's server, and Locate by name in a large region with that in a small one.
//!
//! The two sides of a comparison have the same client, and take turns in each round.

use crate::bench::operations::CALLERS;
use crate::bench::report::{Figure, Threshold, median};
use crate::bench::run::Settings;
use crate::bench::scale::wait_until_idle;
use anyhow::ensure;
use kms_harness::certificates::CertificateFiles;
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::interop::python;
use kms_harness::kmip::{Client, add_client, enable, port, script};
use kms_harness::load::{LoadResult, closed_loop, each_of};
use kms_harness::ports::PortBlock;
use kms_harness::replacement::wait_for_leader;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_kmip::requests::{create, name};
use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use tokio::process::Child;
use tokio::sync::Mutex;

const REGION: &str = "us-east-1";
const FEW_OBJECTS: usize = 1_000;
const STARTS_WITHIN: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
enum Request {
    Get,
    Locate,
}

/// A KMIP server, and the keys that it holds.
struct Server {
    label: String,
    port: u16,
    ca: PathBuf,
    files: CertificateFiles,
    keys: Arc<[Key]>,
}

struct Key {
    name: String,
    id: String,
}

impl Server {
    async fn connect(&self, callers: usize) -> anyhow::Result<Arc<[Mutex<Client>]>> {
        let mut clients = Vec::new();
        for _ in 0..callers {
            clients.push(Mutex::new(
                Client::connect_to(self.port, &self.ca, &self.files).await?,
            ));
        }
        Ok(clients.into())
    }

    async fn fill(&mut self, objects: usize) -> anyhow::Result<()> {
        until(&format!("{} to listen", self.label), STARTS_WITHIN, || {
            self.connect(1)
        })
        .await?;
        let clients = self.connect(CALLERS).await?;
        let keys = each_of(objects as u64, |index| {
            let clients = Arc::clone(&clients);
            async move {
                let text = format!("key-{index}");
                let mut client = clients[index % CALLERS].lock().await;
                let id = client.add(create(256, &[name(&text)])).await?;
                Ok(Key { name: text, id })
            }
        });
        self.keys = keys.await?.into();
        Ok(())
    }

    /// Requests random keys, with one connection for each caller.
    async fn load(&self, request: Request, callers: usize, duration: Duration) -> anyhow::Result<LoadResult> {
        let clients = self.connect(callers).await?;
        let keys = Arc::clone(&self.keys);
        closed_loop(callers, duration, move |caller, _| {
            let clients = Arc::clone(&clients);
            let keys = Arc::clone(&keys);
            async move {
                let key = &keys[rand::random_range(0..keys.len())];
                let mut client = clients[caller].lock().await;
                let is_correct = match request {
                    Request::Get => client.get(&key.id).await.map(|value| value.len() == 32),
                    Request::Locate => client
                        .locate(&[name(&key.name)])
                        .await
                        .map(|ids| ids == [key.id.as_str()]),
                };
                match is_correct {
                    Ok(true) => Ok(()),
                    Ok(false) => Err(format!("wrong response for {}", key.name)),
                    Err(error) => Err(format!("{error:#}")),
                }
            }
        })
        .await?
        .without_failures()
    }
}

async fn start_concord(objects: usize, settings: &Settings) -> anyhow::Result<(TestCluster, Server)> {
    let cluster = TestCluster::make("bench-kmip", &[REGION], 3, |_| ()).await?;
    for node in cluster.nodes() {
        enable(&cluster, &node)?;
    }
    cluster.bring_up().await?;
    cluster.create_administrator(ACCOUNT).await?;
    let mut server = Server {
        label: format!("Concord, {objects} objects"),
        port: port(&cluster, &wait_for_leader(&cluster, REGION).await?),
        ca: cluster.client_ca(),
        files: add_client(&cluster, "bench", "bench")?,
        keys: Arc::default(),
    };
    server.fill(objects).await?;
    if !settings.smoke {
        wait_until_idle(&cluster, REGION).await?;
    }
    Ok((cluster, server))
}

/// Starts PyKMIP's server with the cluster's certificates. It ends when its standard input is closed.
async fn start_pykmip(
    python: &OsStr,
    cluster: &Cluster,
    port: u16,
    objects: usize,
) -> anyhow::Result<(Child, Server)> {
    let listener = cluster.listener_files(&cluster.nodes()[0], "client");
    let process = script(python, "pykmip_server.py")
        .arg(cluster.folder().join("pykmip"))
        .arg(port.to_string())
        .args([listener.certificate, listener.key, cluster.client_ca()])
        .stdin(Stdio::piped())
        .kill_on_drop(false)
        .spawn()?;
    let mut server = Server {
        label: format!("PyKMIP, {objects} objects"),
        port,
        ca: cluster.client_ca(),
        files: cluster.caller_files(),
        keys: Arc::default(),
    };
    server.fill(objects).await?;
    Ok((process, server))
}

/// Returns the figures of the baseline, of the other server, and of their ratio.
async fn compare(
    servers: [&Server; 2],
    request: Request,
    callers: usize,
    settings: &Settings,
) -> anyhow::Result<[Figure; 3]> {
    let mut values = [Vec::new(), Vec::new()];
    for round in 0..settings.repetitions {
        for side in [round % 2, 1 - round % 2] {
            let result = servers[side].load(request, callers, settings.load).await?;
            values[side].push(match request {
                Request::Get => result.per_second(),
                Request::Locate => result.median_us(),
            });
        }
    }
    let (name, unit) = match request {
        Request::Get => (format!("Get, {callers} at a time"), "1/s"),
        Request::Locate => ("Locate by name, latency".to_owned(), "us"),
    };
    let figure = |side: usize| {
        Figure::plain(
            format!("{name}: {}", servers[side].label),
            median(&values[side]),
            unit,
        )
    };
    let ratios: Vec<f64> = values[0]
        .iter()
        .zip(&values[1])
        .map(|(baseline, value)| value / baseline)
        .collect();
    let ratio = Figure::plain(format!("{name}: ratio"), median(&ratios), "times")
        .by(&servers[0].label, median(&ratios));
    Ok([figure(0), figure(1), ratio])
}

/// Runs both comparisons on the leaders of three-node regions.
///
/// # Errors
/// Fails if a server does not start or a request fails.
pub async fn measure(settings: &Settings) -> anyhow::Result<Vec<Figure>> {
    let Some(python) = python() else {
        let why = "CONCORD_PYTHON must name a Python with PyKMIP: run scripts/install-test-tools";
        ensure!(settings.smoke, why);
        skipped("KMIP benchmark", why);
        return Ok(Vec::new());
    };
    let few = if settings.smoke { 10 } else { FEW_OBJECTS };
    let many = if settings.smoke {
        100
    } else {
        usize::try_from(settings.keys)?
    };
    ensure!(many > few, "--keys must be more than {few}");

    let (small_cluster, mut small) = start_concord(few, settings).await?;
    let ports = PortBlock::take()?;
    let (mut process, pykmip) = start_pykmip(&python, &small_cluster, ports.base(), few).await?;
    let mut figures = Vec::from(compare([&pykmip, &small], Request::Get, 1, settings).await?);
    let [baseline, own, ratio] = compare([&pykmip, &small], Request::Get, CALLERS, settings).await?;
    figures.extend([baseline, own, ratio.ratio_must_be(Threshold::AtLeast(20.0))]);
    // Waiting closes the standard input.
    process.wait().await?;

    let (large_cluster, mut large) = start_concord(many, settings).await?;
    // The load may have caused an election, and a follower would be slower.
    for (cluster, server) in [(&small_cluster, &mut small), (&large_cluster, &mut large)] {
        server.port = port(cluster, &wait_for_leader(cluster, REGION).await?);
    }
    let [baseline, own, ratio] = compare([&small, &large], Request::Locate, 1, settings).await?;
    // Equal latencies would miss a limit of 1 in half of all runs.
    figures.extend([baseline, own, ratio.ratio_must_be(Threshold::AtMost(1.1))]);
    small_cluster.passed();
    large_cluster.passed();
    Ok(figures)
}
