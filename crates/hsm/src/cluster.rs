//! Several HSMs that hold the same keys: the queue of calls, the choice of a member, and retries.

mod keys;

pub use keys::CreateStep;

use crate::connection::Connection;
use crate::error::join;
use crate::member::{Common, Member, Serving, test_token};
use crate::protocol::{self, APPENDED_IV_BYTES, Crypt, IV_BYTES, Operation, Outcome, Response, TAG_BYTES};
use crate::{Cause, ClusterConfig, HsmError, MemberError, MemberStatus, WorkerCommand};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, watch};
use tokio::time::{Instant, sleep_until};
use zeroize::Zeroizing;

/// The prefix of a key's name in its `CKA_LABEL`.
pub const LABEL_PREFIX: &str = "concord:";

/// The longest name of a key. With its prefix it fits the 126-byte labels of AWS CloudHSM.
pub const NAME_BYTES_MAX: usize = 110;

/// The most plaintext, AAD or random bytes in one call.
const DATA_BYTES_MAX: usize = 16 << 10;

/// How long a call waits for a free session or a starting member, in addition to one health check.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// An AES-256 key in the HSMs of a cluster.
#[derive(Clone)]
pub struct HsmKey {
    /// The name by which the HSMs know it: up to [`NAME_BYTES_MAX`] printable ASCII characters, without
    /// spaces.
    pub name: String,
    /// The key, wrapped under the cluster's transfer key. Empty if the vendor copies keys.
    pub wrapped: Vec<u8>,
}

impl std::fmt::Debug for HsmKey {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("HsmKey")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl From<&HsmKey> for protocol::Key {
    fn from(key: &HsmKey) -> Self {
        Self {
            name: key.name.clone(),
            wrapped: key.wrapped.clone(),
        }
    }
}

/// Returns the keys that every member must hold. It is called whenever a member's worker starts.
pub type Inventory = Arc<dyn Fn() -> Vec<HsmKey> + Send + Sync>;

/// The result of an AES-GCM encryption.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ciphertext {
    /// 12 or 16 bytes.
    pub iv: Vec<u8>,
    /// The encrypted bytes, followed by the 16-byte tag.
    pub body: Vec<u8>,
}

/// Tests a password and the configuration on one member after another. A wrong password costs one login.
///
/// # Errors
/// Fails at the first member that refuses the login, does not match `gcm_iv`, or does not respond to a login
/// with a password that no member has accepted. Other failures are returned only if no member works.
pub async fn check_connection(
    config: &ClusterConfig,
    worker: &WorkerCommand,
    password: &str,
) -> Result<(), MemberError> {
    let pin = config.pin_for(password);
    let mut is_accepted = false;
    let mut any_works = false;
    let mut failure = None;

    for member in &config.members {
        let result = match Connection::open(member, worker, 1).await {
            Ok(connection) => match connection.login(&pin, false).await {
                Ok(()) => {
                    is_accepted = true;
                    test_token(&connection, config).await
                }
                // An HSM may delay its rejection of a wrong PIN.
                Err(error) if error.cause == Cause::TimedOut && !is_accepted => return Err(error),
                Err(error) => Err(error),
            },
            Err(error) => Err(error),
        };

        match result {
            Ok(()) => any_works = true,
            Err(error) => match error.cause {
                Cause::PinRejected | Cause::PinLocked | Cause::UserNotFound | Cause::IvMismatch => {
                    return Err(error);
                }
                // A failure that is worth another attempt takes precedence.
                cause if cause.is_temporary() => failure = Some(error),
                _ => failure = failure.or(Some(error)),
            },
        }
    }

    match failure {
        Some(error) if !any_works => Err(error),
        _ => Ok(()),
    }
}

/// The HSMs of one key store, as one process uses them. Dropping it ends the workers.
pub struct Cluster {
    common: Arc<Common>,
    members: Vec<Arc<Member>>,
    queue: Semaphore,
    /// Rotates the choice among equally busy members.
    turn: AtomicUsize,
    /// Each member's task holds a receiver until its worker has ended.
    stop: watch::Sender<()>,
}

/// A free session of a member.
struct Lease {
    member: usize,
    serving: Arc<Serving>,
    session: OwnedSemaphorePermit,
}

/// The failures of one call on one member.
#[derive(Clone, Default)]
struct Attempts {
    count: usize,
    last: Option<MemberError>,
}

