//! ListKeyAccess, from which `kmsctl policy access` builds its report.

use crate::call::AdminCall;
use kms_authz::Context;
use kms_domain::KmsError;
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_service::access_report::{self, EncodedPage};
use std::sync::Arc;

impl AdminCall {
    pub(crate) async fn list_key_access(
        &self,
        request: v1::ListKeyAccessRequest,
    ) -> Result<EncodedPage, OperationError> {
        let context = Context {
            services: Arc::new(self.config.services.clone()),
            ..self.call.context.clone()
        };
        self.scan(|state| {
            // A fenced site may lack keys, or still allow what has been revoked. That lasts, so a retry is pointless.
            state
                .check_fence()
                .map_err(|fenced| KmsError::UnsupportedOperation(fenced.to_string()))?;
            access_report::list(state, &context, &request)
        })
        .await
    }
}
