//! A stored policy document with its parsed form. The text is parsed on first use, and all clones share the
//! result.

use kms_policy::{Document, Kind};
use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

/// A policy document. Two documents are equal if their texts are equal.
#[derive(Clone, Default)]
pub struct PolicyText(Arc<Inner>);

#[derive(Default)]
struct Inner {
    text: String,
    document: OnceLock<Option<Document>>,
}

impl PolicyText {
    /// Returns the parsed document, or `None` if the text is invalid, in which case the caller must deny the
    /// request. The result is cached, so `kind` must be the same on every call.
    pub fn document(&self, kind: Kind) -> Option<&Document> {
        let document = self
            .0
            .document
            .get_or_init(|| Document::parse(&self.0.text, kind).ok());
        document.as_ref()
    }
}

impl Deref for PolicyText {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0.text
    }
}

impl From<String> for PolicyText {
    fn from(text: String) -> Self {
        let document = OnceLock::new();
        Self(Arc::new(Inner { text, document }))
    }
}

impl From<&str> for PolicyText {
    fn from(text: &str) -> Self {
        Self::from(text.to_owned())
    }
}

impl PartialEq for PolicyText {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for PolicyText {}

impl fmt::Debug for PolicyText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&**self, f)
    }
}
