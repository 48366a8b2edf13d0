//! What a report does not cover, such as the records of a site that is down.

use std::fmt;

use serde::Serialize;

/// One omission from a report. Gaps are ordered by their sentences, and JSON has only those.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(transparent)]
pub(crate) struct Gap {
    sentence: String,
    #[serde(skip)]
    kind: Kind,
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Kind {
    /// A repetition may close the gap, for example once a site responds.
    Temporary,
    /// No repetition can close it.
    Lasting,
}

impl Gap {
    /// Returns a gap that a repetition of the command may close.
    pub(crate) const fn new(sentence: String) -> Self {
        Self {
            sentence,
            kind: Kind::Temporary,
        }
    }

    /// Returns the gap that a retired site leaves in every search, because only its archive remains.
    pub(crate) fn retired_site(name: &str) -> Self {
        Self {
            sentence: format!(
                "the retired site {name} was not searched: read its archive with `kmsctl audit search --archive`"
            ),
            kind: Kind::Lasting,
        }
    }

    /// Whether no repetition of the command can close the gap.
    pub(crate) fn is_lasting(&self) -> bool {
        self.kind == Kind::Lasting
    }

    pub(crate) fn sentence(&self) -> &str {
        &self.sentence
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.sentence)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::json;

    use super::Gap;

    #[test]
    fn wording_does_not_make_a_gap_lasting() {
        let retired = Gap::retired_site("us-east-1");
        assert!(retired.is_lasting());
        assert!(!Gap::new(retired.to_string()).is_lasting());
    }

    #[test]
    fn json_has_the_sentences_in_alphabetical_order() {
        let retired = Gap::retired_site("us-east-1");
        let expected = json!(["a", retired.sentence(), "z"]);
        let gaps = BTreeSet::from([Gap::new("z".to_owned()), retired, Gap::new("a".to_owned())]);
        assert_eq!(json!(gaps), expected);
    }
}
