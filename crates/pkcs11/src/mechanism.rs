//! Translates PKCS#11's mechanisms into the digests and algorithms of Concord's Sign, and its signatures
//! back.

use sha2::digest::DynDigest;
use sha2::{Sha256, Sha384, Sha512};
use x509_parser::prelude::FromDer;
use x509_parser::signature_value::EcdsaSigValue;

use crate::Error;
use crate::key::{KeyType, without_leading_zeros};
use crate::wire::Reader;

/// The shortest digest that ECDSA signs, which is that of SHA-224. This refuses SHA-1, as RSA does.
const ECDSA_DIGEST_BYTES_MIN: usize = 28;

/// The longest input of a mechanism that does not hash. It is far above every digest.
const UNHASHED_BYTES_MAX: usize = 1_024;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Scheme {
    Pkcs1,
    Pss,
    Ecdsa,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

/// Each mechanism's number, its scheme, and the hash that the token applies to the program's data.
const MECHANISMS: [(u64, Scheme, Option<Hash>); 12] = [
    (0x0001, Scheme::Pkcs1, None),
    (0x0040, Scheme::Pkcs1, Some(Hash::Sha256)),
    (0x0041, Scheme::Pkcs1, Some(Hash::Sha384)),
    (0x0042, Scheme::Pkcs1, Some(Hash::Sha512)),
    (0x000d, Scheme::Pss, None),
    (0x0043, Scheme::Pss, Some(Hash::Sha256)),
    (0x0044, Scheme::Pss, Some(Hash::Sha384)),
    (0x0045, Scheme::Pss, Some(Hash::Sha512)),
    (0x1041, Scheme::Ecdsa, None),
    (0x1044, Scheme::Ecdsa, Some(Hash::Sha256)),
    (0x1045, Scheme::Ecdsa, Some(Hash::Sha384)),
    (0x1046, Scheme::Ecdsa, Some(Hash::Sha512)),
];

/// The numbers of all mechanisms.
pub(crate) fn numbers() -> Vec<u64> {
    MECHANISMS.iter().map(|(number, ..)| *number).collect()
}

pub(crate) fn scheme_of(mechanism: u64) -> Option<Scheme> {
    look_up(mechanism).map(|(scheme, _)| scheme)
}

fn look_up(mechanism: u64) -> Option<(Scheme, Option<Hash>)> {
    let (_, scheme, hash) = MECHANISMS.iter().find(|(number, ..)| *number == mechanism)?;
    Some((*scheme, *hash))
}

impl Hash {
    const ALL: [Self; 3] = [Self::Sha256, Self::Sha384, Self::Sha512];

    fn bytes(self) -> usize {
        match self {
            Self::Sha256 => 32,
            Self::Sha384 => 48,
            Self::Sha512 => 64,
        }
    }

    fn start(self) -> Box<dyn DynDigest> {
        match self {
            Self::Sha256 => Box::new(Sha256::default()),
            Self::Sha384 => Box::new(Sha384::default()),
            Self::Sha512 => Box::new(Sha512::default()),
        }
    }

    /// The only `CK_RSA_PKCS_PSS_PARAMS` with which Concord signs: the hash, its MGF1, and the length of the
    /// salt.
    fn pss_parameters(self) -> [u64; 3] {
        match self {
            Self::Sha256 => [0x250, 2, 32],
            Self::Sha384 => [0x260, 3, 48],
            Self::Sha512 => [0x270, 4, 64],
        }
    }

    /// The bytes that precede the digest in a DigestInfo (RFC 8017, section 9.2).
    fn digest_info_prefix(self) -> &'static [u8] {
        match self {
            Self::Sha256 => b"\x30\x31\x30\x0d\x06\x09\x60\x86\x48\x01\x65\x03\x04\x02\x01\x05\x00\x04\x20",
            Self::Sha384 => b"\x30\x41\x30\x0d\x06\x09\x60\x86\x48\x01\x65\x03\x04\x02\x02\x05\x00\x04\x30",
            Self::Sha512 => b"\x30\x51\x30\x0d\x06\x09\x60\x86\x48\x01\x65\x03\x04\x02\x03\x05\x00\x04\x40",
        }
    }
}

/// The data that a program has passed so far.
enum Input {
    Hashed(Box<dyn DynDigest>),
    Unhashed(Vec<u8>),
}

/// A signature that a program has begun.
pub(crate) struct Signer {
    scheme: Scheme,
    /// The hash in the name of Concord's algorithm. `None` if the data will be a DigestInfo, which names it.
    hash: Option<Hash>,
    input: Input,
}

