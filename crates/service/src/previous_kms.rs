//! Decides which calls need a previous KMS, and records their callers.

use crate::{Call, Service};
use kms_crypto::symmetric::CiphertextHeader;
use kms_domain::model::adoption::Reader;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::ids::KeyIdKind;
use kms_domain::vocabulary::{AccountId, Principal, RegionName, Timestamp};
use kms_platform::previous_kms::PreviousKms;
use std::sync::Arc;

/// The accuracy of a recorded read. A caller causes at most one change to a key's row in this time.
const ACCURACY_MS: u64 = 60_000;

impl Service {
    /// Returns the region that a call is for.
    pub fn addressed_region<'a>(&'a self, call: &'a Call) -> &'a RegionName {
        call.context.addressed_region.as_ref().unwrap_or(&self.region)
    }

    /// Returns the previous KMS of an account in the region that the call is for.
    pub fn previous_kms(&self, call: &Call, account: AccountId) -> Option<&Arc<PreviousKms>> {
        self.key_stores
            .previous
            .client(self.addressed_region(call), account)
    }

    /// Whether a ciphertext may come from a previous KMS. Some of AWS's begin like one of a multi-Region key, so a valid
    /// header does not decide that. This node's own view is enough, because the answer grants nothing.
    pub fn may_be_foreign(&self, call: &Call, ciphertext: &[u8]) -> bool {
        let key_id = CiphertextHeader::parse(ciphertext)
            .ok()
            .map(|header| header.key_id);
        let is_random_uuid = key_id.is_some_and(|key_id| {
            key_id.kind == KeyIdKind::Uuid && uuid::Uuid::from_bytes(key_id.bytes).get_version_num() == 4
        });
        if is_random_uuid {
            return false;
        }

        let state = &self.node.view().state;
        let may_have_previous = !self.key_stores.previous.clients.is_empty()
            || call.context.addressed_region.is_some()
            || state.adoptions(None).next().is_some();
        let account = call.account();
        may_have_previous && key_id.is_none_or(|key_id| !state.knows_key_id(&KeyName { account, key_id }))
    }

    /// Records that the caller has needed the previous KMS for a key.
    pub fn record_reader(&self, call: &Call, key: KeyName) {
        let state = &self.node.view().state;
        if let Some(row) = state.adoption(&key)
            && let Some(reader) = self.new_entry(call, &row.readers, None)
        {
            self.key_stores.previous.record_reader(key, reader);
        }
    }

    /// Records that the caller could not read through for a key.
    pub fn record_failed_read(&self, call: &Call, key: KeyName) {
        let state = &self.node.view().state;
        let paused_at = state.key_paused_at(self.addressed_region(call), &key);
        if let Some(row) = state.adoption(&key)
            && let Some(reader) = self.new_entry(call, &row.failures, paused_at)
        {
            self.key_stores.previous.record_failure(key, reader);
        }
    }

    /// Records that the caller could not read a ciphertext whose key only the previous KMS knows.
    pub fn record_unidentified_read(&self, call: &Call) {
        let state = &self.node.view().state;
        let region = self.addressed_region(call);
        let account = call.account();
        let row = state.read_through(region, account);
        let known = row.map(|row| row.failures.as_slice()).unwrap_or_default();
        if let Some(reader) = self.new_entry(call, known, state.account_paused_at(region, account)) {
            self.key_stores
                .previous
                .record_unidentified_failure(region, account, reader);
        }
    }

    /// Returns the caller's entry, unless `known` has a recent one. An attempt during a pause is never dated before that
    /// pause, whatever this node's clock says, and no entry from before the pause stands for it.
    fn new_entry(&self, call: &Call, known: &[Reader], paused_at: Option<Timestamp>) -> Option<Reader> {
        let principal = without_session(call.principal());
        let earliest = paused_at.unwrap_or(Timestamp(0));
        let at = self.clock.now().max(earliest);

        let is_recorded = known.iter().any(|entry| {
            entry.principal == principal && entry.at >= earliest && at.since_ms(entry.at) < ACCURACY_MS
        });
        (!is_recorded).then_some(Reader { principal, at })
    }
}

/// Removes the name of a session, so that the many sessions of one role do not displace other callers.
fn without_session(principal: &Principal) -> Principal {
    let session = Some(principal.arn()).filter(|arn| arn.contains(":assumed-role/"));
    session
        .and_then(|arn| arn.rsplit_once('/')?.0.parse().ok())
        .unwrap_or_else(|| principal.clone())
}
