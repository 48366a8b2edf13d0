//! The GetKeyRotationStatus operation.

use kms_domain::model::key::RotationKind;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::metadata::timestamp;
use kms_service::validation::KeyForms;
use kms_service::{Call, Service};

/// Returns the rotation setting and the next rotation date. Rotation is reported as disabled for keys
/// that do not support it, and while a key is pending deletion.
pub(crate) async fn get_key_rotation_status(
    service: &Service,
    call: &Call,
    request: v1::GetKeyRotationStatusRequest,
) -> Result<v1::GetKeyRotationStatusResponse, OperationError> {
    service
        .read(call, |authorizer| {
            let key = authorizer.key("keyId", &request.key_id, KeyForms::IdOrArn)?;
            let rotation = &key.row().rotation;
            let automatic = rotation.automatic && key.row().deletion.is_none();
            let pending_on_demand = rotation
                .pending
                .as_ref()
                .filter(|p| p.kind == RotationKind::OnDemand);
            Ok(v1::GetKeyRotationStatusResponse {
                key_rotation_enabled: automatic,
                key_id: key.arn().to_string(),
                rotation_period_in_days: automatic
                    .then(|| i32::try_from(rotation.period_days).unwrap_or(i32::MAX)),
                next_rotation_date: if automatic {
                    rotation.next_date.map(timestamp)
                } else {
                    None
                },
                on_demand_rotation_start_date: pending_on_demand.map(|p| timestamp(p.started)),
            })
        })
        .await
}
