//! The parameters of a request, with the query protocol's flat names such as `Tags.member.1.Key`.

use kms_authz::{Parameter, Parameters, iam_condition_parameter};
use kms_domain::KmsError;
use kms_domain::limits::{TAG_KEY_CHARS_MAX, TAG_VALUE_CHARS_MAX, TAGS_PER_REQUEST_MAX};
use kms_domain::rules::validation::tags_from_list;
use kms_domain::vocabulary::tags::Tags;
use kms_platform::errors::OperationError;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The most members in a list.
const MEMBERS_MAX: usize = 1_000;

/// The most characters in the description of a role or policy.
const DESCRIPTION_CHARS_MAX: usize = 1_000;

/// The parameter names of all operations. Only these are written to audit records.
const PARAMETERS: &[&str] = &[
    "AWSServiceName",
    "AccessKeyId",
    "ActionNames",
    "AllUsers",
    "AssignmentStatus",
    "AssumeRolePolicyDocument",
    "CallerArn",
    "ClientID",
    "ClientIDList",
    "ContextEntries",
    "CustomSuffix",
    "DeletionTaskId",
    "Description",
    "DurationSeconds",
    "EntityFilter",
    "ExternalId",
    "Filter",
    "GroupName",
    "KeyId",
    "KeySet",
    "Marker",
    "MaxItems",
    "MaxSessionDuration",
    "NewGroupName",
    "NewPath",
    "NewUserName",
    "OnlyAttached",
    "OpenIDConnectProviderArn",
    "Path",
    "PathPrefix",
    "PermissionsBoundary",
    "PermissionsBoundaryPolicyInputList",
    "Policy",
    "PolicyArn",
    "PolicyArns",
    "PolicyDocument",
    "PolicyInputList",
    "PolicyName",
    "PolicySourceArn",
    "PolicyType",
    "PolicyUsageFilter",
    "ResourceArns",
    "ResourceOwner",
    "ResourcePolicy",
    "RoleArn",
    "RoleName",
    "RoleSessionName",
    "Scope",
    "SerialNumber",
    "ServiceName",
    "SetAsDefault",
    "SignedRequest",
    "SourceAccount",
    "SourceArn",
    "SourceIdentity",
    "Status",
    "TagKeys",
    "Tags",
    "ThumbprintList",
    "TransitiveTagKeys",
    "Url",
    "UserName",
    "VersionId",
    "WebIdentityToken",
    "WithKey",
];

/// The parameters that are lists of strings, and those that are lists of structures.
const LISTS: &[&str] = &[
    "ActionNames",
    "ClientIDList",
    "Filter",
    "PermissionsBoundaryPolicyInputList",
    "PolicyInputList",
    "ResourceArns",
    "TagKeys",
    "ThumbprintList",
    "TransitiveTagKeys",
];
const STRUCTURES: &[&str] = &["ContextEntries", "PolicyArns", "Tags"];

/// The member names of the structures in `Tags` and `PolicyArns`.
const MEMBERS: &[&str] = &["Key", "Value", "arn"];

const REPEATED_TAG: &str = "Duplicate tag keys found. Please note that Tag keys are case insensitive.";

/// The parameters of a request, by name.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Form(BTreeMap<String, String>);

impl fmt::Debug for Form {
    /// Prints only the names, because a value may be a credential.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Form {
    /// Wraps the parameters of an HTTP form or a gRPC message.
    pub const fn new(parameters: BTreeMap<String, String>) -> Self {
        Self(parameters)
    }

    /// Rejects a parameter that no operation has. AWS SDKs check this before sending, but gRPC clients do
    /// not.
    ///
    /// # Errors
    /// Names the first unknown parameter.
    pub fn check_names(&self) -> Result<(), OperationError> {
        let unknown = self.0.keys().find(|name| !is_known(name));
        unknown.map_or(Ok(()), |name| {
            let name: String = name.chars().take(64).collect();
            Err(KmsError::Validation(format!("{name} is not an IAM parameter")).into())
        })
    }

