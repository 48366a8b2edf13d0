//! Decides whether the configured store is the region's own, and adopts a store.
//!
//! A store is the region's own if its marker has the region's incarnation and the id that the region has
//! recorded. `docs/internals/durability.md` explains the rules.

use super::findings::{Cause, lock};
use super::store::{Marker, settle, timestamp};
use super::{BackupStore, Backups, Catalog, History, Loss, Relation, StoreError, background};
use crate::leader::propose_at;
use kms_domain::model::backup::{AdoptBackupStore, AdoptedStore};
use kms_domain::model::rows::Region;
use kms_domain::{Command, Guard};
use kms_platform::errors::OperationError;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How recently a node must have found the store its own to take it back. This spans two inspections.
pub(super) const TAKE_BACK_WITHIN: Duration = Duration::from_secs(200);

/// The least time between two automatic comparisons with other histories, each of which replays them.
const COMPARE_INTERVAL: Duration = Duration::from_secs(60);

/// How long before the time in a backup's header its name may have been chosen.
const NAME_LEAD_MAX: Duration = Duration::from_secs(30);

/// An adoption that an operator has requested, and that has not changed anything yet.
pub struct Adoption {
    /// The command that records it.
    pub command: AdoptBackupStore,
    /// Whether the store is the region's own already.
    pub is_adopted: bool,
    /// Whether another incarnation owns the store, or has a history in it that is not settled.
    pub is_takeover: bool,
    /// The key material in those histories that the region lacks.
    pub losses: Vec<Loss>,
    previous_marker: Option<Marker>,
}

fn unsettled(histories: &[History]) -> Vec<History> {
    histories
        .iter()
        .filter(|history| history.relation == Relation::Other)
        .cloned()
        .collect()
}

/// Whether an unreadable backup has the time at which the region was last covered. No segment has the covered entry if
/// that backup began the chain, and nothing has changed since.
fn lists_covering_backup(region: &Region, catalog: &Catalog) -> bool {
    region.covered_at.is_some_and(|covered_at| {
        let mut times = catalog.unreadable.iter().map(|(file, _)| file.time);
        times.any(|time| timestamp(covered_at.0).duration_since(time).unsigned_abs() <= NAME_LEAD_MAX)
    })
}

impl Backups {
    /// Whether a marker that was just read makes the store the region's own.
    pub(super) fn is_own(&self, region: &Region, marker: Option<Marker>) -> bool {
        let recorded = region
            .backup_store
            .as_ref()
            .map(|store| (store.id, region.incarnation));
        let is_own = marker.is_some_and(|marker| Some((marker.id, marker.owner)) == recorded);
        if is_own {
            lock(&self.memory).owned_at = Some(Instant::now());
        }
        is_own
    }

    /// Fails with [`StoreError::Refused`] unless the store is the region's own, or may become so without an
    /// operator. In that case the leader adopts it.
    pub(super) async fn check_ownership(
        &self,
        region: &Region,
        marker: Option<Marker>,
        catalog: &Catalog,
    ) -> Result<(), StoreError> {
        if self.is_own(region, marker) {
            return Ok(());
        }
        let foreign = marker.filter(|marker| marker.owner != region.incarnation);
        if let (Some(foreign), Some(store)) = (foreign, &region.backup_store) {
            return self.take_back(region, store, foreign, catalog).await;
        }

        let histories = self.store.other_histories(catalog, region).await?;
        let unsettled = unsettled(&histories);
        let last_writer = catalog
            .last_written(self.creator.now())
            .map(super::Backup::incarnation);
        let rival = unsettled
            .iter()
            .find(|history| Some(history.incarnation) == last_writer);

        let mut settled = histories;
        if region.covered_at.is_none() {
            self.check_nothing_is_lost(region, unsettled).await?;
        } else if let Some(rival) = rival {
            return Err(self.other_owner(rival));
        } else if let Some(foreign) = foreign {
            return Err(self.other_owner(format!("incarnation {}", foreign.owner)));
        } else if self.holds_covered_chain(region, catalog).await? {
            settled.retain(|history| history.relation != Relation::Other);
        } else {
            self.check_cold_store(region, catalog, &unsettled).await?;
        }
        if !self.creator.is_writer() {
            return Ok(());
        }
        let command = self.adoption(region, marker, &settled);
        self.mark(region, &command.store, false).await?;
        if !propose_at(
            &self.creator.raft,
            self.creator.clock.now(),
            Guard::default(),
            Command::AdoptBackupStore(command),
        )
        .await
        {
            return Err(OperationError::Unavailable(
                "the adoption of the backup store was not committed".to_owned(),
            )
            .into());
        }
        tracing::info!(location = %self.store.location(), "the region has adopted its backup store");
        Ok(())
    }

