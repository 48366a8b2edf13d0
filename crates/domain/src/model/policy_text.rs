//! A stored policy document with its parsed form. The text is parsed on first use, and all clones share the
//! result.

use kms_policy::{Document, Kind};
use std::cmp::Ordering;
use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

/// A scan keeps the parsed form of a document that this many rows share, because it costs each of them little.
const WIDELY_SHARED_ROWS: usize = 32;

/// A policy document. Documents compare as their texts do. The empty text, which most keys have, allocates
/// nothing.
#[derive(Clone, Default)]
pub struct PolicyText(Option<Arc<Inner>>);

struct Inner {
    text: String,
    document: OnceLock<Option<Document>>,
}

impl PolicyText {
    /// Returns the parsed document, or `None` if the text is invalid, in which case the caller must deny the
    /// request. The result is cached, so `kind` must be the same on every call.
    pub fn document(&self, kind: Kind) -> Option<&Document> {
        let Inner { text, document } = self.0.as_deref()?;
        document.get_or_init(|| Document::parse(text, kind).ok()).as_ref()
    }

    /// Returns a copy whose parsed form is freed with it, unless the document is empty, parsed already or widely shared.
    pub(crate) fn disposable_copy(&self) -> Option<Self> {
        let inner = self.0.as_ref()?;
        (inner.document.get().is_none() && Arc::strong_count(inner) < WIDELY_SHARED_ROWS)
            .then(|| inner.text.as_str().into())
    }

    /// Whether both values are clones of one document.
    pub(crate) fn is_shared_with(&self, other: &Self) -> bool {
        self.0.as_ref().map(Arc::as_ptr) == other.0.as_ref().map(Arc::as_ptr)
    }
}

impl Deref for PolicyText {
    type Target = str;

    fn deref(&self) -> &str {
        self.0.as_ref().map_or("", |inner| &inner.text)
    }
}

impl From<String> for PolicyText {
    fn from(text: String) -> Self {
        let document = OnceLock::new();
        Self((!text.is_empty()).then(|| Arc::new(Inner { text, document })))
    }
}

impl From<&str> for PolicyText {
    fn from(text: &str) -> Self {
        Self::from(text.to_owned())
    }
}

impl PartialEq for PolicyText {
    fn eq(&self, other: &Self) -> bool {
        self.is_shared_with(other) || **self == **other
    }
}

impl Eq for PolicyText {}

impl Ord for PolicyText {
    fn cmp(&self, other: &Self) -> Ordering {
        str::cmp(self, other)
    }
}

impl PartialOrd for PolicyText {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Debug for PolicyText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&**self, f)
    }
}
