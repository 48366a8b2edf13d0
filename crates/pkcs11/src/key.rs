//! Turns a public key and its certificate into the token's objects.

use sha2::{Digest, Sha256};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;
use x509_parser::public_key::PublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;

use crate::Error;
use crate::attribute::{self as cka, Object, class};

const CKK_RSA: u64 = 0;
const CKK_EC: u64 = 3;
const CKC_X_509: u64 = 0;
const CK_CERTIFICATE_CATEGORY_TOKEN_USER: u64 = 1;

const DER_INTEGER: u8 = 0x02;
const DER_OCTET_STRING: u8 = 0x04;
const DER_OBJECT_IDENTIFIER: u8 = 0x06;

/// The length of `CKA_ID`, which is usually that of a SHA-1 digest.
const ID_BYTES: usize = 20;

/// The type and size of a key.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum KeyType {
    Rsa { modulus_bytes: usize },
    P256,
    P384,
    P521,
}

impl KeyType {
    /// The size of a signature, which PKCS#11 pads to a fixed length.
    pub(crate) fn signature_bytes(self) -> usize {
        match self {
            Self::Rsa { modulus_bytes } => modulus_bytes,
            Self::P256 => 2 * 32,
            Self::P384 => 2 * 48,
            Self::P521 => 2 * 66,
        }
    }

    /// Identifies a curve by the content of its object identifier.
    fn of_curve(identifier: &[u8]) -> Result<Self, Error> {
        match identifier {
            [0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07] => Ok(Self::P256),
            [0x2b, 0x81, 0x04, 0x00, 0x22] => Ok(Self::P384),
            [0x2b, 0x81, 0x04, 0x00, 0x23] => Ok(Self::P521),
            _ => Err(Error::UnsupportedKey),
        }
    }
}

/// The certificate of a key.
pub struct Certificate {
    der: Vec<u8>,
    subject: Vec<u8>,
    issuer: Vec<u8>,
    serial_number: Vec<u8>,
    public_key_info: Vec<u8>,
}

impl Certificate {
    /// Parses an X.509 certificate.
    ///
    /// # Errors
    /// If `der` is not exactly one certificate.
    pub fn from_der(der: &[u8]) -> Result<Self, Error> {
        let Ok(([], parsed)) = X509Certificate::from_der(der) else {
            return Err(Error::InvalidCertificate);
        };
        Ok(Self {
            der: der.to_vec(),
            subject: parsed.subject().as_raw().to_vec(),
            issuer: parsed.issuer().as_raw().to_vec(),
            serial_number: der_element(DER_INTEGER, parsed.raw_serial()),
            public_key_info: parsed.public_key().raw.to_vec(),
        })
    }
}

/// A key whose public half is known.
pub(crate) struct Key {
    pub(crate) kind: KeyType,
    /// The private key, the public key and, if there is one, the certificate.
    pub(crate) objects: Vec<Object>,
}

impl Key {
    /// Creates the objects of the key with this SubjectPublicKeyInfo.
    pub(crate) fn new(label: &str, info: &[u8], certificate: Option<&Certificate>) -> Result<Self, Error> {
        if certificate.is_some_and(|certificate| certificate.public_key_info != info) {
            return Err(Error::ForeignCertificate);
        }

        // After a fork, a program finds its key again by this id, in another process of the token. If the
        // alias has changed meanwhile, it must find nothing rather than a key that does not fit its
        // certificate.
        let id = Sha256::new().chain_update(info).chain_update(label).finalize();
        let common = Object::default()
            .bytes(cka::LABEL, label.as_bytes())
            .bytes(cka::ID, &id[..ID_BYTES])
            .bytes(
                cka::SUBJECT,
                certificate.map_or(&[], |certificate| &certificate.subject),
            )
            .bytes(cka::PUBLIC_KEY_INFO, info)
            .flags(&[cka::TOKEN], true)
            .flags(&[cka::PRIVATE, cka::MODIFIABLE, cka::COPYABLE], false);

        let (kind, private, public) =
            key_pair(info, common.clone().flags(&[cka::DERIVE, cka::LOCAL], false))?;
        let mut objects = vec![private_key(private), public_key(public)];
        objects.extend(certificate.map(|certificate| certificate_object(common, certificate)));
        Ok(Self { kind, objects })
    }
}

