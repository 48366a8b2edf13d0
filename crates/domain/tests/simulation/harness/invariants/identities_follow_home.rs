//! Every region holds only identity records that the home region wrote. Revisions only increase, a deleted
//! identity never reappears, and an access key has a secret exactly until it is deleted.

use super::{AppliedEntry, Invariant};
use kms_domain::Command;
use kms_domain::model::iam::IamResource;
use kms_domain::model::identity::{AccessKey, AccessKeyStatus, Account, AccountStatus, IdentityId};
use kms_domain::model::rows::Row;
use kms_domain::state::RegionStatus;
use kms_domain::vocabulary::{RegionName, Timestamp};
use std::collections::BTreeMap;

#[derive(Default, Clone)]
pub(super) struct IdentitiesFollowHome {
    /// The text of each record that a home region wrote, by id, revision and home. The home is part of the
    /// key because two regions may take over the same row during a split brain.
    written: BTreeMap<(String, u64, RegionName), String>,
}

/// The fields of an identity row that are the same in every region.
#[derive(Clone)]
struct Record {
    id: String,
    revision: u64,
    home: RegionName,
    deleted: bool,
    /// Set for accounts only, to distinguish a new account that reuses an id.
    creation_date: Option<Timestamp>,
    text: String,
}

impl Invariant for IdentitiesFollowHome {
    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        let is_rewrap = matches!(entry.proposal.command, Command::RewrapSecrets(_));
        for change in entry.changes {
            let before = change.before.as_ref().map(record).transpose()?.flatten();
            let after = change.after.as_ref().map(record).transpose()?.flatten();
            match (before, after) {
                (None, None) => {}
                // Re-wrapping changes only the secret, which is not part of the record.
                (Some(before), Some(after)) if is_rewrap && before.text == after.text => {}
                (Some(before), None) => return Err(format!("{} lost its row", before.id)),
                (before, Some(after)) => {
                    // A row that awaits its new home takes that home's changes meanwhile, and keeps its revision.
                    let id = IdentityId::from_bare_id(&after.id).unwrap();
                    let is_changing_home = entry.here.state.is_changing_home(id);
                    if let Some(before) = before {
                        check_order(&before, &after, is_changing_home)?;
                    }

                    // Skip rows of a lost home region. Its successor holds what peers report, and deactivates
                    // rows that no peer vouches for.
                    // A fenced region's revocations repeat revisions of its earlier incarnation, but are only
                    // reported.
                    let is_fenced_edit = entry.here.state.region_status()
                        == Some(RegionStatus::AwaitingReadmission)
                        && after.home == entry.here.name;
                    if !is_fenced_edit && !is_changing_home {
                        self.check_home(&entry.here.name, after)?;
                    }
                }
            }
        }
        Ok(())
    }
}

impl IdentitiesFollowHome {
    fn check_home(&mut self, here: &RegionName, after: Record) -> Result<(), String> {
        let place = (after.id.clone(), after.revision, after.home.clone());
        if after.home == *here {
            return match self.written.insert(place, after.text.clone()) {
                Some(other) if other != after.text => {
                    Err(format!("{} has two records of one revision", after.id))
                }
                _ => Ok(()),
            };
        }
        match self.written.get(&place) {
            Some(written) if *written == after.text => Ok(()),
            other => Err(format!(
                "{here} holds {}, but its home region wrote {other:?}",
                after.text
            )),
        }
    }
}

fn check_order(before: &Record, after: &Record, may_keep_revision: bool) -> Result<(), String> {
    if after.revision < before.revision || (after.revision == before.revision && !may_keep_revision) {
        return Err(format!("the revision of {} did not increase", after.id));
    }
    // A restored home region may have forgotten an account, and created another with the same id.
    let is_another =
        before.creation_date != after.creation_date && after.revision >> 32 > before.revision >> 32;
    if before.deleted && !after.deleted && !is_another {
        return Err(format!("deleted identity {} reappeared", after.id));
    }
    // The upper half of a revision is the number of the resolution that moved the row to another home region.
    if before.home != after.home && after.revision >> 32 <= before.revision >> 32 {
        return Err(format!(
            "{} changed its home region without a resolution",
            after.id
        ));
    }
    Ok(())
}

fn record(row: &Row) -> Result<Option<Record>, String> {
    Ok(match row {
        Row::Account(row) => Some(account(row)),
        Row::AccessKey(row) => Some(access_key(row)?),
        Row::IamResource(row) => Some(Record {
            id: row.id.to_string(),
            revision: row.revision,
            home: row.home.clone(),
            deleted: row.deleted,
            creation_date: None,
            // A row that arrived below the floor has no history.
            text: format!(
                "{:?} {:?}",
                IamResource {
                    history: None,
                    ..IamResource::clone(row)
                },
                row.disputes()
            ),
        }),
        _ => None,
    })
}

/// A copy at the floor lacks the deactivations, disputes and former homes, so the text leaves them out.
fn account(row: &Account) -> Record {
    let text = Account {
        deactivations: Vec::new(),
        disputes: Vec::new(),
        former_homes: Vec::new(),
        ..row.clone()
    };
    Record {
        id: row.id.to_string(),
        revision: row.revision,
        home: row.home.clone(),
        deleted: row.status == AccountStatus::Deleted,
        creation_date: Some(row.creation_date),
        text: format!("{text:?}"),
    }
}

fn access_key(row: &AccessKey) -> Result<Record, String> {
    let deleted = row.status == AccessKeyStatus::Deleted;
    if row.secret.is_some() == deleted {
        return Err(format!(
            "{} is {:?}, but must have a secret exactly until it is deleted",
            row.id, row.status
        ));
    }
    let text = AccessKey {
        secret: None,
        deactivations: Vec::new(),
        disputes: Vec::new(),
        ..row.clone()
    };
    Ok(Record {
        id: row.id.to_string(),
        revision: row.revision,
        home: row.home.clone(),
        deleted,
        creation_date: None,
        text: format!("{text:?}"),
    })
}
