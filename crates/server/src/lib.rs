//! Assembles a node from the layers of the server, for the `kmsd` binary. ARCHITECTURE.md shows the layers.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod node;
mod version;
