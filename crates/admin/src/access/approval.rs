//! Two-person approval: request codes, approvals, and the calls that issue and check them.
//!
//! Nodes store nothing. The MAC of each token covers the region's incarnation and the subject. A request code
//! is `REGION.TOKEN.SUBJECT`, so that the approver can read the subject. It grants nothing, and so it does not
//! expire. An approval omits the subject, because the node derives it from the repeated request.

use super::{denied, recovery};
use crate::AdminParts;
use crate::call::AdminCall;
use crate::convert::time;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::HeaderMap;
use kms_domain::vocabulary::{AccountId, Timestamp};
use kms_domain::{KmsError, State};
use kms_keyring::Keyring;
use kms_platform::errors::{OperationError, invalid};
use kms_proto::admin::v1;
use kms_proto::admin_access::APPROVAL_HEADER;
use kms_service::marker::Markers;
use std::sync::Arc;

/// The labels that distinguish the two kinds of token. They are authenticated.
const REQUEST: &str = "two-person request";
const APPROVAL: &str = "two-person approval";

/// How long an approval is valid.
pub(crate) const APPROVAL_MS: u64 = 15 * 60 * 1_000;

/// How far the clock of the node that issued an approval may be ahead.
const CLOCK_SKEW_MS_MAX: u64 = 5 * 60 * 1_000;

/// A request code travels in a response header, and clients limit the size of those.
const SUBJECT_BYTES_MAX: usize = 3_072;

/// Returns the signer of the tokens that prove an operator's consent.
///
/// With InstallSeals, one operator can give an empty node a root key of their own, even under the id of the
/// region's key, and can then add that node to the region. The key therefore counts only if it unwraps the
/// region's own keys.
pub(crate) fn signer(keyring: &Keyring, state: &State) -> Result<Markers, OperationError> {
    keyring.check_root_key(state)?;
    Ok(Markers::new(keyring.root_of(state)?.marker_key()?.expose()))
}

/// Names the region's certificate revocation lists. An approval covers them, so that it ends when its approver is revoked.
pub(crate) fn revocations_in_force(state: &State) -> String {
    state
        .revocation_lists()
        .map(|list| URL_SAFE_NO_PAD.encode(list.id))
        .collect()
}

/// Whether two certificates name one person. A reader would not tell `alice` from `Alice`.
pub(crate) fn is_same_person(one: &str, other: &str) -> bool {
    one.eq_ignore_ascii_case(other)
}

/// Issues and verifies the tokens of one region.
pub(crate) struct Signer {
    markers: Markers,
    pub(super) region: String,
    incarnation: String,
    revocations: String,
}

impl Signer {
    pub(crate) fn new(keyring: &Keyring, state: &State) -> Result<Self, OperationError> {
        let Some(region) = state.region() else {
            return Err(OperationError::Unavailable(
                "this node cannot verify approvals until it is a member of a bootstrapped region".to_owned(),
            ));
        };
        Ok(Self {
            markers: signer(keyring, state)?,
            region: region.name.to_string(),
            incarnation: region.incarnation.to_string(),
            revocations: revocations_in_force(state),
        })
    }

    pub(super) fn tokens(&self, subject: String) -> Result<Tokens<'_>, OperationError> {
        if subject.len() > SUBJECT_BYTES_MAX {
            return Err(invalid(format!(
                "the request is too long to be approved: its description exceeds {SUBJECT_BYTES_MAX} bytes"
            )));
        }
        Ok(Tokens {
            signer: self,
            subject,
        })
    }
}

impl AdminParts {
    /// Returns the signer of this node's region. An empty node uses that of the backup which it has read.
    pub(super) fn signer(&self, state: &State) -> Result<Arc<Signer>, OperationError> {
        match state.region() {
            Some(_) => Signer::new(&self.keyring, state).map(Arc::new),
            None => self.rebuilder.signer(),
        }
    }
}

/// Issues and verifies the tokens for one subject.
pub(super) struct Tokens<'a> {
    signer: &'a Signer,
    subject: String,
}

impl Tokens<'_> {
    fn scope(&self, label: &str) -> String {
        let Self { signer, subject } = self;
        let revocations = if label == APPROVAL {
            &signer.revocations
        } else {
            ""
        };

        // A recovery continues in the incarnation that its restore creates.
        let incarnation = if recovery::is_recovery(subject) {
            ""
        } else {
            &signer.incarnation
        };
        format!(
            "{label}{revocations}\n{}\n{incarnation}\n{subject}",
            signer.region
        )
    }

    fn sign(&self, label: &str, contents: &str) -> String {
        self.signer
            .markers
            .sign(&self.scope(label), AccountId::FIRST, contents)
    }

    fn verify(&self, label: &str, token: &str) -> Option<String> {
        self.signer
            .markers
            .verify(&self.scope(label), AccountId::FIRST, token)
            .ok()
    }

    pub(super) fn request_code(&self, requester: &str) -> String {
        let subject = URL_SAFE_NO_PAD.encode(&self.subject);
        format!(
            "{}.{}.{subject}",
            self.signer.region,
            self.sign(REQUEST, requester)
        )
    }

    /// Returns who approved the subject for `requester`. A command can send approvals for several of its calls,
    /// so one valid approval is enough.
    pub(super) fn find_approver(
        &self,
        requester: &str,
        headers: &HeaderMap,
        now: Timestamp,
    ) -> Result<String, NotApproved> {
        let values = headers.get_all(APPROVAL_HEADER);
        // A proxy may join the values of a header with commas.
        let tokens = values
            .iter()
            .flat_map(|value| value.to_str().unwrap_or_default().split(','));
        let mut problem = NotApproved::Missing;
        for token in tokens {
            let contents = self.verify(APPROVAL, token.trim());
            problem = problem.max(match contents.as_deref().and_then(Approval::parse) {
                None => NotApproved::OtherSubject,
                Some(approval) if approval.requester != requester => NotApproved::OtherRequester,
                Some(approval) if now.since_ms(approval.issued_at) > APPROVAL_MS => NotApproved::Expired,
                Some(approval) if approval.issued_at.since_ms(now) > CLOCK_SKEW_MS_MAX => {
                    NotApproved::Postdated
                }
                Some(approval) => return Ok(approval.approver.to_owned()),
            });
        }
        Err(problem)
    }
}

