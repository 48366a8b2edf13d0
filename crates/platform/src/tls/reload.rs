//! Reloads changed certificate files without a restart.
//!
//! If the new files are invalid or expired, the previous ones stay in use. An open connection continues for
//! as long as its peer's certificate is accepted (`lifetime.rs`).

use super::credentials::{Credentials, TlsError, TlsFiles};
use crate::config::Mode;
use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::{CertificateDer, UnixTime};
use sha2::{Digest, Sha256};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};
use tokio::signal::unix::Signal;
use tokio::sync::watch;
use zeroize::Zeroizing;

/// The SHA-256 of each file. Its time and size do not reveal every change: a renewed certificate often has
/// the same size, and some deployment tools give all files a fixed time.
type Stamp = [Option<[u8; 32]>; 4];

struct Loaded {
    credentials: Credentials,
    server: Arc<ServerConfig>,
}

/// One listener's TLS credentials, reloaded when its files change.
pub struct ReloadingTls {
    name: &'static str,
    files: TlsFiles,
    mode: Mode,
    loaded: watch::Sender<(Stamp, Arc<Loaded>)>,
    /// The error of the last failed reload, so that each error is logged only once.
    last_error: Mutex<String>,
}

impl ReloadingTls {
    /// Loads the files of the listener `name` at startup.
    ///
    /// # Errors
    /// If the files are invalid or not allowed in `mode`.
    pub fn load(name: &'static str, files: impl Into<TlsFiles>, mode: Mode) -> Result<Self, TlsError> {
        let files = files.into();
        let stamp = stamp(&files);
        let loaded = load(&files, mode)?;
        // Only log this: there is no earlier certificate to fall back to, and the clock may be wrong.
        if let Err(error) = loaded.credentials.check_validity_period() {
            tracing::error!(listener = name, %error, "peers will reject this listener's certificate");
        }
        Ok(Self {
            name,
            files,
            mode,
            loaded: watch::Sender::new((stamp, Arc::new(loaded))),
            last_error: Mutex::default(),
        })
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
        let now = UnixTime::now();
        self.current().credentials.issuer_spki_sha256(chain, now)
    }

    /// See [`Credentials::own_issuer_spki_sha256`].
    pub fn own_issuer_spki_sha256(&self) -> Option<[u8; 32]> {
        self.current().credentials.own_issuer_spki_sha256()
    }

    /// When the listener's own certificate expires.
    pub fn expires_at(&self) -> SystemTime {
        self.current().credentials.expires_at()
    }

    /// Reloads the files if they have changed. If they are invalid, logs the error once and keeps the
    /// previous credentials.
    pub fn reload(&self) {
        let stamp = stamp(&self.files);
        if self.loaded.borrow().0 == stamp {
            return;
        }
        let mut last_error = self.last_error.lock().unwrap_or_else(PoisonError::into_inner);
        match load_valid(&self.files, self.mode) {
            Ok(loaded) => {
                self.loaded.send_replace((stamp, Arc::new(loaded)));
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

    /// Completes after the next successful reload.
    pub(super) fn changed(&self) -> impl Future<Output = ()> + use<> {
        let mut loaded = self.loaded.subscribe();
        async move {
            // This fails only if the sender was dropped.
            let _ = loaded.changed().await;
        }
    }

    fn current(&self) -> Arc<Loaded> {
        Arc::clone(&self.loaded.borrow().1)
    }
}

fn load(files: &TlsFiles, mode: Mode) -> Result<Loaded, TlsError> {
    let credentials = Credentials::load(files)?;
    if mode == Mode::Production {
        credentials.reject_development_ca()?;
    }
    let server = Arc::new(credentials.server_config()?);
    Ok(Loaded { credentials, server })
}

/// Validates a listener's files as a reload would.
///
/// # Errors
/// The first problem found.
pub fn check(files: &TlsFiles, mode: Mode) -> Result<(), TlsError> {
    load_valid(files, mode).map(drop)
}

fn load_valid(files: &TlsFiles, mode: Mode) -> Result<Loaded, TlsError> {
    let loaded = load(files, mode)?;
    loaded.credentials.check_validity_period()?;
    Ok(loaded)
}

fn stamp(files: &TlsFiles) -> Stamp {
    let (ca, crl) = (files.ca.as_ref(), files.crl.as_ref());
    [Some(&files.certificate), Some(&files.key), ca, crl].map(|path| {
        // Reading a pipe would consume its contents, or block.
        let path = path.filter(|path| path.is_file())?;
        let contents = Zeroizing::new(std::fs::read(path).ok()?);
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
        for tls in &all {
            tls.reload();
        }
    }
}
