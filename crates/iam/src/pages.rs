//! Pagination with `MaxItems`, `Marker` and `IsTruncated`.

use crate::{Iam, IamOperation, ResponseValue};
use kms_domain::State;
use kms_domain::model::iam::IamResource;
use kms_domain::vocabulary::{AccountId, IamKind};
use kms_platform::errors::OperationError;
use kms_service::authorization::Authorizer;
use std::sync::Arc;

/// The default for `MaxItems`.
const PAGE_ITEMS: u32 = 100;

/// The default for listings that earlier releases returned whole, so that their callers need not page.
pub(crate) const ALL_ITEMS: u32 = u32::MAX;

impl ResponseValue {
    /// Adds `IsTruncated`, and the `Marker` of the next page if there is one.
    pub fn with_marker(self, marker: Option<String>) -> Self {
        self.with("IsTruncated", marker.is_some())
            .with_some("Marker", marker)
    }
}

/// The sort key of the previous page's last row. It is empty on the first page.
pub(crate) struct Position(String);

impl Position {
    /// The part that precedes the first space: a name in lower case, an id, or the number of a section.
    pub(crate) fn head(&self) -> &str {
        self.0.split(' ').next().unwrap_or_default()
    }

    /// The position within one section of a listing whose sort keys begin with the sections' names. Returns `None` if
    /// the earlier pages have passed that section.
    pub(crate) fn within(&self, section: &str) -> Option<Self> {
        match self.0.split_once(' ') {
            Some((current, rest)) if current == section => Some(Self(rest.to_owned())),
            _ => (self.head() < section).then(|| Self(String::new())),
        }
    }

    /// The resources of one kind with their sort keys, if they form this section. They start at the position.
    pub(crate) fn resources_in<'s>(
        &self,
        section: usize,
        state: &'s State,
        (account, kind): (AccountId, IamKind),
    ) -> impl Iterator<Item = (String, &'s Arc<IamResource>)> + use<'s> {
        let start = self.within(&section.to_string());
        (start
            .map(|start| state.iam_from(account, kind, start.head()))
            .into_iter()
            .flatten())
        .map(move |row| (format!("{section} {}", sort_key(&row)), row))
    }
}

impl Iam {
    /// Verifies `Marker`, which is bound to the operation and the account.
    pub(crate) fn position(&self) -> Result<Position, OperationError> {
        let Some(marker) = self.form.get("Marker") else {
            return Ok(Position(String::new()));
        };
        let markers = self.service.markers()?;
        Ok(Position(markers.verify(
            self.call.action.name,
            self.account(),
            marker,
        )?))
    }

    /// Returns one page of `rows`, which must be ordered by their sort keys. Rows up to the marker
    /// are skipped, so a long listing should start near it.
    pub fn page<R>(
        &self,
        member: &'static str,
        rows: impl Iterator<Item = R>,
        sort_key_of: impl Fn(&R) -> String,
        entry: impl Fn(R) -> ResponseValue,
    ) -> Result<ResponseValue, OperationError> {
        let (entries, marker) = self.paginate(rows, sort_key_of, entry)?;
        Ok(ResponseValue::one(member, entries).with_marker(marker))
    }

    /// Returns one page of entries whose order depends only on the request. Without `MaxItems`, the page
    /// holds all of them.
    pub fn page_in_order(
        &self,
        member: &'static str,
        entries: Vec<ResponseValue>,
    ) -> Result<ResponseValue, OperationError> {
        let rows = entries.into_iter().enumerate();
        let (entries, marker) = self.paginate_with_default(
            ALL_ITEMS,
            rows,
            |(sort_key, _)| format!("{sort_key:010}"),
            |(_, entry)| entry,
        )?;
        Ok(ResponseValue::one(member, entries).with_marker(marker))
    }

    /// Returns the entries of one page, and the marker of the next page if there is one.
    pub fn paginate<R, E>(
        &self,
        rows: impl Iterator<Item = R>,
        sort_key_of: impl Fn(&R) -> String,
        entry: impl Fn(R) -> E,
    ) -> Result<(Vec<E>, Option<String>), OperationError> {
        self.paginate_with_default(PAGE_ITEMS, rows, sort_key_of, entry)
    }

    /// [`Iam::paginate`] with another default for `MaxItems`.
    pub fn paginate_with_default<R, E>(
        &self,
        default_items: u32,
        rows: impl Iterator<Item = R>,
        sort_key_of: impl Fn(&R) -> String,
        entry: impl Fn(R) -> E,
    ) -> Result<(Vec<E>, Option<String>), OperationError> {
        let name = self.call.action.name;
        let account = self.account();
        let items = self.form.number("MaxItems", (1, 1_000), default_items)?;
        let Position(after) = self.position()?;
        let markers = self.service.markers()?;

        let mut rows = rows.filter(|row| sort_key_of(row) > after).peekable();
        let mut last = None;
        let mut entries = Vec::new();
        while entries.len() < items as usize
            && let Some(row) = rows.next()
        {
            last = Some(sort_key_of(&row));
            entries.push(entry(row));
        }

        let marker = match last {
            Some(sort_key) if rows.peek().is_some() => Some(markers.sign(name, account, &sort_key)),
            _ => None,
        };
        Ok((entries, marker))
    }

    /// Returns one page of the resources of a kind whose path starts with `PathPrefix`.
    pub async fn list_all(
        &self,
        kind: IamKind,
        member: &'static str,
        entry: impl Fn(&State, &IamResource) -> ResponseValue,
    ) -> Result<ResponseValue, OperationError> {
        let prefix = self.form.path_prefix()?;
        let account = self.account();
        let list = |authorizer: &Authorizer<'_, IamOperation>| {
            let all = format!("arn:aws:iam::{account}:{}{prefix}", kind.as_str());
            let allowed = authorizer.iam(account, |_| all)?;
            let state = allowed.state();
            let rows = state
                .iam_from(account, kind, self.position()?.head())
                .filter(|row| row.path.starts_with(prefix));
            self.page(member, rows, sort_key, |row| entry(state, row))
        };
        self.service.read(&self.call, list).await
    }
}

/// Returns the key that orders resources of one kind: the name in lower case, then the id.
pub(crate) fn sort_key(row: &&Arc<IamResource>) -> String {
    format!("{} {}", row.name.to_ascii_lowercase(), row.id)
}
