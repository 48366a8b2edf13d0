//! `kmsctl seal`: manages the seals, which protect a region's root key on each node.
//!
//! Seals are not replicated, because a sealed node cannot take part in Raft. Each command therefore calls
//! every node of the context, and can be repeated after a partial failure.

mod add;
mod outcomes;
mod remove;
mod rotate;
mod status;
mod test;
mod unseal;

use clap::Subcommand;

use crate::failure::Failure;
use crate::session::Session;

/// Commands on the seals of a region.
#[derive(Debug, Subcommand)]
pub(crate) enum SealCommand {
    /// Show each node's seals, and why a node is sealed
    Status,
    /// Unseal every sealed node with shares or a passphrase, entered once
    Unseal(unseal::Unseal),
    /// Add a seal to every node
    Add(add::Add),
    /// Remove a seal from every node
    Remove(remove::Remove),
    /// Check on every node that seals open
    Test(test::Test),
    /// Replace the root key while the region serves
    Rotate(rotate::Rotate),
}

impl SealCommand {
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Status => status::run(session).await,
            Self::Unseal(command) => command.run(session).await,
            Self::Add(command) => command.run(session).await,
            Self::Remove(command) => command.run(session).await,
            Self::Test(command) => command.run(session).await,
            Self::Rotate(command) => command.run(session).await,
        }
    }
}
