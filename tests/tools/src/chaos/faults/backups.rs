//! Mishaps of a region's backup store.

use super::{FaultInjector, FaultResult, done};
use crate::chaos::plan::{Step, one_of};
use anyhow::Context;
use kms_harness::continuous_backup::{region_store, stored_files, toggle_mount, wait_until_restorable};
use rand::RngExt;
use std::fs;
use std::time::Duration;

/// The leader uploads at least one segment in this time.
const UNMOUNTED_AT_LEAST: Duration = Duration::from_secs(2);

impl FaultInjector<'_> {
    /// Damages the newest backup or one of the newest segments.
    pub(super) async fn damage_backup(&mut self, step: &Step) -> anyhow::Result<FaultResult> {
        let folder = region_store(self.cluster, &step.fault.region);
        let mut files: Vec<_> = stored_files(&folder, "segment")?
            .into_iter()
            .rev()
            .take(3)
            .collect();
        files.extend(stored_files(&folder, "backup")?.pop());
        let file = one_of(&files, &mut self.random).context("the store is empty")?;
        let mut bytes = fs::read(file)?;
        let mishap = match self.random.random_range(0..3) {
            0 => fs::write(file, "").map(|()| "emptied"),
            1 if !bytes.is_empty() => {
                let position = self.random.random_range(0..bytes.len());
                bytes[position] ^= 1;
                fs::write(file, bytes).map(|()| "altered")
            }
            _ => fs::remove_file(file).map(|()| "deleted"),
        }?;
        let name = file.file_name().unwrap_or_default().display();
        Ok(self.await_repair(step, format!("{mishap} {name}")).await)
    }

    pub(super) async fn unmount_backups(&self, step: &Step) -> anyhow::Result<FaultResult> {
        let folder = region_store(self.cluster, &step.fault.region);
        let held = step.held.max(UNMOUNTED_AT_LEAST);
        toggle_mount(&folder)?;
        tokio::time::sleep(held).await;
        toggle_mount(&folder)?;
        Ok(self.await_repair(step, format!("for {held:.1?}")).await)
    }

    async fn await_repair(&self, step: &Step, detail: String) -> FaultResult {
        let repaired = wait_until_restorable(self.cluster, &step.fault.region).await;
        let problem = repaired.err().map(|error| format!("{error:#}"));
        done(step, detail, None, problem.as_slice())
    }
}
