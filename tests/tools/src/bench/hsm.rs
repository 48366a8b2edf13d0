//! Measures Encrypt with HSM keys against the same tokens without a node, and ordinary keys beside hung HSMs.
//!
//! SoftHSM runs on the processors that the nodes and their callers need too, so it is measured twice: as it
//! is, and with the delay of an HSM on the network, where the token limits the rate as a real one does.

use crate::bench::operations::{CALLERS, Connections, Fixture, Operation};
use crate::bench::report::{Figure, Threshold, median};
use crate::bench::run::Settings;
use anyhow::Context;
use kms_harness::cluster::{ACCOUNT, Cluster, Endpoint};
use kms_harness::files::{read_text, write_private};
use kms_harness::load::{LoadResult, closed_loop};
use kms_harness::names::NodeName;
use kms_harness::softhsm::{Fault, HsmPair, PIN, to_toml, worker};
use kms_harness::wait::until;
use kms_hsm::ClusterConfig;
use kms_proto::kms::v1::{ConnectCustomKeyStoreRequest, CreateCustomKeyStoreRequest, CreateKeyRequest};
use std::sync::Arc;
use std::time::Duration;

/// The time that the slow tokens add to each operation.
const NETWORK_DELAY: Duration = Duration::from_millis(5);

/// The rate of calls to an HSM key while ordinary keys are measured.
const HSM_CALLS_PER_SECOND: f64 = 100.0;

const READY_WITHIN: Duration = Duration::from_secs(90);

/// Two clusters of two tokens each.
#[derive(Debug)]
pub struct Tokens {
    /// Loaded without the faulty module.
    plain: (HsmPair, ClusterConfig),
    faulty: (HsmPair, ClusterConfig),
}

impl Tokens {
    /// Creates the tokens and adds them to the configuration of every node, before the nodes start.
    ///
    /// # Errors
    /// Fails if a configuration cannot be rewritten. Returns `None` without SoftHSM.
    pub fn add_to(cluster: &Cluster) -> anyhow::Result<Option<Self>> {
        let configure = |pair: HsmPair| {
            let config = ClusterConfig {
                timeout_ms: 250,
                ..pair.config(&[ACCOUNT])
            };
            (pair, config)
        };
        let (Some(mut plain), Some(faulty)) = (HsmPair::new().map(configure), HsmPair::new().map(configure))
        else {
            return Ok(None);
        };
        "cluster-plainsofthsm".clone_into(&mut plain.1.id);
        plain.1.members = vec![plain.0.a.direct_member(), plain.0.b.direct_member()];
        for node in cluster.nodes() {
            let path = cluster.node(&node).config();
            let text = read_text(&path)? + &to_toml(&plain.1) + &to_toml(&faulty.1);
            write_private(&path, text.as_bytes())?;
        }
        Ok(Some(Self { plain, faulty }))
    }
}

/// Runs the benchmark against one node of a running region.
///
/// # Errors
/// Fails if a key store does not connect, or a call to a healthy HSM fails.
pub async fn measure(
    cluster: &Cluster,
    node: &NodeName,
    tokens: &Tokens,
    settings: &Settings,
) -> anyhow::Result<Vec<Figure>> {
    let bench = Bench {
        connections: Connections::open(cluster, &cluster.address(node, Endpoint::Client))?,
        load: settings.load.min(Duration::from_millis(1500)),
        rounds: settings.repetitions.min(5),
    };
    let ordinary = Arc::new(Fixture::make(&mut bench.connections.client(0)).await?);
    let plain_key = bench.create_hsm_key(&tokens.plain, &ordinary).await?;
    let faulty_key = bench.create_hsm_key(&tokens.faulty, &ordinary).await?;
    let (pair, config) = &tokens.faulty;
    let inject = |fault| [&pair.a, &pair.b].map(|token| token.inject(fault));

    let [plain_alone, plain] = bench
        .compare_with_workers("SoftHSM", &tokens.plain.1, &plain_key)
        .await?;
    inject(Fault::Slow(NETWORK_DELAY));
    let name = format!("SoftHSM + {} ms", NETWORK_DELAY.as_millis());
    let [slow_alone, slow] = bench.compare_with_workers(&name, config, &faulty_key).await?;

    let mut rounds = Vec::new();
    // Each round waits up to 15 s for the HSMs to return.
    for _ in 0..bench.rounds.min(3) {
        [&pair.a, &pair.b].into_iter().for_each(|token| token.heal());
        bench.wait_until_usable(&faulty_key).await?;
        let (healthy, _) = bench.ordinary_beside(&ordinary, &faulty_key).await?;
        inject(Fault::Hang);
        let (beside_hung, hung) = bench.ordinary_beside(&ordinary, &faulty_key).await?;
        anyhow::ensure!(hung.succeeded == 0, "a hung HSM has encrypted");
        rounds.push((healthy, beside_hung));
    }
    let names = [
        "ordinary Encrypt, HSMs working",
        "ordinary Encrypt, both HSMs hung",
    ];
    let [healthy, beside_hung] = figures(names, "with working HSMs", rounds)?;
    Ok(vec![
        plain_alone,
        plain,
        slow_alone,
        slow.ratio_must_be(Threshold::AtLeast(0.8)),
        healthy,
        beside_hung.ratio_must_be(Threshold::AtLeast(0.9)),
    ])
}

