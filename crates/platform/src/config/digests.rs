//! Describes a running node's files, so that `kmsctl` can compare them with the topology.

use super::Config;
use crate::tls;
use kms_proto::admin::v1::NodeConfiguration;
use kms_text::stamp::{Stamp, awaiting_restart};
use std::path::Path;
use x509_parser::oid_registry::OID_PKCS1_RSAENCRYPTION;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

impl Config {
    /// Reads the files again. Returns `None` if the settings did not come from a file.
    pub(crate) fn describe_files(&self) -> Option<NodeConfiguration> {
        if !self.can_be_read_again() {
            return None;
        }

        // Without a stamp, the digests can still be compared with each other.
        let installed = Stamp::read(self.path.parent()?);
        let revision = installed.as_ref().map(|stamp| stamp.revision);
        let stamp = installed.or_else(|| Stamp::generate().ok())?;
        let mut report = NodeConfiguration {
            revision,
            loaded: stamp.digests(&self.sections),
            ..NodeConfiguration::default()
        };

        if let Ok(new) = Self::load(&self.path) {
            report.on_disk = stamp.digests(&new.sections);
            if let Some(path) = new.http.as_ref().and_then(|http| http.certificate.as_ref()) {
                report.http_names = inspect(path, dns_names).unwrap_or_default();
            }
            if let Some(kmip) = &new.kmip {
                report.kmip_rsa = inspect(&kmip.certificate, has_rsa_key).unwrap_or_default();
            }
        }

        if !awaiting_restart(&report.loaded, &report.on_disk).is_empty() {
            report.problem = self.restart_problems().into_iter().next();
        }
        Some(report)
    }
}

/// Reads a property of the first certificate in a file. The restart check reports an unreadable file.
fn inspect<T>(path: &Path, property: fn(&X509Certificate<'_>) -> T) -> Option<T> {
    let chain = tls::certificates(path).ok()?;
    let (_, certificate) = X509Certificate::from_der(chain.first()?.as_ref()).ok()?;
    Some(property(&certificate))
}

fn dns_names(certificate: &X509Certificate<'_>) -> Vec<String> {
    let extension = certificate.subject_alternative_name().ok().flatten();
    let mut names = Vec::new();
    for name in extension.iter().flat_map(|found| &found.value.general_names) {
        if let GeneralName::DNSName(name) = name {
            names.push(name.to_ascii_lowercase());
        }
    }
    names
}

fn has_rsa_key(certificate: &X509Certificate<'_>) -> bool {
    certificate.public_key().algorithm.algorithm == OID_PKCS1_RSAENCRYPTION
}
