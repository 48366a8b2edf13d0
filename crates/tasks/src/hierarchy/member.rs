//! Every node's part in a root key rotation: it seals the new key, and later erases the old one.
//!
//! Each step can be repeated, and their order keeps two guarantees through any crash:
//!
//! 1. Every root key that the node has a seal for opens its data folder.
//! 2. The node erases a key only after a linearizable read has shown that it was replaced or cancelled, and
//!    only while it has a seal for the key that the region uses. It opens the counterpart of each automatic
//!    seal just before, as a restart would.

use super::transfer::{
    shared_seals, {self},
};
use super::{Hierarchy, POLL_INTERVAL};
use kms_crypto::region::TransferKey;
use kms_crypto::wrap::{RootKey, RootKeyId};
use kms_domain::State;
use kms_domain::model::key_hierarchy::{
    HierarchyChange, MemberReport, PROBLEM_CHARS_MAX, ReportRootKey, RootId, RootRotation,
};
use kms_keyring::StorageRoot;
use kms_keyring::seal::manager::{conflict, refusal};
use kms_platform::errors::{OperationError, blocking};
use kms_seal::{Provider, Seal, SealError};
use kms_storage::{DataFolder, StorageError};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The delay after a failure doubles up to this.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);

/// How long one attempt waits for a snapshot, and then for the image.
const REWRITE_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) async fn run(node: Arc<Hierarchy>) {
    let mut member = Member {
        node,
        announced: Vec::new(),
        cleaned_up: [None; 2],
        rewriting: None,
    };
    let mut delay = POLL_INTERVAL;
    loop {
        let state = Arc::clone(&member.node.raft.view().state);
        member.announce_keys(&state);
        let outcome = if member.has_work(&state) {
            member.work().await
        } else {
            Ok(())
        };
        drop(state);
        delay = match outcome {
            Ok(()) => POLL_INTERVAL,
            Err(error) => {
                tracing::warn!(%error, "this node cannot follow the rotation of the root key yet");
                RETRY_DELAY_MAX.min(delay * 2)
            }
        };
        sleep(delay).await;
    }
}

struct Member {
    node: Arc<Hierarchy>,
    /// The root keys last announced, the current one first.
    announced: Vec<RootKeyId>,
    /// The [`last_rotations`] that this process has cleaned up after.
    cleaned_up: [Option<RootId>; 2],
    /// The rotation for whose destruction this process is rewriting its files, and the index to purge.
    rewriting: Option<(RootId, Option<u64>)>,
}

impl Member {
    /// Switches to the root key of `state`, and passes the change on to Raft.
    fn announce_keys(&mut self, state: &State) {
        let node = &self.node;
        node.keyring.follow(state);
        let current = node.keyring.root().id();
        let others = node.keyring.other_root_ids();
        let held = [&[current][..], &others].concat();
        if held != self.announced {
            node.raft
                .set_root_key_ids(current.0, others.iter().map(|id| id.0).collect());
            self.announced = held;
        }
    }

    fn holds(&self, id: RootId) -> bool {
        self.node.keyring.root_with_id(RootKeyId(id)).is_some()
    }

    fn has_work(&self, state: &State) -> bool {
        if state.root_key_id().is_some_and(|id| !self.holds(id)) {
            return true;
        }
        if let Some(rotation) = state.root_key_rotation() {
            return !rotation.is_done(self.node.raft.node_id()) || !self.holds(rotation.new_key);
        }
        last_rotations(state) != self.cleaned_up || cancelled_keys(state).iter().any(|id| self.holds(*id))
    }

    async fn work(&mut self) -> Result<(), OperationError> {
        // After a restart the local view is old, and could show a rotation that has ended since.
        let view = self.node.read().await?;
        let state = &view.state;
        if !self.has_work(state) {
            return Ok(());
        }
        let Some(rotation) = state.root_key_rotation() else {
            return self.clean_up(state).await;
        };
        let outcome = self.take_part(state, rotation).await;
        let problem = outcome.as_ref().err().map(ToString::to_string);
        self.report(rotation, problem).await?;
        outcome
    }

    async fn report(&self, rotation: &RootRotation, problem: Option<String>) -> Result<(), OperationError> {
        let report = MemberReport {
            node_id: self.node.raft.node_id(),
            problem: problem.map(|text| text.chars().take(PROBLEM_CHARS_MAX).collect()),
        };
        let view = self.node.raft.view();
        let current = view.state.root_key_rotation();
        let current =
            current.filter(|now| (now.new_key, now.committed) == (rotation.new_key, rotation.committed));
        if current.is_none_or(|now| now.report_of(report.node_id) == Some(&report)) {
            return Ok(());
        }
        let report = ReportRootKey {
            new_key: rotation.new_key,
            committed: rotation.committed,
            report,
        };
        self.node.change(HierarchyChange::ReportRootKey(report)).await
    }

