//! Obtains the token's access key on another thread, because a `credential_process` may be slow or stuck.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, Shared};
use kms_client::{Credentials, aws_credentials_unattended};
use tokio::sync::oneshot;

use super::log;
use crate::failure::Failure;

/// A program may run this many times as long as a call waits for it. A slow one then serves a later call.
const RUN_TIMEOUT_FACTOR: u32 = 6;

/// One search for credentials, which all calls share.
type Search = Shared<LocalBoxFuture<'static, Result<Credentials, String>>>;

pub(super) struct CredentialSource {
    timeout: Duration,
    current: RefCell<Option<Credentials>>,
    is_rejected: Cell<bool>,
    search: RefCell<Option<Search>>,
}

impl CredentialSource {
    /// No call waits longer than `timeout` for its credentials.
    pub(super) fn new(timeout: Duration) -> Rc<Self> {
        Rc::new(Self {
            timeout,
            current: RefCell::default(),
            is_rejected: Cell::new(false),
            search: RefCell::default(),
        })
    }

    /// Makes the next search run the `credential_process` again, whenever its credentials expire.
    pub(super) fn reject(&self) {
        self.is_rejected.set(true);
    }

    /// Reads the credentials again. If that fails, a session remains in use until it expires.
    pub(super) async fn read(self: &Rc<Self>) -> Result<Credentials, Failure> {
        let running = self
            .search
            .borrow()
            .clone()
            .filter(|search| search.peek().is_none());
        let search = running.unwrap_or_else(|| self.start_search());
        let problem = match tokio::time::timeout(self.timeout, search).await {
            Ok(Ok(credentials)) => return Ok(credentials),
            Ok(Err(problem)) => problem,
            Err(_) => format!(
                "the credential_process has not finished within {:?}",
                self.timeout
            ),
        };

        match self.current.borrow().clone() {
            Some(session) if session.expiry() > Some(SystemTime::now()) => {
                log(&format!("warning: cannot renew the credentials: {problem}"));
                Ok(session)
            }
            _ => Err(Failure::Usage(format!("cannot get an access key: {problem}"))),
        }
    }

    fn start_search(self: &Rc<Self>) -> Search {
        let source = Rc::clone(self);
        let search = async move {
            let limit = source.timeout.saturating_mul(RUN_TIMEOUT_FACTOR);
            let is_rejected = source.is_rejected.get();
            let (sender, receiver) = oneshot::channel();

            // The runtime would wait for a blocking task of its own before the process could exit.
            std::thread::Builder::new()
                .spawn(move || drop(sender.send(aws_credentials_unattended(limit, is_rejected))))
                .map_err(|error| format!("cannot start a thread: {error}"))?;
            let found = receiver.await.map_err(|error| error.to_string())?;
            let credentials = found.map_err(|error| error.to_string())?;

            source.is_rejected.set(false);
            source.current.replace(Some(credentials.clone()));
            Ok(credentials)
        };

        // The search continues when no call waits for it any more.
        let search = search.boxed_local().shared();
        tokio::task::spawn_local(search.clone());
        self.search.replace(Some(search.clone()));
        search
    }
}
