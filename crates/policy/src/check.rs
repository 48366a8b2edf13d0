//! Finds the parts of a valid policy that cannot have the effect that their author expects.

mod lockout;
mod resources;

use crate::arn::{self, ArnPattern, may_equal};
use crate::budget::Context;
use crate::condition::{Condition, Truth};
use crate::document::VERSION_WITH_VARIABLES;
use crate::json::Json;
use crate::malformed::quoted;
use crate::statement::{Effect, Statement};
use crate::{Document, Fact, Kind, PrincipalName};

/// The most findings reported for one document. Fixing them reveals any others.
pub const FINDINGS_MAX: usize = 100;

/// Condition keys that are present only when a service acts on a caller's behalf.
const ON_BEHALF_KEYS: [&str; 6] = [
    "aws:calledvia",
    "aws:calledviafirst",
    "aws:calledvialast",
    "aws:sourceaccount",
    "aws:sourcearn",
    "kms:viaservice",
];

/// The actions, condition keys, principals and regions that a policy can refer to.
pub trait Environment {
    /// Every action that a policy of this kind can apply to, in lower case.
    fn actions(&self, kind: Kind) -> &[String];

    /// The values that a condition key, in lower case, can have in requests for these actions.
    fn key_values(&self, key: &str, actions: &[&str], kind: Kind) -> KeyValues;

    /// Explains why no caller can be this principal. Returns `None` if one can.
    fn missing_principal(&self, name: &PrincipalName) -> Option<String>;

    /// The names of the regions.
    fn regions(&self) -> &[String];
}

/// The values that a condition key can have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyValues {
    /// Any value.
    Any,
    /// The key is absent, or has one of these values.
    OneOf(Vec<String>),
    /// The key is always absent, for this reason.
    Absent(&'static str),
}

/// The category of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Problem {
    /// The document would be rejected if it were submitted now.
    Rejected,
    /// An action does not exist.
    Action,
    /// A resource cannot exist.
    Resource,
    /// A principal does not exist.
    Principal,
    /// A condition is always true or always false, or a variable has no value.
    Condition,
    /// A variable is literal text, because the document's version has no variables.
    Version,
}

/// How a problem changes access, from the most serious to the least.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Impact {
    /// The policy may allow more than its author expects.
    Widens,
    /// Ordinary callers cannot use the key, or cannot repair its policy.
    LocksOut,
    /// The policy may allow less than its author expects.
    Narrows,
    /// Only AWS's own services, or actions that do not exist, are affected.
    Harmless,
}

/// One problem in a policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The statement's position, from 0. `None` for the document as a whole.
    pub statement: Option<usize>,
    /// The statement's Sid.
    pub sid: Option<String>,
    /// The category of the finding.
    pub problem: Problem,
    /// The cause and its consequence.
    pub message: String,
    /// How the problem changes access.
    pub impact: Impact,
}

impl Problem {
    /// The category's name in reports.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Rejected => "Rejected",
            Self::Action => "Action",
            Self::Resource => "Resource",
            Self::Principal => "Principal",
            Self::Condition => "Condition",
            Self::Version => "Version",
        }
    }
}

/// Checks a document. `key_arn` is the key that a stored key policy belongs to.
pub fn check(text: &str, kind: Kind, key_arn: Option<&str>, environment: &dyn Environment) -> Vec<Finding> {
    let rejected = |message| Finding {
        statement: None,
        sid: None,
        problem: Problem::Rejected,
        message,
        impact: Impact::Narrows,
    };
    let (document, json) = match (Document::parse(text, kind), Json::parse(text)) {
        (Ok(document), Ok(json)) => (document, json),
        (Err(malformed), _) | (_, Err(malformed)) => return vec![rejected(malformed.to_string())],
    };

    let open_provider = if kind == Kind::Trust {
        document.unrestricted_provider()
    } else {
        None
    };
    let open_provider = open_provider.map(|provider| {
        let provider = quoted(provider.rsplit(':').next().unwrap_or(provider));
        rejected(format!(
            "the policy admits every token of {provider}: restrict a claim such as sub"
        ))
    });

    let statements = document.all_statements().iter().zip(json.member("Statement"));
    let mut findings = Vec::from_iter(open_provider);
    let mut has_effective_allow = false;
    for (index, (compiled, json)) in statements.enumerate() {
        let mut checker = Checker {
            compiled,
            json,
            kind,
            key_arn,
            environment,
            found: Vec::new(),
            never_matches: false,
        };
        if document.version() != VERSION_WITH_VARIABLES {
            checker.check_literal_variables();
        }
        checker.run();

        has_effective_allow |=
            compiled.effect == Effect::Allow && !checker.never_matches && !checker.allows_only_services();
        findings.extend(
            checker
                .found
                .into_iter()
                .map(|(problem, message, impact)| Finding {
                    statement: Some(index),
                    sid: compiled.sid.clone(),
                    problem,
                    message,
                    impact,
                }),
        );
        if findings.len() >= FINDINGS_MAX {
            findings.truncate(FINDINGS_MAX);
            return findings;
        }
    }

    // Nothing but its own policy can give access to a key.
    if kind == Kind::Key && !has_effective_allow {
        for finding in findings
            .iter_mut()
            .filter(|finding| finding.problem == Problem::Condition)
        {
            finding.impact = finding.impact.min(Impact::LocksOut);
        }
    }
    findings
}