    /// A restored copy assumes that this region is gone. A node that was using the store a moment ago shows
    /// that it is not, whereas old nodes that start after a real restore must leave the store alone.
    async fn take_back(
        &self,
        region: &Region,
        store: &AdoptedStore,
        foreign: Marker,
        catalog: &Catalog,
    ) -> Result<(), StoreError> {
        let was_running = lock(&self.memory)
            .owned_at
            .is_some_and(|at| at.elapsed() < TAKE_BACK_WITHIN);
        let may_take = !foreign.is_firm && was_running && catalog.of(region.incarnation).next().is_some();
        if !may_take || self.fence_if_replaced(region, foreign.owner).await? {
            if self
                .store
                .restored_from(foreign.owner, region.incarnation)
                .await?
                .is_none()
            {
                return Err(self.other_owner(format!("incarnation {}", foreign.owner)));
            }
            let text = format!(
                "{} belongs to incarnation {}, which is a restored copy of this region",
                self.store.location(),
                foreign.owner
            );
            return Err(StoreError::Refused(Cause::Replaced, text));
        }
        tracing::warn!(copy = %foreign.owner, "a copy of this region has claimed its backup store; taking it back");
        self.mark(region, store, true).await.map(drop)
    }

    /// A new region needs a store without other histories. A restored region may also supersede those that ended
    /// before its restore, if it has all their key material.
    async fn check_nothing_is_lost(
        &self,
        region: &Region,
        unsettled: Vec<History>,
    ) -> Result<(), StoreError> {
        let Some(last) = unsettled.iter().max_by_key(|history| history.ends_at) else {
            return Ok(());
        };
        let refusal = self.other_owner(last);
        let was_refused = lock(&self.memory)
            .found_loss_at
            .is_some_and(|at| at.elapsed() < COMPARE_INTERVAL);
        if was_refused || region.restored_at.is_none_or(|at| last.ends_at > timestamp(at.0)) {
            return Err(refusal);
        }
        if self.losses(unsettled).await?.iter().all(Loss::has_no_material) {
            return Ok(());
        }
        lock(&self.memory).found_loss_at = Some(Instant::now());
        Err(refusal)
    }

    /// Whether the store has this incarnation's files up to the covered index. Files that were written to an
    /// unknown store all follow that index, so they cannot make it look like the adopted one.
    async fn holds_covered_chain(&self, region: &Region, catalog: &Catalog) -> Result<bool, StoreError> {
        let covered = catalog
            .of(region.incarnation)
            .filter(|backup| backup.head.log_index <= region.covered_index);
        let Some(base) = covered.max_by_key(|backup| backup.head.log_index) else {
            return Ok(false);
        };
        let chain = self
            .store
            .chain_after(region.incarnation, base.head.log_index)
            .await?;
        let mut files = [self.store.file_of(base)].into_iter().chain(chain.files);
        let Some(last) = files.find(|file| file.last_index >= region.covered_index) else {
            return Ok(false);
        };
        match self.read_back(region, &last).await {
            Err(StoreError::Damaged(_)) => Ok(false),
            read => read.map(|()| true),
        }
    }

    /// Recognizes the region's store by the names of its files, if the marker and the chain are in cold storage.
    /// Nothing then shows who wrote last, so every other history must be settled.
    async fn check_cold_store(
        &self,
        region: &Region,
        catalog: &Catalog,
        unsettled: &[History],
    ) -> Result<(), StoreError> {
        if !self.store.is_marker_cold().await? {
            return Err(self.unknown_store(region));
        }
        if let Some(other) = unsettled.first() {
            return Err(self.other_owner(other));
        }

        let before = region.covered_index.saturating_sub(1);
        let chain = self.store.chain_after(region.incarnation, before).await?;
        if chain.files.is_empty() && !lists_covering_backup(region, catalog) {
            return Err(self.unknown_store(region));
        }
        Ok(())
    }

