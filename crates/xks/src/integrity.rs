//! The ciphertext data integrity value, which detects an Encrypt response that was damaged by accident.

use aws_lc_rs::digest::{Context, SHA256};

/// Returns SHA-256 of the concatenated arguments. An absent member is an empty slice.
pub fn integrity_value(aad: &[u8], metadata: &[u8], iv: &[u8], ciphertext: &[u8], tag: &[u8]) -> [u8; 32] {
    let mut context = Context::new(&SHA256);
    for part in [aad, metadata, iv, ciphertext, tag] {
        context.update(part);
    }
    let mut value = [0; 32];
    value.copy_from_slice(context.finish().as_ref());
    value
}
