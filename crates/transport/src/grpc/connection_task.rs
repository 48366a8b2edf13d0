//! Runs an HTTP/2 connection and its streams in one task.
//!
//! With a task for each stream, a call and its buffers move between threads, the streams contend for the
//! connection's lock, and each response wakes the connection. In one task, the calls that are ready together
//! run back to back, and their responses leave in one write.

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::task::AtomicWaker;
use futures_util::{FutureExt, StreamExt};
use std::future::{Future, poll_fn};
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Wake, Waker};

/// How often a connection is polled in a row before other tasks get their turn.
const POLLS_IN_A_ROW_MAX: usize = 8;

type Stream = BoxFuture<'static, ()>;

/// Passes the streams that hyper accepts to [`Streams`], which empties the channel after every poll of the
/// connection. The connection's read quota therefore bounds it.
#[derive(Clone)]
pub(super) struct Executor(mpsc::Sender<Stream>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Executor {
    fn execute(&self, stream: F) {
        // A panic, which the panic hook has logged, must reset only its own stream.
        let stream = AssertUnwindSafe(stream).catch_unwind().map(drop);
        // Sending fails only after the connection has closed.
        let _ = self.0.send(Box::pin(stream));
    }
}

/// The streams of one connection.
pub(super) struct Streams(mpsc::Receiver<Stream>);

/// Creates the executor for one connection, and the streams that it feeds.
pub(super) fn executor() -> (Executor, Streams) {
    let (sender, receiver) = mpsc::channel();
    (Executor(sender), Streams(receiver))
}

impl Streams {
    /// Runs `connection` and its streams until the connection closes, which cancels the remaining streams.
    pub(super) async fn run_with<T>(self, connection: impl Future<Output = T>) -> T {
        let Self(accepted) = self;
        let mut connection = pin!(connection);
        let mut running = FuturesUnordered::<Stream>::new();
        let all = poll_fn(move |cx| {
            let closed = connection.as_mut().poll(cx);
            if closed.is_pending() {
                running.extend(accepted.try_iter());
                while running.poll_next_unpin(cx) == Poll::Ready(Some(())) {}
            }
            closed
        });
        repoll_when_woken(all).await
    }
}

/// Polls `future` again at once if it is woken while it is being polled. A connection and its streams wake
/// each other for every call, and tokio would requeue the task and wake an idle thread each time. This
/// matters for a single caller. With eight or more, it makes no measurable difference.
async fn repoll_when_woken<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    let wakeups = Arc::new(Wakeups::default());
    let waker = Waker::from(Arc::clone(&wakeups));
    poll_fn(|cx| {
        wakeups.task.register(cx.waker());
        for _ in 0..POLLS_IN_A_ROW_MAX {
            wakeups.begin_poll();
            let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
            if polled.is_ready() || wakeups.try_to_wait() {
                return polled;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

/// A waker that wakes its task only while the task is waiting.
#[derive(Default)]
struct Wakeups {
    state: AtomicU8,
    task: AtomicWaker,
}

impl Wakeups {
    const WAITING: u8 = 0;
    const POLLING: u8 = 1;
    const WOKEN: u8 = 2;

    fn begin_poll(&self) {
        // A swap, so that this poll sees everything that preceded the last wakeup.
        self.state.swap(Self::POLLING, Ordering::AcqRel);
    }

    /// Starts waiting, unless a wakeup has arrived since the poll began.
    fn try_to_wait(&self) -> bool {
        self.state
            .compare_exchange(Self::POLLING, Self::WAITING, Ordering::AcqRel, Ordering::Acquire)
            .is_ok()
    }
}

impl Wake for Wakeups {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let previous = self.state.swap(Self::WOKEN, Ordering::AcqRel);
        if previous == Self::WAITING {
            self.task.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hyper::rt::Executor as _;
    use kms_platform::testing::LONG_WAIT;
    use std::sync::atomic::AtomicUsize;
    use tokio::sync::oneshot;

    #[derive(Default)]
    struct CountingWaker(AtomicUsize);

    impl Wake for CountingWaker {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Polls a future that wakes itself `wakeups` times, and returns the result and the task's wakeups.
    fn poll_once_with(mut wakeups: usize) -> (Poll<()>, usize) {
        let restless = poll_fn(|cx| {
            let Some(left) = wakeups.checked_sub(1) else {
                return Poll::Ready(());
            };
            wakeups = left;
            cx.waker().wake_by_ref();
            Poll::Pending
        });
        let task = Arc::new(CountingWaker::default());
        let waker = Waker::from(Arc::clone(&task));
        let polled = pin!(repoll_when_woken(restless)).poll(&mut Context::from_waker(&waker));
        (polled, task.0.load(Ordering::Relaxed))
    }

    #[test]
    fn wakeups_during_a_poll_reach_the_task_only_after_the_limit() {
        assert_eq!(poll_once_with(POLLS_IN_A_ROW_MAX - 1), (Poll::Ready(()), 0));
        assert_eq!(poll_once_with(POLLS_IN_A_ROW_MAX), (Poll::Pending, 1));
    }

    #[tokio::test]
    async fn wakeups_from_another_thread_are_never_lost() {
        let (requests, queue) = mpsc::channel::<oneshot::Sender<()>>();
        std::thread::spawn(move || queue.iter().try_for_each(|reply| reply.send(())));
        // Each round has its own time limit, because a busy machine delays every exchange.
        for _ in 0..50 {
            let exchange = async {
                for _ in 0..100 {
                    let (reply, replied) = oneshot::channel();
                    requests.send(reply).unwrap();
                    replied.await.unwrap();
                }
            };
            tokio::select! {
                biased;
                () = tokio::time::sleep(LONG_WAIT) => panic!("a wakeup was lost"),
                () = repoll_when_woken(exchange) => {}
            }
        }
    }

    #[tokio::test]
    async fn panic_ends_only_its_stream_and_closing_cancels_the_rest() {
        let (executor, streams) = executor();
        let (done, is_done) = oneshot::channel();
        let (held, is_released) = oneshot::channel::<()>();
        let connection = async {
            executor.execute(async { panic!("an injected fault") });
            executor.execute(async move {
                let _held = held;
                std::future::pending::<()>().await;
            });
            executor.execute(async { done.send(7).unwrap() });
            is_done.await
        };
        assert_eq!(streams.run_with(connection).await, Ok(7));
        assert!(is_released.await.is_err());
    }
}