impl Attempts {
    /// Returns the failure that rules out another attempt. A member that timed out gets a second one, once it
    /// has passed a health check.
    fn exhausted(&self) -> Option<&MemberError> {
        self.last
            .as_ref()
            .filter(|error| error.cause != Cause::TimedOut || self.count > 1)
    }
}

impl Cluster {
    /// Starts the members in the background. Each logs in, passes the self-test and receives the keys of
    /// `inventory` before it serves calls, and is restarted whenever it fails.
    ///
    /// A member that rejects the PIN never receives it again. The members in `rejected_by` never receive it.
    pub fn start(
        config: &ClusterConfig,
        worker: &WorkerCommand,
        password: &str,
        inventory: Inventory,
        rejected_by: &[String],
    ) -> Self {
        let common = Arc::new(Common {
            config: config.clone(),
            worker: worker.clone(),
            pin: config.pin_for(password),
            inventory,
            changes: watch::Sender::new(()),
        });
        let stop = watch::Sender::new(());
        let members = config.members.iter().map(|config| {
            let member = Arc::new(Member::new(config.clone(), Arc::clone(&common)));
            if rejected_by.contains(&config.name) {
                member.forbid_login();
            }
            tokio::spawn(Arc::clone(&member).supervise(stop.subscribe()));
            member
        });
        Self {
            members: members.collect(),
            queue: Semaphore::new(config.queued_calls_max as usize),
            turn: AtomicUsize::new(0),
            common,
            stop,
        }
    }

    /// Ends the workers, and waits until those in service have exited.
    pub async fn stop(&self) {
        self.stop.send_replace(());
        self.stop.closed().await;
    }

    /// Prevents further logins to a member, because it has rejected the PIN elsewhere. A worker that is
    /// logged in continues to serve.
    pub fn forbid_login(&self, member: &str) {
        self.members
            .iter()
            .filter(|it| it.name() == member)
            .for_each(|it| it.forbid_login());
    }

    /// Returns the state of every member, in the order of the configuration.
    pub fn status(&self) -> Vec<MemberStatus> {
        self.members.iter().map(|member| member.status()).collect()
    }

