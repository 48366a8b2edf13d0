//! Parses the principals that a policy names
//! (<https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_elements_principal.html>).

use crate::Malformed;
use crate::json::Json;
use crate::malformed::quoted;

/// A principal named in a policy.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PrincipalName {
    /// Every principal: `*` or `{"AWS": "*"}`.
    Anyone,
    /// A 12-digit account id, written in the policy alone or as `arn:aws:iam::111122223333:root`.
    Account(String),
    /// The ARN of a user, a role or a role session (`arn:aws:sts::111122223333:assumed-role/ROLE/SESSION`).
    Arn(String),
    /// The unique id of a user (`AIDA…`) or role (`AROA…`). Stored policies use this form, and it remains
    /// visible after the principal is deleted.
    Id(String),
    /// A service principal, such as `s3.amazonaws.com`.
    Service(String),
    /// A web identity provider's ARN or host name.
    Federated(String),
}

impl PrincipalName {
    /// Parses the value of a Principal or NotPrincipal element.
    pub(crate) fn parse_all(principal: &Json) -> Result<Vec<Self>, Malformed> {
        let kinds = match principal {
            Json::Text(text) if text == "*" => return Ok(vec![Self::Anyone]),
            Json::Object(kinds) if !kinds.is_empty() => kinds,
            _ => {
                return Err(Malformed::new(
                    "expected \"*\" or an object with AWS, Service or Federated",
                ));
            }
        };

        let mut names = Vec::new();
        // Terraform modules write an empty list for each kind that they do not use.
        let used = kinds
            .iter()
            .filter(|(_, values)| **values != Json::List(Vec::new()));
        for (kind, values) in used {
            let read = match kind.as_str() {
                "AWS" => Self::aws,
                "Service" => Self::service,
                "Federated" => Self::federated,
                _ => {
                    return Err(Malformed::new(format!(
                        "{} is not a supported principal type: use AWS, Service or Federated",
                        quoted(kind)
                    )));
                }
            };

            let of_kind = values.each(|value| {
                let name = value.text()?;
                read(name).ok_or_else(|| {
                    let why = "is not a valid principal (a wildcard cannot be part of a name or ARN)";
                    Malformed::new(format!("{} {why}", quoted(name)))
                })
            });
            names.extend(of_kind.map_err(|malformed| malformed.within(kind))?);
        }

        if names.is_empty() {
            return Err(Malformed::new("every list of principals is empty"));
        }
        Ok(names)
    }

    fn aws(name: &str) -> Option<Self> {
        if name == "*" {
            return Some(Self::Anyone);
        }
        if is_account(name) {
            return Some(Self::Account(name.to_owned()));
        }
        let is_id = ["AIDA", "AROA"].iter().any(|start| name.starts_with(start));
        if is_id
            && name
                .bytes()
                .all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit())
        {
            return Some(Self::Id(name.to_owned()));
        }
        let (service, rest) = name.strip_prefix("arn:aws:")?.split_once("::")?;
        let (account, named) = rest.split_once(':')?;
        if !is_account(account) {
            return None;
        }
        let (kind, path) = named.split_once('/').unwrap_or((named, ""));
        let is_path = path.split('/').all(is_name);
        match (service, kind) {
            ("iam", "root") if named == "root" => Some(Self::Account(account.to_owned())),
            ("iam", "user" | "role") if is_path => Some(Self::Arn(name.to_owned())),
            ("sts", "assumed-role") if is_path && path.matches('/').count() == 1 => {
                Some(Self::Arn(name.to_owned()))
            }
            _ => None,
        }
    }

    fn service(name: &str) -> Option<Self> {
        let is_host = name.contains('.')
            && name
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte));
        is_host.then(|| Self::Service(name.to_owned()))
    }

    fn federated(name: &str) -> Option<Self> {
        let is_provider = !name.is_empty()
            && name
                .bytes()
                .all(|byte| byte.is_ascii_graphic() && !b"*?$".contains(&byte));
        is_provider.then(|| Self::Federated(name.to_owned()))
    }
}

fn is_account(text: &str) -> bool {
    text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether `text` is a valid IAM name or path segment.
fn is_name(text: &str) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"+=,.@_-".contains(&byte);
    !text.is_empty() && text.bytes().all(is_letter)
}

#[cfg(test)]
mod tests {
    use super::PrincipalName;
    use crate::json::Json;

    fn names(principal: &str) -> Result<Vec<PrincipalName>, String> {
        PrincipalName::parse_all(&Json::parse(principal).unwrap()).map_err(|malformed| malformed.to_string())
    }

    #[test]
    fn both_forms_of_account_and_wildcard_are_equivalent() {
        let account = PrincipalName::Account("111122223333".into());
        let both = names(r#"{"AWS":["111122223333","arn:aws:iam::111122223333:root"]}"#);
        assert_eq!(both, Ok(vec![account.clone(), account]));
        assert_eq!(names(r#""*""#), names(r#"{"AWS":"*"}"#));
    }

    #[test]
    fn invalid_principals_are_rejected() {
        for name in [
            "",
            "alice",
            "11112222333",
            "arn:aws:iam::111122223333:user/*",
            "arn:aws:iam::111122223333:user/a?ice",
            "arn:aws:iam::*:root",
            "arn:aws:iam::111122223333:*",
            "arn:aws:iam::111122223333:group/staff",
            "arn:aws:iam::111122223333:user/",
            "arn:aws:iam::111122223333:root/",
            "arn:aws:iam::111122223333:user/${aws:username}",
            "arn:aws:iam::111122223333:user/аlice",
            "arn:aws:sts::111122223333:assumed-role/clerks",
            "arn:aws:sts::111122223333:assumed-role/clerks/*",
            "aws:iam::111122223333:root",
        ] {
            assert!(names(&format!(r#"{{"AWS":"{name}"}}"#)).is_err(), "{name}");
        }
        for principal in [
            r#""111122223333""#,
            r#"["*"]"#,
            r#"{}"#,
            r#"{"AWS":[]}"#,
            r#"{"AWS":[],"Service":[]}"#,
            r#"{"AWS":111122223333}"#,
            r#"{"Service":"*"}"#,
            r#"{"Service":"*.amazonaws.com"}"#,
            r#"{"Service":"s3"}"#,
            r#"{"Federated":"*"}"#,
            r#"{"CanonicalUser":"79a59df900b949e55d96a1e698fbacedfd6e09d98eacf8f8d5218e7cd47ef2be"}"#,
        ] {
            assert!(names(principal).is_err(), "{principal}");
        }
        let why = names("{}").unwrap_err();
        assert!(why.ends_with("an object with AWS, Service or Federated"), "{why}");
        let why = names(r#"{"AWS":["*","alice"]}"#).unwrap_err();
        assert!(why.starts_with("AWS[1]: \"alice\""), "{why}");
    }
}
