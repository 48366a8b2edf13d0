//! One request to its answer: which protocol, who calls, what is asked, and how it is told.

mod deactivated_keys;
mod unsigned;

use super::authenticate::{Authenticated, Authenticator, ClaimedKey};
use super::body::{BodyLimits, ReadBody};
use super::connection::{Answer, Answers};
use super::failed_tokens::FailedTokens;
use super::hand_on::{OtherRegion, OtherRegions};
use super::refusal::Refusal;
use super::sigv4::{self, Claim, Replays, Scoped, Signed};
use super::{json, kms, query, request, sts};
use crate::errors::OperationError;
use crate::iam::{
    Form, Iam, IamOperation, SessionRequest, begin_session, check_sts_parameters, sts_operation,
};
use crate::operations::caller_identity::GetCallerIdentity;
use crate::service::answer::answer;
use crate::service::call::{CALL_DURATION_MAX, REQUEST_ID_HEADER};
use crate::service::{Call, RequestId, Seen, Service};
use bytes::Bytes;
use futures_util::FutureExt;
use http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, USER_AGENT};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use http_body::Body;
use http_body_util::Full;
use hyper::body::Incoming;
use kms_authz::{Action, Context};
use kms_domain::vocabulary::{RegionName, Timestamp};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use tokio::time::Instant;
use tracing::Instrument;
use zeroize::Zeroizing;

/// On every answer, and what a caller's question about it can name.
const REQUEST_ID: HeaderName = HeaderName::from_static("x-amzn-requestid");
const JSON: HeaderValue = HeaderValue::from_static("application/x-amz-json-1.1");
const XML: HeaderValue = HeaderValue::from_static("text/xml");

/// Where clients sign for whose requests are for no region.
const GLOBAL_REGION: &str = "us-east-1";

/// The AWS protocols over the operations of one node.
pub(crate) struct AwsApi {
    pub(super) service: Arc<Service>,
    authenticator: Authenticator,
    replays: Replays,
    bodies: BodyLimits,
    bodies_of_strangers: BodyLimits,
    other_regions: Option<OtherRegions>,
    failed_tokens: FailedTokens,
    is_secure: bool,
}

/// An answer of this region's, or another's as it came.
enum Answered {
    Here(Bytes),
    Elsewhere(Response<Full<Bytes>>),
}

/// How a request has come to the region that has handed it on.
#[derive(Clone, Copy)]
pub(super) struct HandedOn {
    pub(super) is_secure: Option<bool>,
}

impl AwsApi {
    /// `is_secure` says whether callers come over TLS. Without `other_regions`, what is signed for another region is refused.
    pub(crate) fn new(
        service: Arc<Service>,
        authenticator: Authenticator,
        bodies: BodyLimits,
        other_regions: Option<OtherRegions>,
        is_secure: bool,
    ) -> Self {
        Self {
            service,
            authenticator,
            replays: Replays::default(),
            bodies_of_strangers: bodies.of_strangers(),
            bodies,
            other_regions,
            failed_tokens: FailedTokens::new(),
            is_secure,
        }
    }

    /// Answers a request; one that was `handed_on` by another region goes no further.
    pub(super) async fn respond<B>(
        &self,
        request: Request<B>,
        from: SocketAddr,
        handed_on: Option<HandedOn>,
    ) -> Answer
    where
        B: Body<Data = Bytes>,
    {
        if request::is_grpc(request.headers()) {
            let text = "this is the listener for AWS clients; connect gRPC clients to the node's gRPC port";
            return Answer {
                response: tonic::Status::unimplemented(text).into_http(),
                to_known: false,
            };
        }
        let (parts, body) = request.into_parts();
        let request_id = id_of(&parts.headers);
        let protocol = request::protocol(&parts.headers, parts.uri.query());
        let is_get = parts.method == Method::GET;
        let mut to_known = false;
        let elsewhere = self.other_regions.as_ref().filter(|_| handed_on.is_none());
        let is_secure = handed_on.and_then(|way| way.is_secure).unwrap_or(self.is_secure);
        let elsewhere =
            elsewhere.and_then(|others| others.named_by(&self.authenticator, &parts.headers, protocol));
        let elsewhere = elsewhere.as_deref();
        let mut response = match self
            .carry_out(
                (&request_id, from, is_secure),
                elsewhere,
                protocol,
                parts,
                body,
                &mut to_known,
            )
            .instrument(tracing::debug_span!("http", request_id))
            .await
        {
            Ok(Answered::Here(body)) => response(StatusCode::OK, protocol, &request_id, body),
            Ok(Answered::Elsewhere(response)) => response,
            Err(refusal) => refused(&refusal, protocol, &request_id),
        };
        if is_get {
            // Proxies may cache the response to a GET, and it can hold credentials.
            response
                .headers_mut()
                .insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        }
        Answer { response, to_known }
    }

