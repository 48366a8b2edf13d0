//! Carries gRPC calls over the AWS API, signed with an access key. Every key command therefore works without a
//! caller certificate.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper::header::HeaderValue;
use hyper::{HeaderMap, Request, Response, Uri};
use kms_client::{
    Authorities, Client, Credentials, Endpoint, HttpError, PoolLimits, aws_credentials_from_environment,
    signed_post,
};
use kms_proto::kms::v1::{IamRequest, IamResponse};
use kms_proto::protocol_text::CAUSE_KEY;
use prost::Message;
use prost_reflect::DynamicMessage;
use serde_json::Value;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

use super::{Channel, INVOCATION_ID, aws_json};
use crate::config::Context;
use crate::failure::Failure;
use crate::json::POOL;

const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// The compression flag and the length that precede a gRPC message.
const PREFIX_BYTES: usize = 5;

const POOL_LIMITS: PoolLimits = PoolLimits {
    connections_max: 32,
    idle_max: Duration::from_secs(2),
};

/// A client of one region's AWS API.
pub(super) struct SignedClient {
    client: Client,
    url: Uri,
    region: String,
    credentials: Credentials,
    /// Whether the credentials come from the environment, and expire.
    renews_credentials: bool,
    timeout: Duration,
}

impl SignedClient {
    pub(super) fn channel(
        name: &str,
        context: &Context,
        url: &str,
        given: Option<Credentials>,
        timeout: Duration,
    ) -> Result<Channel, Failure> {
        let is_given = given.is_some();
        let credentials = given.map_or_else(aws_credentials_from_environment, Ok).map_err(|error| {
            Failure::Usage(format!(
                "context {name} has no caller certificate, so this command needs an access key: set AWS_PROFILE, or \
                 AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY ({error})"
            ))
        })?;
        let url: Uri = url
            .parse()
            .map_err(|error| Failure::Usage(format!("{url}: {error}")))?;
        let tls = || {
            Ok(Authorities::read(context.http_server_ca.as_deref())?
                .tls("http_server_ca")?
                .with_no_client_auth())
        };
        let endpoint = Endpoint::from_url(&url, tls).map_err(|error| Failure::Usage(error.to_string()))?;
        let client = Arc::new(Self {
            client: Client::with_pool(endpoint.into(), POOL_LIMITS),
            url,
            region: context.region.as_deref().unwrap_or(name).to_owned(),
            renews_credentials: !is_given && credentials.expiry().is_some(),
            credentials,
            timeout,
        });
        Ok(Channel::new(tower::service_fn(move |request| {
            Arc::clone(&client).relay(request)
        })))
    }

