//! Queries the nodes of all contexts concurrently.
//!
//! The only call is RegionStatus. It is served from the node's memory and leaves no audit record,
//! so it works without quorum and on a full disk.

use std::time::Duration;

use futures_util::future::join_all;
use kms_diagnosis::{
    ContextObservation, NodeError, NodeObservation, Observations, OwnCertificate, Report,
    contexts_with_stale_heartbeats, diagnose,
};
use kms_setup::certificates::Certificate;
use tokio::time::{Instant, sleep};

use super::nodes::query_all_nodes;
use super::{differences, endpoints, last_line};
use crate::config::Context;
use crate::connection::{Connection, expiry_in_error};
use crate::exit_code::ExitCode;
use crate::failure::Failure;
use crate::json as message;
use crate::session::Session;

/// The default time limit of each call. It is generous, because a busy node must not look like an outage.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);

/// How long to wait for the outcome of the peers' next heartbeat. A leader sends one every second, and a follower every five.
const HEARTBEAT_WAIT_MAX: Duration = Duration::from_secs(8);
const HEARTBEAT_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Queries every node and endpoint, and returns the time of that and the diagnosis.
pub(crate) async fn check(session: &Session) -> Result<(String, Report), Failure> {
    let (observed, http_endpoints) = tokio::join!(Box::pin(observe(session)), endpoints::check_all(session));

    let mut observations = observed?;
    observations.http_endpoints = http_endpoints;
    Ok((message::time(observations.now_s, 0), diagnose(&observations)))
}

/// Queries every context, or only the node of `--endpoint`. Fails only if the arguments select no context.
pub(crate) async fn observe(session: &Session) -> Result<Observations, Failure> {
    let all = session.config().contexts.iter();
    let mut contexts: Vec<(&str, &Context)> = all.map(|(name, context)| (name.as_str(), context)).collect();
    let selected = match session.context() {
        Ok(selected) => Some(selected),
        Err(failure) if contexts.is_empty() || session.selects_context_or_node() => return Err(failure),
        Err(_) => None,
    };
    if session.has_endpoint() {
        contexts = selected.into_iter().collect();
    }
    let queries = contexts
        .into_iter()
        .map(|(name, context)| observe_one(session, name, context));
    let observed = join_all(queries).await;

    let mut observations = observations(session, observed);
    Box::pin(await_heartbeats(session, &mut observations)).await;
    Ok(observations)
}

/// Queries the peers of an unreachable region again, until their next heartbeat has shown whether it is up.
async fn await_heartbeats(session: &Session, observations: &mut Observations) {
    let failed_at = Instant::now();
    let mut waited_ms = 0;
    while failed_at.elapsed() < HEARTBEAT_WAIT_MAX {
        let stale = contexts_with_stale_heartbeats(observations, waited_ms);
        if stale.is_empty() {
            return;
        }

        sleep(HEARTBEAT_POLL_INTERVAL).await;
        waited_ms = u64::try_from(failed_at.elapsed().as_millis()).unwrap_or(u64::MAX);
        let queries = session
            .config()
            .contexts
            .iter()
            .filter(|(name, _)| stale.contains(*name))
            .map(|(name, context)| observe_one(session, name, context));
        for newer in join_all(queries).await {
            if let Some(older) = observations
                .contexts
                .iter_mut()
                .find(|older| older.name == newer.name)
            {
                *older = newer;
            }
        }
    }
}

/// Returns the future that queries the nodes of one context.
pub(crate) fn observe_one(
    session: &Session,
    name: &str,
    context: &Context,
) -> impl Future<Output = ContextObservation> + use<> {
    let observation = ContextObservation {
        name: name.to_owned(),
        endpoints: [&context.endpoints[..], &context.admin_endpoints].concat(),
        own_certificates: own_certificates(context),
        ..ContextObservation::default()
    };
    let connection = if session.has_endpoint() {
        session.admin(TIMEOUT)
    } else if context.admin_endpoints.is_empty() {
        Err(Failure::Usage("it has no admin_endpoints".to_owned()))
    } else {
        session.admin_of(name, TIMEOUT)
    };
    observe_context(observation, connection)
}

fn own_certificates(context: &Context) -> Vec<OwnCertificate> {
    context
        .admin_certificate
        .iter()
        .chain(&context.certificate)
        .filter_map(|path| {
            let certificate = Certificate::read(path).ok()?;
            Some(OwnCertificate {
                path: path.display().to_string(),
                uri: certificate.uri,
                expires_at_s: certificate.expires_at_s,
                lifetime_s: certificate.expires_at_s - certificate.starts_at_s,
            })
        })
        .collect()
}

/// Adds the time, the session's options and the differences from the topology to the observations of the contexts.
pub(crate) fn observations(session: &Session, contexts: Vec<ContextObservation>) -> Observations {
    Observations {
        differences: differences::for_status(session.config_path(), &contexts),
        contexts,
        http_endpoints: Vec::new(),
        own_version: kms_version::VERSION.to_owned(),
        now_s: jiff::Timestamp::now().as_second(),
        config_path: session.config_argument().map(|path| path.display().to_string()),
        preferred_context: session.context_name().ok().map(str::to_owned),
    }
}

async fn observe_context(
    mut observation: ContextObservation,
    connection: Result<Connection, Failure>,
) -> ContextObservation {
    let connection = match connection {
        Ok(connection) => connection,
        Err(failure) => {
            observation.credentials_error = Some(failure.to_string());
            return observation;
        }
    };

    let nodes = query_all_nodes(connection)
        .await
        .into_iter()
        .map(|(endpoint, response)| {
            let result = response.map_err(|failure| node_error(&endpoint, &failure));
            NodeObservation { endpoint, result }
        });
    let nodes = Vec::from_iter(nodes);

    for node in &nodes {
        if let Err(NodeError::Denied(reason)) = &node.result
            && let Some(at_s) = expiry_in_error(reason)
        {
            observation.expired_endpoints.push((node.endpoint.clone(), at_s));
        }
    }
    observation.nodes = nodes;
    observation
}

fn node_error(endpoint: &str, failure: &Failure) -> NodeError {
    let line = last_line(failure);
    let reason = line.trim_start_matches(endpoint).trim_start_matches(": ");
    let reason = reason.trim_start_matches("transport error: ").to_owned();
    match failure.exit_code() {
        ExitCode::Denied => NodeError::Denied(reason),
        _ => NodeError::Unreachable(reason),
    }
}
