//! A policy document, checked and compiled.

use std::collections::BTreeSet;
use std::fmt;

use crate::elements::Elements;
use crate::json::Json;
use crate::malformed::quoted;
use crate::statement::{Effect, Statement};
use crate::template::Variables;
use crate::{Caller, CallerKind, Malformed, PrincipalName, SessionArn, arn};

const VERSION_WITH_VARIABLES: &str = "2012-10-17";
const VERSION_WITHOUT: &str = "2008-10-17";

/// What a document is attached to, which decides what may stand in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Users', groups', roles' and managed policies, boundaries, session policies: no Principal, needs Resource.
    Identity,
    /// A key's policy: needs Principal; a `*` resource is that key; a statement without Resource is accepted and has no effect,
    /// a Deny neither: so does AWS KMS.
    Key,
    /// A role's trust policy: needs Principal, takes no Resource.
    Trust,
}

/// A policy document, checked and compiled. Cheap to share in an `Arc`.
pub struct Document {
    variables: Variables,
    statements: Vec<Statement>,
    principals: Vec<PrincipalName>,
    /// Those whom an Allow names.
    allowed_principals: BTreeSet<PrincipalName>,
    keys: BTreeSet<String>,
    size: usize,
}

impl Document {
    /// Reads a document.
    ///
    /// # Errors
    /// [`Malformed`] says where and why the text is no policy of this kind.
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
    /// [`Malformed`] names the place and the cause.
    pub fn parse_submitted(text: &str, kind: Kind) -> Result<Self, Malformed> {
        let document = Self::parse(text, kind)?;
        for (index, statement) in Json::parse(text)?.member("Statement").iter().enumerate() {
            if let Some(malformed) = arn::malformed_in(statement).next() {
                return Err(malformed.within(format_args!("Statement[{index}]")));
            }
        }
        Ok(document)
    }

    /// The version of the policy language that it is written in; the older one if it names none.
    pub const fn version(&self) -> &'static str {
        match self.variables {
            Variables::Replaced => VERSION_WITH_VARIABLES,
            Variables::Literal => VERSION_WITHOUT,
        }
    }

    /// Every principal that a Principal or NotPrincipal names, each once.
    pub fn principals(&self) -> impl Iterator<Item = &PrincipalName> {
        self.principals.iter()
    }

    /// Whether an Allow names a caller as it is called now, its role, its account or everybody, for whatever action and under whatever
    /// conditions. It reads no statement.
    pub fn may_let_in(&self, caller: &Caller<'_>) -> bool {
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

    /// Every condition key and policy variable that it reads, in lower case, each once, sorted.
    pub fn condition_keys(&self) -> impl Iterator<Item = &str> {
        self.keys.iter().map(String::as_str)
    }

    /// The Sid of a statement, by its place.
    pub fn sid(&self, statement: usize) -> Option<&str> {
        self.statements.get(statement)?.sid.as_deref()
    }

    /// All statements, in order.
    pub(crate) fn all_statements(&self) -> &[Statement] {
        &self.statements
    }

    /// Its statements with this effect, each with its place.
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

/// Variables came with the newer of the two; a document that names none is of the older.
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

/// IAM wants the Sids of a document to differ, as far as they say anything.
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

/// Each once, in the order in which they are named.
fn principals(statements: &[Statement]) -> Vec<PrincipalName> {
    let mut seen = BTreeSet::new();
    let principals = statements
        .iter()
        .filter_map(|statement| statement.principals.as_ref());
    let names = principals.flat_map(|principals| &principals.names);
    names.filter(|name| seen.insert(*name)).cloned().collect()
}

/// The characters of a document that count against AWS's limits: all but white space outside of strings.
pub fn counted_length(text: &str) -> usize {
    let (mut count, mut in_string, mut escaped) = (0, false, false);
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
