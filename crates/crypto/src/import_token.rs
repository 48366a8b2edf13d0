//! Import tokens. A token identifies the row of its wrapping key and carries an expiry time. Its MAC also
//! covers the cluster, region, account and key, so it is valid for only one key. See "Tokens" in
//! docs/reference/formats.md.

use crate::error::CryptoError;
use crate::fields::Fields;
use aws_lc_rs::hmac;
use kms_domain::model::key::KeyName;
use kms_domain::model::rows::Region;
use kms_domain::vocabulary::{ImportTokenId, Timestamp};

const LABEL: &str = "concord.kms/import-token/v1";
const VERSION: u8 = 1;
const ID_BYTES: usize = 32;
const TAG_BYTES: usize = 32;
const BYTES: usize = 1 + ID_BYTES + 8 + TAG_BYTES;

/// The contents of an import token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ImportToken {
    /// The id of the row that holds the wrapping key.
    pub id: ImportTokenId,
    /// The time at which the token expires.
    pub expires: Timestamp,
}

/// Issues and verifies import tokens. All nodes of a region share the MAC key, so any node accepts any token.
pub struct ImportTokens {
    key: hmac::Key,
}

impl ImportTokens {
    /// Creates an instance that uses this HMAC key.
    pub fn new(key: &[u8; 32]) -> Self {
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, key),
        }
    }

    /// Issues a token for `key` in `region`.
    pub fn issue(&self, region: &Region, key: &KeyName, token: &ImportToken) -> Vec<u8> {
        let mut bytes = vec![VERSION];
        bytes.extend_from_slice(&token.id.0);
        bytes.extend_from_slice(&token.expires.0.to_be_bytes());
        let tag = hmac::sign(&self.key, bound(region, key, &bytes).as_bytes());
        bytes.extend_from_slice(tag.as_ref());
        bytes
    }

    /// Verifies that a token was issued for `key` in `region`, and returns its contents. Does not check
    /// expiry.
    ///
    /// # Errors
    /// [`CryptoError::ImportToken`] for any invalid token.
    pub fn verify(&self, region: &Region, key: &KeyName, token: &[u8]) -> Result<ImportToken, CryptoError> {
        let refused = CryptoError::ImportToken;
        let (payload, tag) = token.split_last_chunk::<TAG_BYTES>().ok_or(refused.clone())?;
        if token.len() != BYTES || payload[0] != VERSION {
            return Err(refused);
        }
        hmac::verify(&self.key, bound(region, key, payload).as_bytes(), tag).map_err(|_| refused.clone())?;
        let (id, expires) = payload[1..]
            .split_first_chunk::<ID_BYTES>()
            .ok_or(refused.clone())?;
        let expires = expires.try_into().map_err(|_| refused)?;
        Ok(ImportToken {
            id: ImportTokenId(*id),
            expires: Timestamp(u64::from_be_bytes(expires)),
        })
    }
}

/// Returns the MAC input. The key id is encoded as text, because a single-Region key and a multi-Region key
/// can have the same 16 bytes.
fn bound(region: &Region, key: &KeyName, payload: &[u8]) -> Fields {
    Fields::new(LABEL)
        .text(&region.cluster)
        .region(&region.name)
        .account(&key.account)
        .text(&key.key_id.to_string())
        .bytes(payload)
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_domain::vocabulary::{Incarnation, KeyId};

    fn key(n: u8) -> KeyName {
        KeyName {
            account: "111122223333".parse().expect("12 digits"),
            key_id: KeyId::uuid([n; 16]),
        }
    }

    fn region(name: &str) -> Region {
        Region {
            cluster: "local".into(),
            name: name.parse().expect("a region"),
            incarnation: Incarnation([3; 16]),
            feature_level: 1,
            log_time: Timestamp(0),
            wrapping_key: 1,
            hpke_key: 1,
            signing_public: [0; 32],
            signing_private_wrapped: [].into(),
            alias_revision: 0,
            fenced: false,
            rollback_reporters: Default::default(),
            dismissed_by: None,
            default_partners: [].into(),
            restored_copy: None,
            failover_suspended_until: None,
            applies_removals: false,
            as_of: None,
            restored_at: None,
            backup_required: false,
            covered_index: 0,
            covered_at: None,
            backup_store: None,
            settled_histories: Vec::new(),
            is_witness: false,
        }
    }

    #[test]
    fn token_is_rejected_if_altered_or_for_another_key_or_region() {
        let here = region("us-east-1");
        let tokens = ImportTokens::new(&[7; 32]);
        let token = ImportToken {
            id: ImportTokenId([9; 32]),
            expires: Timestamp(1_700_000_000_000),
        };
        let issued = tokens.issue(&here, &key(1), &token);
        assert_eq!(tokens.verify(&here, &key(1), &issued), Ok(token));
        let refused = Err(CryptoError::ImportToken);
        assert_eq!(tokens.verify(&here, &key(2), &issued), refused);
        let multi_region = KeyName {
            key_id: KeyId::multi_region([1; 16]),
            ..key(1)
        };
        assert_eq!(tokens.verify(&here, &multi_region, &issued), refused);
        assert_eq!(tokens.verify(&region("eu-west-1"), &key(1), &issued), refused);
        assert_eq!(
            ImportTokens::new(&[8; 32]).verify(&here, &key(1), &issued),
            refused
        );
        for bit in 0..issued.len() * 8 {
            let mut altered = issued.clone();
            altered[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(tokens.verify(&here, &key(1), &altered), refused);
        }
        for length in 0..issued.len() {
            assert_eq!(tokens.verify(&here, &key(1), &issued[..length]), refused);
        }
        assert_eq!(
            tokens.verify(&here, &key(1), &[issued, vec![0]].concat()),
            refused
        );
    }
}
