//! Pagination for list operations.

use crate::Service;
use crate::validation::number_within;
use kms_domain::KmsError;
use kms_domain::vocabulary::AccountId;
use kms_platform::errors::OperationError;
use std::str::FromStr;

/// One page of results, with the marker for the next page if there is one.
pub struct Page<T> {
    /// The entries on this page.
    pub entries: Vec<T>,
    /// The marker of the next page, if there is one.
    pub next_marker: Option<String>,
}

/// The name, account and page size of a list request.
pub struct Listing {
    /// The listing's name, to which its markers are bound.
    pub name: &'static str,
    /// The account to which its markers are bound.
    pub account: AccountId,
    limit: usize,
}

impl Listing {
    /// Validates the request's `limit`, which must be between 1 and `max`. If it is absent, `default` is
    /// used.
    pub fn new(
        name: &'static str,
        account: AccountId,
        limit: Option<i32>,
        default: u32,
        max: u32,
    ) -> Result<Self, OperationError> {
        let limit = limit.map_or(Ok(default), |limit| number_within("limit", limit, 1, max))?;
        Ok(Self {
            name,
            account,
            limit: limit as usize,
        })
    }
}

impl Service {
    /// Verifies a marker and returns the position after which the page starts.
    pub fn position<T: FromStr>(
        &self,
        listing: &Listing,
        marker: Option<&str>,
    ) -> Result<Option<T>, OperationError> {
        let Some(marker) = marker else {
            return Ok(None);
        };
        let position = self.markers()?.verify(listing.name, listing.account, marker)?;
        let position = position.parse().map_err(|_| KmsError::InvalidMarker)?;
        Ok(Some(position))
    }

    /// Collects one page from `rows`. `position_of` gives the position of a row, for the next page's marker.
    pub fn page<R, T>(
        &self,
        listing: &Listing,
        rows: impl Iterator<Item = R>,
        position_of: impl Fn(&R) -> String,
        entry: impl Fn(R) -> T,
    ) -> Result<Page<T>, OperationError> {
        let mut rows = rows.peekable();
        let mut entries = Vec::new();
        while let Some(row) = rows.next() {
            let position = position_of(&row);
            entries.push(entry(row));
            if entries.len() == listing.limit {
                let markers = rows.peek().map(|_| self.markers()).transpose()?;
                let next_marker =
                    markers.map(|markers| markers.sign(listing.name, listing.account, &position));
                return Ok(Page { entries, next_marker });
            }
        }
        Ok(Page {
            entries,
            next_marker: None,
        })
    }
}