    /// Says in `to_known` whether the request's signature holds, whatever comes of it.
    async fn carry_out<B>(
        &self,
        (request_id, from, is_secure): (&str, SocketAddr, bool),
        elsewhere: Option<&OtherRegion>,
        protocol: Scoped,
        mut parts: Parts,
        body: B,
        to_known: &mut bool,
    ) -> Result<Answered, Refusal>
    where
        B: Body<Data = Bytes>,
    {
        if protocol == Scoped::Sts && !parts.headers.contains_key(AUTHORIZATION) {
            let begun = self
                .assume_with_web_identity((request_id, from), &parts, body)
                .await?;
            *to_known = true;
            return Ok(Answered::Here(begun));
        }
        let global = self.signed_for_all_regions(&parts.headers, protocol);
        let authenticator = match (elsewhere, &global) {
            (Some(region), _) => &region.authenticator,
            (None, Some(global)) => global,
            (None, None) => &self.authenticator,
        };
        let (region, now) = (authenticator.region(), authenticator.clock().now());
        let claim = claim_of(&mut parts, protocol, region, now)?;
        self.service
            .await_catch_up(Instant::now() + CALL_DURATION_MAX)
            .await?;
        // Before the body, so that whoever has no access key can make nobody keep one.
        let mut key = match authenticator
            .key_of(&claim, Instant::now() + CALL_DURATION_MAX)
            .await
        {
            Err(Refusal::UnknownClient) => {
                let arrival = (request_id, from, is_secure);
                Box::pin(self.record_deactivated_key(arrival, (authenticator, &claim), parts, body)).await;
                return Err(Refusal::UnknownClient);
            }
            key => key?,
        };
        let body = self.read_body(&parts.headers, body, &mut key).await?;
        let deadline = Instant::now() + CALL_DURATION_MAX;
        let authenticated = authenticator
            .caller_of(parts, body.bytes.clone(), &claim, key)
            .await?;
        *to_known = true;
        if let Some((others, region)) = self.other_regions.as_ref().zip(elsewhere) {
            let answered = others
                .answer(region, &authenticated.signed, (from, is_secure))
                .await;
            return answered.map(Answered::Elsewhere);
        }
        let Authenticated { caller, signed, seen } = authenticated;
        self.service.record_use_by(&caller, protocol.as_str());
        let arrived = Arrived {
            context: self
                .service
                .context(caller, (from, is_secure), user_agent(&signed.parts.headers)),
            request_id,
            deadline,
            seen,
        };
        match protocol {
            Scoped::Kms => {
                let answer = self.operate(&claim, arrived, &signed).await;
                answer.map(Answered::Here)
            }
            Scoped::Sts => {
                let asked = request::parameters(protocol, &signed.parts, &signed.body)?;
                if asked.action != sts::GET_CALLER_IDENTITY {
                    let operation = sts_operation(&asked.action)
                        .ok_or_else(|| query::unknown_action(protocol, asked.action.clone()))?;
                    let request = SessionRequest::new(
                        operation.0,
                        Form::new(asked.parameters),
                        &arrived.context.caller,
                    );
                    let call = Ok(arrived.call(operation, None));
                    let begin = async |call: Arc<Call<_>>, request: SessionRequest| {
                        begin_session(&self.service, &call, &request.form).await
                    };
                    let begun = answer(&self.service.audit, call, Ok(request), begin).await?;
                    let xml = query::answer(protocol, &asked.action, &begun, request_id);
                    return Ok(Answered::Here(Bytes::from_owner(Zeroizing::new(
                        xml.into_bytes(),
                    ))));
                }
                let call = Ok(arrived.call(GetCallerIdentity, None));
                let carry_out = async |call: Arc<Call<_>>, ()| self.service.get_caller_identity(&call).await;
                let checked = check_sts_parameters(&asked.action, &Form::new(asked.parameters));
                let caller = answer(&self.service.audit, call, checked, carry_out).await?;
                let identity = sts::caller_identity(&caller);
                let identity = query::answer(protocol, &asked.action, &identity, request_id);
                Ok(Answered::Here(identity.into()))
            }
            Scoped::CloudTrail => {
                let answer = self.look_up_events(arrived, &signed).await;
                answer.map(Answered::Here)
            }
            Scoped::Iam => {
                let answer = self.manage_identities(&claim, arrived, &signed).await;
                answer.map(Answered::Here)
            }
        }
    }

