//! The `--wait` option, for changes that the service completes asynchronously, after it has responded.

mod other_region;

use std::future::Future;
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use kms_proto::kms::v1::KeyMetadata;
use tokio::time::timeout;

use crate::actions::keys::describe;
use crate::actions::wait::until;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::parse;
use crate::session::Session;

pub(crate) use other_region::OtherRegion;

/// How long a command without `--wait` checks whether the other region is reachable. A healthy region
/// responds much sooner.
const REACHABILITY_TIMEOUT: Duration = Duration::from_secs(2);

/// The `--wait[=TIME]` option.
#[derive(Args, Debug)]
pub(crate) struct Wait {
    /// Wait until the change is complete, and exit with status 6 if it takes longer than TIME (30s if
    /// omitted)
    #[arg(long = "wait", value_name = "TIME", value_parser = parse::duration)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "30s")]
    limit: Option<Duration>,
}

impl Wait {
    /// Returns whether `--wait` was given.
    pub(crate) fn is_requested(&self) -> bool {
        self.limit.is_some()
    }

    /// Awaits `waiting`, which depends on another region, and prints a note as soon as that region is found
    /// to be unreachable. Without `--wait`, only checks reachability.
    pub(crate) async fn for_region(
        &self,
        other: &OtherRegion<'_>,
        session: &Session,
        waiting: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        let warning = other.warn_if_unreachable(session);
        if !self.is_requested() {
            // A timeout is not an error, because the change was accepted.
            let _ = timeout(REACHABILITY_TIMEOUT, warning).await;
            return Ok(());
        }
        let mut waiting = pin!(waiting);
        tokio::select! {
            done = &mut waiting => return done,
            () = warning => {}
        }
        waiting.await
    }

    /// Polls the key until `settled` returns true. Errors, such as a missing key or an unreachable region,
    /// are retried. Without `--wait`, returns immediately.
    pub(crate) async fn for_key(
        &self,
        connection: &Connection,
        key_id: &str,
        settled: impl Fn(&KeyMetadata) -> bool,
        what: &str,
    ) -> Result<(), Failure> {
        let Some(limit) = self.limit else { return Ok(()) };
        let check = async || match describe(connection, key_id).await? {
            key if settled(&key) => Ok(()),
            key => Err(Failure::NotYet(format!("the key is {}", key.key_state))),
        };
        until(what, limit, check).await
    }
}
