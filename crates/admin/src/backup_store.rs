//! ListBackups and AdoptBackupStore.

use crate::call::AdminCall;
use crate::convert::time;
use kms_domain::vocabulary::Timestamp;
use kms_domain::{Command, KmsError};
use kms_keyring::seal::manager::conflict;
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_service::change::AuthorizedChange;
use kms_tasks::backup::{Backup, Backups, History, Relation, StoreError};
use std::sync::Arc;

/// The most backups of one history in a response.
const LISTED_BACKUPS_MAX: usize = 1_000;

impl AdminCall {
    /// It needs no quorum, so that it helps to decide on a restore.
    pub(crate) async fn list_backups(
        &self,
        _: v1::ListBackupsRequest,
    ) -> Result<v1::ListBackupsResponse, OperationError> {
        let store = self.configured_backups()?.store();
        let region = self.raft.view().state.region().cloned();
        let region = region
            .ok_or_else(|| conflict("this node is not part of a region; run `kmsd list-backups` on it"))?;
        let catalog = store.catalog().await.map_err(store_error)?;
        let mut histories = store
            .other_histories(&catalog, &region)
            .await
            .map_err(store_error)?;
        histories.extend(
            store
                .history(&catalog, &region, region.incarnation)
                .await
                .map_err(store_error)?,
        );
        histories.sort_by_key(|history| history.ends_at);
        Ok(v1::ListBackupsResponse {
            location: store.location().to_string(),
            histories: histories.iter().map(describe_history).collect(),
            unreadable: catalog
                .unreadable
                .iter()
                .rev()
                .take(LISTED_BACKUPS_MAX)
                .map(|(_, error)| error.to_string())
                .collect(),
        })
    }

    pub(crate) async fn adopt_backup_store(
        &self,
        request: v1::AdoptBackupStoreRequest,
    ) -> Result<v1::AdoptBackupStoreResponse, OperationError> {
        let backups = self.configured_backups()?;
        let view = self.view().await?;
        view.state.check_fence()?;
        let adoption = Box::pin(backups.plan_adoption()).await.map_err(store_error)?;
        let previous = view
            .state
            .region()
            .and_then(|region| region.backup_store.as_ref());
        let response = v1::AdoptBackupStoreResponse {
            location: adoption.command.store.location.clone(),
            previous_location: previous.map(|store| store.location.clone()),
            already_adopted: adoption.is_adopted,
            losses: adoption.losses.iter().map(ToString::to_string).collect(),
        };
        if adoption.is_takeover && !request.take_over {
            return Err(conflict(format!(
                "another installation or a copy of this region has written to {}. Configure another store, or see \
                 what a takeover would give up with `kmsctl backup adopt --take-over --dry-run`",
                response.location
            )));
        }
        if request.dry_run || (adoption.is_adopted && !adoption.is_takeover) {
            return Ok(response);
        }

        backups.claim(&adoption).await.map_err(store_error)?;
        let command = Command::AdoptBackupStore(adoption.command);
        self.step(|allowed| Ok(AuthorizedChange::new(allowed, command.clone())))
            .await?;
        self.await_coverage("the region has adopted it and keeps trying")
            .await?;
        Ok(response)
    }

    pub(crate) fn configured_backups(&self) -> Result<&Arc<Backups>, KmsError> {
        self.backups.as_ref().ok_or_else(|| {
            KmsError::UnsupportedOperation(format!(
                "node {} has no [backup] section in its configuration",
                self.config.node_id
            ))
        })
    }
}

fn store_error(error: StoreError) -> OperationError {
    match error {
        StoreError::Node(error) => error,
        error => conflict(error.to_string()),
    }
}

fn describe_history(history: &History) -> v1::BackupHistory {
    let relation = match history.relation {
        Relation::Own => "own",
        Relation::Ancestor => "ancestor",
        Relation::Abandoned => "abandoned",
        Relation::Other => "other",
    };
    let backups = &history.backups[history.backups.len().saturating_sub(LISTED_BACKUPS_MAX)..];
    v1::BackupHistory {
        incarnation: history.incarnation.to_string(),
        relation: relation.to_owned(),
        last_index: history.last_index,
        ends_at: Some(time(Timestamp(history.ends_at.as_millisecond().unsigned_abs()))),
        backups: backups.iter().map(describe_backup).collect(),
    }
}

fn describe_backup(Backup { file, head }: &Backup) -> v1::ListedBackup {
    v1::ListedBackup {
        location: file.location.to_string(),
        made_at: Some(time(Timestamp(head.made_at_ms))),
        log_index: head.log_index,
        keys: head.keys,
        size_bytes: file.bytes,
        root_key_id: head.root_key_id().map(|id| id.to_string()),
    }
}
