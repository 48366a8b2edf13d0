//! Checks that no other region has a key that this region is about to adopt.
//!
//! A second adoption, in another region or after a restore, would give one id two unrelated materials.

use std::time::Duration;

use kms_domain::model::key::KeyName;
use kms_domain::model::rows::PeerRegion;
use kms_proto::internal::replication::v1 as pb;

use super::Handle;
use super::connection::call_promptly;
use crate::key_name::{decode_key_name, encode_key_name};

const TIMEOUT: Duration = Duration::from_secs(5);

impl Handle {
    /// Returns those of `keys` that the peer has or had, or `None` if it does not respond. A release that cannot
    /// have adopted keys returns none.
    pub async fn keys_known_to(&self, peer: &PeerRegion, keys: &[KeyName]) -> Option<Vec<KeyName>> {
        let request = &pb::GreetRequest {
            incarnation: self.shared.region.state().region()?.incarnation.0.to_vec(),
            keys_to_adopt: keys.iter().map(encode_key_name).collect(),
            ..Default::default()
        };
        let response = call_promptly(&self.shared, peer, TIMEOUT, |mut client| async move {
            client.greet(request.clone()).await
        });
        response
            .await?
            .known_keys
            .iter()
            .map(|key| decode_key_name(Some(key)))
            .collect()
    }
}
