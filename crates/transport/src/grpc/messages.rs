//! Reads the request of a call and builds its response. The servers that tonic generates do the same, but
//! compile all of it again for each of many operations, and allocate large buffers for every call.

use super::body::RequestBody;
use super::server::PendingResponse;
use crate::http::SecretBuffer;
use bytes::{BufMut, Bytes};
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, Stream, StreamExt, stream};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use kms_platform::errors::OperationError;
use prost::Message;
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::{GRPC_CONTENT_TYPE, MetadataValue};

/// Each message is preceded by a compression flag and its length.
pub(super) const PREFIX_BYTES: usize = 5;

/// Decodes the only message of `request`, and passes it to `run`. If the message cannot be decoded, `run`
/// receives the error so that it can audit the call, and the status is INTERNAL, as gRPC prescribes.
pub fn with_message<Q, F>(
    request: Request<RequestBody>,
    run: impl FnOnce(HeaderMap, Result<Q, OperationError>) -> F + Send + 'static,
) -> PendingResponse
where
    Q: Message + Default + 'static,
    F: Future<Output = Result<Response<Body>, Status>> + Send + 'static,
{
    let (http::request::Parts { headers, .. }, body) = request.into_parts();
    let response = async move {
        let message = read_message(&headers, body).await?;
        let message = Q::decode(message).map_err(|error| OperationError::Unreadable(error.to_string()));
        let is_decoded = message.is_ok();
        match run(headers, message).await {
            Err(status) if !is_decoded => Err(Status::internal(status.message())),
            response => response,
        }
    };
    Box::pin(response.map(|response| response.unwrap_or_else(Status::into_http)))
}

/// Reads a body that must consist of one message. A message that arrives in one frame is not copied.
async fn read_message<B>(headers: &HeaderMap, mut body: B) -> Result<Bytes, Status>
where
    B: http_body::Body<Data = Bytes, Error = Status> + Unpin,
{
    check_uncompressed(headers)?;

    let mut first = Bytes::new();
    let mut joined: Option<SecretBuffer> = None;
    let mut is_complete = false;
    while let Some(frame) = body.frame().await {
        // Frames without data are trailers, which are ignored.
        let data = frame?.into_data().unwrap_or_default();
        if first.is_empty() {
            first = data;
        } else if !data.is_empty() {
            joined.get_or_insert_with(|| start_joining(&first)).append(&data);
        }
        let received = joined.as_ref().map_or(&first[..], SecretBuffer::as_ref);
        is_complete = is_whole_message(received)?;
    }

    let mut received = joined.map_or(first, Bytes::from);
    match (is_complete, received.is_empty()) {
        (true, _) => Ok(received.split_off(PREFIX_BYTES)),
        (false, true) => Err(Status::internal("the request has no message")),
        (false, false) => Err(Status::internal("the request ends in the middle of its message")),
    }
}

/// Copies the first frame of a message into a buffer with space for the rest.
fn start_joining(first: &[u8]) -> SecretBuffer {
    let mut buffer = SecretBuffer::with_capacity(PREFIX_BYTES + first.first_chunk().map_or(0, message_bytes));
    buffer.append(first);
    buffer
}

/// Returns the length that a prefix announces.
pub(super) fn message_bytes(&[_, length @ ..]: &[u8; PREFIX_BYTES]) -> usize {
    usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX)
}

/// Whether `received` is a prefix and its whole message, rather than only their beginning.
///
/// # Errors
/// If the message is compressed, or more bytes follow it.
fn is_whole_message(received: &[u8]) -> Result<bool, Status> {
    let Some((prefix, message)) = received.split_first_chunk::<PREFIX_BYTES>() else {
        return Ok(false);
    };
    if prefix[0] != 0 {
        return Err(Status::internal(
            "the message is marked as compressed, which is not supported; turn off compression",
        ));
    }
    let bytes = message_bytes(prefix);
    if message.len() > bytes {
        return Err(Status::internal("the request has more than one message"));
    }
    Ok(message.len() == bytes)
}

fn check_uncompressed(headers: &HeaderMap) -> Result<(), Status> {
    let Some(encoding) = headers.get("grpc-encoding").filter(|name| *name != "identity") else {
        return Ok(());
    };
    let mut status = Status::unimplemented(format!(
        "the request is compressed with {encoding:?}, which is not supported; turn off compression"
    ));
    let accepted = MetadataValue::from_static("identity");
    status.metadata_mut().insert("grpc-accept-encoding", accepted);
    Err(status)
}

/// Builds the response of a successful call.
///
/// # Errors
/// If the message is larger than `bytes_max`.
pub fn respond(response: &impl Message, bytes_max: usize) -> Result<Response<Body>, Status> {
    encode(response, bytes_max).map(|data| {
        let mut trailers = HeaderMap::new();
        trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"));
        response_of(stream::iter([Ok(data), Ok(Frame::trailers(trailers))]))
    })
}

/// Builds a response of any number of messages. The first error ends it and becomes the call's status.
pub fn respond_with_stream<M: Message + 'static>(
    messages: BoxStream<'static, Result<M, Status>>,
) -> Response<Body> {
    response_of(stream::unfold(Some(messages), |messages| async move {
        let mut messages = messages?;
        let next = messages.next().await;
        let status = match next.map(|message| encode(&message?, usize::MAX)) {
            Some(Ok(data)) => return Some((Ok(data), Some(messages))),
            Some(Err(status)) => status,
            None => Status::ok(""),
        };
        let mut trailers = HeaderMap::new();
        let added = status.add_header(&mut trailers);
        Some((added.map(|()| Frame::trailers(trailers)), None))
    }))
}

