//! Splits ARN patterns and detects the malformed ones for which AWS rejects a policy.

use crate::Malformed;
use crate::budget::Context;
use crate::json::Json;
use crate::malformed::quoted;
use crate::wildcard::Pattern;
use crate::{Fact, Facts};

/// AWS's partitions. Only the first has resources here, but policies that serve several partitions list all.
const PARTITIONS: [&str; 8] = [
    "aws",
    "aws-cn",
    "aws-us-gov",
    "aws-iso",
    "aws-iso-b",
    "aws-iso-e",
    "aws-iso-f",
    "aws-eusc",
];

/// The valid prefixes of the resource part of an IAM ARN.
const IAM_RESOURCE_TYPES: [&str; 19] = [
    "root",
    "user/",
    "role/",
    "group/",
    "policy/",
    "oidc-provider/",
    "access-report/",
    "assumed-role/",
    "contextProvider/",
    "delegation-request/",
    "federated-user/",
    "instance-profile/",
    "mfa/",
    "report/",
    "role-template/",
    "saml-provider/",
    "server-certificate/",
    "sms-mfa/",
    "u2f/",
];

/// The parts of an ARN pattern. A part is `*` if the pattern ends before it.
pub(crate) struct ArnPattern<'a> {
    pub(crate) partition: &'a str,
    pub(crate) service: &'a str,
    pub(crate) region: &'a str,
    pub(crate) account: &'a str,
    pub(crate) resource: &'a str,
}

impl<'a> ArnPattern<'a> {
    /// Splits a pattern into its parts. Returns `None` if it does not begin with `arn:`.
    pub(crate) fn of(text: &'a str) -> Option<Self> {
        let mut parts: Vec<&str> = text.strip_prefix("arn:")?.splitn(5, ':').collect();
        // In a short pattern a wildcard stands for several parts, and a variable may contain colons. The
        // position of what follows them is unknown.
        let is_short = parts.len() < 5;
        let is_open = |part: &&str| part.contains("${") || (is_short && part.contains(['*', '?']));
        if let Some(open) = parts.iter().position(is_open) {
            parts.truncate(open + 1);
        }
        let part = |index: usize| parts.get(index).copied().unwrap_or("*");
        Some(Self {
            partition: part(0),
            service: part(1),
            region: part(2),
            account: part(3),
            resource: part(4),
        })
    }

    /// Returns the reason why AWS rejects this pattern, or `None` if AWS accepts it.
    pub(crate) fn defect(&self) -> Option<String> {
        let is_iam = self.service == "iam";
        if !PARTITIONS.iter().any(|known| may_equal(self.partition, known)) {
            Some(format!(
                "has the unknown partition {}: use \"aws\"",
                quoted(self.partition)
            ))
        } else if self.service.is_empty() {
            Some("names no service".to_owned())
        } else if is_iam && !may_equal(self.region, "") {
            Some("has a region, but IAM ARNs have none: write arn:aws:iam::ACCOUNT:RESOURCE".to_owned())
        } else if self.region.is_empty() && self.resource == "*" && self.account.contains('/') {
            Some("lacks a part: write arn:aws:SERVICE:REGION:ACCOUNT:RESOURCE".to_owned())
        } else if is_iam
            && !IAM_RESOURCE_TYPES
                .iter()
                .any(|start| may_start_with(self.resource, start))
        {
            Some("has no IAM resource type, such as user/, role/, group/ or policy/".to_owned())
        } else {
            None
        }
    }
}

/// The malformed ARNs among the resources and federated principals of a statement.
pub(crate) fn malformed_in(statement: &Json) -> impl Iterator<Item = Malformed> {
    let resources = ["Resource", "NotResource"]
        .into_iter()
        .flat_map(|element| statement.texts(element).map(move |text| (element, text)));
    let providers = statement
        .member("Principal")
        .iter()
        .flat_map(|kinds| kinds.texts("Federated").map(|text| ("Principal.Federated", text)));
    resources.chain(providers).filter_map(|(element, text)| {
        let defect = ArnPattern::of(text)?.defect()?;
        Some(Malformed::new(format!("{} {defect}", quoted(text))).within(element))
    })
}

/// The text before the first wildcard or variable of a pattern.
pub(crate) fn literal_start(pattern: &str) -> &str {
    let before_variables = pattern.split("${").next().unwrap_or_default();
    before_variables.split(['*', '?']).next().unwrap_or_default()
}

/// Whether a pattern can match a text that begins with `start`.
pub(crate) fn may_start_with(pattern: &str, start: &str) -> bool {
    let literal = literal_start(pattern);
    literal.starts_with(start) || (literal.len() < pattern.len() && start.starts_with(literal))
}

/// Whether a pattern can match `text`, for some values of its variables.
pub(crate) fn may_equal(pattern: &str, text: &str) -> bool {
    if pattern.contains("${") {
        return text.starts_with(literal_start(pattern));
    }
    let matches = Pattern::with_wildcards(pattern).matches(text, &mut Context::new(&Fact::Absent));
    matches.unwrap_or(true)
}

/// Treats a single value as a request in which every condition key has that value.
impl Facts for Fact<'_> {
    fn fact(&self, _: &str) -> Fact<'_> {
        self.clone()
    }
}