struct Bench {
    connections: Connections,
    load: Duration,
    rounds: usize,
}

impl Bench {
    /// Connects a new key store, and returns a fixture whose symmetric key is in it.
    async fn create_hsm_key(
        &self,
        (pair, config): &(HsmPair, ClusterConfig),
        ordinary: &Fixture,
    ) -> anyhow::Result<Arc<Fixture>> {
        let mut kms = self.connections.client(0);
        let request = CreateCustomKeyStoreRequest {
            custom_key_store_name: config.id.clone(),
            cloud_hsm_cluster_id: Some(config.id.clone()),
            trust_anchor_certificate: Some(pair.trust_anchor()),
            key_store_password: Some(PIN.to_owned()),
            ..Default::default()
        };
        let store = kms
            .create_custom_key_store(request)
            .await?
            .into_inner()
            .custom_key_store_id;
        let request = ConnectCustomKeyStoreRequest {
            custom_key_store_id: store.clone(),
        };
        kms.connect_custom_key_store(request).await?;
        let created = until("the key store to accept a key", READY_WITHIN, || async {
            let request = CreateKeyRequest {
                origin: Some("AWS_CLOUDHSM".to_owned()),
                custom_key_store_id: Some(store.clone()),
                ..Default::default()
            };
            Ok(kms.clone().create_key(request).await?.into_inner())
        })
        .await?;
        Ok(Arc::new(Fixture {
            key_id: created.key_metadata.context("CreateKey returned no key")?.key_id,
            plaintext: ordinary.plaintext.clone(),
            p256_key_id: String::new(),
            rsa_2048_key_id: String::new(),
            ciphertext: Vec::new(),
        }))
    }

    async fn wait_until_usable(&self, key: &Arc<Fixture>) -> anyhow::Result<()> {
        until("the HSMs to return", READY_WITHIN, || async {
            let probe = self
                .connections
                .closed(Operation::Encrypt, key, 1, Duration::from_millis(20));
            probe.await?.without_failures().map(drop)
        })
        .await
    }

    /// Alternates between the node and workers of this process, which use the same tokens and settings.
    async fn compare_with_workers(
        &self,
        name: &str,
        config: &ClusterConfig,
        fixture: &Arc<Fixture>,
    ) -> anyhow::Result<[Figure; 2]> {
        let hsms = kms_hsm::Cluster::start(config, &worker(), PIN, Arc::new(Vec::new), &[]);
        let key = hsms.create_key("baseline").await?;
        let workers = Arc::new((hsms, key, Arc::clone(fixture)));
        let mut rounds = Vec::new();
        for _ in 0..self.rounds {
            let workers = Arc::clone(&workers);
            let alone = closed_loop(CALLERS, self.load, move |_, _| {
                let workers = Arc::clone(&workers);
                async move {
                    let (hsms, key, fixture) = &*workers;
                    let encrypted = hsms.encrypt(key, &[0; 32], &fixture.plaintext).await;
                    encrypted.map(drop).map_err(|error| error.to_string())
                }
            })
            .await?;
            let through_node = self
                .connections
                .closed(Operation::Encrypt, fixture, CALLERS, self.load)
                .await?;
            rounds.push((alone.without_failures()?, through_node.without_failures()?));
        }
        workers.0.stop().await;
        let (alone, through_node) = (format!("{name}, workers alone"), format!("{name}, Encrypt 1 KiB"));
        figures([&alone, &through_node], "workers alone", rounds)
    }

    /// Loads an ordinary key while other callers use an HSM key. Returns the results in that order.
    async fn ordinary_beside(
        &self,
        ordinary: &Arc<Fixture>,
        hsm_key: &Arc<Fixture>,
    ) -> anyhow::Result<(LoadResult, LoadResult)> {
        let (ordinary, hsm) = tokio::try_join!(
            self.connections
                .closed(Operation::Encrypt, ordinary, CALLERS, 2 * self.load),
            self.connections
                .open_at(Operation::Encrypt, hsm_key, HSM_CALLS_PER_SECOND, 2 * self.load),
        )?;
        Ok((ordinary.without_failures()?, hsm))
    }
}

/// Sums up rounds of a baseline and a measurement. The second figure has the median of their ratios.
fn figures(
    names: [&str; 2],
    baseline_name: &str,
    rounds: Vec<(LoadResult, LoadResult)>,
) -> anyhow::Result<[Figure; 2]> {
    let ratios: Vec<f64> = rounds
        .iter()
        .map(|(base, load)| load.per_second() / base.per_second())
        .collect();
    let mut rounds = rounds.into_iter();
    let (mut baseline, mut measured) = rounds.next().context("no round was run")?;
    for (base, load) in rounds {
        baseline.add(&base)?;
        measured.add(&load)?;
    }
    Ok([
        Figure::rate(names[0], &baseline),
        Figure::rate(names[1], &measured).by(baseline_name, median(&ratios)),
    ])
}
