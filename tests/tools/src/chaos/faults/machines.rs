//! Faults of a node's machine: pauses, clock jumps, a full or lost disk, failed syncs and flipped bits.

use super::{FaultInjector, FaultResult, STOP_WITHIN, WORKING_WITHIN, done};
use crate::bench::scale::folder_bytes;
use crate::chaos::plan::{Step, one_of};
use anyhow::Context;
use kms_harness::block_device::{BlockDevice, Filler};
use kms_harness::faults;
use kms_harness::names::NodeName;
use kms_harness::packet_filter::start_node;
use kms_harness::programs;
use kms_harness::wait::until;
use nix::sys::signal::Signal;
use nix::sys::statvfs::statvfs;
use rand::RngExt;
use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::task::block_in_place;

/// The minimum duration of a pause or a full disk: longer than a Raft election takes.
const STALL_MIN: Duration = Duration::from_millis(1_500);

/// The possible clock jumps: a minute, an hour or a year, in either direction.
const JUMPS_MS: [i64; 6] = [
    60_000,
    -60_000,
    3_600_000,
    -3_600_000,
    31_536_000_000,
    -31_536_000_000,
];

/// Free space on the temporary disk, beyond the node's files and 25 % for file system overhead.
const SPARE_MIB: u64 = 96;

