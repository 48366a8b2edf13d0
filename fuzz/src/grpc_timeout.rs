//! Fuzzes the Kubernetes plugin's parser of the `grpc-timeout` header.

use crate::Seed;
use kms_kubernetes_plugin::time_limit;
use std::time::Duration;

/// Checks that every header gives a limit of less than a minute. A rejected header gives the default.
pub fn grpc_timeout(bytes: &[u8]) -> bool {
    let limit = time_limit(bytes);
    assert!(limit < Duration::from_secs(60), "{limit:?}");
    limit != time_limit(b"")
}

/// Returns a header as kube-apiserver sends it, and the largest valid one.
pub fn seeds() -> Vec<Seed> {
    vec![
        Seed::new("microseconds", "2999871u"),
        Seed::new("hours", "99999999H"),
    ]
}
