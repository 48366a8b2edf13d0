//! Remembers the real calls that the previous KMS has refused. A dry run has no encryption context, so it can pass although
//! a condition in a policy denies the calls that matter.

use kms_domain::vocabulary::{EncryptionContext, KeyId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// How long a refusal is reported, unless a success ends that earlier.
const REPORTED_FOR: Duration = Duration::from_secs(900);

/// The number of refusals in a row from which those of unknown keys are reported. A few may be anyone's ciphertexts.
const UNIDENTIFIED_MIN: u64 = 5;

struct Refusal {
    at: Instant,
    reason: String,
}

impl Refusal {
    fn is_recent(&self) -> bool {
        self.at.elapsed() < REPORTED_FOR
    }
}

/// The refusals of one service.
#[derive(Default)]
pub(super) struct RefusedCalls {
    /// The last refusal of each adopted key, with the context of that call.
    by_key: BTreeMap<KeyId, (Refusal, EncryptionContext)>,
    /// The last refusal of an unknown key, and the number of those since the last success.
    unidentified: Option<(Refusal, u64)>,
}

impl RefusedCalls {
    pub(super) fn record_refusal(
        &mut self,
        key_id: Option<KeyId>,
        context: &EncryptionContext,
        reason: &str,
    ) {
        let refusal = Refusal {
            at: Instant::now(),
            reason: reason.to_owned(),
        };
        if let Some(key_id) = key_id {
            self.by_key.insert(key_id, (refusal, context.clone()));
        } else {
            let earlier = self.unidentified.take().filter(|(last, _)| last.is_recent());
            self.unidentified = Some((refusal, earlier.map_or(0, |(_, count)| count) + 1));
        }
    }

    /// A success with another context does not end a key's refusal, because the policy may depend on the context.
    pub(super) fn record_success(&mut self, key_id: KeyId, context: &EncryptionContext) {
        self.unidentified = None;
        if self
            .by_key
            .get(&key_id)
            .is_some_and(|(_, refused)| refused == context)
        {
            self.by_key.remove(&key_id);
        }
    }

    /// Forgets the refusals that a failed dry run of this key may explain.
    pub(super) fn forget(&mut self, key_id: KeyId) {
        self.by_key.remove(&key_id);
        self.unidentified = None;
    }

    /// Forgets the keys for which callers can no longer read through.
    pub(super) fn keep_only(&mut self, keys: &BTreeSet<KeyId>) {
        self.by_key.retain(|key_id, _| keys.contains(key_id));
        self.unidentified.take_if(|_| keys.is_empty());
    }

    /// Describes what was refused, as the object of a sentence.
    pub(super) fn describe(&self) -> Option<String> {
        let of_key = self.by_key.iter().find(|(_, (refusal, _))| refusal.is_recent());
        if let Some((key_id, (refusal, _))) = of_key {
            return Some(format!("a call with key {key_id}: {}", refusal.reason));
        }

        let (last, count) = self.unidentified.as_ref()?;
        (last.is_recent() && *count >= UNIDENTIFIED_MIN)
            .then(|| format!("the last {count} calls: {}", last.reason))
    }
}
