//! Trust in one certificate, by its SHA-256 fingerprint.
//!
//! The certificate then only supplies a public key. Appliances often have self-signed or expired certificates, or ones of
//! X.509 version 1, which the standard verifiers cannot even parse.

use crate::{Error, Result};
use aws_lc_rs::digest::{SHA256, digest};
use rustls::client::WantsClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::crypto::verify_tls13_signature_with_raw_key;
use rustls::{CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo, X509Certificate};

type Verified<T> = std::result::Result<T, rustls::Error>;

/// The SHA-256 of a certificate in DER.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint(pub [u8; 32]);

impl Fingerprint {
    /// Computes a certificate's fingerprint.
    pub fn of(certificate: &[u8]) -> Self {
        let mut bytes = [0; 32];
        bytes.copy_from_slice(digest(&SHA256, certificate).as_ref());
        Self(bytes)
    }

    /// Starts a TLS configuration that trusts only the server with this certificate.
    pub fn tls(self) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>> {
        let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(|error| Error::Invalid(error.to_string()))?;
        Ok(builder
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self)))
    }
}

impl FromStr for Fingerprint {
    type Err = &'static str;

    /// Accepts hexadecimal digits with colons or spaces, also after the `NAME=` that OpenSSL prints.
    fn from_str(text: &str) -> std::result::Result<Self, Self::Err> {
        let digits = text
            .rsplit('=')
            .next()
            .unwrap_or(text)
            .trim()
            .replace([':', ' '], "");
        let mut bytes = [0; 32];
        match base16ct::mixed::decode(digits, &mut bytes).map(<[u8]>::len) {
            Ok(32) => Ok(Self(bytes)),
            Ok(20) => Err("this is a SHA-1 fingerprint; use the certificate's SHA-256 fingerprint"),
            _ => Err("a SHA-256 fingerprint has 64 hexadecimal digits"),
        }
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", base16ct::HexDisplay(&self.0))
    }
}

fn public_key(certificate: &[u8]) -> Verified<SubjectPublicKeyInfo<'_>> {
    let (_, parsed) = X509Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
    Ok(parsed.tbs_certificate.subject_pki)
}

/// The signature checks are the same for a client's certificate.
impl ServerCertVerifier for Fingerprint {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Verified<ServerCertVerified> {
        match Self::of(certificate) {
            found if found == *self => Ok(ServerCertVerified::assertion()),
            found => Err(rustls::Error::General(format!(
                "the server's certificate has the fingerprint {found}"
            ))),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verified<HandshakeSignatureValid> {
        let key = public_key(certificate)?.subject_public_key.data;
        (default_provider()
            .signature_verification_algorithms
            .mapping
            .iter())
        .filter(|(scheme, _)| *scheme == signed.scheme)
        .flat_map(|(_, algorithms)| *algorithms)
        .any(|algorithm| {
            algorithm
                .verify_signature(&key, message, signed.signature())
                .is_ok()
        })
        .then(HandshakeSignatureValid::assertion)
        .ok_or_else(|| CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verified<HandshakeSignatureValid> {
        let algorithms = default_provider().signature_verification_algorithms;
        verify_tls13_signature_with_raw_key(
            message,
            &public_key(certificate)?.raw.into(),
            signed,
            &algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        default_provider()
            .signature_verification_algorithms
            .supported_schemes()
    }
}
