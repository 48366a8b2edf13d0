//! Parses, validates and compiles policy documents.

use std::collections::BTreeSet;
use std::fmt;

use crate::elements::Elements;
use crate::json::Json;
use crate::malformed::quoted;
use crate::statement::{Effect, Statement};
use crate::template::Variables;
use crate::{Caller, CallerKind, Malformed, PrincipalName, SessionArn, arn};

pub(crate) const VERSION_WITH_VARIABLES: &str = "2012-10-17";
const VERSION_WITHOUT: &str = "2008-10-17";

/// The type of a policy, which determines the elements that it may contain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// An inline or managed policy, permissions boundary or session policy. It requires Resource and forbids
    /// Principal.
    Identity,
    /// A key policy. It requires Principal, and the resource `*` means the key itself. As in AWS KMS, a
    /// statement without Resource is accepted but has no effect, even if it is a Deny.
    Key,
    /// A role's trust policy. It requires Principal and forbids Resource.
    Trust,
}

/// A validated and compiled policy document. Share it in an `Arc`.
pub struct Document {
    variables: Variables,
    statements: Vec<Statement>,
    principals: Vec<PrincipalName>,
    /// The principals named in Allow statements.
    allowed_principals: BTreeSet<PrincipalName>,
    keys: BTreeSet<String>,
    size: usize,
}

impl Document {
    /// Parses and validates a document.
    ///
    /// # Errors
    /// [`Malformed`] gives the location and the cause if the text is not a valid policy of this kind.
    pub fn parse(text: &str, kind: Kind) -> Result<Self, Malformed> {
        let document = Json::parse(text)?;
        let Json::Object(members) = &document else {
            return Err(Malformed::new(format!(
                "a policy must be a JSON object, not {}",
                document.type_name()
            )));
        };

        let mut elements = Elements::of(members);
        let variables = elements.read("Version", version)?.unwrap_or(Variables::Literal);
        elements.read("Id", |id| id.text().map(drop))?;
        let statements = elements.read("Statement", |statements| {
            statements.each(|statement| Statement::parse(statement, kind, variables))
        })?;
        elements.reject_unknown("a policy")?;

        let statements = statements.ok_or_else(|| Malformed::new("Statement is missing"))?;
        if kind == Kind::Identity {
            check_sids(&statements)?;
        }

        Ok(Self {
            variables,
            principals: principals(&statements),
            allowed_principals: statements
                .iter()
                .filter(|statement| statement.effect == Effect::Allow)
                .filter_map(|statement| statement.principals.as_ref())
                .flat_map(|principals| principals.names.iter().cloned())
                .collect(),
            keys: statements
                .iter()
                .flat_map(Statement::keys)
                .map(str::to_owned)
                .collect(),
            statements,
            size: text.len(),
        })
    }

    /// Parses a document that a request submits, and also rejects the malformed ARNs that AWS rejects. Stored
    /// documents may contain those, so they are read with [`Self::parse`].
    ///
    /// # Errors
    /// [`Malformed`] gives the location and the cause.
    pub fn parse_submitted(text: &str, kind: Kind) -> Result<Self, Malformed> {
        let document = Self::parse(text, kind)?;
        for (index, statement) in Json::parse(text)?.member("Statement").iter().enumerate() {
            if let Some(malformed) = arn::malformed_in(statement).next() {
                return Err(malformed.within(format_args!("Statement[{index}]")));
            }
        }
        Ok(document)
    }

