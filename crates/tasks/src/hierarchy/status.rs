//! Reports the progress of rotations to operators and as metrics.

use kms_crypto::wrap::RootKeyId;
use kms_domain::State;
use kms_domain::model::key_hierarchy::{RetiringKey, RootRotation};
use kms_domain::vocabulary::{NodeId, Timestamp};
use kms_proto::admin::v1;
use metrics::gauge;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::Hierarchy;
use kms_service::metadata::timestamp;

/// How often the metrics are updated.
const METRICS_INTERVAL: Duration = Duration::from_secs(1);

/// Re-wrapping that lasts longer than this counts as waiting. `kmsctl status` uses the same limit.
const REWRAP_MS_MAX: u64 = 6 * 3_600_000;

pub(super) async fn export_metrics(node: Arc<Hierarchy>) {
    loop {
        set_gauges(&node.raft.view().state);
        tokio::time::sleep(METRICS_INTERVAL).await;
    }
}

fn set_gauges(state: &State) {
    let row = state.key_hierarchy();
    let is_stuck = |key: &RetiringKey| {
        state.secrets_wrapped_by(key.id) > 0 && state.log_time().since_ms(key.replaced_at) > REWRAP_MS_MAX
    };
    let is_waiting = row.is_some_and(|row| {
        row.root_rotation.is_some()
            || row.destruction_needs_root_rotation()
            || row.retiring.iter().any(is_stuck)
    });
    let destroyed_before = row.and_then(|row| row.destroyed_before).unwrap_or_default();
    gauge!("kms_rotation_waiting").set(u8::from(is_waiting));
    gauge!("kms_wrapping_keys_retiring").set(state.retiring_keys().len() as f64);
    gauge!("kms_secrets_to_rewrap").set(state.secrets_to_rewrap() as f64);
    gauge!("kms_destroyed_before_timestamp_seconds").set((destroyed_before.0 / 1_000) as f64);
}

/// Describes the region's own keys. Returns `None` before bootstrap.
pub fn status(state: &State, members: &BTreeSet<NodeId>) -> Option<v1::KeyHierarchy> {
    let unrotated = v1::KeyHierarchy {
        root_key_id: RootKeyId(state.root_key_id()?).to_string(),
        wrapping_key_id: state.region()?.wrapping_key,
        ..v1::KeyHierarchy::default()
    };
    let Some(row) = state.key_hierarchy() else {
        return Some(unrotated);
    };
    let is_future = |at: &Timestamp| *at > state.log_time();
    let retiring = row.retiring.iter().map(|key| v1::RetiringWrappingKey {
        id: key.id,
        replaced_at: Some(timestamp(key.replaced_at)),
        secret_count: state.secrets_wrapped_by(key.id),
        sessions_until: key.sessions_until.filter(is_future).map(timestamp),
    });
    let former = row.former_root_keys.iter().map(|key| v1::FormerRootKey {
        id: RootKeyId(key.id).to_string(),
        replaced_at: Some(timestamp(key.replaced_at)),
    });
    let rotation = row.root_rotation.as_ref();
    Some(v1::KeyHierarchy {
        retiring_wrapping_keys: retiring.collect(),
        wrapping_key_period_days: row.schedule.map(|schedule| schedule.period_days),
        next_wrapping_key_rotation: row.schedule.map(|schedule| timestamp(schedule.next)),
        root_key_rotation: rotation.map(|rotation| root_key_rotation(rotation, members)),
        former_root_keys: former.collect(),
        destruction_started_at: row.destruction.map(|started| timestamp(started.started_at)),
        destruction_needs_root_key_rotation: rotation.is_none() && row.destruction_needs_root_rotation(),
        destroyed_before: row.destroyed_before.map(timestamp),
        ..unrotated
    })
}

fn root_key_rotation(rotation: &RootRotation, members: &BTreeSet<NodeId>) -> v1::RootKeyRotation {
    let waiting = members.iter().filter(|node_id| !rotation.is_done(**node_id));
    let waiting = waiting.map(|&node_id| v1::WaitingNode {
        node_id,
        problem: rotation
            .report_of(node_id)
            .and_then(|report| report.problem.clone()),
    });
    v1::RootKeyRotation {
        old_root_key_id: RootKeyId(rotation.old_key).to_string(),
        new_root_key_id: RootKeyId(rotation.new_key).to_string(),
        started_at: Some(timestamp(rotation.started_at)),
        committed: rotation.committed,
        unconfirmed_seals: rotation.unconfirmed_seals.iter().cloned().collect(),
        waiting_for: waiting.collect(),
        destroys: rotation.destroys,
    }
}