    async fn take_part(&mut self, state: &State, rotation: &RootRotation) -> Result<(), OperationError> {
        let new = self.seal_new_key(rotation).await?;
        if !rotation.committed {
            return self.open_key(rotation.old_key).await.map(drop);
        }
        self.announce_keys(state);
        self.node.keyring.verify_region_keys(state)?;
        // A restore from this disk alone needs the old key until the commit is in its log.
        self.node.raft.disk().log().flush().await.map_err(disk_problem)?;
        self.remove_seals_of(RootKeyId(rotation.old_key)).await?;
        self.on_disk(new, DataFolder::keep_only_root_key).await?;
        self.node.keyring.forget_root(RootKeyId(rotation.old_key));
        if rotation.destroys {
            self.rewrite_files(rotation).await?;
        }
        Ok(())
    }

    /// Returns a root key from memory or from an automatic seal.
    async fn open_key(&self, id: RootId) -> Result<Arc<RootKey>, OperationError> {
        let node = &self.node;
        let id = RootKeyId(id);
        if node.keyring.root_with_id(id).is_none() {
            let opened = node.seals.store().open_automatic(Some(id)).await;
            opened.keys.into_iter().for_each(|key| node.keyring.add_root(key));
        }
        node.keyring.root_with_id(id).ok_or_else(|| {
            conflict(format!(
                "it lacks root key {id}, and none of its automatic seals yields it: repair them, or restart \
                 the node and unseal it with that key's shares or passphrase"
            ))
        })
    }

    /// Obtains the new key, and gives it a tested counterpart of every seal of the old one.
    async fn seal_new_key(&self, rotation: &RootRotation) -> Result<Arc<RootKey>, OperationError> {
        let node = &self.node;
        let _changing = node.seals.lock().await;
        node.seals.reconfigure().await?;
        let seals = node.seals.list().await?;
        let (new, shared) = match (
            self.open_key(rotation.new_key).await,
            shared_seals(rotation, &seals),
        ) {
            (Ok(new), Some(shared)) => (new, shared),
            _ => {
                let (new, shared) = transfer::fetch(node, rotation).await?;
                node.keyring.add_root(new);
                (self.open_key(rotation.new_key).await?, shared)
            }
        };
        TransferKey::unwrap(&new, &rotation.transfer_key_wrapped)?;
        self.on_disk(Arc::clone(&new), DataFolder::add_root_key).await?;

        for mut seal in shared {
            // Before the commit, the operator has opened this very seal on one of the nodes.
            if rotation.committed {
                seal.tested_at_ms.get_or_insert(node.clock.now().0);
            }
            let new = Arc::clone(&new);
            node.seals.change(move |store| store.store(seal, &new)).await?;
        }
        for old in seals.iter().filter(|seal| seal.root_key.0 == rotation.old_key) {
            if rotation.shared_seals.contains(old.name.as_str()) {
                continue;
            }
            // Days can pass before the commit, so an earlier test does not count. Nobody can change seals
            // during a rotation, so a counterpart that no longer opens is created again.
            let counterpart = seals
                .iter()
                .find(|seal| seal.root_key == new.id() && seal.name == old.name);
            if let Some(seal) = counterpart
                && node.seals.store().open(seal, None).await.is_ok()
            {
                continue;
            }
            self.check_turn(old, rotation).await?;
            self.replace_seal(old, &new, rotation.committed).await?;
        }

        let seals = node.seals.list().await?;
        if !seals.iter().any(|seal| seal.root_key == new.id()) {
            return Err(conflict("it has no seal that could hold the new root key"));
        }
        Ok(new)
    }

    /// Fails if replacing `old` would generate a key pair before the members with lower ids have finished.
    /// Nodes that share a token would otherwise each generate one, and leave duplicates in it.
    async fn check_turn(&self, old: &Seal, rotation: &RootRotation) -> Result<(), OperationError> {
        let node = &self.node;
        let members = node.raft.member_ids();
        let Some(earlier) = members
            .range(..node.raft.node_id())
            .find(|id| !rotation.is_done(**id))
        else {
            return Ok(());
        };
        match node.seals.store().would_generate_key(&old.name).await {
            Ok(false) => Ok(()),
            Ok(true) => Err(conflict(format!(
                "{old} needs a new key pair, and node {earlier} goes first in case it shares the token"
            ))),
            Err(error) => Err(cannot_seal(old, &error)),
        }
    }

    /// Creates and tests the counterpart of an automatic seal.
    async fn replace_seal(&self, old: &Seal, new: &RootKey, committed: bool) -> Result<(), OperationError> {
        if !old.provider().is_automatic() {
            // After the commit, such a seal opens only the old key and is simply erased.
            if committed {
                return Ok(());
            }
            return Err(conflict(format!(
                "its {old} is missing on the node that began the rotation: cancel the rotation, and add \
                 that seal to every node or remove it"
            )));
        }
        let state = Arc::clone(&self.node.raft.view().state);
        let is_own_key = |arn: &str| is_key_of(&state, arn);
        let created = self.node.seals.store().create(&old.name, new, &is_own_key).await;
        self.node.seals.refresh().await;
        created.map(drop).map_err(|error| match error {
            SealError::ReadOnlyFile { .. } => {
                conflict(format!("{error}: append the new root key file to it"))
            }
            error => cannot_seal(old, &error),
        })
    }

