//! Bootstrap: the first command in a region's log.

use crate::commands::Outcome;
use crate::model::command::Bootstrap;
use crate::model::rows::{Region, Row};
use crate::vocabulary::Timestamp;
use crate::{Changes, KmsError, Reply, State};
use std::sync::Arc;

/// Creates the region with its first wrapping key and HPKE key pair. Log time starts at zero, so that no
/// single clock is trusted before the first Pulse has readings from a majority.
pub(crate) fn handle(state: &State, command: &Bootstrap) -> Outcome {
    if state.region().is_some() {
        return Err(KmsError::Bootstrap("the region is already bootstrapped".into()));
    }
    if !is_cluster_name(&command.cluster) {
        return Err(KmsError::Validation(
            "a cluster name must be 1 to 64 characters from a-z, 0-9 and hyphen".into(),
        ));
    }
    if command.wrapping_key.retired {
        return Err(KmsError::Validation("wrapping key 1 must not be retired".into()));
    }
    let mut changes = Changes::none();
    changes.put(Row::Region(Arc::new(Region {
        cluster: command.cluster.clone(),
        name: command.region.clone(),
        incarnation: command.incarnation,
        feature_level: command.feature_level,
        log_time: Timestamp::default(),
        wrapping_key: command.wrapping_key.id,
        hpke_key: command.hpke_key.id,
        signing_public: command.signing_public,
        signing_private_wrapped: command.signing_private_wrapped.clone(),
        alias_revision: 0,
        fenced: false,
        rollback_reporters: Default::default(),
        dismissed_by: None,
        default_partners: [].into(),
        restored_copy: None,
        failover_suspended_until: None,
        applies_removals: false,
        as_of: None,
        restored_at: None,
        backup_required: false,
        covered_index: 0,
        covered_at: None,
        backup_store: None,
        settled_histories: Vec::new(),
        is_witness: command.is_witness,
    })));
    changes.put(Row::WrappingKey(Arc::new(command.wrapping_key.clone())));
    changes.put(Row::HpkeKey(Arc::new(command.hpke_key.clone())));
    Ok((Reply::Done, changes))
}

fn is_cluster_name(name: &str) -> bool {
    let allowed = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
    (1..=64).contains(&name.len()) && name.bytes().all(allowed)
}