    /// Returns a receiver that is notified whenever [`Self::status`] may have changed.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.common.changes.subscribe()
    }

    /// Encrypts with AES-GCM. A member that lacks the key receives it first.
    ///
    /// # Errors
    /// Returns [`HsmError::Busy`], [`HsmError::Unavailable`], or [`HsmError::InvalidInput`] for too much
    /// data.
    pub async fn encrypt(&self, key: &HsmKey, aad: &[u8], plaintext: &[u8]) -> Result<Ciphertext, HsmError> {
        check_size(aad.len().max(plaintext.len()))?;
        let operation = Operation::Encrypt(crypt(key, aad, &[], plaintext));
        let response = self.perform(Some(key), &operation).await?;
        Ok(Ciphertext {
            iv: response.iv,
            body: response.data.to_vec(),
        })
    }

    /// Decrypts with AES-GCM. `body` ends with the tag.
    ///
    /// # Errors
    /// Returns [`HsmError::InvalidCiphertext`], or the errors of [`Self::encrypt`].
    pub async fn decrypt(
        &self,
        key: &HsmKey,
        aad: &[u8],
        iv: &[u8],
        body: &[u8],
    ) -> Result<Zeroizing<Vec<u8>>, HsmError> {
        check_size(aad.len())?;
        // A vendor's module never sees lengths that no encryption produces.
        let body_bytes = TAG_BYTES..=TAG_BYTES + DATA_BYTES_MAX;
        if ![IV_BYTES, APPENDED_IV_BYTES].contains(&iv.len()) || !body_bytes.contains(&body.len()) {
            return Err(HsmError::InvalidCiphertext);
        }
        let response = self
            .perform(Some(key), &Operation::Decrypt(crypt(key, aad, iv, body)))
            .await?;
        match response.outcome() {
            Outcome::Done => Ok(Zeroizing::new(response.data.to_vec())),
            _ => Err(HsmError::InvalidCiphertext),
        }
    }

    /// Returns random bytes from an HSM.
    ///
    /// # Errors
    /// As for [`Self::encrypt`].
    pub async fn random(&self, bytes: usize) -> Result<Zeroizing<Vec<u8>>, HsmError> {
        check_size(bytes)?;
        let response = self.perform(None, &Operation::Random(bytes as u32)).await?;
        Ok(Zeroizing::new(response.data.to_vec()))
    }

    fn enqueue(&self) -> Result<SemaphorePermit<'_>, HsmError> {
        self.queue.try_acquire().map_err(|_| HsmError::Busy)
    }

    /// Performs an operation on any member, and on the others if that one fails.
    async fn perform(&self, key: Option<&HsmKey>, operation: &Operation) -> Result<Response, HsmError> {
        let _queued = self.enqueue()?;
        let limit = self.common.config.timeout();
        let mut attempts = vec![Attempts::default(); self.members.len()];

        loop {
            let lease = self.lease(&attempts).await?;
            let member = &self.members[lease.member];
            let serving = &lease.serving;
            let result = match key {
                Some(key) => {
                    member
                        .call_with_key(serving, lease.session, key, operation, limit)
                        .await
                }
                None => {
                    member
                        .call_in(serving, lease.session, operation.clone(), limit)
                        .await
                }
            };

            match result {
                Ok(response) => return Ok(response),
                Err(error) => {
                    attempts[lease.member].count += 1;
                    attempts[lease.member].last = Some(error);
                }
            }
        }
    }

    fn wait_deadline(&self) -> Instant {
        Instant::now() + WAIT_MAX + 2 * self.common.config.timeout()
    }

    /// Waits for a session of the least busy member that the call may still try.
    async fn lease(&self, attempts: &[Attempts]) -> Result<Lease, HsmError> {
        let deadline = self.wait_deadline();
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);

        loop {
            let mut changes = self.changes();
            let mut ready = Vec::new();
            let mut reasons = Vec::new();
            let mut may_become_ready = false;
            for (index, member) in self.members.iter().enumerate() {
                let worker = match attempts[index].exhausted() {
                    Some(error) => Err(error.clone()),
                    None => member.worker(),
                };
                match worker {
                    Ok(Some(serving)) if !serving.is_suspect() => ready.push((index, serving)),
                    Ok(_) => {
                        may_become_ready = true;
                        reasons.push(member.error(Cause::TimedOut, "it is starting or being checked"));
                    }
                    Err(error) => reasons.push(error),
                }
            }

            let unavailable = || HsmError::Unavailable(join(&reasons));
            if ready.is_empty() && !may_become_ready {
                return Err(unavailable());
            }

            // Prefer the fewest failed attempts, then the most free sessions. Equal members take turns.
            let first = turn.checked_rem(ready.len()).unwrap_or_default();
            ready.rotate_left(first);
            ready.sort_by_cached_key(|(index, serving)| {
                (
                    attempts[*index].count,
                    std::cmp::Reverse(serving.sessions.available_permits()),
                )
            });

            tokio::select! {
                biased;
                _ = changes.changed() => {}
                lease = first_free_session(&ready) => return Ok(lease),
                () = sleep_until(deadline) => {
                    return Err(if ready.is_empty() { unavailable() } else { HsmError::Busy });
                }
            }
        }
    }
}

/// Queues for a session of every member, and returns the first that is free. Earlier members are preferred.
async fn first_free_session(members: &[(usize, Arc<Serving>)]) -> Lease {
    let wait = |(member, serving): &(usize, Arc<Serving>)| {
        let member = *member;
        let serving = Arc::clone(serving);
        Box::pin(async move {
            let Ok(session) = Arc::clone(&serving.sessions).acquire_owned().await else {
                return std::future::pending().await;
            };
            Lease {
                member,
                serving,
                session,
            }
        })
    };
    let mut waits: Vec<_> = members.iter().map(wait).collect();
    std::future::poll_fn(|context| {
        let mut polls = waits.iter_mut().map(|wait| wait.as_mut().poll(context));
        polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
    })
    .await
}

fn crypt(key: &HsmKey, aad: &[u8], iv: &[u8], data: &[u8]) -> Crypt {
    Crypt {
        name: key.name.clone(),
        aad: aad.to_vec(),
        iv: iv.to_vec(),
        data: protocol::secret(data.to_vec()),
    }
}

fn check_size(bytes: usize) -> Result<(), HsmError> {
    if bytes > DATA_BYTES_MAX {
        let problem = format!("{bytes} bytes exceed the limit of {DATA_BYTES_MAX} for one call to an HSM");
        return Err(HsmError::InvalidInput(problem));
    }
    Ok(())
}
