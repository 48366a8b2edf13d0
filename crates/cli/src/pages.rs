//! Pagination for list commands.

use clap::Args;
use kms_proto::admin::v1::{DescribeReplicationResponse, ListAdoptedKeysResponse};
use kms_proto::kms::v1::ListKeysResponse;
use serde_json::{Value, json};

use crate::failure::Failure;

/// The pagination options. Without them, a command fetches all pages.
#[derive(Args, Clone, Debug)]
pub(crate) struct Page {
    /// Show one page of at most this many entries, 1 to 1000 [default: show all entries]
    #[arg(long, value_parser = clap::value_parser!(i32).range(1..=1000), value_name = "ENTRIES")]
    limit: Option<i32>,
    /// Show the page that starts at this marker (NextMarker in the previous page's JSON)
    #[arg(long)]
    marker: Option<String>,
}

impl Page {
    /// Selects all pages.
    pub(crate) const ALL: Self = Self {
        limit: None,
        marker: None,
    };

    /// Whether the selection starts at the first entry.
    pub(crate) fn is_first(&self) -> bool {
        self.marker.is_none()
    }

    /// Fetches the selected page, or fetches all pages and merges them. `fetch` receives a limit and a marker.
    pub(crate) async fn fetch_listing<L: Listing>(
        &self,
        fetch: impl AsyncFn(Option<i32>, Option<String>) -> Result<L, Failure>,
    ) -> Result<L, Failure> {
        let mut listing = fetch(self.limit, self.marker.clone()).await?;
        if self.limit.is_some() || self.marker.is_some() {
            return Ok(listing);
        }

        while let Some(marker) = listing.marker() {
            listing.append(fetch(None, Some(marker)).await?);
        }
        Ok(listing)
    }

    /// Like [`Page::fetch_listing`], for a command that only prints the entries. `fetch` returns one response as
    /// JSON, whose array `member` has them.
    pub(crate) async fn fetch(
        &self,
        member: &str,
        fetch: impl AsyncFn(Option<i32>, Option<String>) -> Result<Value, Failure>,
    ) -> Result<Value, Failure> {
        let mut response = fetch(self.limit, self.marker.clone()).await?;
        if self.limit.is_some() || self.marker.is_some() {
            return Ok(response);
        }
        while let Some(marker) = response["NextMarker"].as_str() {
            let mut next = fetch(None, Some(marker.to_owned())).await?;
            if let (Some(all), Some(more)) = (response[member].as_array_mut(), next[member].as_array_mut()) {
                all.append(more);
            }
            response["NextMarker"] = next["NextMarker"].take();
        }
        if let Some(response) = response.as_object_mut() {
            response.remove("NextMarker");
            response.insert("Truncated".to_owned(), json!(false));
        }
        Ok(response)
    }
}

/// A response that has one page of entries.
pub(crate) trait Listing {
    /// The marker of the next page, if there is one.
    fn marker(&self) -> Option<String>;

    /// Adds the entries of the next page, and takes over its marker.
    fn append(&mut self, next: Self);
}

macro_rules! listings {
    ($($response:ident.$entries:ident,)+) => {$(
        impl Listing for $response {
            fn marker(&self) -> Option<String> {
                self.next_marker.clone()
            }

            fn append(&mut self, next: Self) {
                self.$entries.extend(next.$entries);
                self.next_marker = next.next_marker;
                self.truncated = next.truncated;
            }
        }
    )+};
}

listings! {
    DescribeReplicationResponse.keys,
    ListAdoptedKeysResponse.keys,
    ListKeysResponse.keys,
}

/// Returns the array `member` of a response, or an empty slice if it is missing.
pub(crate) fn rows<'a>(response: &'a Value, member: &str) -> &'a [Value] {
    response[member].as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use serde_json::{Value, json};

    use super::{ListKeysResponse, Page};
    use crate::failure::Failure;

    async fn three_pages(marker: Option<String>) -> Result<Value, Failure> {
        let page: usize = marker.map_or(0, |marker| marker.parse().unwrap());
        Ok(match page {
            0 | 1 => json!({"Keys": [page], "NextMarker": (page + 1).to_string(), "Truncated": true}),
            _ => json!({"Keys": [page], "Truncated": false}),
        })
    }

    fn block_on<F: Future>(future: F) -> F::Output {
        tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap()
            .block_on(future)
    }

    #[test]
    fn all_pages_are_merged_by_default() {
        let page = Page {
            limit: None,
            marker: None,
        };
        let all = block_on(page.fetch("Keys", async |_, marker| three_pages(marker).await)).unwrap();
        assert_eq!(all, json!({"Keys": [0, 1, 2], "Truncated": false}));
    }

    #[test]
    fn merged_listing_has_all_entries_and_no_marker() {
        let fetch = async |_, marker: Option<String>| {
            Ok(ListKeysResponse {
                keys: vec![Default::default()],
                next_marker: marker.is_none().then(|| "next".to_owned()),
                truncated: marker.is_none(),
                ..Default::default()
            })
        };
        let all = block_on(Page::ALL.fetch_listing(fetch)).unwrap();
        assert_eq!((all.keys.len(), all.next_marker, all.truncated), (2, None, false));

        let first = Page {
            limit: Some(1),
            marker: None,
        };
        let one = block_on(first.fetch_listing(fetch)).unwrap();
        assert_eq!((one.keys.len(), one.truncated), (1, true));
    }

    #[test]
    fn limit_or_marker_fetches_one_page_with_next_marker() {
        let calls = Cell::new(0);
        let page = Page {
            limit: Some(1),
            marker: Some("1".to_owned()),
        };
        let one = block_on(page.fetch("Keys", async |limit, marker| {
            assert_eq!(limit, Some(1));
            calls.set(calls.get() + 1);
            three_pages(marker).await
        }));
        assert_eq!(one.unwrap()["NextMarker"], "2");
        assert_eq!(calls.get(), 1);
    }
}
