//! Creates a backup while the node keeps serving.
//!
//! The backup is streamed in pieces at the reader's pace, so the state is never duplicated in memory. The
//! work stops if the reader goes away.

use super::contents::carries;
use super::store::timestamp;
use bytes::Bytes;
use kms_backup::{Head, Writer, append_row};
use kms_crypto::region::RegionSigningKey;
use kms_crypto::wrap::{BackupKey, RootKeyId};
use kms_domain::KmsError;
use kms_domain::vocabulary::Timestamp;
use kms_keyring::Keyring;
use kms_platform::clock::Clock;
use kms_platform::errors::OperationError;
use kms_raft::{Node, View, encode_row};
use kms_seal::{Provider, Seal, Seals, encode_seals};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::time::Instant;

/// The size limit of a frame's rows, unless a single row is larger. It is small because requests may be
/// delayed while a frame is built, sent or written.
pub(super) const FRAME_BYTES: usize = 64 << 10;

/// The pause after each frame, which leaves the CPU and the disk to requests.
const PAUSE: Duration = Duration::from_millis(4);

/// The most pieces buffered for the reader.
const PIECES_WAITING_MAX: usize = 2;

/// The pieces of a backup, in order. The backup is complete if the channel closes without an error.
pub(crate) type Pieces = Receiver<Result<Vec<u8>, String>>;

/// Creates backups of the running region.
#[derive(Clone)]
pub struct BackupCreator {
    pub(super) raft: Node,
    pub(super) keyring: Arc<Keyring>,
    pub(super) seals: Seals,
    pub(super) clock: Clock,
}

impl BackupCreator {
    /// Collects the parts of the node that a backup needs.
    pub fn new(raft: &Node, keyring: &Arc<Keyring>, seals: &Seals, clock: &Clock) -> Self {
        Self {
            raft: raft.clone(),
            keyring: Arc::clone(keyring),
            seals: seals.clone(),
            clock: clock.clone(),
        }
    }

    /// Whether the region is bootstrapped and not fenced. A fenced region's state is stale: stored among the
    /// scheduled backups, it would look like the newest one, and could displace a better one.
    pub fn is_state_current(&self) -> bool {
        self.raft
            .view()
            .state
            .region()
            .is_some_and(|region| !region.fenced)
    }

    /// Whether this node should write backups and its log to the backup store.
    pub(super) fn is_writer(&self) -> bool {
        self.raft.is_leader() && self.is_state_current()
    }

    /// Returns the current time, which follows the region's time if this node's clock is wrong.
    pub(super) fn now(&self) -> jiff::Timestamp {
        timestamp(self.clock.now().0)
    }

    /// Returns this node's seals of the current root key, or none if they cannot be read. This reads files.
    pub(super) fn current_seals(&self) -> Vec<Seal> {
        let root_key = self.raft.view().state.root_key_id().map(RootKeyId);
        let mut seals = self.seals.list().unwrap_or_default();
        seals.retain(|seal| Some(seal.root_key) == root_key);
        seals
    }

    /// Returns a current seal that the backup with this header lacks. Shares and passphrases are stored some time
    /// after their creation, so a later backup can lack them. This reads files.
    pub(super) fn seal_missing_from(&self, head: &Head) -> Option<Seal> {
        self.current_seals()
            .into_iter()
            .find(|seal| seal.provider() != Provider::File && !carries(head, seal))
    }

    /// Returns when the root key was last replaced or a seal last created. An older backup may need a secret
    /// or an HSM that is no longer kept. This reads files.
    pub(super) fn seals_changed_at(&self) -> Option<Timestamp> {
        let view = self.raft.view();
        let seals = self.current_seals().into_iter();
        let added = seals.map(|seal| Timestamp(seal.created_at_ms));
        let former = view
            .state
            .key_hierarchy()
            .and_then(|keys| keys.former_root_keys.last());
        added.chain(former.map(|former| former.replaced_at)).max()
    }

    /// Starts a backup that contains every acknowledged change.
    pub async fn begin(&self, deadline: Instant) -> Result<Pieces, OperationError> {
        let (view, members) = self.raft.state_to_back_up(deadline).await?;
        let keyring = Arc::clone(&self.keyring);
        let seals = self.seals.clone();
        let now = self.clock.now();
        let (pieces, receiver) = channel(PIECES_WAITING_MAX);
        super::background::spawn(move || {
            if let Err(Stopped::Failed(error)) = write_backup(&view, &members, &keyring, &seals, now, &pieces)
            {
                tracing::error!(%error, "cannot create a backup");
                // The receiver may have been dropped.
                let _ = pieces.blocking_send(Err(error.to_string()));
            }
        })?;
        Ok(receiver)
    }
}

