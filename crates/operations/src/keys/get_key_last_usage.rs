//! The GetKeyLastUsage operation.

use kms_domain::model::rows::KeyUsageRow;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::authorization::Authorizer;
use kms_service::metadata::timestamp;
use kms_service::validation::KeyForms;
use kms_service::{Call, Service};

/// Returns the key's last successful cryptographic use in this site or in a stand-in partner.
pub(crate) async fn get_key_last_usage(
    service: &Service,
    call: &Call,
    request: v1::GetKeyLastUsageRequest,
) -> Result<v1::GetKeyLastUsageResponse, OperationError> {
    let authorize = |authorizer: &Authorizer<'_>| authorizer.key("keyId", &request.key_id, KeyForms::IdOrArn);
    let name = service.read(call, authorize).await?.name();
    let found = service.find_key_uses(&[name], call.deadline).await;

    service
        .read_latest(call, |authorizer| {
            let key = authorize(authorizer)?;
            let newest = found.last_use(key.state(), &name).cloned();

            // AWS clients ignore the gaps. To them, an empty use means that there was none since tracking started.
            let created = key.row().creation_date;
            let tracked_since = if newest.is_none() && !found.is_complete(&name) {
                call.context.time
            } else {
                created
            };
            Ok(v1::GetKeyLastUsageResponse {
                key_id: key.arn().to_string(),
                key_last_usage: Some(newest.map(usage_entry).unwrap_or_default()),
                tracking_start_date: Some(timestamp(tracked_since)),
                key_creation_date: Some(timestamp(created)),
                gaps: found.gaps.clone(),
            })
        })
        .await
}

fn usage_entry(usage: KeyUsageRow) -> v1::KeyLastUsageData {
    v1::KeyLastUsageData {
        operation: Some(usage.operation.to_string()),
        timestamp: Some(timestamp(usage.at)),
        cloud_trail_event_id: None,
        kms_request_id: usage.request_id,
    }
}
