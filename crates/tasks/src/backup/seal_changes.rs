//! Copies a node's records of added and removed seals to the backup store, and applies them in a restore.

use super::{BackupStore, Backups, ContentsError, StoreError};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use kms_crypto::wrap::RootKey;
use kms_domain::model::rows::Region;
use kms_keyring::seal::manager::refusal;
use kms_object_store::ErrorKind;
use kms_platform::config::Config;
use kms_platform::errors::blocking;
use kms_seal::{Provider, Seal, SealChange, Seals};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How often a node retries the records that the store lacks.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// How long an upload may take. An operator's call waits for it.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(5);

/// The most records that a restore reads.
const CHANGES_MAX: usize = 100_000;

impl Backups {
    /// Writes this node's pending changes of seals to the store.
    ///
    /// # Errors
    /// Fails if the store cannot be written, or is not the region's own. The node then retries by itself.
    pub fn upload_seal_changes(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let uploaded = timeout(UPLOAD_TIMEOUT, Box::pin(self.upload_pending_changes())).await;
            uploaded.map_err(|_| StoreError::Other("the store does not respond".to_owned()))?
        })
    }

    async fn upload_pending_changes(&self) -> Result<(), StoreError> {
        let seals = self.creator.seals.clone();
        let pending = blocking(move || seals.pending_changes())
            .await?
            .map_err(refusal)?;
        if pending.is_empty() {
            return Ok(());
        }

        // A copy that was restored for a drill must not change the records of the real region.
        let marker = self.store.marker().await?;
        let is_own = self
            .creator
            .raft
            .view()
            .state
            .region()
            .is_some_and(|region| !region.fenced && self.is_own(region, marker));
        if !is_own {
            return Err(StoreError::Other(
                "the region has not adopted the store".to_owned(),
            ));
        }

        for change in pending {
            let name = format!("{}/{change}", self.store.seals_folder());
            match self.store.store.create(&name, Bytes::from_static(b"\n")).await {
                // The name is the whole record, so an object in cold storage will do.
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                created => created?,
            }

            let seals = self.creator.seals.clone();
            blocking(move || seals.forget_change(&change))
                .await?
                .map_err(refusal)?;
        }
        Ok(())
    }
}

/// Retries the uploads that failed, until the process exits.
pub(super) async fn run(backups: &Backups) {
    let mut was_failing = false;
    loop {
        sleep(RETRY_INTERVAL).await;

        let outcome = backups.upload_seal_changes().await;
        if !was_failing && let Err(error) = &outcome {
            tracing::warn!(%error, "cannot record a change of seals in the backup store; retrying");
        }
        was_failing = outcome.is_err();
    }
}

/// The backup store's records of added and removed seals.
#[derive(Default)]
struct Evidence {
    changes: Vec<SealChange>,
    /// Why `changes` may be incomplete.
    problem: Option<String>,
}

impl Evidence {
    /// Returns `None` if the region is not known to have had a backup store.
    async fn read(config: &Config, region: Option<&Region>) -> Result<Option<Self>, StoreError> {
        if region.is_none_or(|region| region.backup_store.is_none()) && config.backup.is_none() {
            return Ok(None);
        }

        let store = BackupStore::open(config)?;
        let entries = store.store.list(&store.seals_folder(), None, CHANGES_MAX).await?;
        let mut evidence = Self::default();
        for entry in &entries {
            match entry.name.parse::<SealChange>() {
                Ok(change) => evidence.changes.push(change),
                Err(error) => evidence.problem = Some(error.to_string()),
            }
        }
        if entries.len() == CHANGES_MAX {
            evidence.problem = Some(format!("there are at least {CHANGES_MAX} records"));
        }

        let checked = check_store_was_used(&store, region).await;
        if let Err(error) = checked {
            evidence.problem = Some(error.to_string());
        }
        Ok(Some(evidence))
    }
}

/// Fails for an empty mount point or a new bucket, whose lack of records proves nothing.
async fn check_store_was_used(store: &BackupStore, region: Option<&Region>) -> Result<(), StoreError> {
    let Some(Region {
        backup_store: Some(adopted),
        incarnation,
        ..
    }) = region
    else {
        return Ok(());
    };

    let marker = store.marker().await?;
    if marker.is_some_and(|marker| marker.id == adopted.id) {
        return Ok(());
    }

    // A later adoption has given the store a new id, or its id cannot be read.
    let has_marker = marker.is_some() || store.is_marker_cold().await?;
    let was_used = has_marker && store.catalog().await?.of(*incarnation).next().is_some();
    if !was_used {
        return Err(StoreError::Other(format!(
            "{} may not be the store that the region used",
            store.location()
        )));
    }
    Ok(())
}

/// Gives a restored node its seals, and returns notes for the operator. `region` is the region's row from
/// before the restore.
pub(super) async fn restore_seals(
    config: &Config,
    region: Option<&Region>,
    node: &Seals,
    seals: Vec<Seal>,
    root: &RootKey,
) -> Result<Vec<String>, ContentsError> {
    let evidence = Box::pin(Evidence::read(config, region))
        .await
        .unwrap_or_else(|error| {
            Some(Evidence {
                changes: Vec::new(),
                problem: Some(error.to_string()),
            })
        });
    let has_store = evidence.is_some();
    let Evidence { changes, problem } = evidence.unwrap_or_default();

    let omitted = Box::pin(node.restore(seals, root, &changes, problem.is_none())).await?;
    let installed = node.list()?;

    let mut notes = Vec::new();
    if let Some(problem) = problem {
        notes.push(format!(
            "Warning: cannot check the backup store for removed seals: {problem}."
        ));
    }
    if !has_store && installed.iter().any(|seal| seal.provider() != Provider::File) {
        notes.push(
            "Without a backup store, there is no record of removed seals. If you have removed one of the \
             following since, remove it again."
                .to_owned(),
        );
    }
    for seal in omitted {
        notes.push(format!("The {seal} had been removed, so it was not installed."));
    }
    for seal in installed {
        if let Some(reason) = node.reinstatement(&seal.name) {
            notes.push(format!(
                "Warning: the node has the {seal}: {reason}. `kmsctl status` fails until you remove or keep it."
            ));
        }
    }
    Ok(notes)
}
