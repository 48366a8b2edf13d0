//! Runs each item of a message as a call of its own, with its rate limit, authorization and audit record.

use crate::audit::Audited;
use kms_authz::{Action, Authorized, Caller, Context};
use kms_domain::vocabulary::{KeyId, KmipOperation, RegionName};
use kms_domain::{KmsError, State};
use kms_kmip::ttlv::Item;
use kms_kmip::{Failure, Reason, Request, Scope};
use kms_platform::errors::OperationError;
use kms_platform::identity::KmipClient;
use kms_service::authorization::Authorizer;
use kms_service::call::deadline;
use kms_service::{ReadOnly, Service};
use std::net::SocketAddr;
use std::sync::Arc;

pub(crate) type Call = kms_service::Call<KmipOperation>;

/// The fields of a Response Payload.
pub(crate) type Outcome = Result<Vec<Item>, OperationError>;

/// An authenticated client.
pub(crate) struct Session<'a> {
    pub(crate) service: &'a Service,
    pub(crate) client: &'a KmipClient,
    pub(crate) address: SocketAddr,
    /// The region to which the client is connected, if it is another one.
    pub(crate) forwarded_by: Option<&'a RegionName>,
}

/// One request of a client.
pub(crate) struct ClientRequest<'a> {
    pub(crate) service: &'a Service,
    pub(crate) session: &'a Session<'a>,
    pub(crate) request: &'a Request,
    pub(crate) call: &'a Call,
    /// The state when the request arrived.
    pub(crate) state: Arc<State>,
}

impl Session<'_> {
    pub(crate) async fn handle(&self, request: &Request) -> Result<Vec<Item>, Failure> {
        let operation = request.operation;
        let deadline = deadline(None);
        let read = self.service.read_view(deadline).await;
        let state = read
            .as_ref()
            .map(|read| Arc::clone(&read.view.state))
            .map_err(Clone::clone);

        let mut call = Call::new(operation, self.context(state.as_deref().ok())?, None, deadline);
        let audited = match read {
            Ok(timed_view) => {
                call.read_at = Some(timed_view.read_at);
                call.timed_view = Some(timed_view);
                Ok(Audited(request))
            }
            Err(error) => Err(error),
        };

        let handled = self.service.handle(call, audited, |call, _| async move {
            let request = ClientRequest {
                service: self.service,
                session: self,
                request,
                call: &call,
                state: state?,
            };
            let fields = match operation {
                KmipOperation::Locate => request.locate().await,
                _ if operation.creates() => Box::pin(request.create()).await,
                _ if operation.is_change() => Box::pin(request.change()).await,
                _ => request.read().await,
            };
            fields.map(Audited)
        });

        handled
            .await
            .map(|fields| fields.0)
            .map_err(|error| failure_of(error, operation == KmipOperation::Import))
    }

    /// Audits a request that is malformed, or whose operation is not supported. Returns the failure for the client.
    pub(crate) async fn reject(&self, failure: Failure) -> Failure {
        let deadline = deadline(None);
        let read = self.service.read_view(deadline).await.ok();
        let context = match self.context(read.as_ref().map(|read| &*read.view.state)) {
            Ok(context) => context,
            Err(unknown) => return unknown,
        };
        let call = kms_service::Call::new(ReadOnly(Action::KmipUnknown), context, None, deadline);
        failure_of(self.service.reject(call, failure.into()).await, false)
    }

    /// Names the certificate's user. An unknown user appears in the audit trail under its id, and is denied.
    fn context(&self, state: Option<&State>) -> Result<Context, Failure> {
        let KmipClient { account, user, .. } = *self.client;
        let principal = state
            .and_then(|state| state.iam_resource(&user))
            .filter(|row| row.account == account && !row.deleted)
            .map_or_else(|| format!("arn:aws:iam::{account}:user/{user}"), |row| row.arn())
            .parse()
            .map_err(|_| Reason::AuthenticationNotSuccessful.because("the user's ARN is invalid"))?;
        let agent = self
            .forwarded_by
            .map(|region| format!("forwarded by {region}"))
            .or_else(|| Some(format!("device {}", self.client.fingerprint?)));
        Ok(self.service.context(
            Caller::KmipClient { principal, user },
            (self.address, true),
            agent.as_deref(),
        ))
    }

    pub(crate) fn scope<'s>(&'s self, state: &'s State) -> Scope<'s> {
        Scope {
            state,
            account: self.client.account,
            name: &self.client.scope,
            now: self.service.clock.now(),
        }
    }
}

impl ClientRequest<'_> {
    /// Returns the id that policies use for the request's object. It differs from an imported identifier.
    pub(crate) fn key_id(&self, state: &State) -> Option<KeyId> {
        let target = self.session.scope(state).target(self.request);
        target
            .map(|(key, _)| key.name.key_id)
            .or_else(|| self.request.key_id())
    }

    pub(crate) fn authorize_id(
        &self,
        authorizer: &Authorizer<'_, KmipOperation>,
        id: Option<KeyId>,
    ) -> Result<Authorized, OperationError> {
        let client = self.session.client;
        let allowed = authorizer.kmip(&client.scope, id)?;
        match client.fingerprint {
            Some(device) if KmipClient::enrolled(allowed.state(), device).as_ref() != Some(client) => {
                Err(Reason::PermissionDenied
                    .because(format!("certificate {device} is no longer enrolled"))
                    .into())
            }
            _ => Ok(allowed),
        }
    }

    /// Authorizes the request for the object that its identifier denotes in the authorizer's state.
    pub(crate) fn authorize(
        &self,
        authorizer: &Authorizer<'_, KmipOperation>,
    ) -> Result<Authorized, OperationError> {
        let id = self.key_id(&self.state);
        let allowed = self.authorize_id(authorizer, id)?;
        match self.key_id(allowed.state()) {
            latest if latest == id => Ok(allowed),
            latest => self.authorize_id(authorizer, latest),
        }
    }
}

/// No error of the service becomes Item Not Found, which invites a client to create a new key.
fn failure_of(error: OperationError, is_import: bool) -> Failure {
    let reason = match error {
        OperationError::Kmip(failure) => return failure,
        OperationError::Kms(KmsError::AccessDenied(_)) => Reason::PermissionDenied,
        OperationError::Kms(KmsError::AlreadyExists(_)) if is_import => Reason::ObjectAlreadyExists,
        OperationError::Kms(KmsError::AlreadyExists(_) | KmsError::Validation(_)) => Reason::InvalidField,
        _ => Reason::GeneralFailure,
    };
    reason.because(error.to_string())
}
