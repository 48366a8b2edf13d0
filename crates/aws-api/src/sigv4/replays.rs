//! Replay protection for changes. For example, a captured EnableKey must not undo a later DisableKey.
//!
//! A repeated signature with the same request id is a retry, and gets the original response from the log.
//! With another id or none, a signature is accepted only within two seconds of its first arrival. That window
//! is needed because identical calls within one second have identical signatures. It starts at arrival
//! because some clients' clocks are slow.
//!
//! Each node remembers only the signatures that it received, until they expire, and forgets them on restart.
//! A replay to another node is detected only by its request id, which not every SDK signs.

use super::auth_headers::AuthHeaders;
use super::signing_time::SKEW_MAX_MS;
use crate::refusal::Refusal;
use kms_domain::vocabulary::{AccountId, Timestamp};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// How long after its first arrival another call may use the same signature.
const SAME_CALL_MS_MAX: u64 = 2_000;

/// The most signatures that are remembered, at about 100 bytes each.
///
/// At the limit, the account with the most entries loses its oldest one, and its signatures of that date or
/// earlier are rejected from then on. Preventing replays matters more than serving callers with slow clocks,
/// and one account's load does not affect the others.
const ENTRIES_MAX: usize = 500_000;

/// The interval between sweeps for expired signatures.
const SWEEP_EVERY_MS: u64 = 1_000;

/// The first half of the SHA-256 hash of a signature or request id. That is enough, because a caller gains
/// nothing from a collision between its own values.
type ShortHash = [u8; 16];

/// The signatures of the changes that this node has received.
pub(crate) struct ReplayGuard {
    memory: Mutex<Memory>,
    entries_max: usize,
}

#[derive(Default)]
struct Memory {
    accounts: BTreeMap<AccountId, AccountSignatures>,
    entries: usize,
    swept: Timestamp,
}

#[derive(Default)]
struct AccountSignatures {
    /// Maps the signing time and signature to the time of first arrival and the request id.
    seen: BTreeMap<(u64, ShortHash), (Timestamp, Option<ShortHash>)>,
    /// Signatures up to this time may have been evicted before they expired.
    forgotten_to_ms: Option<u64>,
}

impl Default for ReplayGuard {
    fn default() -> Self {
        Self::with_capacity(ENTRIES_MAX)
    }
}

impl ReplayGuard {
    fn with_capacity(entries_max: usize) -> Self {
        Self {
            memory: Mutex::default(),
            entries_max,
        }
    }

    /// Admits a change and its retries.
    ///
    /// # Errors
    /// If another call already used the signature, or it is as old as an evicted one.
    pub(crate) fn admit(
        &self,
        auth: &AuthHeaders,
        account: AccountId,
        request_id: Option<&str>,
        now: Timestamp,
    ) -> Result<(), Refusal> {
        let mut memory = self.memory.lock().unwrap_or_else(PoisonError::into_inner);
        memory.forget_expired(now);
        let is_new = memory
            .accounts
            .entry(account)
            .or_default()
            .admit(auth, request_id, now)?;
        if is_new {
            memory.entries += 1;
            memory.keep_within(self.entries_max);
        }
        Ok(())
    }
}

impl Memory {
    fn forget_expired(&mut self, now: Timestamp) {
        if now.0.abs_diff(self.swept.0) < SWEEP_EVERY_MS {
            return;
        }
        self.swept = now;
        let mut entries = 0;
        self.accounts.retain(|_, account| {
            account.forget_expired(now);
            entries += account.seen.len();
            account.remembers_any(now)
        });
        self.entries = entries;
    }

    fn keep_within(&mut self, entries_max: usize) {
        while self.entries > entries_max
            && let Some(largest) = self
                .accounts
                .values_mut()
                .max_by_key(|account| account.seen.len())
        {
            largest.forget_oldest();
            self.entries -= 1;
        }
    }
}