/// Checks one statement.
struct Checker<'a> {
    compiled: &'a Statement,
    json: &'a Json,
    kind: Kind,
    key_arn: Option<&'a str>,
    environment: &'a dyn Environment,
    found: Vec<(Problem, String, Impact)>,
    /// Whether one of the statement's conditions is always false.
    never_matches: bool,
}

impl<'a> Checker<'a> {
    fn run(&mut self) {
        for malformed in arn::malformed_in(self.json) {
            self.report(Problem::Rejected, malformed.to_string());
        }
        let actions = self.check_actions();
        if actions.is_empty() {
            return;
        }
        self.check_principals();
        self.check_resources(&actions);
        self.check_conditions(&actions);
    }

    fn report(&mut self, problem: Problem, message: String) {
        let impact = if problem == Problem::Action || self.allows_only_services() {
            Impact::Harmless
        } else {
            Impact::Narrows
        };
        self.found.push((problem, message, impact));
    }

    fn allows_only_services(&self) -> bool {
        let is_service = |name: &PrincipalName| matches!(name, PrincipalName::Service(_));
        let principals = self.compiled.principals.as_ref();
        self.compiled.effect == Effect::Allow
            && principals.is_some_and(|principals| principals.names.iter().all(is_service))
    }

    /// Reports the first resource or condition value that looks as if it had a variable.
    fn check_literal_variables(&mut self) {
        let json = self.json;
        let resources = json.texts("Resource").chain(json.texts("NotResource"));
        let mut texts = resources.chain(self.condition_values().map(|(_, value)| value));
        if let Some(text) = texts.find(|text| text.contains("${")) {
            let message = format!(
                "{} is compared as literal text: variables need \"Version\": \"{VERSION_WITH_VARIABLES}\"",
                quoted(text)
            );
            self.report(Problem::Version, message);
        }
    }

    /// Reports actions that do not exist, and returns those that the statement covers.
    fn check_actions(&mut self) -> Vec<&'a str> {
        let all = self.environment.actions(self.kind);
        let mut is_listed = vec![false; all.len()];
        let mut unknown = Vec::new();
        for written in self.json.texts("Action").chain(self.json.texts("NotAction")) {
            let pattern = written.to_ascii_lowercase();
            let mut exists = false;
            let start = arn::literal_start(&pattern);
            for (action, is_listed) in all.iter().zip(&mut is_listed) {
                if action.starts_with(start) && may_equal(&pattern, action) {
                    *is_listed = true;
                    exists = true;
                }
            }
            if !exists {
                unknown.push(written);
            }
        }

        let is_negated = self.json.member("Action").is_empty();
        let covered = all
            .iter()
            .zip(is_listed)
            .filter(|(_, is_listed)| *is_listed != is_negated);
        let covered: Vec<&str> = covered.map(|(action, _)| action.as_str()).collect();

