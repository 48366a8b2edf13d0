//! Opaque pagination markers. An HMAC binds each marker to its listing and account, and detects tampering.

use crate::Service;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kms_crypto::import_token::ImportTokens;
use kms_domain::KmsError;
use kms_domain::vocabulary::AccountId;
use kms_keyring::Keyring;
use kms_platform::errors::OperationError;

const TAG_BYTES: usize = 32;
const MARKER_CHARS_MAX: usize = 1_024;

/// Creates and verifies markers. All nodes of a region share the key, so any node can continue a listing.
pub struct Markers {
    key: aws_lc_rs::hmac::Key,
}

impl Service {
    /// Returns the markers of listings and grant tokens, which stay valid across all key rotations.
    pub fn markers(&self) -> Result<Markers, OperationError> {
        Ok(Markers::new(
            self.keyring.mac_keys(&self.node.view().state)?.markers(),
        ))
    }

    /// Returns the issuer of import tokens, which stay valid across all key rotations.
    pub fn import_tokens(&self) -> Result<ImportTokens, OperationError> {
        let keys = self.keyring.mac_keys(&self.node.view().state)?;
        Ok(ImportTokens::new(keys.import_tokens()))
    }
}

impl Markers {
    /// Returns the markers of operator calls. They also work before bootstrap, and end with the root key.
    pub fn for_operators(keyring: &Keyring) -> Result<Self, kms_crypto::CryptoError> {
        Ok(Self::new(keyring.root().marker_key()?.expose()))
    }

    /// Creates an instance that uses this HMAC key.
    pub fn new(key: &[u8; 32]) -> Self {
        Self {
            key: aws_lc_rs::hmac::Key::new(aws_lc_rs::hmac::HMAC_SHA256, key),
        }
    }

    /// Creates the marker that continues `listing` for `account` after `position`.
    pub fn sign(&self, listing: &str, account: AccountId, position: &str) -> String {
        let mut bytes = self.tag(listing, account, position.as_bytes()).as_ref().to_vec();
        bytes.extend_from_slice(position.as_bytes());
        let marker = URL_SAFE_NO_PAD.encode(bytes);
        // A command-line parser would treat a leading `-` as an option.
        match marker.strip_prefix('-') {
            Some(rest) => format!("+{rest}"),
            None => marker,
        }
    }

    /// Verifies that a marker belongs to this listing and account, and returns its position.
    pub fn verify(&self, listing: &str, account: AccountId, marker: &str) -> Result<String, KmsError> {
        let (tag, position) = decode(marker)?;
        aws_lc_rs::hmac::verify(
            &self.key,
            &Self::mac_input(listing, account, position.as_bytes()),
            &tag,
        )
        .map_err(|_| KmsError::InvalidMarker)?;
        Ok(position)
    }

    /// Returns the position that a marker claims, which any caller could have written.
    pub fn unverified_position(marker: &str) -> Result<String, KmsError> {
        Ok(decode(marker)?.1)
    }

    fn tag(&self, listing: &str, account: AccountId, position: &[u8]) -> aws_lc_rs::hmac::Tag {
        aws_lc_rs::hmac::sign(&self.key, &Self::mac_input(listing, account, position))
    }

    fn mac_input(listing: &str, account: AccountId, position: &[u8]) -> Vec<u8> {
        let label = "concord.kms/v1/marker";
        let mut bytes = kms_crypto::Fields::new(label)
            .text(listing)
            .account(&account)
            .as_bytes()
            .to_vec();
        bytes.extend_from_slice(position);
        bytes
    }
}

/// Splits a marker into its tag and its position.
fn decode(marker: &str) -> Result<([u8; TAG_BYTES], String), KmsError> {
    if marker.len() > MARKER_CHARS_MAX {
        return Err(KmsError::InvalidMarker);
    }
    let bytes = match marker.strip_prefix('+') {
        Some(rest) => URL_SAFE_NO_PAD.decode(format!("-{rest}")),
        None => URL_SAFE_NO_PAD.decode(marker),
    };
    let bytes = bytes.map_err(|_| KmsError::InvalidMarker)?;

    let (tag, position) = bytes.split_first_chunk().ok_or(KmsError::InvalidMarker)?;
    let position = String::from_utf8(position.to_vec()).map_err(|_| KmsError::InvalidMarker)?;
    Ok((*tag, position))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account(n: char) -> AccountId {
        n.to_string().repeat(12).parse().expect("12 digits")
    }

    #[test]
    fn marker_never_starts_with_a_dash() {
        let markers = Markers::new(&[7; 32]);
        for position in (0..1_000).map(|n: u32| n.to_string()) {
            let marker = markers.sign("ListKeys", account('1'), &position);
            assert!(!marker.starts_with('-'), "{marker}");
            assert_eq!(markers.verify("ListKeys", account('1'), &marker), Ok(position));
        }
    }

    #[test]
    fn marker_is_rejected_if_altered_or_used_in_another_listing() {
        let markers = Markers::new(&[7; 32]);
        let marker = markers.sign("ListKeys", account('1'), "position");
        assert_eq!(
            markers.verify("ListKeys", account('1'), &marker),
            Ok("position".into())
        );
        assert_eq!(
            markers.verify("ListAliases", account('1'), &marker),
            Err(KmsError::InvalidMarker)
        );
        assert_eq!(
            markers.verify("ListKeys", account('2'), &marker),
            Err(KmsError::InvalidMarker)
        );
        assert_eq!(
            Markers::new(&[8; 32]).verify("ListKeys", account('1'), &marker),
            Err(KmsError::InvalidMarker)
        );
        for i in 0..marker.len() {
            let mut altered = marker.clone().into_bytes();
            altered[i] = if altered[i] == b'A' { b'B' } else { b'A' };
            let altered = String::from_utf8(altered).expect("ascii");
            assert_eq!(
                markers.verify("ListKeys", account('1'), &altered),
                Err(KmsError::InvalidMarker)
            );
        }
        for hostile in ["", "A", "====", "\u{0}", &"A".repeat(100_000)] {
            assert_eq!(
                markers.verify("ListKeys", account('1'), hostile),
                Err(KmsError::InvalidMarker)
            );
        }
    }
}
