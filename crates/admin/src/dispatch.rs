//! The path that every admin call takes: its rule, its audit records, its handler and its log line.
//!
//! Requests and responses are trait objects here, so that the path is compiled once for all calls.

use crate::access::{AuditedRequest, Refusal, Rule, error_status};
use crate::call::AdminCall;
use crate::{AdminParts, log_outcome};
use futures_util::future::BoxFuture;
use http::{HeaderMap, Response};
use kms_platform::errors::OperationError;
use kms_platform::identity::{Operator, Peer};
use kms_proto::admin_access::PROGRESS_HEADER;
use kms_service::audit::AuditPayload;
use kms_service::call::request_id;
use kms_service::secret_fields::SecretFields;
use kms_service::{Service, await_revocation_lists};
use serde::Serialize;
use serde_json::value::RawValue;
use std::sync::Arc;
use tonic::Status;
use tonic::body::Body;

/// A longer progress token is ignored.
const PROGRESS_TOKEN_BYTES_MAX: usize = 64;

type HttpResult = Result<Response<Body>, Status>;

/// A handler in progress.
type Execution = BoxFuture<'static, Result<Box<dyn AdminResponse>, OperationError>>;

/// What is known about a call before its request is decoded.
pub(crate) struct Dispatch {
    pub(crate) service: Arc<Service>,
    pub(crate) parts: Arc<AdminParts>,
    pub(crate) operator: Peer<Operator>,
    pub(crate) name: &'static str,
    pub(crate) works_below_floor: bool,
}

impl Dispatch {
    /// Authorizes, audits and runs the call, and logs the operator and the outcome.
    pub(crate) async fn run(
        self,
        headers: HeaderMap,
        mut request: Result<Box<dyn AdminRequest>, OperationError>,
    ) -> HttpResult {
        let Self {
            service,
            parts,
            operator,
            name,
            works_below_floor,
        } = self;

        let missed_lists = parts.tls.missed_lists();
        let ready = if !works_below_floor && let Some(reason) = parts.raft.why_below_floor() {
            Err(OperationError::Unavailable(reason))
        } else {
            await_revocation_lists(&parts.tls, missed_lists, false).await
        };
        let request_id = request_id(&headers, &mut request);
        let call = parts.call(name, &operator, request_id, &headers);

        // The intent record names the approver, so the check comes first. Its refusal is audited below.
        let checked = match (request.as_mut(), ready) {
            (Ok(request), Ok(())) => request.check(&parts, &operator.identity, &headers),
            (Err(error), _) => Err(error.clone().into()),
            (_, Err(error)) => Err(error.into()),
        };
        let request_code = checked
            .as_ref()
            .err()
            .and_then(|refusal| refusal.request_code.clone());

        let shared = Arc::clone(&service);
        let role = operator.identity.role;
        let progress_token = progress_token(&headers);
        let execute = move |call, mut request: Box<dyn AdminRequest>| async move {
            if let Err(refusal) = checked {
                request.zeroize_secrets();
                return Err(refusal.error);
            }
            let node = AdminCall::begin(parts, shared, call, role, progress_token, missed_lists)?;
            request.execute(node).await
        };
        let result = match call {
            Ok(call) => service.handle(call, request, execute).await,
            Err(error) => Err(error),
        };

        log_outcome(name, &operator.identity, result.as_ref().err());
        let response = result.map_err(|error| error_status(&error, request_code))?;
        response.into_http()
    }
}

/// Returns the token with which a client offers to repeat a long call.
pub(crate) fn progress_token(headers: &HeaderMap) -> Option<String> {
    let token = headers.get(PROGRESS_HEADER)?.to_str().ok()?;
    (token.len() <= PROGRESS_TOKEN_BYTES_MAX).then(|| token.to_owned())
}

/// The request of any admin call, with its rule and its handler.
pub(crate) trait AdminRequest: Send + Sync + 'static {
    /// Applies the call's rule, and adds the approver, if it needs one, to the audit payload.
    fn check(
        &mut self,
        node: &AdminParts,
        caller: &Operator,
        headers: &HeaderMap,
    ) -> Result<(), Box<Refusal>>;

    fn payload(&self) -> &dyn AuditPayload;

    fn zeroize_secrets(&mut self);

    fn execute(self: Box<Self>, node: AdminCall) -> Execution;
}

impl AuditPayload for Box<dyn AdminRequest> {
    fn audit_json(&self) -> Option<Box<RawValue>> {
        self.payload().audit_json()
    }
}

/// The response of any admin call, before it is encoded.
pub(crate) trait AdminResponse: Send + 'static {
    fn payload(&self) -> &dyn AuditPayload;

    fn into_http(self: Box<Self>) -> HttpResult;
}

impl AuditPayload for Box<dyn AdminResponse> {
    fn audit_json(&self) -> Option<Box<RawValue>> {
        self.payload().audit_json()
    }
}

/// A request of type `Q`, whose handler returns a response of type `R` from the future `F`.
pub(crate) struct TypedRequest<Q, R, F> {
    rule: Rule<Q>,
    audited: AuditedRequest<Q>,
    handler: fn(AdminCall, Q) -> F,
    respond: fn(R) -> HttpResult,
}

impl<Q, R, F> TypedRequest<Q, R, F>
where
    Self: AdminRequest,
{
    pub(crate) fn boxed(
        rule: Rule<Q>,
        request: Q,
        handler: fn(AdminCall, Q) -> F,
        respond: fn(R) -> HttpResult,
    ) -> Box<dyn AdminRequest> {
        let audited = AuditedRequest {
            approved_by: None,
            request,
        };
        Box::new(Self {
            rule,
            audited,
            handler,
            respond,
        })
    }
}

impl<Q, R, F> AdminRequest for TypedRequest<Q, R, F>
where
    Q: Serialize + SecretFields + Send + Sync + 'static,
    R: AuditPayload + Send + 'static,
    F: Future<Output = Result<R, OperationError>> + Send + 'static,
{
    fn check(
        &mut self,
        node: &AdminParts,
        caller: &Operator,
        headers: &HeaderMap,
    ) -> Result<(), Box<Refusal>> {
        self.audited.approved_by = self.rule.check(node, caller, &self.audited.request, headers)?;
        Ok(())
    }

    fn payload(&self) -> &dyn AuditPayload {
        &self.audited
    }

    fn zeroize_secrets(&mut self) {
        self.audited.request.zeroize_secrets();
    }

    fn execute(self: Box<Self>, mut node: AdminCall) -> Execution {
        let Self {
            audited,
            handler,
            respond,
            ..
        } = *self;
        node.approved_by = audited.approved_by;
        Box::pin(async move {
            let response = handler(node, audited.request).await?;
            Ok(Box::new(TypedResponse { response, respond }) as Box<dyn AdminResponse>)
        })
    }
}

struct TypedResponse<R> {
    response: R,
    respond: fn(R) -> HttpResult,
}

impl<R: AuditPayload + Send + 'static> AdminResponse for TypedResponse<R> {
    fn payload(&self) -> &dyn AuditPayload {
        &self.response
    }

    fn into_http(self: Box<Self>) -> HttpResult {
        (self.respond)(self.response)
    }
}
