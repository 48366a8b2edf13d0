//! Limits the size of request messages, and the time and memory of those that are still arriving.

use super::messages::{PREFIX_BYTES, message_bytes};
use crate::http::{BodyMemory, Reservation};
use bytes::Bytes;
use http_body::{Body, Frame};
use hyper::body::Incoming;
use kms_platform::config::Limits;
use kms_platform::errors::{OperationError, oversized_request, status};
use std::error::Error;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, Timeout, timeout_at};
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::Status;

/// A listener has memory for this many unfinished messages of the largest size, within the two bounds.
const LARGEST_MESSAGES_MAX: usize = 256;
const MEMORY_BYTES_MIN: usize = 64 << 20;
const MEMORY_BYTES_MAX: usize = 256 << 20;
/// The least memory that is reserved for an unfinished request.
const RESERVATION_BYTES_MIN: usize = 4 << 10;
/// The time for a message from another node or region, which can have megabytes and cross a slow link.
const INTERNAL_TIME_MAX: Duration = Duration::from_secs(120);

/// The limits on the request messages of one listener.
#[derive(Clone)]
pub struct MessageLimits {
    bytes_max: usize,
    time_max: Duration,
    memory: Arc<BodyMemory>,
}

impl MessageLimits {
    /// Returns the limits for callers and operators.
    pub fn public(limits: &Limits) -> Self {
        Self::new(limits.request_bytes_max, limits.http_body())
    }

    /// Returns the limits for nodes and regions. Each of their services has its own size limit.
    pub fn internal() -> Self {
        Self::new(MEMORY_BYTES_MAX, INTERNAL_TIME_MAX)
    }

    fn new(bytes_max: usize, time_max: Duration) -> Self {
        let memory_bytes = bytes_max.saturating_mul(LARGEST_MESSAGES_MAX);
        Self {
            bytes_max,
            time_max,
            memory: BodyMemory::new(memory_bytes.clamp(MEMORY_BYTES_MIN, MEMORY_BYTES_MAX)),
        }
    }
}

/// A request body that fails if it exceeds its [`MessageLimits`]. It passes frames on without copying them.
/// Most bodies arrive with their headers, and then need neither a timer nor a reservation.
pub struct RequestBody<B = Incoming> {
    body: B,
    limits: Arc<MessageLimits>,
    /// Whether the caller sends a stream of messages, and may therefore pause between them.
    is_stream: bool,
    prefix: [u8; PREFIX_BYTES],
    /// How much of the current message has arrived, including its prefix.
    received_bytes: usize,
    /// The announced size of the messages that the reader holds.
    held_bytes: usize,
    waiting: Option<Waiting>,
}

/// The wait for the rest of a request.
struct Waiting {
    deadline: Instant,
    held_bytes: usize,
    eviction: Pin<Box<Timeout<WaitForCancellationFutureOwned>>>,
    _reservation: Reservation,
}

impl<B> RequestBody<B> {
    pub(super) fn new(body: B, limits: Arc<MessageLimits>, is_stream: bool) -> Self {
        Self {
            body,
            limits,
            is_stream,
            prefix: [0; PREFIX_BYTES],
            received_bytes: 0,
            held_bytes: 0,
            waiting: None,
        }
    }

    /// Follows the message boundaries in `data`, and checks each announced size.
    fn advance(&mut self, mut data: &[u8]) -> Result<(), Status> {
        while !data.is_empty() {
            if self.received_bytes < PREFIX_BYTES {
                let (part, rest) = data.split_at(data.len().min(PREFIX_BYTES - self.received_bytes));
                self.prefix[self.received_bytes..][..part.len()].copy_from_slice(part);
                self.received_bytes += part.len();
                data = rest;
                if self.received_bytes < PREFIX_BYTES {
                    break;
                }

                self.held_bytes = self.held_bytes.saturating_add(message_bytes(&self.prefix));
                if self.held_bytes > self.limits.bytes_max {
                    return Err(oversized_request(self.held_bytes, self.limits.bytes_max));
                }
            }

            let missing = PREFIX_BYTES + message_bytes(&self.prefix) - self.received_bytes;
            let Some(rest) = data.get(missing..) else {
                self.received_bytes += data.len();
                break;
            };

            // The message is complete, and the rest belongs to the next one.
            data = rest;
            self.received_bytes = 0;
            if self.is_stream {
                self.held_bytes = 0;
                self.waiting = None;
            }
        }
        Ok(())
    }

