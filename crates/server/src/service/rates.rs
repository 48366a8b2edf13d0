//! Per-node rate limits for each account and each caller, so that one runaway client cannot starve the
//! others. No limits apply unless they are configured.

use super::call::Call;
use crate::bucket::{Bucket, Rate};
use crate::config::Rates as Configured;
use crate::errors::OperationError;
use kms_authz::{Action, Caller};
use moka::sync::Cache;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The message of AWS KMS, which some tools match on.
pub(super) const EXCEEDED: &str =
    "You have exceeded the rate at which you may call KMS. Reduce the frequency of your calls.";

/// The maximum number of token buckets. An idle bucket is dropped, which is safe because it has refilled by
/// then.
const BUCKETS_MAX: u64 = 100_000;
const BUCKET_IDLE_MAX: Duration = Duration::from_secs(10);

/// The token buckets of accounts and callers.
pub(crate) struct Rates {
    limits: Configured,
    /// Indexed by account id or caller ARN, and by whether the operation is cryptographic.
    buckets: Cache<(String, bool), Arc<Mutex<Bucket>>>,
}

impl Rates {
    pub(crate) fn new(limits: Configured) -> Self {
        for warning in limits.warnings() {
            tracing::warn!("{warning}");
        }
        let buckets = Cache::builder()
            .max_capacity(BUCKETS_MAX)
            .time_to_idle(BUCKET_IDLE_MAX)
            .build();
        Self { limits, buckets }
    }

    /// Counts a call against the rate limits of its caller and account. Operators are exempt. Counting the
    /// same call again has no effect.
    ///
    /// # Errors
    /// [`OperationError::Throttled`] if the account or the caller has exceeded its rate.
    pub(crate) fn count<A: Copy + Into<Action>>(&self, call: &Call<A>) -> Result<(), OperationError> {
        match call.is_counted.swap(true, Ordering::Relaxed) || self.admit(call, 1) == 1 {
            true => Ok(()),
            false => Err(OperationError::Throttled(EXCEEDED.to_owned())),
        }
    }

    /// Counts `wanted` calls like `call`, and returns how many of them are within the rate limits.
    pub(super) fn admit<A: Copy + Into<Action>>(&self, call: &Call<A>, wanted: usize) -> usize {
        if matches!(call.context.caller, Caller::Operator(_)) {
            return wanted;
        }
        let uses_keys = matches!(call.action.into(), Action::Kms(operation) if operation.uses_keys());
        let (of_account, of_caller) = match uses_keys {
            true => (self.limits.uses_per_account, self.limits.uses_per_caller),
            false => (self.limits.others_per_account, self.limits.others_per_caller),
        };
        // Check the caller first, so that a throttled caller does not consume the account's tokens.
        let wanted = self.take(wanted, (of_caller, uses_keys), || {
            call.principal().arn().to_owned()
        });
        self.take(wanted, (of_account, uses_keys), || call.account().to_string())
    }

    fn take(
        &self,
        wanted: usize,
        (per_second, uses_keys): (Option<u32>, bool),
        who: impl FnOnce() -> String,
    ) -> usize {
        let Some(per_second) = per_second.map(f64::from) else {
            return wanted;
        };
        let rate = Rate {
            burst: per_second,
            per_second,
        };
        let now = Instant::now();
        let full = || Arc::new(Mutex::new(Bucket::full(rate, now)));
        let bucket = self.buckets.get_with((who(), uses_keys), full);
        let mut bucket = bucket.lock().unwrap_or_else(PoisonError::into_inner);
        bucket.take_up_to(wanted, rate, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_domain::Operation;

    fn call_as(arn: &str, operation: Operation) -> Call {
        let mut call = crate::testing::call(operation, Duration::from_secs(1));
        call.context.caller = Caller::Administrator(arn.parse().unwrap());
        call
    }

    #[test]
    fn throttled_caller_does_not_exhaust_the_account_limit() {
        let rates = Rates::new(Configured {
            uses_per_account: Some(30),
            uses_per_caller: Some(20),
            others_per_account: Some(7),
            others_per_caller: Some(5),
        });
        let admitted = |name: &str, operation| {
            let arn = format!("arn:aws:iam::111122223333:user/{name}");
            (0..100)
                .filter(|_| rates.count(&call_as(&arn, operation)).is_ok())
                .count()
        };
        // The buckets refill a little while the test runs.
        assert!((20..25).contains(&admitted("runaway", Operation::Encrypt)));
        assert!((10..15).contains(&admitted("orders", Operation::Decrypt)));
        assert!((5..8).contains(&admitted("runaway", Operation::ListKeys)));
        assert!((2..5).contains(&admitted("orders", Operation::ListKeys)));
        let once = call_as("arn:aws:iam::444455556666:user/a", Operation::Encrypt);
        assert!((0..100).all(|_| rates.count(&once).is_ok()), "a call counts once");
    }

    #[test]
    fn limit_of_zero_rejects_only_its_own_kind_of_call() {
        let rates = Rates::new(Configured {
            uses_per_caller: Some(0),
            ..Configured::default()
        });
        let count = |operation| rates.count(&call_as("arn:aws:iam::111122223333:user/a", operation));
        assert!(matches!(
            count(Operation::Encrypt),
            Err(OperationError::Throttled(_))
        ));
        assert!(count(Operation::ListKeys).is_ok());
    }

    #[test]
    fn items_of_a_batch_consume_the_tokens_of_single_calls() {
        let rates = Rates::new(Configured {
            uses_per_account: Some(30),
            uses_per_caller: Some(20),
            others_per_account: None,
            others_per_caller: None,
        });
        let call = |name: &str| {
            call_as(
                &format!("arn:aws:iam::111122223333:user/{name}"),
                Operation::Encrypt,
            )
        };
        assert_eq!(rates.admit(&call("runaway"), 15), 15);
        // The buckets refill a little while the test runs.
        assert!((5..10).contains(&rates.admit(&call("runaway"), 1_000)));
        assert!((10..15).contains(&rates.admit(&call("orders"), 1_000)));
        assert!((0..100).filter(|_| rates.count(&call("third")).is_ok()).count() < 5);
    }
}
