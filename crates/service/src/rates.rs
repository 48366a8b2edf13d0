//! Per-node rate limits for each account and each caller, so that one runaway client cannot starve the
//! others. No limits apply unless they are configured.

use crate::CallAction;
use crate::call::Call;
use kms_authz::{Action, Caller};
use kms_platform::bucket::{Buckets, Rate};
use kms_platform::config::Rates as Configured;
use kms_platform::errors::OperationError;
use kms_platform::rate_clock::RateClock;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The message of AWS KMS, which some tools match on.
pub(crate) const EXCEEDED: &str =
    "You have exceeded the rate at which you may call KMS. Reduce the frequency of your calls.";

/// The maximum number of token buckets. An idle bucket is dropped, which is safe because it has refilled by
/// then.
const BUCKETS_MAX: u64 = 100_000;
const BUCKET_IDLE_MAX: Duration = Duration::from_secs(10);

/// The token buckets of accounts and callers.
pub(crate) struct Rates {
    limits: Configured,
    /// Indexed by account id or caller ARN, and by whether the operation is cryptographic.
    buckets: Buckets<(String, bool)>,
}

impl Rates {
    pub(crate) fn new(limits: Configured, clock: RateClock) -> Self {
        for warning in limits.warnings() {
            tracing::warn!("{warning}");
        }
        let buckets = Buckets::new(BUCKETS_MAX, BUCKET_IDLE_MAX, clock);
        Self { limits, buckets }
    }

    /// Counts a call against the rate limits of its caller and account. Operators are exempt. Counting the
    /// same call again has no effect.
    ///
    /// # Errors
    /// [`OperationError::Throttled`] if the account or the caller has exceeded its rate.
    pub(crate) fn count<A: CallAction>(&self, call: &Call<A>) -> Result<(), OperationError> {
        let was_counted = call.is_counted.swap(true, Ordering::Relaxed);
        if was_counted {
            return Ok(());
        }

        let admitted = self.admit(call, 1);
        if admitted != 1 {
            return Err(OperationError::Throttled(EXCEEDED.to_owned()));
        }
        Ok(())
    }

    /// Counts `wanted` calls like `call`, and returns how many of them are within the rate limits.
    pub(crate) fn admit<A: CallAction>(&self, call: &Call<A>, wanted: usize) -> usize {
        if matches!(call.context.caller, Caller::Operator(_)) {
            return wanted;
        }
        let uses_keys = match call.action.into() {
            Action::Kms(operation) => operation.uses_keys(),
            Action::Kmip(operation) => operation.uses_keys(),
            _ => false,
        };
        let (of_account, of_caller) = if uses_keys {
            (self.limits.uses_per_account, self.limits.uses_per_caller)
        } else {
            (self.limits.others_per_account, self.limits.others_per_caller)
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
        self.buckets.take_up_to((who(), uses_keys), wanted, rate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_domain::Operation;

    fn call_as(name: &str, operation: Operation) -> Call {
        let arn = format!("arn:aws:iam::111122223333:user/{name}");
        let mut call = crate::testing::call(operation, Duration::from_secs(1));
        call.context.caller = Caller::Administrator(arn.parse().unwrap());
        call
    }

    const LIMITS: Configured = Configured {
        uses_per_account: Some(30),
        uses_per_caller: Some(20),
        others_per_account: Some(7),
        others_per_caller: Some(5),
    };

    /// Makes 100 calls as the user `name`, and returns how many are admitted.
    fn admitted(rates: &Rates, name: &str, operation: Operation) -> usize {
        (0..100)
            .filter(|_| rates.count(&call_as(name, operation)).is_ok())
            .count()
    }

    #[test]
    fn throttled_caller_does_not_exhaust_the_account_limit() {
        let (clock, _) = RateClock::stopped();
        let rates = Rates::new(LIMITS, clock);
        assert_eq!(admitted(&rates, "runaway", Operation::Encrypt), 20);
        assert_eq!(admitted(&rates, "orders", Operation::Decrypt), 10);
        assert_eq!(admitted(&rates, "runaway", Operation::ListKeys), 5);
        assert_eq!(admitted(&rates, "orders", Operation::ListKeys), 2);
        let mut foreign = call_as("a", Operation::Encrypt);
        foreign.context.caller = Caller::Administrator("arn:aws:iam::444455556666:user/a".parse().unwrap());
        assert_eq!(rates.admit(&foreign, 100), 20, "another account");
    }

    #[test]
    fn call_counts_only_once() {
        let (clock, _) = RateClock::stopped();
        let rates = Rates::new(LIMITS, clock);
        let call = call_as("orders", Operation::Encrypt);
        assert!((0..100).all(|_| rates.count(&call).is_ok()));
        assert_eq!(admitted(&rates, "orders", Operation::Encrypt), 19);
    }

    #[test]
    fn tokens_return_at_the_rate_and_last_for_one_second() {
        let (clock, advance_ms) = RateClock::stopped();
        let rates = Rates::new(LIMITS, clock);
        assert_eq!(admitted(&rates, "runaway", Operation::Encrypt), 20);
        advance_ms(250);
        assert_eq!(admitted(&rates, "runaway", Operation::Encrypt), 5);
        advance_ms(60_000);
        assert_eq!(admitted(&rates, "runaway", Operation::Encrypt), 20);
    }

    #[test]
    fn limit_of_zero_rejects_only_its_own_kind_of_call() {
        let (clock, _) = RateClock::stopped();
        let limits = Configured {
            uses_per_caller: Some(0),
            ..Configured::default()
        };
        let rates = Rates::new(limits, clock);
        assert!(matches!(
            rates.count(&call_as("a", Operation::Encrypt)),
            Err(OperationError::Throttled(_))
        ));
        assert_eq!(admitted(&rates, "a", Operation::ListKeys), 100);
    }

    #[test]
    fn items_of_a_batch_consume_the_tokens_of_single_calls() {
        let (clock, _) = RateClock::stopped();
        let rates = Rates::new(LIMITS, clock);
        let batch = |name, items| rates.admit(&call_as(name, Operation::Encrypt), items);
        assert_eq!(batch("runaway", 15), 15);
        assert_eq!(batch("runaway", 1_000), 5);
        assert_eq!(batch("orders", 1_000), 10);
        assert_eq!(admitted(&rates, "third", Operation::Encrypt), 0);
    }
}
