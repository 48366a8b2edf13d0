//! The contents of a line: a call in AWS CloudTrail's format, or a note about the trail itself.

use crate::{Digest, Term};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::borrow::Cow;

/// The `eventType` of a call's outcome.
pub const CALL: &str = "AwsApiCall";

/// The `eventType` of an intent, which is written before a change is proposed. The outcome has the same
/// `eventID`.
pub const INTENT: &str = "ConcordIntent";

/// The `eventType` of notes and automatic events.
pub const NOTE: &str = "AwsServiceEvent";

/// The `eventSource` of notes.
const TRAIL: &str = "audit.concord-kms";

/// The `eventSource` of calls to STS.
pub const STS_SOURCE: &str = "sts.amazonaws.com";

/// The version of CloudTrail's record format.
const VERSION: &str = "1.11";

/// The initial capacity for an event's terms.
const USUAL_TERMS: usize = 20;

/// An audit record without its position in the chain. Member names are CloudTrail's where it has one.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Event<'a> {
    /// The time of the event, if it differs from the time at which the line is written. This member must come
    /// first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event_time: Option<Cow<'a, str>>,
    /// The version of the record format.
    pub event_version: Cow<'a, str>,
    /// The caller.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user_identity: Option<Identity<'a>>,
    /// The service, such as `kms.amazonaws.com`.
    pub event_source: Cow<'a, str>,
    /// The operation.
    pub event_name: Cow<'a, str>,
    /// The region that received the call.
    pub aws_region: Cow<'a, str>,
    /// The caller's IP address.
    #[serde(rename = "sourceIPAddress", skip_serializing_if = "Option::is_none")]
    pub source_ip_address: Option<Cow<'a, str>>,
    /// The user agent that the caller sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user_agent: Option<Cow<'a, str>>,
    /// The error code, if the call failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_code: Option<Cow<'a, str>>,
    /// The error message, if the call failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_message: Option<Cow<'a, str>>,
    /// The request, without secrets.
    pub request_parameters: Option<Cow<'a, RawValue>>,
    /// The response of a change, without secrets.
    pub response_elements: Option<Cow<'a, RawValue>>,
    /// Details for which CloudTrail has no member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub additional_event_data: Option<Additional>,
    /// The request id that was returned to the caller.
    #[serde(rename = "requestID", skip_serializing_if = "Option::is_none")]
    pub request_id: Option<Cow<'a, str>>,
    /// A version 7 UUID, which begins with the event's time.
    #[serde(rename = "eventID", skip_serializing_if = "str::is_empty")]
    pub event_id: Cow<'a, str>,
    /// Whether the operation is read-only.
    pub read_only: bool,
    /// The resources that the call referred to.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub resources: Vec<Resource<'a>>,
    /// [`CALL`], [`INTENT`] or [`NOTE`].
    pub event_type: Cow<'a, str>,
    /// Always true, because CloudTrail classifies all these calls as management events.
    pub management_event: bool,
    /// The caller's account.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub recipient_account_id: Cow<'a, str>,
    /// Links the caller's record of a cross-account call to the one that the resource's owner sees.
    #[serde(rename = "sharedEventID", skip_serializing_if = "Option::is_none")]
    pub shared_event_id: Option<Cow<'a, str>>,
    /// Always `Management`.
    pub event_category: Cow<'a, str>,
    /// The contents of a note or an automatic event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service_event_details: Option<Box<RawValue>>,
    /// In the chain of changes, the record's position in the main trail.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy_of: Option<crate::Link>,
}

/// Details of a call for which CloudTrail has no member.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Additional {
    /// The policy statements, grants and rules that allowed or denied the call.
    pub decided_by: Vec<String>,
    /// The permission that the caller lacked. One call can need several.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub denied_action: Option<String>,
    /// The ARN in the record's `resources` for which that permission was missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub denied_resource: Option<String>,
    /// The region that the request was signed for, if this region stood in for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub addressed_region: Option<String>,
    /// The region that ran the call, if this one only forwarded it. Such a record is read-only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forwarded_to: Option<String>,
    /// The region that received the call and forwarded it to this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forwarded_by: Option<String>,
    /// The index of the log entry that made the change. It shows whether a backup contains the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_index: Option<u64>,
    /// In the record of a batch operation, the number of items that the record stands for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub item_count: Option<u64>,
    /// Whether the ciphertext was sent to the previous KMS.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub previous_kms: bool,
}

