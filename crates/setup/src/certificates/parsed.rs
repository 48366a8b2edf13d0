//! Parses certificates and certificate signing requests (CSRs).

use anyhow::{Context, ensure};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{PublicKeyData, SignatureAlgorithm};
use rustls_pki_types::CertificateSigningRequestDer;
use rustls_pki_types::pem::PemObject;
use std::net::IpAddr;
use std::path::Path;
use std::time::{Duration, SystemTime};
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};
use x509_parser::x509::SubjectPublicKeyInfo;

/// A certificate whose signature has not been verified.
#[derive(Debug, Clone)]
pub struct Certificate {
    /// The encoded certificate.
    pub der: Vec<u8>,
    /// The start of its validity, in seconds since the Unix epoch.
    pub starts_at_s: i64,
    /// The end of its validity, in seconds since the Unix epoch.
    pub expires_at_s: i64,
    /// Its identity. It is empty unless there is exactly one URI.
    pub uri: String,
    /// Its DNS names and IP addresses.
    pub names: Vec<String>,
    /// Big-endian, without leading zeros.
    pub(crate) serial: Vec<u8>,
    pub(crate) key: PublicKey,
}

impl Certificate {
    /// Reads the first certificate of a PEM file.
    ///
    /// # Errors
    /// If the file is unreadable or malformed. The error includes the path.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        super::read_certificate(path)
            .and_then(|der| Self::parse(&der))
            .with_context(|| format!("cannot read a certificate from {}", path.display()))
    }

    /// Parses a certificate in DER.
    ///
    /// # Errors
    /// If it is malformed.
    pub fn parse(der: &[u8]) -> anyhow::Result<Self> {
        let (_, parsed) = X509Certificate::from_der(der)?;
        let mut names = Vec::new();
        let mut uris = Vec::new();
        let extension = parsed.subject_alternative_name()?;
        for name in extension.iter().flat_map(|found| &found.value.general_names) {
            match name {
                GeneralName::DNSName(name) => names.push((*name).to_owned()),
                GeneralName::IPAddress(bytes) => names.push(ip_address(bytes)?.to_string()),
                GeneralName::URI(uri) => uris.push((*uri).to_owned()),
                _ => {}
            }
        }
        Ok(Self {
            der: der.to_vec(),
            starts_at_s: parsed.validity().not_before.timestamp(),
            expires_at_s: parsed.validity().not_after.timestamp(),
            uri: if uris.len() == 1 {
                uris.remove(0)
            } else {
                String::new()
            },
            names,
            serial: without_leading_zeros(parsed.raw_serial()),
            key: PublicKey::new(parsed.public_key()),
        })
    }

    /// The time until it expires.
    pub(crate) fn time_left(&self) -> Duration {
        let end = SystemTime::UNIX_EPOCH + Duration::from_secs(self.expires_at_s.max(0).unsigned_abs());
        end.duration_since(SystemTime::now()).unwrap_or_default()
    }

    /// Whether its validity has not begun, so that the issuer's clock was ahead of this one.
    pub(crate) fn is_premature(&self) -> bool {
        SystemTime::UNIX_EPOCH + Duration::from_secs(self.starts_at_s.max(0).unsigned_abs())
            > SystemTime::now()
    }

    /// Whether it is preferable to `other`: valid now while the other is not yet, or else valid for longer.
    pub(crate) fn supersedes(&self, other: &Self) -> bool {
        (!self.is_premature(), self.expires_at_s) > (!other.is_premature(), other.expires_at_s)
    }

    pub(crate) fn pem(&self) -> String {
        let lines: Vec<String> = self.der.chunks(48).map(|line| STANDARD.encode(line)).collect();
        format!(
            "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
            lines.join("\n")
        )
    }

    pub(super) fn is_signed_by(&self, key: &[u8]) -> bool {
        X509Certificate::from_der(&self.der).is_ok_and(|(_, parsed)| {
            verifies(key, parsed.tbs_certificate.as_ref(), &parsed.signature_value.data)
        })
    }
}

fn ip_address(bytes: &[u8]) -> anyhow::Result<IpAddr> {
    Ok(match <[u8; 4]>::try_from(bytes) {
        Ok(octets) => octets.into(),
        Err(_) => <[u8; 16]>::try_from(bytes)?.into(),
    })
}

pub(super) fn without_leading_zeros(number: &[u8]) -> Vec<u8> {
    number.iter().copied().skip_while(|byte| *byte == 0).collect()
}

