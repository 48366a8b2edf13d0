//! Promises of the whole product, on real processes. One file a promise.
#![allow(clippy::unwrap_used, clippy::print_stderr)]

mod access;
mod api;
mod audit;
mod clients;
mod compatibility;
mod multi_region;
mod operating;
mod recovery;
mod region;
mod repository;
mod security;
mod storage;
mod support;
