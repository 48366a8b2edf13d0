//! The per-call data: caller, action, request id, deadline and authorization decisions.

use crate::CallAction;
use crate::batch::Batch;
use crate::conditions::{Members, parameters_of};
use crate::stand_in::Routing;
use http::{HeaderMap, HeaderName};
use kms_authz::{Context, Parameters, Ruling};
use kms_domain::limits::REQUEST_ID_BYTES_MAX;
use kms_domain::vocabulary::{AccountId, Principal, RegionName};
use kms_domain::{KmsError, Operation};
use kms_key_stores::KmsCall;
use kms_platform::errors::OperationError;
use kms_platform::previous_kms::Opened;
use kms_raft::View;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The maximum duration of a call, even if the caller allows more. Callers are guaranteed a response within 5
/// s, and the remaining 200 ms are for the network.
pub const CALL_DURATION_MAX: Duration = Duration::from_millis(4_800);

/// A caller that leaves after waiting this long is taken to have timed out.
const LONG_WAIT: Duration = Duration::from_secs(1);

/// The HTTP header or gRPC metadata key that carries the caller's request id. Every AWS SDK sends it.
pub const REQUEST_ID_HEADER: &str = "amz-sdk-invocation-id";

/// An authenticated call. `A` is the type of its action, by default a KMS operation.
#[derive(Debug)]
pub struct Call<A = Operation> {
    /// The requested action.
    pub action: A,
    /// The caller, its address and the arrival time.
    pub context: Context,
    /// Collects the facts that decide whether a failed call goes to a stand-in partner, if it could.
    pub routing: Option<Arc<Routing>>,
    /// The region that forwarded the call to this one, if any.
    pub forwarded_by: Option<RegionName>,
    /// The caller's id for this request, which stays the same across retries.
    pub request_id: Option<RequestId>,
    /// The request id returned to the caller and written to the audit record, if it differs from
    /// `request_id`.
    pub response_id: Option<String>,
    /// When the call was created.
    pub(crate) began: Instant,
    /// The time at which the call times out.
    pub deadline: Instant,
    /// The view that authentication read after the call arrived, if any. A read-only operation reuses it to
    /// save a round trip to the leader.
    pub timed_view: Option<TimedView>,
    /// When authentication read a linearizable view, if it did, even if the view was not kept. The node's own
    /// view has been at least as new since then.
    pub read_at: Option<Instant>,
    /// The request parameters that policy conditions can read.
    pub parameters: Parameters,
    /// The batch operation, if the call is one. `action` is then that of its items.
    pub batch: Option<Batch>,
    /// Whether the call has already been counted against the rate limits.
    pub(crate) is_counted: AtomicBool,
    /// Whether another account was using the node when the call arrived. The call is then scheduled.
    pub(crate) shares_node: bool,
    rulings: Mutex<Vec<Arc<Ruling>>>,
    previous_responses: Mutex<BTreeMap<usize, PreviousResponse>>,
    /// See [`Call::log_index`]; 0 if there is none.
    log_index: AtomicU64,
}

/// What a previous KMS has responded about one ciphertext.
pub type PreviousResponse = Result<Arc<Opened>, OperationError>;

/// A linearizable view of the state and the time at which it was read.
#[derive(Debug, Clone)]
pub struct TimedView {
    /// Includes every change that was acknowledged before the read started.
    pub view: Arc<View>,
    /// When the read completed.
    pub read_at: Instant,
}

/// A request id: 1 to 128 visible ASCII characters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestId(String);

impl RequestId {
    /// Validates a caller's id. Returns `None` if it is empty, too long or contains other characters.
    pub fn from_caller(text: &str) -> Option<Self> {
        let fits = (1..=REQUEST_ID_BYTES_MAX).contains(&text.len());
        (fits && text.bytes().all(|b| b.is_ascii_graphic())).then(|| Self(text.to_owned()))
    }

    /// Parses the value of [`REQUEST_ID_HEADER`], if present.
    ///
    /// # Errors
    /// If the value is not a valid request id.
    pub fn from_header(value: Option<&[u8]>) -> Result<Option<Self>, KmsError> {
        let Some(value) = value else {
            return Ok(None);
        };
        let id = std::str::from_utf8(value).ok().and_then(Self::from_caller);
        id.map(Some).ok_or_else(|| {
            KmsError::Validation(format!(
                "{REQUEST_ID_HEADER} must be 1 to {REQUEST_ID_BYTES_MAX} visible ASCII characters"
            ))
        })
    }

    /// Generates an id for a caller that sent none, so that the node's own retries apply a change at most
    /// once.
    pub fn random() -> Self {
        Self(format!("node:{}", uuid::Uuid::new_v4()))
    }

    /// The id as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TimedView {
    /// Wraps a view that has just been read.
    pub fn now(view: Arc<View>) -> Self {
        Self {
            view,
            read_at: Instant::now(),
        }
    }
}

impl Call {
    /// Fills in the condition key values from the parsed request.
    pub fn with_request(self, request: &impl Members) -> Self {
        Self {
            parameters: parameters_of(self.action, request),
            ..self
        }
    }
}