impl Signer {
    pub(crate) fn new(mechanism: u32, parameters: &[u8], key: KeyType) -> Result<Self, Error> {
        let (scheme, own_hash) = look_up(mechanism.into()).ok_or(Error::UnsupportedMechanism(mechanism))?;

        let hash = match (scheme, key) {
            (Scheme::Pkcs1, KeyType::Rsa { .. }) => own_hash,
            (Scheme::Pss, KeyType::Rsa { .. }) => Some(pss_hash(parameters, own_hash)?),
            // Concord has one algorithm for each curve, whichever hash has produced the digest.
            (Scheme::Ecdsa, KeyType::P256) => Some(Hash::Sha256),
            (Scheme::Ecdsa, KeyType::P384) => Some(Hash::Sha384),
            (Scheme::Ecdsa, KeyType::P521) => Some(Hash::Sha512),
            _ => return Err(Error::WrongKeyType),
        };
        let input = own_hash.map_or(Input::Unhashed(Vec::new()), |hash| Input::Hashed(hash.start()));
        Ok(Self { scheme, hash, input })
    }

    pub(crate) fn update(&mut self, data: &[u8]) -> Result<(), Error> {
        match &mut self.input {
            Input::Hashed(hasher) => hasher.update(data),
            Input::Unhashed(earlier) if earlier.len() + data.len() > UNHASHED_BYTES_MAX => {
                return Err(Error::DigestLength(earlier.len() + data.len()));
            }
            Input::Unhashed(earlier) => earlier.extend_from_slice(data),
        }
        Ok(())
    }

    /// Returns the signing algorithm and the digest for Concord's Sign.
    pub(crate) fn finish(self) -> Result<(String, Vec<u8>), Error> {
        let input = match self.input {
            Input::Hashed(hasher) => hasher.finalize().into_vec(),
            Input::Unhashed(input) => input,
        };

        let (hash, digest) = match (self.scheme, self.hash) {
            (_, None) => split_digest_info(&input)?,
            (Scheme::Ecdsa, Some(hash)) => (hash, fit_to_curve(&input, hash)?),
            (_, Some(hash)) if input.len() == hash.bytes() => (hash, input),
            _ => return Err(Error::DigestLength(input.len())),
        };
        let scheme = match self.scheme {
            Scheme::Pkcs1 => "RSASSA_PKCS1_V1_5",
            Scheme::Pss => "RSASSA_PSS",
            Scheme::Ecdsa => "ECDSA",
        };
        Ok((format!("{scheme}_SHA_{}", 8 * hash.bytes()), digest))
    }
}

/// Returns the hash that the parameters of PSS name. It must be the mechanism's own, if that has one.
fn pss_hash(parameters: &[u8], own_hash: Option<Hash>) -> Result<Hash, Error> {
    // From p11-kit 0.26, a first byte says that parameters follow.
    let mut input = match parameters {
        [1, rest @ ..] if rest.len() == 24 => Reader(rest),
        _ if parameters.len() == 24 => Reader(parameters),
        _ => return Err(Error::UnsupportedPss),
    };
    let parameters = [input.ulong()?, input.ulong()?, input.ulong()?];

    Hash::ALL
        .into_iter()
        .find(|hash| hash.pss_parameters() == parameters && own_hash.is_none_or(|own| own == *hash))
        .ok_or(Error::UnsupportedPss)
}

fn split_digest_info(info: &[u8]) -> Result<(Hash, Vec<u8>), Error> {
    for hash in Hash::ALL {
        if let Some(digest) = info.strip_prefix(hash.digest_info_prefix())
            && digest.len() == hash.bytes()
        {
            return Ok((hash, digest.to_vec()));
        }
    }
    Err(Error::UnsupportedDigestInfo)
}

/// Gives a digest the length of `hash`, which Concord requires for the curve, without changing the signature.
///
/// ECDSA reads a digest as a number, of which it keeps as many leading bits as the curve has. Zeros on the
/// left do not change that number. P-521 would keep more bits than fit in a SHA-512 digest, so it cannot take
/// a longer one.
fn fit_to_curve(digest: &[u8], hash: Hash) -> Result<Vec<u8>, Error> {
    let would_lose_bits = hash == Hash::Sha512 && digest.len() > hash.bytes();
    if digest.len() < ECDSA_DIGEST_BYTES_MIN || would_lose_bits {
        return Err(Error::DigestLength(digest.len()));
    }
    let kept = &digest[..digest.len().min(hash.bytes())];
    Ok([&vec![0; hash.bytes() - kept.len()], kept].concat())
}

