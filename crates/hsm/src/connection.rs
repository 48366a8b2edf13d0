//! One worker process, from its start to its end, and the requests that it has yet to answer.

use crate::protocol::{self, LENGTH_BYTES, Login, Open, Operation, Request, Response};
use crate::worker::EXIT_GRACE;
use crate::{Cause, MemberConfig, MemberError, WorkerCommand, lock};
use std::collections::HashMap;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};
use zeroize::Zeroizing;

/// The limit of operations that may be slow on a working HSM: opening it, logging in, and managing keys.
pub(crate) const SLOW_TIMEOUT: Duration = Duration::from_secs(10);

/// The limit of generating an RSA key, which takes minutes on some USB tokens.
pub(crate) const RSA_GENERATION_TIMEOUT: Duration = Duration::from_secs(300);

/// More frames than the sessions of a member can have outstanding.
const QUEUED_FRAMES_MAX: usize = 128;

/// How much of a worker's standard error is kept to explain why it did not start.
const STDERR_BYTES_MAX: u64 = 400;

/// The client's end of a worker. Dropping it ends the worker.
pub(crate) struct Connection {
    shared: Arc<Shared>,
    frames: mpsc::Sender<Zeroizing<Vec<u8>>>,
}

struct Shared {
    member: String,
    calls: Mutex<Calls>,
    /// Why the connection was closed. It changes only while `calls` is locked.
    closed: watch::Sender<Option<MemberError>>,
}

#[derive(Default)]
struct Calls {
    last_id: u64,
    pending: HashMap<u64, Pending>,
    has_responded: bool,
}

struct Pending {
    reply: oneshot::Sender<Response>,
    /// When the operation counts as hung.
    overdue_at: Instant,
    /// A session stays busy until the worker responds, even if the caller has stopped waiting.
    _session: Option<OwnedSemaphorePermit>,
}

impl Connection {
    /// Starts a worker and opens `sessions` sessions, without logging in.
    pub(crate) async fn open(
        member: &MemberConfig,
        worker: &WorkerCommand,
        sessions: u32,
    ) -> Result<Self, MemberError> {
        let connection = Self::spawn(member, worker).map_err(|error| {
            let detail = format!("cannot start the worker {}: {error}", worker.program.display());
            MemberError::new(&member.name, Cause::ModuleNotLoaded, detail)
        })?;
        let open = Open {
            module: member.module.as_os_str().as_bytes().to_vec(),
            token_label: member.token_label.clone(),
            sessions,
        };
        connection.call(Operation::Open(open)).await?;
        Ok(connection)
    }

    fn spawn(member: &MemberConfig, worker: &WorkerCommand) -> io::Result<Self> {
        let mut child = Command::new(&worker.program)
            .arg0("kmsd")
            .args(&worker.arguments)
            .env_clear()
            .envs(&member.environment)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            // Ctrl-C must not end the worker while its node is still completing calls.
            .process_group(0)
            .spawn()?;
        let (Some(stdin), Some(stdout), Some(stderr)) =
            (child.stdin.take(), child.stdout.take(), child.stderr.take())
        else {
            return Err(io::Error::other("it has no pipes"));
        };
        let (frames, queued) = mpsc::channel(QUEUED_FRAMES_MAX);
        let shared = Arc::new(Shared {
            member: member.name.clone(),
            calls: Mutex::default(),
            closed: watch::Sender::new(None),
        });
        tokio::spawn(Arc::clone(&shared).drive(child, queued, (stdin, stdout, stderr)));
        Ok(Self { shared, frames })
    }

    /// Logs in as the user, or as the security officer.
    pub(crate) async fn login(&self, pin: &str, officer: bool) -> Result<(), MemberError> {
        let pin = protocol::secret(pin.as_bytes().to_vec());
        self.call(Operation::Login(Login { pin, officer }))
            .await
            .map(drop)
    }

    /// Performs an operation within [`SLOW_TIMEOUT`].
    pub(crate) async fn call(&self, operation: Operation) -> Result<Response, MemberError> {
        self.call_within(operation, SLOW_TIMEOUT, None).await
    }

    /// Performs an operation. `session` is released when the worker responds or ends.
    pub(crate) async fn call_within(
        &self,
        operation: Operation,
        limit: Duration,
        session: Option<OwnedSemaphorePermit>,
    ) -> Result<Response, MemberError> {
        let (reply, response) = oneshot::channel();
        let pending = Pending {
            reply,
            overdue_at: Instant::now() + limit.max(SLOW_TIMEOUT),
            _session: session,
        };
        self.send(operation, pending)?;
        let Ok(received) = timeout(limit, response).await else {
            let detail = format!("it did not respond within {} ms", limit.as_millis());
            return Err(self.error(Cause::TimedOut, detail));
        };
        match received {
            Ok(Response {
                failure: Some(failure),
                ..
            }) => Err(self.error(failure.cause(), &failure.detail)),
            Ok(response) => Ok(response),
            Err(_) => Err(self.closed().await),
        }
    }

