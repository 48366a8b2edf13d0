//! SuspendFailover: stops automatic failover and failback for planned work.

use crate::call::AdminCall;
use crate::convert::time;
use kms_domain::model::command::SuspendFailover;
use kms_domain::{Command, KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;

/// A forgotten suspension must end automatically.
const DURATION_S_MAX: u64 = 7 * 86_400;

impl AdminCall {
    /// Replaces any suspension of this region.
    pub(crate) async fn suspend_failover(
        &self,
        request: v1::SuspendFailoverRequest,
    ) -> Result<v1::SuspendFailoverResponse, OperationError> {
        if request.duration_s > DURATION_S_MAX {
            return Err(KmsError::Validation("a suspension can last at most 7 days".to_owned()).into());
        }

        let until = (request.duration_s > 0).then(|| self.clock.now().plus_ms(request.duration_s * 1_000));
        self.command(&request, Command::SuspendFailover(SuspendFailover { until }))
            .await?;
        Ok(v1::SuspendFailoverResponse {
            until: until.map(time),
        })
    }

    /// The remaining time of this region's suspension, if it has one.
    pub(super) fn suspended_s(&self, state: &State) -> Option<u64> {
        let left_ms = state
            .region()?
            .failover_suspended_until?
            .since_ms(self.clock.now());
        (left_ms > 0).then(|| left_ms.div_ceil(1_000))
    }
}