impl KmsCall for Call {
    fn operation(&self) -> Operation {
        self.action
    }

    fn context(&self) -> &Context {
        &self.context
    }

    fn audited_id(&self) -> Option<&str> {
        self.response_id
            .as_deref()
            .or(self.request_id.as_ref().map(RequestId::as_str))
    }
}

/// The deadline of a call that arrives now: after the caller's timeout, or at most [`CALL_DURATION_MAX`].
pub fn deadline(allowed: Option<Duration>) -> Instant {
    Instant::now() + allowed.unwrap_or(CALL_DURATION_MAX).min(CALL_DURATION_MAX)
}

impl<A: CallAction> Call<A> {
    /// Creates a call with no authorization decisions yet.
    pub fn new(action: A, context: Context, request_id: Option<RequestId>, deadline: Instant) -> Self {
        Self {
            action,
            context,
            request_id,
            response_id: None,
            routing: None,
            forwarded_by: None,
            began: Instant::now(),
            deadline,
            timed_view: None,
            read_at: None,
            parameters: Parameters::default(),
            batch: None,
            is_counted: AtomicBool::new(false),
            shares_node: false,
            rulings: Mutex::default(),
            previous_responses: Mutex::default(),
            log_index: AtomicU64::new(0),
        }
    }

    /// The authenticated principal.
    pub fn principal(&self) -> &Principal {
        self.context.caller.principal()
    }

    /// The caller's account.
    pub fn account(&self) -> AccountId {
        self.principal().account()
    }

    /// Returns the outcome of the call if it is dropped now, without a result.
    pub(crate) fn interruption(&self) -> OperationError {
        interruption_after(
            self.began.elapsed(),
            self.deadline.saturating_duration_since(self.began),
        )
    }

    /// Discards earlier authorization decisions before the call is evaluated on a newer state.
    pub fn clear_rulings(&self) {
        self.rulings().clear();
    }

    /// Records an authorization decision for the audit trail and the guard.
    pub(crate) fn record_ruling(&self, ruling: &Arc<Ruling>) {
        self.rulings().push(Arc::clone(ruling));
    }

    /// Records, for the audit trail, that the log has the call's change at `index` or before.
    pub(crate) fn record_log_index(&self, index: u64) {
        self.log_index.fetch_max(index, Ordering::Relaxed);
    }

    /// The log index from which on the state has all of the call's changes, if it made any.
    pub(crate) fn log_index(&self) -> Option<u64> {
        Some(self.log_index.load(Ordering::Relaxed)).filter(|index| *index > 0)
    }

    /// The ciphertexts that were sent to a previous KMS, by their positions in the request. The responses are kept, so
    /// that the call can be decided again without asking again.
    pub fn previous_responses(&self) -> MutexGuard<'_, BTreeMap<usize, PreviousResponse>> {
        self.previous_responses
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// The authorization decisions of the latest attempt.
    pub(crate) fn rulings(&self) -> MutexGuard<'_, Vec<Arc<Ruling>>> {
        self.rulings.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Distinguishes a caller that timed out from one that no longer needs the response. Both just cancel the
/// call. A gRPC client's timer often expires a little before the node's, and an HTTP client does not send its
/// timeout at all.
fn interruption_after(waited: Duration, allowed: Duration) -> OperationError {
    if waited >= LONG_WAIT.min(allowed / 2) {
        OperationError::deadline_exceeded()
    } else {
        OperationError::Cancelled
    }
}

/// Returns the request id that the caller sent, if any. An invalid id turns `request` into an error, so that
/// the call is rejected and audited.
pub fn request_id<Q>(headers: &HeaderMap, request: &mut Result<Q, OperationError>) -> Option<RequestId> {
    static REQUEST_ID: HeaderName = HeaderName::from_static(REQUEST_ID_HEADER);
    let value = headers.get(&REQUEST_ID).map(|value| value.as_bytes());
    RequestId::from_header(value).unwrap_or_else(|invalid| {
        *request = Err(invalid.into());
        None
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caller_that_leaves_after_a_long_wait_has_timed_out() {
        for (waited, allowed, outcome) in [
            (49, 100, "cancelled"),
            (50, 100, "timeout"),
            (999, 4_800, "cancelled"),
            (1_000, 4_800, "timeout"),
        ] {
            let error = interruption_after(Duration::from_millis(waited), Duration::from_millis(allowed));
            assert_eq!(error.outcome(), outcome, "{waited} of {allowed} ms");
        }
    }

    #[test]
    fn request_id_is_1_to_128_visible_ascii_characters() {
        assert!(RequestId::from_caller("a").is_some());
        assert!(RequestId::from_caller(&"x".repeat(128)).is_some());
        assert!(RequestId::from_caller("").is_none());
        assert!(RequestId::from_caller(&"x".repeat(129)).is_none());
        assert!(RequestId::from_caller("two words").is_none());
        assert!(RequestId::from_caller("ü").is_none());
    }
}
