//! Queries about disputed settings.

use super::State;
use crate::model::history::Dispute;
use crate::model::iam::IamResource;
use crate::model::identity::{AccountStatus, IdentityId};
use crate::model::key::Key;
use crate::model::multi_region::RecordId;
use crate::model::rows::Row;
use crate::model::setting::{Setting, Value};
use crate::vocabulary::Incarnation;
use std::ops::Bound;
use std::sync::Arc;

/// The entry of a row in the index of rows with disputes.
pub(super) fn disputed_record(row: &Row) -> Option<RecordId> {
    match row {
        Row::Key(key) if !key.disputes().is_empty() => Some(key.name.into()),
        Row::IamResource(row) if !row.disputes().is_empty() => Some(IdentityId::IamResource(row.id).into()),
        Row::Account(row) if !row.disputes.is_empty() => Some(IdentityId::Account(row.id).into()),
        Row::AccessKey(row) if !row.disputes.is_empty() => Some(IdentityId::AccessKey(row.id).into()),
        _ => None,
    }
}

impl State {
    /// Whether any row has a dispute.
    pub fn has_disputes(&self) -> bool {
        !self.derived.disputed.is_empty()
    }

    /// The keys and identities with disputes, from `after` (exclusive). The identities of deleted
    /// accounts are omitted, because nobody can use them.
    pub fn disputed_records(&self, after: Option<RecordId>) -> impl Iterator<Item = RecordId> {
        let is_of_deleted_account = |record: &RecordId| {
            let RecordId::Identity(id) = record else {
                return false;
            };
            let account = self.home_row(*id).and_then(|row| self.account(row.account()?));
            account.is_some_and(|account| account.status == AccountStatus::Deleted)
        };

        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let records = self.derived.disputed.range((start, Bound::Unbounded));
        records
            .copied()
            .filter(move |record| !is_of_deleted_account(record))
    }

    /// The open disputes of a key or an identity.
    pub fn disputes_of(&self, record: RecordId) -> &[Dispute] {
        let disputes = match record {
            RecordId::Key(name) => self.key(&name).map(|key| key.disputes()),
            RecordId::Identity(IdentityId::IamResource(id)) => {
                self.iam_resource(&id).map(|row| row.disputes())
            }
            RecordId::Identity(IdentityId::Account(id)) => self.account(id).map(|row| &row.disputes[..]),
            RecordId::Identity(IdentityId::AccessKey(id)) => {
                self.access_key(&id).map(|row| &row.disputes[..])
            }
            RecordId::EndedGrants(..) | RecordId::Grant(..) | RecordId::RemainingGrants(..) => None,
        };
        disputes.unwrap_or_default()
    }

    /// Whether a setting with this value refers to a deleted policy or group.
    pub(crate) fn refers_to_deleted(&self, setting: &Setting, value: Option<&Value>) -> bool {
        let target = setting.reference(value).and_then(|id| self.iam_resource(&id));
        target.is_some_and(|row| row.deleted)
    }

    /// Whether the disputed value refers to a deleted policy or group that only gave access. A deleted restriction cannot
    /// be evaluated any more, so it denies every call until someone decides.
    fn is_void(&self, dispute: &Dispute) -> bool {
        let reference = dispute.setting.reference(dispute.value.as_ref());
        let target = reference.and_then(|id| self.iam_resource(&id));
        dispute.setting != Setting::Boundary && target.is_some_and(|row| row.deleted && !row.had_deny)
    }

    /// Returns a state in which `records` have the enforced values that `author` gave them, and no disputes.
    /// It serves only to evaluate a request, because its indexes are not complete.
    #[must_use]
    pub fn with_returned_values(&self, author: Incarnation, records: &[RecordId]) -> Self {
        let mut view = self.clone();
        for record in records {
            let disputes = self.disputes_of(*record).iter().filter(|dispute| {
                dispute.is_enforced() && dispute.edit.author == author && !self.is_void(dispute)
            });

            match record {
                RecordId::Key(name) if let Some(key) = self.key(name) => {
                    let mut key = Key::clone(key);
                    for dispute in disputes {
                        key.set(&dispute.setting, dispute.value.clone());
                        if let Setting::Alias(alias) = &dispute.setting {
                            let aliases = view.derived.aliases_by_key.entry(*name).or_default();
                            if dispute.value.is_some() {
                                aliases.insert(alias.clone());
                            } else {
                                aliases.remove(alias);
                            }
                        }
                    }
                    key.set_history(None);
                    view.insert(Row::Key(Arc::new(key)));
                }
                RecordId::Identity(IdentityId::IamResource(id)) if let Some(row) = self.iam_resource(id) => {
                    let mut row = IamResource::clone(row);
                    for dispute in disputes {
                        row.set(&dispute.setting, dispute.value.clone());
                    }
                    row.history = None;
                    view.insert(row.into());
                }
                _ => {}
            }
        }
        view
    }
}
