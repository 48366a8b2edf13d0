//! Measures `kmsctl pkcs11`: the time of a signature against that of a bare Sign, nginx's handshakes against
//! those with a local key and with SoftHSM, and how long nginx pauses when its site is lost. All keys are for
//! P-256.

use crate::bench::http::plain::PlainLoad;
use crate::bench::report::{Figure, Threshold, median};
use crate::bench::run::Settings;
use anyhow::Context;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kms_harness::aws_profiles::AwsCredentials;
use kms_harness::calls::SETTLED;
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::crypto_calls::{Presented, sign};
use kms_harness::guide::REGIONS;
use kms_harness::http_callers::{Call, Target};
use kms_harness::load::{LoadResult, closed_loop};
use kms_harness::pkcs11::{
    Host, Nginx, P11Kit, Program, TlsClient, create_signer, start_protected_sites, start_region, tool_or_skip,
};
use kms_harness::ports::PortBlock;
use kms_harness::softhsm::softhsm_module;
use kms_harness::wait::until;
use nix::sys::signal::Signal;
use serde_json::json;
use std::path::Path;
use std::time::{Duration, Instant};

const HOME: &str = REGIONS[0];
const DIGEST: [u8; 32] = [0x5a; 32];

/// The number of clients that make handshakes concurrently. It keeps both workers busy.
const CLIENTS: usize = 16;

/// Creates a key in a file with its certificate, and imports the key into a SoftHSM token that the workers
/// can use.
const CREATE_LOCAL_KEY: &str = r#"
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=www.example.com -keyout local.key \
        -addext subjectAltName=DNS:www.example.com -addext basicConstraints=CA:FALSE -out local.pem
    export SOFTHSM2_CONF=$PWD/softhsm2.conf
    mkdir tokens && echo "directories.tokendir = $PWD/tokens" > softhsm2.conf && chmod 644 softhsm2.conf
    softhsm2-util --init-token --free --label softhsm --pin 1234 --so-pin 5678
    softhsm2-util --import local.key --token softhsm --label local --id 01 --pin 1234
    chown -R www-data tokens"#;

/// Runs the benchmark on clusters of its own. Returns `None` if a smoke run lacks a program.
///
/// # Errors
/// Fails if a signature or a handshake fails while the site is up.
pub async fn measure(settings: &Settings) -> anyhow::Result<Option<Vec<Figure>>> {
    let Some((p11_kit, nginx)) = P11Kit::of_system().zip(tool_or_skip("CONCORD_NGINX")) else {
        anyhow::ensure!(
            settings.smoke,
            "this benchmark needs root, and what scripts/install-test-tools installs"
        );
        return Ok(None);
    };
    let cluster = start_region("bench-pkcs11", 3).await?;
    let mut host = Host::new(&cluster, p11_kit.clone())?;
    let access_key = create_signer(&cluster, "signer")?;
    host.install_access_key(&access_key).await?;
    let key = host.create_key("signer", "ECC_NIST_P256").await?;

    let mut figures = Vec::new();
    figures.extend(over_grpc(&cluster, &host, &key, settings).await?);
    figures.extend(over_https(&cluster, &host, &key, &access_key, settings).await?);
    figures.extend(handshakes(&mut host, &nginx, settings).await?);
    host.passed();
    cluster.passed();

    for (fault, signal) in [("killed", Signal::SIGKILL), ("silent", Signal::SIGSTOP)] {
        let pause = Box::pin(outage(p11_kit.clone(), &nginx, signal)).await?;
        let name = format!("nginx: pause after its site is {fault}");
        figures.push(Figure::plain(name, pause.as_secs_f64(), "s").must_be(Threshold::AtMost(10.0)));
    }
    Ok(Some(figures))
}

async fn over_grpc(
    cluster: &Cluster,
    host: &Host<'_>,
    key: &str,
    settings: &Settings,
) -> anyhow::Result<[Figure; 2]> {
    let config = cluster.kmsctl_config();
    host.set_remote(&format!(
        "./kmsctl pkcs11 --config {} --key alias/signer",
        config.display()
    ))?;
    let kms = cluster.kms(&cluster.nodes()[0])?;

    compare("gRPC", host, settings, async || {
        let (kms, key) = (kms.clone(), key.to_owned());
        closed_loop(1, settings.load, move |_, _| {
            let (mut kms, key) = (kms.clone(), key.clone());
            async move {
                let digest = Presented {
                    message_type: "DIGEST",
                    bytes: DIGEST.to_vec(),
                };
                let signature = sign(&mut kms, &key, "ECDSA_SHA_256", &digest).await;
                signature.map(drop).map_err(|status| status.to_string())
            }
        })
        .await
    })
    .await
}

async fn over_https(
    cluster: &Cluster,
    host: &Host<'_>,
    key: &str,
    access_key: &AwsCredentials,
    settings: &Settings,
) -> anyhow::Result<[Figure; 2]> {
    host.configure_token("--key alias/signer")?;
    let port = cluster.port(&cluster.nodes()[0], Endpoint::Http);
    let target = Target::new(port, &cluster.client_ca(), b"http/1.1")?;
    let request = json!({
        "KeyId": key, "Message": STANDARD.encode(DIGEST), "MessageType": "DIGEST", "SigningAlgorithm": "ECDSA_SHA_256",
    });
    let call = Call::new(&target, HOME, access_key, "Sign", request.to_string());

    compare("HTTPS", host, settings, async || {
        let call = call.clone();
        let load = PlainLoad {
            port,
            requests: Box::new(move || Ok(call.sign()?.serialize())),
            failure_marker: None,
        };
        Ok(load.run_over(Some(target.clone()), 1, settings.load).await?.0)
    })
    .await
}

