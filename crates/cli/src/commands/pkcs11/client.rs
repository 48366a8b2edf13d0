//! Calls Concord from a process that may run for months.
//!
//! Calls go to the node that responded last, because otherwise each signature would wait for every silent
//! node before it. If that node fails or rejects the caller, the call starts again as a new `kmsctl` command
//! would: it reads the certificates and credentials, opens new connections, and tries all nodes and
//! stand-ins. Signing twice does no harm.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use kms_proto::kms::v1::GetPublicKeyRequest;
use tokio::time::Instant;

use super::log;
use crate::connection::{Responder, Rpc};
use crate::exit_code::ExitCode;
use crate::failure::Failure;
use crate::session::Session;

/// How often to check whether a preferred node has returned, while calls go to another.
const PROBE_EVERY: Duration = Duration::from_secs(10);

pub(super) struct Client {
    session: Session,
    responder: RefCell<Option<Rc<Responder>>>,
    /// The node that the log last named in place of the first choice.
    logged_detour: RefCell<Option<String>>,
    next_probe: Cell<Instant>,
}

impl Client {
    pub(super) fn new(session: Session) -> Rc<Self> {
        Rc::new(Self {
            session,
            responder: RefCell::default(),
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
        if let Some(last) = last {
            if !last.is_first_choice {
                self.probe(key);
            }
            match last.connection.call(request.clone()).await {
                Err(failure) if may_be_stale(&failure) => drop(self.responder.take()),
                result => return result,
            }
        }
        self.call_anew(request).await
    }

    async fn call_anew<Q: Rpc>(&self, request: Q) -> Result<Q::Response, Failure> {
        let (result, responder) = self.session.kms()?.call_for_responder(request).await;

        // Rejected credentials are not kept, so that the next call reads them again.
        if let Some(responder) = responder
            && !result.as_ref().is_err_and(may_be_stale)
        {
            self.keep(responder);
        }
        result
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
