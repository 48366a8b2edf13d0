//! Performs the side effects of applied log entries: cache evictions and replication wake-ups. The
//! leader's own work does not depend on effects: it is also found by polling.

use kms_domain::Effect;
use kms_keyring::cache::MaterialCache;
use kms_raft::EmittedEffect;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Handles each effect until the node stops.
pub async fn apply_effects(
    mut effects: mpsc::Receiver<EmittedEffect>,
    cache: Arc<MaterialCache>,
    replication: kms_replication::Handle,
) {
    while let Some(emitted) = effects.recv().await {
        match emitted.effect {
            Effect::Evict { key, material } => cache.evict(&key, material.as_ref()),
            Effect::Ship { peer } => replication.wake(&peer),
            Effect::ShipFirst { peer, record } => replication.ship_first(&peer, record),
            // The leader's next poll, at most a second away, finds the due rotation.
            Effect::GenerateRotationMaterial { .. } => {}
        }
    }
}
