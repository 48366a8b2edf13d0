//! A package without code that lets partial builds reuse the artifacts of the full test build.
//!
//! Cargo enables the features of a dependency according to the packages that a command selects, so `cargo
//! test -p kms-raft` would compile tokio and everything above it a second time. `scripts/test` selects this
//! package as well. Its dependencies enable the same features as the whole workspace, and nothing of it is
//! compiled. `tests/tests/repository/layers.rs` names the dependency to add here when that stops being true.
