//! Asks a stand-in partner when it last used keys. Each site records only the uses that it has served itself.

use std::time::Duration;

use kms_domain::limits::{KEY_USAGES_PER_COMMAND_MAX, REQUEST_ID_BYTES_MAX};
use kms_domain::model::key::KeyName;
use kms_domain::model::rows::KeyUsageRow;
use kms_domain::vocabulary::{RegionName, Timestamp};
use kms_proto::internal::replication::v1 as pb;
use tonic::Status;

use crate::ReplicationError;
use crate::driver::{Handle, call_promptly};
use crate::frame::Route;
use crate::key_name::{decode_key_name, encode_key_name};

/// The most keys in one question about their uses.
pub const KEYS_PER_QUESTION_MAX: usize = KEY_USAGES_PER_COMMAND_MAX;

/// The most nodes that an answer may name as silent.
const SILENT_NODES_MAX: usize = 32;

/// The uses of some keys, as known to the nodes of one site.
#[derive(Debug, Default)]
pub struct SiteUses {
    /// The uses. A key can appear more than once.
    pub uses: Vec<KeyUsageRow>,
    /// The nodes that did not report the uses which they have not flushed.
    pub silent_nodes: Vec<u64>,
}

/// Collects the uses that this region's nodes have not written to the log yet.
#[tonic::async_trait]
pub trait UnflushedUseSource: Send + Sync {
    /// Returns those of `keys`, in time for a partner that is waiting.
    async fn unflushed_uses(&self, keys: &[KeyName]) -> SiteUses;
}

impl Handle {
    /// Returns the last uses of at most [`KEYS_PER_QUESTION_MAX`] keys at a stand-in partner.
    ///
    /// # Errors
    /// If the partner does not answer.
    pub async fn key_uses_at(
        &self,
        partner: &RegionName,
        keys: &[KeyName],
        timeout: Duration,
        now: Timestamp,
    ) -> Result<SiteUses, ReplicationError> {
        let state = self.shared.region.state();
        let (Some(peer), Some(own)) = (state.site(partner), state.region()) else {
            return Err(ReplicationError::Dial(
                "the region is not paired with this one".to_owned(),
            ));
        };
        if self.is_rolled_back(peer) {
            return Err(ReplicationError::RolledBack);
        }

        let question = &Route::between(own, peer).address(pb::FindKeyUsesRequest {
            keys: keys.iter().map(encode_key_name).collect(),
            ..Default::default()
        });
        let asking = call_promptly(&self.shared, peer, timeout, |mut client| async move {
            client.find_key_uses(question.clone()).await
        });
        let mut answer = Box::pin(asking).await?;

        answer.silent_nodes.truncate(SILENT_NODES_MAX);
        let uses: Option<_> = answer.uses.into_iter().map(|used| decode(used, now)).collect();
        Ok(SiteUses {
            uses: uses.ok_or(ReplicationError::InvalidResponse("a key's use is malformed"))?,
            silent_nodes: answer.silent_nodes,
        })
    }
}

/// The time is capped at `now`, so that a partner with a fast clock cannot hide later uses.
fn decode(used: pb::FoundKeyUse, now: Timestamp) -> Option<KeyUsageRow> {
    Some(KeyUsageRow {
        key: decode_key_name(used.key.as_ref())?,
        operation: used.operation.parse().ok()?,
        at: Timestamp(used.at_ms).min(now),
        request_id: used.request_id.filter(|id| id.len() <= REQUEST_ID_BYTES_MAX),
    })
}

pub(crate) fn encode(used: &KeyUsageRow) -> pb::FoundKeyUse {
    pb::FoundKeyUse {
        key: Some(encode_key_name(&used.key)),
        operation: used.operation.to_string(),
        at_ms: used.at.0,
        request_id: used.request_id.clone(),
    }
}

pub(crate) fn keys_of(question: &pb::FindKeyUsesRequest) -> Result<Vec<KeyName>, Status> {
    if question.keys.len() > KEYS_PER_QUESTION_MAX {
        return Err(Status::invalid_argument("the question names too many keys"));
    }
    let keys: Option<_> = question.keys.iter().map(Some).map(decode_key_name).collect();
    keys.ok_or_else(|| Status::invalid_argument("a key name is malformed"))
}