/// Alternates between one caller with a kept-alive connection and one program that signs through the host's
/// token.
async fn compare(
    protocol: &str,
    host: &Host<'_>,
    settings: &Settings,
    bare: impl AsyncFn() -> anyhow::Result<LoadResult>,
) -> anyhow::Result<[Figure; 2]> {
    let mut program = Program::start(host)?;
    program.expect("sign signer", "verified", "").await?;

    let mut rounds = Vec::new();
    for _ in 0..settings.repetitions {
        let bare_us = bare().await?.without_failures()?.median_us();
        let result = program
            .call(&format!("latency signer {}", settings.load.as_secs_f64()))
            .await?;
        let token_us: f64 = result
            .parse()
            .with_context(|| format!("the token has failed: {result}"))?;
        rounds.push([bare_us, token_us]);
    }
    program.finish().await?;

    let bare = Figure::plain(
        format!("Sign over {protocol}"),
        median_of(&rounds, |[bare, _]| *bare),
        "us",
    );
    let token = Figure::plain(
        format!("the token over {protocol}"),
        median_of(&rounds, |[_, token]| *token),
        "us",
    )
    .by("Sign", median_of(&rounds, |[bare, token]| token / bare))
    .ratio_must_be(Threshold::AtMost(1.5));
    Ok([bare, token])
}

/// Alternates between three instances of nginx, which differ only in where their key is.
async fn handshakes(host: &mut Host<'_>, program: &Path, settings: &Settings) -> anyhow::Result<[Figure; 3]> {
    let ports = PortBlock::take()?;
    let [local_port, softhsm_port, token_port] = [0, 1, 2].map(|offset| ports.base() + offset);
    host.create_certificate("signer").await?;
    host.run(CREATE_LOCAL_KEY).await?;

    let server = Nginx::server(host, token_port, "signer", "signer.pem")?;
    let _with_token = Nginx::start(host, program, "token", &server).await?;
    let server = Nginx::server(host, local_port, "local", "local.pem")?
        .replace("engine:pkcs11:pkcs11:token=concord;object=local", "local.key");
    let _with_file = Nginx::start(host, program, "local", &server).await?;
    host.environment = vec![
        (
            "PKCS11_MODULE_PATH",
            softhsm_module().context("softhsm2 is not installed")?.into(),
        ),
        ("SOFTHSM2_CONF", host.path("softhsm2.conf").into()),
    ];
    let server = Nginx::server(host, softhsm_port, "local;pin-value=1234", "local.pem")?
        .replace("token=concord", "token=softhsm");
    let _with_softhsm = Nginx::start(host, program, "softhsm", &server).await?;

    let rate = async |port, certificate| {
        let client = TlsClient::new(port, &host.path(certificate))?;
        client.reach_all_workers().await?;
        let load = closed_loop(CLIENTS, settings.load, move |_, _| {
            let client = client.clone();
            async move {
                client
                    .handshake()
                    .await
                    .map(drop)
                    .map_err(|error| format!("{error:#}"))
            }
        });
        anyhow::Ok(load.await?.without_failures()?.per_second())
    };
    let mut rounds = Vec::new();
    for _ in 0..settings.repetitions {
        rounds.push([
            rate(local_port, "local.pem").await?,
            rate(softhsm_port, "local.pem").await?,
            rate(token_port, "signer.pem").await?,
        ]);
    }

    Ok(
        [(0, "a local key"), (1, "SoftHSM"), (2, "the token")].map(|(index, key)| {
            Figure::plain(
                format!("nginx: handshakes with {key}"),
                median_of(&rounds, |rates| rates[index]),
                "1/s",
            )
            .by("a local key", median_of(&rounds, |rates| rates[index] / rates[0]))
        }),
    )
}

/// Sends `signal` to the key's site, and returns the time until a handshake has succeeded at each worker.
async fn outage(p11_kit: P11Kit, program: &Path, signal: Signal) -> anyhow::Result<Duration> {
    let cluster = start_protected_sites("bench-pkcs11-outage").await?;
    let host = Host::with_user(&cluster, p11_kit).await?;
    host.create_key("signer", "ECC_NIST_P256").await?;
    host.create_certificate("signer").await?;
    host.until_partner_signs("signer").await?;

    let ports = PortBlock::take()?;
    let server = Nginx::server(&host, ports.base(), "signer", "signer.pem")?;
    let nginx = Nginx::start(&host, program, "nginx", &server).await?;
    let client = TlsClient::new(ports.base(), &host.path("signer.pem"))?;
    client.reach_all_workers().await?;

    // Each worker notices the outage independently. With many clients, as in production, they do so at the
    // same time.
    let began = Instant::now();
    cluster.node(&cluster.nodes_of(HOME)[0]).signal(signal)?;
    let clients =
        (0..CLIENTS).map(|_| until("the handshakes to resume", SETTLED, || client.reach_all_workers()));
    futures_util::future::try_join_all(clients).await?;
    let pause = began.elapsed();

    drop(nginx);
    host.passed();
    cluster.passed();
    Ok(pause)
}

fn median_of<const N: usize>(rounds: &[[f64; N]], value: impl Fn(&[f64; N]) -> f64) -> f64 {
    median(&rounds.iter().map(value).collect::<Vec<_>>())
}
