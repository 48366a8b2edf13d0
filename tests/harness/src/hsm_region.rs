//! A region whose nodes share two SoftHSM tokens, and the calls that tests of key stores repeat.

use crate::calls::{CALL, SETTLED, any_kms};
use crate::client::{Kms, exception};
use crate::cluster::{ACCOUNT, Plan};
use crate::ledger::within;
use crate::names::NodeName;
use crate::softhsm::{CLUSTER_ID, HsmPair, PIN};
use crate::test_cluster::TestCluster;
use crate::wait::until;
use anyhow::{Context, ensure};
use kms_proto::admin::v1::KeyStoreHealth;
use kms_proto::kms::v1::{
    ConnectCustomKeyStoreRequest, CreateCustomKeyStoreRequest, CreateKeyRequest, CustomKeyStoresListEntry,
    DescribeCustomKeyStoresRequest, DisconnectCustomKeyStoreRequest, UpdateCustomKeyStoreRequest,
};
use std::fmt::Debug;
use std::fs;

pub const REGION: &str = "us-east-1";

/// One region with one HSM key store.
pub struct HsmRegion {
    // Field order matters: the nodes end before their tokens are removed.
    pub cluster: TestCluster,
    pub hsms: HsmPair,
    /// The key store's id. It is empty until [`Self::bring_up`] has returned.
    pub store: String,
}

impl HsmRegion {
    /// Starts a region whose key store is connected, with both HSMs in service on every node. Returns `None`
    /// after reporting a skip if SoftHSM is not installed.
    pub async fn start(test: &str, nodes: u64) -> anyhow::Result<Option<Self>> {
        let Some(mut region) = Self::make(test, nodes, |_| ()).await? else {
            return Ok(None);
        };
        region.bring_up(PIN).await?;
        region.connect().await?;
        Ok(Some(region))
    }

    /// Creates the tokens and the nodes' files, but starts nothing.
    pub async fn make(
        test: &str,
        nodes: u64,
        change: impl FnOnce(&mut Plan),
    ) -> anyhow::Result<Option<Self>> {
        let Some(hsms) = HsmPair::new() else {
            return Ok(None);
        };
        let region = Self {
            cluster: TestCluster::make(test, &[REGION], nodes, change).await?,
            hsms,
            store: String::new(),
        };
        region.append_config(&region.hsms.config_toml(&[ACCOUNT]))?;
        Ok(Some(region))
    }

    /// Adds text to the configuration of every node.
    pub fn append_config(&self, text: &str) -> anyhow::Result<()> {
        for node in self.cluster.nodes() {
            let path = self.cluster.node(&node).config();
            fs::write(&path, format!("{}\n{text}", fs::read_to_string(&path)?))?;
        }
        Ok(())
    }

    /// Sets `CONCORD_FAULT_PLANTED` for future starts of every node.
    pub fn plant_fault(&mut self, fault: &str) {
        for node in self.cluster.nodes() {
            crate::faults::set_variable(&mut self.cluster, &node, "PLANTED", fault).unwrap();
        }
    }

    /// Starts the nodes and creates the key store, which stays disconnected.
    pub async fn bring_up(&mut self, password: &str) -> anyhow::Result<()> {
        self.cluster.bring_up().await?;
        let request = CreateCustomKeyStoreRequest {
            custom_key_store_name: "vault".to_owned(),
            cloud_hsm_cluster_id: Some(CLUSTER_ID.to_owned()),
            trust_anchor_certificate: Some(self.hsms.trust_anchor()),
            key_store_password: Some(password.to_owned()),
            ..Default::default()
        };
        let created = self.kms()?.create_custom_key_store(within(request, CALL)).await?;
        self.store = created.into_inner().custom_key_store_id;
        Ok(())
    }

    /// Returns a client of the first running node.
    pub fn kms(&self) -> anyhow::Result<Kms> {
        any_kms(&self.cluster, REGION)
    }

    /// Kills the nodes, starts them again, and waits until the region serves.
    pub async fn restart(&self, nodes: &[NodeName]) -> anyhow::Result<()> {
        self.cluster.kill_all(nodes)?;
        self.cluster.start_all()?;
        self.cluster.region_ready(REGION).await
    }

