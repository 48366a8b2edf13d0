//! The client of a previous KMS, which it only asks to decrypt. Nothing here authorizes a call.

mod key_checks;
mod refused_calls;

pub use key_checks::KeyAccess;

use crate::config::{Config, PreviousKmsSection};
use crate::errors::OperationError;
use key_checks::KeyChecks;
use kms_client::{Credentials, Error, KmsApi, read_aws_credentials};
use kms_crypto::SecretBytes;
use kms_domain::KmsError;
use kms_domain::vocabulary::{AccountId, EncryptionContext, KeyArn, KeyId, RegionName};
use refused_calls::RefusedCalls;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

/// The time limit of a call. It leaves time to authorize the result, and to report a failure before the deadline.
const TIMEOUT: Duration = Duration::from_secs(2);
const CALLS_AT_ONCE_MAX: usize = 128;
/// The time between probes, which the service may bill and log. After a failure they are more frequent.
const PROBE_INTERVAL: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
const INVALID_CIPHERTEXT: &str = "InvalidCiphertextException";
/// The exceptions with which a working service refuses one key. Any caller can cause them with a stray ciphertext.
const KEY_REFUSALS: [&str; 5] = [
    "AccessDeniedException",
    "DisabledException",
    "InvalidKeyUsageException",
    "KMSInvalidStateException",
    "NotFoundException",
];

/// The previous KMS of one account in one region.
pub struct PreviousKms {
    /// The account.
    pub account: AccountId,
    /// The region in the ARNs of its keys.
    pub region: RegionName,
    section: PreviousKmsSection,
    api: KmsApi,
    permits: Semaphore,
    health: Mutex<Health>,
}

struct Health {
    /// Why the service is unusable, until a probe succeeds.
    outage: Option<String>,
    /// The number of calls that have set `outage`.
    failed_calls: u64,
    keys: KeyChecks,
    calls: RefusedCalls,
}

/// A plaintext that no caller may receive until it is authorized for the key.
pub struct Opened {
    /// The key that the previous KMS used.
    pub key: KeyArn,
    /// The plaintext.
    pub plaintext: SecretBytes,
}

impl PreviousKms {
    /// Creates the configured clients, without connecting.
    ///
    /// # Errors
    /// If a CA is unusable.
    pub fn all(config: &Config) -> Result<Vec<Arc<Self>>, String> {
        let sections = config.previous_kms_sections()?.into_iter();
        sections
            .map(|((account, region), section)| {
                let api = KmsApi::new(
                    region.as_str(),
                    section.endpoint.as_deref(),
                    section.ca.as_deref(),
                );
                Ok(Arc::new(Self {
                    account,
                    region,
                    section: section.clone(),
                    api: api.map_err(|error| format!("previous_kms: {error}"))?,
                    permits: Semaphore::new(CALLS_AT_ONCE_MAX),
                    health: Mutex::new(Health {
                        outage: Some("it has not responded yet".to_owned()),
                        failed_calls: 0,
                        keys: KeyChecks::default(),
                        calls: RefusedCalls::default(),
                    }),
                }))
            })
            .collect()
    }

    /// Decrypts a ciphertext, with `key` if the caller has named one.
    ///
    /// # Errors
    /// The service's verdict on the ciphertext or its key, or else a retryable error.
    pub async fn decrypt(
        &self,
        key: Option<&KeyArn>,
        context: &EncryptionContext,
        ciphertext: &[u8],
    ) -> Result<Opened, OperationError> {
        let result = match self.permits.try_acquire() {
            Ok(_permit) => {
                let result = self.send(key, context, ciphertext).await;
                self.record_call(key, context, &result);
                result.map_err(|error| self.error_for_caller(&error))
            }
            Err(_) => Err(OperationError::Throttled(
                "too many calls are waiting for the previous KMS; try again".into(),
            )),
        };
        let outcome = match &result {
            Ok(_) => "ok",
            Err(OperationError::Kms(KmsError::InvalidCiphertext | KmsError::IncorrectKey)) => "invalid",
            Err(_) => "failed",
        };
        metrics::counter!("kms_previous_kms_calls_total", "outcome" => outcome).increment(1);
        result
    }