/// The caller, as CloudTrail's `userIdentity`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Identity<'a> {
    /// `IAMUser`, `AssumedRole`, `WebIdentityUser`, `AWSAccount`, or `Operator` for an operator of the
    /// region.
    #[serde(rename = "type", skip_serializing_if = "str::is_empty")]
    pub kind: Cow<'a, str>,
    /// The unique id of the user or role.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub principal_id: Option<Cow<'a, str>>,
    /// The caller's ARN.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub arn: Option<Cow<'a, str>>,
    /// The caller's account.
    pub account_id: Cow<'a, str>,
    /// The access key that signed the request. Absent if the caller used a client certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access_key_id: Option<Cow<'a, str>>,
    /// The access key that started the caller's session or its chain of roles. In a call to STS that an access key
    /// has signed, it is that key. CloudTrail has no such member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin_access_key_id: Option<Cow<'a, str>>,
    /// The name of the user, or of the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user_name: Option<Cow<'a, str>>,
    /// The OpenID Connect provider of a web identity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identity_provider: Option<Cow<'a, str>>,
    /// The service that acts for the caller.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub invoked_by: Option<Cow<'a, str>>,
    /// The origin of the session, for temporary credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session_context: Option<Box<SessionContext<'a>>>,
}

/// The origin of a session.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SessionContext<'a> {
    /// The role or user.
    pub session_issuer: SessionIssuer<'a>,
    /// `creationDate` and `mfaAuthenticated`.
    pub attributes: SessionAttributes<'a>,
    /// The source identity that the first caller in the role chain supplied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_identity: Option<String>,
    /// The provider of the web identity that started the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub web_id_federation_data: Option<WebIdFederationData>,
}

/// The provider of a web identity.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct WebIdFederationData {
    /// The provider's ARN.
    pub federated_provider: String,
    /// Always empty, as it is in CloudTrail for an OpenID Connect provider.
    pub attributes: std::collections::BTreeMap<String, String>,
}

/// The role or user that a session belongs to.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SessionIssuer<'a> {
    /// `Role` or `IAMUser`.
    #[serde(rename = "type")]
    pub kind: Cow<'a, str>,
    /// The issuer's unique id.
    pub principal_id: Cow<'a, str>,
    /// The issuer's ARN.
    pub arn: String,
    /// The issuer's account.
    pub account_id: Cow<'a, str>,
    /// The issuer's name.
    pub user_name: String,
}

/// The attributes of a session.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SessionAttributes<'a> {
    /// The time at which the session started.
    pub creation_date: String,
    /// Always `false`, because MFA is not supported.
    pub mfa_authenticated: Cow<'a, str>,
}

/// A resource that a call referred to.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Resource<'a> {
    /// The account that owns the resource.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub account_id: Cow<'a, str>,
    /// The resource type, such as `AWS::KMS::Key`.
    #[serde(rename = "type")]
    pub kind: Cow<'a, str>,
    /// The resource's ARN.
    #[serde(rename = "ARN")]
    pub arn: Cow<'a, str>,
}

/// Frequent housekeeping notes, which are not indexed.
const OWN_NOTES: [&str; 2] = ["SegmentBegun", "Checkpoint"];

/// The error code of a call whose node stopped before the outcome was recorded.
pub const INTERRUPTED: &str = "OutcomeUnknown";

/// The error message that accompanies [`INTERRUPTED`].
pub(crate) const NODE_ENDED: &str = "The node ended before the call had an outcome.";

/// The error codes with which a change may still have taken effect.
const UNDECIDED: [&str; 3] = [
    INTERRUPTED,
    "DependencyTimeoutException",
    "ServiceUnavailableException",
];

