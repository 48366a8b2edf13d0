//! For each spec and algorithm, the cluster and an independent reference implementation accept each other's
//! signatures, MACs, ciphertexts and shared secrets. In names, `here` is the cluster and `there` the
//! reference.
//!
//! Checks in which the reference needs the private key use a key that it generated and the cluster imported.
//! ML-DSA and ML-KEM keys cannot be imported, so the crypto crate's tests cover the reference's ML-DSA
//! signatures and the cluster's ML-KEM encapsulations.

mod agreement;
mod data_key_pairs;
mod encryption;
mod macs;
mod signatures;

use super::REGION;
use kms_harness::calls::any_kms;
use kms_harness::client::Kms;
use kms_harness::crypto_calls::{create, external, key_of, public_key};
use kms_harness::imports::import_material;
use kms_harness::interop::{Peer, PeerKey};
use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::TestCluster;

const GUARANTEE: &str = "interoperability";

/// A client of the cluster, and the reference implementation.
struct Sides {
    here: Kms,
    there: Peer,
}

/// A KMS key that the cluster generated, or imported from the reference.
struct ClusterKey {
    id: String,
    /// The result of GetPublicKey. Empty for HMAC keys.
    public: Vec<u8>,
    /// The reference's copy of the key, if it was imported.
    imported: Option<PeerKey>,
}

/// Number of results that each side accepted from the other.
#[derive(Debug, Default)]
struct Accepted {
    there: usize,
    here: usize,
}

impl Sides {
    async fn create_here(&mut self, spec: &str, usage: &str) -> anyhow::Result<ClusterKey> {
        let id = create(&mut self.here, key_of(spec, usage)).await?.key_id;
        let public = public_key(&mut self.here, &id).await?;
        Ok(ClusterKey {
            id,
            public,
            imported: None,
        })
    }

    /// Imports a key that the reference generates.
    async fn import_here(&mut self, spec: &str, usage: &str) -> anyhow::Result<ClusterKey> {
        let generated = self.there.generate(spec).await?;
        let id = create(&mut self.here, external(spec, usage)).await?.key_id;
        import_material(&mut self.here, &mut self.there, &id, &generated.private).await?;
        let mut public = Vec::new();
        if !generated.public.is_empty() {
            public = public_key(&mut self.here, &id).await?;
            assert_eq!(
                public, generated.public,
                "{spec}: the public key of an imported key"
            );
        }
        Ok(ClusterKey {
            id,
            public,
            imported: Some(generated),
        })
    }
}

/// Runs `check` with a new cluster of one node, and reports how many of `what` each side accepted.
async fn compare(
    what: &str,
    check: impl AsyncFnOnce(&mut Sides) -> anyhow::Result<Accepted>,
) -> anyhow::Result<()> {
    let Some(there) = Peer::start()? else {
        skipped(GUARANTEE, "CONCORD_PYTHON names no Python");
        return Ok(());
    };
    let cluster = TestCluster::start("interoperability", &[REGION], 1).await?;
    let here = any_kms(&cluster, REGION)?;
    let Accepted { there, here } = check(&mut Sides { here, there }).await?;
    figure(
        GUARANTEE,
        &format!("{what}: {there} accepted by the reference, {here} accepted by the cluster"),
    );
    assert!(there + here > 0, "{what}: nothing was compared");
    cluster.passed();
    Ok(())
}
