//! The replicated state machine: applies entries in memory, publishes views, updates the on-disk image, and
//! builds and installs snapshots. The rules themselves are in `kms_domain::State::apply`.

mod effects;
mod events;
mod image;
mod recovery;
mod schedule;
mod snapshot;
mod view;

use std::io;
use std::sync::Arc;

use futures_util::{Stream, StreamExt};
use kms_domain::model::key_event::KeyEvent;
use kms_domain::model::key_hierarchy::HierarchyEvent;
use kms_domain::model::rows::RowChange;
use kms_domain::rules::events::key_events;
use kms_domain::state::hierarchy_events;
use kms_domain::vocabulary::Timestamp;
use kms_domain::{Effect, KmsError, Reply, State};
use kms_storage::{ImageChanges, SnapshotStore, StateHash, StorageError};
use openraft::OptionalSend;
use openraft::storage::{EntryResponder, RaftStateMachine};
use tokio::sync::watch;

pub use effects::EmittedEffect;
pub(crate) use effects::{EFFECTS_WAITING_MAX, EffectSender};
pub use events::{DiscardEvents, EventRecorder};
pub(crate) use image::ImageFeed;
pub(crate) use recovery::recover;
pub(crate) use schedule::SnapshotRequest;
use schedule::SnapshotSchedule;
pub(crate) use snapshot::{
    Builder, RaftSnapshot, SnapshotData, blocking, decode_membership, decode_row, encode_meta, encoded_row,
    meta_of, read_state,
};
pub use view::{AppliedId, View};

use crate::network::SnapshotTransfers;
use crate::node::levels::check_level_supported;
use crate::type_config::{
    Entry, EntryReply, LogId, Payload, SnapshotMeta, StoredMembership, TypeConfig, term_of,
};

/// Maximum entries applied between two published views. A larger batch would delay the first entry's reply.
const ENTRIES_PER_VIEW_MAX: usize = 64;

/// The state that a node loads at startup, from the image or from a snapshot.
pub(crate) struct Recovered {
    pub(crate) state: State,
    pub(crate) hash: StateHash,
    pub(crate) applied: Option<LogId>,
    pub(crate) membership: StoredMembership,
}

/// The results of a batch of entries that must still be written to disk, or passed on.
#[derive(Default)]
struct Unwritten {
    changes: ImageChanges,
    effects: Vec<(u64, Vec<Effect>)>,
    events: Vec<(u64, KeyEvent)>,
    milestones: Vec<(u64, Timestamp, HierarchyEvent)>,
}

/// Applies committed entries. It is the only writer of the state.
pub(crate) struct StateMachine {
    state: State,
    hash: StateHash,
    applied: Option<LogId>,
    term_began_at: Option<u64>,
    last_change_index: u64,
    membership: StoredMembership,
    views: watch::Sender<Arc<View>>,
    snapshots: SnapshotStore,
    schedule: SnapshotSchedule,
    image: ImageFeed,
    effects: EffectSender,
    recorder: Arc<dyn EventRecorder>,
    /// The highest feature level that this binary supports.
    feature_level: u32,
}

impl StateMachine {
    pub(crate) fn new(
        recovered: Recovered,
        snapshots: SnapshotStore,
        image: ImageFeed,
        effects: EffectSender,
        recorder: Arc<dyn EventRecorder>,
        feature_level: u32,
    ) -> Self {
        let Recovered {
            state,
            hash,
            applied,
            membership,
        } = recovered;
        let machine = Self {
            state,
            hash,
            applied,
            term_began_at: None,
            last_change_index: applied.map_or(0, |id| id.index),
            membership,
            views: watch::Sender::new(Arc::default()),
            snapshots,
            schedule: SnapshotSchedule::default(),
            image,
            effects,
            recorder,
            feature_level,
        };
        machine.publish();
        machine
    }

    pub(crate) fn views(&self) -> watch::Receiver<Arc<View>> {
        self.views.subscribe()
    }

    pub(crate) fn snapshot_request(&self) -> SnapshotRequest {
        self.schedule.request.clone()
    }

    /// Makes due snapshots wait while one of these transfers needs the log.
    pub(crate) fn postpone_snapshots_for(&mut self, transfers: SnapshotTransfers) {
        self.schedule.transfers = transfers;
    }

    /// Publishes the current state to readers.
    fn publish(&self) {
        let applied = self.applied.map(|id| AppliedId {
            term: term_of(&id),
            index: id.index,
        });
        let view = View {
            state: Arc::new(self.state.clone()),
            applied,
            term_began_at: self.term_began_at,
            last_change_index: self.last_change_index,
            hash: self.hash,
        };
        self.views.send_replace(Arc::new(view));
    }