impl AccountSignatures {
    /// Admits a signature, and returns whether it is new.
    fn admit(
        &mut self,
        auth: &AuthHeaders,
        request_id: Option<&str>,
        now: Timestamp,
    ) -> Result<bool, Refusal> {
        let signed_at_ms = auth.signed_at_ms();
        let entry = (signed_at_ms, short(&auth.signature));
        let request_id = request_id.map(|id| short(id.as_bytes()));
        match self.seen.get(&entry) {
            Some((_, first)) if first.is_some() && *first == request_id => Ok(false),
            Some((arrived, _)) if now.0 <= arrived.0.saturating_add(SAME_CALL_MS_MAX) => Ok(false),
            Some(_) => Err(mismatch("The signature was used before by another request.")),
            None if self.forgotten_to_ms.is_some_and(|to| signed_at_ms <= to) => Err(mismatch(
                "Signature expired: too many changes have been signed since then.",
            )),
            None => {
                self.seen.insert(entry, (now, request_id));
                Ok(true)
            }
        }
    }

    fn forget_expired(&mut self, now: Timestamp) {
        while let Some(first) = self.seen.first_entry()
            && is_expired(first.key().0, now)
        {
            first.remove();
        }
    }

    fn forget_oldest(&mut self) {
        if let Some(((signed_at_ms, _), _)) = self.seen.pop_first() {
            self.forgotten_to_ms = self.forgotten_to_ms.max(Some(signed_at_ms));
        }
    }

    fn remembers_any(&self, now: Timestamp) -> bool {
        !self.seen.is_empty() || self.forgotten_to_ms.is_some_and(|to| !is_expired(to, now))
    }
}

fn is_expired(signed_at_ms: u64, now: Timestamp) -> bool {
    signed_at_ms.saturating_add(SKEW_MAX_MS) < now.0
}

fn mismatch(text: &str) -> Refusal {
    Refusal::Mismatch(text.to_owned())
}

