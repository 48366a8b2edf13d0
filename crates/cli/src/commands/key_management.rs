//! Commands that manage keys and their aliases, tags, rotation and imported material.

pub(crate) mod aliases;
pub(crate) mod import;
pub(crate) mod inventory;
pub(crate) mod keys;
pub(crate) mod rotation;
pub(crate) mod tags;
