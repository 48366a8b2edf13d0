//! The command handlers, in folders by subject. A handler reads the state and returns the changes; only
//! [`crate::State::apply`] writes them.

mod aliases;
mod backup;
mod council;
pub(crate) mod dispatch;
mod grants;
mod identities;
mod import;
mod key_hierarchy;
mod key_stores;
mod keys;
pub(crate) mod kmip;
mod kmip_regions;
mod messages;
mod multi_region;
mod parcels;
pub(crate) mod protection;
mod proxy_stores;
pub(crate) mod recovery;
mod regions;
mod revocation_lists;
mod rotation;

use crate::{Changes, KmsError, Reply};

/// A handler's result: the reply and the changes to write, or an error.
pub(crate) type Outcome = Result<(Reply, Changes), KmsError>;
