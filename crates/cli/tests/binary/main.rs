//! Tests the real `kmsctl` binary against mock nodes.

#![allow(clippy::unwrap_used)]

mod backups;
mod batches;
mod certificates;
mod cryptography;
mod error_messages;
mod guarantees;
mod identities;
mod import;
mod kms;
mod nodes;
mod plain;
mod runs;
mod secrets;
mod upgrades;
