//! Reloads changed certificate files without a restart.
//!
//! If the new files are invalid or expired, the previous ones stay in use. An open connection continues for
//! as long as its peer's certificate is accepted (`lifetime.rs`).

use super::credentials::{Clients, Credentials, TlsError, TlsFiles};
use super::kept_lists::KeptLists;
use super::peers::Peers;
use super::renewal::{self, RenewalError};
use crate::config::Mode;
use crate::identity::KmipClient;
use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::{CertificateDer, UnixTime};
use sha2::{Digest, Sha256};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};
use tokio::signal::unix::Signal;
use tokio::sync::watch;

/// The SHA-256 of each file. Its time and size do not reveal every change: a renewed certificate often has
/// the same size, and some deployment tools give all files a fixed time.
type Stamp = [Option<[u8; 32]>; 5];

pub(super) struct Loaded {
    pub(super) credentials: Credentials,
    server: Arc<ServerConfig>,
    ca_expires_at: Option<SystemTime>,
}

/// One listener's TLS credentials, reloaded when its files change.
pub struct ReloadingTls {
    name: &'static str,
    files: TlsFiles,
    /// The file for a renewed certificate.
    renewed: Option<PathBuf>,
    mode: Mode,
    loaded: watch::Sender<(Stamp, Arc<Loaded>)>,
    /// The error of the last failed reload, so that each error is logged only once. Its lock also orders
    /// reloads and installations.
    last_error: Mutex<String>,
    pub(super) peers: Peers,
    pub(super) kept: Mutex<KeptLists>,
}

impl ReloadingTls {
    /// Loads the files of the listener `name` at startup.
    ///
    /// # Errors
    /// If the files are invalid or not allowed in `mode`.
    pub fn load(name: &'static str, files: impl Into<TlsFiles>, mode: Mode) -> Result<Self, TlsError> {
        Self::open(name, files.into(), None, mode)
    }

    /// Like [`Self::load`], for a listener that keeps its renewed certificate in `data_dir`.
    ///
    /// # Errors
    /// As [`Self::load`].
    pub fn load_renewable(
        name: &'static str,
        files: TlsFiles,
        mode: Mode,
        data_dir: &Path,
    ) -> Result<Self, TlsError> {
        Self::open(name, files, Some(renewal::path(data_dir, name)), mode)
    }

    fn open(
        name: &'static str,
        files: TlsFiles,
        renewed: Option<PathBuf>,
        mode: Mode,
    ) -> Result<Self, TlsError> {
        let stamp = stamp(&files, renewed.as_ref());
        let loaded = load(&files, renewed.as_ref(), mode)?;
        // Only log this: there is no earlier certificate to fall back to, and the clock may be wrong.
        if let Err(error) = loaded.credentials.check_validity_period() {
            tracing::error!(listener = name, %error, "peers will reject this listener's certificate");
        }
        let tls = Self {
            name,
            files,
            renewed,
            peers: Peers::default(),
            mode,
            loaded: watch::Sender::new((stamp, Arc::new(loaded))),
            last_error: Mutex::default(),
            kept: Mutex::default(),
        };
        tls.read_kept_lists();
        tls.keep_configured_lists();
        Ok(tls)
    }

    fn keep_configured_lists(&self) {
        for list in &self.current().credentials.lists {
            self.keep_list(&list.der);
        }
    }

    pub(super) fn kept_path(&self) -> Option<PathBuf> {
        Some(self.renewed.as_ref()?.with_extension("crl"))
    }

    pub(super) fn save_lists(&self) -> Result<(), RenewalError> {
        let _turn = self.last_error.lock().unwrap_or_else(PoisonError::into_inner);
        self.write_kept_lists()
    }

    pub(super) fn recheck_connections(&self) {
        self.loaded.send_modify(|_| ());
    }

