//! Checks whether other regions have a key material that this region lacks.
//!
//! A ciphertext that names unknown material is either corrupt, or valid but newer than this region's copy of
//! the key. The difference matters, because a caller may discard a ciphertext that is reported as invalid.
//! Only the key's other copies can settle it.

use std::sync::Arc;
use std::time::Duration;

use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{MaterialId, RegionName};
use kms_proto::internal::replication::v1 as pb;
use tokio::task::JoinSet;

use super::Handle;
use super::questions::ask;
use crate::key_name::encode_key_name;

/// Maximum concurrent checks per node, so that a flood of corrupt ciphertexts cannot use up the other
/// regions' capacity for replication.
pub(super) const INQUIRIES_AT_ONCE_MAX: usize = 2;

impl Handle {
    /// Whether all `regions` confirm that they do not have the material.
    ///
    /// Returns `false` immediately if the last heartbeat to one of them failed. Also returns `false` after
    /// `wait_max` or the heartbeat timeout, whichever is shorter.
    pub async fn all_lack_material(
        &self,
        regions: &[RegionName],
        key: &KeyName,
        material: &MaterialId,
        wait_max: Duration,
    ) -> bool {
        self.all_confirm(regions, question_about(key, material), wait_max)
            .await
    }

    /// Whether `region` confirms that this one may recover a deleted key. It must lack the key's `material`, and must
    /// not have been the primary in a later epoch than `last_epoch_counter`.
    pub async fn allows_recovery(
        &self,
        region: &RegionName,
        key: &KeyName,
        material: &MaterialId,
        last_epoch_counter: Option<u64>,
        wait_max: Duration,
    ) -> bool {
        let question = pb::CheckMaterialRequest {
            last_epoch_counter,
            ..question_about(key, material)
        };
        self.all_confirm(std::slice::from_ref(region), question, wait_max)
            .await
    }

    async fn all_confirm(
        &self,
        regions: &[RegionName],
        question: pb::CheckMaterialRequest,
        wait_max: Duration,
    ) -> bool {
        let shared = &self.shared;
        let state = shared.region.state();
        let peers: Option<Vec<_>> = regions
            .iter()
            .map(|region| {
                shared
                    .heartbeats
                    .client_of(region)
                    .and(state.peer(region).cloned())
            })
            .collect();
        let Some(peers) = peers else {
            return false;
        };

        let timeout = wait_max.min(shared.limits.heartbeat_timeout);
        let all_lack = async {
            let _turn = shared.inquiries.acquire().await;
            let mut calls = JoinSet::new();
            for peer in peers {
                let shared = Arc::clone(shared);
                let question = question.clone();
                calls.spawn(async move {
                    ask(&shared, &peer, question, timeout).await.inspect_err(
                        |error| tracing::debug!(peer = %peer.name, %error, "failed to ask about a key material"),
                    )
                });
            }

            while let Some(answer) = calls.join_next().await {
                if !matches!(answer, Ok(Ok(answer)) if answer.lacks_material) {
                    return false;
                }
            }
            true
        };

        tokio::time::timeout(timeout, all_lack).await.unwrap_or(false)
    }
}

fn question_about(key: &KeyName, material: &MaterialId) -> pb::CheckMaterialRequest {
    pb::CheckMaterialRequest {
        key: Some(encode_key_name(key)),
        material_id: material.0.to_vec(),
        ..Default::default()
    }
}