    /// The policy language version. A document without a Version has `2008-10-17`.
    pub const fn version(&self) -> &'static str {
        match self.variables {
            Variables::Replaced => VERSION_WITH_VARIABLES,
            Variables::Literal => VERSION_WITHOUT,
        }
    }

    /// The principals named in any Principal or NotPrincipal, without duplicates.
    pub fn principals(&self) -> impl Iterator<Item = &PrincipalName> {
        self.principals.iter()
    }

    /// Whether the document has a Deny statement, so that removing the document can allow more.
    pub fn has_deny(&self) -> bool {
        self.statements(Effect::Deny).next().is_some()
    }

    /// The principals named in Allow statements.
    pub fn allowed_principals(&self) -> impl Iterator<Item = &PrincipalName> {
        self.allowed_principals.iter()
    }

    /// Whether any Allow names the caller (by current ARN or unique id), its role, its account or `*`.
    ///
    /// This is a quick lookup that evaluates no statement, so it ignores actions and conditions.
    pub fn may_admit(&self, caller: &Caller<'_>) -> bool {
        use PrincipalName::{Account, Anyone, Arn, Federated, Id, Service};
        let names = |name: PrincipalName| self.allowed_principals.contains(&name);
        names(Anyone)
            || names(Account(caller.account.into()))
            || names(Arn(caller.arn.into()))
            || caller
                .services
                .own
                .iter()
                .any(|name| names(Service(name.clone())))
            || match caller.kind {
                CallerKind::Root => false,
                CallerKind::User { id } => names(Id(id.into())),
                CallerKind::Session { role_arn, role_id } => {
                    let by_id = |own: SessionArn<'_>| names(Arn(own.with_role(role_id).to_string()));
                    names(Arn(role_arn.into()))
                        || names(Id(role_id.into()))
                        || SessionArn::of(caller.arn).is_some_and(by_id)
                }
                CallerKind::Federated { provider } => names(Federated(provider.into())),
                CallerKind::Service { name } => names(Service(name.into())),
            }
    }

    /// The condition keys and policy variables that the document reads: lower case, sorted and without
    /// duplicates.
    pub fn condition_keys(&self) -> impl Iterator<Item = &str> {
        self.keys.iter().map(String::as_str)
    }

    /// The Sid of the statement at this index.
    pub fn sid(&self, statement: usize) -> Option<&str> {
        self.statements.get(statement)?.sid.as_deref()
    }

    /// All statements, in order.
    pub(crate) fn all_statements(&self) -> &[Statement] {
        &self.statements
    }

    /// The statements with this effect, each with its index.
    pub(crate) fn statements(&self, effect: Effect) -> impl Iterator<Item = (usize, &Statement)> {
        let statements = self.statements.iter().enumerate();
        statements.filter(move |(_, statement)| statement.effect == effect)
    }
}

impl fmt::Debug for Document {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Document({} bytes)", self.size)
    }
}

/// Parses the Version element. Only `2012-10-17` supports policy variables.
fn version(version: &Json) -> Result<Variables, Malformed> {
    match version.text()? {
        VERSION_WITH_VARIABLES => Ok(Variables::Replaced),
        VERSION_WITHOUT => Ok(Variables::Literal),
        other => {
            let why = format!(
                "{} is neither {VERSION_WITH_VARIABLES} nor {VERSION_WITHOUT}",
                quoted(other)
            );
            Err(Malformed::new(why))
        }
    }
}

/// Rejects duplicate non-empty Sids, as IAM does.
fn check_sids(statements: &[Statement]) -> Result<(), Malformed> {
    let mut seen = BTreeSet::new();
    let sids = statements.iter().filter_map(|statement| statement.sid.as_deref());
    for sid in sids.filter(|sid| !sid.is_empty()) {
        if !seen.insert(sid) {
            return Err(Malformed::new(format!(
                "two statements have the Sid {}",
                quoted(sid)
            )));
        }
    }
    Ok(())
}

/// Collects the named principals in order of appearance, without duplicates.
fn principals(statements: &[Statement]) -> Vec<PrincipalName> {
    let mut seen = BTreeSet::new();
    let principals = statements
        .iter()
        .filter_map(|statement| statement.principals.as_ref());
    let names = principals.flat_map(|principals| &principals.names);
    names.filter(|name| seen.insert(*name)).cloned().collect()
}

/// Counts the characters that AWS's policy size limits apply to: everything except white space outside
/// strings.
pub fn counted_length(text: &str) -> usize {
    let mut count = 0;
    let mut in_string = false;
    let mut escaped = false;
    for character in text.chars() {
        if in_string || !character.is_ascii_whitespace() {
            count += 1;
        }
        if character == '"' && !escaped {
            in_string = !in_string;
        }
        escaped = in_string && character == '\\' && !escaped;
    }
    count
}
