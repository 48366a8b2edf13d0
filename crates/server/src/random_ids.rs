//! Random UUIDs that label requests, without a system call for each.

use rand::Rng;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use std::cell::RefCell;
use uuid::{Builder, Uuid};

/// How many ids a thread fetches from the operating system at once.
const IDS_PER_FETCH: usize = 32;

thread_local! {
    static UNUSED: RefCell<Vec<uuid::Bytes>> = const { RefCell::new(Vec::new()) };
}

/// Returns a version 4 UUID for use as a label. Never use it as a secret, a nonce or an idempotency key,
/// because a restored snapshot of a virtual machine repeats the ids that its threads had already fetched.
pub(crate) fn random_label() -> Uuid {
    UNUSED.with_borrow_mut(|unused| {
        loop {
            if let Some(bytes) = unused.pop() {
                return Builder::from_random_bytes(bytes).into_uuid();
            }
            unused.resize(IDS_PER_FETCH, uuid::Bytes::default());
            UnwrapErr(SysRng).fill_bytes(unused.as_flattened_mut());
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn labels_stay_distinct_across_fetches() {
        let labels: BTreeSet<Uuid> = (0..3 * IDS_PER_FETCH).map(|_| random_label()).collect();
        assert_eq!(labels.len(), 3 * IDS_PER_FETCH);
        assert!(labels.iter().all(|label| label.get_version_num() == 4));
    }
}
