//! Reads the region's backups, newest first, until one of them or the log after it has the key.
//!
//! A key exists for at least the shortest waiting period. It therefore cannot have existed between two states
//! that lack it and are less far apart, and that part of the log need not be replayed, or even be stored.

use super::DeletedKey;
use super::root_keys::{EarlierSeal, RootKeys};
use super::trace::{KeyTrace, Observed};
use crate::backup::contents::read_beside;
use crate::backup::replay::trace_key;
use crate::backup::store::timestamp;
use crate::backup::{Backup, BackupCreator, BackupStore, Catalog, Contents, ContentsError, Relation};
use kms_domain::limits::PENDING_WINDOW_DAYS;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{Incarnation, Timestamp};
use kms_domain::{KmsError, State};
use kms_keyring::Keyring;
use kms_keyring::seal::manager::conflict;
use kms_object_store::ErrorKind;
use kms_platform::errors::OperationError;
use std::fmt::Display;

/// The most obstacles that a message names.
const OBSTACLES_MAX: usize = 3;

/// Returns the last stored state of a key that the region lacks. This blocks.
pub(super) async fn find(
    store: &BackupStore,
    creator: &BackupCreator,
    key: KeyName,
    seal: EarlierSeal,
) -> Result<DeletedKey, OperationError> {
    let running = State::clone(&creator.raft.view().state);
    let mut search = Search {
        store,
        creator,
        key,
        root_keys: RootKeys::new(creator, seal),
        absent_since: running.log_time(),
        running,
        examined: None,
        has_gap: false,
        obstacles: Vec::new(),
    };

    let catalog = store.catalog().await.map_err(failed)?;
    let (backups, foreign) = Box::pin(search.own_backups(&catalog)).await?;
    for backup in backups.iter().rev() {
        if let Some(found) = Box::pin(search.examine(backup)).await? {
            return Ok(found);
        }
    }

    let unreadable = catalog.unreadable.iter().map(|(_, error)| error.to_string());
    search.obstacles.extend(unreadable.chain(foreign));
    Err(search.not_found())
}

pub(super) fn failed(error: impl Display) -> OperationError {
    conflict(format!("cannot search the backup store: {error}"))
}

/// Whether a key can have been created or recovered, and then deleted, between these log times.
fn can_hide_a_key(from: Timestamp, to: Timestamp) -> bool {
    from.plus_days(*PENDING_WINDOW_DAYS.start()) <= to
}

struct Search<'a> {
    store: &'a BackupStore,
    creator: &'a BackupCreator,
    key: KeyName,
    root_keys: RootKeys,
    /// The region's state when the search began.
    running: State,
    /// The log time of the oldest examined state. No later one that could be read has the key.
    absent_since: Timestamp,
    /// The incarnation and the log index of that state, if it came from a backup.
    examined: Option<(Incarnation, u64)>,
    /// Whether the key may have existed in a part of the history that could not be read.
    has_gap: bool,
    /// The reasons why files could not be used, newest first.
    obstacles: Vec<String>,
}

