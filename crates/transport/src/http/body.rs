//! Reads request bodies, with limits on their size, their duration and their total memory.

use super::body_memory::{BodyMemory, Reservation};
use super::secret_buffer::SecretBuffer;
use bytes::Bytes;
use futures_util::FutureExt;
use http::HeaderMap;
use http::header::CONTENT_LENGTH;
use http_body::Body;
use http_body_util::BodyExt;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The memory for the bodies of all signed requests together.
const ALL_BODIES_BYTES_MAX: usize = 64 << 20;
/// The limits for one unauthenticated body and for all of them together. A web identity token has up to
/// 20,000 characters.
const UNAUTHENTICATED_BODY_BYTES_MAX: usize = 32 << 10;
const UNAUTHENTICATED_BODIES_BYTES_MAX: usize = 4 << 20;
/// The least memory that is reserved for a body.
const BODY_BYTES_MIN: usize = 1 << 10;

/// The reason why a body was not read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    /// The body exceeds the size limit or its announced length.
    #[error("The request is larger than this service accepts.")]
    TooLarge,
    /// The body timed out, or was evicted for a newer one.
    #[error("The request's body did not arrive in time.")]
    TooSlow,
    /// The connection failed before the end of the body.
    #[error("The request body is incomplete.")]
    Incomplete,
    /// Other bodies occupy all the memory.
    #[error("the node's memory for request bodies is full; try again")]
    NoMemory,
}

/// The limits on request bodies, and the memory pool that they share.
#[derive(Clone)]
pub struct BodyLimits {
    bytes_max: usize,
    time_max: Duration,
    memory: Arc<BodyMemory>,
}

/// A complete body, which holds its memory reservation until it is dropped. It may contain plaintext, so it
/// is either still in the connection's own buffer, or a copy that is zeroized.
pub struct ReadBody {
    /// The body's content.
    pub bytes: Bytes,
    _reservation: Reservation,
}

impl BodyLimits {
    /// Allows each body `bytes_max` bytes, and `time_max` to arrive.
    pub fn new(bytes_max: usize, time_max: Duration) -> Self {
        Self {
            bytes_max,
            time_max,
            memory: BodyMemory::new(ALL_BODIES_BYTES_MAX),
        }
    }

    /// Returns the limits for callers whose credentials are in the body. Their bodies are smaller and use a
    /// separate memory pool, so they cannot take memory from signed requests.
    pub fn for_unauthenticated(&self) -> Self {
        Self {
            bytes_max: UNAUTHENTICATED_BODY_BYTES_MAX.min(self.bytes_max),
            time_max: self.time_max,
            memory: BodyMemory::new(UNAUTHENTICATED_BODIES_BYTES_MAX),
        }
    }

    /// Reads a complete body.
    ///
    /// # Errors
    /// If the body is too large, too slow or incomplete, if no memory is free, or if it is evicted for a
    /// newer one.
    pub async fn read<B>(&self, headers: &HeaderMap, body: B) -> Result<ReadBody, BodyError>
    where
        B: Body<Data = Bytes>,
    {
        // Without a Content-Length, reserve memory for the largest allowed body.
        let announced = announced_bytes(headers).unwrap_or(self.bytes_max);
        if announced > self.bytes_max {
            return Err(BodyError::TooLarge);
        }
        let mut reservation = self
            .memory
            .reserve(announced.max(BODY_BYTES_MIN))
            .ok_or(BodyError::NoMemory)?;
        let mut reading = pin!(read_within(announced, body));
        // Most bodies arrive with their headers, and then need neither a timer nor eviction.
        if let Some(read) = reading.as_mut().now_or_never() {
            return complete(read?, reservation);
        }
        let evicted = reservation.allow_eviction();
        tokio::select! {
            biased;
            read = reading => complete(read?, reservation),
            () = tokio::time::sleep(self.time_max) => Err(BodyError::TooSlow),
            () = evicted.cancelled() => Err(BodyError::TooSlow),
        }
    }
}

/// Reads a body of at most `announced` bytes.
async fn read_within<B>(announced: usize, body: B) -> Result<Bytes, BodyError>
where
    B: Body<Data = Bytes>,
{
    let mut bytes = SecretBuffer::default();
    let mut body = pin!(body);
    while let Some(frame) = body.frame().await {
        let broken = |_| BodyError::Incomplete;
        // Frames without data are trailers, which are ignored.
        let Ok(data) = frame.map_err(broken)?.into_data() else {
            continue;
        };
        if bytes.len() + data.len() > announced {
            return Err(BodyError::TooLarge);
        }
        if bytes.len() == 0 {
            // A body that arrives in one piece needs no copy.
            if body.is_end_stream() {
                return Ok(data);
            }
            bytes = SecretBuffer::with_capacity(announced);
        }
        bytes.append(&data);
    }
    Ok(bytes.into())
}

/// Marks a body as complete, unless it was evicted just as it finished arriving.
fn complete(bytes: Bytes, mut reservation: Reservation) -> Result<ReadBody, BodyError> {
    if !reservation.complete() {
        return Err(BodyError::TooSlow);
    }
    Ok(ReadBody {
        bytes,
        _reservation: reservation,
    })
}

