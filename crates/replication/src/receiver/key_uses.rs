//! Tells a stand-in partner when this region last used keys.

use std::collections::BTreeMap;

use kms_proto::internal::replication::v1 as pb;
use tonic::Status;

use super::Receiver;
use super::admission::Admitted;
use crate::key_uses::{SiteUses, encode, keys_of};

impl Receiver {
    pub(super) async fn answer_key_uses(
        &self,
        admitted: &Admitted<'_>,
        question: &pb::FindKeyUsesRequest,
    ) -> Result<pb::FindKeyUsesResponse, Status> {
        let keys = keys_of(question)?;
        let SiteUses { uses, silent_nodes } = match &self.unflushed_uses {
            Some(source) => source.unflushed_uses(&keys).await,
            None => SiteUses::default(),
        };

        // A node forgets a use once it is in the log, so the state is read after the nodes have responded.
        let state = self.confirmed_state(admitted.deadline).await?;
        let flushed = keys.iter().filter_map(|key| state.key_usage(key));
        let mut all = Vec::from_iter(flushed.map(AsRef::as_ref).chain(&uses));
        all.sort_by_key(|used| used.at);
        let newest = BTreeMap::from_iter(all.into_iter().map(|used| (used.key, used)));

        Ok(pb::FindKeyUsesResponse {
            uses: newest.into_values().map(encode).collect(),
            silent_nodes,
        })
    }
}
