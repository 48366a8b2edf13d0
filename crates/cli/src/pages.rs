//! Pagination for list commands.

use clap::Args;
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

    /// Fetches the selected page, or fetches all pages and concatenates their `member` arrays. `fetch`
    /// receives a limit and a marker, and returns one response as JSON.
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

/// Returns the array `member` of a response, or an empty slice if it is missing.
pub(crate) fn rows<'a>(response: &'a Value, member: &str) -> &'a [Value] {
    response[member].as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use serde_json::{Value, json};

    use super::Page;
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