    /// Rejects a malformed list, parts of which would otherwise be ignored. That could leave a session
    /// without its policy, or a tag in place.
    ///
    /// # Errors
    /// Names the first such list and shows the correct notation.
    pub(crate) fn check_lists(&self) -> Result<(), OperationError> {
        let texts = LISTS.iter().map(|list| (*list, self.list(list).len(), ""));
        let structures = STRUCTURES
            .iter()
            .map(|list| (*list, self.structures(list).count(), ".NAME"));
        for (list, length, within) in texts.chain(structures) {
            let is_read = |(name, value): (&String, &String)| match name.splitn(4, '.').collect::<Vec<_>>()[..]
            {
                [other, ..] if other != list => true,
                // SDKs send an empty list as its name with an empty value.
                [_] => value.is_empty(),
                [_, "member", position, ref rest @ ..] => {
                    let is_member = |name: &&str| MEMBERS.contains(name) || name.starts_with("ContextKey");
                    !position.starts_with(['0', '+'])
                        && position.parse().is_ok_and(|position: usize| position <= length)
                        && rest.is_empty() == within.is_empty()
                        && rest.iter().all(is_member)
                }
                _ => false,
            };
            if !self
                .0
                .iter()
                .filter(|(name, _)| name.starts_with(list))
                .all(is_read)
            {
                let text = format!(
                    "{list} must be a list of at most {MEMBERS_MAX} members, written as \
                     {list}.member.1{within}, {list}.member.2{within} and so on"
                );
                return Err(KmsError::Validation(text).into());
            }
        }
        Ok(())
    }

    /// Returns all parameters, sorted by name. They identify a request when it is retried.
    pub(crate) fn parameters(&self) -> &BTreeMap<String, String> {
        &self.0
    }

