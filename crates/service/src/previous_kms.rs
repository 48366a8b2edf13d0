//! Decides which calls need a previous KMS, and records their callers.

use crate::{Call, Service};
use kms_crypto::symmetric::CiphertextHeader;
use kms_domain::model::adoption::Reader;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::ids::KeyIdKind;
use kms_domain::vocabulary::{AccountId, Principal};
use kms_platform::previous_kms::PreviousKms;
use std::sync::Arc;

/// The accuracy of a recorded read. A caller causes at most one change to a key's row in this time.
const ACCURACY_MS: u64 = 60_000;

impl Service {
    /// Returns the previous KMS of an account in the region that the call is for.
    pub fn previous_kms(&self, call: &Call, account: AccountId) -> Option<&Arc<PreviousKms>> {
        let region = call.context.addressed_region.as_ref().unwrap_or(&self.region);
        let mut clients = self.key_stores.previous.clients.iter();
        clients.find(|client| client.account == account && client.region == *region)
    }

    /// Whether a ciphertext may come from a previous KMS. Some of AWS's begin like one of a multi-Region key, so a valid
    /// header does not decide that. This node's own view is enough, because the answer grants nothing.
    pub fn may_be_foreign(&self, call: &Call, ciphertext: &[u8]) -> bool {
        if self.key_stores.previous.clients.is_empty() && call.context.addressed_region.is_none() {
            return false;
        }
        CiphertextHeader::parse(ciphertext)
            .ok()
            .is_none_or(|CiphertextHeader { key_id, .. }| {
                let is_random_uuid = key_id.kind == KeyIdKind::Uuid
                    && uuid::Uuid::from_bytes(key_id.bytes).get_version_num() == 4;
                !is_random_uuid
                    && !self.node.view().state.knows_key_id(&KeyName {
                        account: call.account(),
                        key_id,
                    })
            })
    }

    /// Records that the caller has needed the previous KMS for a key.
    pub fn record_reader(&self, call: &Call, key: KeyName) {
        let principal = without_session(call.principal());
        let at = self.clock.now();
        let is_recent = |known: &Reader| known.principal == principal && at.since_ms(known.at) < ACCURACY_MS;
        if self
            .node
            .view()
            .state
            .adoption(&key)
            .is_some_and(|row| !row.readers.iter().any(is_recent))
        {
            self.key_stores
                .previous
                .record_reader(key, Reader { principal, at });
        }
    }
}

/// Removes the name of a session, so that the many sessions of one role do not displace other callers.
fn without_session(principal: &Principal) -> Principal {
    let session = Some(principal.arn()).filter(|arn| arn.contains(":assumed-role/"));
    session
        .and_then(|arn| arn.rsplit_once('/')?.0.parse().ok())
        .unwrap_or_else(|| principal.clone())
}
