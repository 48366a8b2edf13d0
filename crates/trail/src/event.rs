//! What a line says: a call in the form of AWS CloudTrail, or something that the trail notes of itself.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::borrow::Cow;

/// The `eventType` of what became of a call.
pub const CALL: &str = "AwsApiCall";

/// The `eventType` of what stands in the trail before a change is made. The call's own line has the same `eventID`.
pub const INTENT: &str = "ConcordIntent";

/// The `eventType` of what a trail says of itself.
pub const NOTE: &str = "AwsServiceEvent";

/// The `eventSource` of notes.
const TRAIL: &str = "audit.concord-kms";

/// The `eventSource` of calls to STS.
pub const STS_SOURCE: &str = "sts.amazonaws.com";

/// The version of CloudTrail's form.
const VERSION: &str = "1.11";

/// Room for the JSON of most events, and for their terms.
const USUAL_BYTES: usize = 1_024;
const USUAL_TERMS: usize = 12;

/// A line without its place. Names are CloudTrail's, but for those that its documentation does not know.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Event<'a> {
    /// When it happened, if that is not when its line is written. This member must come first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event_time: Option<Cow<'a, str>>,
    /// Of the form.
    pub event_version: Cow<'a, str>,
    /// Who asked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user_identity: Option<Identity<'a>>,
    /// The service: `kms.amazonaws.com`.
    pub event_source: Cow<'a, str>,
    /// The operation.
    pub event_name: Cow<'a, str>,
    /// The region that was asked.
    pub aws_region: Cow<'a, str>,
    /// Where the call came from.
    #[serde(rename = "sourceIPAddress", skip_serializing_if = "Option::is_none")]
    pub source_ip_address: Option<Cow<'a, str>>,
    /// What the caller says it uses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user_agent: Option<Cow<'a, str>>,
    /// Why it was refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_code: Option<Cow<'a, str>>,
    /// The same in words.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_message: Option<Cow<'a, str>>,
    /// What was asked, without secrets.
    pub request_parameters: Option<Box<RawValue>>,
    /// What a change has answered, without secrets.
    pub response_elements: Option<Box<RawValue>>,
    /// What CloudTrail has no place for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub additional_event_data: Option<Additional>,
    /// What the caller can name the call by.
    #[serde(rename = "requestID", skip_serializing_if = "Option::is_none")]
    pub request_id: Option<Cow<'a, str>>,
    /// A UUID that begins with its time.
    #[serde(rename = "eventID", skip_serializing_if = "str::is_empty")]
    pub event_id: Cow<'a, str>,
    /// Whether it could change nothing.
    pub read_only: bool,
    /// What it was about.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub resources: Vec<Resource<'a>>,
    /// [`CALL`], [`INTENT`] or [`NOTE`].
    pub event_type: Cow<'a, str>,
    /// CloudTrail's word for everything that is here.
    pub management_event: bool,
    /// The account that asked.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub recipient_account_id: Cow<'a, str>,
    /// Links the caller's record of a cross-account call to the one that the resource's owner sees.
    #[serde(rename = "sharedEventID", skip_serializing_if = "Option::is_none")]
    pub shared_event_id: Option<Cow<'a, str>>,
    /// The same as `management_event`.
    pub event_category: Cow<'a, str>,
    /// What a note says.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service_event_details: Option<Box<RawValue>>,
    /// In the chain of changes, the place that the record had in the main trail.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy_of: Option<crate::Link>,
}

/// What is known of a call beside CloudTrail's form.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Additional {
    /// What decided about it: statements, grants, rules.
    pub decided_by: Vec<String>,
}

