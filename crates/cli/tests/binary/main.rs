//! Tests the real `kmsctl` binary against mock nodes.

#![allow(clippy::unwrap_used)]

mod backups;
mod certificates;
mod cryptography;
mod identities;
mod import;
mod kms;
mod nodes;
mod plain;
mod promises;
mod runs;
mod secrets;
mod words;
