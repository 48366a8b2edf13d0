//! RebuildNode gives a node new data under its old id, and TestDecryption ends a recovery.
//!
//! A node without data may be sealed, so this module needs none of a running node's parts. Such a node also knows no
//! revoked certificate and can verify no approval. It learns both from the backup, before it changes anything.

mod job;
mod sealed;

use crate::access::approval::Signer;
use crate::call::{AdminCall, PROGRESS_INTERVAL};
use job::Job;
use kms_domain::KmsError;
use kms_platform::config::Config;
use kms_platform::data_folder::rebuild::{self, Rebuild};
use kms_platform::errors::{OperationError, blocking};
use kms_platform::tls::ListenerTls;
use kms_proto::admin::v1;
use kms_tasks::backup::verify_secrets;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;
use tokio::time::timeout;

type Outcome = Result<v1::RebuildNodeResponse, OperationError>;

/// Rebuilds one node. It lives as long as the process, whether the node is sealed or running.
pub struct Rebuilder {
    config: Config,
    tls: ListenerTls,
    generation: u32,
    unfinished: Mutex<Option<Rebuild>>,
    /// Verifies approvals with the root key of the backup that was read last.
    signer: Mutex<Option<Arc<Signer>>>,
    job: Mutex<Option<StartedJob>>,
    /// Set once new data is committed.
    needs_restart: watch::Sender<bool>,
}

/// A job, which may outlast the call that started it.
#[derive(Clone)]
struct StartedJob {
    progress_token: Option<String>,
    outcome: watch::Receiver<Option<Outcome>>,
}

impl StartedJob {
    fn is_running(&self) -> bool {
        self.outcome.borrow().is_none() && self.outcome.has_changed().is_ok()
    }
}

impl Rebuilder {
    /// Creates the rebuilder of a node whose data folder has this generation.
    pub fn new(config: &Config, tls: &ListenerTls, generation: u32) -> Arc<Self> {
        Arc::new(Self {
            config: config.clone(),
            tls: tls.clone(),
            generation,
            unfinished: Mutex::new(rebuild::read(&config.data_dir)),
            signer: Mutex::default(),
            job: Mutex::default(),
            needs_restart: watch::Sender::new(false),
        })
    }

    /// Waits until the node must restart, in order to use its new data.
    pub async fn needs_restart(&self) {
        drop(self.needs_restart.subscribe().wait_for(|is_set| *is_set).await);
    }

    /// Returns a status in which only the fields for a recovery are set.
    pub fn status(&self) -> v1::RegionStatusResponse {
        let unfinished = *lock(&self.unfinished);
        v1::RegionStatusResponse {
            generation: self.generation,
            raft_port: self.config.raft.listen.port().into(),
            is_rebuilt: unfinished.is_some(),
            is_restored: unfinished == Some(Rebuild::Restored),
            ..Default::default()
        }
    }

    pub(crate) fn signer(&self) -> Result<Arc<Signer>, OperationError> {
        lock(&self.signer).clone().ok_or_else(|| {
            OperationError::Unavailable(
                "this node cannot verify approvals until it is a member of a region, or has read the region's backup"
                    .to_owned(),
            )
        })
    }

    /// Starts a job, or follows the one that an earlier call with this progress token has started.
    async fn run(self: Arc<Self>, job: Job, progress_token: Option<String>) -> Outcome {
        let mut started = {
            let mut slot = lock(&self.job);
            match slot.as_ref() {
                Some(own) if progress_token.is_some() && own.progress_token == progress_token => own.clone(),
                Some(other) if other.is_running() => {
                    return Err(OperationError::Unavailable(
                        "the node is still working on an earlier request".to_owned(),
                    ));
                }
                _ => slot.insert(self.start(job, progress_token.clone())).clone(),
            }
        };

        let finished = started.outcome.wait_for(Option::is_some);
        let finished = match progress_token {
            Some(_) => timeout(PROGRESS_INTERVAL, finished).await.map_err(|_| {
                OperationError::in_progress(format!(
                    "In progress: node {} is reading the state of {}",
                    self.config.node_id, self.config.region
                ))
            })?,
            None => finished.await,
        };
        let outcome = finished.ok().and_then(|outcome| outcome.clone());

        // A client that repeats a failed call must get a new attempt.
        lock(&self.job).take_if(|job| !job.is_running());
        outcome.unwrap_or_else(|| Err(KmsError::Internal("the rebuild was interrupted".to_owned()).into()))
    }

    /// Runs a job on a thread of its own, because reading a backup blocks.
    fn start(self: &Arc<Self>, job: Job, progress_token: Option<String>) -> StartedJob {
        let (sender, outcome) = watch::channel(None);
        let (rebuilder, runtime) = (Arc::clone(self), tokio::runtime::Handle::current());
        tokio::task::spawn_blocking(move || {
            sender.send_replace(Some(runtime.block_on(Box::pin(job.run(&rebuilder)))));
        });
        StartedJob {
            progress_token,
            outcome,
        }
    }
}

impl AdminCall {
    pub(crate) async fn rebuild_node(&self, request: v1::RebuildNodeRequest) -> Outcome {
        let job = Job::new(
            &self.rebuilder,
            request,
            Some(self.parts()),
            (self.operator(), self.approved_by.clone()),
        )?;
        let rebuilder = Arc::clone(&self.rebuilder);
        rebuilder.run(job, self.progress_token.clone()).await
    }

    pub(crate) async fn test_decryption(
        &self,
        request: v1::TestDecryptionRequest,
    ) -> Result<v1::TestDecryptionResponse, OperationError> {
        let view = self.view().await?;
        let keys = view.state.key_count() as u64;

        let parts = self.parts();
        let tested = blocking(move || {
            verify_secrets(&parts.keyring, &view.state).map_err(|error| error.to_string())?;
            if request.ends_recovery {
                rebuild::forget(&parts.config.data_dir).map_err(|error| error.to_string())?;
                *lock(&parts.rebuilder.unfinished) = None;
            }
            Ok(())
        });
        tested.await?.map_err(KmsError::Internal)?;
        Ok(v1::TestDecryptionResponse { keys })
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
