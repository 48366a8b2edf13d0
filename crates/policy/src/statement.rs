//! Parses, validates and evaluates a single statement.

use crate::action::{Action, ActionPattern};
use crate::budget::{BudgetExhausted, Context};
use crate::condition::{self, Condition, Truth};
use crate::elements::Elements;
use crate::json::Json;
use crate::malformed::quoted;
use crate::principals::Principals;
use crate::template::{Comparison, Template, Variables};
use crate::{Assumptions, Candidate, Kind, Malformed, key_policy};

/// The number of colons before the resource part of an ARN.
const COLONS_BEFORE_RESOURCE: usize = 5;

/// Stands for a Resource or NotResource among a statement's open conditions.
const OPEN_RESOURCE: &str = "the statement's resources, with their variables, cover this one";

/// A compiled statement.
#[derive(Debug)]
pub(crate) struct Statement {
    pub(crate) sid: Option<String>,
    pub(crate) effect: Effect,
    /// `None` in identity policies, which apply to the identity that they are attached to.
    pub(crate) principals: Option<Principals>,
    actions: Actions,
    resources: Resources,
    pub(crate) conditions: Vec<Condition>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Effect {
    Allow,
    Deny,
}

impl Effect {
    /// To fail closed, a condition that cannot be evaluated satisfies a Deny, but not an Allow.
    pub(crate) fn applies_if(self, truth: Truth) -> bool {
        match self {
            Self::Allow => truth == Truth::True,
            Self::Deny => truth != Truth::False,
        }
    }
}

#[derive(Debug)]
struct Actions {
    negated: bool,
    patterns: Vec<ActionPattern>,
}

#[derive(Debug)]
enum Resources {
    /// Every resource: `"Resource": "*"`, or a trust policy's implicit role.
    All,
    /// No resource: `"NotResource": "*"`, or a key policy statement without Resource. AWS KMS accepts the
    /// latter and applies it to no key
    /// (<https://docs.aws.amazon.com/kms/latest/developerguide/key-policy-overview.html>).
    None,
    Some {
        negated: bool,
        patterns: Vec<Template>,
    },
}

impl Statement {
    pub(crate) fn parse(statement: &Json, kind: Kind, variables: Variables) -> Result<Self, Malformed> {
        let Json::Object(members) = statement else {
            return Err(Malformed::new(format!(
                "a statement must be an object, not {}",
                statement.type_name()
            )));
        };
        let mut elements = Elements::of(members);
        let parsed = Self {
            sid: elements.read("Sid", |sid| self::sid(sid, kind))?,
            effect: elements
                .read("Effect", effect)?
                .ok_or_else(|| missing("Effect"))?,
            principals: principals(&mut elements, kind)?,
            actions: actions(&mut elements)?,
            resources: resources(&mut elements, kind, variables)?,
            conditions: elements
                .read("Condition", |conditions| condition::parse(conditions, variables))?
                .unwrap_or_default(),
        };
        elements.reject_unknown("a statement")?;
        parsed.check(kind)?;
        Ok(parsed)
    }

    /// Rejects well-formed statements that are unsafe or not allowed in this kind of policy.
    fn check(&self, kind: Kind) -> Result<(), Malformed> {
        if self.effect == Effect::Allow && self.principals.as_ref().is_some_and(Principals::is_negated) {
            return Err(Malformed::new(
                "NotPrincipal requires the effect Deny: with Allow it would admit every other principal",
            ));
        }
        match kind {
            Kind::Key => key_policy::check(self),
            Kind::Identity | Kind::Trust => Ok(()),
        }
    }

    /// The condition keys and variables that the statement reads, in lower case.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        self.resource_variables()
            .chain(self.conditions.iter().flat_map(Condition::keys))
    }

    fn resource_variables(&self) -> impl Iterator<Item = &str> {
        let patterns = match &self.resources {
            Resources::Some { patterns, .. } => patterns.as_slice(),
            Resources::All | Resources::None => &[],
        };
        patterns.iter().flat_map(Template::keys)
    }

