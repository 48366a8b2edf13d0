//! Converts imported private keys from BER to DER (X.690). Some tools emit non-minimal lengths, indefinite
//! lengths or constructed strings, but the key parsers accept only DER.

use crate::SecretBytes;
use zeroize::Zeroizing;

/// The maximum nesting depth. PKCS#8 needs at most six levels, including attributes.
const DEPTH_MAX: usize = 16;

const CONSTRUCTED: u8 = 0x20;
const OCTET_STRING: u8 = 0x04;
const END_OF_CONTENTS: [u8; 2] = [0, 0];

/// An ASN.1 value whose contents are DER-encoded.
struct Element {
    tag: u8,
    contents: Zeroizing<Vec<u8>>,
}

/// Converts a PKCS#8 PrivateKeyInfo, including the private key inside it, to DER. DER input is unchanged.
/// Returns `None` if the input is not valid BER.
pub(crate) fn private_key_to_der(ber: &[u8]) -> Option<SecretBytes> {
    let mut rest = ber;
    let element = read(&mut rest, 0)?;
    if !rest.is_empty() {
        return None;
    }

    let mut der = Zeroizing::new(Vec::with_capacity(ber.len()));
    element.write_to(&mut der);
    Some(SecretBytes::copy_of(&der))
}

fn read(input: &mut &[u8], depth: usize) -> Option<Element> {
    let (&tag, after_tag) = input.split_first()?;
    // No key format uses multi-byte tags.
    if tag & 0x1f == 0x1f || depth > DEPTH_MAX {
        return None;
    }

    let (length, after_length) = read_length(after_tag)?;
    let (mut body, is_indefinite) = match length {
        Some(length) => {
            let (body, rest) = after_length.split_at_checked(length)?;
            *input = rest;
            (body, false)
        }
        None => (after_length, true),
    };

    // Allocate the maximum size up front, so that reallocation leaves no copies of the key in memory.
    let mut contents = Zeroizing::new(Vec::with_capacity(body.len()));
    if tag & CONSTRUCTED == 0 {
        if is_indefinite {
            return None;
        }
        contents.extend_from_slice(body);
        return Some(convert_inner_key(Element { tag, contents }, depth));
    }

    let is_constructed_string = tag == OCTET_STRING | CONSTRUCTED;
    loop {
        match body.strip_prefix(&END_OF_CONTENTS) {
            Some(rest) if is_indefinite => {
                *input = rest;
                break;
            }
            _ if !is_indefinite && body.is_empty() => break,
            _ => {}
        }

        let part = read(&mut body, depth + 1)?;
        if is_constructed_string {
            if part.tag != OCTET_STRING {
                return None;
            }
            contents.extend_from_slice(&part.contents);
        } else {
            part.write_to(&mut contents);
        }
    }

    let tag = if is_constructed_string { OCTET_STRING } else { tag };
    Some(convert_inner_key(Element { tag, contents }, depth))
}

/// Converts the contents of PKCS#8's `privateKey` OCTET STRING, which are BER too. Other elements are
/// unchanged.
fn convert_inner_key(element: Element, depth: usize) -> Element {
    let mut rest = &element.contents[..];
    if depth != 1 || element.tag != OCTET_STRING {
        return element;
    }
    match read(&mut rest, depth + 1) {
        Some(inner) if rest.is_empty() => {
            let mut contents = Zeroizing::new(Vec::with_capacity(element.contents.len()));
            inner.write_to(&mut contents);
            Element {
                tag: element.tag,
                contents,
            }
        }
        _ => element,
    }
}

/// Returns the length (`None` if indefinite) and the remaining input.
fn read_length(input: &[u8]) -> Option<(Option<usize>, &[u8])> {
    let (&first, rest) = input.split_first()?;
    match first {
        0..0x80 => Some((Some(first.into()), rest)),
        0x80 => Some((None, rest)),
        _ => {
            let (bytes, rest) = rest.split_at_checked((first & 0x7f).into())?;
            let length = bytes.iter().try_fold(0_usize, |length, byte| {
                Some(length.checked_mul(256)?.saturating_add((*byte).into()))
            });
            Some((Some(length?), rest))
        }
    }
}

impl Element {
    fn write_to(&self, der: &mut Vec<u8>) {
        der.push(self.tag);
        let length = self.contents.len().to_be_bytes();
        let zeros = length.iter().take_while(|byte| **byte == 0).count();
        match &length[zeros..] {
            [] => der.push(0),
            [short] if *short < 0x80 => der.push(*short),
            long => {
                der.push(0x80 | long.len() as u8);
                der.extend_from_slice(long);
            }
        }
        der.extend_from_slice(&self.contents);
    }
}

#[cfg(test)]
mod tests {
    use super::private_key_to_der;
    use crate::material::KeyMaterial;
    use crate::testing::{from_hex, test_rng};
    use kms_domain::vocabulary::KeySpec;
    use proptest::prelude::{any, prop_assert_eq, proptest};

    fn der(ber: &[u8]) -> Option<Vec<u8>> {
        private_key_to_der(ber).map(|der| der.expose().to_vec())
    }

    #[test]
    fn der_input_is_unchanged() {
        for spec in [
            KeySpec::Rsa2048,
            KeySpec::EccNistP256,
            KeySpec::EccNistP521,
            KeySpec::EccNistEdwards25519,
        ] {
            let key = KeyMaterial::generate(spec, &mut test_rng()).expect("a key");
            assert_eq!(der(key.bytes()).as_deref(), Some(key.bytes()), "{spec:?}");
        }
    }

    #[test]
    fn ber_lengths_and_constructed_strings_become_der() {
        for (ber, expected) in [
            // A non-minimal length.
            ("30820003020105", "3003020105"),
            // Nested indefinite lengths.
            ("3080308002010500000000", "30053003020105"),
            // A constructed string whose second part is also constructed.
            ("308024800401012480040102040103000000000000", "30050403010203"),
            // The private key inside a PKCS#8 OCTET STRING.
            ("3007040530800000ff", "3007040530800000ff"),
            ("300604043080 0000", "300404023000"),
        ] {
            let expected = from_hex(&expected.replace(' ', ""));
            assert_eq!(der(&from_hex(&ber.replace(' ', ""))), Some(expected), "{ber}");
        }
    }

    #[test]
    fn invalid_ber_is_rejected() {
        for bytes in [
            "",
            "30",
            "3003",
            "300302",
            "30030201",
            "3080020105",
            "0480",
            "300302010500",
            "2403020105",
            "1f0100",
            "3088ffffffffffffffff",
            "3089010000000000000000",
        ] {
            assert_eq!(der(&from_hex(bytes)), None, "{bytes}");
        }
        assert_eq!(der(&[0x30, 0x80].repeat(100_000)), None, "too deep");
    }

    proptest! {
        #[test]
        fn conversion_to_der_is_idempotent(bytes: Vec<u8>, open in any::<bool>()) {
            let start: &[u8] = if open { &[0x30, 0x80] } else { &[] };
            let end: &[u8] = if open { &[0, 0] } else { &[] };
            if let Some(once) = der(&[start, &bytes, end].concat()) {
                prop_assert_eq!(der(&once), Some(once.clone()));
            }
        }
    }
}
