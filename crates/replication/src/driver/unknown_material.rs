//! A ciphertext names a material that is not here: it is damaged, or this region is behind. Only the key's other copies can tell, and a
//! caller who is told that its ciphertext is invalid may throw it away.

use std::time::Duration;

use kms_domain::key::KeyName;
use kms_domain::vocabulary::{MaterialId, RegionName};
use kms_proto::internal::replication::v1 as pb;
use tokio::task::JoinSet;

use super::Handle;
use crate::key_name::encode_key_name;

/// Such questions of one node at a time: whoever sends damaged ciphertexts must not keep other regions from taking shipments.
pub(super) const INQUIRIES_AT_ONCE_MAX: usize = 2;

impl Handle {
    /// Whether each of these regions says now that it has no such material. One that has not answered its last greeting is not waited for,
    /// and nobody longer than for a greeting, or than there is `wait_max`.
    pub async fn all_lack(
        &self,
        regions: &[RegionName],
        key: &KeyName,
        material: &MaterialId,
        wait_max: Duration,
    ) -> bool {
        let shared = &self.shared;
        let clients: Option<Vec<_>> = regions
            .iter()
            .map(|region| shared.heartbeats.client_of(region))
            .collect();
        let Some((clients, own)) = clients.zip(shared.region.state().region().cloned()) else {
            return false;
        };
        let request = pb::GreetRequest {
            incarnation: own.incarnation.0.to_vec(),
            key: Some(encode_key_name(key)),
            material_id: material.0.to_vec(),
            ..Default::default()
        };
        let all_lack = async {
            let _turn = shared.inquiries.acquire().await;
            let mut calls = JoinSet::new();
            for mut client in clients {
                let request = request.clone();
                calls.spawn(async move { client.greet(request).await });
            }
            while let Some(answer) = calls.join_next().await {
                if !matches!(answer, Ok(Ok(answer)) if answer.get_ref().lacks_material) {
                    return false;
                }
            }
            true
        };
        tokio::time::timeout(wait_max.min(shared.limits.heartbeat_timeout), all_lack)
            .await
            .unwrap_or(false)
    }
}
