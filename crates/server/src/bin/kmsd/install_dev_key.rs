//! `kmsd install-dev-key`, the hidden command with which `kmsd dev` installs a fixed access key.
//!
//! It opens the data folder of a stopped single-node region and proposes an ordinary `CreateAccessKey`
//! command. Doing this offline means that a serving node has no code path that accepts a chosen secret. The
//! change bypasses the audit trail, so production configurations are refused.

use anyhow::Context;
use clap::Args;
use kms_crypto::SecretBytes;
use kms_crypto::access_key::AccessKeyContext;
use kms_domain::model::command::CreateAccessKey;
use kms_domain::model::identity::AccessKeyStatus;
use kms_domain::model::key::WrappedMaterial;
use kms_domain::model::rows::ACCESS_KEY_ROW_FORMAT;
use kms_domain::vocabulary::{AccessKeyId, Principal};
use kms_domain::{Command, Proposal, State};
use kms_keyring::Keyring;
use kms_keyring::seal::offline;
use kms_platform::clock::Clock;
use kms_platform::config::{Config, Mode};
use kms_platform::{feature_level, memory};
use kms_raft::{Dial, DialError, Node, NodeId, NodeOptions, RaftSettings};
use kms_storage::{DataFolder, FolderOwner, ImageOptions, LogOptions, SnapshotOptions};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The time for the node to elect itself and commit the command.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The secret is read from standard input.
#[derive(Args)]
pub(crate) struct InstallDevKey {
    /// The configuration file of the stopped node
    #[arg(long)]
    config: PathBuf,
    /// The id of the access key
    #[arg(long)]
    access_key_id: AccessKeyId,
    /// The ARN of the user who owns the access key
    #[arg(long)]
    principal: Principal,
}

impl InstallDevKey {
    pub(crate) fn run(&self) -> anyhow::Result<()> {
        let config = crate::load(&self.config)?;
        anyhow::ensure!(
            config.mode == Mode::Development,
            "fixed access keys need mode = \"development\""
        );
        memory::protect(config.mode, config.memory)?;

        let secret = std::io::read_to_string(std::io::stdin())?;
        kms_local_cluster::dev::FixedAccessKey::new(self.access_key_id.as_str(), &secret)?;
        let secret = SecretBytes::copy_of(secret.as_bytes());

        let opened = offline::open_automatic(&config)?;
        if opened.keys.is_empty()
            && let Some(failure) = opened.failures.first()
        {
            anyhow::bail!("{failure}");
        }
        let keyring = offline::keyring_of(opened.keys)?;

        crate::runtime()?.block_on(async {
            let clock = Clock::new(&config.data_dir);
            let started = Node::start(node_options(&config, &keyring, clock.clone())?).await?;
            // Effects only wake background tasks. The outbox is durable, and is shipped after the next start.
            let mut effects = started.effects;
            tokio::spawn(async move { while effects.recv().await.is_some() {} });

            let result = self.install(&started.node, &keyring, &clock, &secret).await;
            started.node.shutdown().await;
            result
        })
    }

    async fn install(
        &self,
        node: &Node,
        keyring: &Keyring,
        clock: &Clock,
        secret: &SecretBytes,
    ) -> anyhow::Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        let view = loop {
            match node.read(deadline).await {
                Err(_) if Instant::now() < deadline => tokio::time::sleep(Duration::from_millis(50)).await,
                result => break result?,
            }
        };
        let state = &view.state;
        if let Some(existing) = state.access_key(&self.access_key_id) {
            anyhow::ensure!(
                existing.status == AccessKeyStatus::Active
                    && keyring.unwrap_access_key_secret(state, existing)?.expose() == secret.expose(),
                "the folder already has this id with another secret, or it was disabled or deleted. Choose another \
                 --access-key-id, or an empty --folder"
            );
            return Ok(());
        }
        let command = CreateAccessKey {
            id: self.access_key_id,
            principal: self.principal.clone(),
            secret: self.wrap(keyring, state, secret)?,
            user: None,
            creator: None,
        };
        let proposal = Proposal::internal(clock.now(), Command::CreateAccessKey(Box::new(command)));
        node.propose(&proposal, deadline).await?.reply?;
        Ok(())
    }

    fn wrap(
        &self,
        keyring: &Keyring,
        state: &State,
        secret: &SecretBytes,
    ) -> anyhow::Result<WrappedMaterial> {
        let region = state.region().context("the region is not bootstrapped")?;
        let wrapping_key = keyring.wrapping_key(state, region.wrapping_key)?;
        let place = AccessKeyContext {
            cluster: &region.cluster,
            region: &region.name,
            account: self.principal.account(),
            id: self.access_key_id,
            row_format: ACCESS_KEY_ROW_FORMAT,
        };
        let bytes = keyring.with_rng(|rng| wrapping_key.wrap_access_key_secret(&place, secret, rng))?;
        Ok(WrappedMaterial {
            wrapping_key: region.wrapping_key,
            bytes: bytes.into(),
        })
    }
}

fn node_options(config: &Config, keyring: &Keyring, clock: Clock) -> anyhow::Result<NodeOptions> {
    let owner = FolderOwner {
        cluster: config.cluster.clone(),
        region: config.region.to_string(),
        node_id: config.node_id,
    };
    Ok(NodeOptions {
        disk: Arc::new(DataFolder::open_or_format(
            &config.data_dir,
            &owner,
            keyring,
            LogOptions::default(),
        )?),
        other_disks: Vec::new(),
        dial: Arc::new(NoPeers),
        settings: RaftSettings::default(),
        snapshots: SnapshotOptions::default(),
        image: ImageOptions::default(),
        root_key_id: keyring.root().id().0,
        clock: Arc::new(move || clock.reading()),
        recorder: Arc::new(kms_raft::DiscardEvents),
        feature_level: feature_level::known(&config.data_dir),
        advertise: config.replication.advertise.clone(),
    })
}

/// A dialer for a Raft group that has no other members.
struct NoPeers;

impl Dial for NoPeers {
    fn channel(&self, node: NodeId, _: &str) -> Result<tonic::transport::Channel, DialError> {
        Err(DialError(format!("node {node} cannot be reached offline")))
    }
}