    async fn remove_seals_of(&self, id: RootKeyId) -> Result<(), OperationError> {
        let seals = &self.node.seals;
        let _changing = seals.lock().await;
        let store = seals.store().clone();
        let removed = blocking(move || store.remove_root_key(id)).await?;
        seals.refresh().await;
        removed.map_err(|error| match error {
            SealError::ReadOnlyFile { .. } => {
                conflict(format!("{error}: replace it with a file of only the current key"))
            }
            error => refusal(error),
        })
    }

    /// Erases the keys of cancelled rotations, and makes the current key the one that opens the data folder.
    /// A node that joined after a rotation may have formatted its folder with the former key.
    async fn clean_up(&mut self, state: &State) -> Result<(), OperationError> {
        let current = self.open_key(state.root_key_id().unwrap_or_default()).await?;
        self.announce_keys(state);
        self.on_disk(Arc::clone(&current), DataFolder::add_root_key)
            .await?;

        let cancelled = cancelled_keys(state);
        let seals = self.node.seals.list().await?;
        let is_sealed = seals.iter().any(|seal| seal.root_key == current.id());
        for seal in seals.iter().filter(|seal| cancelled.contains(&seal.root_key.0)) {
            // An operator may have replaced a root key file too early, so that it has only the cancelled key.
            if !is_sealed && seal.provider() == Provider::File {
                self.replace_seal(seal, &current, true).await?;
            }
            // A cancelled key protects nothing, so one that stays in a read-only file is only reported.
            if let Err(error) = self.remove_seals_of(seal.root_key).await {
                tracing::warn!(%error, "cannot erase the root key of a cancelled rotation");
            }
        }

        let root_key = current.id();
        self.on_disk(current, DataFolder::keep_only_root_key).await?;
        tracing::info!(%root_key, "only the current root key opens the data folder");
        for id in cancelled {
            self.node.keyring.forget_root(RootKeyId(*id));
        }
        self.cleaned_up = last_rotations(state);
        Ok(())
    }

    /// Replaces the snapshot, the log and the image by ones that contain nothing older than the commit.
    async fn rewrite_files(&mut self, rotation: &RootRotation) -> Result<(), OperationError> {
        let raft = &self.node.raft;
        let purge_to = match self.rewriting {
            Some((new_key, index)) if new_key == rotation.new_key => index,
            _ => {
                raft.image()
                    .request_rebuild("deleted key material is being destroyed");
                raft.view().applied_index()
            }
        };
        self.rewriting = Some((rotation.new_key, purge_to));

        if raft.status().purged_index < purge_to {
            // Applying this report also starts the rebuild of the image.
            let activity = "it is rewriting its snapshot, its log and its image";
            self.report(rotation, Some(activity.to_owned())).await?;
            let written = raft.trigger_snapshot(Instant::now() + REWRITE_TIMEOUT).await;
            written.map_err(|error| conflict(format!("{error}: check that its disk has space")))?;
        }
        if raft.status().purged_index < purge_to {
            return Err(conflict("it cannot purge its log while a follower is reading it"));
        }

        let deadline = Instant::now() + REWRITE_TIMEOUT;
        while raft.image().is_rebuilding() {
            if Instant::now() >= deadline {
                return Err(conflict(
                    "its image has not been rebuilt: check that its disk has space",
                ));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Changes which root keys open the data folder.
    async fn on_disk(
        &self,
        root: Arc<RootKey>,
        change: fn(&DataFolder, &dyn kms_storage::RootKey) -> Result<(), StorageError>,
    ) -> Result<(), OperationError> {
        let raft = self.node.raft.clone();
        blocking(move || change(raft.disk(), &StorageRoot(&root)))
            .await?
            .map_err(disk_problem)
    }
}

/// Returns the root key that was last replaced, and the one that was last cancelled.
fn last_rotations(state: &State) -> [Option<RootId>; 2] {
    let replaced = state.key_hierarchy().and_then(|row| row.former_root_keys.last());
    [replaced.map(|key| key.id), cancelled_keys(state).last().copied()]
}

fn cancelled_keys(state: &State) -> &[RootId] {
    state.key_hierarchy().map_or(&[], |row| &row.cancelled_root_keys)
}

/// Whether `arn` names a key of this region, which cannot seal the region's own root key.
fn is_key_of(state: &State, arn: &str) -> bool {
    arn.parse::<kms_domain::vocabulary::KeyArn>().is_ok_and(|arn| {
        let account = arn.account;
        let key_id = arn.key_id;
        state.region().is_some_and(|region| region.name == arn.region)
            && state
                .key(&kms_domain::model::key::KeyName { account, key_id })
                .is_some()
    })
}

fn cannot_seal(old: &Seal, error: &SealError) -> OperationError {
    conflict(format!("{old} cannot seal the new root key: {error}"))
}

fn disk_problem(error: StorageError) -> OperationError {
    conflict(format!("its data folder cannot be changed: {error}"))
}