    /// Returns the parameters whose names some operation has.
    pub(crate) fn known_parameters(&self) -> impl Iterator<Item = (&str, &str)> {
        let known = self.0.iter().filter(|(name, _)| is_known(name));
        known.map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Returns the condition keys that `operation` derives from its parameters.
    pub fn parameters_of(&self, operation: &str) -> Parameters {
        let mut parameters = Parameters::default();
        if let Some((key, name)) = iam_condition_parameter(operation) {
            let many: Vec<String> = self.list(name).into_iter().map(str::to_owned).collect();
            // Read the parameter exactly as the operation does. A request could carry both a scalar and a
            // list of this name, with different values.
            if LISTS.contains(&name) {
                if !many.is_empty() {
                    parameters.add(key, Parameter::Many(many));
                }
            } else if let Some(value) = self.get(name) {
                parameters.add(key, Parameter::One(value.to_owned().into()));
            }
        }
        parameters
    }

    /// Returns an optional parameter.
    pub fn get(&self, name: &str) -> Option<&str> {
        debug_assert!(is_known(name), "{name} is missing in the list of parameters");
        self.0.get(name).map(String::as_str)
    }

    /// Returns a required parameter. An empty value counts as missing.
    pub fn required(&self, name: &str) -> Result<&str, OperationError> {
        let value = self.get(name).filter(|value| !value.is_empty());
        value.ok_or_else(|| {
            let mut letters = name.chars();
            let first = letters.next().map(|first| first.to_ascii_lowercase());
            let member: String = first.into_iter().chain(letters).collect();
            KmsError::Validation(format!(
                "1 validation error detected: Value null at '{member}' failed to satisfy constraint: Member must not be null"
            ))
            .into()
        })
    }

    /// Returns a number within the inclusive `bounds`, or `default` if the parameter is absent.
    pub fn number(&self, name: &str, bounds: (u32, u32), default: u32) -> Result<u32, OperationError> {
        let Some(text) = self.get(name) else {
            return Ok(default);
        };
        let (min, max) = bounds;
        let number = text.parse().ok().filter(|number| (min..=max).contains(number));
        number.ok_or_else(|| {
            KmsError::Validation(format!("{name} must be a number from {min} to {max}")).into()
        })
    }

    /// Returns an optional parameter that must have one of the `known` values.
    pub fn one_of(&self, name: &str, known: &[&'static str]) -> Result<Option<&'static str>, OperationError> {
        let Some(text) = self.get(name) else {
            return Ok(None);
        };
        let found = known.iter().find(|known| **known == text).copied();
        found
            .map(Some)
            .ok_or_else(|| KmsError::Validation(format!("{name} must be one of {}", known.join(", "))).into())
    }

    /// Returns a boolean, which is false if the parameter is absent.
    pub(crate) fn flag(&self, name: &str) -> Result<bool, OperationError> {
        let given = self
            .get(name)
            .map_or(Ok(false), |text| text.to_lowercase().parse());
        given.map_err(|_| KmsError::Validation(format!("{name} must be true or false")).into())
    }

    /// Returns the members of a list of strings.
    pub fn list(&self, name: &str) -> Vec<&str> {
        let members = (1..=MEMBERS_MAX).map_while(|position| self.get(&format!("{name}.member.{position}")));
        members.collect()
    }

    /// Returns the members of a list of structures.
    pub(crate) fn structures<'f>(&'f self, name: &str) -> impl Iterator<Item = Member<'f>> + use<'f> {
        let start = format!("{name}.member.");
        let form = self;
        let members = (1..=MEMBERS_MAX).map(move |position| Member {
            form,
            start: format!("{start}{position}."),
        });
        members.take_while(|member| {
            let first = form.0.range(member.start.clone()..).next();
            first.is_some_and(|(name, _)| name.starts_with(&member.start))
        })
    }

    /// The `Description` of a role or policy.
    pub fn description(&self) -> Result<Option<&str>, OperationError> {
        let text = self.get("Description");
        check_max_length(
            "description",
            text.map_or(0, |text| text.chars().count()),
            DESCRIPTION_CHARS_MAX,
        )?;
        Ok(text)
    }

    /// The `PathPrefix` of a listing.
    pub fn path_prefix(&self) -> Result<&str, OperationError> {
        match self.get("PathPrefix").unwrap_or("/") {
            prefix if prefix.starts_with('/') => Ok(prefix),
            _ => Err(violation("pathPrefix", "begin with /")),
        }
    }

    /// Returns the request's tags. Keys that differ only in case are rejected as duplicates.
    pub(crate) fn tags(&self) -> Result<Tags, OperationError> {
        let tags = self.case_sensitive_tags()?;
        let keys: BTreeSet<String> = tags.keys().map(|key| key.to_lowercase()).collect();
        if keys.len() == tags.len() {
            Ok(tags)
        } else {
            Err(invalid_input(REPEATED_TAG))
        }
    }

    /// Returns the request's tags for a policy or provider, whose keys may differ only in case.
    pub(crate) fn case_sensitive_tags(&self) -> Result<Tags, OperationError> {
        let mut tags = Vec::new();
        for (position, tag) in (1..).zip(self.structures("Tags")) {
            let [key, value] = ["Key", "Value"].map(|name| tag.get(name).unwrap_or_default());
            check_tag_key(&format!("tags.{position}.member.key"), key)?;
            check_tag_text(
                &format!("tags.{position}.member.value"),
                value,
                TAG_VALUE_CHARS_MAX,
            )?;
            tags.push((key.to_owned(), value.to_owned()));
        }
        check_max_length("tags", tags.len(), TAGS_PER_REQUEST_MAX)?;
        if tags.iter().map(|(key, _)| key).collect::<BTreeSet<_>>().len() < tags.len() {
            return Err(invalid_input(REPEATED_TAG));
        }
        Ok(tags_from_list(&tags)?)
    }

    /// The keys of the tags that a request removes.
    pub fn tag_keys(&self) -> Result<Vec<&str>, OperationError> {
        let keys = self.list("TagKeys");
        check_max_length("tagKeys", keys.len(), TAGS_PER_REQUEST_MAX)?;
        keys.iter().try_for_each(|key| check_tag_key("tagKeys", key))?;
        Ok(keys)
    }
}

/// IAM's InvalidInput.
pub(crate) fn invalid_input(text: impl Into<String>) -> OperationError {
    KmsError::Tag(text.into()).into()
}

/// The ValidationError for a member that violates a constraint of the service model. Unlike the errors of KMS
/// and STS, it does not quote the value.
pub(crate) fn violation(member: &str, constraint: &str) -> OperationError {
    KmsError::Validation(format!(
        "1 validation error detected: Value at '{member}' failed to satisfy constraint: Member must {constraint}"
    ))
    .into()
}

fn check_max_length(member: &str, length: usize, max: usize) -> Result<(), OperationError> {
    if length > max {
        Err(violation(
            member,
            &format!("have length less than or equal to {max}"),
        ))
    } else {
        Ok(())
    }
}

fn check_tag_key(member: &str, key: &str) -> Result<(), OperationError> {
    if key.is_empty() {
        Err(violation(member, "have length greater than or equal to 1"))
    } else {
        check_tag_text(member, key, TAG_KEY_CHARS_MAX)
    }
}

/// Checks the length and the ASCII characters of a tag's key or value. The state machine checks the others.
fn check_tag_text(member: &str, text: &str, chars_max: usize) -> Result<(), OperationError> {
    check_max_length(member, text.chars().count(), chars_max)?;
    let is_allowed = |c: char| !c.is_ascii() || c.is_ascii_alphanumeric() || " _.:/=+-@".contains(c);
    if text.chars().all(is_allowed) {
        Ok(())
    } else {
        Err(violation(
            member,
            r"satisfy regular expression pattern: [\p{L}\p{Z}\p{N}_.:/=+\-@]+",
        ))
    }
}

/// Whether a parameter is a list of strings or of structures.
pub(crate) fn is_list(name: &str) -> bool {
    LISTS.contains(&name) || STRUCTURES.contains(&name)
}

fn is_known(name: &str) -> bool {
    let first = name.split('.').next().unwrap_or_default();
    PARAMETERS.contains(&first)
}

/// A member of a list of structures.
pub(crate) struct Member<'f> {
    form: &'f Form,
    start: String,
}

impl<'f> Member<'f> {
    pub(crate) fn get(&self, name: &str) -> Option<&'f str> {
        self.form.get(&format!("{}{name}", self.start))
    }

