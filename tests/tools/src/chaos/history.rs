//! The record of a run's requests, outcomes and observations. `traffic` and `watch` write it; `validate`
//! reads it.

use kms_harness::client::{exception, is_unknown};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tonic::Status;

/// A region name or key id, shared by the many events that refer to it.
pub type Name = Arc<str>;

/// Microseconds since the run began.
pub type Moment = u64;

/// How long after its start a request with an unknown outcome may still take effect. This is twice the
/// server's longest timeout.
pub const LATE_EFFECT_MAX: Duration = Duration::from_secs(10);

/// An operation that the oracle checks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// CreateKey.
    CreateKey {
        /// Whether the key is a multi-Region key.
        multi_region: bool,
    },
    /// ReplicateKey.
    ReplicateKey {
        /// The new replica's region.
        to: Name,
    },
    /// UpdatePrimaryRegion.
    UpdatePrimaryRegion {
        /// The region that is to become primary.
        to: Name,
    },
    /// EnableKey.
    EnableKey,
    /// DisableKey.
    DisableKey,
    /// RotateKeyOnDemand.
    RotateKeyOnDemand,
    /// UpdateKeyDescription, with a counter as the description.
    UpdateKeyDescription {
        /// The counter value.
        number: u64,
    },
    /// Encrypt.
    Encrypt,
    /// Decrypt.
    Decrypt,
    /// One item of BatchEncrypt.
    BatchEncrypt,
    /// One item of BatchDecrypt.
    BatchDecrypt,
    /// One item of BatchReEncrypt. The event's key is the destination.
    BatchReEncrypt {
        /// The source key.
        from: Name,
    },
    /// One item of BatchGenerateDataKey.
    BatchGenerateDataKey,
}

/// [`Operation`] without its parameters, as the report counts it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// CreateKey of a single-Region key.
    CreateKey,
    /// CreateKey of a multi-Region key.
    CreateMultiRegionKey,
    /// ReplicateKey.
    ReplicateKey,
    /// UpdatePrimaryRegion.
    UpdatePrimaryRegion,
    /// EnableKey.
    EnableKey,
    /// DisableKey.
    DisableKey,
    /// RotateKeyOnDemand.
    RotateKeyOnDemand,
    /// UpdateKeyDescription.
    UpdateKeyDescription,
    /// Encrypt.
    Encrypt,
    /// Decrypt.
    Decrypt,
    /// One item of BatchEncrypt.
    BatchEncrypt,
    /// One item of BatchDecrypt.
    BatchDecrypt,
    /// One item of BatchReEncrypt.
    BatchReEncrypt,
    /// One item of BatchGenerateDataKey.
    BatchGenerateDataKey,
}

impl Kind {
    /// Every kind, in the report's order.
    pub const ALL: [Self; 14] = [
        Self::CreateKey,
        Self::CreateMultiRegionKey,
        Self::ReplicateKey,
        Self::UpdatePrimaryRegion,
        Self::EnableKey,
        Self::DisableKey,
        Self::RotateKeyOnDemand,
        Self::UpdateKeyDescription,
        Self::Encrypt,
        Self::Decrypt,
        Self::BatchEncrypt,
        Self::BatchDecrypt,
        Self::BatchReEncrypt,
        Self::BatchGenerateDataKey,
    ];
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::CreateKey => "CreateKey",
            Self::CreateMultiRegionKey => "CreateKey, multi-Region",
            Self::ReplicateKey => "ReplicateKey",
            Self::UpdatePrimaryRegion => "UpdatePrimaryRegion",
            Self::EnableKey => "EnableKey",
            Self::DisableKey => "DisableKey",
            Self::RotateKeyOnDemand => "RotateKeyOnDemand",
            Self::UpdateKeyDescription => "UpdateKeyDescription",
            Self::Encrypt => "Encrypt",
            Self::Decrypt => "Decrypt",
            Self::BatchEncrypt => "BatchEncrypt items",
            Self::BatchDecrypt => "BatchDecrypt items",
            Self::BatchReEncrypt => "BatchReEncrypt items",
            Self::BatchGenerateDataKey => "BatchGenerateDataKey items",
        })
    }
}

