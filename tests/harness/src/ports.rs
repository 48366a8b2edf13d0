//! Allocates blocks of loopback ports to test clusters.
//!
//! The blocks lie below the ephemeral range, so that an outgoing connection cannot take a node's port while
//! the node is down. Lock files stop parallel test processes from using the same block.

use anyhow::Context;
use nix::fcntl::{Flock, FlockArg};
use std::fs::File;
use std::net::TcpListener;

/// The number of ports in a block: enough for three regions of nine nodes with ten ports each, plus spares.
pub const BLOCK_PORTS: u16 = 400;
const FIRST: u16 = 10_000;
const LAST: u16 = 32_000;

/// The first port of the clusters stored in `tests/releases`. It is fixed, because their state contains the
/// addresses of their nodes and peer regions. The stored failover also uses ports up to 25,599, which belong to
/// no other block.
const RELEASES: u16 = 25_000;

/// A block of ports that no other test process uses while this value lives.
#[derive(Debug)]
pub struct PortBlock {
    base: u16,
    _lock: Flock<File>,
}

impl PortBlock {
    /// Reserves a free block.
    ///
    /// # Errors
    /// Fails if every block is in use.
    pub fn take() -> anyhow::Result<Self> {
        let start = FIRST + (std::process::id() % 50) as u16 * BLOCK_PORTS;
        let bases = (start..LAST)
            .chain(FIRST..start)
            .step_by(usize::from(BLOCK_PORTS));
        for base in bases.filter(|base| base.abs_diff(RELEASES) >= BLOCK_PORTS) {
            if let Some(block) = Self::take_at(base)? {
                return Ok(block);
            }
        }
        anyhow::bail!("no free block of {BLOCK_PORTS} loopback ports between {FIRST} and {LAST}")
    }

    /// Reserves the block that the clusters in `tests/releases` need.
    ///
    /// # Errors
    /// Fails if the block is in use.
    pub fn take_release_block() -> anyhow::Result<Self> {
        Self::take_again(RELEASES)
    }

    /// Reserves the block of a stored cluster.
    ///
    /// # Errors
    /// Fails if the block is in use.
    pub fn take_again(base: u16) -> anyhow::Result<Self> {
        Self::take_at(base)?.with_context(|| format!("the block of loopback ports at {base} is in use"))
    }

    fn take_at(base: u16) -> anyhow::Result<Option<Self>> {
        let folder = std::env::temp_dir().join("concord-test-ports");
        std::fs::create_dir_all(&folder)?;
        let file = File::create(folder.join(base.to_string())).context("cannot create a port lock file")?;
        let Ok(lock) = Flock::lock(file, FlockArg::LockExclusiveNonblock) else {
            return Ok(None);
        };
        // Skip the block if another program listens on one of its first ports.
        let is_free = (base..base + 40).all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok());
        Ok(is_free.then_some(Self { base, _lock: lock }))
    }

    /// The first port of the block.
    pub fn base(&self) -> u16 {
        self.base
    }
}