impl FaultInjector<'_> {
    pub(super) async fn freeze(&self, step: &Step, nodes: &[NodeName]) -> anyhow::Result<String> {
        let signal = |signal| {
            nodes
                .iter()
                .try_for_each(|node| self.cluster.node(node).signal(signal))
        };
        signal(Signal::SIGSTOP)?;
        let held = step.held + STALL_MIN;
        tokio::time::sleep(held).await;
        signal(Signal::SIGCONT)?;
        Ok(format!("for {} ms", held.as_millis()))
    }

    pub(super) async fn jump_clock(&mut self, step: &Step, victim: &NodeName) -> anyhow::Result<String> {
        let by = one_of(&JUMPS_MS, &mut self.random).context("no clock offsets are defined")?;
        let file = faults::set(self.cluster, victim, faults::CLOCK_OFFSET, by)?;
        tokio::time::sleep(step.held).await;
        fs::remove_file(file)?;
        Ok(format!("{victim} by {by} ms, and back"))
    }

    /// Starts a node without its data, and runs `kmsctl recover` until it is a voter again. The first run is killed.
    pub(super) async fn wipe(&mut self, victim: &NodeName) -> anyhow::Result<String> {
        let began = Instant::now();
        block_in_place(|| self.cluster.kill(victim))?;
        fs::remove_dir_all(self.cluster.node(victim).data())?;
        start_node(self.cluster, victim)?;

        let killed_after = Duration::from_millis(self.random.random_range(50..4_000));
        let cluster = &*self.cluster;
        let recover = || async {
            let mut command = programs::command(&cluster.binaries().kmsctl);
            command.arg("--config").arg(cluster.kmsctl_config());
            command
                .args(["recover", "--yes", "--disks-are-gone"])
                .output()
                .await
        };
        drop(tokio::time::timeout(killed_after, recover()).await);

        // The command's exit status also covers what earlier faults have left for review.
        until("the node to be a voter", WORKING_WITHIN, || async {
            let output = recover().await?;
            let status = cluster.status(victim).await?;
            let mut voters = status.members.iter().filter(|member| member.voter);
            anyhow::ensure!(
                voters.any(|member| member.store_id == status.store_id),
                "{output:?}"
            );
            Ok(())
        })
        .await?;
        Ok(format!(
            "{victim} recovered in {} ms",
            began.elapsed().as_millis()
        ))
    }

    /// Makes the node's syncs fail, checks that the node exits, and restarts it.
    pub(super) async fn fail_sync(&self, victim: &NodeName) -> anyhow::Result<String> {
        let files = self.cluster.node(victim);
        let fault = faults::set(self.cluster, victim, faults::FAILING_SYNC, "")?;
        let ended = until("the node to exit", STOP_WITHIN, || async {
            anyhow::ensure!(files.running().is_none(), "the node is still running");
            Ok(File::open(files.data().join("lock"))?.try_lock()?)
        })
        .await;
        fs::remove_file(fault)?;
        ended?;
        start_node(self.cluster, victim)?;
        Ok(format!("{victim} exited"))
    }

    /// Fills a node's disk for a while. The node must keep running.
    pub(super) async fn fill_disk(&self, step: &Step, victim: &NodeName) -> anyhow::Result<FaultResult> {
        let files = self.cluster.node(victim);
        let data = files.data();
        let fill = async |_: &BlockDevice| {
            let before = self.log_length(victim)?;
            let filler = Filler::start(&data)?;
            until("the disk to be full", WORKING_WITHIN, || async {
                anyhow::ensure!(
                    statvfs(&data)?.blocks_available() == 0,
                    "the disk still has free space"
                );
                Ok(())
            })
            .await?;
            tokio::time::sleep(step.held + STALL_MIN).await;
            drop(filler);
            let mut problems = self.ready(std::slice::from_ref(&victim.region)).await;
            // The readiness check skips a node that has exited. Quote only this fault's part of the log,
            // because the failed syncs of other steps also report a lack of space.
            if files.running().is_none() {
                let log = self.log_since(victim, before)?;
                problems.push(format!("{victim} exited on a full disk:\n{log}"));
            }
            Ok(problems)
        };
        let mut problems = Box::pin(self.on_own_disk(victim, fill)).await?;
        problems.extend(self.ready(std::slice::from_ref(&victim.region)).await);
        Ok(done(step, victim.to_string(), None, &problems))
    }

    /// Moves a node to a file system of its own, runs `fault`, and moves the node back.
    pub(super) async fn on_own_disk<T>(
        &self,
        victim: &NodeName,
        fault: impl AsyncFnOnce(&BlockDevice) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let files = self.cluster.node(victim);
        let (data, staging, image) = (
            files.data(),
            files.folder.join("aside"),
            files.folder.join("disk.ext4"),
        );
        block_in_place(|| self.cluster.stop(victim))?;
        let size_mib = (folder_bytes(&data)? >> 20) * 5 / 4 + SPARE_MIB;
        fs::rename(&data, &staging)?;
        let device = BlockDevice::with_size(size_mib, image.clone(), data.clone())?;
        copy(&staging, &data).await?;
        fs::remove_dir_all(&staging)?;
        let outcome = async {
            start_node(self.cluster, victim)?;
            self.cluster.region_ready(&victim.region).await?;
            fault(&device).await
        };
        let outcome = outcome.await;
        block_in_place(|| self.cluster.stop(victim))?;
        copy(&data, &staging).await?;
        drop(device);
        fs::rename(staging, data)?;
        fs::remove_file(image)?;
        start_node(self.cluster, victim)?;
        outcome
    }

    /// Flips one bit in a data file. The node must either serve as before, or log the file's name and exit.
    /// If it exits, the original file is restored.
    pub(super) async fn flip_bit(&mut self, victim: &NodeName) -> anyhow::Result<String> {
        let files = self.cluster.node(victim);
        block_in_place(|| self.cluster.stop(victim))?;
        let data = files.data();
        let mut kinds = vec![
            (data.join("log.redb"), "log.redb"),
            (data.join("image/db"), "image"),
        ];
        let snapshots = fs::read_dir(data.join("snapshots"))
            .into_iter()
            .flatten()
            .flatten();
        kinds.extend(snapshots.map(|file| (file.path(), "snapshot")));
        kinds.retain(|(path, _)| path.metadata().is_ok_and(|file| file.len() > 0));
        let (path, word) = one_of(&kinds, &mut self.random).context("the node has no data files")?;
        let whole = fs::read(path)?;
        let mut corrupted = whole.clone();
        let at = self.random.random_range(0..whole.len());
        corrupted[at] ^= 1 << self.random.random_range(0..8);
        fs::write(path, corrupted)?;
        let before = self.log_length(victim)?;
        let serves = start_node(self.cluster, victim).is_ok()
            && until("the node to serve or exit", WORKING_WITHIN, || async {
                match files.running() {
                    Some(_) => self.cluster.answers(victim).await.map(|()| true),
                    None => Ok(false),
                }
            })
            .await?;
        if !serves {
            let log = self.log_since(victim, before)?;
            anyhow::ensure!(log.contains(word) && !log.contains("panicked"), "{log}");
            fs::write(path, whole)?;
            start_node(self.cluster, victim)?;
        }
        let outcome = if serves {
            "the node serves"
        } else {
            "the node exited and named the file"
        };
        Ok(format!("byte {at} of {victim}'s {word}: {outcome}"))
    }

    fn log_length(&self, node: &NodeName) -> anyhow::Result<usize> {
        Ok(usize::try_from(self.cluster.node(node).log().metadata()?.len())?)
    }

    fn log_since(&self, node: &NodeName, length: usize) -> anyhow::Result<String> {
        let log = fs::read(self.cluster.node(node).log())?;
        Ok(String::from_utf8_lossy(&log[length..]).into_owned())
    }
}

/// Copies a data folder without creating sparse files, because the node wrote none. Deletes the
/// reserved-space files first; the node recreates them.
async fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    for reserve in ["reserve", "audit/reserve"].map(|name| from.join(name)) {
        if reserve.exists() {
            fs::remove_file(reserve)?;
        }
    }
    let mut command = programs::command("cp");
    command.args(["-aT", "--sparse=never"]).args([from, to]);
    programs::run("cp", &mut command, WORKING_WITHIN).await.map(drop)
}
