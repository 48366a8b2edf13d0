//! Decides whether an admin call may run, from the caller's role and from a second operator's approval.

pub(crate) mod approval;
mod recovery;
pub(crate) mod rules;
mod subjects;

use crate::AdminParts;
use approval::Signer;
use http::HeaderMap;
use kms_domain::vocabulary::Timestamp;
use kms_domain::{KmsError, State};
use kms_platform::config::Config;
use kms_platform::errors::{ERROR_DOMAIN, OperationError, status};
use kms_platform::identity::{Operator, Role};
use kms_proto::admin_access::{CAUSE_ADMIN_ACCESS, REQUEST_CODE_KEY};
use kms_proto::protocol_text::CAUSE_KEY;
use kms_service::audit::{AuditPayload, non_empty_json};
use serde::Serialize;
use serde_json::value::RawValue;
use std::collections::HashMap;
use std::sync::Arc;
use tonic::Status;
use tonic_types::{ErrorDetails, StatusExt};

/// The text that a second operator must approve, or `None` if the request needs no approval.
type Subject = Result<Option<String>, OperationError>;

/// What a caller needs for one admin call, whose request has the type `Q`.
pub(crate) struct Rule<Q> {
    pub(crate) name: &'static str,
    role: Role,
    subject: Option<fn(&Q, &State) -> Subject>,
    /// The subjects of the recoveries whose approval covers a request.
    recoveries: fn(&Q, &State) -> Vec<String>,
}

/// The reason why a call may not run.
pub struct Refusal {
    /// The error for the caller.
    pub error: OperationError,
    /// Present if an approval would let the call run.
    pub request_code: Option<String>,
}

impl From<OperationError> for Box<Refusal> {
    fn from(error: OperationError) -> Self {
        Box::new(Refusal {
            error,
            request_code: None,
        })
    }
}

impl<Q> Rule<Q> {
    const fn new(name: &'static str, role: Role) -> Self {
        Self {
            name,
            role,
            subject: None,
            recoveries: |_, _| Vec::new(),
        }
    }

    const fn with_subject(mut self, subject: fn(&Q, &State) -> Subject) -> Self {
        self.subject = Some(subject);
        self
    }

    const fn in_recoveries(mut self, recoveries: fn(&Q, &State) -> Vec<String>) -> Self {
        self.recoveries = recoveries;
        self
    }

    /// Whether a node accepts the call while its region is below the floor.
    pub(crate) fn works_below_floor(&self) -> bool {
        self.name == rules::RegionStatus.name || rules::REPAIRS.contains(&self.name)
    }

    /// Checks the caller's role and the approvals in `headers`, without needing a quorum. Returns the name of
    /// the approver, if the call needs one.
    pub(crate) fn check(
        &self,
        node: &AdminParts,
        caller: &Operator,
        request: &Q,
        headers: &HeaderMap,
    ) -> Result<Option<String>, Box<Refusal>> {
        let view = node.raft.view();
        let context = (&node.config, &*view.state, node.clock.now());
        self.check_in(context, || node.signer(&view.state), caller, request, headers)
    }

    /// Like [`Self::check`], for a node that may be sealed.
    pub(crate) fn check_in(
        &self,
        (config, state, now): (&Config, &State, Timestamp),
        signer: impl FnOnce() -> Result<Arc<Signer>, OperationError>,
        caller: &Operator,
        request: &Q,
        headers: &HeaderMap,
    ) -> Result<Option<String>, Box<Refusal>> {
        check_role(self.name, self.role, caller)?;

        let subject = match self.subject {
            Some(describe) if config.admin.approvals => describe(request, state)?,
            _ => None,
        };
        let Some(subject) = subject else {
            return Ok(None);
        };
        let recoveries = (self.recoveries)(request, state);
        find_approver(&*signer()?, (subject, recoveries), caller, headers, now).map(Some)
    }
}

/// Returns the second operator whose approval of `subject`, or of one of the recoveries, is in `headers`.
fn find_approver(
    signer: &Signer,
    (subject, recoveries): (String, Vec<String>),
    caller: &Operator,
    headers: &HeaderMap,
    now: Timestamp,
) -> Result<String, Box<Refusal>> {
    for recovery in recoveries {
        let tokens = signer.tokens(recovery)?;
        if let Ok(approver) = tokens.find_approver(&caller.name, headers, now) {
            return Ok(approver);
        }
    }

    let tokens = signer.tokens(subject)?;
    tokens
        .find_approver(&caller.name, headers, now)
        .map_err(|problem| {
            Box::new(Refusal {
                error: denied(format!(
                    "{} needs the approval of a second operator{problem}",
                    signer.region
                )),
                request_code: Some(tokens.request_code(&caller.name)),
            })
        })
}

/// Returns the name of `call` and the error for `caller`, if the caller's role does not allow that call.
pub fn role_denial(call: &str, caller: &Operator) -> Option<(&'static str, OperationError)> {
    let (name, role) = *rules::ROLES.iter().find(|(name, _)| *name == call)?;
    Some((name, check_role(name, role, caller).err()?))
}

fn check_role(call: &str, required: Role, caller: &Operator) -> Result<(), OperationError> {
    if caller.role >= required {
        return Ok(());
    }
    Err(denied(format!(
        "{call} needs the role {required}, but the certificate of {} has the role {}",
        caller.name, caller.role
    )))
}

fn denied(message: String) -> OperationError {
    KmsError::AccessDenied(message).into()
}

/// Converts the error of an admin call to a gRPC status. A denial carries its cause and any request code.
pub fn error_status(error: &OperationError, request_code: Option<String>) -> Status {
    if !matches!(error, OperationError::Kms(KmsError::AccessDenied(_))) {
        return status(error);
    }
    let mut metadata = HashMap::from([(CAUSE_KEY.to_owned(), CAUSE_ADMIN_ACCESS.to_owned())]);
    metadata.extend(request_code.map(|code| (REQUEST_CODE_KEY.to_owned(), code)));
    let details = ErrorDetails::with_error_info(error.exception(), ERROR_DOMAIN, metadata);
    Status::with_error_details(error.code(), error.to_string(), details)
}

/// A request and its approver, as the audit trail records them.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AuditedRequest<Q> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) approved_by: Option<String>,
    #[serde(flatten)]
    pub(crate) request: Q,
}

impl<Q: Serialize> AuditPayload for AuditedRequest<Q> {
    fn audit_json(&self) -> Option<Box<RawValue>> {
        non_empty_json(self)
    }
}
