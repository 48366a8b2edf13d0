//! Loses a region, and moves primary keys to another.

use crate::calls::{SETTLED, any_kms, confirmed, describe, enabled};
use crate::cluster::Cluster;
use crate::names::NodeName;
use crate::test_cluster::append_config;
use crate::wait::until;
use anyhow::Context;
use kms_proto::kms::v1::UpdatePrimaryRegionRequest;
use serde_json::Value;
use std::fs;

pub const LOST: &str = "us-east-1";

pub const SUCCESSOR: &str = "eu-west-1";

pub const THIRD: &str = "ap-southeast-1";

pub fn disaster(cluster: &Cluster, region: &str, arguments: &[&str]) -> anyhow::Result<Value> {
    let command = [&["--context", region, "--output", "json", "disaster"], arguments].concat();
    Ok(serde_json::from_str(&cluster.kmsctl(&command)?)?)
}

/// Fails over from `lost` to `successor`, even if `lost` still answers.
pub fn promote(cluster: &Cluster, lost: &str, successor: &str) -> anyhow::Result<Value> {
    let arguments = [
        "promote",
        "--lost",
        lost,
        "--to",
        successor,
        "--yes",
        "--although-it-answers",
    ];
    disaster(cluster, successor, &arguments)
}

/// Kills [`LOST`] and fails over to [`SUCCESSOR`].
pub fn kill_and_promote(cluster: &Cluster) -> anyhow::Result<Value> {
    cluster.kill_all(&cluster.nodes_of(LOST))?;
    promote(cluster, LOST, SUCCESSOR)
}

/// Returns a key's primary region as `region` reports it.
pub async fn primary(cluster: &Cluster, region: &str, key: &str) -> anyhow::Result<String> {
    let metadata = describe(&mut any_kms(cluster, region)?, key).await?;
    let set = metadata
        .multi_region_configuration
        .context("a multi-Region key")?;
    Ok(set.primary_key.context("it has a primary")?.region)
}

pub async fn move_primary(cluster: &Cluster, from: &str, to: &str, key: &str) -> anyhow::Result<()> {
    let request = UpdatePrimaryRegionRequest {
        key_id: key.to_owned(),
        primary_region: to.to_owned(),
    };
    confirmed(&any_kms(cluster, from)?, request, |mut kms, request| async move {
        kms.update_primary_region(request).await
    })
    .await?;
    until(&format!("{to} to be primary everywhere"), SETTLED, || async {
        for region in cluster.regions() {
            let metadata = describe(&mut any_kms(cluster, region)?, key).await?;
            let primary = metadata
                .multi_region_configuration
                .and_then(|c| c.primary_key)
                .map(|k| k.region);
            anyhow::ensure!(primary.as_deref() == Some(to), "{region} reports {primary:?}");
        }
        Ok(())
    })
    .await?;
    for region in cluster.regions() {
        enabled(cluster, region, key).await?;
    }
    Ok(())
}

pub const GUEST_SESSIONS: &str = "guest_sessions = true";

/// Lets us-east-1 and eu-west-1 stand in for each other. Call it before the nodes start.
pub fn enable_stand_in(cluster: &Cluster) -> anyhow::Result<()> {
    let section = format!("\n[stand_in]\nregions = [{LOST:?}, {SUCCESSOR:?}]\n{GUEST_SESSIONS}\n");
    for node in cluster.nodes() {
        let path = cluster.node(&node).config();
        fs::write(&path, fs::read_to_string(&path)? + &section)?;
    }
    Ok(())
}

/// Lets the first two regions stand in for each other. Call it before their nodes start.
pub fn pair_as_stand_ins(cluster: &Cluster) -> anyhow::Result<()> {
    let regions = &cluster.regions()[..2];
    let mut nodes = regions.iter().flat_map(|region| cluster.nodes_of(region));
    nodes.try_for_each(|node| append_config(cluster, &node, &pair_section(cluster)))
}

/// Makes a region a witness. Call it before its nodes start.
pub fn make_witness(cluster: &Cluster, region: &str) -> anyhow::Result<()> {
    for node in cluster.nodes_of(region) {
        let path = cluster.node(&node).config();
        fs::write(&path, format!("witness = true\n{}", fs::read_to_string(&path)?))?;
    }
    Ok(())
}

/// Lets `kmsctl` fall back from [`LOST`] to the contexts `stand_ins`, until the cluster's nodes change.
pub fn let_kmsctl_fall_back(cluster: &Cluster, stand_ins: &[&str]) -> anyhow::Result<()> {
    let path = cluster.kmsctl_config();
    let header = format!("[contexts.{LOST}]\n");
    let config = fs::read_to_string(&path)?.replace(&header, &format!("{header}stand_ins = {stand_ins:?}\n"));
    Ok(fs::write(path, config)?)
}

/// Gives a new node the section of [`pair_as_stand_ins`], if its region has it.
pub(crate) fn follow_stand_ins(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    let section = pair_section(cluster);
    let has_section = |other: &NodeName| {
        std::fs::read_to_string(cluster.node(other).config()).is_ok_and(|text| text.contains(&section))
    };
    if cluster.nodes_of(&node.region).iter().any(has_section) {
        append_config(cluster, node, &section)
    } else {
        Ok(())
    }
}

fn pair_section(cluster: &Cluster) -> String {
    format!(
        "[stand_in]\nregions = {:?}",
        Vec::from_iter(cluster.regions().iter().take(2))
    )
}

/// Waits until the other regions reach each other but not [`LOST`], which is where its runbooks begin.
pub async fn wait_until_unreachable(cluster: &Cluster) -> anyhow::Result<()> {
    until("the other regions to notice the outage", SETTLED, || async {
        for node in cluster.nodes().iter().filter(|node| node.region != LOST) {
            for peer in cluster
                .status(node)
                .await?
                .health
                .context("no health report")?
                .peers
            {
                let is_noticed =
                    peer.last_heard_ms.is_some() && peer.problem.is_some() == (peer.region == LOST);
                anyhow::ensure!(is_noticed, "{node} reports {peer:?}");
            }
        }
        Ok(())
    })
    .await
}
