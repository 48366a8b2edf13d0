//! Helpers that convert fuzzer input.

/// XORs `difference` into `sealed`, and appends any excess bytes.
///
/// A fuzzer cannot guess an authentication tag, but by mutating a valid message it can leave the tag intact.
pub(crate) fn mutate(sealed: &[u8], difference: &[u8]) -> Vec<u8> {
    let mut changed = sealed.to_vec();
    let (within, beyond) = difference.split_at(difference.len().min(sealed.len()));
    for (byte, flips) in changed.iter_mut().zip(within) {
        *byte ^= flips;
    }
    changed.extend_from_slice(beyond);
    changed
}

/// Returns `bytes` as text, or `None` if they are not UTF-8, which text parsers never receive.
pub(crate) fn text(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes).ok()
}
