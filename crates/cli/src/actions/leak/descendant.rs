//! One row of the report on a leak: the leaked access key, or something that descends from it.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::actions::audit::activity::Activity;
use crate::actions::audit::time;

/// The kinds of rows, in the order of the report.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    AccessKey,
    Grant,
    /// Any other change, which an operator must review.
    Change,
    Session,
}

/// Whether a descendant still works.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Status {
    Active,
    /// An access key that is not blocked can have working sessions, even if it is inactive or deleted.
    Inactive,
    Deleted,
    /// Every site that responds blocks the access key, or the one that started the session.
    Blocked,
    /// The grant is revoked or retired, or the session has expired.
    Ended,
    /// No site that responds has it.
    Unknown,
    /// The status of every change.
    Review,
}

pub(crate) struct Descendant {
    pub(super) kind: Kind,
    pub(crate) id: String,
    /// The user of an access key, the role of a session, the grantee of a grant, or the caller of a change.
    pub(super) principal: String,
    /// The access key, session or grant with which it was made.
    pub(super) from: Option<String>,
    pub(super) created_ms: Option<u64>,
    pub(super) status: Status,
    pub(super) activity: Activity,
    /// The home region of an active access key.
    pub(super) active_home: Option<String>,
    /// A session's access key at the start of its chain, and the time at which the session expires.
    pub(super) origin: Option<String>,
    pub(super) expires_at: Option<jiff::Timestamp>,
    /// A grant's key and operations, and the sites that have the grant.
    pub(super) key_arn: Option<String>,
    pub(super) operations: Vec<String>,
    pub(super) holders: BTreeSet<String>,
}

impl Descendant {
    pub(super) fn new(kind: Kind, id: &str) -> Self {
        Self {
            kind,
            id: id.to_owned(),
            principal: String::new(),
            from: None,
            created_ms: None,
            status: if kind == Kind::Change {
                Status::Review
            } else {
                Status::Unknown
            },
            activity: Activity::default(),
            active_home: None,
            origin: None,
            expires_at: None,
            key_arn: None,
            operations: Vec::new(),
            holders: BTreeSet::new(),
        }
    }

    /// Whether it may work, or is an access key that is blocked but not disabled.
    pub(super) fn needs_revoking(&self) -> bool {
        self.may_work() || self.active_home.is_some()
    }

    /// Whether it is an access key or a grant that a site which responds may accept.
    pub(crate) fn may_work(&self) -> bool {
        match self.kind {
            Kind::AccessKey => self.status != Status::Blocked,
            Kind::Grant => self.status == Status::Active,
            Kind::Change | Kind::Session => false,
        }
    }

    /// Whether a grant allows a recorded call. ReEncrypt needs ReEncryptFrom or ReEncryptTo.
    pub(super) fn allows(&self, event_name: &str) -> bool {
        self.operations.iter().any(|operation| {
            operation == event_name || (event_name == "ReEncrypt" && operation.starts_with(event_name))
        })
    }

    pub(crate) fn row(&self) -> Value {
        let mut row = self.activity.to_json();
        row["Kind"] = match self.kind {
            Kind::AccessKey => "access key",
            Kind::Grant => "grant",
            Kind::Change => "change",
            Kind::Session => "session",
        }
        .into();
        row["Status"] = match self.status {
            Status::Active => "Active",
            Status::Inactive => "Inactive",
            Status::Deleted => "Deleted",
            Status::Blocked => "Blocked",
            Status::Ended => "Ended",
            Status::Unknown => "Unknown",
            Status::Review => "Review",
        }
        .into();
        row["Id"] = self.id.as_str().into();
        row["Principal"] = self.principal.as_str().into();
        row["From"] = self.from.clone().into();
        row["CreationDate"] = self.created_ms.map(time).into();
        if let Some(key_arn) = &self.key_arn {
            row["Resources"] = vec![key_arn.as_str()].into();
        }
        row
    }
}
