//! Integration tests of the domain, in one binary.

#![allow(clippy::unwrap_used, clippy::print_stderr)]

mod injected_faults;
mod layers;
mod recovery_page;
mod released_levels;
mod replay;
mod settings;
mod simulation;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
