//! Reads the council.

use kms_proto::admin::v1::{Council, GetCouncilRequest};

use crate::connection::Connection;
use crate::failure::Failure;

pub(crate) async fn get_council(connection: &Connection) -> Result<Option<Council>, Failure> {
    Ok(connection.call(GetCouncilRequest {}).await?.council)
}
