//! Detects trust policies that admit any holder of an identity provider's tokens.
//!
//! The policy's conditions are evaluated for a *stranger*: a caller with a valid token for the right
//! audience, no session tags, and claim values that the policy's author cannot have meant. This catches
//! mistakes such as `StringLike sub "*"`. It cannot prove that a claim is hard to obtain.

use crate::action::Action;
use crate::budget::Context;
use crate::condition::{Condition, Truth};
use crate::statement::{Effect, Statement};
use crate::{Document, Fact, Facts, PrincipalName};

/// Values of a stranger's claims: an arbitrary one with the common separators, and subjects in the formats of
/// Kubernetes, GitHub Actions, GitLab and HCP Terraform. No real name contains `~`.
const STRANGER_CLAIMS: [&str; 9] = [
    "~~~~:~~~~/~~~~|~~~~-~~~~@~~~~.~~~~",
    "system:serviceaccount:~~~~:~~~~",
    "repo:~~~~/~~~~:ref:refs/heads/main",
    "repo:~~~~/~~~~:ref:refs/heads/master",
    "repo:~~~~/~~~~:ref:refs/tags/v1",
    "repo:~~~~/~~~~:pull_request",
    "repo:~~~~/~~~~:environment:production",
    "project_path:~~~~/~~~~:ref_type:branch:ref:main",
    "organization:~~~~:project:~~~~:workspace:~~~~:run_phase:apply",
];

/// Source addresses in reserved ranges, which only a condition that covers the whole internet matches.
const STRANGER_ADDRESSES: [&str; 2] = ["240.1.2.3", "100::1"];

/// Claims that do not distinguish one user of a provider from another.
const COMMON_CLAIMS: [&str; 8] = ["aud", "oaud", "iss", "exp", "iat", "nbf", "jti", "email_verified"];

/// Prefixes of the condition keys that a caller can choose, or that are the same for all callers.
const COMMON_KEYS: [&str; 12] = [
    "aws:currenttime",
    "aws:epochtime",
    "aws:federatedprovider",
    "aws:principalisawsservice",
    "aws:referer",
    "aws:requestedregion",
    "aws:resource",
    "aws:securetransport",
    "aws:useragent",
    "aws:viaawsservice",
    "iam:resourcetag/",
    "sts:",
];

/// Keys under `sts:` that a web identity cannot set in its request.
const NEVER_CHOSEN_KEYS: [&str; 3] = ["sts:externalid", "sts:sourceidentity", "sts:transitivetagkeys"];

impl Document {
    /// Returns an identity provider for which this trust policy admits a caller whom it does not identify.
    pub fn unrestricted_provider(&self) -> Option<&str> {
        self.principals().find_map(|name| match name {
            PrincipalName::Federated(provider) if admits_stranger(self, provider) => Some(provider.as_str()),
            _ => None,
        })
    }
}

fn admits_stranger(document: &Document, provider: &str) -> bool {
    let address = provider
        .split_once("oidc-provider/")
        .map_or(provider, |(_, address)| address);
    let stranger = Stranger {
        claim_prefix: format!("{}:", address.to_lowercase()),
    };
    let applying = |effect| {
        let statements = document.statements(effect).map(|(_, statement)| statement);
        statements.filter(|statement| stranger.is_addressed_by(statement, provider))
    };
    let is_allowed = applying(Effect::Allow).any(|allow| {
        let mut conditions = allow.conditions.iter();
        conditions.all(|condition| stranger.outcomes(condition).contains(&Truth::True))
    });
    let is_denied = applying(Effect::Deny).any(|deny| {
        let mut conditions = deny.conditions.iter();
        conditions.all(|condition| !stranger.outcomes(condition).contains(&Truth::False))
    });
    is_allowed && !is_denied
}

/// A stranger with a token from one provider.
struct Stranger {
    /// `ADDRESS:` in lower case, which starts the condition keys of the provider's claims.
    claim_prefix: String,
}

