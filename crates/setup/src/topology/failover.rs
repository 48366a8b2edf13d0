//! The `[failover]` section, which makes failover and failback automatic.

use super::Topology;
use anyhow::{bail, ensure};
use kms_proto::automatic_failover::{REQUESTER, delay_problem};
use serde::{Deserialize, Serialize};

/// The section is copied into the configuration of every site's nodes.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Failover {
    automatic_after_s: u32,
}

impl Topology {
    pub(super) fn validate_failover(&self) -> anyhow::Result<()> {
        let Some(failover) = &self.failover else {
            return Ok(());
        };
        if let Some(problem) = delay_problem(failover.automatic_after_s, self.is_development()) {
            bail!("failover.automatic_after_s {problem}");
        }

        ensure!(
            self.regions.len() >= 3,
            "[failover] needs three regions, so that a majority is left without one. Add a witness"
        );
        ensure!(
            self.operators.iter().all(|name| name != REQUESTER),
            "with [failover], the audit trail uses the name {REQUESTER:?}, so no operator can have it"
        );
        Ok(())
    }
}
