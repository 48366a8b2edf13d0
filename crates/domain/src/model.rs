//! The data of the state machine: stored rows, commands, replies, effects and messages between regions.
//!
//! Nothing here reads the state or decides anything, so these modules import only each other and the
//! vocabulary.

pub mod adoption;
pub mod backup;
pub mod changes;
pub mod command;
mod command_table;
pub mod council;
pub mod effect;
pub mod endpoints;
pub mod error;
pub mod grant;
pub mod guard;
pub mod history;
pub(crate) mod home_row;
pub mod iam;
pub mod identity;
pub mod key;
pub mod key_event;
pub mod key_hierarchy;
pub mod key_state;
pub mod key_store;
pub mod kmip;
pub mod kmip_regions;
pub mod last_use;
pub mod lost_revocations;
pub mod multi_region;
pub mod parcels;
pub mod peer_aliases;
pub mod peer_blocks;
pub mod peer_keys;
pub mod policy_text;
pub mod proposal;
pub mod protection;
pub mod protocol_text;
pub mod proxy_store;
pub mod recovery;
pub mod reply;
pub mod revocation_lists;
mod row_kinds;
pub mod rows;
pub mod setting;