    pub(crate) fn list(&self, name: &str) -> Vec<&'f str> {
        self.form.list(&format!("{}{name}", self.start))
    }
}

#[cfg(test)]
mod tests {
    use super::Form;

    fn form(pairs: &[(&str, &str)]) -> Form {
        let owned = pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        Form::new(owned.collect())
    }

    #[test]
    fn conditions_read_the_same_parameter_as_the_operation() {
        let read = |pairs: &[(&str, &str)], operation| form(pairs).parameters_of(operation);
        let removed = ("TagKeys.member.1", "team");
        assert_eq!(
            read(&[("TagKeys", "harmless"), removed], "UntagUser"),
            read(&[removed], "UntagUser")
        );
        assert_eq!(
            read(&[("PermissionsBoundary.member.1", "arn")], "CreateUser"),
            Default::default()
        );
    }

    #[test]
    fn lists_are_read_in_order_up_to_the_first_gap() {
        let form = form(&[
            ("ActionNames.member.1", "a"),
            ("ActionNames.member.2", "b"),
            ("ActionNames.member.4", "d"),
            ("Tags.member.1.Key", "k"),
            ("Tags.member.1.Value", "v"),
            ("Tags.member.2.Key", "l"),
            ("Tags.member.10.Key", "far"),
        ]);
        assert_eq!(form.list("ActionNames"), ["a", "b"]);
        let tags = form.tags().unwrap();
        assert_eq!(
            tags.into_iter().collect::<Vec<_>>(),
            [("k".into(), "v".into()), ("l".into(), String::new())]
        );
        assert!(form.list("Tags").is_empty());
    }

    #[test]
    fn tag_keys_that_differ_only_in_case_are_duplicates() {
        let form = form(&[("Tags.member.1.Key", "Team"), ("Tags.member.2.Key", "team")]);
        let text = form.tags().unwrap_err().to_string();
        assert!(text.starts_with("Duplicate tag keys found."), "{text}");
    }

    #[test]
    fn malformed_lists_and_booleans_are_rejected() {
        for read in [
            ("TagKeys", ""),
            ("TagKeys.member.1", "a"),
            ("PolicyArns.member.1.arn", "a"),
        ] {
            assert_eq!(form(&[read]).check_lists(), Ok(()));
        }
        for name in [
            "TagKeys",
            "TagKeys.1",
            "TagKeys.member.2",
            "PolicyArns.member.1",
            "PolicyArns.member.0.arn",
            "Tags.member.1.value",
        ] {
            assert!(form(&[(name, "a")]).check_lists().is_err(), "{name}");
        }
        let flag = |text| form(&[("SetAsDefault", text)]).flag("SetAsDefault").ok();
        assert_eq!(
            ["True", "false", "yes"].map(flag),
            [Some(true), Some(false), None]
        );
    }

    #[test]
    fn a_misspelt_parameter_is_named() {
        assert_eq!(form(&[("Tags.member.1.Key", "k")]).check_names(), Ok(()));
        let refused = form(&[("PermissionBoundary", "x")]).check_names();
        assert_eq!(
            refused.unwrap_err().to_string(),
            "PermissionBoundary is not an IAM parameter"
        );
    }

    #[test]
    fn missing_or_out_of_range_parameter_is_named() {
        let form = form(&[("MaxItems", "0"), ("UserName", "")]);
        let text = form.required("UserName").unwrap_err().to_string();
        assert!(text.contains("Value null at 'userName'"), "{text}");
        let text = form.number("MaxItems", (1, 10), 5).unwrap_err().to_string();
        assert_eq!(text, "MaxItems must be a number from 1 to 10");
        assert_eq!(form.number("DurationSeconds", (1, 10), 5), Ok(5));
    }
}
