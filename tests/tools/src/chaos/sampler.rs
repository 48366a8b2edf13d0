//! Samples each node's readiness together with its response to an audited read, and runs `kmsctl status`
//! while a region serves nothing.

use crate::chaos::history::{History, Moment, micros};
use crate::chaos::roster::{Node, Roster};
use crate::chaos::traffic::calls::CALL_WITHIN;
use crate::chaos::validate::readiness::{DISAGREEMENT_MAX, HealthRecord, Sample, StatusRun};
use kms_harness::cluster::Cluster;
use kms_harness::health::kmsctl_status;
use kms_proto::kms::v1::ListKeysRequest;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::oneshot::{self};
use tokio::task::{JoinHandle, JoinSet};

/// The time between two samples of a node. Samples overlap while the node holds its calls.
const INTERVAL: Duration = Duration::from_millis(500);
const PROBE_WITHIN: Duration = Duration::from_secs(1);

/// The running sampler, which also stops on drop.
#[derive(Debug)]
pub struct Sampler {
    running: oneshot::Sender<()>,
    task: JoinHandle<anyhow::Result<HealthRecord>>,
}

impl Sampler {
    /// Starts sampling every node.
    pub fn start(cluster: &Cluster, history: &Arc<History>, roster: &Roster) -> Self {
        let (running, stop) = oneshot::channel();
        let task = tokio::spawn(sample_all(
            cluster.clone(),
            Arc::clone(history),
            roster.clone(),
            stop,
        ));
        Self { running, task }
    }

    /// Stops sampling and returns the record.
    ///
    /// # Errors
    /// Fails if `kmsctl` could not be run.
    pub async fn stop(self) -> anyhow::Result<HealthRecord> {
        drop(self.running);
        self.task.await?
    }
}

async fn sample_all(
    cluster: Cluster,
    history: Arc<History>,
    roster: Roster,
    mut stop: oneshot::Receiver<()>,
) -> anyhow::Result<HealthRecord> {
    let (mut record, mut samples, mut status) = (HealthRecord::default(), JoinSet::new(), JoinSet::new());
    let mut last_served: BTreeMap<String, Moment> = BTreeMap::new();
    while stop.try_recv() == Err(TryRecvError::Empty) {
        for node in roster.regions().iter().flat_map(|region| roster.nodes(region)) {
            samples.spawn(sample_node(node, Arc::clone(&history)));
        }
        tokio::time::sleep(INTERVAL).await;
        while let Some(sample) = samples.try_join_next().transpose()? {
            if sample.served {
                last_served.insert(sample.node.region.clone(), sample.ended);
            }
            record.samples.push(sample);
        }
        if let Some(run) = status.try_join_next() {
            let run: anyhow::Result<StatusRun> = run?;
            record.status_runs.push(run?);
        }
        // The program is expensive, and at other times any exit status is acceptable.
        let has_outage = last_served
            .values()
            .any(|last| history.now() > last + micros(DISAGREEMENT_MAX));
        if has_outage && status.is_empty() {
            status.spawn(run_status(cluster.clone(), Arc::clone(&history)));
        }
    }
    record.samples.extend(samples.join_all().await);
    Ok(record)
}

async fn sample_node(node: Node, history: Arc<History>) -> Sample {
    let before = node.probe.is_ready(PROBE_WITHIN).await;
    let began = history.now();
    // ListKeys uses no key, so a fenced node, which stays ready, serves it too.
    let request = ListKeysRequest {
        limit: Some(1),
        ..Default::default()
    };
    let (mut kms, clock) = (node.kms, Arc::clone(&history));
    let mut read = tokio::spawn(async move {
        // A slower read does not justify readiness, because a node that lags so much must be unready.
        let response = tokio::time::timeout(DISAGREEMENT_MAX, kms.list_keys(request)).await;
        matches!(response, Ok(Ok(_))).then(|| clock.now())
    });
    let timely = tokio::time::timeout(CALL_WITHIN, &mut read).await;
    let ended = history.now();
    let served = matches!(timely, Ok(Ok(Some(_))));
    // The readiness may have changed during the call, so a disagreement must be confirmed.
    let is_confirmed = before != Some(!served) || node.probe.is_ready(PROBE_WITHIN).await == before;
    let outcome = match timely {
        Ok(outcome) => outcome,
        Err(_) => read.await,
    };
    Sample {
        node: node.name,
        began,
        ended,
        ready: before.filter(|_| is_confirmed),
        served,
        succeeded_at: outcome.ok().flatten(),
    }
}

async fn run_status(cluster: Cluster, history: Arc<History>) -> anyhow::Result<StatusRun> {
    let began = history.now();
    let succeeded = kmsctl_status(&cluster).await?.status.success();
    Ok(StatusRun {
        began,
        ended: history.now(),
        succeeded,
    })
}
