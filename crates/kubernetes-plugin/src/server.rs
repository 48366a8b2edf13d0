//! Serves the plugin's socket until a signal arrives.

use crate::api::key_management_service_server::KeyManagementServiceServer;
use crate::endpoint::{Endpoint, check};
use crate::log::Log;
use crate::service::Service;
use crate::{Error, socket};
use futures_util::stream;
use rustix::process::{DumpableBehavior, set_dumpable_behavior};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tonic::transport::Server;

/// Any process that can connect to the socket can decrypt the cluster's seeds.
const SOCKET_MODE: u32 = 0o600;

/// The API server may send 32 KiB of annotations.
const MESSAGE_BYTES_MAX: usize = 64 << 10;

/// The most concurrent calls on one connection. The caller queues the others.
const CALLS_MAX: u32 = 32;

/// The most calls that may expire while the plugin is paused, before their connection is closed.
const PENDING_RESETS_MAX: usize = 1_024;

/// How long calls that are in progress may delay the exit.
const STOP_WITHIN: Duration = Duration::from_secs(5);

/// Serves the KMS v2 API at `path` until SIGTERM or SIGINT, and passes each line of its log to `log`.
///
/// It serves even if no endpoint is reachable, because the API server retries and reports the reason.
///
/// # Errors
/// If the socket cannot be created.
pub async fn serve(endpoints: Vec<Endpoint>, path: &Path, log: fn(&str)) -> Result<(), Error> {
    // A core dump would contain seeds and the access key.
    set_dumpable_behavior(DumpableBehavior::NotDumpable).map_err(io::Error::from)?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let (listener, file) = socket::listen(path, SOCKET_MODE)
        .await
        .map_err(|source| Error::Socket {
            path: path.to_owned(),
            source,
        })?;
    log(&format!("listening on {}", path.display()));

    let service = Arc::new(Service::new(endpoints, Log::new(log)));
    tokio::spawn(check_all_endpoints(Arc::clone(&service), log));
    let connections = stream::poll_fn(move |context| {
        let accepted = listener.poll_accept(context);
        accepted.map(|accepted| Some(accepted.map(|(connection, _)| connection)))
    });
    let (stop, stopped) = oneshot::channel::<()>();
    let service = KeyManagementServiceServer::from_arc(service).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let mut server = Box::pin(
        Server::builder()
            .max_concurrent_streams(CALLS_MAX)
            .http2_max_pending_accept_reset_streams(Some(PENDING_RESETS_MAX))
            .add_service(service)
            .serve_with_incoming_shutdown(connections, async { stopped.await.unwrap_or_default() }),
    );
    loop {
        tokio::select! {
            result = &mut server => return Ok(result?),
            _ = hangup.recv() => log("SIGHUP has no effect: credentials and CA are read for each call"),
            _ = terminate.recv() => break,
            _ = interrupt.recv() => break,
        }
    }
    // Free the path first, so that a new plugin can start while this one finishes its calls.
    drop(file);
    drop(stop);
    let finished = tokio::time::timeout(STOP_WITHIN, server).await;
    log("stopped");
    Ok(finished.unwrap_or(Ok(()))?)
}

/// Tests the standby endpoints too, which calls would not reach before an outage.
async fn check_all_endpoints(service: Arc<Service>, log: fn(&str)) {
    for checked in check(service.endpoints()).await {
        match checked.result {
            Ok(key_id) => service.history().record(&checked.endpoint.region, &key_id),
            Err(reason) => log(&format!("warning: {} is unusable: {reason}", checked.endpoint)),
        }
    }
}
