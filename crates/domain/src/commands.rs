//! The command handlers, in folders by subject. A handler reads the state and returns the changes; only
//! [`crate::State::apply`] writes them.

mod aliases;
mod council;
pub(crate) mod dispatch;
mod grants;
mod identities;
mod import;
mod keys;
mod messages;
mod multi_region;
mod recovery;
mod regions;
mod rotation;

use crate::{Changes, KmsError, Reply};

/// What a handler answers: the reply and the rows to write, or a refusal.
pub(crate) type Outcome = Result<(Reply, Changes), KmsError>;
