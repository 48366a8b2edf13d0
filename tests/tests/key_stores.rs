//! Custom key stores: keys in HSMs, and keys behind an external key store proxy.

mod hsm;
pub(crate) mod hsm_region;
mod management;
