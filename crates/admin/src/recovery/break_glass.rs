//! Break-glass: two operators decide in place of a council majority that no longer exists.
//!
//! The first operator's call returns an approval token. The second operator repeats the call with that token.

use crate::access::approval::{APPROVAL_MS, is_same_person, revocations_in_force, signer};
use crate::call::AdminCall;
use crate::council::refuse;
use kms_domain::State;
use kms_domain::model::council::Motion;
use kms_domain::vocabulary::{AccountId, Timestamp};
use kms_replication::CouncilError;
use kms_service::marker::Markers;

/// The label that approval tokens are bound to. It is authenticated, so changing it invalidates issued
/// tokens.
const APPROVAL: &str = "a decision without a majority";

/// The stage of the two-operator procedure that a call is in.
pub(crate) enum BreakGlass {
    /// Break-glass was not requested, so a majority must decide.
    NotRequested,
    /// The first operator requested an approval. Holds the token to return.
    Approval(String),
    /// The second operator presented a valid approval. Holds the first operator's name.
    Approved(String),
}

impl BreakGlass {
    /// Adds both operators' names to the motion if break-glass was approved.
    pub(crate) fn sign(&self, motion: Motion) -> Motion {
        match self {
            Self::Approved(first) => Motion {
                second_operator: Some(motion.operator),
                operator: first.clone(),
                ..motion
            },
            _ => motion,
        }
    }

    /// Returns the motion as it would be proposed, with a placeholder if the second operator has not approved
    /// yet.
    pub(crate) fn preview(&self, motion: Motion) -> Motion {
        match self {
            Self::Approval(_) => Motion {
                second_operator: Some("(second operator)".to_owned()),
                ..motion
            },
            _ => self.sign(motion),
        }
    }
}

impl AdminCall {
    /// Interprets a request's break-glass field, `given`. `None` means not requested, an empty string
    /// requests an approval, and any other value is an approval to verify.
    ///
    /// `subject` must identify the whole decision. An approval is valid only for that subject, and only until
    /// the next resolution.
    pub(crate) fn evaluate_break_glass(
        &self,
        state: &State,
        subject: &str,
        given: Option<&str>,
    ) -> Result<BreakGlass, CouncilError> {
        let Some(given) = given else {
            return Ok(BreakGlass::NotRequested);
        };

        let newest = state.newest_resolution().map_or(0, |newest| newest.number);
        let subject = format!("{newest}{}/{subject}", revocations_in_force(state));
        let markers = match signer(&self.keyring, state) {
            Ok(markers) => markers,
            Err(error) => return refuse(error.to_string()),
        };

        // The first operator passes no approval, and receives one for the second operator.
        if given.is_empty() {
            let approval = Approval {
                at: self.clock.now(),
                operator: self.operator().to_owned(),
                subject,
            };
            return Ok(BreakGlass::Approval(approval.encode(&markers)));
        }

        let approval = Approval::decode(&markers, given).filter(|approval| approval.subject == subject);
        let Some(approval) = approval else {
            return refuse(
                "the approval is for another action, or a resolution or a certificate's revocation has cancelled it: \
                 request a new one"
                    .into(),
            );
        };
        if is_same_person(&approval.operator, self.operator()) {
            return refuse(format!(
                "{} requested this approval: a second operator must run the command",
                approval.operator
            ));
        }
        if self.clock.now().since_ms(approval.at) > APPROVAL_MS {
            return refuse("the approval is older than 15 minutes: request a new one".into());
        }
        Ok(BreakGlass::Approved(approval.operator))
    }
}

/// The contents of an approval token.
struct Approval {
    at: Timestamp,
    operator: String,
    /// Must not contain spaces, which separate the token's fields.
    subject: String,
}

impl Approval {
    fn encode(&self, markers: &Markers) -> String {
        let text = format!("{} {} {}", self.at.0, self.subject, self.operator);
        markers.sign(APPROVAL, AccountId::FIRST, &text)
    }

    fn decode(markers: &Markers, text: &str) -> Option<Self> {
        let text = markers.verify(APPROVAL, AccountId::FIRST, text).ok()?;
        let mut parts = text.splitn(3, ' ');
        Some(Self {
            at: Timestamp(parts.next()?.parse().ok()?),
            subject: parts.next()?.to_owned(),
            operator: parts.next()?.to_owned(),
        })
    }
}
