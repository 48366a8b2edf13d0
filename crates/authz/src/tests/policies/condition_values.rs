//! Tests the value of each condition key, by caller and by resource.

use super::{Account, ENCRYPT, session_of};
use crate::facts::{FactCache, RequestFacts};
use crate::identity::Identity;
use crate::tests::web_identity::{PROVIDER, caller as web_identity};
use crate::tests::{DELETION, USER, account, context, request};
use crate::{
    Action, Caller, Context, Parameter, Parameters, Request, Resource, Session, Via, condition_parameters,
    iam_condition_parameter,
};
use kms_domain::model::command::SetAlias;
use kms_domain::model::grant::{Grant, GrantConstraint};
use kms_domain::model::iam::{ADMINISTRATOR_ACCESS, IamResource};
use kms_domain::model::multi_region::Role;
use kms_domain::vocabulary::tags::Tags;
use kms_domain::vocabulary::time::DAY_MS;
use kms_domain::vocabulary::{EncryptionContext, Timestamp};
use kms_domain::{Command, Guard, Operation};
use kms_policy::{Fact, Facts};
use std::sync::Arc;

const ABSENT: Fact<'static> = Fact::Absent;
const CREATE_KEY: Action = Action::Kms(Operation::CreateKey);

fn one(value: &str) -> Fact<'_> {
    Fact::One(value.into())
}

fn many<'a>(values: &[&'a str]) -> Fact<'a> {
    Fact::Many(values.iter().map(|value| (*value).into()).collect())
}

fn tags(name: &str, value: &str) -> Tags {
    Tags::from([(name.to_owned(), value.to_owned())])
}

