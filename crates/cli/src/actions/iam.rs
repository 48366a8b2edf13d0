//! Calls an operation of IAM or STS.

use std::collections::BTreeMap;

use kms_proto::kms::v1::IamRequest;
use serde_json::Value;

use crate::failure::Failure;
use crate::session::Session;

/// Calls an IAM operation and returns its response as JSON.
pub(crate) async fn call(
    session: &Session,
    action: &str,
    parameters: BTreeMap<String, String>,
) -> Result<Value, Failure> {
    let action = action.to_owned();
    let request = IamRequest { action, parameters };
    let response = session.kms()?.call(request).await?;
    serde_json::from_str(&response.json).map_err(|_| Failure::Incomplete("json"))
}