/// Who asked.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Identity<'a> {
    /// `IAMUser`, `AssumedRole`, `WebIdentityUser`, `AWSAccount`; `Operator` for whoever runs the region.
    #[serde(rename = "type", skip_serializing_if = "str::is_empty")]
    pub kind: Cow<'a, str>,
    /// The unique id of the user or role.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub principal_id: Option<Cow<'a, str>>,
    /// Its ARN.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub arn: Option<Cow<'a, str>>,
    /// Its account.
    pub account_id: Cow<'a, str>,
    /// What the request was signed with; absent with a certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access_key_id: Option<Cow<'a, str>>,
    /// The name of the user, or of the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user_name: Option<Cow<'a, str>>,
    /// The provider that vouches for a web identity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identity_provider: Option<Cow<'a, str>>,
    /// The service that acts for the caller.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub invoked_by: Option<Cow<'a, str>>,
    /// In whose name a session is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session_context: Option<Box<SessionContext>>,
}

/// In whose name a session is, and since when.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SessionContext {
    /// The role or user.
    pub session_issuer: SessionIssuer,
    /// `creationDate` and `mfaAuthenticated`.
    pub attributes: SessionAttributes,
    /// Who has begun it, or the first of its chain, in that caller's words.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_identity: Option<String>,
}

/// The role or user in whose name a session is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SessionIssuer {
    /// `Role` or `IAMUser`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Its unique id.
    pub principal_id: String,
    /// Its ARN.
    pub arn: String,
    /// Its account.
    pub account_id: String,
    /// Its name.
    pub user_name: String,
}

/// What is said of a session.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SessionAttributes {
    /// When it began.
    pub creation_date: String,
    /// There are no second factors here.
    pub mfa_authenticated: String,
}

/// Something that a call was about.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Resource<'a> {
    /// Its owner.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub account_id: Cow<'a, str>,
    /// `AWS::KMS::Key` and its like.
    #[serde(rename = "type")]
    pub kind: Cow<'a, str>,
    /// Its ARN.
    #[serde(rename = "ARN")]
    pub arn: Cow<'a, str>,
}