/// The reason why a backup stopped early.
enum Stopped {
    ReceiverDropped,
    Failed(OperationError),
}

impl<E: Into<OperationError>> From<E> for Stopped {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

/// Encodes the node's seals of a root key. A backup without them is still worth having, because shares and
/// root key files open it.
fn encoded_seals(seals: &Seals, root_key: RootKeyId) -> Vec<u8> {
    let mut seals: Vec<Seal> = seals.list().unwrap_or_else(|error| {
        tracing::error!(%error, "the backup will not carry the region's seals");
        Vec::new()
    });
    seals.retain(|seal| seal.root_key == root_key);
    encode_seals(&seals)
}

fn write_backup(
    view: &View,
    members: &Bytes,
    keyring: &Keyring,
    seals: &Seals,
    now: Timestamp,
    pieces: &Sender<Result<Vec<u8>, String>>,
) -> Result<(), Stopped> {
    let send = |piece| {
        pieces
            .blocking_send(Ok(piece))
            .map_err(|_| Stopped::ReceiverDropped)
    };

    let state = &view.state;
    let head = Head {
        seals: encoded_seals(seals, keyring.root_of(state)?.id()),
        ..Head::default()
    };
    let (mut writer, piece) = EncryptingWriter::begin(keyring, view, now, head)?;
    send(piece)?;
    send(writer.frame(0, members)?)?;

    let mut frame = Vec::with_capacity(FRAME_BYTES);
    let mut rows = 0;
    for row in state.rows() {
        let row = encode_row(&row);
        if rows > 0 && frame.len() + row.len() > FRAME_BYTES {
            send(writer.frame(rows, &frame)?)?;
            std::thread::sleep(PAUSE);
            frame.clear();
            rows = 0;
        }
        append_row(&mut frame, &row);
        rows += 1;
    }
    send(writer.frame(rows, &frame)?)?;

    send(writer.end()?)
}

/// Encrypts and signs the pieces of a backup or a segment.
pub(super) struct EncryptingWriter<'a> {
    keyring: &'a Keyring,
    key: BackupKey,
    signing: Arc<RegionSigningKey>,
    writer: Writer,
}

impl<'a> EncryptingWriter<'a> {
    /// Starts a file that ends at `view`, and returns its first piece. `head` supplies the fields that only
    /// backups or only segments have.
    pub(super) fn begin(
        keyring: &'a Keyring,
        view: &View,
        now: Timestamp,
        head: Head,
    ) -> Result<(Self, Vec<u8>), OperationError> {
        let state = &view.state;
        let region = state
            .region()
            .ok_or_else(|| KmsError::Bootstrap("the region is not bootstrapped".into()))?;
        let key = keyring.with_rng(|rng| BackupKey::generate(rng));
        let root = keyring.root_of(state)?;
        let signing = keyring.signing_key(state)?;
        let head = Head {
            id: key.id().to_vec(),
            cluster: region.cluster.clone(),
            region: region.name.to_string(),
            incarnation: region.incarnation.0.to_vec(),
            signing_public: region.signing_public.to_vec(),
            log_index: view.applied_index().unwrap_or(0),
            made_at_ms: now.0,
            feature_level: region.feature_level,
            state_hash: view.hash.to_bytes().to_vec(),
            wrapped_key: keyring.with_rng(|rng| key.wrap(&root, &region.cluster, &region.name, rng))?,
            software_version: env!("CARGO_PKG_VERSION").to_owned(),
            keys: state.key_count() as u64,
            ..head
        };
        let (writer, piece) = Writer::begin(*key.id(), &head);
        Ok((
            Self {
                keyring,
                key,
                signing,
                writer,
            },
            piece,
        ))
    }

    /// Returns the piece for a frame that holds `rows` rows.
    pub(super) fn frame(&mut self, rows: u64, plaintext: &[u8]) -> Result<Vec<u8>, OperationError> {
        let number = self.writer.next_frame();
        let encrypted = self
            .keyring
            .with_rng(|rng| self.key.encrypt(number, plaintext, rng))?;
        Ok(self.writer.encrypted_frame(rows, &encrypted))
    }

    /// Returns the last piece.
    pub(super) fn end(self) -> Result<Vec<u8>, OperationError> {
        Ok(self.writer.end(|fields| self.signing.sign(fields))?)
    }
}
