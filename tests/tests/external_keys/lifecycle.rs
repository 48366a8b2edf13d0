//! An external key store in everyday use on three nodes: all operations, mutual TLS, kept connections, a new
//! credential, and an outage as operators see it.

use super::calls::{Caller, INVALID_STATE, PLAINTEXT, fails, succeeds};
use super::{REGION, configure};
use anyhow::{Context, ensure};
use kms_harness::calls::{SETTLED, create_key};
use kms_harness::cluster::Cluster;
use kms_harness::metrics::metrics;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_harness::xks_proxy::{ACCESS_KEY_ID, CERTIFICATE_LIFETIME, Fault, PATH, SECRET, TestProxy};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

const NEW_ACCESS_KEY_ID: &str = "SECONDACCESSKEY234567";
const NEW_SECRET: &str = "second/secret+of/the/test/proxy/0123456789abcdefghijklmnopqrstu=";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn external_key_works_on_every_node_and_outages_show() -> anyhow::Result<()> {
    let cluster = TestCluster::make("xks_lifecycle", &[REGION], 3, |_| ()).await?;
    let proxy = TestProxy::start(cluster.folder(), "xks.test").await?;
    let (files, nodes) = (proxy.client_files(), cluster.nodes());
    // 127.1 is 127.0.0.1 in a form that only the resolver accepts, so the nodes look it up like a host name.
    let entry = proxy
        .configuration()
        .replace("127.0.0.1:", "127.1:")
        .replace(&format!("{:?}", proxy.ca()), "\"xks-ca.pem\"");
    for node in &nodes {
        configure(
            &cluster,
            node,
            &format!(
                "{entry}certificate = {:?}\nkey = {:?}\n",
                files.certificate, files.key
            ),
        )?;
    }
    missing_ca_file_is_reported(&cluster, &nodes[0])?;
    for node in &nodes {
        std::fs::copy(proxy.ca(), cluster.node(node).folder.join("xks-ca.pem"))?;
    }
    cluster.bring_up().await?;
    let callers = nodes
        .iter()
        .map(|node| Caller::new(&cluster, node))
        .collect::<anyhow::Result<Vec<_>>>()?;

    proxy.set_fault(Fault::RequireClientCertificate);
    let (store, key) = callers[0].connected_key(&proxy.uri(), PATH).await?;
    let ciphertext = callers[0].round_trip(&key).await?;
    every_node_decrypts(&callers, &ciphertext).await?;
    every_operation_works(&callers[1], &proxy, &key).await?;
    requests_describe_the_call(&proxy, &key).await?;
    connections_are_kept(&callers[1], &proxy, &key).await?;

    let incorrect = "XksProxyIncorrectAuthenticationCredentialException";
    fails(incorrect, "", || {
        callers[0].set_credential(&store, ACCESS_KEY_ID, NEW_SECRET)
    })
    .await?;
    proxy.add_credential(NEW_ACCESS_KEY_ID, NEW_SECRET);
    succeeds(|| callers[0].set_credential(&store, NEW_ACCESS_KEY_ID, NEW_SECRET)).await?;
    proxy.remove_credential(ACCESS_KEY_ID);
    every_node_decrypts(&callers, &ciphertext).await?;

    outage_is_reported(&cluster, &proxy, &store, &ciphertext).await?;
    changed_ca_file_is_reloaded(&cluster, &proxy, &ciphertext).await?;
    for node in &nodes {
        let log = std::fs::read_to_string(cluster.node(node).log())?;
        assert!(
            !log.contains(SECRET) && !log.contains(NEW_SECRET),
            "{node} logged a secret"
        );
    }
    cluster.passed();
    Ok(())
}

fn missing_ca_file_is_reported(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    let mut check = Command::new(&cluster.binaries().kmsd);
    let output = check
        .args(["check-config", "--files", "--config"])
        .arg(cluster.node(node).config())
        .output()?;
    let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(
        !output.status.success() && printed.contains("xks_endpoints: https://xks.test"),
        "{printed}"
    );
    ensure!(printed.contains("xks-ca.pem"), "{printed}");
    Ok(())
}

async fn every_node_decrypts(callers: &[Caller], ciphertext: &[u8]) -> anyhow::Result<()> {
    for caller in callers {
        assert_eq!(succeeds(|| caller.decrypt(ciphertext)).await?, PLAINTEXT);
    }
    Ok(())
}

async fn every_operation_works(caller: &Caller, proxy: &TestProxy, key: &str) -> anyhow::Result<()> {
    for (fault, overhead_bytes) in [(Fault::LongIv, 248), (Fault::None, 264)] {
        proxy.set_fault(fault);
        for plaintext in [vec![1], vec![2; 4_096]] {
            let ciphertext = succeeds(|| caller.encrypt(key, &plaintext)).await?;
            assert_eq!(ciphertext.len(), plaintext.len() + overhead_bytes);
            assert_eq!(succeeds(|| caller.decrypt(&ciphertext)).await?, plaintext);
        }
    }
    let data_key = succeeds(|| caller.data_key(key)).await?;
    let ordinary_key = create_key(&mut caller.kms(), false).await?;
    let moved_out = succeeds(|| caller.re_encrypt(&data_key.ciphertext_blob, &ordinary_key)).await?;
    let moved_in = succeeds(|| caller.re_encrypt(&moved_out, key)).await?;
    assert_eq!(succeeds(|| caller.decrypt(&moved_in)).await?, data_key.plaintext);
    Ok(())
}

