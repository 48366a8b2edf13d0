//! Waiting for what the service does after it has answered.

mod other_region;

use std::future::Future;
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use kms_proto::kms::v1::kms_client::KmsClient;
use kms_proto::kms::v1::{DescribeKeyRequest, KeyMetadata};
use tokio::time::{Instant, sleep, timeout};

use crate::connection::{Connection, Repeat};
use crate::failure::Failure;
use crate::parse;
use crate::session::Session;

pub(crate) use other_region::OtherRegion;

/// How often to look.
const INTERVAL: Duration = Duration::from_millis(200);

/// How long a command that does not wait looks whether another region answers. One that is there has done so much sooner.
const REACHABILITY_TIMEOUT: Duration = Duration::from_secs(2);

/// `--wait[=TIME]`.
#[derive(Args, Debug)]
pub(crate) struct Wait {
    /// Wait until the change is complete, and exit with status 6 if it takes longer than TIME (30s if
    /// omitted)
    #[arg(long = "wait", value_name = "TIME", value_parser = parse::duration, num_args = 0..=1, require_equals = true, default_missing_value = "30s")]
    limit: Option<Duration>,
}

impl Wait {
    /// Whether waiting was asked for.
    pub(crate) fn is_requested(&self) -> bool {
        self.limit.is_some()
    }

    /// Carries out `waiting`, which ends only once another region has answered, and says as soon as it is known that that
    /// region does not. If waiting was not asked for, only that is found out.
    pub(crate) async fn for_region(
        &self,
        other: &OtherRegion<'_>,
        session: &Session,
        waiting: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        let warning = other.warn_if_unreachable(session);
        if !self.is_requested() {
            // That it takes longer is no failure: the change was accepted.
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

    /// Looks at the key until `settled`; a key that is not there yet, or a region that does not answer, is looked
    /// at again. Does nothing if waiting was not asked for.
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

/// Looks until that succeeds; fails with the last reason when the time is over.
pub(crate) async fn until<T>(
    what: &str,
    limit: Duration,
    mut check: impl AsyncFnMut() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let deadline = Instant::now() + limit;
    loop {
        match check().await {
            Err(_) if Instant::now() + INTERVAL < deadline => sleep(INTERVAL).await,
            Err(state) => {
                let seconds = limit.as_secs();
                return Err(Failure::NotYet(format!(
                    "timed out after {seconds} s waiting for {what}: {state}"
                )));
            }
            settled => return settled,
        }
    }
}

/// DescribeKey.
pub(crate) async fn describe(connection: &Connection, key_id: &str) -> Result<KeyMetadata, Failure> {
    let request = DescribeKeyRequest {
        key_id: key_id.to_owned(),
        grant_tokens: Vec::new(),
    };
    connection
        .call(Repeat::Reads, request, async |channel, request| {
            KmsClient::new(channel).describe_key(request).await
        })
        .await?
        .key_metadata
        .ok_or(Failure::Incomplete("KeyMetadata"))
}
