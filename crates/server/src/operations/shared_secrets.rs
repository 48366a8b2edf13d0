//! Secrets that two parties make without sending them.

mod decapsulate;
mod derive_shared_secret;
mod encapsulate;
mod encapsulation;
