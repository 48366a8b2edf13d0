//! One HSM of a cluster, and the task that starts its worker, checks its health and restarts it.

use crate::connection::{Connection, SLOW_TIMEOUT};
use crate::protocol::{Operation, Outcome, Response};
use crate::{
    Cause, ClusterConfig, HsmKey, Inventory, KeySync, MemberConfig, MemberError, WorkerCommand, lock,
};
use metrics::{Counter, Gauge, Histogram, counter, gauge, histogram};
use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};
use zeroize::Zeroizing;

const HEALTH_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const RESTART_DELAY_MIN: Duration = Duration::from_millis(100);
const RESTART_DELAY_MAX: Duration = Duration::from_secs(5);

/// How many health checks in a row may find the HSM busy. A broken module can return the same codes.
const BUSY_CHECKS_MAX: u32 = 5;

/// Sessions for health checks, so that a busy HSM is not mistaken for a hung one.
const RESERVED_SESSIONS: u32 = 2;

/// The limit of listing all keys of an HSM, which reads the label of each.
pub(crate) const LIST_TIMEOUT: Duration = Duration::from_secs(60);

/// The state of one HSM as this process sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// The member's name in the configuration.
    pub name: String,
    /// The path of its PKCS#11 module.
    pub module: PathBuf,
    /// Whether it serves calls.
    pub state: MemberState,
}

/// Whether an HSM serves calls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberState {
    /// Its first worker is starting.
    Starting,
    /// It is receiving the keys that it lacks.
    Filling,
    /// It serves calls.
    Up,
    /// It is out of service for this reason. It stays in this state while new workers are tried.
    Down(MemberError),
}

/// The state that the members of a cluster share.
pub(crate) struct Common {
    pub(crate) config: ClusterConfig,
    pub(crate) worker: WorkerCommand,
    pub(crate) pin: Zeroizing<String>,
    pub(crate) inventory: Inventory,
    /// Signals that a member's state has changed, or that it has stopped or started to be suspect.
    pub(crate) changes: watch::Sender<()>,
}

pub(crate) struct Member {
    config: MemberConfig,
    common: Arc<Common>,
    state: Mutex<(MemberState, Option<Arc<Serving>>)>,
    /// Set once this HSM has rejected the PIN, here or on another node.
    login_forbidden: AtomicBool,
    metrics: Metrics,
}

/// A worker that has been admitted to service.
pub(crate) struct Serving {
    connection: Connection,
    pub(crate) sessions: Arc<Semaphore>,
    /// Set after a timeout. The member gets no new calls until a health check has decided.
    suspect: AtomicBool,
    check_now: Notify,
}

impl Serving {
    pub(crate) fn is_suspect(&self) -> bool {
        self.suspect.load(Ordering::SeqCst)
    }
}

struct Metrics {
    up: Gauge,
    starts: Counter,
    duration: Histogram,
    succeeded: Counter,
    timed_out: Counter,
    failed: Counter,
}

impl Metrics {
    fn new(cluster: &str, member: &str) -> Self {
        let cluster = || cluster.to_owned();
        let member = || member.to_owned();
        let calls = |outcome: &'static str| counter!("kms_hsm_calls_total", "cluster" => cluster(), "member" => member(), "outcome" => outcome);
        Self {
            up: gauge!("kms_hsm_up", "cluster" => cluster(), "member" => member()),
            starts: counter!("kms_hsm_worker_starts_total", "cluster" => cluster(), "member" => member()),
            duration: histogram!("kms_hsm_call_duration_seconds", "cluster" => cluster(), "member" => member()),
            succeeded: calls("ok"),
            timed_out: calls("timeout"),
            failed: calls("error"),
        }
    }
}