/// What events are looked up by.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Term<'a> {
    /// What became of calls, and notes.
    Outcomes,
    /// An account that made the call, or that owns what it was about.
    Account(&'a str),
    /// The name of a user or session.
    UserName(&'a str),
    /// An access key.
    AccessKey(&'a str),
    /// An ARN, or what stands behind its last slash.
    Resource(&'a str),
    /// A kind of resource.
    ResourceKind(&'a str),
    /// An operation.
    Name(&'a str),
    /// A service.
    Source(&'a str),
    /// Whether the call could change nothing.
    ReadOnly(bool),
    /// An event. Found by the time in its id; only what was noted later has an entry of its own.
    Id(&'a str),
    /// A record in the chain of changes.
    Copy,
}

impl Term<'_> {
    /// As the index holds it: FNV-1a. Two terms may share one, so that what is found is compared once more.
    pub(crate) fn hash(self) -> u64 {
        let (kind, value) = match self {
            Self::Outcomes => (0, ""),
            Self::Account(value) => (1, value),
            Self::UserName(value) => (2, value),
            Self::AccessKey(value) => (3, value),
            Self::Resource(value) => (4, value),
            Self::ResourceKind(value) => (5, value),
            Self::Name(value) => (6, value),
            Self::Source(value) => (7, value),
            Self::ReadOnly(true) => (8, "true"),
            Self::ReadOnly(false) => (8, "false"),
            Self::Id(value) => (9, value),
            Self::Copy => (10, ""),
        };
        let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        std::iter::once(kind)
            .chain(value.bytes())
            .fold(0xcbf2_9ce4_8422_2325, step)
    }
}

/// Notes that are there every few seconds.
const OWN_NOTES: [&str; 2] = ["SegmentBegun", "Checkpoint"];

/// The error code of a call whose node ended before it had an outcome.
pub const INTERRUPTED: &str = "OutcomeUnknown";

/// The error message of such a call.
pub(crate) const NODE_ENDED: &str = "The node ended before the call had an outcome.";

/// The error codes of a change that may have been made.
const UNDECIDED: [&str; 3] = [
    INTERRUPTED,
    "DependencyTimeoutException",
    "ServiceUnavailableException",
];

impl Event<'_> {
    /// An event of which only the form is known.
    pub fn new() -> Self {
        Self {
            event_version: VERSION.into(),
            event_type: CALL.into(),
            management_event: true,
            event_category: "Management".into(),
            ..Self::default()
        }
    }

    /// What it is found by. Intents are found by nothing, and neither is what a trail needs for itself alone.
    pub fn terms(&self) -> Vec<Term<'_>> {
        let is_own = self.event_type == NOTE && OWN_NOTES.contains(&&*self.event_name);
        if self.event_type == INTENT || is_own {
            return Vec::new();
        }
        let mut terms = Vec::with_capacity(USUAL_TERMS);
        terms.extend([
            Term::Outcomes,
            Term::Name(&self.event_name),
            Term::Source(&self.event_source),
            Term::ReadOnly(self.read_only),
        ]);
        let account = Some(&*self.recipient_account_id).filter(|account| !account.is_empty());
        terms.extend(account.map(Term::Account));
        if let Some(identity) = &self.user_identity {
            terms.extend(identity.user_name.as_deref().map(Term::UserName));
            terms.extend(identity.access_key_id.as_deref().map(Term::AccessKey));
        }
        for resource in &self.resources {
            terms.push(Term::Resource(&resource.arn));
            terms.extend(
                resource
                    .arn
                    .rsplit_once('/')
                    .map(|(_, name)| Term::Resource(name)),
            );
            terms.push(Term::ResourceKind(&resource.kind));
            if self.is_shown_to_owners() && !resource.account_id.is_empty() {
                terms.push(Term::Account(&resource.account_id));
            }
        }
        let is_copy = self.copy_of.is_some();
        if self.error_code.as_deref() == Some(INTERRUPTED) || self.is_automatic() || is_copy {
            terms.push(Term::Id(&self.event_id));
        }
        terms.extend(is_copy.then_some(Term::Copy));
        terms.sort_unstable();
        terms.dedup();
        terms
    }

    /// Whether it is one that is looked for.
    pub fn has(&self, term: Term<'_>) -> bool {
        match term {
            Term::Id(id) => {
                let is_owners = || self.owners_event_id().is_some_and(|owners| owners == id);
                (self.event_id == id || is_owners()) && self.event_type != INTENT
            }
            term => self.terms().contains(&term),
        }
    }

    /// Whether it records something that the service did to a key without a call. Every node records those.
    pub fn is_automatic(&self) -> bool {
        self.event_type == NOTE && self.user_identity.is_some()
    }

    /// Whether the call was authorized.
    pub fn was_allowed(&self) -> bool {
        self.additional_event_data.as_ref().is_some_and(|data| {
            let reasons = &data.decided_by;
            !reasons.is_empty() && reasons.iter().all(|reason| !reason.starts_with("refused"))
        })
    }

    /// Whether it records a change that was or may have been made. A caller without permissions cannot cause
    /// such a record. Services start a session for each of their requests, so sessions do not count.
    pub(crate) fn is_change(&self) -> bool {
        let may_be_made = self.error_code.as_deref().is_none_or(|code| {
            UNDECIDED.contains(&code)
                && (self.was_allowed() || self.error_message.as_deref() == Some(NODE_ENDED))
        });
        may_be_made && !self.read_only && self.event_type != INTENT && self.event_source != STS_SOURCE
    }

    /// Whether the call concerns a resource of another account, whose owner sees it too.
    pub fn is_cross_account(&self) -> bool {
        let is_foreign = |resource: &Resource<'_>| {
            !resource.account_id.is_empty() && resource.account_id != self.recipient_account_id
        };
        self.is_shown_to_owners() && self.resources.iter().any(is_foreign)
    }

    /// Returns the `eventID` that the resource's owner sees. As in CloudTrail, it differs from the caller's.
    /// It begins with the same time, by which events are found.
    pub fn owners_event_id(&self) -> Option<String> {
        let (time, _) = self.event_id.rsplit_once('-')?;
        let (_, random) = self.shared_event_id.as_ref()?.rsplit_once('-')?;
        Some(format!("{time}-{random}"))
    }

    /// Whoever owns what a stranger was refused learns nothing of it, as the stranger learns nothing of what is there.
    fn is_shown_to_owners(&self) -> bool {
        self.error_code.as_deref() != Some("AccessDenied")
    }

    /// Its JSON.
    pub(crate) fn to_json(&self) -> Vec<u8> {
        let mut json = Vec::with_capacity(USUAL_BYTES);
        // It consists of nothing that has no JSON.
        let _ = serde_json::to_writer(&mut json, self);
        json
    }
}

/// What a trail says of itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "note")]
pub enum Note {
    /// A segment's first line: the intents whose calls were under way.
    SegmentBegun {
        /// Their sequence numbers.
        open: Vec<u64>,
    },
    /// The node was started.
    NodeStarted {
        /// The version of its program.
        version: String,
    },
    /// Lines that the node had are gone: its trail was put back, or lost.
    LinesLost {
        /// The first that is missing.
        from: u64,
        /// The last.
        through: u64,
        /// The file and its damage, if the node was running. `verify` shows which lines are still intact.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        cause: Option<String>,
    },
    /// A part of the last segment cannot be read any more.
    LinesDamaged {
        /// How many lines.
        lines: u64,
    },
    /// Old lines were removed, because of their age or their size.
    LinesRemoved {
        /// The last one that is gone.
        through: u64,
        /// Its digest, which the first that is left names.
        digest: Digest,
        /// How far the node's chain of changes went, if it has one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        changes: Option<crate::Head>,
    },
    /// Nothing could be written for a while.
    WritingResumed {
        /// Why.
        reason: String,
    },
    /// The node has signed its trail.
    Checkpoint(Box<crate::Checkpoint>),
    /// The region was restored on this node.
    RegionRestored {
        /// Its members before.
        #[serde(rename = "formerNodes")]
        former_nodes: Vec<u64>,
        /// The key that signed their trails.
        #[serde(rename = "formerKey")]
        former_key: crate::Hex<32>,
    },
    /// This node keeps a copy of a former node's trail, up to this line.
    TrailCopied(crate::Head),
    /// The copy of a former node's trail was deleted at the end of its retention.
    CopyExpired {
        /// The former node.
        node: u64,
    },
    /// An operator has acknowledged that a former node's trail was lost with its disk.
    LossAcknowledged {
        /// The former node.
        node: u64,
        /// The operator's name.
        operator: String,
        /// The operator's explanation.
        reason: String,
    },
}

use crate::Digest;

impl Note {
    fn name(&self) -> &'static str {
        match self {
            Self::SegmentBegun { .. } => "SegmentBegun",
            Self::NodeStarted { .. } => "NodeStarted",
            Self::LinesLost { .. } => "LinesLost",
            Self::LinesDamaged { .. } => "LinesDamaged",
            Self::LinesRemoved { .. } => "LinesRemoved",
            Self::WritingResumed { .. } => "WritingResumed",
            Self::Checkpoint(_) => "Checkpoint",
            Self::RegionRestored { .. } => "RegionRestored",
            Self::TrailCopied(_) => "TrailCopied",
            Self::CopyExpired { .. } => "CopyExpired",
            Self::LossAcknowledged { .. } => "LossAcknowledged",
        }
    }

    /// As an event of this region.
    pub(crate) fn event(&self, region: &str) -> Event<'static> {
        Event {
            event_source: TRAIL.into(),
            event_name: self.name().into(),
            aws_region: region.to_owned().into(),
            read_only: true,
            event_type: NOTE.into(),
            service_event_details: serde_json::value::to_raw_value(self).ok(),
            ..Event::new()
        }
    }
}
