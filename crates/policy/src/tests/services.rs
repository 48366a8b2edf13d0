//! Statements for service principals, when a user is a service or a service acts on a user's behalf.

use super::{NO_FACTS, OTHER, user};
use crate::{Caller, Document, Kind, Policies, Request, ResourcePolicy, Services, decide};

const ALLOW_S3: &str = r#""Effect":"Allow","Principal":{"Service":"s3.amazonaws.com"}"#;
const ALLOW_ALL: &str = r#""Effect":"Allow","Principal":"*""#;

/// Whether a user without policies may encrypt with a key of `owner` that has these statements.
fn is_allowed(services: Services<'_>, owner: &str, statements: &[&str]) -> bool {
    let complete = |start: &&str| format!(r#"{{{start},"Action":"kms:*","Resource":"*"}}"#);
    let statements = statements.iter().map(complete).collect::<Vec<_>>().join(",");
    let document = Document::parse(&format!(r#"{{"Statement":[{statements}]}}"#), Kind::Key).unwrap();
    let request = Request {
        caller: Caller { services, ..user() },
        action: "kms:Encrypt",
        resource: "arn:aws:kms:us-east-1:111122223333:key/1",
        owner,
        facts: &NO_FACTS,
    };
    let policies = Policies {
        resource: Some(ResourcePolicy {
            document: &document,
            ids: &|_| None,
        }),
        identity: &[],
        boundary: None,
        session: &[],
        grant: None,
    };
    decide(&request, &policies).allowed
}

#[test]
fn service_statements_apply_to_the_service() {
    let s3 = ["s3.amazonaws.com".to_owned()];
    let (own, via) = (Services { own: &s3, via: &[] }, Services { own: &[], via: &s3 });
    let (account, none) = (user().account, Services::default());
    assert!(is_allowed(own, OTHER, &[ALLOW_ALL, ALLOW_S3]));
    assert!(!is_allowed(own, OTHER, &[ALLOW_ALL]));
    assert!(!is_allowed(via, account, &[ALLOW_S3]) && !is_allowed(none, account, &[ALLOW_S3]));

    let deny = ALLOW_S3.replace("Allow", "Deny");
    let allowed = [own, via, none].map(|services| is_allowed(services, account, &[ALLOW_ALL, &deny]));
    assert_eq!(allowed, [false, false, true]);
    let deny_others = deny.replace("Principal", "NotPrincipal");
    let allowed = [own, via, none].map(|services| is_allowed(services, account, &[ALLOW_ALL, &deny_others]));
    assert_eq!(allowed, [true, false, false]);
}
