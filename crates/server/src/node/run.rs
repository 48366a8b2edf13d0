//! Runs a node from start-up until a stop signal or a fatal error.

use super::last_uses::LastUseFlusher;
use super::partner_uses::PartnerUseCopier;
use super::signals::{StopSignals, subscribe_to_hangup};
use super::start::{StartedNode, adopt_new_data, load_tls, start};
use super::{
    NodeError, Readiness, Running, key_usages, listeners, open_files, probes, prometheus, readiness,
    region_time, sealed, shutdown, systemd,
};
use futures_util::future::LocalBoxFuture;
use kms_admin::Rebuilder;
use kms_platform::config::Config;
use kms_platform::tls::reload_periodically;
use kms_raft::{EmittedEffect, Node};
use kms_tasks::leader::{self, Duties, Leader};
use std::sync::Arc;
use tokio::sync::mpsc;

/// Why a node has ended without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// It received SIGTERM or SIGINT.
    Stopped,
    /// An operator gave it new data, which only a new process can open.
    Rebuilt,
}

/// Runs a node until SIGTERM, SIGINT, a rebuild or a fatal error. Call [`kms_platform::memory::protect`] first.
///
/// # Errors
/// Returns the reason why the node did not start or had to stop.
pub fn run(config: Config) -> LocalBoxFuture<'static, Result<Ending, NodeError>> {
    // The code of an unboxed future would be generated in the crate that polls it.
    Box::pin(run_until_stopped(config))
}

async fn run_until_stopped(mut config: Config) -> Result<Ending, NodeError> {
    let recorder = prometheus::install()?;
    config.limits.connections_max = open_files::connections_allowed(&config);
    open_files::check_backlog(&config);
    let mut signals = StopSignals::subscribe()?;
    let hangup = subscribe_to_hangup()?;

    let generation = adopt_new_data(&config).await?;
    let tls = load_tls(&config)?;
    let rebuilder = Rebuilder::new(&config, &tls, generation);
    let certificates = tls.all().map(Arc::clone).collect();
    tokio::spawn(reload_periodically(
        certificates,
        config.limits.certificate_reload(),
        hangup,
    ));

    let readiness = Readiness::default();
    let probed = probes::serve(&config)?;
    let unsealed = tokio::select! {
        unsealed = Box::pin(sealed::unseal(&config, &tls, &recorder, &rebuilder)) => unsealed?,
        () = signals.received() => {
            systemd::report_stopping();
            return Ok(Ending::Stopped);
        }
    };
    let Some(unsealed) = unsealed else {
        return Ok(Ending::Rebuilt);
    };

    let StartedNode { running, effects } = start(config, tls, unsealed, readiness, rebuilder).await?;
    probed.attach(&running);
    follow_readiness(&running);
    let last_uses = start_recording(&running);
    let duties = start_region_tasks(&running, effects);

    let listeners = listeners::listen(&running)?;
    prometheus::serve(recorder, &running.config, running.as_ref().into())?;
    tracing::info!(
        cluster = %running.config.cluster,
        region = %running.config.region,
        node = running.config.node_id,
        version = kms_version::VERSION,
        commit = crate::version::commit(),
        "the node has started"
    );
    tokio::spawn(systemd::report_status(running.readiness.clone()));

    let outcome = tokio::select! {
        () = signals.received() => Ok(Ending::Stopped),
        () = running.rebuilder.needs_restart() => Ok(Ending::Rebuilt),
        reason = running.raft.stopped() => Err(NodeError::Stopped(reason)),
    };

    // A rebuilt node keeps its process id, so systemd must not wait for it to exit.
    if !matches!(outcome, Ok(Ending::Rebuilt)) {
        systemd::report_stopping();
    }
    duties.stop();
    shutdown::shut_down(&running, listeners, &last_uses).await;
    outcome
}

/// Starts the tasks that decide whether the node may serve.
fn follow_readiness(running: &Arc<Running>) {
    let clock_problem = region_time::follow(running.raft.clone(), running.clock.clone());
    tokio::spawn(readiness::follow(Arc::clone(running), clock_problem));
}

/// Starts the tasks that sign and archive the audit trail, and that record the uses of keys and identities.
/// Returns the flusher, which the shutdown runs once more.
fn start_recording(running: &Running) -> LastUseFlusher {
    let Running {
        raft,
        replication,
        clock,
        audit,
        ..
    } = running;

    tokio::spawn(Arc::clone(audit).sign_periodically());
    spawn_at_floor(
        raft,
        Arc::clone(audit).archive_periodically(running.store_health.clone()),
    );

    tokio::spawn(key_usages::flush_periodically(
        raft.clone(),
        clock.clone(),
        Arc::clone(&running.usage),
    ));

    let partner_uses = PartnerUseCopier {
        raft: raft.clone(),
        replication: replication.clone(),
        clock: clock.clone(),
        usage: Arc::clone(&running.usage),
    };
    tokio::spawn(partner_uses.copy_periodically());

    let last_uses = LastUseFlusher {
        raft: raft.clone(),
        replication: replication.clone(),
        clock: clock.clone(),
        pending: Arc::clone(&running.pending_uses),
    };
    tokio::spawn(last_uses.clone().flush_periodically());
    last_uses
}

/// Starts the tasks that maintain the region: backups, the effects of log entries, the leader's duties, the
/// key hierarchy and the revocation lists.
fn start_region_tasks(running: &Running, effects: mpsc::Receiver<EmittedEffect>) -> Duties {
    let Running {
        raft,
        replication,
        keyring,
        clock,
        ..
    } = running;

    if let Some(backups) = running.backups.clone() {
        // Calls wait for this check, even those that bring the region to the floor.
        tokio::spawn(Arc::clone(&backups).check_after_start());
        spawn_at_floor(
            raft,
            backups.run(running.store_health.clone(), Arc::clone(&running.audit)),
        );
    }

    // This task outlives the leader's duties, because entries are applied until the node has shut down.
    tokio::spawn(leader::apply_effects(
        effects,
        Arc::clone(&running.cache),
        replication.clone(),
    ));
    let leader = Leader {
        raft: raft.clone(),
        replication: replication.clone(),
        keyring: Arc::clone(keyring),
        clock: clock.clone(),
    };
    let duties = leader.start();

    let hierarchy = running.hierarchy();
    spawn_at_floor(raft, async move { hierarchy.start() });

    // The lists protect the admin listener, which also responds below the floor.
    kms_tasks::revocation_lists::start(raft, replication, &running.tls, clock);
    duties
}

/// Starts a duty once the region has reached the floor. Until then the node may still be rolled back, so it must
/// leave the region's stores and seals as the older release keeps them.
fn spawn_at_floor(raft: &Node, duty: impl Future<Output = ()> + Send + 'static) {
    let raft = raft.clone();
    tokio::spawn(async move {
        raft.await_floor().await;
        duty.await;
    });
}
