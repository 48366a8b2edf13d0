//! The boot count, a durable counter that only increases. Peers remember the highest count that they have
//! seen from a node, and so reject an old copy of its disk.

use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use prost::Message;

use crate::error::StorageError;
use crate::log::LogStore;
use crate::random;

const ROW_BOOT: &str = "boot";

/// The boot count and nonce that a node sends with every internal RPC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Boot {
    /// Raised durably at each start, and then periodically once a peer has accepted the current value.
    pub count: u64,
    /// A random value generated with each new count. It distinguishes two copies of a disk that reach the
    /// same count.
    pub nonce: [u8; 16],
}

/// The stored boot count. Never reuse a field number.
#[derive(Clone, PartialEq, Message)]
struct BootRow {
    #[prost(uint64, tag = "1")]
    count: u64,
}

impl BootRow {
    fn encoded(count: u64) -> Bytes {
        Self { count }.encode_to_vec().into()
    }
}

/// Holds the current boot count and serializes its increments.
pub(super) struct BootCounter {
    current: Mutex<Boot>,
    raising: tokio::sync::Mutex<()>,
}

impl BootCounter {
    /// Loads the stored count and raises it. Blocks until the new count is durable.
    pub(super) fn open(log: &LogStore) -> Result<Self, StorageError> {
        let before = match log.row(ROW_BOOT)? {
            Some(row) => BootRow::decode(row)
                .map_err(|error| StorageError::Corrupt(format!("cannot decode the boot row: {error}")))?,
            None => BootRow::default(),
        };
        let boot = next(before.count);
        log.put_row_blocking(ROW_BOOT.to_owned(), Some(BootRow::encoded(boot.count)))?;
        Ok(Self {
            current: Mutex::new(boot),
            raising: tokio::sync::Mutex::new(()),
        })
    }

    pub(super) fn current(&self) -> Boot {
        *self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) async fn raise(&self, log: &LogStore) -> Result<Boot, StorageError> {
        let _one_at_a_time = self.raising.lock().await;
        let boot = next(self.current().count);
        log.put_row(ROW_BOOT.to_owned(), Some(BootRow::encoded(boot.count)))
            .await?;
        *self.current.lock().unwrap_or_else(PoisonError::into_inner) = boot;
        Ok(boot)
    }
}

/// Returns the next count with a new nonce. At one increment per minute, a u64 cannot overflow.
fn next(count: u64) -> Boot {
    let mut nonce = [0u8; 16];
    random::fill(&mut nonce);
    Boot {
        count: count + 1,
        nonce,
    }
}
