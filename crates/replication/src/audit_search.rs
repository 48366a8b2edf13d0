//! Defines how a region searches the audit records of the calls that its stand-in served.

use kms_domain::vocabulary::RegionName;
use kms_proto::internal::trail::v1::{SiteLines, SiteQuery};

/// Searches this site's audit records for a stand-in partner.
#[tonic::async_trait]
pub trait AuditSearcher: Send + Sync {
    /// Returns the next records of what this site did for `region`, and no others.
    async fn search_for(&self, region: &RegionName, query: SiteQuery) -> SiteLines;
}
