//! Receives a snapshot in chunks. Only one transfer is kept, because only the leader sends snapshots.

use std::io;

use kms_proto::internal::raft::v1 as pb;
use kms_storage::{SnapshotChunk, SnapshotReceiver, SnapshotStore, StorageError};
use tokio::sync::Mutex;

use crate::type_config::NodeId;

/// The transfer in progress.
struct Incoming {
    sender: NodeId,
    name: String,
    receiver: Box<SnapshotReceiver>,
}

/// Collects snapshot chunks. An incomplete transfer does not survive a restart.
pub(crate) struct SnapshotInbox {
    store: SnapshotStore,
    incoming: Mutex<Option<Incoming>>,
}

impl SnapshotInbox {
    pub(crate) fn new(store: SnapshotStore) -> Self {
        Self {
            store,
            incoming: Mutex::new(None),
        }
    }

    /// Starts or resumes the transfer of `sender`'s snapshot `name`, and returns the number of the next
    /// chunk. Any other transfer is abandoned.
    pub(crate) async fn offer(&self, sender: NodeId, name: &str) -> u64 {
        let mut incoming = self.incoming.lock().await;
        if let Some(known) = incoming.as_ref()
            && known.sender == sender
            && known.name == name
        {
            return known.receiver.next_chunk();
        }
        let receiver = Box::new(self.store.receive());
        let next = receiver.next_chunk();
        *incoming = Some(Incoming {
            sender,
            name: name.to_owned(),
            receiver,
        });
        next
    }

    /// Stores a chunk and returns the number of the next one.
    ///
    /// # Errors
    /// If the chunk is corrupt or does not belong to the current transfer. The sender then repeats its offer.
    pub(crate) async fn accept(&self, sender: NodeId, part: pb::SnapshotChunk) -> io::Result<u64> {
        let checksum = part.checksum.as_ref().try_into();
        let chunk = SnapshotChunk {
            number: part.number,
            total: part.total,
            bytes: part.data,
            checksum: checksum.map_err(|_| io::Error::other("the chunk's checksum is not 32 bytes long"))?,
        };

        let mut place = self.incoming.lock().await;
        let arriving = |known: &mut Incoming| known.sender == sender && known.name == part.snapshot_name;
        let Some(mut incoming) = place.take_if(arriving) else {
            return Err(io::Error::other("no transfer of this snapshot is in progress"));
        };

        let taking = tokio::task::spawn_blocking(move || {
            let taken = incoming.receiver.accept(&chunk);
            (incoming, taken)
        });
        let (incoming, taken) = taking.await.map_err(io::Error::other)?;

        match taken {
            Ok(next) => {
                *place = Some(incoming);
                Ok(next)
            }
            // The chunk was corrupted in transit. Keep the transfer, so that it can be sent again.
            Err(error @ StorageError::Tampered(_)) => {
                *place = Some(incoming);
                Err(error.into())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Removes and returns the snapshot if it is complete.
    pub(crate) async fn take(&self, sender: NodeId, name: &str) -> Option<Box<SnapshotReceiver>> {
        let mut incoming = self.incoming.lock().await;
        let complete = incoming.as_ref().is_some_and(|known| {
            known.sender == sender && known.name == name && known.receiver.is_complete()
        });
        if complete {
            incoming.take().map(|known| known.receiver)
        } else {
            None
        }
    }
}