    /// The text after the last slash of each resource, or `None` if the statement leaves that open.
    pub(crate) fn resource_names(&self) -> Option<Vec<&str>> {
        match &self.resources {
            Resources::None => Some(Vec::new()),
            Resources::All | Resources::Some { negated: true, .. } => None,
            Resources::Some { patterns, .. } => patterns
                .iter()
                .map(|pattern| Some(pattern.suffix()?.rsplit_once('/')?.1))
                .collect(),
        }
    }

    /// The statement's action patterns, and whether they are those of NotAction.
    pub(crate) fn action_patterns(&self) -> (&[ActionPattern], bool) {
        (&self.actions.patterns, self.actions.negated)
    }

    /// Whether the statement covers this action. Check this first: it rules out most statements and reads no
    /// condition keys.
    pub(crate) fn covers_action(
        &self,
        action: &Action,
        context: &mut Context<'_>,
    ) -> Result<bool, BudgetExhausted> {
        self.actions.cover(action, context)
    }

    /// Evaluates the statement's resources and conditions for a request.
    pub(crate) fn holds_for(
        &self,
        resource: &str,
        context: &mut Context<'_>,
    ) -> Result<Truth, BudgetExhausted> {
        if !self.resources.cover(resource, context)? {
            return Ok(Truth::False);
        }
        let mut holds = Truth::True;
        for condition in &self.conditions {
            holds = holds.min(condition.holds(context)?);
            if holds == Truth::False {
                break;
            }
        }
        Ok(holds)
    }

    /// Like [`Self::holds_for`], but `assumptions` decide on the conditions that they leave open.
    pub(crate) fn holds_assuming(
        &self,
        resource: &str,
        context: &mut Context<'_>,
        at: crate::Statement,
        assumptions: &dyn Assumptions,
    ) -> Result<bool, BudgetExhausted> {
        let is_allow = self.effect == Effect::Allow;
        let mut open = Vec::new();
        if self.resource_variables().any(|key| assumptions.is_unknown(key)) {
            open.push(OPEN_RESOURCE);
        } else if !self.resources.cover(resource, context)? {
            return Ok(false);
        }

        for condition in &self.conditions {
            if condition.keys().any(|key| assumptions.is_unknown(key)) {
                open.push(condition.text());
            } else if !self.effect.applies_if(condition.holds(context)?) {
                if !(is_allow && assumptions.reopens_unmet()) {
                    return Ok(false);
                }
                open.push(condition.text());
            }
        }

        Ok(assumptions.applies(&Candidate {
            at,
            sid: self.sid.as_deref(),
            is_allow,
            open,
        }))
    }
}

impl Actions {
    fn cover(&self, action: &Action, context: &mut Context<'_>) -> Result<bool, BudgetExhausted> {
        context.charge(1)?;
        for pattern in &self.patterns {
            if pattern.matches(action, context)? {
                return Ok(!self.negated);
            }
        }
        Ok(self.negated)
    }
}

impl Resources {
    fn cover(&self, resource: &str, context: &mut Context<'_>) -> Result<bool, BudgetExhausted> {
        let (negated, patterns) = match self {
            Self::All => return Ok(true),
            Self::None => return Ok(false),
            Self::Some { negated, patterns } => (*negated, patterns),
        };
        for pattern in patterns {
            if pattern.matches(resource, context)? {
                return Ok(!negated);
            }
        }
        Ok(negated)
    }
}