    /// The listener's name.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// The current configuration for accepting connections.
    pub fn server_config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current().server)
    }

    /// Builds a client configuration from the current credentials. See [`Credentials::client_config`].
    ///
    /// # Errors
    /// If `trusts` selects no CA.
    pub fn client_config(&self, trusts: impl Fn(&[u8; 32]) -> bool) -> Result<ClientConfig, TlsError> {
        self.current().credentials.client_config(trusts)
    }

    /// See [`Credentials::issuer_spki_sha256`].
    pub fn issuer_spki_sha256(&self, chain: &[CertificateDer<'_>]) -> Option<[u8; 32]> {
        let issuer = self
            .current()
            .credentials
            .issuer_spki_sha256(chain, UnixTime::now())?;
        (!self.has_revoked(&issuer, chain.first()?)).then_some(issuer)
    }

    /// Whether a peer's certificate is from a trusted CA and not revoked, or is enrolled.
    pub(super) fn accepts(&self, chain: &[CertificateDer<'_>]) -> bool {
        self.issuer_spki_sha256(chain).is_some() || self.device(chain).is_some()
    }

    /// Makes the KMIP listener admit the devices that are enrolled in a node's state.
    pub fn admit_devices(&self, node: &kms_raft::Node) {
        if let Clients::Kmip(devices) = &self.files.clients {
            devices.0.get_or_init(|| node.watch_views());
        }
    }

    /// Identifies an enrolled device.
    pub fn device(&self, chain: &[CertificateDer<'_>]) -> Option<KmipClient> {
        match &self.files.clients {
            Clients::Kmip(devices) => devices.find(chain.first()?),
            _ => None,
        }
    }

    /// See [`Credentials::own_issuer_spki_sha256`].
    pub fn own_issuer_spki_sha256(&self) -> Option<[u8; 32]> {
        self.current().credentials.own_issuer_spki_sha256()
    }

    /// When the listener's own certificate expires.
    pub fn expires_at(&self) -> SystemTime {
        self.current().credentials.expires_at()
    }

    /// When the CA of that certificate expires, if the listener has that CA.
    pub fn ca_expires_at(&self) -> Option<SystemTime> {
        self.current().ca_expires_at
    }

    /// The listener's own certificate in DER.
    pub fn certificate(&self) -> Vec<u8> {
        self.current().credentials.certificate().to_vec()
    }

    pub(super) fn authorities(&self) -> Vec<CertificateDer<'static>> {
        self.current().credentials.authorities()
    }

    /// Stores and uses a renewal from one of `authorities`. Installing the current certificate succeeds.
    pub(super) fn install(&self, der: &[u8], authorities: &[CertificateDer<'_>]) -> Result<(), RenewalError> {
        let path = self
            .renewed
            .as_ref()
            .ok_or(RenewalError::Rejected("this listener takes no renewals"))?;
        let mut last_error = self.last_error.lock().unwrap_or_else(PoisonError::into_inner);
        self.reload_locked(&mut last_error);
        if self.certificate() == der {
            return Ok(());
        }
        renewal::check(&self.certificate(), der, authorities)?;
        renewal::store(path, der)
            .map_err(|error| RenewalError::Files(format!("cannot write {}: {error}", path.display())))?;
        self.reload_locked(&mut last_error);
        if self.certificate() == der {
            return Ok(());
        }
        Err(RenewalError::Files(format!(
            "the configured files prevent its use: {last_error}"
        )))
    }

    /// Reloads the files if they have changed. If they are invalid, logs the error once and keeps the
    /// previous credentials.
    pub fn reload(&self) {
        let mut last_error = self.last_error.lock().unwrap_or_else(PoisonError::into_inner);
        self.reload_locked(&mut last_error);
        if let Err(error) = self.write_kept_lists() {
            tracing::warn!(listener = self.name, %error, "cannot save the revocation lists; will retry");
        }
    }

    fn reload_locked(&self, last_error: &mut String) {
        let stamp = stamp(&self.files, self.renewed.as_ref());
        if self.loaded.borrow().0 == stamp {
            return;
        }
        match load_valid(&self.files, self.renewed.as_ref(), self.mode) {
            Ok(loaded) => {
                self.loaded.send_replace((stamp, Arc::new(loaded)));
                self.keep_configured_lists();
                last_error.clear();
                tracing::info!(listener = self.name, "certificates reloaded");
            }
            // Keep the old stamp, so that files which are being replaced one by one are read again next time.
            Err(error) if error.to_string() != *last_error => {
                tracing::warn!(listener = self.name, %error, "cannot use the changed certificate files; keeping the previous ones");
                *last_error = error.to_string();
            }
            Err(_) => {}
        }
    }

    /// Completes after the next successful reload or new revocation.
    pub(super) fn changed(&self) -> impl Future<Output = ()> + use<> {
        let mut loaded = self.loaded.subscribe();
        async move {
            // This fails only if the sender was dropped.
            let _ = loaded.changed().await;
        }
    }

    pub(super) fn current(&self) -> Arc<Loaded> {
        Arc::clone(&self.loaded.borrow().1)
    }
}

fn load(files: &TlsFiles, renewed: Option<&PathBuf>, mode: Mode) -> Result<Loaded, TlsError> {
    let mut credentials = Credentials::load(files)?;
    if let Some(path) = renewed {
        credentials.prefer_renewal(path);
    }
    if mode == Mode::Production {
        credentials.reject_development_ca()?;
    }
    let server = Arc::new(credentials.server_config()?);
    Ok(Loaded {
        ca_expires_at: credentials.ca_expires_at(),
        credentials,
        server,
    })
}

/// Validates a listener's files as a reload would.
///
/// # Errors
/// The first problem found.
pub fn check(name: &str, files: &TlsFiles, mode: Mode, data_dir: &Path) -> Result<(), TlsError> {
    load_valid(files, Some(&renewal::path(data_dir, name)), mode).map(drop)
}

/// Validates a listener's files as start-up would, which accepts an expired certificate.
pub(crate) fn check_loadable(
    name: &str,
    files: &TlsFiles,
    mode: Mode,
    data_dir: &Path,
) -> Result<(), TlsError> {
    // Reading a pipe would consume its contents, or block.
    if files
        .key
        .metadata()
        .is_ok_and(|key| !key.is_file() && !key.is_dir())
    {
        return Ok(());
    }
    load(files, Some(&renewal::path(data_dir, name)), mode).map(drop)
}

fn load_valid(files: &TlsFiles, renewed: Option<&PathBuf>, mode: Mode) -> Result<Loaded, TlsError> {
    let loaded = load(files, renewed, mode)?;
    loaded.credentials.check_validity_period()?;
    Ok(loaded)
}

fn stamp(files: &TlsFiles, renewed: Option<&PathBuf>) -> Stamp {
    let ca = files.ca.as_ref();
    let crl = files.crl.as_ref();
    [Some(&files.certificate), Some(&files.key), ca, crl, renewed].map(|path| {
        // Reading a pipe would consume its contents, or block.
        let path = path.filter(|path| path.is_file())?;
        let contents = kms_text::read_bytes(path, kms_text::PEM_MIB_MAX).ok()?;
        Some(Sha256::digest(contents.as_slice()).into())
    })
}

/// Checks the files of all listeners for changes every `period` and on SIGHUP. Never returns.
pub async fn reload_periodically(all: Vec<Arc<ReloadingTls>>, period: Duration, mut hangup: Signal) {
    let mut tick = tokio::time::interval(period);
    loop {
        tokio::select! {
            _ = tick.tick() => {}
            _ = hangup.recv() => {}
        }
        // The data disk may hang, which must not block the runtime.
        let all = all.clone();
        let _ = tokio::task::spawn_blocking(move || {
            for tls in &all {
                tls.reload();
            }
        })
        .await;
    }
}