impl Operation {
    /// The operation's kind.
    pub const fn kind(&self) -> Kind {
        match self {
            Self::CreateKey { multi_region: false } => Kind::CreateKey,
            Self::CreateKey { multi_region: true } => Kind::CreateMultiRegionKey,
            Self::ReplicateKey { .. } => Kind::ReplicateKey,
            Self::UpdatePrimaryRegion { .. } => Kind::UpdatePrimaryRegion,
            Self::EnableKey => Kind::EnableKey,
            Self::DisableKey => Kind::DisableKey,
            Self::RotateKeyOnDemand => Kind::RotateKeyOnDemand,
            Self::UpdateKeyDescription { .. } => Kind::UpdateKeyDescription,
            Self::Encrypt => Kind::Encrypt,
            Self::Decrypt => Kind::Decrypt,
            Self::BatchEncrypt => Kind::BatchEncrypt,
            Self::BatchDecrypt => Kind::BatchDecrypt,
            Self::BatchReEncrypt { .. } => Kind::BatchReEncrypt,
            Self::BatchGenerateDataKey => Kind::BatchGenerateDataKey,
        }
    }
}

/// How a call ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The call succeeded.
    Acknowledged,
    /// The call was definitely rejected with this exception. It had no effect and never will.
    Refused(String),
    /// There was no definite response, so the call may or may not take effect.
    Unknown,
}

impl Outcome {
    /// Classifies the status of a failed call.
    pub fn of(status: &Status) -> Self {
        if is_unknown(status) {
            return Self::Unknown;
        }
        let named = exception(status);
        Self::Refused(if named.is_empty() {
            format!("{:?}: {}", status.code(), status.message())
        } else {
            named
        })
    }
}

/// One call, or one item of a batch, and its outcome.
#[derive(Debug, Clone)]
pub struct Event {
    /// The region that received the request.
    pub region: Name,
    /// The key's id; empty for a CreateKey that was not acknowledged.
    pub key: Name,
    /// The operation.
    pub operation: Operation,
    /// The time just before the request was sent.
    pub began: Moment,
    /// The time just after the response arrived or the call timed out.
    pub ended: Moment,
    /// The outcome.
    pub outcome: Outcome,
}

impl Event {
    /// Returns whether the call succeeded.
    pub fn acknowledged(&self) -> bool {
        self.outcome == Outcome::Acknowledged
    }

    /// Returns the latest time at which the call can have taken effect, or `None` if it was rejected.
    pub fn effect_until(&self) -> Option<Moment> {
        match self.outcome {
            Outcome::Acknowledged => Some(self.ended),
            Outcome::Refused(_) => None,
            Outcome::Unknown => Some(self.ended.max(self.began + micros(LATE_EFFECT_MAX))),
        }
    }
}

/// Converts a duration to microseconds, the unit of [`Moment`].
pub fn micros(duration: Duration) -> Moment {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// An encryption context.
pub type Context = BTreeMap<String, String>;

/// The number of successful items for each operation name and encryption context.
pub type ItemCounts = BTreeMap<(String, Context), u64>;

/// A batch that received its results.
#[derive(Debug, Clone)]
pub struct Batch {
    /// The region that received the request.
    pub region: Name,
    /// The id of the node that responded.
    pub node: u64,
    /// When the results arrived.
    pub ended: std::time::SystemTime,
    /// The request id, which no other call has.
    pub request_id: String,
    /// The items that succeeded.
    pub acknowledged: ItemCounts,
}

/// A ciphertext that a call returned, with its plaintext.
#[derive(Debug, Clone)]
pub struct Ciphertext {
    /// The key's id.
    pub key: Name,
    /// The region that encrypted it.
    pub region: Name,
    /// The ciphertext.
    pub blob: Vec<u8>,
    /// Its encryption context.
    pub context: Context,
    /// The plaintext that Decrypt must return.
    pub plaintext: Vec<u8>,
}

/// An acknowledged rotation, with the key materials that linearizable reads listed before and after it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rotated {
    /// The key.
    pub key: Name,
    /// The region that received the request.
    pub region: Name,
    /// Ids of all materials before the call.
    pub before: BTreeSet<String>,
    /// Ids of all materials after the response.
    pub after: BTreeSet<String>,
}

/// An observation that a region reported itself as a key's primary.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    /// The key.
    pub key: Name,
    /// The epoch's counter.
    pub counter: u64,
    /// The primary region that the epoch names.
    pub epoch_region: String,
    /// The incarnation of that region.
    pub incarnation: String,
    /// The region that claims the role.
    pub claimant: Name,
}

/// A violation of a guarantee.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The guarantee that was violated.
    pub guarantee: &'static str,
    /// A description of the violation.
    pub what: String,
}