    /// Checks that the service responds and accepts the credentials, until the node stops.
    pub async fn probe_periodically(self: Arc<Self>) {
        let mut due_at = Instant::now();
        loop {
            if Instant::now() >= due_at || self.health().outage.is_some() {
                self.probe().await;
                due_at = Instant::now() + PROBE_INTERVAL;
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Sends one probe. Its result is discarded if a call fails meanwhile, because the outage may be newer.
    async fn probe(&self) {
        let failed_calls = self.health().failed_calls;
        let outage = match self.send(None, &EncryptionContext::default(), b"probe").await {
            Err(Error::Rejected { exception, .. }) if exception == INVALID_CIPHERTEXT => None,
            other => other.err().map(|error| error.to_string()),
        };
        let mut health = self.health();
        if health.failed_calls == failed_calls {
            health.outage = outage;
        }
    }

    /// Describes an outage, or else the keys that the service refuses, for operators.
    pub fn problem(&self) -> Option<String> {
        let health = self.health();
        if let Some(cause) = &health.outage {
            return Some(format!("the previous KMS of account {self} is unusable: {cause}"));
        }
        if let Some(refusals) = health.keys.describe_refusals() {
            return Some(format!("the previous KMS of account {self} refuses {refusals}"));
        }
        let calls = health.calls.describe()?;
        Some(format!("the previous KMS of account {self} has refused {calls}"))
    }

    /// Records a call's success or refusal, unless that is about a key which needs no further report.
    fn record_call(&self, key: Option<&KeyArn>, context: &EncryptionContext, result: &Result<Opened, Error>) {
        let mut health = self.health();
        match result {
            Ok(opened) => health.calls.record_success(opened.key.key_id, context),
            Err(Error::Rejected { exception, text, .. }) if KEY_REFUSALS.contains(&exception.as_str()) => {
                let key_id = key.map(|key| key.key_id).or_else(|| key_id_in(text));
                let is_reported_or_foreign = key_id.is_some_and(|key_id| {
                    matches!(health.keys.access(key_id), None | Some(KeyAccess::Refused(_)))
                });
                if !is_reported_or_foreign {
                    health.calls.record_refusal(key_id, context, text);
                }
            }
            Err(_) => {}
        }
    }

    /// Reads the credentials, which another program may renew.
    pub(crate) fn credentials(&self) -> Result<Credentials, Error> {
        read_aws_credentials(&self.section.credentials_file, self.section.profile.as_deref())
    }

    async fn send(
        &self,
        key: Option<&KeyArn>,
        context: &EncryptionContext,
        ciphertext: &[u8],
    ) -> Result<Opened, Error> {
        let key = key.map(KeyArn::to_text);
        let context = context
            .pairs()
            .map(|(name, value)| (name, value.to_owned()))
            .collect();
        let decrypted = self
            .api
            .decrypt(self.credentials()?, key.as_deref(), context, ciphertext, TIMEOUT)
            .await?;
        Ok(Opened {
            key: decrypted
                .key_arn
                .parse()
                .map_err(|_| Error::Call("the response to Decrypt has no valid key ARN".into()))?,
            plaintext: SecretBytes::copy_of(&decrypted.plaintext),
        })
    }

    /// Records a failure. The caller gets no details, because they can name a key that it may not use.
    fn error_for_caller(&self, error: &Error) -> OperationError {
        let cause = match error {
            Error::Rejected { exception, .. } if exception == INVALID_CIPHERTEXT => {
                return KmsError::InvalidCiphertext.into();
            }
            Error::Rejected { exception, .. } if exception == "IncorrectKeyException" => {
                return KmsError::IncorrectKey.into();
            }
            Error::Rejected { exception, .. } if KEY_REFUSALS.contains(&exception.as_str()) => {
                tracing::info!(account = %self.account, %error, "the previous KMS refused a ciphertext");
                self.health().keys.record_refused_call();
                return KmsError::AccessDenied(format!(
                    "The previous KMS refused this ciphertext with {exception}. If it belongs to an adopted key, an \
                     operator must run `kmsctl status`."
                ))
                .into();
            }
            Error::Rejected { exception, .. } if exception == "ValidationException" => {
                return KmsError::Validation(
                    "The previous KMS rejected this ciphertext or its context.".into(),
                )
                .into();
            }
            Error::Rejected { exception, .. } => format!("responded to this node with {exception}"),
            _ => "cannot be reached".to_owned(),
        };

        tracing::warn!(account = %self.account, %error, "a call to the previous KMS failed");
        let mut health = self.health();
        health.outage = Some(error.to_string());
        health.failed_calls += 1;
        KmsError::DependencyTimeout(format!("Only the previous KMS can decrypt this ciphertext, and it {cause}. Try again; if this lasts, an operator must run `kmsctl status`.")).into()
    }

    fn health(&self) -> MutexGuard<'_, Health> {
        self.health.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the id in the key ARN that a refusal quotes, as those of AWS often do.
fn key_id_in(text: &str) -> Option<KeyId> {
    let (_, rest) = text.split_once(":key/")?;
    let mut words = rest.split(|character: char| !character.is_ascii_alphanumeric() && character != '-');
    words.next()?.parse().ok()
}

impl fmt::Display for PreviousKms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in {}", self.account, self.region)
    }
}

impl fmt::Debug for Opened {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Opened")
            .field("key", &self.key)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
