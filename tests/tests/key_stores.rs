//! Custom key stores: keys in HSMs, and keys behind an external key store proxy.

mod hsm;
mod management;
