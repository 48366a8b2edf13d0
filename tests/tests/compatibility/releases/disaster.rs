//! Runs a stored installation of two sites and a witness, which a release stopped in the middle of a disaster.

use super::expected::{decrypt_outcome, text};
use super::{EAST, WEST, check_level, clock_offset_ms, read_expected, stores_folder};
use anyhow::Context;
use kms_harness::aws_client::{AwsClient, Credentials};
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::faults;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::{TestCluster, append_config};
use serde_json::{Value, json};
use std::fs;

pub(super) const WITNESS: &str = "witness-1";

/// The ports that the state has for each region's Raft and replication listeners.
const STORED_PORTS: [(&str, u16, u16); 3] = [
    (EAST, 25_503, 25_504),
    (WEST, 25_513, 25_514),
    (WITNESS, 25_523, 25_524),
];

pub(super) struct Disaster {
    pub(super) cluster: TestCluster,
    /// The contents of `expected.json`.
    pub(super) expected: Value,
    clock_offset_ms: i64,
}

impl Disaster {
    /// Creates a cluster from a copy of the store, but does not start it. Its clocks resume shortly after `time`.
    pub(super) async fn copy(store: &str, time: &str) -> anyhow::Result<Self> {
        let folder = stores_folder().join(store);
        let mut stored = Self {
            cluster: TestCluster::from_release(&folder, &[EAST, WEST, WITNESS]).await?,
            expected: read_expected(&folder)?,
            clock_offset_ms: 0,
        };
        stored.set_clocks(time)?;

        let cluster = &stored.cluster;
        for (region, raft, replication) in STORED_PORTS {
            let node = NodeName::new(region, 1);
            move_listener(cluster, &node, Endpoint::Raft, raft)?;
            move_listener(cluster, &node, Endpoint::Replication, replication)?;

            if region == WITNESS {
                let config = cluster.node(&node).config();
                fs::write(
                    &config,
                    format!("witness = true\n{}", fs::read_to_string(&config)?),
                )?;
            } else {
                append_config(
                    cluster,
                    &node,
                    &format!("[stand_in]\nregions = {:?}", [EAST, WEST]),
                )?;
            }

            // The section comes last, so that a test can add to it.
            append_config(cluster, &node, "[audit]\nkeep_days = 3650")?;
        }
        Ok(stored)
    }

    /// Moves the clocks of all nodes and callers to shortly after `time`, as if the time until then had passed.
    pub(super) fn set_clocks(&mut self, time: &str) -> anyhow::Result<()> {
        self.clock_offset_ms = clock_offset_ms(time.parse()?)?;
        for node in self.cluster.nodes() {
            faults::move_clock(&self.cluster, &node, self.clock_offset_ms)?;
        }
        Ok(())
    }

    /// Starts regions for the first time.
    pub(super) async fn start(&self, regions: &[&str]) -> anyhow::Result<()> {
        let level = self.expected["feature_level"]
            .as_u64()
            .context("no feature level")?;
        for region in regions {
            self.cluster.start(&NodeName::new(region, 1))?;
        }
        for region in regions {
            self.cluster.region_ready(region).await?;
            check_level(&self.cluster, &NodeName::new(region, 1), level.try_into()?).await?;
        }
        Ok(())
    }

    /// Sends a call that is signed for `region` to `site`.
    pub(super) async fn call(
        &self,
        [site, region]: [&str; 2],
        who: &str,
        operation: &str,
        request: Value,
    ) -> anyhow::Result<Value> {
        let client = AwsClient::new(&self.cluster, site, self.clock_offset_ms)?.signing_for(region);
        let access_key = &self.expected["callers"][who];
        let caller = Credentials::from_keys(text(&access_key[0]), text(&access_key[1]), None);
        client.kms(&caller, operation, &request).await
    }

    /// Repeats one of the stored Decrypt calls at `site`, and returns the key's ARN or the exception.
    pub(super) async fn decrypt(&self, site: &str, call: &Value) -> anyhow::Result<Value> {
        let region = call["region"].as_str().unwrap_or(EAST);
        let request = json!({ "KeyId": call["key"], "CiphertextBlob": call["blob"] });
        let response = self
            .call([site, region], &text(&call["who"]), "Decrypt", request)
            .await?;
        Ok(decrypt_outcome(&response).clone())
    }

    /// Calls an operation on a key of us-east-1, as the account's administrator.
    pub(super) async fn read(&self, site: &str, operation: &str, key: &Value) -> anyhow::Result<Value> {
        let request = json!({ "KeyId": key });
        let response = self
            .call([site, EAST], "administrator", operation, request)
            .await?;
        anyhow::ensure!(response["__type"].is_null(), "{operation} of {key}: {response}");
        Ok(response)
    }
}

fn move_listener(cluster: &Cluster, node: &NodeName, endpoint: Endpoint, port: u16) -> anyhow::Result<()> {
    let path = cluster.node(node).config();
    let planned = format!("127.0.0.1:{}", cluster.port(node, endpoint));
    let config = fs::read_to_string(&path)?.replace(&planned, &format!("127.0.0.1:{port}"));
    Ok(fs::write(path, config)?)
}
