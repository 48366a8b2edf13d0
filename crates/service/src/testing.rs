//! Test fixtures.

use crate::Call;
use kms_authz::{Caller, Context};
use kms_domain::Operation;
use kms_domain::vocabulary::Timestamp;
use std::time::Duration;
use tokio::time::Instant;

/// The time limit for anything that is expected to happen. Only a failing test reaches it.
pub(crate) const LONG_WAIT: Duration = Duration::from_secs(60);

/// A call from an administrator with the timeout `allowed`, which may exceed the server's limit.
pub(crate) fn call(operation: Operation, allowed: Duration) -> Call {
    let context = Context {
        caller: Caller::Administrator("arn:aws:iam::123456789012:user/alice".parse().unwrap()),
        source: [127, 0, 0, 1].into(),
        time: Timestamp(1),
        region: "us-east-1".parse().unwrap(),
        addressed_region: None,
        is_secure: true,
        user_agent: None,
        services: Default::default(),
    };
    Call::new(operation, context, None, Instant::now() + allowed)
}

/// A call from an administrator of `account`, on a node that other accounts use too.
pub(crate) fn shared_call(account: &str) -> Call {
    let mut call = call(Operation::Encrypt, LONG_WAIT);
    call.context.caller =
        Caller::Administrator(format!("arn:aws:iam::{account}:user/alice").parse().unwrap());
    call.shares_node = true;
    call
}
