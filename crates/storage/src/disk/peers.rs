//! Durably records each peer's store id and highest boot count. This prevents a wiped disk or an old copy of
//! a disk from voting again.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::{PoisonError, RwLock};

use prost::Message;

use super::StoreId;
use crate::error::StorageError;
use crate::log::LogStore;

const PREFIX: &str = "peer/";

/// The disk identity that a peer presents in an internal RPC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerPresence {
    /// The id of the peer's data folder.
    pub store_id: StoreId,
    /// The peer's boot count.
    pub boot_count: u64,
    /// The peer's boot nonce.
    pub boot_nonce: [u8; 16],
}

/// The reason for rejecting a peer's request.
#[derive(Debug, thiserror::Error)]
pub enum PeerRefused {
    /// The node is known to have a different store id.
    #[error("node {node_id} presented store id {found}, but its known store id is {expected}")]
    OtherStore {
        /// The peer's node id.
        node_id: u64,
        /// The known store id.
        expected: StoreId,
        /// The store id that the peer presented.
        found: StoreId,
    },
    /// The peer presented a lower boot count than before. Either it runs on an old copy of its disk, or the
    /// request was overtaken by one with a newer count, in which case the peer retries.
    #[error("node {node_id} presented boot count {found}, but it previously presented {highest}")]
    OlderBoot {
        /// The peer's node id.
        node_id: u64,
        /// The highest count seen.
        highest: u64,
        /// The count that the peer presented.
        found: u64,
    },
    /// The peer presented the current boot count with a different nonce, so two copies of its disk are
    /// running.
    #[error(
        "node {node_id} reused boot count {count} with a different nonce: two copies of its disk are running"
    )]
    OtherNonce {
        /// The peer's node id.
        node_id: u64,
        /// The count that both copies use.
        count: u64,
    },
    /// The peer's new boot count could not be stored.
    #[error("cannot store the boot count of node {node_id}: {source}")]
    Storage {
        /// The peer's node id.
        node_id: u64,
        /// Why the boot count could not be stored.
        source: StorageError,
    },
}

/// The stored form of [`PeerPresence`]. Never reuse a field number.
#[derive(Clone, PartialEq, Message)]
struct PeerRow {
    #[prost(bytes = "vec", tag = "1")]
    store_id: Vec<u8>,
    #[prost(uint64, tag = "2")]
    boot_count: u64,
    #[prost(bytes = "vec", tag = "3")]
    boot_nonce: Vec<u8>,
}

/// The latest presence of every peer that this node has ever seen.
pub(super) struct PeerTable {
    known: RwLock<BTreeMap<u64, PeerPresence>>,
    changing: tokio::sync::Mutex<()>,
}

impl PeerTable {
    pub(super) fn open(log: &LogStore) -> Result<Self, StorageError> {
        let mut known = BTreeMap::new();
        for (name, row) in log.rows(PREFIX)? {
            let damaged = || StorageError::Corrupt(format!("cannot decode row {name:?}"));
            let node_id = name
                .strip_prefix(PREFIX)
                .and_then(|id| id.parse().ok())
                .ok_or_else(damaged)?;
            let row = PeerRow::decode(row).map_err(|_| damaged())?;
            let presence = PeerPresence {
                store_id: StoreId::from_slice(&row.store_id)?,
                boot_count: row.boot_count,
                boot_nonce: row.boot_nonce.as_slice().try_into().map_err(|_| damaged())?,
            };
            known.insert(node_id, presence);
        }
        Ok(Self {
            known: RwLock::new(known),
            changing: tokio::sync::Mutex::new(()),
        })
    }

    /// Validates a peer's presence and durably records it if it is new. Updates are serialized, so that the
    /// stored count never decreases.
    pub(super) async fn check(
        &self,
        log: &LogStore,
        node_id: u64,
        presence: PeerPresence,
        expected: Option<StoreId>,
    ) -> Result<(), PeerRefused> {
        if !self.validate(node_id, presence, expected)? {
            return Ok(());
        }
        let _one_at_a_time = self.changing.lock().await;
        if !self.validate(node_id, presence, expected)? {
            return Ok(());
        }
        // The peer repeats its call, and each attempt would add a row to the log's queue.
        if log.commit_timer().is_hung() {
            let source = StorageError::io("the disk does not complete writes")(ErrorKind::TimedOut.into());
            return Err(PeerRefused::Storage { node_id, source });
        }
        let row = PeerRow {
            store_id: presence.store_id.0.to_vec(),
            boot_count: presence.boot_count,
            boot_nonce: presence.boot_nonce.to_vec(),
        };
        log.put_row(format!("{PREFIX}{node_id}"), Some(row.encode_to_vec().into()))
            .await
            .map_err(|source| PeerRefused::Storage { node_id, source })?;
        self.known
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(node_id, presence);
        Ok(())
    }

    /// Returns whether the presence is new and must be stored, or an error if it is rejected. The
    /// membership's store id (`expected`) takes precedence. Without one, the first store id seen stays in
    /// force.
    fn validate(
        &self,
        node_id: u64,
        presence: PeerPresence,
        expected: Option<StoreId>,
    ) -> Result<bool, PeerRefused> {
        let known = self
            .known
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .get(&node_id)
            .copied();

        let found = presence.store_id;
        let refused = |expected| PeerRefused::OtherStore {
            node_id,
            expected,
            found,
        };
        if let Some(expected) = expected
            && expected != found
        {
            return Err(refused(expected));
        }

        let Some(known) = known else { return Ok(true) };
        if known.store_id != found {
            // Only the membership can assign a new store id to a node.
            return if expected.is_some() {
                Ok(true)
            } else {
                Err(refused(known.store_id))
            };
        }

        if presence.boot_count < known.boot_count {
            return Err(PeerRefused::OlderBoot {
                node_id,
                highest: known.boot_count,
                found: presence.boot_count,
            });
        }
        if presence.boot_count > known.boot_count {
            return Ok(true);
        }
        if presence.boot_nonce != known.boot_nonce {
            return Err(PeerRefused::OtherNonce {
                node_id,
                count: known.boot_count,
            });
        }
        Ok(false)
    }
}
