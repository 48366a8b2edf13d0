//! Uploads this node's trail to the audit archive in the background. No call ever waits for the store.

use super::Audit;
use kms_object_store::Store;
use kms_platform::config::Config;
use kms_platform::object_stores::{Purpose, StoreHealth};
use kms_proto::admin::v1::AuditArchiveStatus;
use kms_text::count;
use kms_trail::Trail;
use kms_trail::archive::{Signer, Step, StoredArchive, Stream, UploadError, Uploader};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

/// The default of `audit.archive_every_s`.
const EVERY_S: u64 = 10;

/// An idle node uploads an empty object after this many intervals, which shows how far its archive reaches.
const IDLE_INTERVALS: u32 = 6;

/// How often a node that is not yet a member checks for its region's key.
const JOIN_INTERVAL: Duration = Duration::from_millis(250);

/// Uploads that succeed count as failing while they are further behind than this.
const LAG_S_MAX: u64 = 300;

/// How long the last upload may delay a shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// The node's connection to its region's archive.
pub(super) struct Archiver {
    stored: StoredArchive,
    every: Duration,
    uploader: Mutex<Uploader>,
}

/// Returns the region's archive, if one is configured. This performs no IO.
pub(super) fn configured(config: &Config) -> Result<Option<StoredArchive>, kms_object_store::Error> {
    let Some(location) = &config.audit.archive else {
        return Ok(None);
    };
    let store = Store::open(location, config.object_store.as_ref())?;
    let folder = format!("{}/{}", config.cluster, config.region);
    Ok(Some(StoredArchive::new(store, folder)))
}

impl Archiver {
    pub(super) fn new(config: &Config, stored: StoredArchive, trail: &Arc<Trail>) -> Self {
        Self {
            every: Duration::from_secs(config.audit.archive_every_s.unwrap_or(EVERY_S)),
            uploader: Mutex::new(Uploader::new(Arc::clone(trail), stored.clone())),
            stored,
        }
    }
}

impl Audit {
    /// Returns the region's archive, if one is configured.
    pub fn archive(&self) -> Option<&StoredArchive> {
        self.archiver.as_ref().map(|archiver| &archiver.stored)
    }

    /// Returns the progress of this node's uploads, if an archive is configured.
    pub fn archive_status(&self) -> Option<AuditArchiveStatus> {
        let location = self.archive()?.location().to_string();
        let status = self.trail.status().archive?;
        Some(AuditArchiveStatus {
            location,
            backlog_records: status.backlog,
            lag_s: match status.backlog {
                0 => 0,
                _ => self.clock.now().0.saturating_sub(status.until_ms) / 1_000,
            },
            lost_records: status.lost,
        })
    }

    /// Uploads new records at every interval until the node stops.
    pub async fn archive_periodically(self: Arc<Self>, health: StoreHealth) {
        let Some(archiver) = &self.archiver else { return };
        let signer = loop {
            match self.signer() {
                Some(signer) => break signer,
                None => sleep(JOIN_INTERVAL).await,
            }
        };

        let mut tick = interval(archiver.every);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut idle_until = Instant::now();
        loop {
            let started = tick.tick().await;
            if !self.has_backlog() && started < idle_until {
                continue;
            }

            loop {
                let step = self.upload(archiver, &signer).await;
                self.report(&health, step.as_ref().err());
                match step {
                    Ok(Step::Behind) => continue,
                    Ok(Step::CaughtUp) => idle_until = started + IDLE_INTERVALS * archiver.every,
                    Err(_) => {}
                }
                break;
            }
        }
    }

    /// Uploads the last records of a node that is shutting down, unless the store is slow or unreachable.
    pub async fn archive_at_shutdown(&self) {
        let Some((archiver, signer)) = self.archiver.as_ref().zip(self.signer()) else {
            return;
        };
        // Even an empty object is useful, because it shows that the node answered nothing more.
        let uploads = async { while matches!(self.upload(archiver, &signer).await, Ok(Step::Behind)) {} };
        drop(timeout(SHUTDOWN_TIMEOUT, uploads).await);
        if let Some(status) = self.archive_status().filter(|status| status.backlog_records > 0) {
            tracing::warn!(
                records = status.backlog_records,
                "some audit records are not archived: keep this node's disk until it has run again"
            );
        }
    }

    fn has_backlog(&self) -> bool {
        self.trail
            .status()
            .archive
            .is_some_and(|status| status.backlog > 0)
    }

    /// Returns `None` until the node has its region's state. The incarnation and its key never change then.
    fn signer(&self) -> Option<Signer> {
        let view = self.node.view();
        Some(Signer {
            cluster: self.cluster.clone(),
            region: self.region.clone(),
            stream: Stream {
                incarnation: view.state.region()?.incarnation.to_string(),
                node: self.writer(),
            },
            key: self.keyring.signing_key(&view.state).ok()?,
        })
    }

    async fn upload(&self, archiver: &Archiver, signer: &Signer) -> Result<Step, UploadError> {
        let mut uploader = archiver.uploader.lock().await;
        uploader.step(signer, self.clock.now().0).await
    }

    /// Reports the outcome of an upload, with the backlog, for `kmsctl status`.
    fn report(&self, health: &StoreHealth, error: Option<&UploadError>) {
        let status = self.archive_status().unwrap_or_default();
        let cause = match error {
            Some(error) => error.to_string(),
            None if status.lag_s > LAG_S_MAX => format!("uploads to {} have not caught up", status.location),
            None => return health.succeeded(Purpose::AuditArchive),
        };
        let lost = match status.lost_records {
            0 => String::new(),
            lost => format!("; {} deleted at the size limit", count(lost, "record")),
        };
        let backlog = count(status.backlog_records, "record");
        let text = format!("{cause} (backlog: {backlog}, {} s{lost})", status.lag_s);
        health.failed(Purpose::AuditArchive, &text);
    }
}
