//! Test fixtures: certificates and time limits.

// A panic is how a test fails.
#![allow(clippy::unwrap_used)]

use crate::config::Listener;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyIdMethod, KeyPair, RevokedCertParams, SanType, SerialNumber,
};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use x509_parser::prelude::{FromDer, X509Certificate};

/// The time limit for anything that is expected to happen. Only a failing test reaches it.
pub const LONG_WAIT: Duration = Duration::from_secs(60);

/// A value for a timeout of the server that must not expire during a test.
pub const HOUR_MS: u64 = 3_600_000;

/// An in-memory certificate authority.
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
}

/// A PEM certificate chain and its key.
pub struct Issued {
    /// The certificate in PEM.
    pub certificate: String,
    /// The private key in PEM.
    pub key: String,
    /// The certificate in DER.
    pub der: rustls_pki_types::CertificateDer<'static>,
}

impl Authority {
    /// Creates a CA with this organization in its subject.
    pub fn new(organization: &str) -> Self {
        let mut params = CertificateParams::default();
        params
            .distinguished_name
            .push(DnType::OrganizationName, organization);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        Self { issuer }
    }

    /// The CA certificate in PEM.
    pub fn pem(&self) -> String {
        self.issuer.pem()
    }

    /// The CA certificate in DER.
    pub fn der(&self) -> rustls_pki_types::CertificateDer<'static> {
        self.issuer.der().clone()
    }

    /// Issues a certificate with one DNS name and these URIs.
    pub fn issue(&self, dns: &str, uris: &[&str]) -> Issued {
        self.issue_with(dns, uris, |_| ())
    }

    /// Issues a certificate that expires in `seconds`. A negative value gives an expired certificate.
    pub fn issue_until(&self, dns: &str, uris: &[&str], seconds: i64) -> Issued {
        self.issue_with(dns, uris, |params| {
            params.not_after = seconds_from_now(seconds).into()
        })
    }

    /// Issues a CRL for these certificates, whose next update is due in `until_seconds`.
    pub fn revoke(&self, revoked: &[&Issued], until_seconds: i64) -> String {
        let revoked = revoked.iter().map(|issued| {
            let (_, certificate) = X509Certificate::from_der(&issued.der).unwrap();
            RevokedCertParams {
                serial_number: SerialNumber::from_slice(certificate.raw_serial()),
                revocation_time: seconds_from_now(-60).into(),
                reason_code: None,
                invalidity_date: None,
            }
        });
        let list = CertificateRevocationListParams {
            this_update: seconds_from_now(until_seconds.min(0) - 60).into(),
            next_update: seconds_from_now(until_seconds).into(),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(&self.issuer).unwrap().pem().unwrap()
    }

    fn issue_with(&self, dns: &str, uris: &[&str], change: impl FnOnce(&mut CertificateParams)) -> Issued {
        let mut params = CertificateParams::new(vec![dns.to_owned()]).unwrap();
        change(&mut params);
        for uri in uris {
            params
                .subject_alt_names
                .push(SanType::URI((*uri).try_into().unwrap()));
        }
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        Issued {
            certificate: certificate.pem(),
            key: key.serialize_pem(),
            der: certificate.der().clone(),
        }
    }
}

fn seconds_from_now(seconds: i64) -> SystemTime {
    let now = SystemTime::now();
    let apart = Duration::from_secs(seconds.unsigned_abs());
    if seconds < 0 { now - apart } else { now + apart }
}

/// Writes a listener's certificate, key and CA files into `folder`.
pub fn listener_files(folder: &Path, name: &str, issued: &Issued, ca_pem: &str) -> Listener {
    let listener = Listener {
        listen: ([127, 0, 0, 1], 0).into(),
        certificate: folder.join(format!("{name}.pem")),
        key: folder.join(format!("{name}.key")),
        ca: folder.join(format!("{name}-ca.pem")),
        crl: None,
    };
    std::fs::write(&listener.certificate, &issued.certificate).unwrap();
    write_key(&listener.key, &issued.key);
    std::fs::write(&listener.ca, ca_pem).unwrap();
    listener
}

/// Writes a private key with mode 0600, as the node requires.
pub fn write_key(path: &PathBuf, pem: &str) {
    std::fs::write(path, pem).unwrap();
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600)).unwrap();
}
