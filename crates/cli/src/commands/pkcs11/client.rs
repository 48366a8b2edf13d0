//! Calls Concord from a process that may run for months.
//!
//! Calls go to the node that responded last, because otherwise each signature would wait for every silent
//! node before it. If that node fails or rejects the caller, the call starts again as a new `kmsctl` command
//! would: it reads the certificates and credentials, opens new connections, and tries all nodes and
//! stand-ins. Signing twice does no harm.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use kms_client::{Credentials, aws_credentials_are_due};
use kms_proto::kms::v1::GetPublicKeyRequest;
use tokio::time::Instant;

use super::credentials::CredentialSource;
use super::log;
use crate::connection::{Responder, Rpc};
use crate::exit_code::ExitCode;
use crate::failure::Failure;
use crate::session::{Session, TIMEOUT};

/// How often to check whether a preferred node has returned, while calls go to another.
const PROBE_EVERY: Duration = Duration::from_secs(10);

pub(super) struct Client {
    session: Session,
    credentials: Rc<CredentialSource>,
    responder: RefCell<Option<Rc<Responder>>>,
    /// The access key with which the responder's connection signs.
    responder_credentials: RefCell<Option<Credentials>>,
    /// The node that the log last named in place of the first choice.
    logged_detour: RefCell<Option<String>>,
    next_probe: Cell<Instant>,
}

impl Client {
    pub(super) fn new(session: Session) -> Rc<Self> {
        Rc::new(Self {
            credentials: CredentialSource::new(session.options().timeout.unwrap_or(TIMEOUT)),
            session,
            responder: RefCell::default(),
            responder_credentials: RefCell::default(),
            logged_detour: RefCell::default(),
            next_probe: Cell::new(Instant::now()),
        })
    }

    /// Sends a request that concerns `key`, and changes nothing.
    pub(super) async fn call<Q: Rpc + Clone>(
        self: &Rc<Self>,
        key: &str,
        request: Q,
    ) -> Result<Q::Response, Failure> {
        let last = self.responder.borrow().clone();
        if let Some(last) = last.filter(|_| !self.responder_credentials_are_due()) {
            if !last.is_first_choice {
                self.probe(key);
            }
            match last.connection.call(request.clone()).await {
                Err(failure) if may_be_stale(&failure) => {
                    self.responder.take();
                    self.note_rejection(&failure);
                }
                result => return result,
            }
        }
        Box::pin(self.call_anew(request)).await
    }

    async fn call_anew<Q: Rpc>(&self, request: Q) -> Result<Q::Response, Failure> {
        let (connection, credentials) = if self.session.uses_access_key() {
            let credentials = self.credentials.read().await?;
            (
                self.session.with_credentials(credentials.clone()).kms()?,
                Some(credentials),
            )
        } else {
            (self.session.kms()?, None)
        };

        let (result, responder) = connection.call_for_responder(request).await;
        match (&result, responder) {
            (Err(failure), _) if may_be_stale(failure) => self.note_rejection(failure),
            (_, Some(responder)) => {
                self.responder_credentials.replace(credentials);
                self.keep(responder);
            }
            (_, None) => {}
        }
        result
    }

    fn responder_credentials_are_due(&self) -> bool {
        self.responder_credentials
            .borrow()
            .as_ref()
            .is_some_and(aws_credentials_are_due)
    }

    /// Has the credentials replaced if Concord has rejected them.
    fn note_rejection(&self, failure: &Failure) {
        if failure.exit_code() == ExitCode::Denied {
            self.credentials.reject();
        }
    }

    fn keep(&self, responder: Responder) {
        let detour = (!responder.is_first_choice).then(|| responder.url.clone());
        if self.logged_detour.replace(detour.clone()) != detour {
            log(&match detour {
                Some(url) => format!("calls go to {url}, because the endpoints before it are unavailable"),
                None => format!("calls go to {} again", responder.url),
            });
        }

        self.next_probe.set(Instant::now() + PROBE_EVERY);
        self.responder.replace(Some(Rc::new(responder)));
    }

    /// Looks for a preferred node in the background, so that no signature waits for one that is still silent.
    fn probe(self: &Rc<Self>, key: &str) {
        if Instant::now() < self.next_probe.get() {
            return;
        }
        self.next_probe.set(Instant::now() + PROBE_EVERY);

        let client = Rc::clone(self);
        let request = GetPublicKeyRequest {
            key_id: key.to_owned(),
            ..Default::default()
        };
        // Only its responder matters. The program's own call reports any failure.
        tokio::task::spawn_local(async move { drop(client.call_anew(request).await) });
    }
}

/// Whether another node, a new connection or renewed credentials could avoid the failure.
fn may_be_stale(failure: &Failure) -> bool {
    matches!(failure.exit_code(), ExitCode::Unavailable | ExitCode::Denied)
}
