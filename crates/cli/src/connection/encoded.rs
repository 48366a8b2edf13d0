//! Sends requests that are already encoded, so that the gRPC client and the retries are compiled only once.

use std::time::Duration;

use hyper::http::uri::PathAndQuery;
use kms_proto::admin::v1::BackupPiece;
use kms_proto::admin_access::PROGRESS_HEADER;
use prost::Message;
use prost::bytes::{Buf, BufMut, Bytes};
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::metadata::AsciiMetadataValue;
use tonic::{Request, Status, Streaming};
use zeroize::Zeroizing;

use super::rpc::Method;
use super::{Channel, INVOCATION_ID};
use crate::failure::Failure;

/// The gRPC metadata key of the addressed region.
const REGION: &str = "concord-region";

/// What all attempts of a call share.
pub(super) struct EncodedCall {
    pub(super) method: Method,
    /// The request id.
    pub(super) id: String,
    /// Offers the node to repeat the call after a report of its progress.
    pub(super) progress_token: Option<AsciiMetadataValue>,
    /// The request. It may contain a secret, so its buffer is erased when the last reference is dropped.
    message: Bytes,
}

/// A successful response, still encoded.
pub(super) enum Reply {
    Message(Bytes),
    Stream(Box<Streaming<Bytes>>),
}

impl EncodedCall {
    pub(super) fn new(method: Method, message: Vec<u8>, id: String) -> Self {
        Self {
            method,
            id,
            progress_token: None,
            message: Bytes::from_owner(Zeroizing::new(message)),
        }
    }

    /// Builds the request of one attempt.
    pub(super) fn request(&self, timeout: Duration) -> Request<Bytes> {
        let mut request = Request::new(self.message.clone());
        request.set_timeout(timeout);
        let id = self
            .id
            .parse()
            .expect("request ids are checked to be visible ASCII when they are parsed");
        request.metadata_mut().insert(INVOCATION_ID, id);
        if let Some(token) = &self.progress_token {
            request.metadata_mut().insert(PROGRESS_HEADER, token.clone());
        }
        request
    }

    /// Sends `request` once. `addressed` is the region for which the node stands in, if any.
    pub(super) async fn send(
        &self,
        channel: Channel,
        mut request: Request<Bytes>,
        addressed: Option<&AsciiMetadataValue>,
    ) -> Result<Reply, Status> {
        let mut client = Grpc::new(channel).max_decoding_message_size(self.method.response_bytes_max);
        client
            .ready()
            .await
            .map_err(|error| Status::unknown(format!("Service was not ready: {error}")))?;

        let mut path = PathAndQuery::from_static(self.method.path);
        if let Some((region, addressed_path)) = addressed.zip(self.method.addressed_path) {
            request.metadata_mut().insert(REGION, region.clone());
            path = PathAndQuery::from_static(addressed_path);
        }

        if self.method.is_streaming {
            let response = client.server_streaming(request, path, BytesCodec).await?;
            Ok(Reply::Stream(Box::new(response.into_inner())))
        } else {
            let response = client.unary(request, path, BytesCodec).await?;
            Ok(Reply::Message(response.into_inner()))
        }
    }

    /// Converts the status with which this call failed at the node at `url`.
    pub(super) fn failure(&self, status: &Status, url: &str) -> Failure {
        Failure::from_status(status, url, &self.id, self.method.repeat)
    }
}

/// A backup that a node is sending.
pub(crate) struct BackupStream(pub(super) Streaming<Bytes>);

impl BackupStream {
    /// Returns the next piece, or `None` after the last one.
    pub(crate) async fn next(&mut self) -> Result<Option<BackupPiece>, Status> {
        self.0.message().await?.map(decode).transpose()
    }
}

/// Decodes a response. gRPC specifies the code `Internal` for a malformed one.
pub(super) fn decode<R: Message + Default>(response: Bytes) -> Result<R, Status> {
    R::decode(response).map_err(|error| Status::internal(error.to_string()))
}

/// Passes messages through unchanged.
struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        // Despite its name, this splits the receive buffer, so a secret in the response is not copied.
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