impl Finding {
    /// Creates a finding.
    pub fn new(guarantee: &'static str, what: impl Into<String>) -> Self {
        Self {
            guarantee,
            what: what.into(),
        }
    }

    /// Creates a finding that quotes an error with its causes.
    pub fn broken(guarantee: &'static str, error: &anyhow::Error) -> Self {
        Self::new(guarantee, format!("{error:#}"))
    }
}

#[derive(Debug, Default)]
struct Records {
    events: Vec<Event>,
    ciphertexts: Vec<Arc<Ciphertext>>,
    batches: Vec<Batch>,
    rotated: Vec<Rotated>,
    claims: BTreeMap<Claim, Moment>,
    findings: Vec<Finding>,
    /// For each region, the time until which it may lack key material that other regions already encrypt
    /// with.
    behind: BTreeMap<String, Moment>,
}

/// Everything recorded during one run.
#[derive(Debug)]
pub struct History {
    began: Instant,
    records: Mutex<Records>,
}

impl Default for History {
    fn default() -> Self {
        Self {
            began: Instant::now(),
            records: Mutex::default(),
        }
    }
}

impl History {
    /// Returns the current time.
    pub fn now(&self) -> Moment {
        micros(self.began.elapsed())
    }

    /// Records a call.
    pub fn event(&self, event: Event) {
        self.records().events.push(event);
    }

    /// Records that keys may rotate without `region`, which has `time` from now to catch up.
    pub fn left_behind(&self, region: &str, time: Duration) {
        let until = self.now().saturating_add(micros(time));
        self.records().behind.insert(region.to_owned(), until);
    }

    /// Returns whether `region` is still allowed to be catching up.
    pub fn is_behind(&self, region: &str) -> bool {
        self.records()
            .behind
            .get(region)
            .is_some_and(|until| self.now() < *until)
    }

    /// Records a ciphertext.
    pub fn ciphertext(&self, ciphertext: Ciphertext) {
        self.records().ciphertexts.push(Arc::new(ciphertext));
    }

    /// Records a batch that received its results.
    pub fn batch(&self, batch: Batch) {
        self.records().batches.push(batch);
    }

    /// All batches that received their results.
    pub fn batches(&self) -> Vec<Batch> {
        self.records().batches.clone()
    }

    /// Records an acknowledged rotation.
    pub fn rotated(&self, rotated: Rotated) {
        self.records().rotated.push(rotated);
    }

    /// All acknowledged rotations whose materials were read.
    pub fn rotations(&self) -> Vec<Rotated> {
        self.records().rotated.clone()
    }

    /// Records primary role claims, keeping the time at which each was first seen.
    pub fn claims(&self, claims: impl IntoIterator<Item = Claim>) {
        let now = self.now();
        let mut records = self.records();
        for claim in claims {
            records.claims.entry(claim).or_insert(now);
        }
    }

    /// Records a violation detected during the run.
    pub fn finding(&self, finding: Finding) {
        self.records().findings.push(finding);
    }

    /// All calls, in the order in which they ended.
    pub fn events(&self) -> Vec<Event> {
        self.records().events.clone()
    }

    /// All ciphertexts.
    pub fn ciphertexts(&self) -> Vec<Arc<Ciphertext>> {
        self.records().ciphertexts.clone()
    }

    /// Returns the ciphertext at index `number`, modulo their count.
    pub fn some_ciphertext(&self, number: u64) -> Option<Arc<Ciphertext>> {
        let records = self.records();
        let count = u64::try_from(records.ciphertexts.len()).unwrap_or(u64::MAX);
        let index = usize::try_from(number.checked_rem(count)?).ok()?;
        records.ciphertexts.get(index).cloned()
    }

    /// Returns the last ciphertext that was recorded for `key`.
    pub fn newest_ciphertext(&self, key: &str) -> Option<Arc<Ciphertext>> {
        let records = self.records();
        records
            .ciphertexts
            .iter()
            .rfind(|ciphertext| *ciphertext.key == *key)
            .cloned()
    }

    /// All claims, with the time at which each was first seen.
    pub fn all_claims(&self) -> BTreeMap<Claim, Moment> {
        self.records().claims.clone()
    }

    /// All violations detected during the run.
    pub fn findings(&self) -> Vec<Finding> {
        self.records().findings.clone()
    }

    fn records(&self) -> MutexGuard<'_, Records> {
        // Poisoning is harmless, because each record is added in one step.
        self.records
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}
