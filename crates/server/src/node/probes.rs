//! `/livez`, `/readyz` and `/readyz/keys`, for kubelets and load balancers, which have no client certificate.
//!
//! Liveness depends on nothing but the process, because a restart cures neither a lost quorum nor a closed
//! seal. Anyone can connect, so the responses omit the reason why a node is not ready.

use super::{NodeError, Readiness, ReadinessStatus, plain_http};
use axum::Router;
use axum::extract::State;
use axum::routing::get;
use http::StatusCode;
use kms_platform::config::Config;
use tokio_util::sync::CancellationToken;

/// Serves the probes in the background until the process exits, if they are configured.
pub(super) async fn serve(config: &Config, readiness: Readiness) -> Result<(), NodeError> {
    let Some(probes) = &config.probes else {
        return Ok(());
    };
    let routes = Router::new()
        .route("/livez", get(async || "ok\n"))
        .route("/readyz", get(ready))
        .route("/readyz/keys", get(ready_for_keys))
        .with_state(readiness);
    let never = CancellationToken::new();
    tokio::spawn(plain_http::listen("probes", probes.listen, routes, &config.limits, never).await?);
    Ok(())
}

async fn ready(State(readiness): State<Readiness>) -> (StatusCode, &'static str) {
    response(readiness.status() == ReadinessStatus::Serving)
}

/// Also fails in a fenced region. `/readyz` must not, because operators and peers have to reach such a region.
async fn ready_for_keys(State(readiness): State<Readiness>) -> (StatusCode, &'static str) {
    response(readiness.serves_keys())
}

fn response(is_ready: bool) -> (StatusCode, &'static str) {
    if is_ready {
        (StatusCode::OK, "ok\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "not ready\n")
    }
}