    /// IAM has one endpoint for all regions, whose requests clients sign for `us-east-1` or for their own region: what is signed for one
    /// of the cluster's is good in each.
    fn signed_for_all_regions(&self, headers: &HeaderMap, protocol: Scoped) -> Option<Authenticator> {
        let region = sigv4::scope_region(headers).filter(|_| protocol == Scoped::Iam)?;
        let region: RegionName = region.parse().ok()?;
        let is_known = region.as_str() == GLOBAL_REGION || self.authenticator.is_paired_with(&region);
        let is_other = region != *self.authenticator.region();
        (is_known && is_other).then(|| self.authenticator.of_region(region))
    }

    /// Reads the body. If it is not there yet the view of its `key` is given up: whoever sends slowly keeps no old state in
    /// memory.
    async fn read_body<B>(
        &self,
        headers: &HeaderMap,
        body: B,
        key: &mut ClaimedKey,
    ) -> Result<ReadBody, Refusal>
    where
        B: Body<Data = Bytes>,
    {
        let mut reading = pin!(self.bodies.read(headers, body));
        if let Some(read) = reading.as_mut().now_or_never() {
            return read;
        }
        key.forget_what_was_seen();
        reading.await
    }

    /// An operation of IAM.
    async fn manage_identities(
        &self,
        claim: &Claim,
        mut arrived: Arrived<'_>,
        signed: &Signed,
    ) -> Result<Bytes, Refusal> {
        let asked = request::parameters(Scoped::Iam, &signed.parts, &signed.body)?;
        let request_id = arrived.request_id;
        let operation = IamOperation::named(&asked.action)
            .ok_or_else(|| query::unknown_action(Scoped::Iam, asked.action.clone()))?;
        let invocation = signed.parts.headers.get(REQUEST_ID_HEADER);
        let invocation = RequestId::from_header(invocation.map(HeaderValue::as_bytes));
        let invocation = invocation.map_err(OperationError::from)?;
        if operation.is_change {
            arrived.seen = None;
            let account = arrived.context.caller.principal().account();
            let now = self.authenticator.clock().now();
            self.replays
                .admit(claim, account, invocation.as_ref().map(RequestId::as_str), now)?;
        }
        let call = Ok(arrived.call(operation, invocation));
        let carry_out = async |call, form| Iam::answer(Arc::clone(&self.service), call, form).await;
        let answered = answer(
            &self.service.audit,
            call,
            Ok(Form::new(asked.parameters)),
            carry_out,
        )
        .await?;
        let xml = query::answer(Scoped::Iam, &asked.action, &answered, request_id);
        // It may hold the secret of a new access key.
        Ok(Bytes::from_owner(Zeroizing::new(xml.into_bytes())))
    }

    async fn operate(
        &self,
        claim: &Claim,
        mut arrived: Arrived<'_>,
        signed: &Signed,
    ) -> Result<Bytes, Refusal> {
        let operation = request::operation(&signed.parts.headers)?;
        let invocation = signed.parts.headers.get(REQUEST_ID_HEADER);
        let is_change = kms::is_change(operation);
        let account = arrived.context.caller.principal().account();
        if is_change {
            // It is as new as this request. What a change decides on is to be as new as can be.
            arrived.seen = None;
        }
        let call = RequestId::from_header(invocation.map(HeaderValue::as_bytes))
            .map_err(OperationError::from)
            .map(|request_id| arrived.call(operation, request_id));
        if is_change {
            let request_id = call.as_ref().ok().and_then(|call| call.request_id.as_ref());
            let now = self.authenticator.clock().now();
            self.replays
                .admit(claim, account, request_id.map(RequestId::as_str), now)?;
        }
        let answer = kms::carry_out(&self.service, operation, call, &signed.body).await?;
        // Zeroized when the connection has sent it.
        Ok(Bytes::from_owner(answer))
    }
}

/// An authenticated request, before it is known what it asks for.
pub(super) struct Arrived<'a> {
    context: Context,
    /// What the answer is called.
    request_id: &'a str,
    deadline: Instant,
    seen: Option<Seen>,
}

impl Arrived<'_> {
    pub(super) fn call<A: Copy + Into<Action>>(self, action: A, request_id: Option<RequestId>) -> Call<A> {
        let mut call = Call::new(action, self.context, request_id, self.deadline);
        call.seen = self.seen;
        call.answer_id = Some(self.request_id.to_owned());
        call
    }
}