/// Encodes a message into a buffer that is zeroized once it has been sent.
fn encode(message: &impl Message, bytes_max: usize) -> Result<Frame<Bytes>, Status> {
    let mut data = prefix(message.encoded_len(), bytes_max)?;
    (message.encode(&mut data)).map_err(|error| Status::internal(error.to_string()))?;
    Ok(Frame::data(SecretBuffer::from(data).into()))
}

/// Returns the prefix of a message of `bytes`, with capacity for the message.
fn prefix(bytes: usize, bytes_max: usize) -> Result<Vec<u8>, Status> {
    let length = if bytes <= bytes_max {
        u32::try_from(bytes).ok()
    } else {
        None
    };
    let length = length.ok_or_else(|| {
        Status::resource_exhausted(format!(
            "the response has {bytes} bytes, but the limit is {bytes_max} bytes"
        ))
    })?;
    let mut data = Vec::with_capacity(PREFIX_BYTES + bytes);
    data.put_u8(0);
    data.put_u32(length);
    Ok(data)
}

fn response_of(frames: impl Stream<Item = Result<Frame<Bytes>, Status>> + Send + 'static) -> Response<Body> {
    let mut response = Response::new(Body::new(StreamBody::new(frames)));
    response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::Full;
    use tonic::Code;

    async fn read(headers: &HeaderMap, body: &'static [u8]) -> Result<Bytes, Status> {
        read_message(
            headers,
            Full::new(Bytes::from_static(body)).map_err(|never| match never {}),
        )
        .await
    }

    #[tokio::test]
    async fn request_must_be_exactly_one_message() {
        let code = async |body| {
            let read = read(&HeaderMap::new(), body).await;
            read.map_err(|status| status.code())
        };
        assert_eq!(code(b"\0\0\0\0\x03abc").await.unwrap(), "abc");
        assert_eq!(code(b"\0\0\0\0\0").await.unwrap(), "");
        let malformed: [&[u8]; 5] = [
            b"",
            b"\0\0\0",
            b"\0\0\0\0\x03ab",
            b"\0\0\0\0\x01a\0\0\0\0\x01b",
            b"\x01\0\0\0\x01a",
        ];
        for body in malformed {
            assert_eq!(code(body).await, Err(Code::Internal), "{body:?}");
        }
    }

    #[tokio::test]
    async fn result_does_not_depend_on_how_the_body_is_split_into_frames() {
        let headers = HeaderMap::new();
        let bodies: [&'static [u8]; 5] = [
            b"\0\0\0\0\x03abc",
            b"\0\0\0\0\0",
            b"\0\0\0\0\x03ab",
            b"\0\0\0\0\x04abcd",
            b"\0\0\0\0\x01a\0",
        ];
        for body in bodies {
            let whole = read(&headers, body).await.map_err(|status| status.code());
            for frame_bytes in 1..=body.len() {
                let data = body.chunks(frame_bytes).flat_map(|chunk| [chunk, &[]]);
                let frames = data.map(|chunk| Frame::data(Bytes::from_static(chunk)));
                let frames = frames.chain([Frame::trailers(HeaderMap::new())]);
                let frames = StreamBody::new(stream::iter(frames.map(Ok)));
                let split = read_message(&headers, frames).await;
                assert_eq!(split.map_err(|status| status.code()), whole, "{body:?}");
            }
        }
    }

    #[tokio::test]
    async fn compressed_request_is_rejected_with_the_accepted_encoding() {
        let mut headers = HeaderMap::new();
        headers.insert("grpc-encoding", HeaderValue::from_static("identity"));
        assert_eq!(read(&headers, b"\0\0\0\0\x01a").await.unwrap(), "a");
        headers.insert("grpc-encoding", HeaderValue::from_static("gzip"));
        let status = read(&headers, b"\x01\0\0\0\x01a").await.unwrap_err();
        assert_eq!(status.code(), Code::Unimplemented);
        assert_eq!(status.metadata().get("grpc-accept-encoding").unwrap(), "identity");
    }

    #[tokio::test]
    async fn response_has_its_message_and_status_unless_it_is_too_large() {
        let message = "abc".to_owned();
        let body = respond(&message, 5).unwrap().into_body();
        let body = BodyExt::collect(body).await.unwrap();
        assert_eq!(body.trailers().unwrap()["grpc-status"], "0");
        assert_eq!(body.to_bytes(), b"\0\0\0\0\x05\x0a\x03abc".as_slice());
        assert_eq!(respond(&message, 4).unwrap_err().code(), Code::ResourceExhausted);
    }

    #[tokio::test]
    async fn streamed_response_ends_with_its_first_error_or_with_success() {
        let text = |text: &str| Ok(text.to_owned());
        for (messages, status) in [
            (vec![text("a")], "0"),
            (vec![text("a"), Err(Status::internal("")), text("b")], "13"),
        ] {
            let body = respond_with_stream(Box::pin(stream::iter(messages))).into_body();
            let body = BodyExt::collect(body).await.unwrap();
            assert_eq!(body.trailers().unwrap()["grpc-status"], status);
            assert_eq!(body.to_bytes(), b"\0\0\0\0\x03\x0a\x01a".as_slice());
        }
    }
}