fn short(bytes: &[u8]) -> ShortHash {
    let hash: [u8; 32] = Sha256::digest(bytes).into();
    let (half, _) = hash.split_at(16);
    half.try_into().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sigv4::AwsService;

    const NOON: u64 = 1_700_000_000_000;

    fn signed(at_ms: u64, signature: &str) -> AuthHeaders {
        AuthHeaders {
            session_token: None,
            access_key: "AKIAAAAAAAAAAAAAAAAA".parse().unwrap(),
            service: AwsService::Kms,
            signed_at: jiff::Timestamp::from_millisecond(at_ms.cast_signed()).unwrap(),
            signed_headers: "host;x-amz-date;x-amz-target".to_owned(),
            signature: Sha256::digest(signature).into(),
        }
    }

    const OWN: &str = "111122223333";
    const OTHER: &str = "444455556666";

    fn admits_of(replays: &ReplayGuard, account: &str, auth: &AuthHeaders, now_ms: u64) -> bool {
        let account = account.parse().unwrap();
        replays.admit(auth, account, None, Timestamp(now_ms)).is_ok()
    }

    fn admits(replays: &ReplayGuard, auth: &AuthHeaders, id: Option<&str>, now_ms: u64) -> bool {
        let account = OWN.parse().unwrap();
        replays.admit(auth, account, id, Timestamp(now_ms)).is_ok()
    }

    fn entries(replays: &ReplayGuard) -> usize {
        let memory = replays.memory.lock().unwrap();
        let counted = memory.accounts.values().map(|account| account.seen.len()).sum();
        assert_eq!(memory.entries, counted);
        counted
    }

    #[test]
    fn same_signature_and_request_id_is_accepted_as_a_retry() {
        let (replays, auth) = (ReplayGuard::default(), signed(NOON, "a"));
        for later in [0, 1_000, 2_001, SKEW_MAX_MS] {
            assert!(admits(&replays, &auth, Some("id"), NOON + later), "{later}");
        }
    }

    #[test]
    fn signature_reuse_by_another_call_is_rejected_after_two_seconds() {
        for (first, second) in [
            (Some("id"), Some("other")),
            (Some("id"), None),
            (None, Some("id")),
            (None, None),
        ] {
            let (replays, auth) = (ReplayGuard::default(), signed(NOON, "a"));
            assert!(admits(&replays, &auth, first, NOON));
            assert!(admits(&replays, &auth, second, NOON + SAME_CALL_MS_MAX));
            assert!(!admits(&replays, &auth, second, NOON + SAME_CALL_MS_MAX + 1));
            assert!(!admits(&replays, &auth, second, NOON + SKEW_MAX_MS));
        }
    }

    #[test]
    fn client_with_a_slow_clock_can_repeat_a_call_immediately() {
        let (replays, late) = (ReplayGuard::default(), signed(NOON - 60_000, "a"));
        assert!(admits(&replays, &late, Some("first"), NOON));
        assert!(admits(&replays, &late, Some("second"), NOON + SAME_CALL_MS_MAX));
        assert!(!admits(
            &replays,
            &late,
            Some("third"),
            NOON + SAME_CALL_MS_MAX + 1
        ));
    }

    #[test]
    fn future_dated_signature_cannot_be_replayed() {
        let (replays, auth) = (ReplayGuard::default(), signed(NOON + SKEW_MAX_MS, "a"));
        assert!(admits(&replays, &auth, None, NOON));
        assert!(!admits(
            &replays,
            &auth,
            None,
            NOON + SKEW_MAX_MS + SAME_CALL_MS_MAX + 1
        ));
        assert!(!admits(&replays, &auth, None, NOON + 2 * SKEW_MAX_MS));
    }

    #[test]
    fn expired_signatures_are_removed() {
        let replays = ReplayGuard::default();
        assert!(admits(&replays, &signed(NOON, "a"), None, NOON));
        let later = NOON + SKEW_MAX_MS + 1;
        assert!(admits(&replays, &signed(later, "b"), None, later));
        assert_eq!(entries(&replays), 1);
    }

    #[test]
    fn eviction_rejects_signatures_as_old_as_the_evicted_one() {
        let replays = ReplayGuard::with_capacity(2);
        for (at, name) in [(1_000, "a"), (2_000, "b"), (3_000, "c")] {
            assert!(admits(&replays, &signed(NOON + at, name), None, NOON + 5_000));
        }
        assert_eq!(entries(&replays), 2);
        assert!(!admits(&replays, &signed(NOON + 1_000, "a"), None, NOON + 5_000));
        assert!(!admits(
            &replays,
            &signed(NOON + 1_000, "new"),
            None,
            NOON + 5_000
        ));
        assert!(admits(&replays, &signed(NOON + 4_000, "new"), None, NOON + 5_000));
        let late = NOON + 5_000 + SAME_CALL_MS_MAX + 1;
        assert!(!admits(&replays, &signed(NOON + 3_000, "c"), None, late));
    }

    #[test]
    fn eviction_affects_only_the_account_with_most_entries() {
        let replays = ReplayGuard::with_capacity(3);
        assert!(admits_of(&replays, OTHER, &signed(NOON, "theirs"), NOON));
        let ahead = NOON + SKEW_MAX_MS;
        for name in ["a", "b", "c", "d"] {
            assert!(admits_of(
                &replays,
                OWN,
                &signed(ahead - 4 + u64::from(name.as_bytes()[0] - b'a'), name),
                NOON
            ));
        }
        assert_eq!(entries(&replays), 3);
        assert!(!admits_of(&replays, OWN, &signed(NOON, "new"), NOON));
        assert!(admits_of(&replays, OTHER, &signed(NOON, "new"), NOON));
        let late = NOON + SAME_CALL_MS_MAX + 1;
        assert!(!admits_of(&replays, OTHER, &signed(NOON, "theirs"), late));
    }

    #[test]
    fn inactive_account_uses_no_memory() {
        let replays = ReplayGuard::with_capacity(1);
        for (account, name) in [(OWN, "a"), (OWN, "b"), (OTHER, "c")] {
            assert!(admits_of(
                &replays,
                account,
                &signed(NOON + u64::from(name.as_bytes()[0]), name),
                NOON
            ));
        }
        let later = NOON + 2 * SKEW_MAX_MS;
        assert!(admits_of(&replays, OTHER, &signed(later, "d"), later));
        assert_eq!(replays.memory.lock().unwrap().accounts.len(), 1);
    }
}