impl Search<'_> {
    /// Lists the backups of the region and its ancestors, oldest first, and describes the other histories.
    async fn own_backups(&self, catalog: &Catalog) -> Result<(Vec<Backup>, Vec<String>), OperationError> {
        let Some(region) = self.running.region() else {
            return Err(failed("the region is not bootstrapped"));
        };
        let mut histories = self
            .store
            .other_histories(catalog, region)
            .await
            .map_err(failed)?;
        histories.sort_by_key(|history| history.ends_at);
        let own = self.store.history(catalog, region, region.incarnation).await;
        histories.extend(own.map_err(failed)?);

        let mut backups = Vec::new();
        let mut foreign = Vec::new();
        for history in histories {
            match history.relation {
                Relation::Own | Relation::Ancestor => backups.extend(history.backups),
                Relation::Abandoned | Relation::Other => foreign.push(format!(
                    "{history} is never searched, because it belongs to another installation or was given up"
                )),
            }
        }
        Ok((backups, foreign))
    }

    /// Looks for the key in a backup, and in the log between it and the previously examined state.
    async fn examine(&mut self, backup: &Backup) -> Result<Option<DeletedKey>, OperationError> {
        let mut contents = match Box::pin(self.read(backup)).await {
            Ok(contents) => contents,
            Err(error) => {
                self.pass_over(error)?;
                return Ok(None);
            }
        };

        let began_at = contents.state().log_time();
        let end_index = match self.examined {
            Some((incarnation, index)) if incarnation == backup.incarnation() => index,
            _ => u64::MAX,
        };
        let mut trace = KeyTrace::new(self.key, contents.state(), end_index);

        if trace.verified.last_state.is_some() || can_hide_a_key(began_at, self.absent_since) {
            match Box::pin(trace_key(self.store, &mut contents, &mut trace)).await {
                Ok(damage) => self.obstacles.extend(damage),
                Err(error) => self.pass_over(error)?,
            }
        }

        self.has_gap |= can_hide_a_key(trace.verified.log_time, self.absent_since);
        self.absent_since = began_at;
        self.examined = Some((backup.incarnation(), backup.head.log_index));
        self.extract(backup, &contents.keyring, &trace.verified)
    }

    async fn read(&mut self, backup: &Backup) -> Result<Contents, ContentsError> {
        let keyring = self.root_keys.keyring_for(backup).await?;
        let contents = read_beside(self.store, backup, keyring, &self.running).await?;

        // An operator can supply any root key, so a backup that opens is not necessarily the region's.
        let location = &backup.file.location;
        let own = &self.creator.keyring;
        match own.is_same_installation(&self.running, &contents.keyring, contents.state()) {
            Ok(true) => Ok(contents),
            Ok(false) => Err(ContentsError::Refused(format!(
                "{location} belongs to another installation"
            ))),
            Err(error) => Err(ContentsError::Wrapped(location.to_string(), error)),
        }
    }

    /// Continues without a file, unless the whole store is unreachable.
    fn pass_over(&mut self, error: ContentsError) -> Result<(), OperationError> {
        if matches!(&error, ContentsError::Bucket(cause) if matches!(cause.kind(), ErrorKind::Unreachable)) {
            return Err(failed(error));
        }
        self.obstacles.push(error.to_string());
        Ok(())
    }

    /// Takes the key from the last state that had it, and wraps its materials for the running region.
    fn extract(
        &self,
        backup: &Backup,
        stored_keyring: &Keyring,
        observed: &Observed,
    ) -> Result<Option<DeletedKey>, OperationError> {
        let keyring = &self.creator.keyring;
        let Some(stored) = &observed.last_state else {
            return Ok(None);
        };
        let Some(mut command) = stored.recovery_of(&self.key, Incarnation(keyring.random_bytes())) else {
            return Ok(None);
        };
        if stored.is_service_key(&self.key) {
            let text = "the key is managed by a service, and cannot be recovered without its alias";
            return Err(KmsError::UnsupportedOperation(text.to_owned()).into());
        }

        // A restore has brought this copy back. Its original deletion may precede the destruction that it survived.
        if command.key.was_destroyed() {
            command.survived_destruction = None;
        }

        // Material that must not return is not even unwrapped.
        let view = self.creator.raft.view();
        view.state.check_recovery(&command)?;
        for material in &mut command.materials {
            keyring.rewrap_from(&view.state, stored_keyring, stored, material)?;
        }

        let aliases = stored.visible_aliases(&command.key).cloned().collect();
        let known_until = observed.deleted_at.unwrap_or(observed.log_time);
        Ok(Some(DeletedKey {
            command,
            aliases,
            grants: stored.grants_on(self.key).cloned().collect(),
            backup: backup.file.location.to_string(),
            known_until,
            gap: self.gap_after(observed),
        }))
    }

    fn gap_after(&self, observed: &Observed) -> Option<String> {
        let last_row = observed
            .last_state
            .as_ref()
            .and_then(|state| state.key(&self.key));
        let summary = match observed.deleted_at {
            _ if last_row.is_some_and(|key| key.was_destroyed()) => {
                "The key's last state came from a restore, and lacks any changes between the restored \
                 backup and the key's original deletion."
                    .to_owned()
            }
            _ if last_row.is_some_and(|key| self.running.may_have_missed_changes(key)) => {
                "This region had only a copy of the key, whose primary may have changed it later.".to_owned()
            }
            None => format!(
                "The replay ends at {:.0}, before the key's deletion.",
                timestamp(observed.log_time.0)
            ),
            Some(deleted_at) if self.has_gap => format!(
                "The key was deleted at {:.0}, but may have been recovered and deleted again in a period that \
                 cannot be replayed.",
                timestamp(deleted_at.0)
            ),
            Some(_) => return None,
        };
        Some(self.with_obstacles(summary))
    }

    fn not_found(&self) -> OperationError {
        let mut summary = format!(
            "no readable backup of this region in {} has key {}.",
            self.store.location(),
            self.key
        );
        if let Some(began_at) = self.running.last_destruction() {
            summary += &format!(
                " If it was deleted before the destruction of {:.0}, no seal can recover it.",
                timestamp(began_at.0)
            );
        }
        conflict(self.with_obstacles(summary))
    }

    fn with_obstacles(&self, summary: String) -> String {
        let mut lines = vec![summary];
        lines.extend(self.obstacles.iter().take(OBSTACLES_MAX).cloned());
        if self.obstacles.len() > OBSTACLES_MAX {
            lines.push(format!("and {} more", self.obstacles.len() - OBSTACLES_MAX));
        }
        lines.join("\n  ")
    }
}
