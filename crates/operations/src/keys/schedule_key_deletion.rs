//! The ScheduleKeyDeletion operation.

use kms_domain::limits::{PENDING_WINDOW_DAYS, PENDING_WINDOW_DAYS_DEFAULT};
use kms_domain::model::command::ScheduleKeyDeletion;
use kms_domain::{Command, Reply};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::metadata::timestamp;
use kms_service::validation::{KeyForms, number_within};
use kms_service::{Call, Service};

/// Starts the waiting period after which the key and its material are destroyed. For a primary key with
/// replicas, the period starts after the last replica is deleted.
pub(crate) async fn schedule_key_deletion(
    service: &Service,
    call: &Call,
    request: v1::ScheduleKeyDeletionRequest,
) -> Result<v1::ScheduleKeyDeletionResponse, OperationError> {
    let pending_window_days = match request.pending_window_in_days {
        None => PENDING_WINDOW_DAYS_DEFAULT,
        Some(days) => {
            let min = *PENDING_WINDOW_DAYS.start();
            let max = *PENDING_WINDOW_DAYS.end();
            number_within("pendingWindowInDays", days, min, max)?
        }
    };
    let last_use = service.find_last_use(call, &request.key_id).await?;
    let changed = service
        .change(
            call,
            &request,
            |authorizer| {
                authorizer.with_parameters(&last_use.parameters).key(
                    "keyId",
                    &request.key_id,
                    KeyForms::IdOrArn,
                )
            },
            |key| {
                // In a fenced region the caller's permission may be out of date, and the deletion could
                // not be cancelled.
                key.state().check_fence()?;
                last_use.check_known(call, key)?;
                Ok(key.to_change(Command::ScheduleKeyDeletion(ScheduleKeyDeletion {
                    key: key.name(),
                    pending_window_days,
                })))
            },
        )
        .await?;
    service.copy_last_use(changed.allowed.name(), call.deadline).await;

    let deletion_date = match changed.reply {
        Reply::DeletionScheduled { deletion_date } => deletion_date.map(timestamp),
        _ => None,
    };
    Ok(v1::ScheduleKeyDeletionResponse {
        key_id: changed.allowed.arn().to_string(),
        deletion_date,
        key_state: changed.key().state().as_str().to_owned(),
        pending_window_in_days: i32::try_from(pending_window_days).unwrap_or(i32::MAX),
    })
}