/// What the caller says it uses.
fn user_agent(headers: &HeaderMap) -> Option<&str> {
    headers.get(USER_AGENT).and_then(|agent| agent.to_str().ok())
}

/// The id that answer, log and last usage have in common: the one that AWS SDKs give a request, and its repetitions. Clients
/// rely on a UUID.
fn id_of(headers: &HeaderMap) -> String {
    let given = headers.get(REQUEST_ID_HEADER).and_then(|id| id.to_str().ok());
    let given = given.filter(|id| uuid::Uuid::parse_str(id).is_ok());
    given.map_or_else(|| uuid::Uuid::new_v4().to_string(), str::to_owned)
}

/// What a request claims by its first line and headers alone, before its body is read or anything is looked up.
///
/// # Errors
/// When it is no request for this place, or claims nothing that can hold.
pub(super) fn claim_of(
    parts: &mut Parts,
    protocol: Scoped,
    region: &RegionName,
    now: Timestamp,
) -> Result<Claim, Refusal> {
    request::refuse_other_places(parts, protocol)?;
    request::name_the_host(parts)?;
    sigv4::claim(&parts.headers, protocol, region, now)
}

impl Answers for Arc<AwsApi> {
    fn answer(&self, request: Request<Incoming>, from: SocketAddr) -> impl Future<Output = Answer> + Send {
        self.respond(request, from, None)
    }
}

fn response(status: StatusCode, protocol: Scoped, request_id: &str, body: Bytes) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, if protocol.is_json() { JSON } else { XML });
    // A UUID is always a header's value.
    if let Ok(id) = HeaderValue::from_str(request_id) {
        headers.insert(REQUEST_ID, id);
    }
    response
}

fn refused(refusal: &Refusal, protocol: Scoped, request_id: &str) -> Response<Full<Bytes>> {
    // What an operation refuses is counted with it.
    if !matches!(refusal, Refusal::Operation(_)) {
        metrics::counter!("kms_http_refused_total", "reason" => refusal.reason()).increment(1);
    }
    let (told, body) = match protocol {
        Scoped::Kms | Scoped::CloudTrail => {
            let told = refusal.in_json();
            let body = json::error(told.code, told.message.as_deref());
            (told, body)
        }
        Scoped::Sts | Scoped::Iam => {
            let told = refusal.in_xml();
            let body = query::error(protocol, &told, request_id).into_bytes();
            (told, body)
        }
    };
    tracing::debug!(code = told.code, request_id, "rejected a request");
    response(told.status, protocol, request_id, body.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::BodyExt;

    async fn text_of(response: Response<Full<Bytes>>) -> String {
        let bytes = response.into_body().collect().await.unwrap().to_bytes();
        String::from_utf8(bytes.to_vec()).unwrap()
    }

    #[tokio::test]
    async fn a_refusal_is_told_in_the_protocol_of_the_request_with_its_request_id() {
        let json = refused(&Refusal::UnknownClient, Scoped::Kms, "r-1");
        assert_eq!(json.status(), 400);
        assert_eq!(json.headers()[REQUEST_ID], "r-1");
        assert_eq!(json.headers()[CONTENT_TYPE], "application/x-amz-json-1.1");
        assert_eq!(
            text_of(json).await,
            "{\"__type\":\"UnrecognizedClientException\",\"message\":\"The security token included in the request is \
             invalid.\"}"
        );
        let xml = refused(&Refusal::UnknownClient, Scoped::Sts, "r-2");
        assert_eq!(xml.status(), 403);
        assert_eq!(xml.headers()[REQUEST_ID], "r-2");
        assert_eq!(xml.headers()[CONTENT_TYPE], "text/xml");
        let text = text_of(xml).await;
        assert!(text.contains("<Code>InvalidClientTokenId</Code>"), "{text}");
        assert!(text.contains("<RequestId>r-2</RequestId>"), "{text}");
    }

    #[tokio::test]
    async fn what_carries_no_text_in_aws_carries_none_here() {
        for (refusal, exception) in [
            (
                kms_domain::KmsError::InvalidCiphertext,
                "InvalidCiphertextException",
            ),
            (
                kms_domain::KmsError::InvalidSignature,
                "KMSInvalidSignatureException",
            ),
            (kms_domain::KmsError::InvalidMac, "KMSInvalidMacException"),
        ] {
            let told = refused(&OperationError::from(refusal).into(), Scoped::Kms, "r");
            assert_eq!(text_of(told).await, format!("{{\"__type\":\"{exception}\"}}"));
        }
    }
}
