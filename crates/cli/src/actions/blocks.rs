//! Changes a region's deny list.

use kms_proto::admin::v1::{
    BlockIdentityRequest, BlockIdentityResponse, UnblockIdentityRequest, UnblockIdentityResponse,
};

use crate::connection::Connection;
use crate::failure::Failure;

/// Adds an identity to the region's deny list.
pub(crate) async fn add(
    region: &Connection,
    who: &str,
    reason: &str,
    all_regions: bool,
) -> Result<BlockIdentityResponse, Failure> {
    let request = BlockIdentityRequest {
        who: who.to_owned(),
        reason: reason.to_owned(),
        all_regions,
    };
    region.call(request).await
}

/// Removes an identity from the region's deny list.
pub(crate) async fn remove(
    region: &Connection,
    who: &str,
    lift_partners: bool,
    all_regions: bool,
) -> Result<UnblockIdentityResponse, Failure> {
    let request = UnblockIdentityRequest {
        who: who.to_owned(),
        lift_partners: lift_partners || all_regions,
        all_regions,
    };
    region.call(request).await
}