impl Stranger {
    /// Whether a statement covers AssumeRoleWithWebIdentity for this provider. `"Principal": "*"` covers
    /// web identities only in a Deny.
    fn is_addressed_by(&self, statement: &Statement, provider: &str) -> bool {
        let mut names = statement
            .principals
            .iter()
            .flat_map(|principals| &principals.names);
        let is_named = names.any(|name| match name {
            PrincipalName::Federated(named) => named == provider,
            PrincipalName::Anyone => statement.effect == Effect::Deny,
            _ => false,
        });
        let action = Action::new("sts:AssumeRoleWithWebIdentity");
        let facts = Attempt {
            stranger: self,
            value: None,
        };
        is_named && statement.covers_action(&action, &mut Context::new(&facts)) == Ok(true)
    }

    /// The results that the stranger can obtain from a condition.
    fn outcomes(&self, condition: &Condition) -> Vec<Truth> {
        let key = condition.key();
        let values: Vec<Option<&str>> = match self.claim(key) {
            _ if self.is_common(key) => return vec![Truth::True, Truth::False],
            Some("sub") => STRANGER_CLAIMS.map(Some).into(),
            Some(_) => STRANGER_CLAIMS.map(Some).into_iter().chain([None]).collect(),
            None if key == "aws:sourceip" => STRANGER_ADDRESSES.map(Some).into(),
            None => vec![None],
        };
        let evaluate = |value| {
            let facts = Attempt {
                stranger: self,
                value,
            };
            // A real request is denied, too, when its evaluation exceeds the step budget.
            condition
                .holds(&mut Context::new(&facts))
                .unwrap_or(Truth::Unknown)
        };
        values.into_iter().map(evaluate).collect()
    }

    fn claim<'k>(&self, key: &'k str) -> Option<&'k str> {
        key.strip_prefix(&self.claim_prefix)
    }

    /// Whether the stranger can have the same value for a key as the intended caller.
    fn is_common(&self, key: &str) -> bool {
        match self.claim(key) {
            Some(claim) => COMMON_CLAIMS.contains(&claim),
            None => {
                COMMON_KEYS.iter().any(|prefix| key.starts_with(prefix)) && !NEVER_CHOSEN_KEYS.contains(&key)
            }
        }
    }
}

/// A request in which every key that the stranger supplies has the same value. That also satisfies a
/// condition that compares two such keys through a policy variable.
struct Attempt<'a> {
    stranger: &'a Stranger,
    value: Option<&'a str>,
}

impl Facts for Attempt<'_> {
    fn fact(&self, key: &str) -> Fact<'_> {
        let is_supplied =
            self.stranger.claim(key).is_some() || self.stranger.is_common(key) || key == "aws:sourceip";
        if !is_supplied {
            return Fact::Absent;
        }
        self.value.map_or(Fact::Absent, |value| Fact::One(value.into()))
    }
}

#[cfg(test)]
mod tests {
    use crate::{Document, Kind};

    const PROVIDER: &str = "arn:aws:iam::111122223333:oidc-provider/Issuer.example/id";
    const ASSUME: &str = "sts:AssumeRoleWithWebIdentity";

