//! `kmsctl kubernetes-plugin` with a real kube-apiserver and etcd, as in docs/guides/kubernetes.md.

mod direct;

use anyhow::{Context, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kms_harness::calls::{SETTLED, iam, kmsctl_json};
use kms_harness::cluster::Cluster;
use kms_harness::guide::{self, CREATE_USER, Guide, REGIONS, contains, key_id, start_partners};
use kms_harness::kubernetes::{self, ApiServer};
use kms_harness::wait::until;
use serde_json::json;
use std::time::Duration;

const TOPIC: &str = "Kubernetes Secrets";
const PAGE: &str = include_str!("../../../docs/guides/kubernetes.md");
const REWRITE: &str = "## 5. Encrypt the existing Secrets";
const PASSWORD: &str = "correct-horse";

/// The API server reuses a good health check for 20 seconds, and the plugin for 10 more.
const NOTICED_WITHIN: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_secs(2);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn secrets_survive_restart_rotation_and_region_loss() -> anyhow::Result<()> {
    if !(guide::is_installed_or_skip(TOPIC, &[]) && kubernetes::is_installed_or_skip(TOPIC)) {
        return Ok(());
    }
    let home = REGIONS[0];
    let cluster = start_partners("secrets").await?;
    let mut guide = Guide::new(&cluster, PAGE).await?;
    guide.administer(CREATE_USER).await?;
    let key = key_id(&cluster, home, "alias/kubernetes")?;
    until("the user to replicate", SETTLED, || {
        guide.run("## 2. Check the endpoints")
    })
    .await?;
    let unit = guide.block("## 3. Start the plugin", "ini")?.replace("\\\n", " ");
    let command = unit.lines().find_map(|line| line.strip_prefix("ExecStart="));
    let mut plugin = guide.start(command.context("the unit has no ExecStart")?, "plugin.log")?;

    // A Secret from before encryption was configured is stored in plaintext until it is rewritten.
    let mut server = ApiServer::start(&cluster.folder().join("kubernetes"), &[]).await?;
    guide.environment = vec![
        ("KUBECONFIG", server.kubeconfig().into()),
        ("ETCDCTL_ENDPOINTS", server.etcd_url().into()),
    ];
    create_secret(&server, "earlier").await?;
    assert!(contains(&stored(&server, "earlier").await?, PASSWORD));
    guide.save("## 4. Configure the API server", "yaml", "encryption.yaml")?;
    let configuration = guide.path("encryption.yaml").display().to_string();
    let arguments = ["--encryption-provider-config", &configuration];
    server.restart(&arguments).await?;
    guide.run(REWRITE).await?;
    guide.run("## 6. Verify").await?;
    let first = current_key_id(&cluster, home, &key)?;
    for name in ["earlier", "trial"] {
        check_encrypted(&server, name, &first).await?;
    }

    server.restart(&arguments).await?;
    check_readable(&server, &["earlier", "trial"]).await?;

    // The running API server notices the rotation. `trial` keeps the first material.
    guide.administer("## Rotate the key").await?;
    let second = until("the rotation to complete", SETTLED, || async {
        let current = current_key_id(&cluster, home, &key)?;
        ensure!(current != first, "the material is unchanged");
        Ok(current)
    })
    .await?;
    until(
        "the API server to use the new material",
        NOTICED_WITHIN,
        || async {
            tokio::time::sleep(POLL).await;
            health(&server).await?;
            let change = format!("write={}", rand::random::<u32>());
            server
                .kubectl(&["annotate", "secret", "earlier", "--overwrite", &change])
                .await?;
            check_encrypted(&server, "earlier", &second).await
        },
    )
    .await?;
    check_encrypted(&server, "trial", &first).await?;
    check_readable(&server, &["earlier", "trial"]).await?;
    guide.assert_policy_is_exact(home, "kubernetes", "alias/kubernetes")?;

    // The partner decrypts the seeds of both materials, and the switch does not change the `key_id`.
    cluster.kill_all(&cluster.nodes_of(home))?;
    server.restart(&arguments).await?;
    create_secret(&server, "later").await?;
    check_readable(&server, &["earlier", "trial", "later"]).await?;
    check_encrypted(&server, "later", &second).await?;

    cluster.start_all()?;
    cluster.region_ready(home).await?;
    allow(&cluster, &key, &["kms:Encrypt"])?;
    until("the plugin to report the denial", NOTICED_WITHIN, || async {
        tokio::time::sleep(POLL).await;
        let reason = health(&server).await.err().context("it is healthy")?.to_string();
        ensure!(
            reason.contains("AccessDeniedException") && reason.contains("kms:Decrypt"),
            "{reason}"
        );
        Ok(())
    })
    .await?;
    allow(&cluster, &key, &["kms:Encrypt", "kms:Decrypt"])?;
    until("the plugin to recover", NOTICED_WITHIN, || async {
        tokio::time::sleep(POLL).await;
        health(&server).await
    })
    .await?;

    drop(server);
    plugin.kill().await?;
    cluster.passed();
    Ok(())
}

/// Replaces the policy of the user `kubernetes`.
fn allow(cluster: &Cluster, key: &str, actions: &[&str]) -> anyhow::Result<()> {
    let statement =
        json!({"Effect": "Allow", "Action": actions, "Resource": format!("arn:aws:kms:*:*:key/{key}")});
    let document = format!(
        "PolicyDocument={}",
        json!({"Version": "2012-10-17", "Statement": [statement]})
    );
    let call = [
        "PutUserPolicy",
        "UserName=kubernetes",
        "PolicyName=one-key",
        &document,
    ];
    iam(cluster, REGIONS[0], &call).map(drop)
}

/// Returns the `key_id` that the plugin should report, from the key's description.
fn current_key_id(cluster: &Cluster, region: &str, key: &str) -> anyhow::Result<String> {
    let described = kmsctl_json(cluster, region, &["keys", "describe", key])?;
    let material = described["KeyMetadata"]["CurrentKeyMaterialId"].as_str();
    Ok(format!("{key}/{}", material.context("the key has no material")?))
}

async fn health(server: &ApiServer) -> anyhow::Result<String> {
    server.kubectl(&["get", "--raw", "/readyz/kms-providers"]).await
}

async fn create_secret(server: &ApiServer, name: &str) -> anyhow::Result<String> {
    let literal = format!("password={PASSWORD}");
    server
        .kubectl(&["create", "secret", "generic", name, "--from-literal", &literal])
        .await
}

async fn stored(server: &ApiServer, name: &str) -> anyhow::Result<Vec<u8>> {
    server
        .stored_value(&format!("/registry/secrets/default/{name}"))
        .await
}

async fn check_encrypted(server: &ApiServer, name: &str, key_id: &str) -> anyhow::Result<()> {
    let value = stored(server, name).await?;
    ensure!(
        value.starts_with(b"k8s:enc:kms:v2:concord:")
            && contains(&value, key_id)
            && !contains(&value, PASSWORD),
        "{name} is not encrypted with {key_id}: {}",
        value.escape_ascii()
    );
    Ok(())
}

async fn check_readable(server: &ApiServer, names: &[&str]) -> anyhow::Result<()> {
    let get = ["get", "secrets", "--output", "jsonpath={.items[*].data.password}"];
    let passwords = server.kubectl(&[&get, names].concat()).await?;
    ensure!(
        passwords == vec![STANDARD.encode(PASSWORD); names.len()].join(" "),
        "{passwords}"
    );
    Ok(())
}
