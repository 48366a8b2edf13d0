//! KMIP clients in every region. They compete for the names of new keys, and look for the keys that any region has
//! acknowledged. A request may fail, but its result must never lack such a key.

use crate::chaos::history::{Finding, History};
use crate::chaos::plan::one_of;
use crate::chaos::roster::{Node, Roster};
use anyhow::Context;
use kms_harness::calls::SETTLED;
use kms_harness::certificates::CertificateFiles;
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::kmip::{Client, add_client, payload_of};
use kms_harness::wait::until;
use kms_kmip::requests::{name, on, register_key};
use kms_kmip::{KmipOperation, Reason, responses, tag};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

const PAUSE: Duration = Duration::from_millis(500);
const ROUND_WITHIN: Duration = Duration::from_secs(10);

/// An acknowledged key.
#[derive(Clone)]
struct Object {
    id: String,
    name: String,
    value: [u8; 32],
}

/// The clients' credentials, and what they have been promised.
pub struct KmipLoad {
    ca: PathBuf,
    files: CertificateFiles,
    history: Arc<History>,
    objects: Mutex<Vec<Object>>,
    searches: AtomicU64,
    began: Instant,
}

impl KmipLoad {
    /// Creates the clients' user and their first key, and starts them. Dropping the tasks stops them.
    ///
    /// # Errors
    /// Fails if the cluster does not serve.
    pub async fn start(
        cluster: &Cluster,
        seed: u64,
        history: &Arc<History>,
        roster: &Roster,
    ) -> anyhow::Result<(Arc<Self>, JoinSet<()>)> {
        cluster.create_administrator(ACCOUNT).await?;
        let files = add_client(cluster, "chaos", "database")?;
        Self::start_as(cluster.client_ca(), files, seed, history, roster).await
    }

    /// Like [`Self::start`], for an existing client.
    ///
    /// # Errors
    /// Fails if the cluster does not serve.
    pub async fn start_as(
        ca: PathBuf,
        files: CertificateFiles,
        seed: u64,
        history: &Arc<History>,
        roster: &Roster,
    ) -> anyhow::Result<(Arc<Self>, JoinSet<()>)> {
        let load = Arc::new(Self {
            ca,
            files,
            history: Arc::clone(history),
            objects: Mutex::default(),
            searches: AtomicU64::new(0),
            began: Instant::now(),
        });
        let first = roster
            .nodes(roster.regions().first().context("there is no region")?)
            .pop()
            .context("the region has no nodes")?;
        until("the first KMIP key", SETTLED, || async {
            load.register(&mut load.connect(&first).await?, [0; 32]).await
        })
        .await?;
        let mut tasks = JoinSet::new();
        for (number, region) in (0..).zip(roster.regions()) {
            let (load, roster, mut random) = (
                Arc::clone(&load),
                roster.clone(),
                SmallRng::seed_from_u64(seed ^ number),
            );
            tasks.spawn(async move {
                while let Some(node) = one_of(&roster.nodes(&region), &mut random) {
                    drop(tokio::time::timeout(ROUND_WITHIN, load.round(node, random.random())).await);
                    tokio::time::sleep(PAUSE).await;
                }
            });
        }
        Ok((load, tasks))
    }

    /// Checks that a region serves every key, and returns the number of keys and of all successful searches so far.
    pub async fn check_region(&self, roster: &Roster, region: &str) -> (usize, u64) {
        let count = self.key_count();
        if let Err(error) = self.find_first(count, roster, region).await {
            self.report(format!("{region}: {error:#}"));
        }
        (count, self.searches.load(Ordering::Relaxed))
    }

    /// Returns the number of acknowledged keys.
    pub fn key_count(&self) -> usize {
        self.objects().len()
    }

    /// Looks for the first `count` keys in a region, and records a finding for each that it lacks.
    ///
    /// # Errors
    /// Fails if the region does not respond.
    pub async fn find_first(&self, count: usize, roster: &Roster, region: &str) -> anyhow::Result<()> {
        let objects = Vec::from_iter(self.objects().iter().take(count).cloned());
        until("every KMIP key", SETTLED, || async {
            let node = roster.nodes(region).pop().context("the region has no nodes")?;
            let client = &mut self.connect(&node).await?;
            for object in &objects {
                self.find(client, &node, object).await?;
            }
            Ok(())
        })
        .await
    }

    fn objects(&self) -> MutexGuard<'_, Vec<Object>> {
        self.objects.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn report(&self, what: String) {
        self.history
            .finding(Finding::new("every acknowledged KMIP key is found", what));
    }

    async fn connect(&self, node: &Node) -> anyhow::Result<Client> {
        Client::connect_to(node.kmip_port, &self.ca, &self.files).await
    }

    async fn round(&self, node: &Node, value: [u8; 32]) -> anyhow::Result<()> {
        let client = &mut self.connect(node).await?;
        drop(self.register(client, value).await);
        let acknowledged = self.objects().clone();
        let listed = client.locate(&[]).await?;
        self.searches.fetch_add(1, Ordering::Relaxed);
        if let Some(omitted) = acknowledged.iter().find(|object| !listed.contains(&object.id)) {
            self.report(format!("the list of {} omits {}", node.name, omitted.id));
        }
        self.find(client, node, acknowledged.last().context("there is no key")?)
            .await
    }

    /// All clients use the same name at a time. Names change ever less often, so that one Locate can list a long run's keys.
    async fn register(&self, client: &mut Client, value: [u8; 32]) -> anyhow::Result<()> {
        let text = format!("key-{}", (self.began.elapsed().as_secs() * 50).isqrt());
        let id = client.add(register_key(&value, &[name(&text)])).await?;
        let mut objects = self.objects();
        if let Some(other) = objects.iter().find(|other| other.name == text) {
            self.history.finding(Finding::new(
                "one KMIP key has each name",
                format!("{id} and {} were both acknowledged as {text}", other.id),
            ));
        }
        objects.push(Object {
            id,
            name: text,
            value,
        });
        Ok(())
    }

    async fn find(&self, client: &mut Client, node: &Node, object: &Object) -> anyhow::Result<()> {
        if !client.locate(&[name(&object.name)]).await?.contains(&object.id) {
            self.report(format!(
                "{} does not find {} as {}",
                node.name, object.id, object.name
            ));
        }
        let result = client.send(on(&object.id, KmipOperation::Get, [])).await?;
        if result
            .fields()?
            .contains(&tag::RESULT_REASON.enumeration(Reason::ItemNotFound as u32))
            || responses::value(payload_of(&result)?)? != object.value
        {
            self.report(format!(
                "{} has no value, or a wrong one, for {}",
                node.name, object.id
            ));
        }
        Ok(())
    }
}
