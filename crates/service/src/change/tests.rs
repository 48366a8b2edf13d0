//! Tests the error that a caller receives when each step of a change fails.

use super::{AuthorizedChange, ChangeRequest, Region, commit_change};
use crate::DECISION_AGE_MAX;
use crate::testing::{LONG_WAIT, call};
use futures_util::future::BoxFuture;
use kms_authz::Authorized;
use kms_domain::model::proposal::RequestKey;
use kms_domain::vocabulary::Timestamp;
use kms_domain::{Command, KmsError, Operation, Proposal, Reply};
use kms_keyring::testing::bootstrapped_state;
use kms_platform::errors::OperationError;
use kms_raft::{Applied, AppliedId, ProposeError, ReadError, View};
use std::collections::VecDeque;
use std::future::ready;
use std::sync::{Arc, Mutex};
use tokio::time::Instant;

/// A region that returns scripted results. The last result of each script repeats.
struct Scripted {
    reads: Mutex<VecDeque<Result<u64, ReadError>>>,
    proposals: Mutex<VecDeque<Result<Applied, ProposeError>>>,
}

fn next<T: Clone>(script: &Mutex<VecDeque<T>>) -> T {
    let mut script = script.lock().expect("the lock is not poisoned");
    match script.len() {
        1 => script[0].clone(),
        _ => script.pop_front().expect("a script is not empty"),
    }
}

fn view(index: u64) -> Arc<View> {
    Arc::new(View {
        state: Arc::new(bootstrapped_state()),
        applied: Some(AppliedId { term: 1, index }),
        ..View::default()
    })
}

impl Region for Scripted {
    fn read(&self, _: Instant) -> BoxFuture<'_, Result<Arc<View>, ReadError>> {
        Box::pin(ready(next(&self.reads).map(view)))
    }

    fn view(&self) -> Arc<View> {
        view(1)
    }

    fn propose<'a>(&'a self, _: &'a Proposal, _: Instant) -> BoxFuture<'a, Result<Applied, ProposeError>> {
        Box::pin(ready(next(&self.proposals)))
    }
}

/// Runs a change against a scripted region and returns the caller's result.
async fn run_script(
    reads: Vec<Result<u64, ReadError>>,
    proposals: Vec<Result<Applied, ProposeError>>,
) -> Result<Reply, OperationError> {
    run_script_after(None, reads, proposals).await
}

/// Like [`run_script`], for a call whose authentication may have read a view.
async fn run_script_after(
    read_at: Option<Instant>,
    reads: Vec<Result<u64, ReadError>>,
    proposals: Vec<Result<Applied, ProposeError>>,
) -> Result<Reply, OperationError> {
    let region = Scripted {
        reads: Mutex::new(reads.into()),
        proposals: Mutex::new(proposals.into()),
    };
    let mut call = call(Operation::DisableKey, LONG_WAIT);
    call.read_at = read_at;
    let change = ChangeRequest {
        call: &call,
        request: RequestKey {
            operation: "DisableKey".to_owned(),
            id: "1".to_owned(),
            parameters_hash: [0; 32],
        },
        deadline: call.deadline,
        now: &|| Timestamp(1),
    };
    let command = Command::MarkAllDirty("eu-west-1".parse().expect("region"));
    let decide = |allowed: &Authorized| Ok(AuthorizedChange::new(allowed, command.clone()));
    let changed = commit_change(&region, &change, |authorizer| authorizer.account(), decide).await?;
    Ok(changed.reply)
}

fn applied(reply: Result<Reply, KmsError>) -> Result<Applied, ProposeError> {
    Ok(Applied { log_index: 7, reply })
}

fn unknown() -> Result<Applied, ProposeError> {
    Err(ProposeError::Unknown("the leader died".to_owned()))
}

fn no_quorum() -> ReadError {
    ReadError::Unavailable("no quorum".to_owned())
}

fn refused() -> Result<Applied, ProposeError> {
    Err(ProposeError::Unavailable("no leader".to_owned()))
}

#[tokio::test]
async fn failure_before_any_proposal_is_unavailable() {
    let result = run_script(vec![Err(no_quorum())], vec![unknown()]).await;
    assert!(
        matches!(result, Err(OperationError::Unavailable(_))),
        "{result:?}"
    );
    let result = run_script(vec![Ok(1)], vec![refused()]).await;
    assert!(
        matches!(result, Err(OperationError::Unavailable(_))),
        "{result:?}"
    );
}

#[tokio::test]
async fn only_a_first_attempt_relies_on_a_recent_read() {
    // Every further read fails, so a change succeeds only if it needs none.
    let run = |read_at: Instant, replies: Vec<Result<Reply, KmsError>>| {
        let applied = replies
            .into_iter()
            .map(|reply| Ok(Applied { log_index: 1, reply }));
        run_script_after(Some(read_at), vec![Err(no_quorum())], applied.collect())
    };
    // A time in the future has an age of zero, however slowly the test runs.
    let just_now = Instant::now() + LONG_WAIT;
    let recent = run(just_now, vec![Ok(Reply::Done)]).await;
    assert!(matches!(recent, Ok(Reply::Done)), "{recent:?}");
    let old = run(Instant::now() - 2 * DECISION_AGE_MAX, vec![Ok(Reply::Done)]).await;
    let repeated = run(just_now, vec![Err(KmsError::StaleGuard), Ok(Reply::Done)]).await;
    for result in [old, repeated] {
        assert!(
            matches!(result, Err(OperationError::Unavailable(_))),
            "{result:?}"
        );
    }
}

#[tokio::test]
async fn read_failure_after_commit_is_unknown_outcome() {
    let result = run_script(vec![Ok(1), Err(no_quorum())], vec![applied(Ok(Reply::Done))]).await;
    assert!(matches!(result, Err(OperationError::Unknown(_))), "{result:?}");
}

#[tokio::test]
async fn failure_after_unknown_outcome_stays_unknown() {
    let read_fails = run_script(vec![Ok(1), Err(no_quorum())], vec![unknown()]).await;
    let proposal_fails = run_script(vec![Ok(1)], vec![unknown(), refused()]).await;
    let never_known = run_script(vec![Ok(1)], vec![unknown()]).await;
    for result in [read_fails, proposal_fails, never_known] {
        assert!(matches!(result, Err(OperationError::Unknown(_))), "{result:?}");
    }
}

#[tokio::test]
async fn retry_after_unknown_outcome_returns_the_known_result() {
    let done = run_script(
        vec![Ok(1), Ok(1), Ok(7)],
        vec![unknown(), applied(Ok(Reply::Done))],
    )
    .await;
    assert_eq!(done, Ok(Reply::Done));
    let refusal = KmsError::Validation("no".to_owned());
    let result = run_script(vec![Ok(1)], vec![unknown(), applied(Err(refusal.clone()))]).await;
    assert_eq!(result, Err(OperationError::Kms(refusal)));
}

#[tokio::test]
async fn stale_guard_is_retried_then_reported_as_unavailable() {
    let stale = || applied(Err(KmsError::StaleGuard));
    let done = run_script(vec![Ok(7)], vec![stale(), stale(), applied(Ok(Reply::Done))]).await;
    assert_eq!(done, Ok(Reply::Done));
    let result = run_script(vec![Ok(1)], vec![stale()]).await;
    assert!(
        matches!(result, Err(OperationError::Unavailable(_))),
        "{result:?}"
    );
}
