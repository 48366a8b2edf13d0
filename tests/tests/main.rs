//! End-to-end tests of the product's guarantees, on real processes. Each file covers one guarantee.
//! `essential.rs` has the modules that the default tier needs.
#![allow(clippy::unwrap_used, clippy::print_stderr)]

mod access;
mod api;
mod audit;
mod clients;
mod compatibility;
mod console;
mod deployment;
mod external_keys;
mod hsm;
mod key_stores;
mod kmip;
mod migration;
mod multi_region;
mod operating;
mod recovery;
mod region;
mod seals;
mod security;
mod storage;
mod xks_proxy;
