//! Checks that no other region has a key that this region is about to adopt.
//!
//! A second adoption, in another region or after a restore, would give one id two unrelated materials.

use std::time::Duration;

use kms_domain::model::key::KeyName;
use kms_domain::model::rows::PeerRegion;
use kms_proto::internal::replication::v1 as pb;

use super::Handle;
use super::questions::ask;
use crate::ReplicationError;
use crate::key_name::{decode_key_name, encode_key_name};

const TIMEOUT: Duration = Duration::from_secs(5);

impl Handle {
    /// Returns those of `keys` that the peer has or had.
    ///
    /// # Errors
    /// If the peer does not answer.
    pub async fn keys_known_to(
        &self,
        peer: &PeerRegion,
        keys: &[KeyName],
    ) -> Result<Vec<KeyName>, ReplicationError> {
        let question = pb::FindKnownKeysRequest {
            keys: keys.iter().map(encode_key_name).collect(),
            ..Default::default()
        };
        ask(&self.shared, peer, question, TIMEOUT)
            .await?
            .keys
            .iter()
            .map(|key| {
                decode_key_name(Some(key)).ok_or(ReplicationError::InvalidResponse("a key name is malformed"))
            })
            .collect()
    }
}