    async fn losses(&self, histories: Vec<History>) -> Result<Vec<Loss>, StoreError> {
        let store = BackupStore::open(&self.config)?;
        let keyring = Arc::clone(&self.creator.keyring);
        let view = self.creator.raft.view();
        background::run(async move || {
            let mut losses = Vec::new();
            for history in histories {
                losses.push(Loss::of(&store, history, &keyring, &view.state).await);
            }
            losses
        })
        .await
    }

    /// Finds out what adopting the configured store would mean.
    ///
    /// # Errors
    /// Fails if the store cannot be read, or shows that the region's disks were rolled back.
    pub async fn plan_adoption(&self) -> Result<Adoption, StoreError> {
        let region = self.current_region().await?;
        self.store.ensure_folder().await?;
        let marker = self.store.marker().await?;
        let catalog = self.store.catalog().await?;
        self.own_files(&region, &catalog).await?;
        let histories = self.store.other_histories(&catalog, &region).await?;
        let losses = self.losses(unsettled(&histories)).await?;
        Ok(Adoption {
            command: self.adoption(&region, marker, &histories),
            is_adopted: self.is_own(&region, marker),
            is_takeover: !losses.is_empty()
                || marker.is_some_and(|marker| marker.owner != region.incarnation),
            losses,
            previous_marker: marker,
        })
    }

    /// Marks the store as the region's own. The caller then commits the adoption's command.
    ///
    /// # Errors
    /// Fails if the store cannot be written, or if a node that responds uses another store.
    pub async fn claim(&self, adoption: &Adoption) -> Result<(), StoreError> {
        let name = self
            .mark(&*self.current_region().await?, &adoption.command.store, true)
            .await?;
        let shared = self.require_on_all_nodes(&name).await;
        if let (Err(_), Some(previous)) = (&shared, adoption.previous_marker) {
            self.store.put_marker(previous).await?;
        }
        shared
    }

    fn adoption(&self, region: &Region, marker: Option<Marker>, settled: &[History]) -> AdoptBackupStore {
        // An interrupted or concurrent adoption has already chosen the id.
        let own = marker.filter(|marker| marker.owner == region.incarnation);
        AdoptBackupStore {
            store: AdoptedStore {
                id: own.map_or_else(|| self.creator.keyring.random_bytes(), |marker| marker.id),
                location: self.describe_location(),
            },
            settled_histories: settle(region, settled.iter().map(History::settled)),
        }
    }

    /// Returns the name of the marker's object.
    async fn mark(&self, region: &Region, store: &AdoptedStore, is_firm: bool) -> Result<String, StoreError> {
        // Old nodes that find the marker must find this record too.
        self.store.put_origin(region).await?;
        self.store
            .put_marker(Marker {
                id: store.id,
                owner: region.incarnation,
                is_firm,
            })
            .await
    }

    fn describe_location(&self) -> String {
        let location = self.store.location();
        match self
            .config
            .object_store
            .as_ref()
            .and_then(|settings| settings.endpoint.as_ref())
        {
            Some(endpoint) if location.is_bucket() => format!("{location} at {endpoint}"),
            _ => location.to_string(),
        }
    }

    fn other_owner(&self, owner: impl std::fmt::Display) -> StoreError {
        let text = format!(
            "{} belongs to {owner}, which is another installation or a restored or recreated copy of this region",
            self.store.location()
        );
        StoreError::Refused(Cause::OtherOwner, text)
    }

    fn unknown_store(&self, region: &Region) -> StoreError {
        let location = self.describe_location();
        let text = match region
            .backup_store
            .as_ref()
            .filter(|store| store.location != location)
        {
            Some(store) => format!(
                "{location} is not the region's backup store, which is {}",
                store.location
            ),
            None => format!(
                "{location} lacks the files that the region has stored, so it is not mounted or was replaced"
            ),
        };
        StoreError::Refused(Cause::UnknownStore, text)
    }
}