    /// A statement for the provider. In `conditions`, `P:` stands for the prefix of its claims.
    fn statement(effect: &str, action: &str, conditions: &str) -> String {
        let conditions = conditions.replace("P:", "Issuer.example/id:");
        format!(
            r#"{{"Effect": "{effect}", "Principal": {{"Federated": "{PROVIDER}"}}, "Action": "{action}",
                "Condition": {{{conditions}}}}}"#
        )
    }

    fn is_open(statements: &[String]) -> bool {
        let text = format!(
            r#"{{"Version": "2012-10-17", "Statement": [{}]}}"#,
            statements.join(",")
        );
        let document = Document::parse(&text, Kind::Trust).unwrap();
        document.unrestricted_provider() == Some(PROVIDER)
    }

    #[test]
    fn conditions_that_a_stranger_satisfies_leave_the_role_open() {
        for conditions in [
            "",
            r#""StringEquals": {"P:aud": "sts", "P:iss": "https://Issuer.example/id"}"#,
            r#""StringLike": {"P:sub": "*"}"#,
            r#""StringLike": {"P:sub": "?*"}"#,
            r#""StringLike": {"P:sub": ["repo:shop/orders:*", "*"]}"#,
            r#""StringLike": {"P:sub": "repo:*/*:*"}"#,
            r#""StringLike": {"P:sub": "repo:*:ref:refs/heads/main"}"#,
            r#""StringLike": {"P:sub": "system:serviceaccount:*:*"}"#,
            r#""StringLike": {"P:email": "*@*"}"#,
            r#""StringNotEquals": {"P:sub": "intruder"}"#,
            r#""StringEqualsIfExists": {"P:team": "shop"}"#,
            r#""ForAllValues:StringEquals": {"P:groups": "shop"}"#,
            r#""ForAllValues:StringEquals": {"other.example:sub": "job"}"#,
            r#""Null": {"P:sub": "false"}"#,
            r#""Bool": {"P:email_verified": "true", "aws:SecureTransport": "true"}"#,
            r#""StringEquals": {"sts:RoleSessionName": "job"}"#,
            r#""StringEquals": {"P:sub": "${sts:RoleSessionName}"}"#,
            r#""StringNotEquals": {"aws:RequestTag/team": "spies"}"#,
            r#""IpAddress": {"aws:SourceIp": "0.0.0.0/0"}"#,
        ] {
            assert!(is_open(&[statement("Allow", ASSUME, conditions)]), "{conditions}");
        }
    }

    #[test]
    fn conditions_that_identify_callers_close_the_role() {
        for conditions in [
            r#""StringEquals": {"P:sub": "job"}"#,
            r#""StringEqualsIfExists": {"P:sub": "job"}"#,
            r#""ForAllValues:StringLike": {"P:sub": "repo:shop/*"}"#,
            r#""StringLike": {"P:sub": "system:serviceaccount:*:orders"}"#,
            r#""StringLike": {"P:sub": "*", "P:email": "*@shop.example"}"#,
            r#""ForAnyValue:StringEquals": {"P:groups": "shop"}"#,
            r#""Bool": {"P:is_deployer": "true"}"#,
            r#""StringEquals": {"P:aud": "sts", "aws:RequestTag/team": "shop"}"#,
            r#""StringLike": {"aws:RequestTag/tenant": "*"}"#,
            r#""IpAddress": {"aws:SourceIp": "10.0.0.0/8"}"#,
        ] {
            assert!(
                !is_open(&[statement("Allow", ASSUME, conditions)]),
                "{conditions}"
            );
        }
    }

    #[test]
    fn all_statements_for_the_action_count_together() {
        let only_job = statement("Allow", ASSUME, r#""StringEquals": {"P:sub": "job"}"#);
        assert!(!is_open(&[
            only_job.clone(),
            statement("Allow", "sts:TagSession", "")
        ]));
        assert!(is_open(&[only_job, statement("Allow", "sts:*", "")]));
        for (denied, stays_open) in [
            (r#""StringNotLike": {"P:sub": "repo:shop/*"}"#, false),
            (r#""StringNotLike": {"P:sub": "repo:*"}"#, true),
            (r#""StringEquals": {"P:sub": "intruder"}"#, true),
            (r#""StringNotEquals": {"P:aud": "sts"}"#, true),
        ] {
            let statements = [statement("Allow", ASSUME, ""), statement("Deny", ASSUME, denied)];
            assert_eq!(is_open(&statements), stays_open, "{denied}");
        }
    }

    #[test]
    fn wildcard_principal_covers_a_stranger_only_in_a_deny() {
        let for_anyone =
            |effect| format!(r#"{{"Effect": "{effect}", "Principal": "*", "Action": "{ASSUME}"}}"#);
        assert!(!is_open(&[statement("Allow", ASSUME, ""), for_anyone("Deny")]));
        let only_job = statement("Allow", ASSUME, r#""StringEquals": {"P:sub": "job"}"#);
        assert!(!is_open(&[only_job, for_anyone("Allow")]));
    }
}
