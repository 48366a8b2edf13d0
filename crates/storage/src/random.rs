//! Randomness for values that must never repeat: salts, storage keys, store ids and boot nonces.

use rand::Rng;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;

/// Fills `bytes` from the operating system's generator. An in-process generator would repeat its output if a
/// virtual machine were resumed twice from the same memory snapshot.
pub(crate) fn fill(bytes: &mut [u8]) {
    UnwrapErr(SysRng).fill_bytes(bytes);
}