/// Converts a signature of Concord to PKCS#11's form, in which ECDSA's two numbers have a fixed length.
pub(crate) fn convert_signature(signature: &[u8], key: KeyType) -> Result<Vec<u8>, Error> {
    if let KeyType::Rsa { modulus_bytes } = key {
        return pad_number(signature, modulus_bytes);
    }
    let (_, numbers) = EcdsaSigValue::from_der(signature).map_err(|_| Error::MalformedSignature)?;
    let half = key.signature_bytes() / 2;
    Ok([
        pad_number(numbers.r.as_ref(), half)?,
        pad_number(numbers.s.as_ref(), half)?,
    ]
    .concat())
}

fn pad_number(number: &[u8], bytes: usize) -> Result<Vec<u8>, Error> {
    let number = without_leading_zeros(number);
    let zeros = bytes.checked_sub(number.len()).ok_or(Error::MalformedSignature)?;
    Ok([&vec![0; zeros], number].concat())
}

#[cfg(test)]
mod tests {
    use sha2::Digest;

    use super::*;
    use crate::wire::Writer;

    const RSA: KeyType = KeyType::Rsa { modulus_bytes: 256 };

    fn sign(
        mechanism: u32,
        parameters: &[u8],
        key: KeyType,
        data: &[u8],
    ) -> Result<(String, Vec<u8>), Error> {
        let mut signer = Signer::new(mechanism, parameters, key)?;
        data.chunks(7).try_for_each(|part| signer.update(part))?;
        signer.finish()
    }

    #[test]
    fn digest_info_selects_the_algorithm_and_loses_its_prefix() {
        let info = [Hash::Sha384.digest_info_prefix(), &[5; 48]].concat();
        let expected = ("RSASSA_PKCS1_V1_5_SHA_384".to_owned(), vec![5; 48]);
        assert_eq!(sign(0x1, &[], RSA, &info), Ok(expected));

        let sha_1 = [
            &b"\x30\x21\x30\x09\x06\x05\x2b\x0e\x03\x02\x1a\x05\x00\x04\x14"[..],
            &[5; 20],
        ]
        .concat();
        for data in [&sha_1, &info[..66], &[&info[..], &[0]].concat(), &[5; 32]] {
            assert_eq!(sign(0x1, &[], RSA, data), Err(Error::UnsupportedDigestInfo));
        }
    }

    #[test]
    fn pss_accepts_both_dialects_and_only_concords_parameters() {
        let parameters = |values: [u64; 3]| Writer::default().ulongs(&values).0;
        let usual = parameters([0x250, 2, 32]);
        let expected = (
            "RSASSA_PSS_SHA_256".to_owned(),
            Sha256::digest(b"a message").to_vec(),
        );
        for dialect in [usual.clone(), [&[1], &usual[..]].concat()] {
            assert_eq!(sign(0x43, &dialect, RSA, b"a message"), Ok(expected.clone()));
        }

        for (mechanism, refused) in [
            (0xd, parameters([0x250, 2, 222])),
            (0xd, parameters([0x250, 1, 32])),
            (0xd, parameters([0x220, 1, 20])),
            (0xd, vec![0]),
            (0x44, usual.clone()),
        ] {
            assert_eq!(
                sign(mechanism, &refused, RSA, &[5; 32]),
                Err(Error::UnsupportedPss)
            );
        }
        assert_eq!(sign(0xd, &usual, RSA, &[5; 48]), Err(Error::DigestLength(48)));
    }

    #[test]
    fn ecdsa_digest_is_padded_or_truncated_to_the_curve() {
        let digest: Vec<u8> = (1..=65).collect();
        let fitted = |key, bytes: usize| sign(0x1041, &[], key, &digest[..bytes]).map(|(_, digest)| digest);

        assert_eq!(fitted(KeyType::P256, 64).unwrap(), digest[..32]);
        assert_eq!(
            fitted(KeyType::P384, 32).unwrap(),
            [&[0; 16], &digest[..32]].concat()
        );
        assert_eq!(fitted(KeyType::P521, 64).unwrap(), digest[..64]);
        assert_eq!(fitted(KeyType::P521, 65), Err(Error::DigestLength(65)));
        assert_eq!(fitted(KeyType::P256, 20), Err(Error::DigestLength(20)));
        assert_eq!(fitted(RSA, 32), Err(Error::WrongKeyType));
    }

    #[test]
    fn both_halves_of_a_signature_are_padded() {
        let signature = [0x30, 7, 2, 1, 0x11, 2, 2, 0, 0x99];
        let expected = [&[0; 65][..], &[0x11], &[0; 65], &[0x99]].concat();
        assert_eq!(convert_signature(&signature, KeyType::P521), Ok(expected));

        let too_long = [&[0x30, 38, 2, 1, 1, 2, 33][..], &[1; 33]].concat();
        for malformed in [&signature[..8], &too_long] {
            assert_eq!(
                convert_signature(malformed, KeyType::P256),
                Err(Error::MalformedSignature)
            );
        }
    }
}
