//! Carrying out what a commit asks of this node. Effects are hints; what they ask for is also found by looking.

use crate::audit::Audit;
use crate::service::cache::MaterialCache;
use kms_domain::Effect;
use kms_raft::EmittedEffect;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Carries out effects until the node ends.
pub(crate) async fn apply_effects(
    mut effects: mpsc::Receiver<EmittedEffect>,
    cache: Arc<MaterialCache>,
    replication: kms_replication::Handle,
    audit: Arc<Audit>,
) {
    while let Some(emitted) = effects.recv().await {
        match emitted.effect {
            Effect::Evict { key, material } => cache.evict(&key, material.as_ref()),
            Effect::Ship { peer } => replication.wake(&peer),
            Effect::Record(event) => audit.record_key_event(emitted.log_index, event),
            // Found at the next look, which is at most a second away.
            Effect::MakeRotationMaterial { .. } => {}
        }
    }
}