    /// Waits until the request has run out of time, or newer requests need its memory.
    fn poll_failure(&mut self, cx: &mut Context<'_>) -> Poll<OperationError> {
        let no_memory = || {
            OperationError::Throttled("the node's memory for unfinished requests is full; try again".into())
        };
        let waiting = match self.waiting.take() {
            Some(waiting) if waiting.held_bytes == self.held_bytes => waiting,
            earlier => {
                let deadline = earlier.map_or_else(
                    || Instant::now() + self.limits.time_max,
                    |earlier| earlier.deadline,
                );
                let bytes = self.held_bytes.max(RESERVATION_BYTES_MIN);
                let Some(mut reservation) = self.limits.memory.reserve(bytes) else {
                    return Poll::Ready(no_memory());
                };
                let evicted = reservation.allow_eviction().cancelled_owned();
                Waiting {
                    deadline,
                    held_bytes: self.held_bytes,
                    eviction: Box::pin(timeout_at(deadline, evicted)),
                    _reservation: reservation,
                }
            }
        };
        let evicted = ready!(self.waiting.insert(waiting).eviction.as_mut().poll(cx));
        Poll::Ready(match evicted {
            Ok(()) => no_memory(),
            Err(_) => OperationError::Timeout(format!(
                "the request did not arrive completely within {} ms",
                self.limits.time_max.as_millis()
            )),
        })
    }
}

impl<B> Body for RequestBody<B>
where
    B: Body<Data = Bytes, Error: Error + Send + Sync + 'static> + Unpin,
{
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        match Pin::new(&mut self.body).poll_frame(cx) {
            Poll::Ready(Some(frame)) => {
                let frame = frame.map_err(|error| Status::from_error(error.into()))?;
                if let Some(data) = frame.data_ref() {
                    self.advance(data)?;
                }
                Poll::Ready(Some(Ok(frame)))
            }
            Poll::Ready(None) => {
                self.waiting = None;
                Poll::Ready(None)
            }
            Poll::Pending if self.is_stream && self.received_bytes == 0 => Poll::Pending,
            Poll::Pending => self.poll_failure(cx).map(|error| Some(Err(status(&error)))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::stream::BoxStream;
    use futures_util::{FutureExt, StreamExt, stream};
    use http_body_util::{BodyExt, StreamBody};
    use kms_platform::testing::LONG_WAIT;
    use tonic::Code;

    type Unfinished = RequestBody<StreamBody<BoxStream<'static, Result<Frame<Bytes>, Status>>>>;

    /// Returns a body that never ends, after `sent` in frames of `frame_bytes`.
    fn unfinished(limits: &MessageLimits, sent: &'static [u8], frame_bytes: usize) -> Unfinished {
        let frames: Vec<_> = sent
            .chunks(frame_bytes)
            .map(|chunk| Ok(Frame::data(chunk.into())))
            .collect();
        let frames = stream::iter(frames).chain(stream::pending()).boxed();
        RequestBody::new(StreamBody::new(frames), Arc::new(limits.clone()), false)
    }

    async fn failure(body: &mut Unfinished) -> Code {
        BodyExt::collect(body).await.unwrap_err().code()
    }

    #[tokio::test]
    async fn unfinished_request_fails_however_it_is_split() {
        let limits = MessageLimits::new(3, Duration::from_millis(1));
        let cases: [(&[u8], bool, Code); 7] = [
            (b"", false, Code::DeadlineExceeded),
            (b"\0\0\0\0\x03ab", false, Code::DeadlineExceeded),
            (b"\0\0\0\0\x03abc", false, Code::DeadlineExceeded),
            (b"\0\0\0\0\x04", false, Code::ResourceExhausted),
            (b"\0\xff\xff\xff\xff", false, Code::ResourceExhausted),
            (b"\0\0\0\0\x03abc\0", true, Code::DeadlineExceeded),
            (b"\0\0\0\0\x01a\0\0\0\0\x04", true, Code::ResourceExhausted),
        ];
        for (sent, is_stream, code) in cases {
            for frame_bytes in 1..=sent.len() + 1 {
                let mut body = unfinished(&limits, sent, frame_bytes);
                body.is_stream = is_stream;
                assert_eq!(failure(&mut body).await, code, "{sent:?}");
            }
        }
    }

    #[tokio::test]
    async fn stream_may_pause_between_its_messages() {
        let limits = MessageLimits::new(3, LONG_WAIT);
        let mut body = unfinished(&limits, b"\0\0\0\0\x03abc\0\0\0\0\x03abc\0\0\0\0\0", 3);
        body.is_stream = true;
        assert_eq!(failure(&mut body).now_or_never(), None);
        assert!(body.waiting.is_none());
    }

    #[tokio::test]
    async fn oldest_unfinished_request_is_evicted_when_memory_is_full() {
        let limits = MessageLimits::internal();
        let half_of_the_memory = b"\0\x08\0\0\0";
        let mut bodies = [(); 3].map(|()| unfinished(&limits, half_of_the_memory, PREFIX_BYTES));
        let mut failures = || bodies.each_mut().map(|body| failure(body).now_or_never());
        assert_eq!(failures(), [None; 3]);
        assert_eq!(failures(), [Some(Code::ResourceExhausted), None, None]);
    }
}
