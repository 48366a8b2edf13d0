//! A policy document as it was given, and what the evaluator makes of it. It is compiled when somebody first needs it, once for
//! all copies of the row that holds it, and goes with them.

use kms_policy::{Document, Kind};
use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

/// A policy document. Equal texts are equal.
#[derive(Clone, Default)]
pub struct PolicyText(Arc<Inner>);

#[derive(Default)]
struct Inner {
    text: String,
    document: OnceLock<Option<Document>>,
}

impl PolicyText {
    /// What it says, read as a document of the kind that its place wants, which is always the same. `None` if it is none: whoever
    /// asks is to deny then.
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
