//! Helpers for the calls on accounts and access keys: field parsing, conversion to protobuf, and pagination.

use crate::convert::time;
use kms_domain::model::identity::{AccessKey, AccessKeyStatus, Account, AccountStatus, IdentityId};
use kms_domain::vocabulary::{AccessKeyId, AccountId, Malformed};
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use std::str::FromStr;

const PAGE_DEFAULT: i32 = 100;
const PAGE_MAX: i32 = 1_000;

/// Parses a request field. The validation error names the field.
pub(crate) fn parse_field<T: FromStr<Err = Malformed>>(
    member: &str,
    text: &str,
) -> Result<T, OperationError> {
    text.parse()
        .map_err(|malformed| KmsError::Validation(format!("{member}: {malformed}")).into())
}

/// Looks up an account and converts it to protobuf.
pub(crate) fn describe_account(state: &State, id: AccountId) -> Result<v1::Account, OperationError> {
    let identity = IdentityId::Account(id);
    let row = state.account(id).ok_or(KmsError::IdentityNotFound(identity))?;
    Ok(account(state, row))
}

/// Looks up an access key and converts it to protobuf.
pub(crate) fn describe_access_key(state: &State, id: AccessKeyId) -> Result<v1::AccessKey, OperationError> {
    let identity = IdentityId::AccessKey(id);
    let row = state
        .access_key(&id)
        .ok_or(KmsError::IdentityNotFound(identity))?;
    Ok(access_key(state, row))
}

/// Converts an account to protobuf.
pub(crate) fn account(state: &State, row: &Account) -> v1::Account {
    let status = match row.status {
        AccountStatus::Active => "Active",
        AccountStatus::Disabled => "Disabled",
        AccountStatus::Deleted => "Deleted",
    };
    v1::Account {
        account_id: row.id.to_string(),
        name: row.name.clone(),
        status: status.to_owned(),
        creation_date: Some(time(row.creation_date)),
        home_region: row.home.to_string(),
        revision: row.revision,
        unacknowledged_by: unacknowledged_by(state, IdentityId::Account(row.id)),
        unprotected: row.opts_out_of_protection.then_some(true),
        former_home_regions: row.former_homes.iter().map(ToString::to_string).collect(),
    }
}

/// Converts an access key to protobuf, without its secret.
pub(crate) fn access_key(state: &State, row: &AccessKey) -> v1::AccessKey {
    let status = match row.status {
        AccessKeyStatus::Active => "Active",
        AccessKeyStatus::Inactive => "Inactive",
        AccessKeyStatus::Deleted => "Deleted",
    };
    let creator = row.creator.as_ref();
    v1::AccessKey {
        access_key_id: row.id.to_string(),
        principal: row.principal.to_string(),
        status: status.to_owned(),
        creation_date: Some(time(row.creation_date)),
        home_region: row.home.to_string(),
        revision: row.revision,
        unacknowledged_by: unacknowledged_by(state, IdentityId::AccessKey(row.id)),
        created_by: creator.map(|creator| creator.principal.to_string()),
        created_with: creator
            .and_then(|creator| creator.access_key)
            .map(|id| id.to_string()),
    }
}

fn unacknowledged_by(state: &State, id: IdentityId) -> Vec<v1::UnacknowledgedRegion> {
    state
        .peers()
        .filter_map(|peer| state.outbox_row(&peer.name, &id.into()))
        .map(|row| v1::UnacknowledgedRegion {
            region: row.peer.to_string(),
            since: Some(time(row.since)),
            refusal: row.refusal.as_ref().map(|refusal| refusal.reason.to_string()),
        })
        .collect()
}

/// One page of a listing that is ordered by id.
pub(crate) struct Page<T> {
    pub entries: Vec<T>,
    pub next_marker: Option<String>,
}

impl<T> Page<T> {
    /// Returns at most `limit` rows after `marker`. `rows_after` lists the rows that follow an id.
    ///
    /// The marker is the plain id of the last entry. It needs no protection, because operators may see every row.
    pub(crate) fn of<R, I, Rows>(
        rows_after: impl FnOnce(Option<I>) -> Rows,
        id_of: impl Fn(&R) -> I,
        entry: impl Fn(R) -> T,
        limit: Option<i32>,
        marker: Option<&str>,
    ) -> Result<Self, OperationError>
    where
        I: FromStr + ToString,
        Rows: Iterator<Item = R>,
    {
        let limit = limit.unwrap_or(PAGE_DEFAULT);
        if !(1..=PAGE_MAX).contains(&limit) {
            return Err(KmsError::Validation(format!("limit must be between 1 and {PAGE_MAX}")).into());
        }
        let after: Option<I> = marker
            .map(|marker| marker.parse().map_err(|_| KmsError::InvalidMarker))
            .transpose()?;

        let mut rows = rows_after(after).peekable();
        let limit = usize::try_from(limit).unwrap_or_default();
        let mut entries = Vec::new();
        let mut last = None;
        while entries.len() < limit
            && let Some(row) = rows.next()
        {
            last = Some(id_of(&row).to_string());
            entries.push(entry(row));
        }

        let has_more = rows.peek().is_some();
        let next_marker = if has_more { last } else { None };
        Ok(Self { entries, next_marker })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account_id(number: u32) -> AccountId {
        format!("{number:012}").parse().unwrap()
    }

    fn page(limit: Option<i32>, marker: Option<&str>) -> Result<Page<AccountId>, OperationError> {
        let rows_after = |after| (1..=5).map(account_id).filter(move |id| Some(*id) > after);
        Page::of(rows_after, |id| *id, |id| id, limit, marker)
    }

    #[test]
    fn pages_have_no_gaps_or_duplicates() {
        let mut seen = Vec::new();
        let mut marker: Option<String> = None;
        loop {
            let page = page(Some(2), marker.as_deref()).unwrap();
            seen.extend(page.entries);
            marker = page.next_marker;
            if marker.is_none() {
                break;
            }
        }
        let all: Vec<AccountId> = (1..=5).map(account_id).collect();
        assert_eq!(seen, all);
        assert_eq!(page(Some(5), None).unwrap().next_marker, None);
    }

    #[test]
    fn invalid_limit_and_foreign_marker_are_rejected() {
        for limit in [0, -1, 1_001] {
            assert!(page(Some(limit), None).is_err(), "{limit}");
        }
        let refused = page(None, Some("AKIA")).err();
        assert_eq!(refused, Some(KmsError::InvalidMarker.into()));
    }
}
