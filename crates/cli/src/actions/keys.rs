//! Reads keys.

use kms_proto::kms::v1::{DescribeKeyRequest, KeyMetadata};

use crate::connection::Connection;
use crate::failure::Failure;

/// Calls DescribeKey and returns the key's metadata.
pub(crate) async fn describe(connection: &Connection, key_id: &str) -> Result<KeyMetadata, Failure> {
    let request = DescribeKeyRequest {
        key_id: key_id.to_owned(),
        grant_tokens: Vec::new(),
    };
    connection
        .call(request)
        .await?
        .key_metadata
        .ok_or(Failure::Incomplete("KeyMetadata"))
}