    /// Applies one committed entry. An entry that cannot be decoded stops the node, because skipping it would
    /// make this node's state diverge from the others'.
    fn apply_entry(
        &mut self,
        entry: Entry,
        unwritten: &mut Unwritten,
    ) -> io::Result<Option<Result<Reply, KmsError>>> {
        let index = entry.log_id.index;
        if self
            .applied
            .is_some_and(|last| term_of(&last) < term_of(&entry.log_id))
        {
            self.term_began_at = Some(index);
        }
        self.applied = Some(entry.log_id);

        let reply = match entry.payload {
            Payload::Blank => None,
            Payload::Membership(membership) => {
                self.last_change_index = index;
                self.membership = StoredMembership::new(Some(entry.log_id), membership);
                self.image.membership_changed(&self.membership);
                None
            }
            Payload::Normal(proposal) => {
                self.schedule.record_proposal(proposal.0.len());
                let proposal = kms_encoding::decode_proposal(&proposal.0).map_err(|error| {
                    let text = format!("log entry {index} cannot be applied, so this node stops: {error}");
                    io::Error::new(io::ErrorKind::InvalidData, text)
                })?;

                let applied = self.state.apply(index, &proposal);
                check_level_supported(&self.state, self.feature_level).map_err(unsupported_level)?;
                self.hash_and_encode_changes(&applied.changes, &mut unwritten.changes);

                let events = key_events(&self.state, &proposal, &applied.changes);
                // A pulse that deletes a key or its material is a change, and must be archived promptly.
                if !proposal.command.is_bookkeeping() || !events.is_empty() {
                    self.last_change_index = index;
                }

                unwritten
                    .events
                    .extend(events.into_iter().map(|event| (index, event)));
                let milestones = hierarchy_events(&applied.changes).into_iter();
                unwritten
                    .milestones
                    .extend(milestones.map(|event| (index, proposal.time, event)));
                unwritten.effects.push((index, applied.effects));
                Some(applied.result)
            }
        };
        Ok(reply)
    }

    /// Records a batch's events, and only then passes its changes to the image. See [`EventRecorder`].
    async fn write(&mut self, unwritten: Unwritten) {
        if !unwritten.events.is_empty() {
            self.recorder.record(unwritten.events).await;
        }
        if !unwritten.milestones.is_empty() {
            self.recorder.record_milestones(unwritten.milestones).await;
        }
        if let Some(applied) = self.applied {
            self.image
                .applied(applied, &self.state, self.hash, unwritten.changes);
        }
    }

    /// Updates the state hash, and adds the changed rows to `encoded` in their stored encoding.
    fn hash_and_encode_changes(&mut self, changes: &[RowChange], encoded: &mut ImageChanges) {
        for change in changes {
            let key = kms_encoding::encode_row_key(&change.key);
            let before = change.before.as_ref().map(kms_encoding::encode_row);
            let after = change.after.as_ref().map(kms_encoding::encode_row);
            self.hash.apply(&key, before.as_deref(), after.as_deref());
            encoded.push(&key, before.as_deref(), after.as_deref());
        }
    }

    async fn load(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> io::Result<()> {
        let snapshots = self.snapshots.clone();
        let (info, (state, hash)) = blocking(move || {
            snapshot::persist(&snapshots, snapshot)?;
            let reader = snapshot::open_current(&snapshots)?.ok_or_else(|| {
                StorageError::Corrupt("the snapshot that was just installed is missing".to_owned())
            })?;
            let info = reader.info().clone();
            Ok((info, snapshot::read_state(reader)?))
        })
        .await?;

        let found = snapshot::meta_of(&info)?;
        if found.last_log_id != meta.last_log_id {
            let text = format!(
                "expected to install a snapshot up to log id {}, but it ends at {}",
                meta.last_log_id.map_or("none".to_owned(), |id| id.to_string()),
                found.last_log_id.map_or("none".to_owned(), |id| id.to_string())
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        check_level_supported(&state, self.feature_level).map_err(unsupported_level)?;

        self.state = state;
        self.hash = hash;
        self.applied = found.last_log_id;
        self.term_began_at = None;
        self.last_change_index = self.applied.map_or(0, |id| id.index);
        self.membership = found.last_membership;
        Ok(())
    }
}

/// The error that stops a node whose region is at a higher feature level than this binary supports.
fn unsupported_level(problem: String) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, problem)
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    /// Applies each batch and publishes the view before sending the effects and the replies, so that whoever receives
    /// one finds its cause in the local view.
    async fn apply<Strm>(&mut self, entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut batches = entries.ready_chunks(ENTRIES_PER_VIEW_MAX);
        while let Some(batch) = batches.next().await {
            let mut replies = Vec::new();
            let mut unwritten = Unwritten::default();
            for item in batch {
                let (entry, responder) = item?;
                let reply = self.apply_entry(entry, &mut unwritten)?;
                replies.extend(responder.map(|responder| (responder, reply)));
            }
            self.publish();
            for (index, effects) in unwritten.effects.drain(..) {
                self.effects.emit(index, effects);
            }
            for (responder, reply) in replies {
                responder.send(EntryReply(reply));
            }
            self.write(unwritten).await;
        }
        Ok(())
    }

    /// Unless forced, declines to build a snapshot before the first entry is applied, or before the
    /// [`SnapshotSchedule`] allows it.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        if !force {
            let last = self.snapshots.current();
            let (index, bytes) = last.map_or((0, 0), |last| (last.last.index, last.size_bytes));
            let entries = self.applied?.index.saturating_sub(index);
            if !self.schedule.try_start(entries, bytes) {
                return None;
            }
        }
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder {
            store: self.snapshots.clone(),
            state: self.state.clone(),
            hash: self.hash,
            applied: self.applied,
            membership: self.membership.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> Result<(), io::Error> {
        self.load(meta, snapshot).await?;
        self.image.membership_changed(&self.membership);
        self.image.replaced(self.applied, &self.state, self.hash);
        self.publish();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<RaftSnapshot>, io::Error> {
        snapshot::current(&self.snapshots).await
    }
}
