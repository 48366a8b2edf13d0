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

use crate::support::calls::{create, external, key_of, public_key};
use crate::support::imports::import_material;
use anyhow::Context;
use kms_tests::client::Kms;
use kms_tests::interop::{Peer, PeerKey};
use kms_tests::summary::{figure, skipped};
use kms_tests::test_cluster::TestCluster;
use std::collections::BTreeMap;

const REGION: &str = "us-east-1";
const GUARANTEE: &str = "interoperability";

/// Clients of the cluster's nodes, the reference implementation, and the keys that the reference generated.
struct Sides {
    nodes: Vec<Kms>,
    turn: usize,
    there: Peer,
    reference_keys: BTreeMap<&'static str, PeerKey>,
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
    /// Returns a client of the next node, so that one node's output is checked by another.
    fn here(&mut self) -> &mut Kms {
        self.turn = (self.turn + 1) % self.nodes.len();
        &mut self.nodes[self.turn]
    }

    async fn create_here(&mut self, spec: &str, usage: &str) -> anyhow::Result<ClusterKey> {
        let id = create(self.here(), key_of(spec, usage)).await?.key_id;
        let public = public_key(self.here(), &id).await?;
        Ok(ClusterKey {
            id,
            public,
            imported: None,
        })
    }

    /// Imports the reference's key of this spec. It is generated only once, because RSA key generation is
    /// slow.
    async fn import_here(&mut self, spec: &'static str, usage: &str) -> anyhow::Result<ClusterKey> {
        if !self.reference_keys.contains_key(spec) {
            let generated = self.there.generate(spec).await?;
            self.reference_keys.insert(spec, generated);
        }
        let generated = self
            .reference_keys
            .get(spec)
            .cloned()
            .context("the key was generated above")?;
        self.turn = (self.turn + 1) % self.nodes.len();
        let kms = &mut self.nodes[self.turn];
        let id = create(kms, external(spec, usage)).await?.key_id;
        import_material(kms, &mut self.there, &id, &generated.private).await?;
        let mut public = Vec::new();
        if !generated.public.is_empty() {
            public = public_key(self.here(), &id).await?;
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_spec_and_algorithm_interoperates_with_the_reference() -> anyhow::Result<()> {
    let Some(there) = Peer::start()? else {
        skipped(GUARANTEE, "CONCORD_PYTHON names no Python");
        return Ok(());
    };
    let cluster = TestCluster::start("interoperability", &[REGION], 3).await?;
    let nodes = cluster.nodes_of(REGION);
    let mut sides = Sides {
        nodes: nodes
            .iter()
            .map(|node| cluster.kms(node))
            .collect::<anyhow::Result<_>>()?,
        turn: 0,
        there,
        reference_keys: BTreeMap::new(),
    };
    let results = [
        ("signatures", signatures::are_accepted(&mut sides).await?),
        ("MACs", macs::are_accepted(&mut sides).await?),
        ("RSA ciphertexts", encryption::is_accepted(&mut sides).await?),
        (
            "ECDH secrets",
            agreement::gives_the_same_secret(&mut sides).await?,
        ),
        ("ML-KEM secrets", agreement::decapsulates_here(&mut sides).await?),
        ("data key pairs", data_key_pairs::work_there(&mut sides).await?),
    ];
    for (what, accepted) in results {
        let (there, here) = (accepted.there, accepted.here);
        figure(
            GUARANTEE,
            &format!("{what}: {there} accepted by the reference, {here} accepted by the cluster"),
        );
        assert!(there + here > 0, "{what}: nothing was compared");
    }
    cluster.passed();
    Ok(())
}
