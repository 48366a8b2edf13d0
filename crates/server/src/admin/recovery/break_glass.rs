//! Where no majority is left, two operators decide: the first one gets an approval, and the second one repeats the call with it.

use crate::admin::council::refuse;
use crate::admin::operating::Operating;
use crate::service::marker::Markers;
use kms_domain::State;
use kms_domain::council::Motion;
use kms_domain::feature_level::GLASS_LEVEL;
use kms_domain::vocabulary::{AccountId, Timestamp};
use kms_replication::CouncilError;

/// What approvals are sealed as.
const APPROVAL: &str = "a decision without a majority";

/// How long an approval holds.
const APPROVAL_MS: u64 = 15 * 60 * 1_000;

/// How far two operators are.
pub(crate) enum BreakGlass {
    /// A majority is to decide.
    NotRequested,
    /// The first one has asked, and gets this.
    Approval(String),
    /// The second one has repeated it; the first one's name.
    Approved(String),
}

impl BreakGlass {
    /// The motion, in the names of both operators if there are two.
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

    /// The motion as it will be proposed, with a placeholder for an operator who has yet to approve it.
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

impl Operating {
    /// What `given` means for this subject, which names all that is decided.
    pub(crate) fn evaluate_break_glass(
        &self,
        state: &State,
        subject: &str,
        given: Option<&str>,
    ) -> Result<BreakGlass, CouncilError> {
        let Some(given) = given else {
            return Ok(BreakGlass::NotRequested);
        };
        let level = state.region().map_or(0, |region| region.feature_level);
        if level < GLASS_LEVEL {
            return refuse(format!(
                "--break-glass needs feature level {GLASS_LEVEL}, but the region is at level {level}: run \
                 `kmsctl region raise-feature-level`"
            ));
        }
        let newest = state.newest_resolution().map_or(0, |newest| newest.number);
        let subject = format!("{newest}/{subject}");
        let markers = Markers::new(self.keyring.marker_key());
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
                "the approval is for another action, or a resolution has passed since: request a new one"
                    .into(),
            );
        };
        if approval.operator == self.operator() {
            return refuse(format!(
                "{} requested this approval: a second operator must run the command",
                approval.operator
            ));
        }
        match self.clock.now().since_ms(approval.at) <= APPROVAL_MS {
            true => Ok(BreakGlass::Approved(approval.operator)),
            false => refuse("the approval is older than 15 minutes: request a new one".into()),
        }
    }
}

/// One operator's wish, for another to repeat.
struct Approval {
    at: Timestamp,
    operator: String,
    /// Without spaces.
    subject: String,
}

impl Approval {
    fn encode(&self, markers: &Markers) -> String {
        let text = format!("{} {} {}", self.at.0, self.subject, self.operator);
        markers.seal(APPROVAL, AccountId::FIRST, &text)
    }

    fn decode(markers: &Markers, text: &str) -> Option<Self> {
        let text = markers.open(APPROVAL, AccountId::FIRST, text).ok()?;
        let mut parts = text.splitn(3, ' ');
        Some(Self {
            at: Timestamp(parts.next()?.parse().ok()?),
            subject: parts.next()?.to_owned(),
            operator: parts.next()?.to_owned(),
        })
    }
}
