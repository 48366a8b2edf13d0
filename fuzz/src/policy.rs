//! Fuzzes the parsing and evaluation of policy documents.

use std::borrow::Cow;

use crate::Seed;
use crate::inputs::text;
use kms_policy::{
    Caller, CallerKind, Document, Fact, Facts, Kind, Layer, Policies, Reason, Request, ResourcePolicy, decide,
};

const KINDS: [Kind; 3] = [Kind::Identity, Kind::Key, Kind::Trust];

/// Parses the input as a document, and as a fragment next to a statement that denies everything. Checks that
/// no document exhausts the step budget, and that no fragment disables the Deny.
pub fn policy(bytes: &[u8]) -> bool {
    let Some(text) = text(bytes) else {
        return false;
    };
    let mut accepted = false;
    for kind in KINDS {
        if let Ok(document) = Document::parse(text, kind) {
            for reason in reasons(&document, kind) {
                assert!(!matches!(reason, Reason::TooCostly(_)), "{reason:?}");
            }
            accepted = true;
        }
        let deny = deny_everything(kind);
        for around in [
            format!(r#"{{"Statement":[{deny},{text}]}}"#),
            format!(r#"{{"Statement":[{text},{deny}]}}"#),
            format!(r#"{{{text},"Statement":{deny}}}"#),
            format!(r#"{{"Statement":{deny},{text}}}"#),
        ] {
            if let Ok(document) = Document::parse(&around, kind) {
                for reason in reasons(&document, kind) {
                    assert!(matches!(reason, Reason::Denied(_)), "{reason:?}: {around}");
                }
                accepted = true;
            }
        }
    }
    accepted
}

const fn deny_everything(kind: Kind) -> &'static str {
    match kind {
        Kind::Identity => r#"{"Effect":"Deny","Action":"*","Resource":"*"}"#,
        Kind::Key => r#"{"Effect":"Deny","Principal":"*","Action":"*","Resource":"*"}"#,
        Kind::Trust => r#"{"Effect":"Deny","Principal":"*","Action":"*"}"#,
    }
}

/// Evaluates a few requests each from a user, a role session and a web identity, and returns the reasons.
fn reasons(document: &Document, kind: Kind) -> Vec<Reason> {
    let account = "111122223333";
    let session = CallerKind::Session {
        role_arn: "arn:aws:iam::111122223333:role/clerks",
        role_id: "AROACLERKS",
    };
    let provider = "issuer.example";
    let callers = [
        (
            "arn:aws:iam::111122223333:user/alice",
            CallerKind::User { id: "AIDAALICE" },
        ),
        ("arn:aws:sts::111122223333:assumed-role/clerks/monday", session),
        ("", CallerKind::Federated { provider }),
    ];
    let requests = [
        ("kms:Encrypt", "arn:aws:kms:eu-central-1:111122223333:key/1"),
        (
            "sts:AssumeRoleWithWebIdentity",
            "arn:aws:iam::111122223333:role/clerks",
        ),
        ("kms:ListKeys", "*"),
    ];
    let mut reasons = Vec::new();
    for (arn, caller_kind) in callers {
        for (action, resource) in requests {
            let caller = Caller {
                services: kms_policy::Services::default(),
                account,
                arn,
                kind: caller_kind,
            };
            let request = Request {
                caller,
                action,
                resource,
                owner: account,
                facts: &SampleFacts,
            };
            let own = ResourcePolicy {
                document,
                ids: &|_| None,
            };
            let is_identity = kind == Kind::Identity;
            let policies = Policies {
                resource: (!is_identity).then_some(own),
                identity: if is_identity { &[document] } else { &[] },
                boundary: None,
                session: &[],
                grant: None,
            };
            let decision = decide(&request, &policies);
            let allows = matches!(
                decision.reason,
                Reason::Allowed(_) | Reason::AllowedByGrant | Reason::AllowedAsRoot
            );
            assert_eq!(decision.allowed, allows);
            assert!(!matches!(
                decision.reason,
                Reason::NotAllowed(Layer::Boundary | Layer::Session)
            ));
            reasons.push(decision.reason);
        }
    }
    reasons
}

/// Condition keys whose values depend on the key's name: absent, a single value of some type, or a list.
struct SampleFacts;

impl Facts for SampleFacts {
    fn fact(&self, key: &str) -> Fact<'_> {
        const VALUES: [&str; 6] = [
            "alice",
            "7",
            "true",
            "203.0.113.77",
            "2026-12-24T18:00:00Z",
            "arn:aws:iam::111122223333:user/a*",
        ];
        let sum = key.bytes().map(usize::from).sum::<usize>();
        match VALUES.get(sum % 8) {
            Some(value) => Fact::One(Cow::Borrowed(value)),
            None if sum % 8 == 6 => Fact::Many(VALUES.map(Cow::Borrowed).into()),
            None => Fact::Absent,
        }
    }
}

/// One document per kind, and fragments that are valid next to the Deny.
pub fn seeds() -> Vec<Seed> {
    let texts = [
        (
            "identity",
            r#"{"Version":"2012-10-17","Id":"x","Statement":[{"Sid":"a","Effect":"Allow","Action":["kms:En*","iam:?etUser"],"Resource":["arn:aws:kms:*:111122223333:key/*","arn:aws:iam::111122223333:user/${aws:username, 'bob'}"],"Condition":{"StringNotLikeIfExists":{"aws:PrincipalTag/team":["r*d","${*}${aws:userid}"]},"Bool":{"aws:SecureTransport":true},"IpAddress":{"aws:SourceIp":["203.0.113.0/24","2001:db8::/32"]}}},{"Effect":"Deny","NotAction":"kms:*","NotResource":"*"}]}"#,
        ),
        (
            "key",
            r#"{"Statement":[{"Effect":"Allow","Principal":{"AWS":["111122223333","arn:aws:iam::111122223333:user/alice","AIDAGONE"],"Service":"s3.amazonaws.com"},"Action":"kms:*","Resource":"*","Condition":{"ForAnyValue:StringEquals":{"kms:EncryptionContextKeys":"a"},"NumericLessThan":{"kms:x":7.5},"ArnLike":{"aws:SourceArn":"arn:aws:s3:::a*"}}},{"Effect":"Deny","NotPrincipal":{"AWS":["arn:aws:iam::111122223333:root"]},"Action":"kms:Decrypt","Resource":"*","Condition":{"DateGreaterThan":{"aws:CurrentTime":"2026-12-24T00:00:00+01:00"},"Null":{"aws:x":"false"},"BinaryEquals":{"aws:y":"AAE="}}}]}"#,
        ),
        (
            "trust",
            r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"Federated":"issuer.example"},"Action":"sts:AssumeRoleWithWebIdentity","Condition":{"StringEqualsIgnoreCase":{"issuer.example:sub":"CI"}}}}"#,
        ),
        ("statement", r#"{"Effect":"Allow","Action":"*","Resource":"*"}"#),
        ("members", r#""Version":"2012-10-17","Id":"x""#),
    ];
    texts.map(|(name, text)| Seed::new(name, text)).into()
}
