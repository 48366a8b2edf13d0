//! Finds resources that no request for a statement's actions can name.

use super::{Checker, Problem, service_of};
use crate::Kind;
use crate::arn::{ArnPattern, literal_start, may_equal, may_start_with};
use crate::malformed::quoted;

const ACCOUNT_DIGITS: usize = 12;

/// The length of a key id, which is the same for single-Region and multi-Region keys.
const KEY_ID_CHARS: usize = 36;

/// The only actions that are authorized on an alias.
const ALIAS_ACTIONS: [&str; 3] = ["kms:createalias", "kms:updatealias", "kms:deletealias"];

impl Checker<'_> {
    pub(super) fn check_resources(&mut self, actions: &[&str]) {
        let json = self.json;
        let resources: Vec<&str> = json.texts("Resource").chain(json.texts("NotResource")).collect();
        let excludes_all = json.texts("NotResource").any(|resource| resource == "*");
        if excludes_all || (self.kind == Kind::Key && resources.is_empty()) {
            let message = "the statement covers no resource, so it never matches: add \"Resource\": \"*\"";
            return self.report(Problem::Resource, message.to_owned());
        }

        let is_relevant = |text: &str| {
            ArnPattern::of(text).is_none_or(|arn| actions.iter().any(|action| applies_to(action, &arn)))
        };
        // A statement that also covers other AWS services may list their resources next to ours.
        let is_shared = json.texts("Action").any(|action| !self.is_of_own_service(action))
            && resources.iter().any(|text| is_relevant(text));

        for text in resources {
            // Malformed ARNs have been reported already.
            let Some(arn) = ArnPattern::of(text).filter(|arn| arn.defect().is_none()) else {
                continue;
            };
            let why = if is_relevant(text) {
                self.why_unmatched(text, &arn, actions)
            } else if is_shared {
                None
            } else {
                Some("none of the statement's actions applies to that service here")
            };
            if let Some(why) = why {
                self.report(
                    Problem::Resource,
                    format!("{} never matches: {why}", quoted(text)),
                );
            }
        }
    }

    fn why_unmatched(&self, text: &str, arn: &ArnPattern<'_>, actions: &[&str]) -> Option<&'static str> {
        if !may_equal(arn.partition, "aws") {
            return Some("the partition here is aws");
        }
        if text.contains(char::is_whitespace) && !text.contains("${") {
            return Some("it contains white space");
        }
        if !may_be_account(arn.account) {
            return Some("an account id has 12 digits");
        }

        if arn.service != "kms" {
            return None;
        }
        let mut regions = self.environment.regions().iter();
        if !regions.any(|region| may_equal(arn.region, region)) {
            return Some("neither this region nor a paired one has that name");
        }

        let covers_kmip_objects = self.kind != Kind::Key
            && may_start_with(arn.resource, "kmip/")
            && actions.iter().any(|action| action.starts_with("kms:kmip"));
        if covers_kmip_objects {
            return None;
        }

        if !may_start_with(arn.resource, "key/") {
            if !may_start_with(arn.resource, "alias/") {
                return Some("the resource part of a KMS ARN begins with key/ or alias/");
            }
            let covers_aliases =
                self.kind != Kind::Key && actions.iter().any(|action| ALIAS_ACTIONS.contains(action));
            if covers_aliases {
                return None;
            }
            return Some("these actions are authorized on the key, not on its alias; use kms:RequestAlias");
        }

        let key_id = arn.resource.strip_prefix("key/");
        if key_id.is_some_and(|id| literal_start(id) == id && id.len() != KEY_ID_CHARS) {
            return Some("key/ must be followed by a key id");
        }
        let is_other_key = self
            .key_arn
            .is_some_and(|own| !may_equal(text, own) && !may_equal(&format!("{text}:*"), own));
        is_other_key.then_some("a key policy applies only to its own key")
    }
}

/// Whether an action is authorized on resources of the ARN's service. STS actions are authorized on roles.
fn applies_to(action: &str, arn: &ArnPattern<'_>) -> bool {
    match service_of(action) {
        "sts" => may_equal(arn.service, "iam"),
        service => may_equal(arn.service, service),
    }
}

/// Whether a pattern can match an account id, or the `aws` in the ARN of a built-in policy.
fn may_be_account(pattern: &str) -> bool {
    let literal = literal_start(pattern);
    let has_length = literal.len() == ACCOUNT_DIGITS || literal.len() < pattern.len();
    (has_length && literal.bytes().all(|byte| byte.is_ascii_digit())) || may_equal(pattern, "aws")
}
