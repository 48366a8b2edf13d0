//! GetHealthStatus. Like other health calls, it is not audited.

use crate::{Authenticated, XksProxy};
use bytes::Bytes;
use http::Response;
use kms_authz::Action;
use kms_service::authorization::Authorizer;
use kms_service::{Call, ReadOnly};
use kms_xks::ErrorName;
use kms_xks::messages::{HealthResponse, HealthStatus, KeyManager};
use kms_xks::proxy::{Rejection, check_health_request, json_response};

const VENDOR: &str = "Concord KMS";
const MODEL: &str = concat!("Concord KMS ", env!("CARGO_PKG_VERSION"));

impl XksProxy {
    /// Reports the region as one key manager. Authentication has already shown that a quorum responds and that
    /// this node can decrypt with the wrapping key. This checks the other conditions of an operation on a key.
    pub(crate) fn health(&self, request: Authenticated, body: &[u8]) -> Result<Response<Bytes>, Rejection> {
        check_health_request(body)?;
        let Authenticated {
            store,
            context,
            timed_view,
        } = request;
        let state = &timed_view.view.state;
        let unusable = |cause: String| Rejection::new(ErrorName::InvalidState, cause);
        state
            .check_fence()
            .map_err(|fenced| unusable(fenced.to_string()))?;
        let call = Call::new(
            ReadOnly(Action::GetCallerIdentity),
            context,
            None,
            timed_view.read_at,
        );
        if Authorizer::new(&call, state).caller().is_err() {
            return Err(unusable(format!(
                "account {} is disabled, deleted or blocked",
                store.account
            )));
        }
        if let Some(problem) = self.service.audit.problem() {
            return Err(Rejection::new(ErrorName::Internal, problem));
        }
        Ok(json_response(&HealthResponse {
            xks_proxy_fleet_size: self.raft.status().members.len().max(1) as u64,
            xks_proxy_vendor: VENDOR.to_owned(),
            xks_proxy_model: MODEL.to_owned(),
            ekm_vendor: VENDOR.to_owned(),
            ekm_fleet_details: vec![KeyManager {
                id: self.service.region.to_string(),
                model: MODEL.to_owned(),
                health_status: HealthStatus::Active,
            }],
        }))
    }
}
