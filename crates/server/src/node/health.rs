//! Publishes the node's readiness through the standard gRPC health service.

use super::readiness::{Readiness, ReadinessStatus};
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

/// Keeps the health status of `services`, and of the whole listener (the empty name), in step with
/// `readiness`.
pub(super) async fn report(reporter: HealthReporter, services: Vec<&'static str>, readiness: Readiness) {
    let mut changes = readiness.watch();
    loop {
        let status = match &*changes.borrow_and_update() {
            ReadinessStatus::Serving => ServingStatus::Serving,
            ReadinessStatus::NotServing(_) => ServingStatus::NotServing,
        };
        for service in services.iter().chain(&[""]) {
            reporter.set_service_status(*service, status).await;
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}
