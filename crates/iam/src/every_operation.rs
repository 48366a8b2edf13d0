//! Checks the authorization of every IAM and STS operation, by its own action name, under every kind of
//! policy.

use crate::sessions::SIGNED;
use crate::{IamOperation, WITH_WEB_IDENTITY};
use kms_authz::{
    Action, Caller, Context, Parameters, Request, Resource, Session, Verdict, WebIdentity, evaluate,
};
use kms_domain::State;
use kms_domain::model::iam::{IamResource, PolicyVersion};
use kms_domain::model::identity::{AccessKey, AccessKeyStatus};
use kms_domain::model::key::WrappedMaterial;
use kms_domain::model::policy_text::PolicyText;
use kms_domain::model::rows::Row;
use kms_domain::vocabulary::{AccessKeyId, AccountId, IamId, IamKind, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const OWNER: &str = "111122223333";
const OTHER: &str = "444455556666";
const PROVIDER: &str = "arn:aws:iam::111122223333:oidc-provider/x";

fn home() -> RegionName {
    "us-east-1".parse().unwrap()
}

fn id(kind: IamKind) -> IamId {
    IamId::from_random(kind, [1; 17])
}

fn key_id() -> AccessKeyId {
    AccessKeyId::from_random([1; 10])
}

fn statement(effect: &str, action: &str) -> PolicyText {
    let statement = format!(r#"{{"Effect": "{effect}", "Action": "{action}", "Resource": "*"}}"#);
    format!(r#"{{"Version": "2012-10-17", "Statement": {statement}}}"#).into()
}

/// The kind of credentials that the caller uses.
#[derive(Clone, Copy)]
enum CallerKind {
    User,
    Role,
    Token,
}

/// The policies that must allow an operation.
#[derive(Clone, Copy, PartialEq)]
enum Needs {
    /// The caller's policies.
    Policies,
    /// The role's trust policy, which may delegate to the caller's policies.
    Trust,
    /// The role's trust policy alone, for a web identity.
    TrustInToken,
    /// None. No policy can allow or deny the operation.
    Nothing,
}

/// Returns every action, with its name in policies and the policies that must allow it.
fn actions() -> Vec<(Action, String, Needs)> {
    let iam = IamOperation::ALL.iter().map(|name| {
        (
            Action::from(IamOperation::named(name).unwrap()),
            format!("iam:{name}"),
            Needs::Policies,
        )
    });
    let others = [WITH_WEB_IDENTITY.0, "TagSession"];
    let sts = SIGNED.into_iter().chain(others).map(Action::Sts);
    let sts = sts.chain([Action::GetCallerIdentity]).map(|action| {
        let needs = match action.name() {
            "AssumeRole" | "TagSession" => Needs::Trust,
            "AssumeRoleWithWebIdentity" => Needs::TrustInToken,
            // The nodes' configuration, not a policy, decides who may call ActForCaller.
            "GetCallerIdentity" | "GetSessionToken" | "ActForCaller" => Needs::Nothing,
            missing => panic!("{missing} is not in the table"),
        };
        (action, format!("sts:{}", action.name()), needs)
    });
    iam.chain(sts).collect()
}

/// A trust policy with a statement for each effect.
fn trust(effects: &[&str], (kind, principal): (&str, &str), action: &str) -> PolicyText {
    let statement = |effect: &&str| {
        format!(r#"{{"Effect": "{effect}", "Principal": {{"{kind}": "{principal}"}}, "Action": "{action}"}}"#)
    };
    let statements: Vec<String> = effects.iter().map(statement).collect();
    format!(r#"{{"Statement": [{}]}}"#, statements.join(",")).into()
}

/// The policies in the caller's account. An empty field means that there is no such policy.
#[derive(Default)]
struct Account<'p> {
    of_user: &'p [PolicyText],
    of_group: &'p [PolicyText],
    of_role: &'p [PolicyText],
    boundary: Option<&'p PolicyText>,
    session: &'p [PolicyText],
}

impl Account<'_> {
    /// Builds a state with the account's identities and the `requested` role, which may be in any account.
    fn state(&self, requested: IamResource) -> State {
        let account: AccountId = OWNER.parse().unwrap();
        let row = |kind: IamKind, policies: &[PolicyText]| IamResource {
            inline_policies: policies
                .iter()
                .enumerate()
                .map(|(position, policy)| (position.to_string(), policy.clone()))
                .collect(),
            boundary: self
                .boundary
                .map(|_| id(IamKind::Policy))
                .filter(|_| matches!(kind, IamKind::User | IamKind::Role)),
            ..IamResource::new(id(kind), account, "x", Timestamp(1), home())
        };

        let user = IamResource {
            groups: BTreeSet::from([id(IamKind::Group)]),
            ..row(IamKind::User, self.of_user)
        };
        let version = self.boundary.map(|document| PolicyVersion {
            document: document.clone(),
            creation_date: Timestamp(1),
        });
        let boundary = IamResource {
            versions: version.into_iter().map(|version| (1, version)).collect(),
            default_version: 1,
            ..row(IamKind::Policy, &[])
        };
        let access_key = AccessKey {
            id: key_id(),
            principal: format!("arn:aws:iam::{OWNER}:user/x").parse().unwrap(),
            status: AccessKeyStatus::Active,
            creation_date: Timestamp(1),
            home: home(),
            revision: 1,
            secret: Some(WrappedMaterial {
                wrapping_key: 1,
                bytes: Vec::new().into(),
            }),
            user: Some(id(IamKind::User)),
            creator: None,
            deactivations: Vec::new(),
            disputes: Vec::new(),
        };
        let group = row(IamKind::Group, self.of_group);
        let role = row(IamKind::Role, self.of_role);
        let provider = row(IamKind::Provider, &[]);

        let rows =
            [user, group, role, boundary, provider, requested].map(|row| Row::IamResource(Arc::new(row)));
        State::from_rows(rows.into_iter().chain([Row::AccessKey(Arc::new(access_key))]))
    }

    /// Whether the action is allowed on a role that belongs to `owner` and has this trust policy.
    fn allows(
        &self,
        (action, needs): (Action, Needs),
        by: CallerKind,
        owner: &str,
        trust: &PolicyText,
    ) -> bool {
        let owner: AccountId = owner.parse().unwrap();
        let requested = IamResource {
            trust: Some(trust.clone()),
            ..IamResource::new(
                IamId::from_random(IamKind::Role, [2; 17]),
                owner,
                "wanted",
                Timestamp(1),
                home(),
            )
        };
        let resource = match needs {
            Needs::Policies => Resource::Iam(owner, requested.arn()),
            Needs::Trust | Needs::TrustInToken => Resource::Role(owner, requested.arn()),
            Needs::Nothing => Resource::Caller,
        };
        let state = self.state(requested);
        let caller = match by {
            CallerKind::Token => Caller::WebIdentity(Arc::new(WebIdentity {
                provider: PROVIDER.parse().unwrap(),
                provider_id: id(IamKind::Provider),
                subject: "s".to_owned(),
                audience: "a".to_owned(),
                session_name: None,
                tags: BTreeMap::new(),
                claims: BTreeMap::new(),
            })),
            CallerKind::User => Caller::AccessKey {
                principal: format!("arn:aws:iam::{OWNER}:user/x").parse().unwrap(),
                id: key_id(),
            },
            CallerKind::Role => Caller::Session(Arc::new(Session {
                id: AccessKeyId::temporary([2; 10]),
                principal: format!("arn:aws:sts::{OWNER}:assumed-role/x/s").parse().unwrap(),
                of: id(IamKind::Role),
                name: "s".to_owned(),
                policies: self.session.to_vec(),
                managed_policies: Vec::new(),
                inherited: Default::default(),
                tags: BTreeMap::new(),
                federated: None,
                via: None,
                issuer: Default::default(),
                issued_at: Timestamp(1),
                expires_at: Timestamp(u64::MAX),
            })),
        };
        let context = Context {
            caller,
            source: [127, 0, 0, 1].into(),
            time: Timestamp(2),
            region: home(),
            addressed_region: None,
            is_secure: true,
            user_agent: None,
            services: Default::default(),
        };
        let request = Request {
            context: &context,
            action,
            resources: vec![resource],
            encryption_context: None,
            tags: None,
            parameters: Parameters::NONE,
            grant: None,
        };
        evaluate(&state, &request).verdict == Verdict::Allow
    }
}

#[test]
fn every_operation_of_iam_and_sts_obeys_every_kind_of_policy() {
    for (action, name, needs) in actions() {
        let own = [statement("Allow", &name)];
        let other = [statement("Allow", "iam:Other")];
        let all = [statement("Allow", "*")];
        let denied = [all[0].clone(), statement("Deny", &name)];
        let nobody = Account::default;
        let user = |of_user| Account { of_user, ..nobody() };
        let role = |of_role| Account { of_role, ..nobody() };

        let (by_trusted, trusted) = match needs {
            Needs::TrustInToken => (CallerKind::Token, ("Federated", PROVIDER)),
            _ => (CallerKind::User, ("AWS", OWNER)),
        };
        let consents = trust(&["Allow"], trusted, &name);
        let refusals = [
            trust(&["Allow", "Deny"], trusted, &name),
            trust(&["Allow"], trusted, "sts:Other"),
            trust(&["Allow"], ("AWS", "999999999999"), &name),
        ];

        for (account, by, by_policies, what) in [
            (nobody(), CallerKind::User, false, "nothing"),
            (user(&own), CallerKind::User, true, "an identity policy"),
            (
                user(&other),
                CallerKind::User,
                false,
                "a policy about another operation",
            ),
            (
                Account {
                    of_group: &own,
                    ..nobody()
                },
                CallerKind::User,
                true,
                "a group",
            ),
            (role(&own), CallerKind::Role, true, "a role"),
            (
                role(&own),
                CallerKind::User,
                false,
                "a role that the caller has not assumed",
            ),
            (user(&denied), CallerKind::User, false, "an explicit deny"),
            (
                Account {
                    of_group: &denied,
                    ..user(&own)
                },
                CallerKind::User,
                false,
                "an explicit deny of a group",
            ),
            (
                Account {
                    boundary: Some(&own[0]),
                    ..user(&all)
                },
                CallerKind::User,
                true,
                "a boundary that allows it",
            ),
            (
                Account {
                    boundary: Some(&other[0]),
                    ..user(&all)
                },
                CallerKind::User,
                false,
                "a boundary that does not",
            ),
            (
                Account {
                    session: &own,
                    ..role(&all)
                },
                CallerKind::Role,
                true,
                "a session policy that allows it",
            ),
            (
                Account {
                    session: &other,
                    ..role(&all)
                },
                CallerKind::Role,
                false,
                "a session policy that does not",
            ),
            (
                role(&denied),
                CallerKind::Role,
                false,
                "an explicit deny of a role",
            ),
            (
                Account {
                    boundary: Some(&denied[1]),
                    ..user(&own)
                },
                CallerKind::User,
                false,
                "an explicit deny of a boundary",
            ),
            (
                Account {
                    session: &denied,
                    ..role(&own)
                },
                CallerKind::Role,
                false,
                "an explicit deny of a session",
            ),
        ] {
            let expected = match needs {
                Needs::Policies => [by_policies, false],
                Needs::Trust => [by_policies; 2],
                Needs::TrustInToken => [false; 2],
                Needs::Nothing => [true; 2],
            };
            let allowed = [OWNER, OTHER].map(|owner| account.allows((action, needs), by, owner, &consents));
            assert_eq!(
                allowed, expected,
                "{name}: {what}, in its own account and in another"
            );
        }

        if matches!(needs, Needs::Trust | Needs::TrustInToken) {
            let under = |owner: &str, trust: &PolicyText| {
                user(&all).allows((action, needs), by_trusted, owner, trust)
            };
            assert!(under(OWNER, &consents), "{name}: {consents:?}");
            for refusal in &refusals {
                assert!(
                    !under(OWNER, refusal) && !under(OTHER, refusal),
                    "{name}: {refusal:?}"
                );
            }
        }

        if needs == Needs::Trust {
            let names = trust(&["Allow"], ("AWS", id(IamKind::User).as_str()), &name);
            for (of_user, expected) in [
                (&own[..], [true; 2]),
                (&other[..], [true, false]),
                (&denied[..], [false; 2]),
            ] {
                let account = Account { of_user, ..nobody() };
                let allowed = [OWNER, OTHER]
                    .map(|owner| account.allows((action, needs), CallerKind::User, owner, &names));
                assert_eq!(
                    allowed, expected,
                    "{name}: a user whom the role names, with {of_user:?}"
                );
            }
        }
    }
}
