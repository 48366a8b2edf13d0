//! Finds the key material and revocations that a restore or a takeover would leave behind in the backup
//! store.

use super::contents::{Origin, read_beside};
use super::replay::{materials_added, replay};
use super::store::timestamp;
use super::{BackupStore, Contents, ContentsError, History, Relation, StoreError};
use futures_util::future::LocalBoxFuture;
use jiff::Timestamp;
use kms_domain::State;
use kms_domain::vocabulary::{KeyArn, MaterialId};
use kms_keyring::Keyring;
use kms_raft::Replay;
use kms_text::count;
use std::fmt;

/// The most materials of one history that are named.
const NAMED_MATERIALS_MAX: usize = 1_000;

/// The newest state of a stored history that can be read.
struct HistoryEnd {
    replay: Replay,
    /// The reason why the rest of the history cannot be read.
    damage: Option<String>,
}

impl HistoryEnd {
    async fn read(
        store: &BackupStore,
        history: &History,
        keyring: &Keyring,
        similar: &State,
    ) -> Result<Self, String> {
        let backup = history.backups.last().ok_or("it has no readable backup")?;
        let contents = read_beside(store, backup, keyring, similar).await;
        let mut contents = contents.map_err(|error| error.to_string())?;

        let damage = match replay(store, &mut contents, None).await {
            Ok(_) => None,
            Err(ContentsError::BrokenLog(_, reason)) => Some(reason),
            Err(error) => return Err(error.to_string()),
        };
        Ok(Self {
            replay: contents.replay,
            damage,
        })
    }
}

/// The key material that a stored history has and a state lacks.
pub struct Loss {
    history: History,
    /// The materials that only the history has, or the reason why it cannot be read.
    materials: Result<Vec<(KeyArn, MaterialId)>, String>,
}

impl Loss {
    /// Replays a history, and compares its end with `state`. This blocks.
    pub(super) async fn of(store: &BackupStore, history: History, keyring: &Keyring, state: &State) -> Self {
        let end = Box::pin(HistoryEnd::read(store, &history, keyring, state)).await;
        Self::at(end, history, state)
    }

    fn at(end: Result<HistoryEnd, String>, history: History, state: &State) -> Self {
        let materials = end.and_then(|end| match end.damage {
            Some(reason) => Err(reason),
            None => Ok(materials_added(state, &end.replay.state)),
        });
        Self { history, materials }
    }

    /// Like [`Loss::of`] for the history that `contents` belongs to. It also records that history's later
    /// revocations.
    async fn of_own(store: &BackupStore, history: History, contents: &mut Contents) -> Self {
        let state = &contents.replay.state;
        let end = Box::pin(HistoryEnd::read(store, &history, &contents.keyring, state)).await;

        let gap = match &end {
            Ok(end) if end.replay.last.index >= contents.replay.last.index => {
                contents.later.examine(state, &end.replay);
                end.damage.as_deref()
            }
            Ok(end) => end
                .damage
                .as_deref()
                .or(Some("it does not continue the restored state")),
            Err(reason) => Some(reason.as_str()),
        };
        if let Some(reason) = gap {
            contents.later.add_gap(format_args!("{history}: {reason}"));
        }

        Self::at(end, history, state)
    }

    pub(super) fn has_no_material(&self) -> bool {
        self.materials.as_ref().is_ok_and(Vec::is_empty)
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "The {}", self.history)?;
        if let Some(backup) = self.history.backups.last() {
            write!(
                f,
                ", whose newest backup is {} with {},",
                backup.file.location,
                count(backup.head.keys, "key")
            )?;
        }
        let materials = match &self.materials {
            Err(reason) => {
                return write!(
                    f,
                    " cannot be compared, so any of its keys may be lost: {reason}."
                );
            }
            Ok(materials) if materials.is_empty() => {
                return write!(
                    f,
                    " has no other key material, but may have other changes, such as revocations."
                );
            }
            Ok(materials) => materials,
        };
        write!(
            f,
            " has {} that would be lost:",
            count(materials.len(), "key material")
        )?;
        for (arn, id) in materials.iter().take(NAMED_MATERIALS_MAX) {
            write!(f, "\n  {arn}  {id}")?;
        }
        if materials.len() > NAMED_MATERIALS_MAX {
            write!(f, "\n  and {} more", materials.len() - NAMED_MATERIALS_MAX)?;
        }
        Ok(())
    }
}

