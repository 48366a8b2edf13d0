//! Scenarios of ordinary replication.

pub(crate) mod compromised_region;
pub(crate) mod handovers;
pub(crate) mod imported_keys;
pub(crate) mod linked_keys;
pub(crate) mod long_outage;
pub(crate) mod many_materials;
pub(crate) mod regional_commands;
