//! Admits KMIP devices by the fingerprints of their certificates, beside the clients of the listener's CAs.

use crate::identity::{self, KmipClient};
use kms_client::Fingerprint;
use kms_raft::View;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerifier};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use rustls_pki_types::{CertificateDer, UnixTime};
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;

/// The enrolled devices. There are none until the node has its state.
#[derive(Clone, Default)]
pub struct Devices(pub(super) Arc<OnceLock<watch::Receiver<Arc<View>>>>);

impl std::fmt::Debug for Devices {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Devices")
    }
}

impl Devices {
    /// A certificate that names a client of this cluster is never a device's, so enrolment cannot undo its revocation.
    pub(super) fn find(&self, certificate: &CertificateDer<'_>) -> Option<KmipClient> {
        let state = Arc::clone(&self.0.get()?.borrow().state);
        let device = KmipClient::enrolled(&state, Fingerprint::of(certificate))?;
        identity::kmip_client(&state.region()?.cluster, std::slice::from_ref(certificate))
            .is_err()
            .then_some(device)
    }

    fn is_empty(&self) -> bool {
        self.0
            .get()
            .is_none_or(|views| views.borrow().state.kmip_devices_from([0; 32]).next().is_none())
    }
}

/// Accepts an enrolled certificate, or one that `chains` accepts.
#[derive(Debug)]
pub(super) struct DeviceVerifier {
    pub(super) chains: Arc<dyn ClientCertVerifier>,
    pub(super) devices: Devices,
}

impl ClientCertVerifier for DeviceVerifier {
    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.devices.find(certificate).is_some() {
            return Ok(ClientCertVerified::assertion());
        }
        self.chains.verify_client_cert(certificate, intermediates, now).inspect_err(|_| {
            tracing::info!(fingerprint = %Fingerprint::of(certificate), "a KMIP certificate is neither trusted nor enrolled");
        })
    }

    /// Java and Go send no certificate unless its issuer is listed, or the list is empty.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        if self.devices.is_empty() {
            self.chains.root_hint_subjects()
        } else {
            &[]
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Fingerprint::of(certificate).verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Fingerprint::of(certificate).verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}
