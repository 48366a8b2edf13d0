//! Asks a stand-in partner for the audit records of the calls that it served for this region.

use std::time::Duration;

use kms_domain::model::rows::PeerRegion;
use kms_proto::internal::replication::v1 as pb;
use kms_proto::internal::trail::v1::{SiteLines, SiteQuery};

use super::Handle;
use super::connection::call_promptly;
use crate::ReplicationError;
use crate::frame::Route;
use crate::limits::FORWARDED_RESPONSE_BYTES_MAX;

impl Handle {
    /// Returns the partner's next matching records.
    ///
    /// # Errors
    /// If the partner refuses, does not know the call, or does not respond within `timeout`.
    pub async fn search_audit(
        &self,
        partner: &PeerRegion,
        query: SiteQuery,
        timeout: Duration,
    ) -> Result<SiteLines, ReplicationError> {
        let request = pb::SearchAuditRequest {
            query: Some(query),
            ..Default::default()
        };
        let request = &Route::between(&*self.shared.own_region()?, partner).address(request);

        let response = Box::pin(call_promptly(
            &self.shared,
            partner,
            timeout,
            |client| async move {
                let mut client = client.max_decoding_message_size(FORWARDED_RESPONSE_BYTES_MAX);
                client.search_audit(request.clone()).await
            },
        ))
        .await?;
        response
            .lines
            .ok_or(ReplicationError::InvalidResponse("the audit records are missing"))
    }
}
