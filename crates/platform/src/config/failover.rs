//! The optional `[failover]` section, which lets a site take over from a silent one without an operator.

use super::{Config, Mode};
use kms_proto::automatic_failover::delay_problem;
use serde::Deserialize;

/// The settings of automatic failover.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Failover {
    /// How long another site must be down, in seconds.
    pub automatic_after_s: u32,
}

impl Config {
    pub(super) fn failover_problem(&self) -> Option<(&'static str, String)> {
        let after_s = self.failover?.automatic_after_s;
        if self.witness {
            return Some((
                "failover",
                "has no effect in a witness, which only votes".to_owned(),
            ));
        }
        let problem = delay_problem(after_s, self.mode == Mode::Development)?;
        Some(("failover.automatic_after_s", problem))
    }
}
