//! Lets a new commit position travel with the next entries.
//!
//! openraft sends each follower a request without entries as soon as a batch is committed. If the next batch
//! is already waiting, its request follows at once and has the same commit position, so a busy leader can
//! save half of its messages.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use openraft::raft::AppendEntriesRequest;

use crate::type_config::TypeConfig;

/// The longest that a commit position waits for entries. Reads on the follower may be waiting for it.
const WAIT_MAX: Duration = Duration::from_millis(5);

type Request = AppendEntriesRequest<TypeConfig>;

/// Whether proposals are waiting to be appended. This is only a hint.
#[derive(Clone, Default)]
pub(crate) struct ExpectedEntries(Arc<AtomicBool>);

impl ExpectedEntries {
    pub(crate) fn set(&self, are_expected: bool) {
        self.0.store(are_expected, Ordering::Relaxed);
    }

    /// While entries are expected, drops a request without entries if another request follows it in time.
    pub(super) fn piggyback<S>(self, requests: S) -> impl Stream<Item = Request> + Send + Unpin + 'static
    where
        S: Stream<Item = Request> + Send + Unpin + 'static,
    {
        let merged = stream::unfold((self, requests.fuse()), |(expected, mut requests)| async move {
            let mut request = requests.next().await?;
            if request.entries.is_empty()
                && expected.0.load(Ordering::Relaxed)
                && let Ok(Some(next)) = tokio::time::timeout(WAIT_MAX, requests.next()).await
            {
                request = next;
            }
            Some((request, (expected, requests)))
        });
        merged.boxed()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::type_config::{Entry, Payload, Vote, log_id};

    /// Returns a request with `entries` entries, which is identified by its commit index.
    fn request(commit: u64, entries: u64) -> Request {
        let entries = (1..=entries).map(|offset| Entry {
            log_id: log_id(1, commit + offset),
            payload: Payload::Blank,
        });
        Request {
            vote: Vote::new_committed(1, 1),
            prev_log_id: Some(log_id(1, commit)),
            entries: entries.collect(),
            leader_commit: Some(log_id(1, commit)),
        }
    }

    /// Returns the commit indexes of the requests that are sent.
    fn sent(
        are_expected: bool,
        requests: impl Stream<Item = Request> + Send + Unpin + 'static,
    ) -> impl Stream<Item = u64> + Unpin {
        let expected = ExpectedEntries::default();
        expected.set(are_expected);
        let sent = expected.piggyback(requests);
        sent.map(|request| request.leader_commit.unwrap().index)
    }

    #[tokio::test]
    async fn only_an_empty_request_with_a_successor_is_dropped() {
        let requests = stream::iter([request(1, 2), request(2, 0), request(3, 2), request(4, 0)]);
        assert_eq!(sent(true, requests).collect::<Vec<_>>().await, [1, 3, 4]);
    }

    #[tokio::test]
    async fn commit_is_sent_at_once_unless_entries_are_expected() {
        let requests = stream::iter([request(1, 0)]).chain(stream::pending());
        assert_eq!(sent(false, requests).next().now_or_never(), Some(Some(1)));
    }

    #[tokio::test]
    async fn commit_is_sent_alone_if_the_entries_are_late() {
        let (send_late, late) = tokio::sync::oneshot::channel();
        let late = stream::once(late).map(Result::unwrap);
        let mut sent = sent(true, stream::iter([request(1, 0)]).chain(late));
        assert_eq!(sent.next().await, Some(1));
        send_late.send(request(2, 1)).unwrap();
        assert_eq!(sent.next().await, Some(2));
    }
}