impl Event<'_> {
    /// Serializes the event.
    pub(crate) fn to_json(&self) -> Vec<u8> {
        // The record of a session's call is longer than 1 KiB.
        const USUAL_BYTES: usize = 2_048;
        let mut json = Vec::with_capacity(USUAL_BYTES);
        // Writing to memory cannot fail, and all of an event's keys are strings.
        let written = serde_json::to_writer(&mut json, self);
        debug_assert!(written.is_ok());
        json
    }

    /// Returns an event in which only the constant members are set.
    pub fn new() -> Self {
        Self {
            event_version: VERSION.into(),
            event_type: CALL.into(),
            management_event: true,
            event_category: "Management".into(),
            ..Self::default()
        }
    }

    /// Returns the terms under which the event is indexed, possibly with repetitions. Intents and
    /// housekeeping notes have none.
    pub fn terms(&self) -> Vec<Term<'_>> {
        self.map_terms(|term| term)
    }

    /// Returns the hashes of [`Event::terms`].
    pub(crate) fn term_hashes(&self) -> Vec<u64> {
        self.map_terms(Term::hash)
    }

    fn map_terms<'e, T>(&'e self, convert: impl Fn(Term<'e>) -> T) -> Vec<T> {
        let is_own = self.event_type == NOTE && OWN_NOTES.contains(&&*self.event_name);
        if self.event_type == INTENT || is_own {
            return Vec::new();
        }

        let mut terms = Vec::with_capacity(USUAL_TERMS);
        let mut add = |term: Option<Term<'e>>| terms.extend(term.map(&convert));
        let account = |id: &'e str| (!id.is_empty()).then_some(Term::Account(id));

        add(Some(Term::Outcomes));
        add(Some(Term::Name(&self.event_name)));
        add(Some(Term::Source(&self.event_source)));
        add(Some(Term::ReadOnly(self.read_only)));
        add(Some(Term::Failed(self.error_code.is_some())));
        add(self.error_code.as_deref().map(Term::Error));
        add(self.request_id.as_deref().map(Term::Request));
        add(account(&self.recipient_account_id));
        if let Some(identity) = &self.user_identity {
            add(identity.user_name.as_deref().map(Term::UserName));
            add(identity.access_key_id.as_deref().map(Term::AccessKey));
            add(identity.origin_access_key_id.as_deref().map(Term::Origin));
            for name in identity.indexed_names() {
                add(Some(Term::Caller { name, seen_by: None }));
            }
        }
        add(self.served_region().map(|region| Term::ServedFor {
            region,
            with_forwarded: true,
        }));

        for resource in &self.resources {
            add(Some(Term::Resource(&resource.arn)));
            add(resource
                .arn
                .rsplit_once('/')
                .map(|(_, name)| Term::Resource(name)));
            add(Some(Term::ResourceKind(&resource.kind)));
            if resource.account_id != self.recipient_account_id && self.is_shown_to_owners() {
                add(account(&resource.account_id));
            }
        }

        let is_copy = self.copy_of.is_some();
        if self.error_code.as_deref() == Some(INTERRUPTED) || self.is_automatic() || is_copy {
            add(Some(Term::Id(&self.event_id)));
        }
        add(is_copy.then_some(Term::Copy));
        terms
    }

    /// Whether the event matches a search term.
    pub fn has(&self, term: Term<'_>) -> bool {
        match term {
            Term::Id(id) => {
                let is_owners = || self.owners_event_id().is_some_and(|owners| owners == id);
                (self.event_id == id || is_owners()) && self.event_type != INTENT
            }
            Term::Caller { name, seen_by } => self.user_identity.as_ref().is_some_and(|identity| {
                if seen_by.is_none_or(|account| account == self.recipient_account_id) {
                    identity.is_named(name)
                } else {
                    identity.is_named_for_owner(name)
                }
            }),
            Term::Origin(id) => self.user_identity.as_ref().is_some_and(|identity| {
                [&identity.access_key_id, &identity.origin_access_key_id]
                    .iter()
                    .any(|known| known.as_deref() == Some(id))
            }),
            Term::ServedFor {
                region,
                with_forwarded,
            } => self.is_served_for(region) && (with_forwarded || self.forwarded_by() != Some(region)),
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

    /// Whether the event records a change that was made or might have been made. A caller without permissions
    /// cannot cause such a record. Services start a session for each of their requests, so sessions do not
    /// count.
    pub fn is_change(&self) -> bool {
        let may_be_made = self.error_code.as_deref().is_none_or(|code| {
            UNDECIDED.contains(&code)
                && (self.was_allowed() || self.error_message.as_deref() == Some(NODE_ENDED))
        });
        may_be_made && !self.read_only && self.event_type != INTENT && self.event_source != STS_SOURCE
    }

    /// Whether the event records a change that timed out in this region, and so may have been made. Unlike
    /// [`Event::is_change`], this needs no authorization: a retry can be denied because the first attempt has removed
    /// the caller's own access.
    pub fn is_undecided_change(&self) -> bool {
        !self.read_only
            && self.error_code.as_deref() == Some("DependencyTimeoutException")
            && self.additional_event_data.is_some()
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

    /// Whether the owners of the resources see this record. They do not see denied calls, just as the denied
    /// caller does not learn whether the resource exists.
    fn is_shown_to_owners(&self) -> bool {
        self.error_code.as_deref() != Some("AccessDenied")
    }
}

/// A record about the trail itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "note")]
pub enum Note {
    /// The first line of a segment. It lists the intents that had no outcome yet.
    SegmentBegun {
        /// The sequence numbers of those intents.
        open: Vec<u64>,
    },
    /// The node was started.
    NodeStarted {
        /// The version of `kmsd`.
        version: String,
    },
    /// Lines that the node had written are missing, because its files were rolled back, deleted or damaged.
    LinesLost {
        /// The first missing line.
        from: u64,
        /// The last missing line.
        through: u64,
        /// The file and its damage, if the node was running. `verify` shows which lines are still intact.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        cause: Option<String>,
    },
    /// Some lines of a segment are unreadable.
    LinesDamaged {
        /// The number of unreadable lines.
        lines: u64,
    },
    /// Retention deleted old lines, because of their age or the size limit.
    LinesRemoved {
        /// The last deleted line.
        through: u64,
        /// The digest of the last deleted line, which the first remaining line refers to.
        digest: Digest,
        /// The head of the node's chain of changes, if it has one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        changes: Option<crate::Head>,
        /// How many of the deleted lines had not reached the audit archive, if any.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        unarchived: Option<u64>,
    },
    /// The trail is writable again after a failure.
    WritingResumed {
        /// The cause of the failure.
        reason: String,
    },
    /// The node has signed its trail.
    Checkpoint(Box<crate::Checkpoint>),
    /// The region was restored on this node.
    RegionRestored {
        /// The region's members before the restore.
        #[serde(rename = "formerNodes")]
        former_nodes: Vec<u64>,
        /// The key that signed their trails.
        #[serde(rename = "formerKey")]
        former_key: crate::Hex<32>,
        /// The last log entry in the restored state.
        #[serde(rename = "logIndex", default, skip_serializing_if = "Option::is_none")]
        log_index: Option<u64>,
    },
    /// An operator gave this node new data, so its trail begins again.
    NodeRebuilt {
        /// The operator's name.
        operator: String,
        /// The name of the operator who approved that, if approvals are on.
        #[serde(rename = "approvedBy", default, skip_serializing_if = "Option::is_none")]
        approved_by: Option<String>,
        /// The loss that the operator accepted.
        #[serde(rename = "acceptedLoss", default, skip_serializing_if = "Option::is_none")]
        accepted_loss: Option<String>,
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
            Self::NodeRebuilt { .. } => "NodeRebuilt",
            Self::TrailCopied(_) => "TrailCopied",
            Self::CopyExpired { .. } => "CopyExpired",
            Self::LossAcknowledged { .. } => "LossAcknowledged",
        }
    }

    /// Wraps the note in an event.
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