    /// Calls ConnectCustomKeyStore, which returns before the attempt has ended.
    pub async fn begin_connecting(&self) -> anyhow::Result<()> {
        let request = ConnectCustomKeyStoreRequest {
            custom_key_store_id: self.store.clone(),
        };
        self.kms()?
            .connect_custom_key_store(within(request, CALL))
            .await?;
        Ok(())
    }

    /// Connects the key store, and waits until both HSMs are in service on every node.
    pub async fn connect(&self) -> anyhow::Result<()> {
        self.begin_connecting().await?;
        self.wait_for_state("CONNECTED").await?;
        self.wait_for_hsms(["UP", "UP"]).await
    }

    pub async fn disconnect(&self) -> anyhow::Result<()> {
        let request = DisconnectCustomKeyStoreRequest {
            custom_key_store_id: self.store.clone(),
        };
        self.kms()?
            .disconnect_custom_key_store(within(request, CALL))
            .await?;
        Ok(())
    }

    pub async fn set_password(&self, password: &str) -> anyhow::Result<()> {
        let request = UpdateCustomKeyStoreRequest {
            custom_key_store_id: self.store.clone(),
            key_store_password: Some(password.to_owned()),
            ..Default::default()
        };
        self.kms()?.update_custom_key_store(within(request, CALL)).await?;
        Ok(())
    }

    /// Waits for a connection state, and returns the key store's description.
    pub async fn wait_for_state(&self, state: &str) -> anyhow::Result<CustomKeyStoresListEntry> {
        until(&format!("the key store to be {state}"), SETTLED, || async {
            let request = DescribeCustomKeyStoresRequest {
                custom_key_store_id: Some(self.store.clone()),
                ..Default::default()
            };
            let response = self
                .kms()?
                .describe_custom_key_stores(within(request, CALL))
                .await?;
            let store = response
                .into_inner()
                .custom_key_stores
                .pop()
                .context("it is not listed")?;
            ensure!(store.connection_state == state, "{store:?}");
            Ok(store)
        })
        .await
    }

    /// Returns one node's view of the key store.
    pub async fn health(&self, node: &NodeName) -> anyhow::Result<KeyStoreHealth> {
        let stores = self
            .cluster
            .status(node)
            .await?
            .health
            .unwrap_or_default()
            .key_stores;
        let store = stores.into_iter().find(|store| store.id == self.store);
        store.with_context(|| format!("{node} does not know the key store"))
    }

    /// Waits until every node reports these states of the two HSMs.
    pub async fn wait_for_hsms(&self, states: [&str; 2]) -> anyhow::Result<()> {
        until(&format!("the HSMs to be {states:?}"), SETTLED, || async {
            for node in self.cluster.nodes() {
                let members = self.health(&node).await?.members;
                ensure!(
                    members.iter().map(|member| &member.state).eq(states),
                    "{node}: {members:?}"
                );
            }
            Ok(())
        })
        .await
    }

    /// The request that creates a key in the key store.
    pub fn key_request(&self) -> CreateKeyRequest {
        CreateKeyRequest {
            origin: Some("AWS_CLOUDHSM".to_owned()),
            custom_key_store_id: Some(self.store.clone()),
            ..Default::default()
        }
    }

    /// Creates an HSM key and returns its id.
    pub async fn create_key(&self) -> anyhow::Result<String> {
        let created = self.kms()?.create_key(within(self.key_request(), CALL)).await?;
        Ok(created.into_inner().key_metadata.context("no metadata")?.key_id)
    }

    /// Returns the process ids of a node's workers.
    pub fn workers(&self, node: &NodeName) -> anyhow::Result<Vec<u32>> {
        let parent = self
            .cluster
            .node(node)
            .running()
            .context("the node is not running")?;
        let is_child = |pid: &u32| {
            let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
            status.contains(&format!("\nPPid:\t{parent}\n"))
        };
        let processes =
            fs::read_dir("/proc")?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
        Ok(processes.filter(is_child).collect())
    }

    /// Kills the nodes and removes their files.
    pub fn passed(self) {
        self.cluster.passed();
    }
}

/// Returns the AWS exception of a call that must have failed.
#[track_caller]
pub fn refusal<T: Debug>(result: Result<T, impl Into<anyhow::Error>>) -> String {
    let error: anyhow::Error = result.map_err(Into::into).unwrap_err();
    error
        .downcast_ref()
        .map_or_else(|| format!("{error:#}"), exception)
}
