//! A PKCS#11 module for tests that forwards calls to SoftHSM and fails on demand.
