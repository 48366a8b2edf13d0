//! An account or access key is what its home made of it, in that order: every other region holds records that the home
//! had, never goes back, and none brings back what was deleted. A secret is there exactly until it is deleted.

use super::{AppliedEntry, Invariant};
use kms_domain::model::identity::{AccessKey, AccessKeyStatus, Account, AccountStatus};
use kms_domain::model::rows::Row;
use kms_domain::vocabulary::{RegionName, Timestamp};
use std::collections::BTreeMap;

#[derive(Default, Clone)]
pub(super) struct IdentitiesFollowHome {
    /// What homes made, by id and revision, in words. Without a majority two regions may take a row at once.
    written: BTreeMap<(String, u64, RegionName), String>,
}

/// A row as far as it is the same everywhere.
#[derive(Clone)]
struct Record {
    id: String,
    revision: u64,
    home: RegionName,
    deleted: bool,
    /// When it was made, where its id may be given to another one.
    creation_date: Option<Timestamp>,
    text: String,
}

impl Invariant for IdentitiesFollowHome {
    fn observe(&mut self, entry: &AppliedEntry<'_>) -> Result<(), String> {
        for change in entry.changes {
            let before = change.before.as_ref().map(record).transpose()?.flatten();
            let after = change.after.as_ref().map(record).transpose()?.flatten();
            match (before, after) {
                (None, None) => {}
                (Some(before), None) => return Err(format!("{} lost its row", before.id)),
                (before, Some(after)) => {
                    if let Some(before) = before {
                        check_order(&before, &after)?;
                    }
                    // The heir of a lost home holds what others report, without rights if nobody vouches for them.
                    if !entry.here.state.has_lost_home(&after.home, after.revision) {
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

fn check_order(before: &Record, after: &Record) -> Result<(), String> {
    if after.revision <= before.revision {
        return Err(format!("the revision of {} did not increase", after.id));
    }
    // Under the id of an account that its restored home has forgotten another one may have been made.
    let is_another =
        before.creation_date != after.creation_date && after.revision >> 32 > before.revision >> 32;
    if before.deleted && !after.deleted && !is_another {
        return Err(format!("deleted identity {} reappeared", after.id));
    }
    // The generation of a revision is the resolution that has given the row to another region.
    if before.home != after.home && after.revision >> 32 <= before.revision >> 32 {
        return Err(format!("{} changed its home region without a failover", after.id));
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
            text: format!("{row:?}"),
        }),
        _ => None,
    })
}

fn account(row: &Account) -> Record {
    Record {
        id: row.id.to_string(),
        revision: row.revision,
        home: row.home.clone(),
        deleted: row.status == AccountStatus::Deleted,
        creation_date: Some(row.creation_date),
        text: format!("{row:?}"),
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
