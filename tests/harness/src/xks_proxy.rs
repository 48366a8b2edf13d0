//! An external key store proxy on loopback that misbehaves on demand. It shares no code with `kms-xks`.
//!
//! It serves every path that ends with `/kms/xks/v1`, except below `/unknown`. Every external key exists and
//! is usable, unless its id starts with `missing`, `disabled`, `aes128` or `encrypt-only`.

mod api;
mod http;
mod signature;

use crate::certificates::{Authority, CertificateFiles, Subject};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::net::TcpSocket;
use tokio::task::{JoinHandle, JoinSet};

/// A URI path that the proxy serves.
pub const PATH: &str = "/test/kms/xks/v1";
/// The id of the credential that a new proxy accepts.
pub const ACCESS_KEY_ID: &str = "TESTPROXYACCESSKEY234567";
/// The secret of that credential.
pub const SECRET: &str = "c2VjcmV0IG9mIHRoZSB0ZXN0IHByb3h5LCAzMiBieXQ=";
/// The `errorMessage` of every error. It has control characters, which the specification forbids.
pub const ERROR_MESSAGE: &str = "private words of the proxy\n\u{1b}[2J";
/// The lifetime of the proxy's certificate.
pub const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(30 * 86_400);

/// How the proxy treats requests that have a valid path and signature.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Fault {
    /// It follows the specification.
    #[default]
    None,
    /// It follows the specification, with 16-byte IVs and no ciphertext metadata.
    LongIv,
    /// It returns the error with this `errorName`.
    Error(&'static str),
    /// It returns this status and body.
    Respond(u16, &'static str),
    /// It redirects to this URL with this status.
    Redirect(u16, String),
    /// It reports one key manager for each of these statuses.
    KeyManagers(&'static [&'static str]),
    /// It flips a bit of this Base64 member of the response.
    FlipBit(&'static str),
    /// It omits this member of the response.
    Omit(&'static str),
    /// It gives this Base64 member of the response this length, and computes a matching integrity value.
    Resize(&'static str, usize),
    /// Encrypt returns the plaintext as the ciphertext, with a matching integrity value.
    NoEncryption,
    /// It repeats its latest response to the same operation.
    Replay,
    /// It pads a valid response to a mebibyte.
    Oversized,
    /// It sends text that is not HTTP.
    NotHttp,
    /// It closes the connection in the middle of the body.
    Truncate,
    /// It closes the connection instead of responding.
    Close,
    /// It closes the connection instead of responding, except to a connection's first request.
    CloseKept,
    /// It never responds.
    Hang,
    /// It sends a valid response at 100 bytes per second.
    Drip,
    /// It accepts connections, but never starts TLS.
    HangBeforeTls,
    /// It accepts connections, and sends plain HTTP.
    NoTls,
    /// Its certificate names another host.
    WrongName,
    /// Its certificate is from another CA.
    UnknownCa,
    /// It requires a client certificate from its own CA.
    RequireClientCertificate,
}

/// A request that the proxy has received.
#[derive(Debug, Clone)]
pub struct Received {
    /// The path.
    pub path: String,
    /// The JSON body.
    pub body: Value,
}

/// A running proxy. Dropping it closes its port and its connections.
pub struct TestProxy {
    host: String,
    ca: PathBuf,
    client_files: CertificateFiles,
    address: SocketAddr,
    /// Keeps the port from other programs while the proxy is stopped.
    _reservation: TcpSocket,
    listener: Mutex<Option<JoinHandle<()>>>,
    shared: Arc<Shared>,
}

struct Shared {
    /// The seed of all external keys.
    seed: [u8; 32],
    tls: Arc<ServerConfig>,
    faulty_tls: [(Fault, Arc<ServerConfig>); 3],
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    fault: Fault,
    /// The secret of each access key id.
    credentials: BTreeMap<String, String>,
    requests: Vec<Received>,
    /// The latest successful response, by the last segment of the path.
    latest: BTreeMap<String, Value>,
    accepted: usize,
    connections: JoinSet<()>,
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl TestProxy {
    /// Starts a proxy for the URI `https://HOST`, and writes its certificates into a new folder in `folder`.
    ///
    /// # Errors
    /// Fails if the files cannot be written or no port is free.
    pub async fn start(folder: &Path, host: &str) -> anyhow::Result<Self> {
        let folder = folder.join(host);
        let [authority, other] =
            ["proxy", "other"].map(|name| Authority::open_or_create(&folder, name, "Test proxy"));
        let (authority, other) = (authority?, other?);
        let issue = |authority: &Authority, name: &str, dns: &str| {
            let subject = Subject {
                dns,
                uri: format!("spiffe://xks/{name}"),
                valid_for: CERTIFICATE_LIFETIME,
            };
            authority.issue(&folder, name, &subject)
        };
        let files = issue(&authority, "server", host)?;
        let shared = Shared {
            seed: rand::random(),
            tls: server_config(&files, None)?,
            faulty_tls: [
                (
                    Fault::WrongName,
                    server_config(&issue(&authority, "misnamed", "wrong.test")?, None)?,
                ),
                (
                    Fault::UnknownCa,
                    server_config(&issue(&other, "foreign", host)?, None)?,
                ),
                (
                    Fault::RequireClientCertificate,
                    server_config(&files, Some(authority.certificate()))?,
                ),
            ],
            state: Mutex::default(),
        };
        let reservation = bound_socket((Ipv4Addr::LOCALHOST, 0).into())?;
        let proxy = Self {
            host: host.to_owned(),
            ca: authority.certificate().to_owned(),
            client_files: issue(&authority, "client", "kms.test")?,
            address: reservation.local_addr()?,
            _reservation: reservation,
            listener: Mutex::default(),
            shared: Arc::new(shared),
        };
        proxy.add_credential(ACCESS_KEY_ID, SECRET);
        proxy.resume().await?;
        Ok(proxy)
    }

    /// The `XksProxyUriEndpoint`.
    pub fn uri(&self) -> String {
        format!("https://{}", self.host)
    }

    /// The address on which the proxy listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The CA of the proxy's certificate.
    pub fn ca(&self) -> &Path {
        &self.ca
    }

    /// A client certificate that [`Fault::RequireClientCertificate`] accepts.
    pub fn client_files(&self) -> &CertificateFiles {
        &self.client_files
    }

    /// The `[[xks_endpoints]]` entry to append to a node's configuration.
    pub fn configuration(&self) -> String {
        format!(
            "\n[[xks_endpoints]]\nuri = \"{}\"\naddress = \"{}\"\nca = {:?}\n",
            self.uri(),
            self.address,
            self.ca
        )
    }

    /// Accepts a further credential.
    pub fn add_credential(&self, access_key_id: &str, secret: &str) {
        self.shared
            .state()
            .credentials
            .insert(access_key_id.to_owned(), secret.to_owned());
    }

    /// Stops accepting a credential.
    pub fn remove_credential(&self, access_key_id: &str) {
        self.shared.state().credentials.remove(access_key_id);
    }

    /// Sets the behaviour from now on. An open connection that a fault of the handshake would have prevented
    /// is closed at its next request.
    pub fn set_fault(&self, fault: Fault) {
        self.shared.state().fault = fault;
    }

    /// All requests so far.
    pub fn requests(&self) -> Vec<Received> {
        self.shared.state().requests.clone()
    }

    /// The number of TCP connections so far.
    pub fn connections(&self) -> usize {
        self.shared.state().accepted
    }

    /// Closes all connections and refuses new ones.
    pub async fn stop(&self) {
        let listener = self.listener().take();
        if let Some(listener) = listener {
            listener.abort();
            let _cancelled = listener.await;
        }
        let mut connections = std::mem::take(&mut self.shared.state().connections);
        connections.shutdown().await;
    }

    /// Listens again, with the same address and keys.
    ///
    /// # Errors
    /// Fails if the port cannot be bound.
    pub async fn resume(&self) -> anyhow::Result<()> {
        self.stop().await;
        let (listener, shared) = (
            bound_socket(self.address)?.listen(1024)?,
            Arc::clone(&self.shared),
        );
        *self.listener() = Some(tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let connection = Box::pin(http::serve(socket, Arc::clone(&shared)));
                let mut state = shared.state();
                state.accepted += 1;
                // Clients end connections abruptly after most faults, so errors are expected.
                state.connections.spawn(async move { drop(connection.await) });
            }
        }));
        Ok(())
    }

    fn listener(&self) -> MutexGuard<'_, Option<JoinHandle<()>>> {
        self.listener.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for TestProxy {
    fn drop(&mut self) {
        if let Some(listener) = self.listener().take() {
            listener.abort();
        }
        self.shared.state().connections.abort_all();
    }
}

fn bound_socket(address: SocketAddr) -> std::io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseport(true)?;
    socket.bind(address)?;
    Ok(socket)
}

fn server_config(files: &CertificateFiles, client_ca: Option<&Path>) -> anyhow::Result<Arc<ServerConfig>> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder =
        ServerConfig::builder_with_provider(Arc::clone(&provider)).with_safe_default_protocol_versions()?;
    let builder = match client_ca {
        None => builder.with_no_client_auth(),
        Some(ca) => {
            let mut roots = RootCertStore::empty();
            roots.add(CertificateDer::from_pem_file(ca)?)?;
            builder.with_client_cert_verifier(
                WebPkiClientVerifier::builder_with_provider(roots.into(), provider).build()?,
            )
        }
    };
    let chain = vec![CertificateDer::from_pem_file(&files.certificate)?];
    Ok(Arc::new(builder.with_single_cert(
        chain,
        PrivateKeyDer::from_pem_file(&files.key)?,
    )?))
}
