//! The audit archive: history outlives every disk, changes to it are found, and its outages affect no call.

mod folder;
mod lost_disks;
mod outage;

use kms_harness::calls::{CALL, SETTLED, with_id};
use kms_harness::client::Kms;
use kms_harness::cluster::Cluster;
use kms_harness::ledger::within;
use kms_harness::wait::until;
use kms_proto::kms::v1::EncryptRequest;
use serde_json::Value;
use std::collections::BTreeSet;
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

const REGION: &str = "us-east-1";

/// The label of these tests in the summary of a test run.
const LABEL: &str = "audit archive";

/// The exit status of `kmsctl` for records that were changed or deleted.
const TAMPERED: i32 = 8;

fn now_ms() -> u128 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap_or_default().as_millis()
}

/// Runs `kmsctl audit`, either through the region or as an auditor who has no configuration.
struct Auditor {
    command: Vec<String>,
    archive: Vec<String>,
}

/// The exit status, standard output and standard error of a command.
#[derive(Debug)]
struct Outcome {
    status: i32,
    output: String,
    errors: String,
}

impl Auditor {
    fn through(cluster: &Cluster) -> Self {
        Self::new(cluster, &cluster.kmsctl_config().to_string_lossy(), &[])
    }

    /// `location` is the value of `--archive`, with any further options.
    fn without_region(cluster: &Cluster, location: &[&str]) -> Self {
        Self::new(cluster, "/nowhere", location)
    }

    fn new(cluster: &Cluster, config: &str, location: &[&str]) -> Self {
        let owned = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
        Self {
            command: owned(&[&cluster.binaries().kmsctl.to_string_lossy(), "--config", config]),
            archive: owned(&[&["--archive"], location].concat()),
        }
    }

    fn run(&self, arguments: &[&str]) -> anyhow::Result<Outcome> {
        let mut kmsctl = Command::new(&self.command[0]);
        kmsctl.args(&self.command[1..]).arg("audit").args(arguments);
        let done = kmsctl.args(&self.archive).output()?;
        Ok(Outcome {
            status: done.status.code().unwrap_or(-1),
            output: String::from_utf8(done.stdout)?,
            errors: String::from_utf8(done.stderr)?,
        })
    }

    /// Returns the matching records, newest first.
    fn search(&self, options: &[&str]) -> anyhow::Result<Vec<Value>> {
        let found = self.run(&[&["search", "--lines", "--limit", "100000"], options].concat())?;
        anyhow::ensure!(found.status == 0, "{found:?}");
        let records = found.output.lines();
        records.map(|line| Ok(serde_json::from_str(line)?)).collect()
    }

    /// Returns the request ids of all Encrypt calls, and checks that each has only one record.
    fn encryptions(&self) -> anyhow::Result<BTreeSet<String>> {
        let records = self.search(&["--event", "Encrypt"])?;
        let times: Vec<_> = records
            .iter()
            .map(|record| record["chain"]["ms"].as_u64())
            .collect();
        anyhow::ensure!(times.is_sorted_by(|a, b| a >= b), "the order is wrong: {times:?}");
        let ids = records.iter().filter_map(|record| record["requestID"].as_str());
        let ids: BTreeSet<String> = ids.map(str::to_owned).collect();
        anyhow::ensure!(ids.len() == records.len(), "a record is shown twice");
        Ok(ids)
    }

    /// Waits until a search finds something.
    async fn wait_for(&self, options: &[&str]) -> anyhow::Result<Vec<Value>> {
        until("a record to be archived", SETTLED, || async {
            let found = self.search(options)?;
            anyhow::ensure!(!found.is_empty(), "nothing matches {options:?}");
            Ok(found)
        })
        .await
    }

    /// Returns the streams of an archive that must be intact.
    fn intact(&self, options: &[&str]) -> anyhow::Result<Vec<Value>> {
        let verified = self.run(&[&["verify", "--output", "json"], options].concat())?;
        anyhow::ensure!(verified.status == 0, "{verified:?}");
        let report: Value = serde_json::from_str(&verified.output)?;
        Ok(report["Streams"].as_array().cloned().unwrap_or_default())
    }

    /// Checks that verification fails, and that it reports `finding`.
    fn finds(&self, finding: &str) -> anyhow::Result<()> {
        let verified = self.run(&["verify"])?;
        let is_found = verified.status == TAMPERED && verified.errors.contains(finding);
        anyhow::ensure!(is_found, "{finding:?} is not reported: {verified:?}");
        Ok(())
    }
}

/// The request id of a call that has succeeded, and the time of its response.
type Answered = (String, u128);

/// About 20 Encrypt calls a second, which end at the first failure.
struct Load {
    stop: oneshot::Sender<()>,
    calls: JoinHandle<(Vec<Answered>, Option<tonic::Status>)>,
}

impl Load {
    fn start(mut clients: Vec<Kms>, key_id: &str) -> Self {
        let (stop, mut stopped) = oneshot::channel();
        let request = EncryptRequest {
            key_id: key_id.to_owned(),
            plaintext: b"archived".to_vec(),
            ..Default::default()
        };
        let calls = tokio::spawn(async move {
            let mut answered = Vec::new();
            while stopped.try_recv() == Err(oneshot::error::TryRecvError::Empty) {
                let id = format!("call-{}", answered.len());
                clients.rotate_left(1);
                match clients[0]
                    .encrypt(with_id(within(request.clone(), CALL), &id))
                    .await
                {
                    Ok(_) => answered.push((id, now_ms())),
                    Err(status) => return (answered, Some(status)),
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            (answered, None)
        });
        Self { stop, calls }
    }

    /// Returns the calls that succeeded, and the failure that ended them early, if any.
    async fn end(self) -> anyhow::Result<(Vec<Answered>, Option<tonic::Status>)> {
        drop(self.stop);
        Ok(self.calls.await?)
    }
}
