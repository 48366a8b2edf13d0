//! The life of a node, from start to a signal or a failure.

use super::signals::{StopSignals, subscribe_to_hangup};
use super::start::{StartedNode, start};
use super::{
    NodeError, key_usages, listeners, measures, open_files, readiness, region_time, shutdown, systemd,
};
use crate::audit;
use crate::backup;
use crate::config::Config;
use crate::leader;
use crate::tls::reload_periodically;
use std::sync::Arc;

/// Runs a node until SIGTERM or SIGINT, or until it has to stop. The process's memory must be protected already.
///
/// # Errors
/// Why it did not start, or why it stopped by itself.
pub async fn run(mut config: Config) -> Result<(), NodeError> {
    let recorder = measures::install()?;
    config.limits.connections_max = open_files::connections_allowed(config.limits.connections_max);
    let mut signals = StopSignals::subscribe()?;
    let hangup = subscribe_to_hangup()?;
    let StartedNode { running, effects } = start(config).await?;
    let raft = running.raft.clone();
    let keyring = Arc::clone(&running.keyring);
    let audit = Arc::clone(&running.audit);
    let replication = running.replication.clone();
    tokio::spawn(readiness::follow(
        raft,
        replication,
        keyring,
        audit,
        running.readiness.clone(),
    ));
    tokio::spawn(audit::sign_for_ever(Arc::clone(&running)));
    let certificates = running.tls.all().map(Arc::clone).collect();
    let reload_period = running.config.limits.certificate_reload();
    tokio::spawn(reload_periodically(certificates, reload_period, hangup));
    tokio::spawn(key_usages::flush_for_ever(Arc::clone(&running)));
    tokio::spawn(super::last_uses::flush_periodically(Arc::clone(&running)));
    tokio::spawn(region_time::follow(Arc::clone(&running)));
    tokio::spawn(backup::keep_for_ever(Arc::clone(&running)));
    let duties = leader::start(&running, effects);
    let listeners = listeners::listen(&running).await?;
    measures::serve(recorder, Arc::clone(&running)).await?;
    tracing::info!(
        cluster = %running.config.cluster,
        region = %running.config.region,
        node = running.config.node_id,
        version = env!("CARGO_PKG_VERSION"),
        "the node has started"
    );
    tokio::spawn(systemd::report_status(running.readiness.clone()));
    let outcome = tokio::select! {
        () = signals.received() => Ok(()),
        reason = running.raft.stopped() => Err(NodeError::Stopped(reason)),
    };
    systemd::report_stopping();
    duties.stop();
    shutdown::shut_down(&running, listeners).await;
    outcome
}
