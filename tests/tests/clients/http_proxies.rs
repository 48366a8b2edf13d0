//! Signed calls through reverse proxies in HTTP mode. The signature covers `Host`, so a proxy must keep it.

use anyhow::Context;
use aws_sdk_kms::Client;
use aws_sdk_kms::error::ProvideErrorMetadata;
use aws_sdk_kms::primitives::Blob;
use kms_harness::aws_sdk::client_at;
use kms_harness::calls::SETTLED;
use kms_harness::cluster::{ACCOUNT, Endpoint};
use kms_harness::ports::PortBlock;
use kms_harness::programs;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use std::fs::{self, File};
use std::path::Path;

const PAGE: &str = include_str!("../../../docs/operations/load-balancer.md");
const REGION: &str = "us-east-1";

struct Proxy {
    name: &'static str,
    /// The environment variable that names the program, or the folder that contains it.
    variable: &'static str,
    arguments: &'static str,
    /// The name of the configuration file in the working folder.
    file: &'static str,
    /// The configuration, with the placeholders `PORT`, `NODE` and `SETTING`.
    configuration: &'static str,
    /// The setting that keeps `Host`. The manual must show it.
    keeping: &'static str,
    /// Settings that change `Host`.
    rewriting: &'static [&'static str],
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn nginx_passes_signed_calls_only_if_it_keeps_host() -> anyhow::Result<()> {
    check(&Proxy {
        name: "nginx",
        variable: "CONCORD_NGINX",
        arguments: "-e stderr -p . -c proxy.conf",
        file: "proxy.conf",
        configuration: "daemon off; master_process off; pid nginx.pid;
            events {}
            http {
                access_log off;
                client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi;
                uwsgi_temp_path uwsgi; scgi_temp_path scgi;
                server {
                    listen 127.0.0.1:PORT;
                    location / { proxy_pass http://NODE; SETTING }
                }
            }",
        keeping: "proxy_set_header Host $http_host;",
        // The default sends the node's address, and `$host` lacks the port.
        rewriting: &["", "proxy_set_header Host $host;"],
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn haproxy_passes_signed_calls_only_if_it_keeps_host() -> anyhow::Result<()> {
    check(&Proxy {
        name: "haproxy",
        variable: "CONCORD_HAPROXY",
        arguments: "-db -f proxy.conf",
        file: "proxy.conf",
        configuration: "listen kms
            mode http
            maxconn 100
            timeout connect 60s
            timeout client 60s
            timeout server 60s
            bind 127.0.0.1:PORT
            server node NODE
            SETTING\n",
        keeping: "",
        rewriting: &["http-request set-header Host NODE"],
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn traefik_passes_signed_calls_only_if_it_keeps_host() -> anyhow::Result<()> {
    check(&Proxy {
        name: "traefik",
        variable: "CONCORD_TRAEFIK",
        arguments: "--configFile=proxy.toml",
        file: "proxy.toml",
        // One file holds both the static and the dynamic configuration.
        configuration: "global = { checkNewVersion = false, sendAnonymousUsage = false }
            entryPoints.kms.address = '127.0.0.1:PORT'
            providers.file.filename = 'proxy.toml'
            [http.routers.kms]
            rule = 'PathPrefix(`/`)'
            service = 'kms'
            [http.services.kms.loadBalancer]
            servers = [{ url = 'http://NODE' }]
            SETTING",
        keeping: "",
        rewriting: &["passHostHeader = false"],
    })
    .await
}

async fn check(proxy: &Proxy) -> anyhow::Result<()> {
    let Some(installed) = std::env::var_os(proxy.variable) else {
        let reason = format!("{} is not set", proxy.variable);
        skipped(&format!("signed calls through {}", proxy.name), &reason);
        return Ok(());
    };
    let program = match Path::new(&installed) {
        folder if folder.is_dir() => folder.join(proxy.name),
        program => program.to_owned(),
    };
    assert!(PAGE.contains(proxy.keeping), "{}", proxy.keeping);
    let cluster = TestCluster::start(proxy.name, &[REGION], 1).await?;
    let credentials = cluster.create_administrator(ACCOUNT).await?;
    let node = format!("127.0.0.1:{}", cluster.port(&cluster.nodes()[0], Endpoint::Http));
    let ports = PortBlock::take()?;

    for (port, setting) in (ports.base()..).zip([&[proxy.keeping], proxy.rewriting].concat()) {
        let folder = cluster.folder().join(format!("proxy-{port}"));
        fs::create_dir(&folder)?;
        let configuration = proxy
            .configuration
            .replace("SETTING", setting)
            .replace("NODE", &node)
            .replace("PORT", &port.to_string());
        fs::write(folder.join(proxy.file), configuration)?;
        let log = File::create(folder.join("log"))?;
        let mut process = programs::command(&program)
            .args(proxy.arguments.split(' '))
            .current_dir(&folder)
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        let kms = client_at(format!("http://127.0.0.1:{port}"), REGION, &credentials);
        if setting == proxy.keeping {
            Box::pin(assert_serves(&kms)).await?;
        } else {
            Box::pin(assert_rejects_signature(&kms)).await?;
        }
        process.kill().await?;
    }
    cluster.passed();
    Ok(())
}

async fn assert_serves(kms: &Client) -> anyhow::Result<()> {
    let created = until("the proxy to pass a call", SETTLED, || async {
        Ok(kms.create_key().send().await?)
    })
    .await?;
    let key = created.key_metadata().context("no metadata")?.key_id();
    let plaintext = Blob::new("a secret");
    let encrypted = kms
        .encrypt()
        .key_id(key)
        .plaintext(plaintext.clone())
        .send()
        .await?;
    let decrypt = kms.decrypt().set_ciphertext_blob(encrypted.ciphertext_blob);
    assert_eq!(decrypt.send().await?.plaintext, Some(plaintext));
    Ok(())
}

async fn assert_rejects_signature(kms: &Client) -> anyhow::Result<()> {
    // A proxy that is still starting refuses the connection, or returns an error without a code.
    let refusal = until("a response from the node", SETTLED, || async {
        match kms.list_keys().send().await {
            Err(error) if error.code().is_none() => Err(error.into()),
            response => Ok(response.err()),
        }
    })
    .await?
    .context("the node accepted a changed Host")?;
    assert_eq!(refusal.code(), Some("InvalidSignatureException"), "{refusal:?}");
    let message = refusal.message().unwrap_or_default();
    assert!(message.contains("does not match the signature"), "{message}");
    Ok(())
}