/// Adds the attributes that depend on the key's type. Returns that type, the private key and the public key.
fn key_pair(info: &[u8], common: Object) -> Result<(KeyType, Object, Object), Error> {
    let (_, info) = SubjectPublicKeyInfo::from_der(info).map_err(|_| Error::UnsupportedKey)?;
    match info.parsed() {
        Ok(PublicKey::RSA(rsa)) => {
            let modulus = without_leading_zeros(rsa.modulus);
            let modulus_bytes = modulus.len();
            let private = common
                .number(cka::KEY_TYPE, CKK_RSA)
                .bytes(cka::MODULUS, modulus)
                .bytes(cka::PUBLIC_EXPONENT, without_leading_zeros(rsa.exponent));
            let public = private
                .clone()
                .number(cka::MODULUS_BITS, 8 * modulus_bytes as u64);
            Ok((KeyType::Rsa { modulus_bytes }, private, public))
        }
        Ok(PublicKey::EC(point)) => {
            let curve = info
                .algorithm
                .parameters
                .as_ref()
                .ok_or(Error::UnsupportedKey)?
                .data;
            let private = common
                .number(cka::KEY_TYPE, CKK_EC)
                .bytes(cka::EC_PARAMS, &der_element(DER_OBJECT_IDENTIFIER, curve));
            let public = private
                .clone()
                .bytes(cka::EC_POINT, &der_element(DER_OCTET_STRING, point.data()));
            Ok((KeyType::of_curve(curve)?, private, public))
        }
        _ => Err(Error::UnsupportedKey),
    }
}

fn private_key(key: Object) -> Object {
    key.number(cka::CLASS, class::PRIVATE_KEY)
        .flags(&[cka::SIGN, cka::SENSITIVE], true)
        .flags(&[cka::DECRYPT, cka::UNWRAP, cka::SIGN_RECOVER], false)
        .flags(&[cka::EXTRACTABLE, cka::ALWAYS_AUTHENTICATE], false)
        // The material may have been imported, so the token claims nothing about its past.
        .flags(&[cka::NEVER_EXTRACTABLE, cka::ALWAYS_SENSITIVE], false)
}

fn public_key(key: Object) -> Object {
    key.number(cka::CLASS, class::PUBLIC_KEY)
        .flags(&[cka::VERIFY], true)
        .flags(
            &[cka::ENCRYPT, cka::WRAP, cka::VERIFY_RECOVER, cka::TRUSTED],
            false,
        )
}

fn certificate_object(common: Object, certificate: &Certificate) -> Object {
    common
        .number(cka::CLASS, class::CERTIFICATE)
        .number(cka::CERTIFICATE_TYPE, CKC_X_509)
        .number(cka::CERTIFICATE_CATEGORY, CK_CERTIFICATE_CATEGORY_TOKEN_USER)
        .bytes(cka::VALUE, &certificate.der)
        .bytes(cka::ISSUER, &certificate.issuer)
        .bytes(cka::SERIAL_NUMBER, &certificate.serial_number)
        .flags(&[cka::TRUSTED], false)
}

/// Returns the significant bytes of a big-endian number.
pub(crate) fn without_leading_zeros(number: &[u8]) -> &[u8] {
    let zeros = number.iter().take_while(|byte| **byte == 0).count();
    &number[zeros..]
}

fn der_element(tag: u8, content: &[u8]) -> Vec<u8> {
    if content.len() < 0x80 {
        return [&[tag, content.len() as u8], content].concat();
    }
    let length = content.len().to_be_bytes();
    let length = without_leading_zeros(&length);
    [&[tag, 0x80 | length.len() as u8], length, content].concat()
}
