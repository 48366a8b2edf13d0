//! The external key store proxy API.
