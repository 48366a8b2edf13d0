//! A client's connection to a KMIP server.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kms_kmip::ttlv::{HEADER_BYTES, Item, parse_header};
use kms_kmip::{Reason, Version, requests, responses, tag};
use rustls::client::WantsClientCert;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ConfigBuilder};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use zeroize::Zeroizing;

use crate::failure::{Failure, usage};

/// It fits the identifiers of several hundred thousand objects.
const RESPONSE_BYTES_MAX: usize = 32 << 20;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// The pauses before a request is repeated after a broken connection or a General Failure, such as a rate limit.
const RETRY_PAUSES: [Duration; 3] = [Duration::ZERO, Duration::from_millis(250), Duration::from_secs(1)];

/// The failure of a request.
#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    /// The server gave no response, so other requests would fail too.
    #[error("no response from {0}: {1}")]
    Connection(String, io::Error),
    /// The server refused the request, or its response is unusable.
    #[error(transparent)]
    Refused(#[from] kms_kmip::Failure),
}

/// Connects on first use, and again after a failure.
pub(super) struct Connection {
    address: String,
    name: ServerName<'static>,
    tls: TlsConnector,
    stream: Option<TlsStream<TcpStream>>,
    pub(super) version: Version,
    /// The Authentication field of each request.
    pub(super) authentication: Option<Item>,
}

impl Connection {
    pub(super) fn new(
        address: &str,
        trust: ConfigBuilder<ClientConfig, WantsClientCert>,
        certificate: &Path,
        key: &Path,
    ) -> Result<Self, Failure> {
        let name = address
            .rsplit_once(':')
            .filter(|(_, port)| port.parse::<u16>().is_ok())
            .and_then(|(host, _)| ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).ok())
            .ok_or_else(|| {
                usage(format!(
                    "{address:?} is not HOST:PORT, such as kms.example.com:5696"
                ))
            })?;
        let private = any_supported_type(&read_pem::<PrivateKeyDer<'_>>(key, "private key")?[0])
            .map_err(|error| usage(format!("{}: {error}", key.display())))?;
        let identity = CertifiedKey::new(
            read_pem::<CertificateDer<'_>>(certificate, "certificate")?,
            private,
        );
        // Other errors only mean that rustls cannot parse an old certificate, which the server may still accept.
        if matches!(identity.keys_match(), Err(rustls::Error::InconsistentKeys(_))) {
            return Err(usage(format!(
                "{} is not the key of {}",
                key.display(),
                certificate.display()
            )));
        }
        Ok(Self {
            address: address.to_owned(),
            name,
            tls: Arc::new(trust.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))).into(),
            stream: None,
            version: Version(4),
            authentication: None,
        })
    }

    /// Sends a Batch Item that is safe to repeat, and returns its Response Payload.
    pub(super) async fn call(&mut self, item: Item) -> Result<Item, CallError> {
        let message = requests::message(self.version, self.authentication.as_slice(), &[item]).encode();
        for pause in RETRY_PAUSES {
            match self.attempt(&message).await {
                Err(CallError::Connection(_, error)) if error.kind() != io::ErrorKind::TimedOut => {}
                Err(CallError::Refused(failure)) if failure.reason == Reason::GeneralFailure => {}
                result => return result,
            }
            tokio::time::sleep(pause).await;
        }
        self.attempt(&message).await
    }

    async fn attempt(&mut self, message: &[u8]) -> Result<Item, CallError> {
        let response = (tokio::time::timeout(RESPONSE_TIMEOUT, self.exchange(message)).await)
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
            .map_err(|error| CallError::Connection(self.address.clone(), error))?;
        let payload = Item::decode(&response).and_then(|message| responses::payload(&message));
        Ok(payload.map_err(|failure| {
            failure.reason.because(format!(
                "{} returned {}: {}",
                self.address,
                failure.reason.name(),
                kms_text::printable(&failure.message, 512)
            ))
        })?)
    }

    async fn exchange(&mut self, message: &[u8]) -> io::Result<Zeroizing<Vec<u8>>> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => {
                self.tls
                    .connect(self.name.clone(), TcpStream::connect(&self.address).await?)
                    .await?
            }
        };

        stream.write_all(message).await?;
        stream.flush().await?;

        let mut header = [0; HEADER_BYTES];
        stream.read_exact(&mut header).await?;
        let (tag::RESPONSE_MESSAGE, _, length @ ..=RESPONSE_BYTES_MAX) = parse_header(header) else {
            return Err(io::Error::other(
                "it does not speak KMIP, or its response exceeds 32 MiB",
            ));
        };

        let mut response = Zeroizing::new(vec![0; HEADER_BYTES + length]);
        response[..HEADER_BYTES].copy_from_slice(&header);
        stream.read_exact(&mut response[HEADER_BYTES..]).await?;

        self.stream = Some(stream);
        Ok(response)
    }
}

/// Reads the sections of one kind from a PEM file. There is at least one.
fn read_pem<T: PemObject>(path: &Path, kind: &str) -> Result<Vec<T>, Failure> {
    let pem = kms_text::read_pem(path).map_err(|error| usage(format!("{}: {error}", path.display())))?;
    let sections: Option<Vec<T>> = T::pem_slice_iter(pem.as_bytes()).map(Result::ok).collect();
    sections
        .filter(|sections| !sections.is_empty())
        .ok_or_else(|| usage(format!("{} has no valid {kind}", path.display())))
}