fn principals(elements: &mut Elements<'_>, kind: Kind) -> Result<Option<Principals>, Malformed> {
    let principals = elements.read_or_negated(["Principal", "NotPrincipal"], Principals::parse)?;
    match (kind, &principals) {
        (Kind::Identity, Some(_)) => Err(Malformed::new(
            "an identity policy cannot have a Principal: it applies to the identity it is attached to",
        )),
        (Kind::Key | Kind::Trust, None) => Err(missing("Principal")),
        // https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_elements_notprincipal.html
        (Kind::Trust, Some(principals)) if principals.is_negated() => {
            Err(Malformed::new("a trust policy cannot have a NotPrincipal"))
        }
        _ => Ok(principals),
    }
}

fn actions(elements: &mut Elements<'_>) -> Result<Actions, Malformed> {
    let actions = elements.read_or_negated(["Action", "NotAction"], |actions, negated| {
        let patterns = actions.each(|action| ActionPattern::parse(action.text()?))?;
        Ok(Actions { negated, patterns })
    })?;
    actions.ok_or_else(|| missing("Action"))
}

fn resources(elements: &mut Elements<'_>, kind: Kind, variables: Variables) -> Result<Resources, Malformed> {
    let resources = elements.read_or_negated(["Resource", "NotResource"], |resources, negated| {
        let patterns = resources.each(|resource| resource_patterns(resource.text()?, variables))?;
        // Only `*` produces no patterns.
        let all = patterns.iter().any(Vec::is_empty);
        let patterns = patterns.into_iter().flatten().collect();
        Ok(match (all, negated) {
            (true, true) => Resources::None,
            (true, false) => Resources::All,
            (false, _) => Resources::Some { negated, patterns },
        })
    })?;
    match (kind, resources) {
        (Kind::Trust, Some(_)) => Err(Malformed::new(
            "a trust policy cannot have a Resource: it applies to its own role",
        )),
        (Kind::Trust, None) => Ok(Resources::All),
        (Kind::Key, None) => Ok(Resources::None),
        (Kind::Identity, None) => Err(missing("Resource")),
        (_, Some(resources)) => Ok(resources),
    }
}

fn missing(element: &str) -> Malformed {
    Malformed::new(format!("{element} is missing"))
}

fn effect(effect: &Json) -> Result<Effect, Malformed> {
    match effect.text()? {
        "Allow" => Ok(Effect::Allow),
        "Deny" => Ok(Effect::Deny),
        other => Err(Malformed::new(format!(
            "{} is neither Allow nor Deny",
            quoted(other)
        ))),
    }
}

/// Parses a Sid. AWS allows any text in key policies, and only ASCII letters and digits elsewhere.
fn sid(sid: &Json, kind: Kind) -> Result<String, Malformed> {
    let sid = sid.text()?;
    if kind != Kind::Key && !sid.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Err(Malformed::new(format!(
            "{} must contain only ASCII letters and digits",
            quoted(sid)
        )));
    }
    Ok(sid.to_owned())
}

/// Compiles a resource into patterns. Returns none for `*`.
fn resource_patterns(text: &str, variables: Variables) -> Result<Vec<Template>, Malformed> {
    let reject = |why| Err(Malformed::new(format!("{} {why}", quoted(text))));
    if text == "*" {
        return Ok(Vec::new());
    }
    if !text.starts_with("arn:") {
        return reject("is neither an ARN nor \"*\"");
    }
    let before_variables = text.split("${").next().unwrap_or_default();
    if variables == Variables::Replaced
        && before_variables.len() < text.len()
        && before_variables.matches(':').count() < COLONS_BEFORE_RESOURCE
    {
        return reject(
            "has a variable before the fifth colon: variables are allowed only in the resource part of an ARN",
        );
    }
    let mut patterns = vec![Template::parse(text, Comparison::Like, variables)?];
    // AWS completes a short ARN with wildcards, so arn:aws:kms covers every KMS resource
    // (https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_elements_resource.html).
    if text.matches(':').count() < COLONS_BEFORE_RESOURCE && !text.ends_with('*') {
        patterns.push(Template::parse(
            &format!("{text}:*"),
            Comparison::Like,
            variables,
        )?);
    }
    Ok(patterns)
}
