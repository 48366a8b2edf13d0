//! Handlers for aliases.

pub(super) mod at_successor;
pub(super) mod copy_peer_aliases;
pub(super) mod create_alias;
pub(super) mod delete_alias;
pub(super) mod update_alias;
