//! Two sites and a witness, and the calls that the tests send them.

use anyhow::{Context, ensure};
use aws_credential_types::Credentials;
use kms_harness::aws_client::{AwsClient, signer};
use kms_harness::calls::{SETTLED, kmsctl_json};
use kms_harness::cluster::ACCOUNT;
use kms_harness::failover::{LOST, SUCCESSOR, pair_as_stand_ins};
use kms_harness::kmip;
use kms_harness::names::NodeName;
use kms_harness::restore::plan_first;
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_harness::wait::until;
use serde_json::{Value, json};
use std::fs;

/// Its name sorts first, so it would be the default successor.
pub(super) const WITNESS: &str = "ap-southeast-1";

/// The region that receives a call, and the one that the call is signed for.
pub(super) type Route = (&'static str, &'static str);
pub(super) const OWNER: Route = (LOST, LOST);
pub(super) const STAND_IN: Route = (SUCCESSOR, LOST);
pub(super) const PARTNER: Route = (SUCCESSOR, SUCCESSOR);

pub(super) struct Sites {
    pub(super) cluster: TestCluster,
    pub(super) caller: Credentials,
}

impl Sites {
    pub(super) async fn start(test: &str) -> anyhow::Result<Self> {
        let cluster = Self::configure(test, &[LOST, SUCCESSOR, WITNESS]).await?;
        cluster.bring_up().await?;
        Self::form_council(cluster).await
    }

    pub(super) async fn configure(test: &str, regions: &[&str]) -> anyhow::Result<TestCluster> {
        let cluster = TestCluster::make(test, regions, 1, |_| ()).await?;
        pair_as_stand_ins(&cluster)?;
        cluster
            .nodes()
            .iter()
            .try_for_each(|node| kmip::enable(&cluster, node))?;
        let config = cluster.node(&NodeName::new(WITNESS, 1)).config();
        fs::write(
            &config,
            format!("witness = true\n{}", fs::read_to_string(&config)?),
        )?;
        Ok(cluster)
    }

    pub(super) async fn form_council(cluster: TestCluster) -> anyhow::Result<Self> {
        let caller = signer(cluster.create_administrator_at_home(ACCOUNT).await?);
        let sites = Self { cluster, caller };
        sites.prints(&format!("-c {LOST} council form"), "").await?;
        sites.expect(PARTNER, "ListKeys", json!({}), r#""Keys""#).await?;
        Ok(sites)
    }

    pub(super) fn kmsctl(&self, line: &str) -> anyhow::Result<String> {
        self.cluster.kmsctl(&line.split(' ').collect::<Vec<_>>())
    }

    /// Repeats a command until it succeeds and prints the text.
    pub(super) async fn prints(&self, line: &str, text: &str) -> anyhow::Result<()> {
        until(line, SETTLED, || async {
            let printed = self.kmsctl(line)?;
            ensure!(
                Vec::from_iter(printed.split_whitespace())
                    .join(" ")
                    .contains(text),
                "{printed}"
            );
            Ok(())
        })
        .await
    }

    pub(super) async fn protect(&self, region: &str) -> anyhow::Result<()> {
        self.prints(&format!("-c {region} accounts protect {ACCOUNT}"), "being copied")
            .await
    }

    pub(super) async fn send(
        &self,
        (to, signed_for): Route,
        operation: &str,
        request: &Value,
    ) -> anyhow::Result<Value> {
        AwsClient::new(&self.cluster, to, 0)?
            .signing_for(signed_for)
            .kms(&self.caller, operation, request)
            .await
    }

    pub(super) async fn call(&self, route: Route, operation: &str, request: Value) -> anyhow::Result<Value> {
        let response = self.send(route, operation, &request).await?;
        ensure!(
            response["__type"].is_null(),
            "{operation} by {route:?}: {response}"
        );
        Ok(response)
    }

    /// Repeats a call until its response or error has the text.
    pub(super) async fn expect(
        &self,
        route: Route,
        operation: &str,
        request: Value,
        text: &str,
    ) -> anyhow::Result<()> {
        until(
            &format!("{text} from {operation} by {route:?}"),
            SETTLED,
            || async {
                let response = self.send(route, operation, &request).await?;
                ensure!(response.to_string().contains(text), "{response}");
                Ok(())
            },
        )
        .await
    }

    pub(super) async fn create_key(
        &self,
        route: Route,
        alias: &str,
        request: Value,
    ) -> anyhow::Result<String> {
        let created = self.call(route, "CreateKey", request).await?;
        let arn = created["KeyMetadata"]["Arn"].as_str().context("no ARN")?;
        self.call(
            route,
            "CreateAlias",
            json!({"AliasName": alias, "TargetKeyId": arn}),
        )
        .await?;
        Ok(arn.to_owned())
    }

    /// Waits until `to` has acknowledged every record of `from`. A change itself waits at most two seconds for that.
    pub(super) async fn await_delivery(&self, from: &str, to: &str) -> anyhow::Result<()> {
        until(
            &format!("{to} to have the records of {from}"),
            SETTLED,
            || async {
                let status = kmsctl_json(&self.cluster, from, &["replication", "status"])?;
                let mut peers = status["Peers"].as_array().into_iter().flatten();
                ensure!(
                    peers.any(|peer| peer["Region"] == to && peer["OutboxDepth"] == 0),
                    "{status}"
                );
                Ok(())
            },
        )
        .await
    }

    pub(super) fn replace_owners_node(&mut self) -> anyhow::Result<NodeName> {
        let node = plan_first(&mut self.cluster, LOST)?;
        append_config(
            &self.cluster,
            &node,
            &format!("[stand_in]\nregions = [{SUCCESSOR:?}]"),
        )?;
        Ok(node)
    }

    pub(super) async fn pair_with_owner(&self) -> anyhow::Result<()> {
        for peer in [SUCCESSOR, WITNESS] {
            self.prints(&format!("-c {peer} region pair --with {LOST} --mutual --yes"), "")
                .await?;
        }
        Ok(())
    }

    /// Kills the partner and the witness, so that no other region receives the owner's next changes.
    pub(super) fn leave_owner_alone(&self) -> anyhow::Result<()> {
        self.kill(SUCCESSOR)?;
        self.kill(WITNESS)
    }

    /// Kills the owner, and then starts the partner and the witness again.
    pub(super) async fn swap_owner_for_others(&self) -> anyhow::Result<()> {
        self.kill(LOST)?;
        self.cluster.bring_up_region(WITNESS).await?;
        self.cluster.bring_up_region(SUCCESSOR).await
    }

    pub(super) fn kill(&self, region: &str) -> anyhow::Result<()> {
        self.cluster.kill(&NodeName::new(region, 1))
    }
}

pub(super) fn on(key: &str) -> Value {
    json!({ "KeyId": key })
}

pub(super) fn encrypt(key: &str) -> Value {
    json!({"KeyId": key, "Plaintext": "eA=="})
}