    fn send(&self, operation: Operation, pending: Pending) -> Result<(), MemberError> {
        let mut calls = lock(&self.shared.calls);
        if let Some(reason) = self.close_reason() {
            return Err(reason);
        }

        calls.last_id += 1;
        let id = calls.last_id;
        let operation = Some(operation);
        let frame = protocol::encode(&Request { id, operation });
        let frame = frame.map_err(|error| self.error(Cause::Refused, error.to_string()))?;

        let sent = self.frames.try_send(frame);
        sent.map_err(|_| self.error(Cause::Unreachable, "its worker does not accept requests"))?;
        calls.pending.insert(id, pending);
        Ok(())
    }

    pub(crate) fn error(&self, cause: Cause, detail: impl AsRef<str>) -> MemberError {
        MemberError::new(&self.shared.member, cause, detail)
    }

    /// Returns whether an operation is hung, although others may still succeed.
    pub(crate) fn has_overdue_call(&self) -> bool {
        let now = Instant::now();
        lock(&self.shared.calls)
            .pending
            .values()
            .any(|call| call.overdue_at < now)
    }

    /// Fails all current and future calls with `reason`, and ends the worker. Only the first reason is kept.
    pub(crate) fn close(&self, reason: MemberError) {
        self.shared.close(reason);
    }

    pub(crate) fn close_reason(&self) -> Option<MemberError> {
        self.shared.closed.borrow().clone()
    }

    /// Waits until the connection is closed, and returns why.
    pub(crate) async fn closed(&self) -> MemberError {
        self.shared.closed().await
    }

    /// Ends the worker, and waits until it has exited.
    pub(crate) async fn end(&self) {
        self.close(self.stopped());
        self.frames.closed().await;
    }

    fn stopped(&self) -> MemberError {
        self.error(Cause::Unreachable, "its worker was stopped")
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.close(self.stopped());
    }
}

impl Shared {
    fn close(&self, reason: MemberError) {
        let mut calls = lock(&self.calls);
        if self.closed.borrow().is_none() {
            self.closed.send_replace(Some(reason));
        }
        calls.pending.clear();
    }

    async fn closed(&self) -> MemberError {
        let mut changes = self.closed.subscribe();
        loop {
            if let Some(reason) = changes.borrow_and_update().clone() {
                return reason;
            }
            // This cannot fail, because `self` owns the sender.
            let _ = changes.changed().await;
        }
    }

    /// Moves frames until the connection is closed or the worker ends. `frames` is dropped last, which
    /// [`Connection::end`] waits for.
    async fn drive(
        self: Arc<Self>,
        mut child: Child,
        mut frames: mpsc::Receiver<Zeroizing<Vec<u8>>>,
        (mut stdin, mut stdout, stderr): (ChildStdin, ChildStdout, ChildStderr),
    ) {
        let mut first_errors = tokio::spawn(drain(stderr));
        let write = async {
            while let Some(frame) = frames.recv().await {
                stdin.write_all(&frame).await?;
            }
            Ok(())
        };
        let result: io::Result<()> = tokio::select! {
            result = write => result,
            result = self.read_responses(&mut stdout) => result,
            _ = self.closed() => Ok(()),
        };

        // The worker exits when its input ends. Its output stays open so that no write fails before then.
        drop(stdin);
        let has_responded = lock(&self.calls).has_responded;
        if has_responded && let Err(error) = &result {
            let detail = format!("its worker ended ({})", error.kind());
            self.close(MemberError::new(&self.member, Cause::Unreachable, detail));
        }

        let status = timeout(2 * EXIT_GRACE, child.wait())
            .await
            .ok()
            .and_then(Result::ok);
        // Standard error is reported only here, before the module has seen any secret.
        if result.is_err() && !has_responded {
            let errors = timeout(EXIT_GRACE, &mut first_errors).await;
            let errors = errors.ok().and_then(Result::ok).unwrap_or_default();
            let status = status.map_or_else(|| "invalid output".to_owned(), |status| status.to_string());
            let detail = format!("its worker ended while loading the module ({status}) {errors}");
            self.close(MemberError::new(&self.member, Cause::ModuleNotLoaded, detail));
        }

        if status.is_none() {
            // A process that is stuck in a device driver may not even end when it is killed.
            let _ = timeout(EXIT_GRACE, child.kill()).await;
        }
        first_errors.abort();
    }

    async fn read_responses(&self, stdout: &mut ChildStdout) -> io::Result<()> {
        loop {
            let mut length = [0; LENGTH_BYTES];
            stdout.read_exact(&mut length).await?;
            let mut message = protocol::buffer_for(length)?;
            stdout.read_exact(&mut message).await?;
            let response: Response = protocol::decode(message)?;
            let mut calls = lock(&self.calls);
            calls.has_responded = true;
            if let Some(call) = calls.pending.remove(&response.id) {
                // The caller may have stopped waiting.
                let _ = call.reply.send(response);
            }
        }
    }
}

/// Reads a worker's standard error to its end, so that the worker never blocks on it, and returns its start.
async fn drain(mut stderr: ChildStderr) -> String {
    let mut start = Vec::new();
    // A failed read only shortens the explanation.
    let _ = (&mut stderr).take(STDERR_BYTES_MAX).read_to_end(&mut start).await;
    let _ = tokio::io::copy(&mut stderr, &mut tokio::io::sink()).await;
    String::from_utf8_lossy(&start).into_owned()
}
