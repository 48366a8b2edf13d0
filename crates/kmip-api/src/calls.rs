//! Runs each item of a message as a call of its own, with its rate limit, authorization and audit record.

use crate::audit::Audited;
use kms_authz::{Authorized, Caller};
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{KeyId, KmipOperation};
use kms_domain::{Command, KmsError, State};
use kms_kmip::ttlv::Item;
use kms_kmip::{Failure, NewObject, Reason, Request, Scope};
use kms_platform::errors::OperationError;
use kms_platform::identity::KmipClient;
use kms_service::Service;
use kms_service::authorization::Authorizer;
use kms_service::call::deadline;
use kms_service::change::AuthorizedChange;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

type Call = kms_service::Call<KmipOperation>;

/// The fields of a Response Payload.
type Outcome = Result<Vec<Item>, OperationError>;

/// Long searches run one at a time, so that together they use at most one processor.
static LONG_SEARCH: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// One request of an authenticated client.
pub(crate) struct ClientRequest<'a> {
    pub(crate) service: &'a Service,
    pub(crate) client: &'a KmipClient,
    pub(crate) address: SocketAddr,
    pub(crate) request: &'a Request,
}

impl ClientRequest<'_> {
    pub(crate) async fn handle(&self) -> Result<Vec<Item>, Failure> {
        let operation = self.request.operation;
        let deadline = deadline(None);
        let read = self.service.read_view(deadline).await;
        let state = read
            .as_ref()
            .map(|read| Arc::clone(&read.view.state))
            .map_err(Clone::clone);
        let caller = self.caller(state.as_deref().ok())?;
        let mut call = Call::new(
            operation,
            self.service.context(caller, (self.address, true), None),
            None,
            deadline,
        );
        let is_long = state
            .as_ref()
            .is_ok_and(|state| self.scope_in(state).is_long_search(self.request));
        let request = read.map(|timed_view| {
            call.read_at = Some(timed_view.read_at);
            call.timed_view = (!operation.is_change()).then_some(timed_view);
            Audited(self.request)
        });
        let handled = self.service.handle(call, request, |call, _| async move {
            let fields = if operation.creates() {
                Box::pin(self.create(&call)).await
            } else if operation.is_change() {
                Box::pin(self.change(&call)).await
            } else if is_long {
                let _turn = LONG_SEARCH.lock().await;
                self.service
                    .read(&call, |authorizer| {
                        tokio::task::block_in_place(|| self.read(authorizer))
                    })
                    .await
            } else {
                self.service.read(&call, |authorizer| self.read(authorizer)).await
            };
            if self.reports_absence(&fields) {
                let (state, scope) = (state?, &self.client.scope);
                Box::pin(
                    self.service
                        .confirm_kmip_absence(&call, &state, scope, self.request),
                )
                .await?;
            }
            fields.map(Audited)
        });
        handled.await.map(|fields| fields.0).map_err(failure_of)
    }

    /// Names the certificate's user. An unknown user appears in the audit trail under its id, and is denied.
    fn caller(&self, state: Option<&State>) -> Result<Caller, Failure> {
        let KmipClient { account, user, .. } = *self.client;
        let principal = state
            .and_then(|state| state.iam_resource(&user))
            .filter(|row| row.account == account && !row.deleted)
            .map_or_else(|| format!("arn:aws:iam::{account}:user/{user}"), |row| row.arn())
            .parse()
            .map_err(|_| Reason::AuthenticationNotSuccessful.because("the user's ARN is invalid"))?;
        Ok(Caller::KmipClient { principal, user })
    }

    fn authorize(&self, authorizer: &Authorizer<'_, KmipOperation>) -> Result<Authorized, OperationError> {
        authorizer.kmip(&self.client.scope, self.request.key_id())
    }

    fn scope<'s>(&'s self, allowed: &'s Authorized) -> Scope<'s> {
        self.scope_in(allowed.state())
    }

    fn scope_in<'s>(&'s self, state: &'s State) -> Scope<'s> {
        Scope {
            state,
            account: self.client.account,
            name: &self.client.scope,
            now: self.service.clock.now(),
        }
    }

    fn read(&self, authorizer: &Authorizer<'_, KmipOperation>) -> Outcome {
        let allowed = self.authorize(authorizer)?;
        let scope = self.scope(&allowed);
        let keyring = &self.service.keyring;
        keyring.with_rng(|rng| {
            scope.read(
                self.request,
                |key| keyring.unwrap_kmip_object(scope.state, key),
                rng,
            )
        })
    }

    /// Whether the outcome invites the client to create a new key.
    fn reports_absence(&self, outcome: &Outcome) -> bool {
        match outcome {
            Ok(fields) => fields.is_empty() && self.request.is_first_page(),
            Err(OperationError::Kmip(failure)) => failure.reason == Reason::ItemNotFound,
            Err(_) => false,
        }
    }

    async fn create(&self, call: &Call) -> Outcome {
        let keyring = &self.service.keyring;
        let scope = &self.client.scope;
        let key_id = KeyId::multi_region(keyring.random_bytes());
        // Like any other request, an invalid one is counted and authorized first.
        let new = match keyring
            .with_rng(|rng| NewObject::from_request(self.request, scope, call.context.time, rng))
        {
            Ok(new) => new,
            Err(invalid) => {
                self.service
                    .read(call, |authorizer| self.authorize(authorizer))
                    .await?;
                return Err(invalid.into());
            }
        };
        let name = KeyName {
            account: self.client.account,
            key_id,
        };
        self.service
            .create_kmip_object(call, name, &new, |authorizer| {
                Ok((
                    authorizer.kmip(scope, Some(key_id))?,
                    authorizer.kmip_regions(scope, Some(key_id)),
                ))
            })
            .await?;
        Ok(new.response(key_id))
    }

    async fn change(&self, call: &Call) -> Outcome {
        let waits = !matches!(call.action, KmipOperation::Revoke | KmipOperation::Destroy);
        let last_attempt = Mutex::new(None);
        let authorize = |authorizer: &Authorizer<'_, KmipOperation>| self.authorize(authorizer);
        let decide = |allowed: &Authorized| {
            let (command, response) = self.scope(allowed).change(self.request)?;
            let primary = allowed.state().key(&command.key).filter(|key| !key.is_replica());
            if waits && let Some(copy) = primary.and_then(|key| key.multi_region.as_ref()) {
                self.service
                    .check_kmip_quorum(allowed.state(), copy.replicas.keys())?;
            }
            *last_attempt.lock().unwrap_or_else(PoisonError::into_inner) = Some((command.key, response));
            Ok(AuthorizedChange::new(
                allowed,
                Command::ChangeKmipObject(Box::new(command)),
            ))
        };
        let changed = self.service.commit(call, &(), authorize, decide).await?;
        let (name, response) = last_attempt
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner)
            .ok_or_else(|| KmsError::Internal("a change has no response".into()))?;
        if waits {
            self.service.confirm_kmip_change(call, name, &changed).await?;
        }
        Ok(response)
    }
}

/// No error of the service becomes Item Not Found, which invites a client to create a new key.
fn failure_of(error: OperationError) -> Failure {
    let reason = match error {
        OperationError::Kmip(failure) => return failure,
        OperationError::Kms(KmsError::AccessDenied(_)) => Reason::PermissionDenied,
        OperationError::Kms(KmsError::AlreadyExists(_) | KmsError::Validation(_)) => Reason::InvalidField,
        _ => Reason::GeneralFailure,
    };
    reason.because(error.to_string())
}
