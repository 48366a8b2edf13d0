//! What travels with a call from its arrival to its answer: who calls for what, from where, under which request id, until when
//! an answer is of use, and what has been decided about it.

use super::conditions::{Members, parameters_of};
use kms_authz::{Action, Context, Parameters, Ruling};
use kms_domain::limits::REQUEST_ID_BYTES_MAX;
use kms_domain::vocabulary::{AccountId, Principal};
use kms_domain::{KmsError, Operation};
use kms_raft::View;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The longest that a call waits without an answer, whatever its caller allows. Callers are promised 5 s by their own
/// clocks: what is left of them is for the way of the question and of the answer.
pub const CALL_DURATION_MAX: Duration = Duration::from_millis(4_800);

/// The header, or metadata entry, that carries a caller's request id; every AWS SDK sends it.
pub const REQUEST_ID_HEADER: &str = "amz-sdk-invocation-id";

/// An authenticated call, for an operation of the service model unless `A` says otherwise.
#[derive(Debug)]
pub struct Call<A = Operation> {
    /// What is called.
    pub action: A,
    /// Who calls, from where and when.
    pub context: Context,
    /// The caller's id for this request, the same on every retry of it.
    pub request_id: Option<RequestId>,
    /// What the answer is called, where that is something else.
    pub answer_id: Option<String>,
    /// No answer is of use after this.
    pub deadline: Instant,
    /// A view that was read for this call after it had begun to arrive, if there was one to find out who calls.
    pub seen: Option<Seen>,
    /// What conditions of policies may read of its parameters.
    pub parameters: Parameters,
    /// Whether it was counted among the calls that its caller may make.
    pub(super) is_counted: AtomicBool,
    rulings: Mutex<Vec<Arc<Ruling>>>,
}

/// A view of the state, and when it was read.
#[derive(Debug, Clone)]
pub struct Seen {
    /// At least as new as anything that was answered before it was read.
    pub view: Arc<View>,
    /// When it had been read.
    pub since: Instant,
}

/// A request id: 1 to 128 visible ASCII characters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestId(String);

impl RequestId {
    /// Takes a caller's id; `None` when it is empty, too long, or has other characters.
    pub fn from_caller(text: &str) -> Option<Self> {
        let fits = (1..=REQUEST_ID_BYTES_MAX).contains(&text.len());
        (fits && text.bytes().all(|b| b.is_ascii_graphic())).then(|| Self(text.to_owned()))
    }

    /// Takes the value of [`REQUEST_ID_HEADER`], if there is one.
    ///
    /// # Errors
    /// When it is not a request id.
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

    /// An id for a caller that gave none, so that this node's own retries of one call happen at most once.
    pub fn random() -> Self {
        Self(format!("node:{}", uuid::Uuid::new_v4()))
    }

    /// The id.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Seen {
    /// A view that has just been read.
    pub fn now(view: Arc<View>) -> Self {
        Self {
            view,
            since: Instant::now(),
        }
    }
}

impl Call {
    /// The same call, of which it is known what it asks.
    pub(crate) fn asking(self, request: &impl Members) -> Self {
        Self {
            parameters: parameters_of(self.action, request),
            ..self
        }
    }
}

/// When a call that arrives now has had as long as its caller allows, at most [`CALL_DURATION_MAX`].
pub fn deadline(allowed: Option<Duration>) -> Instant {
    Instant::now() + allowed.unwrap_or(CALL_DURATION_MAX).min(CALL_DURATION_MAX)
}

impl<A: Copy + Into<Action>> Call<A> {
    /// A call of which nothing was decided yet.
    pub fn new(action: A, context: Context, request_id: Option<RequestId>, deadline: Instant) -> Self {
        Self {
            action,
            context,
            request_id,
            answer_id: None,
            deadline,
            seen: None,
            parameters: Parameters::default(),
            is_counted: AtomicBool::new(false),
            rulings: Mutex::default(),
        }
    }

    /// The authenticated principal.
    pub fn principal(&self) -> &Principal {
        self.context.caller.principal()
    }

    /// The account the caller acts in.
    pub fn account(&self) -> AccountId {
        self.principal().account()
    }

    /// Begins to decide anew, on another state: what was decided before does not count.
    pub(crate) fn clear_rulings(&self) {
        self.decided().clear();
    }

    /// Remembers what was decided.
    pub(crate) fn record_ruling(&self, ruling: &Arc<Ruling>) {
        self.decided().push(Arc::clone(ruling));
    }

    /// What was decided about this call last.
    pub(crate) fn decided(&self) -> MutexGuard<'_, Vec<Arc<Ruling>>> {
        self.rulings.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
