//! Action names and the patterns in `Action` and `NotAction`.

use crate::Malformed;
use crate::budget::{BudgetExhausted, Context};
use crate::malformed::quoted;
use crate::wildcard::Pattern;

/// The action of a request, in lower case because action names are case-insensitive.
pub(crate) struct Action {
    lower: String,
    /// Byte offset of the colon, or the length if there is none.
    colon: usize,
}

impl Action {
    pub(crate) fn new(name: &str) -> Self {
        let lower = name.to_ascii_lowercase();
        let colon = lower.find(':').unwrap_or(lower.len());
        Self { lower, colon }
    }

    pub(crate) fn service(&self) -> &str {
        &self.lower[..self.colon]
    }

    /// The part after the service prefix, in lower case.
    pub(crate) fn operation(&self) -> &str {
        self.lower.get(self.colon + 1..).unwrap_or_default()
    }
}

/// An action pattern in a policy, such as `*` or `kms:Describe*`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ActionPattern(Pattern);

impl ActionPattern {
    /// Parses a pattern. The service prefix cannot contain wildcards, except in `*` and `*:*`.
    pub(crate) fn parse(text: &str) -> Result<Self, Malformed> {
        if text == "*" || text == "*:*" {
            return Ok(Self(Pattern::with_wildcards("*")));
        }
        let reject = |why| Err(Malformed::new(format!("{} {why}", quoted(text))));
        let Some((service, operation)) = text.split_once(':') else {
            return reject("is not a valid action: use service:Name, such as kms:Encrypt");
        };
        let is_service = |c: char| c.is_ascii_alphanumeric() || c == '-';
        if service.is_empty() || !service.chars().all(is_service) {
            return reject(
                "has an invalid service prefix: use only ASCII letters, digits and hyphens, without wildcards",
            );
        }
        let is_operation = |c: char| c.is_ascii_alphanumeric() || "-_*?".contains(c);
        if operation.is_empty() || !operation.chars().all(is_operation) {
            return reject("has an invalid action name: use only ASCII letters, digits, -, _, * and ?");
        }
        Ok(Self(Pattern::with_wildcards(&text.to_ascii_lowercase())))
    }

    pub(crate) fn matches(
        &self,
        action: &Action,
        context: &mut Context<'_>,
    ) -> Result<bool, BudgetExhausted> {
        self.0.matches(&action.lower, context)
    }
}

#[cfg(test)]
mod tests {
    use super::{Action, ActionPattern};
    use crate::budget::Context;
    use crate::tests::NO_FACTS;

    #[test]
    fn actions_ignore_case_and_allow_wildcards_after_the_service() {
        let matches = |pattern: &str, action: &str| {
            let pattern = ActionPattern::parse(pattern).unwrap();
            pattern
                .matches(&Action::new(action), &mut Context::new(&NO_FACTS))
                .unwrap()
        };
        for pattern in ["*", "kms:*", "KMS:encrypt", "kms:En*", "kms:?ncrypt"] {
            assert!(matches(pattern, "kms:Encrypt"), "{pattern}");
        }
        for pattern in ["iam:*", "kms:Encrypt?", "kms:ReEncrypt*", "k:Encrypt"] {
            assert!(!matches(pattern, "kms:Encrypt"), "{pattern}");
        }
    }

    #[test]
    fn invalid_actions_are_rejected() {
        for text in [
            "",
            "kms",
            "kms:",
            ":Encrypt",
            "*:Encrypt",
            "k*:Encrypt",
            "kms:Encrypt ",
            "kms:En:crypt",
            "kms:Еncrypt",
            "${a:b}",
        ] {
            assert!(ActionPattern::parse(text).is_err(), "{text}");
        }
    }
}
