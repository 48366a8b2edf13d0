//! Ends a run by restoring one region from its backup store alone.

use crate::chaos::history::{Finding, History};
use crate::chaos::roster::roster;
use crate::chaos::settle::decrypt_all;
use crate::chaos::traffic::kmip::KmipLoad;
use crate::chaos::validate::observed::Observed;
use kms_harness::cluster::Cluster;
use kms_harness::continuous_backup::{use_region_store, wait_until_covered};
use kms_harness::operators::{add_operator, two_operators};
use kms_harness::restore::{kmsd, plan_first};

/// Kills every node, deletes the disks of `region`, restores it, and decrypts the ciphertexts of all keys that it
/// had. Returns the number of successes and the findings.
pub(super) async fn restore_and_decrypt(
    cluster: &mut Cluster,
    region: &str,
    history: &History,
    mut observed: Observed,
    kmip: &KmipLoad,
) -> anyhow::Result<(u64, Vec<Finding>)> {
    // The checks have just enabled keys, and such changes do not wait for the store.
    wait_until_covered(cluster, region).await?;
    cluster.kill_all(&cluster.nodes())?;
    for node in cluster.nodes_of(region) {
        std::fs::remove_dir_all(cluster.node(&node).data())?;
    }

    let first = plan_first(cluster, region)?;
    use_region_store(cluster, &first)?;
    kms_harness::kmip::enable(cluster, &first)?;
    let config = format!("--config={}", cluster.node(&first).config().display());
    kmsd(cluster, &["restore", &config, "--from-newest"])?;
    cluster.start(&first)?;
    cluster.region_ready(region).await?;
    add_operator(cluster)?;
    two_operators(cluster, region, &["region", "unfence"])?;

    observed.retain(|(holder, _), _| **holder == *region);
    let (_publisher, roster) = roster(cluster)?;
    kmip.check_region(&roster, region).await;
    Ok(decrypt_all(&roster, history, &observed).await)
}
