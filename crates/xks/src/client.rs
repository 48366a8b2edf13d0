//! The client of one key store's proxy.
//!
//! The client speaks HTTP/1.1 over TLS to the address of its [`Endpoint`] and to no other: it follows no
//! redirects and reads no environment variables. Each call ends within [`CALL_TIMEOUT`].

mod error;
pub mod response;

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::Request;
use http::header::CONTENT_TYPE;
pub use kms_client::Endpoint;
use kms_client::{HttpError, PoolLimits};
use serde::Serialize;
use tokio::sync::Semaphore;
use tokio::time::Instant;

pub use self::error::CallError;
use self::response::{BODY_BYTES_MAX, Response};
use crate::Credential;
use crate::limits::{CALL_TIMEOUT, PATH_SUFFIX, is_key_id};
use crate::messages::{
    AES_GCM, Binary, DecryptRequest, EncryptRequest, HealthResponse, KeyMetadataResponse, MetadataRequest,
    Operation, RequestMetadata, SHA_256,
};
use crate::signing::{Signable, sign};

/// The most concurrent calls of one client, and therefore its most connections. At 35 ms for each call, the
/// longest round trip that the specification recommends, this allows 3,600 calls per second.
pub const CALLS_MAX: usize = 128;

/// Firewalls drop idle connections without notice, and a call on such a connection times out. Health checks
/// are more frequent than `idle_max`, so they keep one connection open.
const POOL_LIMITS: PoolLimits = PoolLimits {
    connections_max: CALLS_MAX,
    idle_max: Duration::from_secs(90),
};

/// A key store's client. It keeps its connections open between calls.
pub struct Client {
    http: kms_client::Client,
    permits: Semaphore,
}

/// The data of a call that the key store and the KMS request determine.
pub struct Caller<'a> {
    /// The key store's URI path, which ends with [`PATH_SUFFIX`].
    pub path: &'a str,
    /// The key store's credential.
    pub credential: &'a Credential,
    /// The region of this KMS.
    pub region: &'a str,
    /// The time of the signature.
    pub time: SystemTime,
    /// The KMS request.
    pub metadata: &'a RequestMetadata,
}

/// The output of Encrypt, and the input of Decrypt.
#[derive(Debug, Clone)]
pub struct Ciphertext {
    /// The initialization vector, of 12 or 16 bytes.
    pub iv: Binary,
    /// The proxy's own data, of up to 20 bytes.
    pub metadata: Binary,
    /// As long as the plaintext.
    pub body: Binary,
    /// The GCM tag, of 16 bytes.
    pub tag: Binary,
}

impl Client {
    /// Creates a client without connections.
    pub fn new(endpoint: Arc<Endpoint>) -> Self {
        Self {
            http: kms_client::Client::with_pool(endpoint, POOL_LIMITS),
            permits: Semaphore::new(CALLS_MAX),
        }
    }

    /// The proxy that this client calls.
    pub fn endpoint(&self) -> &Arc<Endpoint> {
        self.http.endpoint()
    }

    /// Calls GetHealthStatus. It is exempt from [`CALLS_MAX`], so that load does not hide the proxy's state.
    pub async fn health(&self, caller: &Caller<'_>) -> Result<HealthResponse, CallError> {
        let request = MetadataRequest {
            request_metadata: caller.metadata.clone(),
        };
        let path = format!("{}/{}", caller.path, Operation::GetHealthStatus.path_segment());
        self.post(caller, &path, &request).await?.health()
    }

    /// Calls GetKeyMetadata.
    pub async fn key_metadata(
        &self,
        caller: &Caller<'_>,
        key_id: &str,
    ) -> Result<KeyMetadataResponse, CallError> {
        let request = MetadataRequest {
            request_metadata: caller.metadata.clone(),
        };
        self.post_to_key(caller, key_id, Operation::GetKeyMetadata, &request)
            .await?
            .key_metadata()
    }

