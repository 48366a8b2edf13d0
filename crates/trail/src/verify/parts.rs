//! Verification of parts of trails, as an archive holds them. The caller decides which lines may be absent.

use super::{TrailId, Verifier};
use crate::Head;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Parts {
    /// Whether the next line may have any position.
    may_jump: bool,
    /// Checkpoints after this time do not count for `witnessed`.
    until_ms: u64,
    /// The newest line of each trail that a checkpoint has witnessed, and when that first happened.
    witnessed: BTreeMap<TrailId, (u64, u64)>,
}

impl Parts {
    pub(super) fn take_jump(&mut self) -> bool {
        std::mem::take(&mut self.may_jump)
    }

    /// Records the heads in a checkpoint that was written at `ms`.
    pub(super) fn record(&mut self, heads: &[Head], ms: u64) {
        if ms > self.until_ms {
            return;
        }
        for head in heads {
            let newest = self.witnessed.entry((head.region.clone(), head.node));
            let newest = newest.or_insert((head.sequence, ms));
            if head.sequence > newest.0 || (head.sequence == newest.0 && ms < newest.1) {
                *newest = (head.sequence, ms);
            }
        }
    }
}

impl Verifier {
    /// Returns a verifier that trusts `key`, and reports no lines as missing before or after those it reads.
    pub(crate) fn of_parts(key: &str, witnessed_until_ms: u64) -> Self {
        Self {
            parts: Some(Parts {
                until_ms: witnessed_until_ms,
                ..Parts::default()
            }),
            ..Self::trusting(key)
        }
    }

    /// Accepts any position for the next line.
    pub(crate) const fn allow_jump(&mut self) {
        if let Some(parts) = &mut self.parts {
            parts.may_jump = true;
        }
    }

    /// Returns the newest witnessed line of each node of a region, with the time at which it was witnessed.
    pub(crate) fn witnessed(&self, region: &str) -> Vec<(u64, (u64, u64))> {
        let witnessed = self.parts.iter().flat_map(|parts| &parts.witnessed);
        let of_region = witnessed.filter(|((of, _), _)| of == region);
        of_region.map(|((_, node), newest)| (*node, *newest)).collect()
    }
}
