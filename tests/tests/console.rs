//! The web console, in a real browser against real clusters. The scenarios are in `tests/browser`.

mod access;
mod account;
mod browser;
mod failback;
mod inventory;
mod keys;
mod operator;
mod stand_in;