/// Why a request has no valid approval, from the least to the most specific reason. The text ends a sentence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(super) enum NotApproved {
    #[error(" for this request")]
    Missing,
    #[error(
        " for this request: each approval given so far covers another request or region, or was not copied in full. A revocation of any certificate also ends them"
    )]
    OtherSubject,
    #[error(": the given approval was issued to another operator")]
    OtherRequester,
    #[error(": the given approval has expired")]
    Expired,
    #[error(": the given approval is dated in the future, so check the nodes' clocks")]
    Postdated,
}

/// The contents of an approval. Spaces separate them, because names contain none.
struct Approval<'a> {
    issued_at: Timestamp,
    requester: &'a str,
    approver: &'a str,
}

impl<'a> Approval<'a> {
    fn to_text(&self) -> String {
        format!("{} {} {}", self.issued_at.0, self.requester, self.approver)
    }

    fn parse(text: &'a str) -> Option<Self> {
        let mut parts = text.split(' ');
        Some(Self {
            issued_at: Timestamp(parts.next()?.parse().ok()?),
            requester: parts.next()?,
            approver: parts.next()?,
        })
    }
}

impl Signer {
    /// Verifies a request code and returns its contents. Except in a dry run, it also returns an approval.
    pub(crate) fn approve(
        &self,
        approver: &str,
        request: &v1::ApproveRequest,
        now: Timestamp,
    ) -> Result<v1::ApproveResponse, OperationError> {
        let parts: Vec<&str> = request.request_code.splitn(3, '.').collect();
        let [region, token, subject] = parts[..] else {
            return Err(invalid_code());
        };
        let own = &self.region;
        if region != own.as_str() {
            return Err(invalid(format!(
                "the request code is for region {:.64}, but this node belongs to {own}",
                region.escape_debug().collect::<String>()
            )));
        }

        let subject = URL_SAFE_NO_PAD.decode(subject).map_err(|_| invalid_code())?;
        let subject = String::from_utf8(subject).map_err(|_| invalid_code())?;
        let tokens = self.tokens(subject)?;
        let requester = tokens.verify(REQUEST, token).ok_or_else(invalid_code)?;
        if is_same_person(&requester, approver) {
            return Err(denied(format!(
                "{requester} made this request, so another operator must approve it"
            )));
        }

        let mut response = v1::ApproveResponse {
            requester: requester.clone(),
            region: own.clone(),
            subject: tokens.subject.clone(),
            approval_token: None,
            expires_at: None,
        };
        if !request.dry_run {
            let approval = Approval {
                issued_at: now,
                requester: &requester,
                approver,
            };
            response.approval_token = Some(tokens.sign(APPROVAL, &approval.to_text()));
            response.expires_at = Some(time(Timestamp(approval.issued_at.0.saturating_add(APPROVAL_MS))));
        }
        Ok(response)
    }
}

impl AdminCall {
    pub(crate) async fn approve(
        &self,
        request: v1::ApproveRequest,
    ) -> Result<v1::ApproveResponse, OperationError> {
        let signer = self.signer(&self.raft.view().state)?;
        signer.approve(self.operator(), &request, self.clock.now())
    }

    /// Succeeds if the request names one call. The rule of CheckApproval has already checked its approval.
    pub(crate) async fn check_approval(
        &self,
        request: v1::CheckApprovalRequest,
    ) -> Result<v1::CheckApprovalResponse, OperationError> {
        let given = [
            request.pair_region.is_some(),
            request.link_key.is_some(),
            request.protect_account.is_some(),
            request.dismiss_from_council.is_some(),
            request.unpair_region.is_some(),
            request.recovery.is_some(),
            request.rebuild_node.is_some(),
        ];
        if given.into_iter().filter(|is_set| *is_set).count() != 1 {
            return Err(invalid("set exactly one of the request's fields"));
        }
        Ok(v1::CheckApprovalResponse {})
    }
}

fn invalid_code() -> OperationError {
    let text = "the request code is incomplete or altered, or is older than the region's root key: ask for a new one";
    KmsError::Validation(text.to_owned()).into()
}
