//! Tells which resources an identity policy could allow, without a request.

use crate::action::Action;
use crate::budget::Context;
use crate::statement::Effect;
use crate::{Document, Fact, Facts};

pub(crate) struct NoFacts;

impl Facts for NoFacts {
    fn fact(&self, _: &str) -> Fact<'_> {
        Fact::Absent
    }
}

impl Document {
    /// Returns the names of the resources on which this policy could allow one of `actions`. A resource's name is the
    /// part of its ARN after the last slash. Returns `None` if a wildcard, a variable or NotResource leaves them open.
    ///
    /// Denials and conditions are ignored, so the policy may allow less, but never more.
    pub fn allowed_resource_names(&self, actions: &[String]) -> Option<Vec<&str>> {
        let mut context = Context::new(&NoFacts);
        let mut names = Vec::new();
        for (_, statement) in self.statements(Effect::Allow) {
            let mut actions = actions.iter().map(|action| Action::new(action));
            if actions.any(|action| statement.covers_action(&action, &mut context) != Ok(false)) {
                names.extend(statement.resource_names()?);
            }
        }
        Some(names)
    }
}

#[cfg(test)]
mod tests {
    use crate::{Document, Kind};

    fn names(members: &str) -> Option<Vec<String>> {
        let text = format!(r#"{{"Version": "2012-10-17", "Statement": {{{members}}}}}"#);
        let document = Document::parse(&text, Kind::Identity).unwrap();
        let names = document.allowed_resource_names(&["kms:Sign".to_owned(), "kms:Decrypt".to_owned()])?;
        Some(names.into_iter().map(str::to_owned).collect())
    }

    #[test]
    fn name_is_known_only_if_the_pattern_ends_with_all_of_it() {
        for (resource, expected) in [
            ("arn:aws:kms:us-east-1:111122223333:key/a", Some("a")),
            ("arn:aws:kms:*:111122223333:key/a", Some("a")),
            ("arn:aws:kms:*:111122223333:*/a", Some("a")),
            ("arn:aws:kms:*:111122223333:key/a*", None),
            ("arn:aws:kms:*:111122223333:key/*a", None),
            ("arn:aws:kms:*:111122223333:key?a", None),
            ("arn:aws:kms:*:111122223333:key/${aws:username}", None),
            ("arn:aws:kms", None),
            ("*", None),
        ] {
            let found = names(&format!(
                r#""Effect": "Allow", "Action": "kms:De*", "Resource": "{resource}""#
            ));
            assert_eq!(found, expected.map(|name| vec![name.to_owned()]), "{resource}");
        }
    }

    #[test]
    fn only_statements_that_could_allow_an_action_count() {
        for (members, expected) in [
            (
                r#""Effect": "Deny", "Action": "*", "Resource": "*""#,
                Some(vec![]),
            ),
            (
                r#""Effect": "Allow", "Action": "kms:List*", "Resource": "*""#,
                Some(vec![]),
            ),
            (
                r#""Effect": "Allow", "NotAction": "kms:*", "Resource": "*""#,
                Some(vec![]),
            ),
            (
                r#""Effect": "Allow", "Action": "*", "NotResource": "*""#,
                Some(vec![]),
            ),
            (
                r#""Effect": "Allow", "NotAction": "kms:Sign", "Resource": "*""#,
                None,
            ),
            (
                r#""Effect": "Allow", "Action": "*", "NotResource": "arn:aws:kms:*:*:key/a""#,
                None,
            ),
        ] {
            assert_eq!(names(members), expected, "{members}");
        }
    }
}
