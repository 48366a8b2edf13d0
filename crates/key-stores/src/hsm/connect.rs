//! Takes an HSM key store from `CONNECTING` to `CONNECTED` or `FAILED`.
//!
//! An HSM locks a PIN after a few wrong attempts, so only the leader presents an untested password. It
//! commits `LoginStarted` first. If it then crashes, no node knows whether the HSM rejected the password, and
//! the attempt fails instead of being repeated. A new attempt waits for the login of the previous one.

use super::{HsmStores, POLL_INTERVAL, current_row};
use kms_domain::Command;
use kms_domain::model::key_store::{
    ConnectionEvent, ConnectionFailure, KeyStore, RecordRejectedPassword, ReportKeyStoreConnection,
};
use kms_domain::vocabulary::{ConnectionErrorCode, ConnectionState, KeyStoreId};
use kms_hsm::{Cause, ClusterConfig, MemberError};
use kms_platform::errors::OperationError;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long busy or unreachable HSMs are retried, and how long the leader waits for another node's login.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);

/// The pause before trying unreachable HSMs, or a proposal, again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

impl HsmStores {
    /// Runs on every node until the attempt with this revision has ended.
    pub(super) async fn connect(self: Arc<Self>, id: KeyStoreId, revision: u64) {
        let deadline = Instant::now() + connect_timeout();
        loop {
            let view = self.parts.raft.view();
            let Some(store) = current_row(&view.state, id, revision, ConnectionState::Connecting) else {
                return;
            };
            let config = match self.config_of(store) {
                Ok(config) => config,
                Err(detail) => {
                    self.fail(store, ConnectionErrorCode::ClusterNotFound, detail)
                        .await;
                    return;
                }
            };

            let is_leader = self.parts.raft.is_leader();
            if is_leader && !store.login_started {
                match self.password(&view.state, store) {
                    Ok(password) => self.log_in(store, config, &password, deadline).await,
                    Err(detail) => {
                        self.fail(store, ConnectionErrorCode::InternalError, detail).await;
                    }
                }
            } else if is_leader && Instant::now() >= deadline {
                let detail = "the node that was testing the password stopped before it reported the result; \
                              check the password, then disconnect and connect again";
                self.fail(store, ConnectionErrorCode::InternalError, detail.to_owned())
                    .await;
            }

            sleep(POLL_INTERVAL).await;
        }
    }

    /// Tests the password and the HSMs once, and commits the outcome.
    async fn log_in(&self, store: &KeyStore, config: &ClusterConfig, password: &str, deadline: Instant) {
        let claim = report(store, ConnectionEvent::LoginStarted);
        let claimed = self.parts.propose(claim).await;
        if claimed.is_err() {
            return sleep(RETRY_PAUSE).await;
        }
        let has_outcome = match kms_hsm::check_connection(config, &self.worker, password).await {
            Ok(()) => {
                tracing::info!(store = %store.id, cluster = %config.id, "the HSM key store is connected");
                self.commit(report(store, ConnectionEvent::Connected)).await
            }
            Err(error) if error.cause == Cause::PinRejected => {
                tracing::warn!(store = %store.id, %error, "an HSM rejected the key store's password");
                self.commit(rejection(store, error.member)).await
            }
            Err(error) if is_retried(error.cause) && Instant::now() < deadline => false,
            Err(error) => {
                let detail = format!("node {}: {error}", self.parts.raft.node_id());
                self.fail(store, error_code(&error), detail).await
            }
        };
        if !has_outcome {
            self.commit(report(store, ConnectionEvent::LoginEnded)).await;
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Fails the attempt. Returns `false` if the key store has changed meanwhile.
    async fn fail(&self, store: &KeyStore, code: ConnectionErrorCode, detail: String) -> bool {
        tracing::warn!(store = %store.id, %code, %detail, "cannot connect the HSM key store");
        let failure = ConnectionEvent::Failed(ConnectionFailure { code, detail });
        self.commit(report(store, failure)).await
    }

    /// Proposes a command until it is applied. Returns `false` if it is rejected because the key store has
    /// changed.
    async fn commit(&self, command: Command) -> bool {
        loop {
            match self.parts.propose(command.clone()).await {
                Ok(_) => return true,
                Err(OperationError::Kms(_)) => return false,
                Err(error) => {
                    tracing::warn!(%error, "cannot record the outcome of connecting a key store; will retry");
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
    }
}

/// A timeout is not retried, because an HSM may delay its rejection of a wrong password.
fn is_retried(cause: Cause) -> bool {
    cause == Cause::Unreachable || cause.is_temporary()
}

fn connect_timeout() -> Duration {
    #[cfg(feature = "faults")]
    if kms_platform::faults::lowers_hsm_limits() {
        return CONNECT_TIMEOUT / 12;
    }
    CONNECT_TIMEOUT
}

pub(super) fn report(store: &KeyStore, event: ConnectionEvent) -> Command {
    Command::ReportKeyStoreConnection(ReportKeyStoreConnection {
        id: store.id,
        revision: store.revision,
        event,
    })
}

/// Builds the record that `member` has rejected the store's password. A locked PIN is never recorded: the
/// token's flags show it without a login, and the HSM must return to service once it is unlocked.
pub(super) fn rejection(store: &KeyStore, member: String) -> Command {
    Command::RecordRejectedPassword(RecordRejectedPassword {
        id: store.id,
        secret_revision: store.secret_revision,
        member,
        code: ConnectionErrorCode::InvalidCredentials,
    })
}

const fn error_code(error: &MemberError) -> ConnectionErrorCode {
    match error.cause {
        Cause::PinRejected => ConnectionErrorCode::InvalidCredentials,
        Cause::PinLocked => ConnectionErrorCode::UserLockedOut,
        Cause::UserNotFound => ConnectionErrorCode::UserNotFound,
        Cause::NotPrepared => ConnectionErrorCode::InsufficientCloudHsmHsms,
        Cause::Unreachable | Cause::TimedOut | Cause::Busy | Cause::SessionStuck => {
            ConnectionErrorCode::NetworkErrors
        }
        _ => ConnectionErrorCode::InternalError,
    }
}