impl Account {
    /// Asserts the values of condition keys for the first resource of a request.
    #[track_caller]
    fn assert_values(&self, request: &Request<'_>, expected: &[(&str, Fact<'_>)]) {
        let caller = &request.context.caller;
        let identity = Identity::of(self.state(), caller, &mut Guard::default()).unwrap_or_default();
        let id = identity.user.map_or("", |user| user.id.as_str());
        let facts = RequestFacts {
            state: self.state(),
            request,
            identity: &identity,
            resource: &request.resources[0],
            region: &request.context.region,
            aliases: None,
            caller: (caller.principal().arn(), id),
            service_names: &[],
            hypothesis: None,
            cache: FactCache::default(),
        };
        for (key, value) in expected {
            assert_eq!(facts.fact(&key.to_lowercase()), *value, "{key}");
        }
    }

    #[track_caller]
    fn assert_caller_values(&self, caller: &Caller, expected: &[(&str, Fact<'_>)]) {
        self.assert_request_values(caller, ENCRYPT, self.resource(), expected);
    }

    #[track_caller]
    fn assert_request_values(
        &self,
        caller: &Caller,
        action: Action,
        resource: Resource,
        expected: &[(&str, Fact<'_>)],
    ) {
        self.assert_values(&request(&context(caller), action, vec![resource]), expected);
    }
}

#[test]
fn global_keys_describe_the_call() {
    let account = Account::new();
    let context = Context {
        time: Timestamp(1_798_120_172_999),
        user_agent: Some("aws-cli/2".into()),
        ..context(&account.caller())
    };
    account.assert_values(
        &request(&context, ENCRYPT, vec![account.resource()]),
        &[
            ("aws:CurrentTime", one("2026-12-24T13:49:32Z")),
            ("aws:EpochTime", one("1798120172")),
            ("aws:UserAgent", one("aws-cli/2")),
            ("aws:RequestedRegion", one("us-east-1")),
            ("aws:ResourceAccount", one("111122223333")),
            ("aws:ViaAWSService", one("false")),
            ("aws:PrincipalIsAWSService", one("false")),
            ("aws:CalledVia", ABSENT),
            ("aws:SourceArn", ABSENT),
            ("aws:SourceAccount", ABSENT),
            ("kms:ViaService", ABSENT),
        ],
    );
}

#[test]
fn principal_keys_describe_a_user() {
    let mut account = Account::new();
    account.put(IamResource {
        tags: tags("Team", "sales"),
        ..account.user()
    });
    account.assert_caller_values(
        &account.caller(),
        &[
            ("aws:PrincipalArn", one(USER)),
            ("aws:PrincipalAccount", one("111122223333")),
            ("kms:CallerAccount", one("111122223333")),
            ("aws:PrincipalType", one("User")),
            ("aws:PrincipalTag/Team", one("sales")),
            ("aws:userid", one(account.user().id.as_str())),
            ("aws:username", one("app")),
            ("aws:TokenIssueTime", ABSENT),
            ("aws:SourceIdentity", ABSENT),
        ],
    );
}

#[test]
fn principal_keys_describe_a_role_session() {
    let mut account = Account::new();
    let role = account.create_role("job", 1);
    account.put(IamResource {
        tags: [tags("Team", "sales"), tags("Site", "berlin")]
            .into_iter()
            .flatten()
            .collect(),
        ..role.clone()
    });
    let mut session = session_of(&role, "one");
    session.tags = tags("team", "payroll");
    session.inherited.source_identity = Some("alice".into());
    account.assert_caller_values(
        &Caller::Session(Arc::new(session)),
        &[
            ("aws:PrincipalArn", one("arn:aws:iam::111122223333:role/job")),
            ("aws:PrincipalType", one("AssumedRole")),
            ("aws:PrincipalTag/Team", one("payroll")),
            ("aws:PrincipalTag/Site", one("berlin")),
            ("aws:userid", one(&format!("{}:one", role.id))),
            ("aws:username", ABSENT),
            ("aws:TokenIssueTime", one("1970-01-01T00:00:00Z")),
            ("aws:SourceIdentity", one("alice")),
        ],
    );
}

#[test]
fn web_identity_and_proxy_store_lack_the_keys_of_users() {
    let account = Account::new();
    account.assert_caller_values(
        &web_identity("orders"),
        &[
            ("aws:FederatedProvider", one(PROVIDER)),
            ("aws:PrincipalArn", ABSENT),
            ("aws:PrincipalAccount", ABSENT),
            ("aws:username", ABSENT),
        ],
    );
    let store = Caller::ProxyStore {
        principal: "arn:aws:iam::111122223333:proxy-store/app"
            .parse()
            .expect("principal"),
        access_key_id: String::new(),
    };
    account.assert_caller_values(&store, &[("aws:username", ABSENT)]);
}

#[test]
fn service_keys_describe_the_service_that_acts_for_the_caller() {
    let mut account = Account::new();
    let role = account.create_role("job", 1);
    let (queue, bucket) = ("arn:aws:sqs:us-east-1:444455556666:jobs", "arn:aws:s3:::reports");
    for (arn, given, source_account) in [
        (queue, None, one("444455556666")),
        (bucket, Some("777788889999"), one("777788889999")),
        (bucket, None, ABSENT),
    ] {
        let session = Session {
            via: Some(Via {
                service: "s3".into(),
                source_arn: Some(arn.into()),
                source_account: given.map(str::to_owned),
            }),
            ..session_of(&role, "one")
        };
        account.assert_caller_values(
            &Caller::Session(Arc::new(session)),
            &[
                ("kms:ViaService", one("s3.us-east-1.amazonaws.com")),
                ("aws:ViaAWSService", one("true")),
                ("aws:CalledVia", many(&["s3.amazonaws.com"])),
                ("aws:CalledViaFirst", one("s3.amazonaws.com")),
                ("aws:CalledViaLast", one("s3.amazonaws.com")),
                ("aws:SourceArn", one(arn)),
                ("aws:SourceAccount", source_account),
            ],
        );
    }
}

#[test]
fn kms_keys_describe_an_existing_key() {
    let account = Account::new();
    account.assert_caller_values(
        &account.caller(),
        &[
            ("kms:KeySpec", one("SYMMETRIC_DEFAULT")),
            ("kms:CustomerMasterKeySpec", one("SYMMETRIC_DEFAULT")),
            ("kms:KeyUsage", one("ENCRYPT_DECRYPT")),
            ("kms:CustomerMasterKeyUsage", one("ENCRYPT_DECRYPT")),
            ("kms:KeyOrigin", one("AWS_KMS")),
            ("kms:MultiRegion", one("false")),
            ("kms:MultiRegionKeyType", ABSENT),
            ("kms:RequestAlias", ABSENT),
            ("kms:PolicyName", ABSENT),
            ("kms:TrailingDaysWithoutKeyUsage", ABSENT),
            ("kms:EncryptionContextKeys", ABSENT),
        ],
    );
    for (role, name) in [(Role::Primary, "PRIMARY"), (Role::Replica, "REPLICA")] {
        let key = account.multi_region_resource("us-east-1", |_, copy| copy.role = role);
        let expected = [
            ("kms:MultiRegion", one("true")),
            ("kms:MultiRegionKeyType", one(name)),
        ];
        account.assert_request_values(&account.caller(), ENCRYPT, key, &expected);
    }
    let (action, expected) = (Operation::PutKeyPolicy, [("kms:PolicyName", one("default"))]);
    account.assert_request_values(&account.caller(), action.into(), account.resource(), &expected);
}

#[test]
fn alias_keys_list_the_requested_alias_and_those_of_the_key() {
    let mut account = Account::new();
    let (key, alias) = (account.key, "alias/app".parse().expect("alias"));
    account
        .identities
        .run(Command::CreateAlias(SetAlias { key, alias }));
    let reference = "alias/app".parse().expect("alias");
    let by_alias = account.state().resolve(key.account, &reference);
    let alias = Resource::Alias(key.account, "alias/app".parse().expect("alias"));
    for (resource, aliases) in [
        (Resource::Key(by_alias.expect("the key")), many(&["alias/app"])),
        (alias, ABSENT),
    ] {
        let expected = [
            ("kms:RequestAlias", one("alias/app")),
            ("kms:ResourceAliases", aliases),
        ];
        account.assert_request_values(&account.caller(), ENCRYPT, resource, &expected);
    }
}

#[test]
fn create_key_parameters_describe_the_new_key() {
    let account = Account::new();
    let context = context(&account.caller());
    let assert_values = |parameters: &Parameters, expected: &[(&str, Fact<'_>)]| {
        let request = Request {
            parameters,
            ..request(&context, CREATE_KEY, vec![Resource::Account(account.key.account)])
        };
        account.assert_values(&request, expected);
    };
    for (is_multi_region, text, key_type) in [(true, "true", one("PRIMARY")), (false, "false", ABSENT)] {
        let mut parameters = Parameters::default();
        parameters.add("kms:multiregion", Parameter::flag(is_multi_region));
        parameters.add_defaults_of(Operation::CreateKey);
        let expected = [
            ("kms:MultiRegion", one(text)),
            ("kms:MultiRegionKeyType", key_type),
            ("kms:KeySpec", one("SYMMETRIC_DEFAULT")),
            ("kms:KeyOrigin", one("AWS_KMS")),
        ];
        assert_values(&parameters, &expected);
    }
    let mut replica = Parameters::default();
    replica.add_replica_of(account.state().key(&account.key).expect("the key"));
    let expected = [
        ("kms:MultiRegionKeyType", one("REPLICA")),
        ("kms:KeyUsage", one("ENCRYPT_DECRYPT")),
    ];
    assert_values(&replica, &expected);
}

#[test]
fn request_tags_are_resource_tags_only_for_a_new_key() {
    let account = Account::new();
    let context = context(&account.caller());
    let (team, none) = (tags("Team", "sales"), Tags::new());
    for (action, tags, of_request, of_resource, keys) in [
        (CREATE_KEY, &team, one("sales"), one("sales"), many(&["Team"])),
        (
            Action::Iam("CreateUser"),
            &team,
            one("sales"),
            ABSENT,
            many(&["Team"]),
        ),
        (CREATE_KEY, &none, ABSENT, ABSENT, ABSENT),
    ] {
        let request = Request {
            tags: Some(tags),
            ..request(&context, action, vec![Resource::Account(account.key.account)])
        };
        let expected = [
            ("aws:RequestTag/Team", of_request),
            ("aws:ResourceTag/Team", of_resource),
            ("aws:TagKeys", keys),
        ];
        account.assert_values(&request, &expected);
    }
}

#[test]
fn removed_tags_supply_the_tag_keys() {
    let of_key = condition_parameters(Operation::UntagResource);
    assert_eq!(of_key, [("aws:tagkeys", "tag_keys", None)]);
    for operation in [
        "UntagUser",
        "UntagRole",
        "UntagPolicy",
        "UntagOpenIDConnectProvider",
    ] {
        assert_eq!(
            iam_condition_parameter(operation),
            Some(("aws:tagkeys", "TagKeys"))
        );
    }
}

#[test]
fn trailing_days_count_whole_days_since_creation_or_last_use() {
    let account = Account::new();
    let context = Context {
        time: Timestamp(10 * DAY_MS),
        ..context(&account.caller())
    };
    // The key was created one millisecond into the first day.
    for (last_use, days) in [(None, "9"), (Some(Timestamp(7 * DAY_MS)), "3")] {
        let mut parameters = Parameters::default();
        parameters.unflushed_use = last_use;
        let request = Request {
            parameters: &parameters,
            ..request(&context, DELETION, vec![account.resource()])
        };
        account.assert_values(&request, &[("kms:TrailingDaysWithoutKeyUsage", one(days))]);
    }
}

#[test]
fn condition_on_trailing_days_can_allow_deletion() {
    let mut account = Account::new();
    account.restrict(
        r#"{"Effect":"Allow","Action":"kms:*","Resource":"*",
            "Condition":{"NumericLessThan":{"kms:TrailingDaysWithoutKeyUsage":"5"}}}"#,
    );
    assert!(account.may(DELETION, &[]));
}

#[test]
fn decision_depends_on_trailing_days_only_if_they_could_change_it() {
    let always = r#"{"Effect":"Allow","Action":"kms:*","Resource":"*"}"#;
    let statement = |effect: &str, action: &str, more: &str| {
        format!(
            r#"{{"Effect":"{effect}","Action":"kms:{action}","Resource":"*",
                "Condition":{{{more}"NumericLessThan":{{"kms:TrailingDaysWithoutKeyUsage":"5"}}}}}}"#
        )
    };
    let only_rsa = r#""StringEquals":{"kms:KeySpec":"RSA_2048"},"#;

    for (statements, expected) in [
        (statement("Allow", "*", ""), true),
        (format!("{},{always}", statement("Deny", "*", "")), true),
        (format!("{},{always}", statement("Allow", "*", "")), false),
        (format!("{},{always}", statement("Deny", "DisableKey", "")), false),
        (format!("{},{always}", statement("Deny", "*", only_rsa)), false),
    ] {
        let mut account = Account::new();
        account.restrict(&statements);
        let context = context(&account.caller());
        let request = request(&context, DELETION, vec![account.resource()]);
        let depends = crate::depends_on_condition_key(account.state(), &request, crate::TRAILING_DAYS);
        assert_eq!(depends, expected, "{statements}");
    }
}

#[test]
fn encryption_context_keys_come_from_the_request_or_its_grant() {
    let account = Account::new();
    let context = context(&account.caller());
    let pairs = EncryptionContext::new(tags("Tenant", "one")).expect("context");
    let encrypt = Request {
        encryption_context: Some(&pairs),
        ..request(&context, ENCRYPT, vec![account.resource()])
    };
    account.assert_values(&encrypt, &[("kms:EncryptionContextKeys", many(&["Tenant"]))]);
    for (is_subset, name) in [
        (true, "EncryptionContextSubset"),
        (false, "EncryptionContextEquals"),
    ] {
        let constraint = GrantConstraint {
            is_subset,
            context: tags("Tenant", "one"),
        };
        assert_eq!(Parameter::type_of(&constraint), Parameter::One(name.into()));
        let grant = Grant {
            constraint: Some(constraint),
            ..account.grant_to(USER, None, &[])
        };
        let create_grant = Request {
            grant: Some(&grant),
            ..request(&context, Operation::CreateGrant.into(), vec![account.resource()])
        };
        let expected = [
            ("kms:GrantConstraintType", one(name)),
            ("kms:EncryptionContext:Tenant", one("one")),
        ];
        account.assert_values(&create_grant, &expected);
    }
}

#[test]
fn iam_keys_describe_only_a_target_in_the_callers_account() {
    let owner = account("111122223333");
    let mut account = Account::new();
    let role = account.create_role("job", 1);
    account.put(IamResource {
        tags: tags("Team", "sales"),
        boundary: ADMINISTRATOR_ACCESS.id(),
        ..role.clone()
    });
    let outsider = Caller::Administrator("arn:aws:iam::444455556666:user/bob".parse().expect("principal"));
    let arn = ADMINISTRATOR_ACCESS.arn();
    for (caller, tag, boundary) in [
        (account.caller(), one("sales"), one(&arn)),
        (outsider, ABSENT, ABSENT),
    ] {
        let expected = [
            ("iam:ResourceTag/Team", tag.clone()),
            ("aws:ResourceTag/Team", tag),
            ("iam:PermissionsBoundary", boundary),
            ("iam:PolicyARN", ABSENT),
        ];
        let target = Resource::Iam(owner, role.arn());
        account.assert_request_values(&caller, Action::Iam("GetRole"), target, &expected);
    }
}
