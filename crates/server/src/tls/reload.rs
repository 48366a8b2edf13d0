//! Taking over changed certificate files without a restart. Files that could not be used, or not any more, leave the old
//! ones in their place. Open connections keep what they were opened with, for as long as it is accepted ([`super::lifetime`]).

use super::credentials::{Credentials, TlsError, TlsFiles};
use crate::config::Mode;
use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::{CertificateDer, UnixTime};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};
use tokio::signal::unix::Signal;
use tokio::sync::watch;

/// The files' modification times and sizes; another stamp means that they are worth reading again.
type Stamp = [Option<(SystemTime, u64)>; 4];

struct Loaded {
    credentials: Credentials,
    server: Arc<ServerConfig>,
}

/// One listener's certificates, as its files hold them now.
pub struct ReloadingTls {
    name: &'static str,
    files: TlsFiles,
    mode: Mode,
    loaded: watch::Sender<(Stamp, Arc<Loaded>)>,
    /// Why the files could not be used at the last look, so that it is said once.
    last_error: Mutex<String>,
}

impl ReloadingTls {
    /// Loads the files of the listener `name` for the first time.
    ///
    /// # Errors
    /// When they cannot be used, or the mode refuses them.
    pub fn load(name: &'static str, files: impl Into<TlsFiles>, mode: Mode) -> Result<Self, TlsError> {
        let files = files.into();
        let stamp = stamp(&files);
        let loaded = load(&files, mode)?;
        // There are no others to keep, and the clock may be what is wrong.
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

    /// What to accept connections with, now.
    pub fn server_config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current().server)
    }

    /// What to dial with, now; see [`Credentials::client_config`].
    ///
    /// # Errors
    /// When no CA is accepted by `trusts`.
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

    /// Reads the files again if they have changed. Files that cannot be used are reported once and the old ones stay.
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
            // The stamp stays old: files that are being replaced one by one are read again at the next look.
            Err(error) if error.to_string() != *last_error => {
                tracing::warn!(listener = self.name, %error, "cannot use the changed certificate files; keeping the previous ones");
                *last_error = error.to_string();
            }
            Err(_) => {}
        }
    }

    /// Returns after the next change of what is in use.
    pub(super) fn changed(&self) -> impl Future<Output = ()> + use<> {
        let mut loaded = self.loaded.subscribe();
        async move {
            // It fails when nothing can change any more.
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

/// Checks a listener's files as a start and a reload do.
///
/// # Errors
/// What is wrong with them.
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
        let metadata = std::fs::metadata(path?).ok()?;
        Some((metadata.modified().ok()?, metadata.len()))
    })
}

/// Looks at the files of all listeners every `period`, and at SIGHUP, for ever.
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