/// The result of comparing the backup store with the state that is being restored.
#[derive(Default)]
pub struct Comparison {
    /// The time up to which the state's own history has committed entries that the state lacks.
    pub newer_until: Option<Timestamp>,
    /// The losses to which the operator must agree.
    pub losses: Vec<Loss>,
}

/// Compares `contents` with every history in the store, and marks them all as settled by its restore.
/// `replayed_to` is the last entry that a replay has applied or listed as discarded.
///
/// # Errors
/// Fails if the store cannot be read.
pub fn compare_with_store<'a>(
    store: &'a BackupStore,
    contents: &'a mut Contents,
    replayed_to: Option<u64>,
) -> LocalBoxFuture<'a, Result<Comparison, StoreError>> {
    // Boxing keeps the caller's crate from generating the store's code again.
    Box::pin(async move {
        let comparison = compare(store, contents, replayed_to).await;
        if let Err(error) = &comparison {
            contents.later.add_gap(error);
        }
        comparison
    })
}

async fn compare(
    store: &BackupStore,
    contents: &mut Contents,
    replayed_to: Option<u64>,
) -> Result<Comparison, StoreError> {
    let mut comparison = Comparison::default();
    let Some(region) = contents.state().region().cloned() else {
        return Ok(comparison);
    };
    let catalog = store.catalog().await?;
    let own = store.history(&catalog, &region, region.incarnation).await?;
    let others = store.other_histories(&catalog, &region).await?;
    let own_end = own
        .as_ref()
        .map_or(timestamp(region.log_time.0), |own| own.ends_at);

    contents.later.has_own_history = own.is_some();
    for (_, error) in catalog.unreadable.iter().filter(|(file, _)| file.time > own_end) {
        contents.later.add_gap(error);
    }

    if let Some(own) = own {
        let mut settled = own.settled();
        let last = contents.replay.last;
        // A deposed leader's disk can have a longer log that lacks committed entries.
        let was_deposed = matches!(contents.origin, Origin::Survivor(_)) && own.last_term > last.term;
        // So can an old copy of a disk, whose log has gone on since it was put back.
        let was_rolled_back = !region.rollback_reporters.is_empty();
        if was_rolled_back {
            contents
                .later
                .add_gap("the disk was rolled back, so the audit archive cannot show which calls it lacks");
        }

        if let Some(index) = replayed_to {
            // A region that still runs may have written entries that the replay did not check.
            settled.last_index = settled.last_index.min(index);

            // A replay that stopped early may not have reached the newest backup, which has later
            // revocations.
            let examined = contents.later.examined_index();
            if examined.is_some_and(|examined| examined < own.last_index) {
                Loss::of_own(store, own, contents).await;
            }
        } else if own.last_index > last.index || was_deposed || was_rolled_back {
            comparison.newer_until = Some(own.ends_at);
            let loss = Loss::of_own(store, own, contents).await;
            if !loss.has_no_material() {
                comparison.losses.push(loss);
            }
        }
        contents.settled.push(settled);
    }
    for history in others {
        contents.settled.push(history.settled());
        if history.relation != Relation::Other {
            continue;
        }
        // A history that continued after it was settled, or after this one, may be the one that callers used.
        let has_outlived = history.ends_at > own_end
            || region
                .settled_histories
                .iter()
                .any(|settled| settled.incarnation == history.incarnation);
        if has_outlived {
            // The states cannot be compared, because a row that another history lacks may never have existed
            // there.
            contents.later.add_other_history(&history);
        }

        let loss = Loss::of(store, history, &contents.keyring, contents.state()).await;
        if has_outlived || !loss.has_no_material() {
            comparison.losses.push(loss);
        }
    }
    Ok(comparison)
}