    async fn relay(self: Arc<Self>, request: Request<Body>) -> Result<Response<Body>, Status> {
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let message = body.get(PREFIX_BYTES..).unwrap_or_default();
        let id = head
            .headers
            .get(INVOCATION_ID)
            .and_then(|id| id.to_str().ok())
            .unwrap_or_default();
        let response = match head.uri.path().strip_prefix("/concord.kms.v1.Kms/") {
            Some(operation) => self.call_kms(operation, message, id).await?,
            None => {
                self.call_query(IamRequest::decode(message).map_err(|_| malformed())?, id)
                    .await?
            }
        };
        let framed = [&[0][..], &(response.len() as u32).to_be_bytes(), &response].concat();
        let trailers = HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from(0))]);
        Ok(Response::new(Body::new(
            Full::new(Bytes::from(framed)).with_trailers(async { Some(Ok(trailers)) }),
        )))
    }

    async fn call_kms(&self, operation: &str, message: &[u8], id: &str) -> Result<Vec<u8>, Status> {
        let service = POOL.get_service_by_name("concord.kms.v1.Kms");
        let method = service
            .and_then(|service| service.methods().find(|method| method.name() == operation))
            .ok_or_else(malformed)?;
        let request =
            aws_json::encode(&DynamicMessage::decode(method.input(), message).map_err(|_| malformed())?);
        let target = format!("TrentService.{operation}");
        let headers = [
            ("content-type", "application/x-amz-json-1.1"),
            ("x-amz-target", &target),
            (INVOCATION_ID, id),
        ];
        let body = self.post("kms", &headers, request.to_string()).await?;
        if body.is_empty() {
            return Ok(Vec::new());
        }
        let response = serde_json::from_slice(&body)
            .ok()
            .and_then(|json| aws_json::decode(&method.output(), &json));
        Ok(response.ok_or_else(malformed)?.encode_to_vec())
    }

    async fn call_query(&self, request: IamRequest, id: &str) -> Result<Vec<u8>, Status> {
        let (service, version) = match request.action.as_str() {
            "GetCallerIdentity" => ("sts", "2011-06-15"),
            _ => ("iam", "2010-05-08"),
        };
        let form = form_urlencoded::Serializer::new(String::new())
            .extend_pairs([("Action", request.action.as_str()), ("Version", version)])
            .extend_pairs(&request.parameters)
            .finish();
        let headers = [
            ("content-type", "application/x-www-form-urlencoded"),
            ("accept", "application/vnd.concord+json"),
            (INVOCATION_ID, id),
        ];
        let json = String::from_utf8_lossy(&self.post(service, &headers, form).await?).into_owned();
        if json.starts_with('<') {
            return Err(Status::unimplemented(
                "the call succeeded, but the node returns its result only to AWS clients",
            ));
        }
        Ok(IamResponse { json }.encode_to_vec())
    }

    async fn post(&self, service: &str, headers: &[(&str, &str)], body: String) -> Result<Bytes, Status> {
        // A long command can outlast the credentials of a credential_process.
        let credentials = if self.renews_credentials {
            aws_credentials_from_environment().map_err(|error| Status::invalid_argument(error.to_string()))?
        } else {
            self.credentials.clone()
        };

        let request = signed_post(
            &self.url,
            (&self.region, service),
            &credentials.into(),
            headers,
            body.into(),
        )
        .map_err(|error| Status::invalid_argument(format!("cannot sign the request: {error}")))?;
        let response = self
            .client
            .send(request, Instant::now() + self.timeout)
            .await
            .map_err(broken)?;
        let response = response.read(RESPONSE_BYTES_MAX).await.map_err(broken)?;
        if response.status().is_success() {
            Ok(response.into_body())
        } else {
            Err(refusal(&response))
        }
    }
}

fn malformed() -> Status {
    Status::internal("the message is malformed; is http_endpoint a KMS?")
}

fn broken(error: HttpError) -> Status {
    Status::from_error(error.into())
}

/// Converts an error in JSON or XML to the status that the gRPC API would return.
fn refusal(response: &Response<Bytes>) -> Status {
    let text = String::from_utf8_lossy(response.body());
    let json: Value = serde_json::from_str(&text).unwrap_or_default();
    let member = |name: &str, element: &str| {
        json[name]
            .as_str()
            .or(json[element].as_str())
            .map(str::to_owned)
            .or_else(|| xml_text(&text, element))
    };

    let exception = member("__type", "Code").unwrap_or_default();
    let code = match (response.status().as_u16(), exception.as_str()) {
        (403, _) | (_, "InvalidSignatureException" | "ExpiredTokenException") => Code::PermissionDenied,
        (404, _) => Code::NotFound,
        (409, _) => Code::FailedPrecondition,
        (503, _) => Code::Unavailable,
        (502 | 504, _) => Code::DeadlineExceeded,
        (500.., _) => Code::Internal,
        _ => Code::InvalidArgument,
    };

    let cause = response
        .headers()
        .get("x-concord-cause")
        .and_then(|cause| cause.to_str().ok());
    let metadata = HashMap::from_iter(cause.map(|cause| (CAUSE_KEY.to_owned(), cause.to_owned())));
    let message =
        member("message", "Message").unwrap_or_else(|| format!("HTTP status {}", response.status()));
    Status::with_error_details(
        code,
        message,
        ErrorDetails::with_error_info(exception, "", metadata),
    )
}

/// Returns the text of the first `element` in `xml`.
fn xml_text(xml: &str, element: &str) -> Option<String> {
    let (content, _) = xml.split_once(&format!("<{element}>"))?.1.split_once('<')?;
    let entities = [
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&quot;", "\""),
        ("&apos;", "'"),
        ("&amp;", "&"),
    ];
    Some(
        entities
            .iter()
            .fold(content.to_owned(), |text, (entity, character)| {
                text.replace(entity, character)
            }),
    )
}
