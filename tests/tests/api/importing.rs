//! Importing key material: validation, wrapping, import tokens, deletion, expiry, rotation and multi-Region
//! keys.

mod expiry;
mod invalid_material;
mod materials;
mod multi_region;
mod tokens;
mod wrapping;

use super::{OTHER_REGION, REGION};
use kms_harness::calls::{any_kms, describe};
use kms_harness::client::Kms;
use kms_harness::interop::Peer;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;

/// The cluster of one test, and the reference implementation.
struct Fixture {
    cluster: TestCluster,
    /// Generates and wraps key material.
    peer: Peer,
}

impl Fixture {
    /// Starts `nodes` nodes in each region. Without Python, it reports a skip and returns `None`.
    async fn start(regions: &[&str], nodes: u64) -> anyhow::Result<Option<Self>> {
        let Some(peer) = Peer::start()? else {
            skipped("import", "CONCORD_PYTHON names no Python");
            return Ok(None);
        };
        let cluster = TestCluster::start("importing", regions, nodes).await?;
        Ok(Some(Self { cluster, peer }))
    }

    fn kms(&self) -> anyhow::Result<Kms> {
        any_kms(&self.cluster, REGION)
    }

    fn other(&self) -> anyhow::Result<Kms> {
        any_kms(&self.cluster, OTHER_REGION)
    }
}

async fn state_of(kms: &mut Kms, key_id: &str) -> anyhow::Result<String> {
    Ok(describe(kms, key_id).await?.key_state)
}
