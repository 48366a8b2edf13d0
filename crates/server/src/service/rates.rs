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
const EXCEEDED: &str =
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
        let uses_keys = matches!(call.action.into(), Action::Kms(operation) if operation.uses_keys());
        let (of_account, of_caller) = match uses_keys {
            true => (self.limits.uses_per_account, self.limits.uses_per_caller),
            false => (self.limits.others_per_account, self.limits.others_per_caller),
        };
        if (of_account, of_caller) == (None, None)
            || matches!(call.context.caller, Caller::Operator(_))
            || call.is_counted.swap(true, Ordering::Relaxed)
        {
            return Ok(());
        }
        let caller = || call.principal().arn().to_owned();
        let account = || call.account().to_string();
        // Check the caller first, so that a throttled caller does not consume the account's tokens.
        let is_enough =
            self.take((of_caller, uses_keys), caller) && self.take((of_account, uses_keys), account);
        match is_enough {
            true => Ok(()),
            false => Err(OperationError::Throttled(EXCEEDED.to_owned())),
        }
    }

    fn take(&self, (per_second, uses_keys): (Option<u32>, bool), who: impl FnOnce() -> String) -> bool {
        let Some(per_second) = per_second.map(f64::from) else {
            return true;
        };
        let rate = Rate {
            burst: per_second,
            per_second,
        };
        let now = Instant::now();
        let full = || Arc::new(Mutex::new(Bucket::full(rate, now)));
        let buckets = self.buckets.get_with((who(), uses_keys), full);
        buckets
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take(rate, now)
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
}