impl Member {
    pub(crate) fn new(config: MemberConfig, common: Arc<Common>) -> Self {
        Self {
            metrics: Metrics::new(&common.config.id, &config.name),
            state: Mutex::new((MemberState::Starting, None)),
            login_forbidden: AtomicBool::new(false),
            config,
            common,
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.config.name
    }

    pub(crate) fn status(&self) -> MemberStatus {
        MemberStatus {
            name: self.config.name.clone(),
            module: self.config.module.clone(),
            state: lock(&self.state).0.clone(),
        }
    }

    pub(crate) fn forbid_login(&self) {
        self.login_forbidden.store(true, Ordering::SeqCst);
    }

    /// Returns the member's worker, `None` while it is starting or being filled, or why it is down.
    pub(crate) fn worker(&self) -> Result<Option<Arc<Serving>>, MemberError> {
        match &*lock(&self.state) {
            (MemberState::Down(error), _) => Err(error.clone()),
            (_, Some(serving)) => serving
                .connection
                .close_reason()
                .map_or(Ok(Some(Arc::clone(serving))), Err),
            (_, None) => Ok(None),
        }
    }

    /// Returns the member's worker, or why it is not in service.
    pub(crate) fn serving(&self) -> Result<Arc<Serving>, MemberError> {
        self.worker()?
            .ok_or_else(|| self.error(Cause::Busy, "it is starting or receiving keys"))
    }

    pub(crate) fn error(&self, cause: Cause, detail: &str) -> MemberError {
        MemberError::new(self.name(), cause, detail)
    }

    /// Performs an operation on this member as soon as it has a free session.
    pub(crate) async fn call(&self, operation: Operation, limit: Duration) -> Result<Response, MemberError> {
        let serving = self.serving()?;
        let session = self.session(&serving).await?;
        self.call_in(&serving, session, operation, limit).await
    }

    pub(crate) async fn session(&self, serving: &Serving) -> Result<OwnedSemaphorePermit, MemberError> {
        // The semaphore is never closed. A worker that ends releases its sessions instead.
        let acquired = timeout(SLOW_TIMEOUT, Arc::clone(&serving.sessions).acquire_owned()).await;
        let session = acquired.ok().and_then(Result::ok);
        session.ok_or_else(|| self.error(Cause::Busy, "all its sessions are busy"))
    }

    /// Performs an operation with a key, and loads the key first if the worker has no handle for it.
    pub(crate) async fn call_with_key(
        &self,
        serving: &Serving,
        session: OwnedSemaphorePermit,
        key: &HsmKey,
        operation: &Operation,
        limit: Duration,
    ) -> Result<Response, MemberError> {
        let response = self.call_in(serving, session, operation.clone(), limit).await?;
        if response.outcome() != Outcome::KeyNotLoaded {
            return Ok(response);
        }
        // If the HSM hangs now, a health check closes the connection well before this limit.
        let session = self.session(serving).await?;
        self.call_in(serving, session, Operation::LoadKey(key.into()), SLOW_TIMEOUT)
            .await?;
        let session = self.session(serving).await?;
        let response = self.call_in(serving, session, operation.clone(), limit).await?;
        match response.outcome() {
            Outcome::KeyNotLoaded => Err(self.error(Cause::KeyNotFound, "the key disappeared from it")),
            _ => Ok(response),
        }
    }

    /// Performs an operation, and takes the member out of service if the failure calls for that.
    pub(crate) async fn call_in(
        &self,
        serving: &Serving,
        session: OwnedSemaphorePermit,
        operation: Operation,
        limit: Duration,
    ) -> Result<Response, MemberError> {
        let started = Instant::now();
        let result = serving
            .connection
            .call_within(operation, limit, Some(session))
            .await;
        self.metrics.duration.record(started.elapsed());
        match &result {
            Ok(_) => self.metrics.succeeded.increment(1),
            Err(error) if error.cause == Cause::TimedOut => {
                self.metrics.timed_out.increment(1);
                if !self.set_suspect(serving, true) {
                    serving.check_now.notify_one();
                }
            }
            Err(error) => {
                self.metrics.failed.increment(1);
                if !matches!(error.cause, Cause::Refused | Cause::KeyNotFound | Cause::Busy) {
                    serving.connection.close(error.clone());
                }
            }
        }
        result
    }

    /// Returns the previous value.
    fn set_suspect(&self, serving: &Serving, suspect: bool) -> bool {
        let previous = serving.suspect.swap(suspect, Ordering::SeqCst);
        if previous != suspect {
            self.common.changes.send_replace(());
        }
        previous
    }

    /// Keeps the member in service until `stop` changes or its sender is dropped.
    pub(crate) async fn supervise(self: Arc<Self>, mut stop: watch::Receiver<()>) {
        self.metrics.up.set(0.0);
        tokio::select! {
            () = self.restart_forever() => {}
            _ = stop.changed() => {}
        }
        let stopped = MemberState::Down(self.error(Cause::Unreachable, "its key store was disconnected"));
        let (_, serving) = std::mem::replace(&mut *lock(&self.state), (stopped, None));
        self.common.changes.send_replace(());
        // A gauge cannot be removed, and 0 would raise an alert.
        self.metrics.up.set(f64::NAN);
        if let Some(serving) = serving {
            serving.connection.end().await;
        }
    }

    async fn restart_forever(&self) {
        let mut delay = RESTART_DELAY_MIN;
        loop {
            let error = match self.start().await {
                Ok(serving) => {
                    let admitted = Instant::now();
                    self.set_state(MemberState::Up, Some(Arc::clone(&serving)));
                    let error = tokio::select! {
                        error = self.watch_health(&serving) => error,
                        error = serving.connection.closed() => error,
                    };
                    serving.connection.close(error.clone());
                    if admitted.elapsed() > RESTART_DELAY_MAX {
                        delay = RESTART_DELAY_MIN;
                    }
                    error
                }
                Err(error) => error,
            };

            let is_final = self.login_forbidden.load(Ordering::SeqCst)
                && matches!(error.cause, Cause::PinRejected | Cause::PinLocked);
            self.set_state(MemberState::Down(error), None);
            if is_final {
                return std::future::pending().await;
            }

            // The jitter keeps the nodes of a region from logging in and filling at the same instant.
            let jitter = (RandomState::new().hash_one(()) % 1000) as u32;
            sleep(delay / 2 + delay * jitter / 2000).await;
            delay = (2 * delay).min(RESTART_DELAY_MAX);
        }
    }

    /// Starts a worker and performs every step that must precede its first call.
    async fn start(&self) -> Result<Arc<Serving>, MemberError> {
        let cluster = &self.common.config;
        self.check_login_allowed()?;
        self.metrics.starts.increment(1);
        let sessions = cluster.sessions + RESERVED_SESSIONS;
        let connection = Connection::open(&self.config, &self.common.worker, sessions).await?;

        // Logins may have been forbidden while the worker started.
        self.check_login_allowed()?;
        if let Err(error) = connection.login(&self.common.pin, false).await {
            if matches!(error.cause, Cause::PinRejected | Cause::PinLocked) {
                self.forbid_login();
            }
            return Err(error);
        }

        test_token(&connection, cluster).await?;
        self.check_health(&connection).await?;
        if cluster.key_sync == KeySync::Concord {
            tokio::select! {
                filled = self.fill(&connection) => filled?,
                error = self.detect_hang(&connection) => return Err(error),
            }
        }

        Ok(Arc::new(Serving {
            connection,
            sessions: Arc::new(Semaphore::new(cluster.sessions as usize)),
            suspect: AtomicBool::new(false),
            check_now: Notify::new(),
        }))
    }

    fn check_login_allowed(&self) -> Result<(), MemberError> {
        if self.login_forbidden.load(Ordering::SeqCst) {
            let detail = "it has rejected the PIN, which is not tried again until the key store is updated";
            return Err(self.error(Cause::PinRejected, detail));
        }
        Ok(())
    }

    /// Unwraps the keys that the HSM lacks.
    async fn fill(&self, connection: &Connection) -> Result<(), MemberError> {
        let listed = connection
            .call_within(Operation::ListKeys(()), LIST_TIMEOUT, None)
            .await?;
        let present: BTreeSet<String> = listed.names.into_iter().collect();
        let mut missing = (self.common.inventory)();
        missing.retain(|key| !present.contains(&key.name));
        if missing.is_empty() {
            return Ok(());
        }

        // Each node uses its own order, so that two rarely store the same key at once.
        let order = RandomState::new();
        missing.sort_by_cached_key(|key| order.hash_one(&key.name));
        for (index, key) in missing.iter().enumerate() {
            let loaded = connection.call(Operation::LoadKey(key.into())).await;
            loaded.map_err(|error| {
                let detail = format!("it cannot receive the key {}: {}", key.name, error.detail);
                self.error(error.cause, &detail)
            })?;
            // An HSM that accepts no key stays down with its error.
            if index == 0 {
                self.set_state(MemberState::Filling, None);
            }
        }

        let cluster = &self.common.config.id;
        let keys = missing.len();
        tracing::info!(
            cluster,
            member = self.name(),
            keys,
            "filled an HSM with its missing keys"
        );
        Ok(())
    }

    /// Returns when the HSM stops responding, which can be long before a listing times out.
    async fn detect_hang(&self, connection: &Connection) -> MemberError {
        loop {
            sleep(HEALTH_CHECK_INTERVAL).await;
            if let Err(error) = connection.call(Operation::CheckHealth(())).await
                && error.cause != Cause::Busy
            {
                return error;
            }
        }
    }

    /// Returns when the member must leave service. One timeout only makes it suspect, because the delay may
    /// have been on this machine.
    async fn watch_health(&self, serving: &Serving) -> MemberError {
        let mut busy_checks = 0;
        loop {
            if !serving.is_suspect() {
                let _ = timeout(HEALTH_CHECK_INTERVAL, serving.check_now.notified()).await;
            }
            if serving.connection.has_overdue_call() {
                return self.error(Cause::TimedOut, "one of its sessions hangs");
            }

            let was_suspect = serving.is_suspect();
            match self.check_health(&serving.connection).await {
                Ok(()) => {
                    busy_checks = 0;
                    self.set_suspect(serving, false);
                    // The previous cluster with this id may have overwritten the gauge while it stopped.
                    self.metrics.up.set(1.0);
                }
                Err(error) if error.cause == Cause::TimedOut && !was_suspect => {
                    self.set_suspect(serving, true);
                }
                Err(error) if error.cause == Cause::Busy && busy_checks < BUSY_CHECKS_MAX => {
                    busy_checks += 1;
                    self.set_suspect(serving, false);
                }
                Err(error) => return error,
            }
        }
    }

    /// Runs a health check, which is an encryption and a decryption.
    async fn check_health(&self, connection: &Connection) -> Result<(), MemberError> {
        let limit = 2 * self.common.config.timeout();
        connection
            .call_within(Operation::CheckHealth(()), limit, None)
            .await
            .map(drop)
    }

    fn set_state(&self, state: MemberState, serving: Option<Arc<Serving>>) {
        self.metrics.up.set(f64::from(u8::from(state == MemberState::Up)));
        let (previous, _) = std::mem::replace(&mut *lock(&self.state), (state.clone(), serving));
        if previous == state {
            return;
        }
        let cluster = &self.common.config.id;
        let member = self.name();
        match &state {
            MemberState::Up => tracing::info!(cluster, member, "an HSM is in service"),
            MemberState::Down(error) => {
                tracing::warn!(cluster, member, error = error.detail, "an HSM is out of service");
            }
            MemberState::Starting | MemberState::Filling => {}
        }
        self.common.changes.send_replace(());
    }
}

/// Checks that a token that is logged in handles IVs as configured, and has a transfer key if it needs one.
pub(crate) async fn test_token(connection: &Connection, cluster: &ClusterConfig) -> Result<(), MemberError> {
    connection
        .call(Operation::SelfTest(cluster.gcm_iv.into()))
        .await?;
    if cluster.key_sync == KeySync::Concord {
        connection.call(Operation::FindTransferKey(())).await?;
    }
    Ok(())
}
