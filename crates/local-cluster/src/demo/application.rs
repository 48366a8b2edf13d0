//! The demo's application, which signs every call for one region and names that region's key ARN.
//!
//! The demo must run without HAProxy, so it chooses the node itself, and moves to the next when one fails.

use super::{MESSAGE, SETTLED_WITHIN};
use crate::cluster::{ACCOUNT, Cluster, Endpoint};
use crate::files::read_text;
use crate::names::NodeName;
use anyhow::Context;
use kms_client::{EncryptionContext, KmsClient, KmsSettings};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

const MESSAGE_INTERVAL: Duration = Duration::from_millis(50);
/// How many further messages a report waits for.
const MESSAGES_PER_REPORT: u64 = 10;

/// Whether the nodes of `region` are configured to stand in. Those of an earlier release's cluster are not.
pub(super) fn has_stand_in(cluster: &Cluster, region: &str) -> anyhow::Result<bool> {
    let node = cluster
        .nodes_of(region)
        .into_iter()
        .next()
        .context("the region has no node")?;
    Ok(read_text(&cluster.node(&node).config())?.contains("[stand_in]"))
}

#[derive(Clone, Default)]
struct Progress {
    messages: u64,
    /// The index of the node that gets the next call.
    node: usize,
    /// The last error, once a message has failed on every node.
    failure: Option<String>,
}

/// Encrypts and decrypts messages in the background until it is dropped.
pub(super) struct Application {
    nodes: Vec<NodeName>,
    progress: watch::Sender<Progress>,
    task: JoinHandle<()>,
}

impl Application {
    pub(super) fn start(cluster: &Cluster, region: &str, stand_in: &str, key: &str) -> anyhow::Result<Self> {
        let nodes = [cluster.nodes_of(region), cluster.nodes_of(stand_in)].concat();
        let mut clients = Vec::new();
        for node in &nodes {
            clients.push(KmsClient::new(KmsSettings {
                key_id: format!("arn:aws:kms:{region}:{ACCOUNT}:key/{key}"),
                region: region.to_owned(),
                credentials_file: cluster.aws_credentials(),
                profile: Some(format!("concord-{region}")),
                endpoint: Some(cluster.address(node, Endpoint::Http)),
                ca: cluster.plan().http_tls.then(|| cluster.client_ca()),
            })?);
        }
        let progress = watch::Sender::default();
        let task = tokio::spawn(send_messages(clients, progress.clone()));
        Ok(Self {
            nodes,
            progress,
            task,
        })
    }

    /// Sends further calls to the application's own region.
    pub(super) fn switch_back(&self) {
        self.progress.send_modify(|progress| progress.node = 0);
    }

    /// Waits for further messages and describes the progress. Fails if any message has failed.
    pub(super) async fn report(&self) -> anyhow::Result<String> {
        let mut updates = self.progress.subscribe();
        let goal = updates.borrow().messages + MESSAGES_PER_REPORT;
        let reached = updates.wait_for(|progress| progress.messages >= goal || progress.failure.is_some());
        let progress = timeout(SETTLED_WITHIN, reached)
            .await
            .context("the application is stuck")??
            .clone();
        if let Some(failure) = progress.failure {
            anyhow::bail!("no node served the application: {failure}");
        }
        Ok(format!(
            "Application: {} messages, none failed. Now served by {}.",
            progress.messages, self.nodes[progress.node]
        ))
    }
}

impl Drop for Application {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn send_messages(clients: Vec<KmsClient>, progress: watch::Sender<Progress>) {
    let mut attempts = 0;
    loop {
        let node = progress.borrow().node;
        attempts += 1;
        match round_trip(&clients[node]).await {
            Ok(()) => {
                attempts = 0;
                progress.send_modify(|progress| progress.messages += 1);
                sleep(MESSAGE_INTERVAL).await;
            }
            Err(_) if attempts < clients.len() => {
                progress.send_modify(|progress| progress.node = (node + 1) % clients.len());
            }
            Err(error) => {
                progress.send_modify(|progress| progress.failure = Some(error.to_string()));
                return;
            }
        }
    }
}

async fn round_trip(client: &KmsClient) -> anyhow::Result<()> {
    let ciphertext = client
        .encrypt(EncryptionContext::new(), MESSAGE.as_bytes())
        .await?;
    let plaintext = client.decrypt(EncryptionContext::new(), &ciphertext).await?;
    anyhow::ensure!(
        *plaintext == MESSAGE.as_bytes(),
        "Decrypt returned another message"
    );
    Ok(())
}