        self.report_unknown_actions(unknown, &covered);
        covered
    }

    /// Reports the written actions that match no existing one, and a statement that covers no action.
    fn report_unknown_actions(&mut self, mut unknown: Vec<&str>, covered: &[&str]) {
        // Actions of other AWS services are harmless in a statement that also lists an existing action.
        unknown.retain(|action| covered.is_empty() || self.is_of_own_service(action));
        let listed = match unknown.as_slice() {
            [] => "the statement".to_owned(),
            few @ ([_] | [_, _] | [_, _, _]) => {
                few.iter().map(|name| quoted(name)).collect::<Vec<_>>().join(", ")
            }
            [first, more @ ..] => format!("{} and {} more", quoted(first), more.len()),
        };

        if covered.is_empty() {
            let message = format!("{listed}: no such action applies here, so the statement never matches");
            self.report(Problem::Action, message);
        } else if !unknown.is_empty() {
            self.report(Problem::Action, format!("{listed}: no such action applies here"));
        }
    }

    /// Whether an action pattern belongs to a service that this kind of policy applies to.
    fn is_of_own_service(&self, pattern: &str) -> bool {
        let service = service_of(pattern);
        let mut all = self.environment.actions(self.kind).iter();
        service == "*" || all.any(|action| service_of(action).eq_ignore_ascii_case(service))
    }

    fn check_principals(&mut self) {
        for name in self
            .compiled
            .principals
            .iter()
            .flat_map(|principals| &principals.names)
        {
            let missing = match name {
                PrincipalName::Federated(provider) if self.kind == Kind::Key => Some(format!(
                    "{} is a provider, which only trust policies can name",
                    quoted(provider)
                )),
                _ => self.environment.missing_principal(name),
            };
            if let Some(missing) = missing {
                self.report(Problem::Principal, missing);
            }
        }
    }

    fn check_conditions(&mut self, actions: &[&str]) {
        let allows_only_services = self.allows_only_services();
        let values_of = |key: &str| {
            if allows_only_services && ON_BEHALF_KEYS.contains(&key) {
                KeyValues::Absent("is absent when a service calls in its own name")
            } else {
                self.environment.key_values(key, actions, self.kind)
            }
        };

        let conditions = &self.compiled.conditions;
        let mut messages = Vec::new();
        let mut never_matches = false;
        for condition in conditions {
            if let Some((message, holds)) = self.constant_condition(condition, values_of(condition.key())) {
                never_matches |= !holds;
                messages.push((message, self.impact_of_constant(condition, holds, actions)));
            }
        }

        let is_variable = |key: &&str| conditions.iter().all(|condition| condition.key() != *key);
        for key in self.compiled.keys().filter(is_variable) {
            if let KeyValues::Absent(why) = values_of(key) {
                messages.push((format!("the variable {} {why}", quoted(key)), Impact::Widens));
            }
        }
        messages.dedup();

        for arn in self.condition_arns() {
            if let Some(defect) = ArnPattern::of(arn).and_then(|arn| arn.defect()) {
                messages.push((format!("{} {defect}", quoted(arn)), Impact::Narrows));
            }
        }

        self.never_matches = never_matches;
        for (message, impact) in messages {
            self.found.push((Problem::Condition, message, impact));
        }
    }

    /// The impact of a condition that `holds` for every request, or for none.
    fn impact_of_constant(&self, condition: &Condition, holds: bool, actions: &[&str]) -> Impact {
        let key = condition.key();
        let concerns_services = self.allows_only_services()
            || ON_BEHALF_KEYS.contains(&key)
            || key == "kms:grantisforawsresource";
        let locks_out = |key_arn| lockout::denies_everyone(self.compiled, actions, key_arn);

        match (self.compiled.effect, holds) {
            (Effect::Allow, true) | (Effect::Deny, false) => Impact::Widens,
            (Effect::Allow, false) if concerns_services => Impact::Harmless,
            (Effect::Deny, true) if self.key_arn.is_some_and(locks_out) => Impact::LocksOut,
            _ => Impact::Narrows,
        }
    }

    /// Each condition key with each of its values, as written.
    fn condition_values(&self) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        let operators = self.json.member("Condition").iter().flat_map(members);
        operators.flat_map(|(_, keys)| {
            members(keys).flat_map(move |(key, _)| keys.texts(key).map(move |value| (key.as_str(), value)))
        })
    }

    /// The values of conditions on keys that hold an ARN.
    fn condition_arns(&self) -> Vec<&'a str> {
        let of_arns = self.condition_values().filter(|(key, _)| {
            let key = key.to_ascii_lowercase();
            ["arn", "principal", "boundary"]
                .iter()
                .any(|end| key.ends_with(end))
        });
        of_arns.map(|(_, value)| value).collect()
    }

    /// Describes a condition that has the same result for every request, and returns that result.
    fn constant_condition(&self, condition: &Condition, values: KeyValues) -> Option<(String, bool)> {
        let holds_for = |fact: &Fact<'_>| condition.holds(&mut Context::new(fact)).ok();
        let if_absent = holds_for(&Fact::Absent)?;
        let why = match values {
            KeyValues::Any => return None,
            KeyValues::Absent(why) => why.to_owned(),
            KeyValues::OneOf(values) => {
                let is_same = |value: &String| holds_for(&Fact::One(value.into())) == Some(if_absent);
                if condition.has_variables() || !values.iter().all(is_same) {
                    return None;
                }
                format!("can only have the values {values:?} here")
            }
        };
        let consequence = match (if_absent, self.compiled.effect) {
            (Truth::True, Effect::Allow) => "the condition is always true and restricts nothing",
            (Truth::True, Effect::Deny) => {
                "the condition is always true and exempts no request from the Deny"
            }
            (_, Effect::Allow) => "the Allow never matches",
            (_, Effect::Deny) => "the Deny never matches",
        };
        Some((
            format!("{} {why}, so {consequence}", quoted(condition.key())),
            if_absent == Truth::True,
        ))
    }
}

/// The service prefix of an action.
fn service_of(action: &str) -> &str {
    action.split(':').next().unwrap_or_default()
}

fn members(json: &Json) -> impl Iterator<Item = (&String, &Json)> {
    let members = match json {
        Json::Object(members) => Some(members),
        _ => None,
    };
    members.into_iter().flatten()
}