/// The public key of a certificate or a CSR.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PublicKey {
    /// The encoded SubjectPublicKeyInfo.
    info: Vec<u8>,
    bits: Vec<u8>,
}

impl PublicKey {
    fn new(info: &SubjectPublicKeyInfo<'_>) -> Self {
        Self {
            info: info.raw.to_vec(),
            bits: info.subject_public_key.data.to_vec(),
        }
    }

    pub(crate) fn of(pair: &rcgen::KeyPair) -> Self {
        Self {
            info: pair.subject_public_key_info(),
            bits: pair.der_bytes().to_vec(),
        }
    }

    /// Returns the key of a CSR, if that key has signed it. The requested names and extensions are ignored.
    pub(crate) fn from_request(pem: &str) -> anyhow::Result<Self> {
        // Java's keytool and Windows use the older label, which RFC 7468 allows parsers to accept.
        let pem = pem.replace(" NEW CERTIFICATE REQUEST-----", " CERTIFICATE REQUEST-----");
        let der = CertificateSigningRequestDer::from_pem_slice(pem.as_bytes())
            .context("it has no CERTIFICATE REQUEST section")?;
        let (_, request) = X509CertificationRequest::from_der(&der)?;
        let weak_hash = match request.signature_algorithm.algorithm.to_id_string().as_str() {
            // With RSA under both its identifiers, with ECDSA and with DSA.
            "1.2.840.113549.1.1.5" | "1.3.14.3.2.29" | "1.2.840.10045.4.1" | "1.2.840.10040.4.3" => {
                Some("SHA-1")
            }
            "1.2.840.113549.1.1.14" | "1.2.840.10045.4.3.1" => Some("SHA-224"),
            "1.2.840.113549.1.1.4" => Some("MD5"),
            _ => None,
        };
        if let Some(hash) = weak_hash {
            anyhow::bail!("it is signed with {hash}. Create the request again with SHA-256");
        }
        let info = &request.certification_request_info;
        let key = Self::new(&info.subject_pki);
        ensure!(
            verifies(&key.bits, info.raw, &request.signature_value.data),
            "it has no valid signature from {SUPPORTED_KEYS}"
        );
        Ok(key)
    }

    /// Returns the serial number that rcgen gives a key's first certificate. A node that finds it in a
    /// revocation list rejects every certificate for the key.
    pub(crate) fn first_serial(&self) -> Vec<u8> {
        let mut serial = digest(&SHA256, &self.bits).as_ref()[..20].to_vec();
        serial[0] &= 0x7f;
        without_leading_zeros(&serial)
    }

    pub(crate) fn is_rsa(&self) -> bool {
        self.to_subject_key()
            .is_ok_and(|key| *key.algorithm == rcgen::PKCS_RSA_SHA256)
    }

    pub(super) fn to_subject_key(&self) -> anyhow::Result<SubjectKey<'_>> {
        [
            &rcgen::PKCS_ECDSA_P256_SHA256,
            &rcgen::PKCS_ECDSA_P384_SHA384,
            &rcgen::PKCS_ED25519,
            &rcgen::PKCS_RSA_SHA256,
        ]
        .into_iter()
        .map(|algorithm| SubjectKey {
            bits: &self.bits,
            algorithm,
        })
        .find(|key| key.subject_public_key_info() == self.info)
        .with_context(|| format!("the key must be {SUPPORTED_KEYS}"))
    }
}

const SUPPORTED_KEYS: &str = "a P-256, P-384 or Ed25519 key, or an RSA key of at least 2048 bits";

/// A public key in the form that rcgen certifies.
pub(super) struct SubjectKey<'a> {
    bits: &'a [u8],
    algorithm: &'static SignatureAlgorithm,
}

impl PublicKeyData for SubjectKey<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.bits
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.algorithm
    }
}

pub(super) fn verifies(key: &[u8], message: &[u8], signed: &[u8]) -> bool {
    let algorithms: [&'static dyn VerificationAlgorithm; 8] = [
        &signature::ECDSA_P256_SHA256_ASN1,
        &signature::ECDSA_P256_SHA384_ASN1,
        &signature::ECDSA_P384_SHA256_ASN1,
        &signature::ECDSA_P384_SHA384_ASN1,
        &signature::ED25519,
        &signature::RSA_PKCS1_2048_8192_SHA256,
        &signature::RSA_PKCS1_2048_8192_SHA384,
        &signature::RSA_PKCS1_2048_8192_SHA512,
    ];
    algorithms.into_iter().any(|algorithm| {
        UnparsedPublicKey::new(algorithm, key)
            .verify(message, signed)
            .is_ok()
    })
}
