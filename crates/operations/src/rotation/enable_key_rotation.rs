//! The EnableKeyRotation operation.

use kms_domain::Command;
use kms_domain::limits::{ROTATION_PERIOD_DAYS, ROTATION_PERIOD_DAYS_DEFAULT};
use kms_domain::model::command::EnableKeyRotation;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::number_within;
use kms_service::{Call, Service};

/// Enables automatic rotation or changes its period, which defaults to 365 days.
pub(crate) async fn enable_key_rotation(
    service: &Service,
    call: &Call,
    request: v1::EnableKeyRotationRequest,
) -> Result<v1::EnableKeyRotationResponse, OperationError> {
    let min = *ROTATION_PERIOD_DAYS.start();
    let max = *ROTATION_PERIOD_DAYS.end();
    let period_days = request
        .rotation_period_in_days
        .map(|days| number_within("rotationPeriodInDays", days, min, max))
        .transpose()?;
    service
        .change_key(call, &request, ("keyId", &request.key_id), |key| {
            Command::EnableKeyRotation(EnableKeyRotation {
                key: key.name(),
                period_days: period_days.unwrap_or(ROTATION_PERIOD_DAYS_DEFAULT),
            })
        })
        .await?;
    Ok(v1::EnableKeyRotationResponse {})
}