async fn requests_describe_the_call(proxy: &TestProxy, key: &str) -> anyhow::Result<()> {
    for (path, operation) in [
        ("health", "CreateCustomKeyStore"),
        ("health", "ConnectCustomKeyStore"),
        ("health", "KmsHealthCheck"),
        ("keys/key-1/metadata", "CreateKey"),
        ("keys/key-1/encrypt", "GenerateDataKey"),
        ("keys/key-1/decrypt", "ReEncrypt"),
    ] {
        let request = until(operation, SETTLED, || async {
            let mut sent = proxy
                .requests()
                .into_iter()
                .filter(|request| request.path == format!("{PATH}/{path}"));
            sent.find(|request| request.body["requestMetadata"]["kmsOperation"] == operation)
                .context("not sent")
        });
        let request = request.await?;
        let metadata = &request.body["requestMetadata"];
        if path.ends_with("crypt") {
            assert_eq!(metadata["kmsKeyArn"], key);
            assert!(
                metadata["awsPrincipalArn"]
                    .as_str()
                    .is_some_and(|arn| arn.starts_with("arn:aws:iam::")),
                "{metadata}"
            );
        }
    }
    Ok(())
}

async fn connections_are_kept(caller: &Caller, proxy: &TestProxy, key: &str) -> anyhow::Result<()> {
    until("ten calls to need no new connection", SETTLED, || async {
        let before = proxy.connections();
        for _ in 0..10 {
            caller.encrypt(key, PLAINTEXT).await?;
        }
        ensure!(proxy.connections() == before, "the node opened a connection");
        Ok(())
    })
    .await?;
    proxy.set_fault(Fault::CloseKept);
    for _ in 0..3 {
        caller
            .round_trip(key)
            .await
            .context("a kept connection that closes must be replaced")?;
    }
    proxy.set_fault(Fault::None);
    Ok(())
}

/// Returns the value of a key store's gauge on a node.
fn gauge(cluster: &Cluster, node: &NodeName, name: &str, store: &str) -> anyhow::Result<f64> {
    let (metrics, series) = (metrics(cluster, node)?, format!("{name}{{store=\"{store}\"}} "));
    let value = metrics.lines().find_map(|line| line.strip_prefix(&series));
    Ok(value.with_context(|| format!("no series {series}"))?.parse()?)
}

async fn outage_is_reported(
    cluster: &Cluster,
    proxy: &TestProxy,
    store: &str,
    ciphertext: &[u8],
) -> anyhow::Result<()> {
    let node = &cluster.nodes()[2];
    let caller = Caller::new(cluster, node)?;
    let shows = |unavailable: u32, words: &'static str| {
        until(
            "the node to report the proxy's state",
            SETTLED,
            move || async move {
                ensure!(
                    metrics(cluster, node)?
                        .contains(&format!("\nkms_key_stores_unavailable {unavailable}\n"))
                );
                let mut kmsctl = Command::new(&cluster.binaries().kmsctl);
                let output = kmsctl
                    .arg("--config")
                    .arg(cluster.kmsctl_config())
                    .args(["key-stores", "status"])
                    .output()?;
                let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
                ensure!(printed.contains(words), "{printed}");
                Ok(())
            },
        )
    };
    shows(0, "Test proxy 1.0").await?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    for (name, expected) in [
        (
            "kms_xks_certificate_expires_timestamp_seconds",
            now + CERTIFICATE_LIFETIME,
        ),
        ("kms_xks_credential_set_timestamp_seconds", now),
    ] {
        let value = gauge(cluster, node, name, store)?;
        ensure!(
            (value - expected.as_secs_f64()).abs() < 3_600.0,
            "{name} is {value}"
        );
    }

    proxy.stop().await;
    fails(INVALID_STATE, "cannot communicate", || caller.decrypt(ciphertext)).await?;
    shows(1, "Connection refused").await?;
    assert_eq!(caller.describe_store(store).await?.connection_state, "CONNECTED");
    proxy.resume().await?;
    assert_eq!(succeeds(|| caller.decrypt(ciphertext)).await?, PLAINTEXT);
    shows(0, "Test proxy 1.0").await
}

/// The proxy changes to a certificate of another CA, which the operator then installs without a restart.
async fn changed_ca_file_is_reloaded(
    cluster: &Cluster,
    proxy: &TestProxy,
    ciphertext: &[u8],
) -> anyhow::Result<()> {
    let node = &cluster.nodes()[0];
    let caller = Caller::new(cluster, node)?;
    proxy.set_fault(Fault::UnknownCa);
    fails(INVALID_STATE, "TLS connection", || caller.decrypt(ciphertext)).await?;
    std::fs::copy(
        proxy.ca().with_file_name("other-ca.pem"),
        cluster.node(node).folder.join("xks-ca.pem"),
    )?;
    let plaintext = until("the new CA to be trusted", SETTLED, || async {
        Ok(caller.decrypt(ciphertext).await?)
    });
    assert_eq!(plaintext.await?, PLAINTEXT);
    Ok(())
}
