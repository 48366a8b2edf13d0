//! Publishes the node's readiness through the standard gRPC health service.

use futures_util::stream::BoxStream;
use futures_util::{StreamExt, stream};
use kms_platform::readiness::{Readiness, ReadinessStatus};
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

/// Reports the health of a listener's `service`, and of the whole listener under the empty name.
pub(super) struct HealthService {
    pub(super) service: &'static str,
    pub(super) readiness: Readiness,
}

impl HealthService {
    fn knows(&self, request: &HealthCheckRequest) -> bool {
        request.service.is_empty() || request.service == self.service
    }
}

#[tonic::async_trait]
impl Health for HealthService {
    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        if !self.knows(request.get_ref()) {
            let text = format!("unknown service; check {} or the empty name", self.service);
            return Err(Status::not_found(text));
        }
        Ok(Response::new(response_to(&self.readiness.status())))
    }

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        if !self.knows(request.get_ref()) {
            // The protocol requires this call to stay open.
            let status = ServingStatus::ServiceUnknown.into();
            let unknown = stream::iter([Ok(HealthCheckResponse { status })]);
            return Ok(Response::new(unknown.chain(stream::pending()).boxed()));
        }
        let changes = stream::unfold(
            (self.readiness.watch(), None),
            |(mut readiness, sent)| async move {
                let changed = readiness.wait_for(|status| Some(response_to(status)) != sent);
                let response = response_to(&*changed.await.ok()?);
                Some((Ok(response), (readiness, Some(response))))
            },
        );
        Ok(Response::new(changes.boxed()))
    }
}

fn response_to(readiness: &ReadinessStatus) -> HealthCheckResponse {
    let status = match readiness {
        ReadinessStatus::Serving => ServingStatus::Serving,
        ReadinessStatus::NotServing(_) => ServingStatus::NotServing,
    };
    HealthCheckResponse {
        status: status.into(),
    }
}