    /// Calls Encrypt, and verifies the response's lengths and integrity value.
    pub async fn encrypt(
        &self,
        caller: &Caller<'_>,
        key_id: &str,
        aad: &[u8],
        plaintext: &[u8],
    ) -> Result<Ciphertext, CallError> {
        let request = EncryptRequest {
            request_metadata: caller.metadata.clone(),
            plaintext: plaintext.into(),
            encryption_algorithm: AES_GCM.to_owned(),
            additional_authenticated_data: unless_empty(aad),
            ciphertext_data_integrity_value_algorithm: Some(SHA_256.to_owned()),
        };
        self.post_to_key(caller, key_id, Operation::Encrypt, &request)
            .await?
            .ciphertext(aad, plaintext)
    }

    /// Calls Decrypt. The protocol does not authenticate the plaintext, so only its length is verified.
    pub async fn decrypt(
        &self,
        caller: &Caller<'_>,
        key_id: &str,
        aad: &[u8],
        ciphertext: Ciphertext,
    ) -> Result<Binary, CallError> {
        let length = ciphertext.body.len();
        let request = DecryptRequest {
            request_metadata: caller.metadata.clone(),
            ciphertext: ciphertext.body,
            ciphertext_metadata: unless_empty(&ciphertext.metadata),
            encryption_algorithm: AES_GCM.to_owned(),
            additional_authenticated_data: unless_empty(aad),
            initialization_vector: ciphertext.iv,
            authentication_tag: ciphertext.tag,
        };
        self.post_to_key(caller, key_id, Operation::Decrypt, &request)
            .await?
            .plaintext(length)
    }

    /// Closes the idle connections that have expired. Call it periodically.
    pub fn close_expired(&self) {
        self.http.close_expired();
    }

    async fn post_to_key(
        &self,
        caller: &Caller<'_>,
        key_id: &str,
        operation: Operation,
        request: &impl Serialize,
    ) -> Result<Response, CallError> {
        if !is_key_id(key_id) {
            return Err(CallError::InvalidRequest("the external key id is not valid"));
        }
        let _permit = self.permits.try_acquire().map_err(|_| CallError::Busy)?;
        let path = format!("{}/keys/{key_id}/{}", caller.path, operation.path_segment());
        self.post(caller, &path, request).await
    }

    async fn post(
        &self,
        caller: &Caller<'_>,
        path: &str,
        body: &impl Serialize,
    ) -> Result<Response, CallError> {
        let deadline = Instant::now() + CALL_TIMEOUT;
        let request = self.signed_request(caller, path, body)?;
        let failed = |error: HttpError| CallError::from_http(error, self.endpoint().address());
        let response = self.http.send(request, deadline).await.map_err(failed)?;
        let response = response.read(BODY_BYTES_MAX).await.map_err(failed)?;
        Ok(Response {
            status: response.status().as_u16(),
            body: response.into_body(),
        })
    }

    fn signed_request(
        &self,
        caller: &Caller<'_>,
        path: &str,
        body: &impl Serialize,
    ) -> Result<Request<Bytes>, CallError> {
        if !caller.path.starts_with('/') || !caller.path.ends_with(PATH_SUFFIX) {
            return Err(CallError::InvalidRequest(
                "the URI path must begin with / and end with /kms/xks/v1",
            ));
        }
        let invalid = || CallError::InvalidRequest("the request cannot be encoded");
        let body = serde_json::to_vec(body).map_err(|_| invalid())?;
        let host = ("host", self.endpoint().host());
        let signable = Signable {
            region: caller.region,
            time: caller.time,
            path,
            headers: &[host],
            body: &body,
        };
        let signature = sign(caller.credential, &signable).map_err(|_| invalid())?;
        let request = Request::post(path)
            .header(host.0, host.1)
            .header(CONTENT_TYPE, "application/json");
        let request = signature
            .headers
            .into_iter()
            .fold(request, |request, (name, value)| request.header(name, value));
        request.body(Bytes::from(body)).map_err(|_| invalid())
    }
}

fn unless_empty(bytes: &[u8]) -> Option<Binary> {
    (!bytes.is_empty()).then(|| bytes.into())
}
