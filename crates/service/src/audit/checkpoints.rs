//! Signs the trail every few seconds with the region's key, and records the heads of other nodes' trails.
//!
//! Because other nodes and regions record each trail's head, truncation is detectable, and rewriting a trail
//! requires control of all their machines.

use super::Audit;
use kms_domain::vocabulary::RegionName;
use kms_replication::Witness;
use kms_trail::{Checkpoint, Head, Hex, Note, Trail, changes_of, signed_fields};
use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval, sleep};

/// The time between two checkpoints.
const INTERVAL: Duration = Duration::from_secs(5);

/// The retry interval and the number of attempts for the first checkpoint after start-up. After a restore,
/// the former nodes' trails cannot be verified without it.
const FIRST_INTERVAL: Duration = Duration::from_millis(100);
const FIRST_ATTEMPTS: usize = 20;

/// The maximum size of the heads reported to another region.
const REPORT_BYTES_MAX: usize = 8 << 10;

/// The maximum number of other trails that are tracked.
const OTHERS_MAX: usize = 1_000;

/// The heads (last lines) of this node's trails and of the trails that it witnesses.
#[derive(Default)]
pub(super) struct Heads {
    /// The last signed head of this node's trail.
    own: Option<Head>,
    /// The last signed head of this node's chain of changes.
    changes: Option<Head>,
    known: BTreeMap<(String, u64), Head>,
    /// The heads from `known` that a checkpoint in this node's trail already records.
    written: BTreeMap<(String, u64), Head>,
}

impl Heads {
    fn update(&mut self, head: Head) {
        let id = (head.region.clone(), head.node);
        if self.known.contains_key(&id) || self.known.len() < OTHERS_MAX {
            self.known.insert(id, head);
        }
    }

    /// Returns the known heads that have changed since a checkpoint last recorded them.
    fn unrecorded(&self) -> Vec<Head> {
        let is_new = |(id, head): &(&(String, u64), &Head)| self.written.get(*id) != Some(*head);
        self.known
            .iter()
            .filter(is_new)
            .map(|(_, head)| head.clone())
            .collect()
    }
}

impl Audit {
    /// Writes checkpoints periodically until the node stops. Also deletes expired copies of trails, and
    /// enables the trail's journal.
    pub async fn sign_periodically(self: Arc<Self>) {
        tokio::join!(self.write_checkpoints(), self.enable_journal());
    }

    async fn write_checkpoints(&self) {
        for _ in 0..FIRST_ATTEMPTS {
            self.sign().await;
            if self.heads().own.is_some() {
                break;
            }
            sleep(FIRST_INTERVAL).await;
        }
        let mut tick = interval(INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tick.tick().await;
            self.refresh_member_heads().await;
            self.expire_copies().await;
            self.sign().await;
        }
    }

    /// Writes a checkpoint if this trail has grown or another trail's head has changed.
    pub async fn sign(&self) {
        let _signing = self.signing.lock().await;
        self.sign_changes().await;
        self.sign_main_trail().await;
    }

    /// Writes a checkpoint to the trail of changes, if there is one and it has grown.
    async fn sign_changes(&self) {
        let Some(changes) = self.trail.changes() else {
            return;
        };
        let Some(head) = self.head_of(changes, changes_of(self.writer())) else {
            return;
        };
        let is_new = self.heads().changes.as_ref() != Some(&head);
        if !is_new {
            return;
        }

        let written = self.write_checkpoint(changes, &head, Vec::new()).await;
        if written.is_some() {
            self.heads().changes = Some(head);
        }
    }

    /// Writes a checkpoint with the new heads of this and other trails, and stores this trail's position.
    async fn sign_main_trail(&self) {
        let Some(own) = self.head_of(&self.trail, self.writer()) else {
            return;
        };
        let sequence = own.sequence;
        let digest = own.digest;
        let (is_new, seen) = {
            let heads = self.heads();
            (heads.own.as_ref() != Some(&own), heads.unrecorded())
        };
        if !is_new && seen.is_empty() {
            return;
        }

        let written = self.write_checkpoint(&self.trail, &own, seen.clone()).await;
        if written.is_none() {
            return;
        }

        {
            let mut heads = self.heads();
            heads.own = Some(own);
            heads.written.extend(
                seen.into_iter()
                    .map(|head| ((head.region.clone(), head.node), head)),
            );
        }

        if let Err(error) = self.disk.save_trail_head(sequence, digest.0).await {
            tracing::warn!(%error, "cannot store the position of the audit trail in the data folder");
        }
    }

    fn heads(&self) -> MutexGuard<'_, Heads> {
        self.heads.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn head_of(&self, trail: &Trail, id: u64) -> Option<Head> {
        let (sequence, digest) = trail.status().head?;
        Some(Head {
            region: self.region.clone(),
            node: id,
            sequence,
            digest,
        })
    }

    /// Signs a trail up to `head`. Returns `None` if the checkpoint was not written.
    async fn write_checkpoint(&self, trail: &Trail, head: &Head, seen: Vec<Head>) -> Option<()> {
        // There is no signing key before bootstrap, and there are no calls to sign either.
        let key = self.keyring.signing_key(&self.node.view().state).ok()?;
        let signature = key.sign(&signed_fields(&self.cluster, head)).ok()?;
        let checkpoint = Checkpoint {
            cluster: self.cluster.clone(),
            head: head.clone(),
            key: Hex(*key.verifying_key().as_bytes()),
            signature: Hex(signature.0),
            seen,
        };
        trail.note(&Note::Checkpoint(Box::new(checkpoint))).await.ok()
    }

    /// Returns the last signed head of this node's trail as JSON, or an empty string if there is none.
    pub(super) fn signed_head(&self) -> String {
        let head = self.heads().own.clone();
        head.and_then(|head| serde_json::to_string(&head).ok())
            .unwrap_or_default()
    }

    /// Fetches the signed heads of the other members' trails.
    async fn refresh_member_heads(&self) {
        for (node, head) in self.heads_of_others().await {
            let head = serde_json::from_str(&head).ok();
            if let Some(head) = head.filter(|head: &Head| (&head.region, head.node) == (&self.region, node)) {
                self.heads().update(head);
            }
        }
    }
}

impl Witness for Audit {
    fn trail_heads(&self) -> Vec<u8> {
        let heads = self.heads();
        let others = heads.known.values().filter(|head| head.region == self.region);
        let mut report: Vec<&Head> = heads.own.iter().chain(others).collect();
        loop {
            let bytes = serde_json::to_vec(&report).unwrap_or_default();
            if bytes.len() <= REPORT_BYTES_MAX || report.pop().is_none() {
                return bytes;
            }
        }
    }

    fn record_trail_heads(&self, region: &RegionName, heads: &[u8]) {
        let heads: Vec<Head> = serde_json::from_slice(heads).unwrap_or_default();
        let mut known = self.heads();
        for head in heads {
            if head.region == region.as_str() {
                known.update(head);
            }
        }
    }
}
