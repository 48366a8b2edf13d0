//! Runs the HTTP benchmarks. As in the gRPC benchmarks, each load alternates with the echo server.

use crate::bench::echo::{EchoProcess, Protocol};
use crate::bench::http::hostile::{Abuse, HostileClients};
use crate::bench::operations::{CALLERS, PLAINTEXT_BYTES};
use crate::bench::report::{Figure, Threshold, median};
use crate::bench::run::Settings;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kms_harness::cluster::{ACCOUNT, Cluster, Endpoint};
use kms_harness::http_callers::{Call, Callers, Signing, Target};
use kms_harness::load::LoadResult;
use kms_harness::names::NodeName;
use kms_harness::wait::until;
use std::io::Write;
use std::time::Duration;

/// How long the hostile clients may take to start.
const BEGUN_WITHIN: Duration = Duration::from_secs(60);

/// Measures Encrypt with `key_id` through a node's HTTP listener: first against an echo server, then during
/// each kind of hostile behaviour.
///
/// # Errors
/// Fails if any step fails.
pub async fn aws_clients(
    cluster: &Cluster,
    node: &NodeName,
    key_id: &str,
    settings: &Settings,
    out: &mut (impl Write + Send),
) -> anyhow::Result<Vec<Figure>> {
    let part = HttpBench::new(cluster, node, key_id).await?;
    let mut figures = part.beside_echo(Signing::EachCall, settings, out).await?;
    figures.extend(part.beside_echo(Signing::Once, settings, out).await?);
    if !settings.undisturbed {
        for abuse in Abuse::ALL {
            figures.push(part.under_abuse(abuse, settings, out).await?);
        }
    }
    Ok(figures)
}

/// Returns the body of an Encrypt request for 1 KiB.
pub fn encrypt_body(key_id: &str) -> Bytes {
    let plaintext = STANDARD.encode([0x5a; PLAINTEXT_BYTES]);
    serde_json::json!({"KeyId": key_id, "Plaintext": plaintext})
        .to_string()
        .into()
}

struct HttpBench {
    node: Callers,
    echo: Callers,
    body: Bytes,
    hostile: HostileClients,
    // Keeps the echo server running until the benchmark ends.
    _echo: EchoProcess,
}

impl HttpBench {
    async fn new(cluster: &Cluster, node: &NodeName, key_id: &str) -> anyhow::Result<Self> {
        let credentials = cluster.create_administrator_at_home(ACCOUNT).await?;
        let echo = EchoProcess::start(cluster, node, Protocol::Http1).await?;
        let ca = cluster.client_ca();
        let port = cluster.port(node, Endpoint::Http);
        let target = Target::new(port, &ca, b"http/1.1")?;
        let echo_target = Target::new(echo.port(), &ca, b"http/1.1")?;
        Ok(Self {
            node: Callers::new(&target, CALLERS),
            echo: Callers::new(&echo_target, CALLERS),
            body: encrypt_body(key_id),
            hostile: HostileClients {
                http2: Target::new(port, &ca, b"h2")?,
                target,
                region: node.region.clone(),
                credentials,
            },
            _echo: echo,
        })
    }

    /// Runs one Encrypt load. The request is signed again for each load, because signatures expire.
    async fn load(
        &self,
        callers: &Callers,
        signing: Signing,
        duration: Duration,
    ) -> anyhow::Result<LoadResult> {
        let HostileClients {
            region, credentials, ..
        } = &self.hostile;
        let body = self.body.clone();
        let call = Call::new(callers.target(), region, credentials, "Encrypt", body);
        callers.closed(&call, signing, duration).await
    }

    async fn beside_echo(
        &self,
        signing: Signing,
        settings: &Settings,
        out: &mut (impl Write + Send),
    ) -> anyhow::Result<Vec<Figure>> {
        // Open the connections before measuring.
        for callers in [&self.echo, &self.node] {
            self.load(callers, signing, settings.load / 3).await?;
        }
        let echo = || self.load(&self.echo, signing, settings.load);
        let (mut runs, mut echoes, mut ratios) = (Vec::new(), vec![echo().await?], Vec::new());
        for repetition in 1..=settings.repetitions {
            let before = echoes.last().map_or(0.0, LoadResult::per_second);
            let measured = self.load(&self.node, signing, settings.load).await?;
            let after = echo().await?;
            let ceiling = f64::midpoint(before, after.per_second()).max(1.0);
            let ratio = measured.per_second() / ceiling;
            let rate = measured.per_second();
            writeln!(
                out,
                "  {repetition}/{} Encrypt over HTTP/1.1, {signing:<21} {rate:>9.0}/s  {ratio:.2} of {ceiling:.0}/s",
                settings.repetitions
            )?;
            ratios.push(ratio);
            runs.push(measured);
            echoes.push(after);
        }
        let echo = Figure::rate(
            format!("axum echo of JSON, {signing}"),
            &LoadResult::sum(&echoes)?,
        );
        let name = format!("Encrypt over HTTP/1.1 with SigV4, {signing}");
        let encrypt = Figure::rate(name, &LoadResult::sum(&runs)?).by("axum echo", median(&ratios));
        Ok(match signing {
            Signing::EachCall => vec![echo, encrypt.ratio_must_be(Threshold::AtLeast(0.55))],
            // Resending one request costs the client almost nothing, so this shows the node's own cost.
            Signing::Once => vec![echo, encrypt],
        })
    }

    async fn under_abuse(
        &self,
        abuse: Abuse,
        settings: &Settings,
        out: &mut (impl Write + Send),
    ) -> anyhow::Result<Figure> {
        let encrypt = || self.load(&self.node, Signing::Once, settings.load);
        let (mut beside, mut ratios, mut times) = (Vec::new(), Vec::new(), 0);
        let mut paces = Vec::new();
        for _ in 0..settings.repetitions.min(3) {
            let without = encrypt().await?.per_second().max(1.0);
            let running = self.hostile.begin(abuse)?;
            until(&format!("{abuse}"), BEGUN_WITHIN, || async {
                let (times, wanted) = (running.times(), abuse.concurrency());
                anyhow::ensure!(times >= wanted, "{times} of {wanted} times");
                Ok(())
            })
            .await?;
            let before = running.times();
            let measured = encrypt().await?;
            times += running.times();
            paces.push((running.times() - before) as f64 / settings.load.as_secs_f64());
            drop(running);
            ratios.push(measured.per_second() / without);
            beside.push(measured);
            tokio::time::sleep(settings.rest / 2).await;
        }
        let (ratio, pace) = (median(&ratios), median(&paces));
        writeln!(
            out,
            "  while {abuse} ({times} times, {pace:.0}/s): {ratio:.2} of the undisturbed rate"
        )?;
        let least = if abuse == Abuse::BadTokens { 0.8 } else { 0.5 };
        let name = format!("Encrypt over HTTP/1.1 while {abuse}");
        Ok(Figure::rate(name, &LoadResult::sum(&beside)?)
            .by("undisturbed", ratio)
            .ratio_must_be(Threshold::AtLeast(least)))
    }
}