/// Returns the Content-Length. The HTTP server has already rejected conflicting values.
fn announced_bytes(headers: &HeaderMap) -> Option<usize> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body::Frame;
    use http_body_util::{Full, StreamBody};
    use std::convert::Infallible;
    use tokio::sync::mpsc;
    use tonic::codegen::tokio_stream::wrappers::ReceiverStream;

    fn limits(bytes_max: usize) -> BodyLimits {
        BodyLimits::new(bytes_max, Duration::from_millis(50))
    }

    fn announcing(bytes: &str) -> HeaderMap {
        HeaderMap::from_iter([(CONTENT_LENGTH, bytes.parse().unwrap())])
    }

    #[tokio::test]
    async fn unauthenticated_bodies_have_their_own_smaller_limits() {
        let limits = limits(1 << 20);
        let unauthenticated = limits.for_unauthenticated();
        let announced = |bytes: usize| announcing(&bytes.to_string());
        let too_long = announced(UNAUTHENTICATED_BODY_BYTES_MAX + 1);
        let result = unauthenticated.read(&too_long, Full::new(Bytes::new())).await;
        assert_eq!(result.err(), Some(BodyError::TooLarge));
        let mut kept = Vec::new();
        for _ in 0..UNAUTHENTICATED_BODIES_BYTES_MAX / UNAUTHENTICATED_BODY_BYTES_MAX {
            let body = Bytes::from(vec![0; UNAUTHENTICATED_BODY_BYTES_MAX]);
            kept.push(
                unauthenticated
                    .read(&announced(body.len()), Full::new(body))
                    .await
                    .ok()
                    .unwrap(),
            );
        }
        let one = || Full::new(Bytes::from_static(b"x"));
        assert!(unauthenticated.read(&announced(1), one()).await.is_err());
        assert!(limits.read(&announced(1), one()).await.is_ok());
    }

    /// Returns a body whose frames the test sends one by one. It ends only when the sender is dropped.
    fn streamed_body() -> (
        mpsc::Sender<Result<Frame<Bytes>, Infallible>>,
        impl Body<Data = Bytes, Error = Infallible>,
    ) {
        let (sender, receiver) = mpsc::channel(8);
        (sender, StreamBody::new(ReceiverStream::new(receiver)))
    }

    #[tokio::test]
    async fn a_body_is_read_whole_up_to_the_limit() {
        let body = || Full::new(Bytes::from_static(b"0123456789"));
        for headers in [HeaderMap::new(), announcing("10")] {
            let read = limits(10).read(&headers, body()).await.ok().unwrap();
            assert_eq!(&read.bytes[..], b"0123456789");
        }
        assert_eq!(
            limits(9).read(&HeaderMap::new(), body()).await.err(),
            Some(BodyError::TooLarge)
        );
    }

    #[tokio::test]
    async fn body_that_arrives_late_and_in_pieces_is_joined() {
        let (sender, body) = streamed_body();
        let send = async move {
            for piece in ["", "012", "3"] {
                tokio::task::yield_now().await;
                sender.send(Ok(Frame::data(piece.into()))).await.unwrap();
            }
        };
        let (limits, headers) = (BodyLimits::new(10, Duration::from_secs(60)), announcing("4"));
        let (read, ()) = tokio::join!(limits.read(&headers, body), send);
        assert_eq!(read.ok().unwrap().bytes, "0123");
    }

    #[tokio::test]
    async fn body_with_excessive_content_length_is_not_read() {
        let (_never_sent, body) = streamed_body();
        let announced = announcing("1073741824");
        assert_eq!(
            limits(10).read(&announced, body).await.err(),
            Some(BodyError::TooLarge)
        );
    }

    #[tokio::test]
    async fn a_body_longer_than_announced_is_refused() {
        let body = Full::new(Bytes::from_static(b"0123456789"));
        assert_eq!(
            limits(100).read(&announcing("5"), body).await.err(),
            Some(BodyError::TooLarge)
        );
    }

    #[tokio::test]
    async fn a_body_that_does_not_end_in_time_is_refused() {
        let (sender, body) = streamed_body();
        sender
            .send(Ok(Frame::data(Bytes::from_static(b"{"))))
            .await
            .unwrap();
        assert_eq!(
            limits(10).read(&HeaderMap::new(), body).await.err(),
            Some(BodyError::TooSlow)
        );
    }

    #[tokio::test]
    async fn stalled_body_is_evicted_for_a_new_one() {
        let limits = BodyLimits::new(ALL_BODIES_BYTES_MAX, Duration::from_secs(60));
        let (never_sent, slow) = streamed_body();
        let slow = {
            let limits = limits.clone();
            tokio::spawn(async move { limits.read(&HeaderMap::new(), slow).await.err() })
        };
        // Let the slow body reserve its memory.
        tokio::task::yield_now().await;
        let quick = Full::new(Bytes::from_static(b"x"));
        let read = limits.read(&HeaderMap::new(), quick).await.ok().unwrap();
        assert_eq!(&read.bytes[..], b"x");
        assert_eq!(slow.await.unwrap(), Some(BodyError::TooSlow));
        drop(never_sent);
    }

    #[tokio::test]
    async fn complete_body_holds_its_memory_until_dropped() {
        let limits = limits(ALL_BODIES_BYTES_MAX);
        let body = || Full::new(Bytes::from_static(b"x"));
        let first = limits.read(&HeaderMap::new(), body()).await.ok().unwrap();
        let refused = limits.read(&HeaderMap::new(), body()).await.err().unwrap();
        assert_eq!(refused, BodyError::NoMemory);
        drop(first);
        assert!(limits.read(&HeaderMap::new(), body()).await.is_ok());
    }
}
