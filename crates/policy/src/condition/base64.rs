//! Canonical, padded base64 (RFC 4648, section 4) for BinaryEquals.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// Decodes canonical base64: padding is required, and trailing bits must be zero.
pub(super) fn decode(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text).ok()
}

#[cfg(test)]
mod tests {
    use super::decode;

    #[test]
    fn only_canonical_base64_is_decoded() {
        for (text, bytes) in [
            ("", ""),
            ("Zg==", "f"),
            ("Zm8=", "fo"),
            ("Zm9v", "foo"),
            ("Zm9vYg==", "foob"),
        ] {
            assert_eq!(decode(text).as_deref(), Some(bytes.as_bytes()), "{text}");
        }
        assert_eq!(decode("+/8="), Some(vec![0xFB, 0xFF]));
        for text in [
            "Zg", "Zg=", "Zh==", "Z===", "====", "Zm9v\n", "Zm-_", "=Zg=", "Zm9=", "Zm8", "Zm8==", "Zm9v=",
            "Zm9v====", "Zg==Zg==", "Z=g=", " Zg=", "Zgé",
        ] {
            assert_eq!(decode(text), None, "{text}");
        }
    }
}
