//! Tests the limits of sessions, guests, services and KMIP clients, whatever their policies allow.

use super::{Account, ENCRYPT, session_of};
use crate::tests::{DELETION, USER, access_key_id, administrator, context, request};
use crate::{
    Action, Caller, Context, Federated, InheritedAttributes, Issuer, Reason, Resource, Session, Via,
    authorize, has_copy_in, stand_in_serves,
};
use kms_domain::model::command::PutKeyPolicy;
use kms_domain::model::iam::{ADMINISTRATOR_ACCESS, BUILT_IN_POLICIES, IamResource};
use kms_domain::model::identity::IdentityId;
use kms_domain::model::multi_region::{Replica, ReplicaCreation, ReplicaPhase};
use kms_domain::vocabulary::{IamId, IamKind, Incarnation, KeyOrigin, Timestamp};
use kms_domain::{Command, KmsError, Operation};
use std::collections::BTreeMap;
use std::sync::Arc;

const ISSUER: &str = "eu-west-1";

/// An account with a role that has AdministratorAccess, and a session of that role.
fn account_and_session() -> (Account, Session) {
    let mut account = Account::new();
    let role = account.create_role("job", 1);
    account.put(IamResource {
        attached_policies: ADMINISTRATOR_ACCESS.id().into_iter().collect(),
        ..role.clone()
    });
    (account, session_of(&role, "one"))
}

fn context_of(session: Session) -> Context {
    context(&Caller::Session(Arc::new(session)))
}

fn via_s3() -> Option<Via> {
    Some(Via {
        service: "s3".into(),
        source_arn: None,
        source_account: None,
    })
}

#[test]
fn session_is_denied_from_its_expiry() {
    let (account, session) = account_and_session();
    let reason_at = |time| {
        let context = Context {
            time: Timestamp(time),
            ..context_of(session.clone())
        };
        account.reason(&context, ENCRYPT, account.resource())
    };
    let (valid, ended) = (Reason::AdministersAccount, Reason::AccessKeyEnded);
    assert_eq!([1, 2, 3].map(reason_at), [valid, ended, ended]);
}

#[test]
fn session_with_a_missing_policy_is_denied() {
    let (account, session) = account_and_session();
    let context = context_of(Session {
        managed_policies: vec![IamId::from_random(IamKind::Policy, [5; 17])],
        ..session
    });
    let reason = account.reason(&context, ENCRYPT, account.resource());
    assert_eq!(reason, Reason::PolicyMissing);
}

#[test]
fn iam_is_open_to_sessions_of_roles_but_not_of_users() {
    let (account, of_role) = account_and_session();
    let of_user =
        Session::simulated(&account.user(), "", Issuer::ThisRegion, Timestamp(1)).expect("a session");
    assert_eq!(of_user.principal.arn(), USER);
    let target = Resource::Iam(account.key.account, USER.into());
    let reasons = [of_role, of_user]
        .map(|session| account.reason(&context_of(session), Action::Iam("GetUser"), target.clone()));
    assert_eq!(reasons, [Reason::AdministersAccount, Reason::UserSessionCallsIam]);
}

#[test]
fn boundary_does_not_limit_a_user_session_that_the_key_policy_names() {
    let mut account = Account::new();
    let iam_only = BUILT_IN_POLICIES
        .iter()
        .find(|policy| policy.name == "IAMReadOnlyAccess");
    account.put(IamResource {
        boundary: iam_only.expect("a built-in policy").id(),
        ..account.user()
    });
    let session =
        Session::simulated(&account.user(), "", Issuer::ThisRegion, Timestamp(1)).expect("a session");
    assert!(!account.session_may_encrypt(session.clone()));
    account.open_key_to(USER);
    assert!(account.session_may_encrypt(session));
}

#[test]
fn deny_that_is_stored_with_a_role_arn_applies_to_its_sessions() {
    let (mut account, session) = account_and_session();
    for (role, expected) in [("job", false), ("other", true)] {
        let policy = format!(
            r#"{{"Statement":[{{"Effect":"Allow","Principal":"*","Action":"kms:*","Resource":"*"}},
            {{"Effect":"Deny","Principal":{{"AWS":"arn:aws:iam::111122223333:role/{role}"}},
            "Action":"kms:*","Resource":"*"}}]}}"#
        );
        let key = account.key;
        account
            .identities
            .run(Command::PutKeyPolicy(PutKeyPolicy { key, policy }));
        assert_eq!(account.session_may_encrypt(session.clone()), expected, "{role}");
    }
}

#[test]
fn simulated_session_of_a_role_has_the_session_arn() {
    let role = Account::new().create_role("job", 1);
    let session = Session::simulated(&role, "one", Issuer::Home, Timestamp(1)).expect("a session");
    assert_eq!(
        session.principal.arn(),
        "arn:aws:sts::111122223333:assumed-role/job/one"
    );
}

#[test]
fn chained_session_inherits_every_origin() {
    let (account, mut first) = account_and_session();
    first.inherited.add_origin(account.state(), &account.caller());
    let mut expected = [
        IdentityId::Account(account.key.account),
        IdentityId::AccessKey(access_key_id()),
        IdentityId::IamResource(account.user().id),
        IdentityId::IamResource(first.of),
    ];
    expected.sort();
    let mut second = InheritedAttributes::default();
    second.add_origin(account.state(), &Caller::Session(Arc::new(first)));
    assert_eq!(second.origins, expected);
}

#[test]
fn block_denies_only_the_sessions_that_descend_from_the_identity() {
    let (mut account, unrelated) = account_and_session();
    let mut descendant = unrelated.clone();
    descendant.inherited.origins = vec![IdentityId::AccessKey(access_key_id())];
    account.block(IdentityId::AccessKey(access_key_id()));
    let reasons = [unrelated, descendant]
        .map(|session| account.reason(&context_of(session), ENCRYPT, account.resource()));
    assert_eq!(reasons, [Reason::AdministersAccount, Reason::Blocked]);
}

#[test]
fn federated_provider_is_a_key_of_the_aws_prefix_only() {
    let federated = Federated {
        provider: "arn:aws:iam::111122223333:oidc-provider/issuer.example".into(),
        subject: String::new(),
        audience: String::new(),
        methods: Vec::new(),
    };
    assert!(federated.fact("aws:federatedprovider").is_some());
    assert_eq!(federated.fact("issuer.example:federatedprovider"), None);
}

#[test]
fn kmip_client_is_valid_only_in_the_account_of_its_user() {
    let account = Account::new();
    let own = account.user().id;
    for (arn, user, expected) in [
        (USER, own, Reason::AdministersAccount),
        ("arn:aws:iam::444455556666:user/app", own, Reason::AccessKeyEnded),
        (
            USER,
            IamId::from_random(IamKind::User, [5; 17]),
            Reason::AccessKeyEnded,
        ),
    ] {
        let principal = arn.parse().expect("principal");
        let context = context(&Caller::KmipClient { principal, user });
        assert_eq!(
            account.reason(&context, ENCRYPT, account.resource()),
            expected,
            "{arn}"
        );
    }
}

#[test]
fn administrator_assumes_a_role_only_if_the_role_trusts_it() {
    let mut account = Account::new();
    let role = account.create_role("job", 1);
    let may_assume = |account: &Account| {
        let target = Resource::Role(role.account, role.arn());
        let reason = account.reason(&context(&administrator()), Action::Sts("AssumeRole"), target);
        reason.allows()
    };
    assert!(may_assume(&account));
    let trust = role.trust.as_ref().expect("a trust policy");
    account.put(IamResource {
        trust: Some(trust.replace("111122223333", "444455556666").into()),
        ..role.clone()
    });
    assert!(!may_assume(&account));
}

#[test]
fn service_acting_for_a_caller_only_uses_and_describes_keys() {
    let (account, session) = account_and_session();
    let context = context_of(Session {
        via: via_s3(),
        ..session
    });
    for (action, expected) in [
        (ENCRYPT, Reason::AdministersAccount),
        (Action::ReEncryptFrom, Reason::AdministersAccount),
        (Operation::DescribeKey.into(), Reason::AdministersAccount),
        (Operation::CreateGrant.into(), Reason::NotAllowedForService),
        (DELETION, Reason::NotAllowedForService),
        (Action::Iam("GetUser"), Reason::NotAllowedForService),
    ] {
        assert_eq!(
            account.reason(&context, action, account.resource()),
            expected,
            "{action}"
        );
    }
}

#[test]
fn service_principal_matches_only_the_configured_user_or_role() {
    let (mut account, session) = account_and_session();
    let role = "arn:aws:iam::111122223333:role/job";
    let on_behalf = Session {
        via: via_s3(),
        ..session.clone()
    };
    let callers = [
        account.caller(),
        Caller::Session(Arc::new(session)),
        Caller::Session(Arc::new(on_behalf)),
    ];
    let allowed = |account: &Account, configured: &str| {
        callers.each_ref().map(|caller| {
            let context = Context {
                services: Arc::new(BTreeMap::from([("s3".to_owned(), configured.to_owned())])),
                ..context(caller)
            };
            account.reason(&context, ENCRYPT, account.resource()).allows()
        })
    };
    for service in ["s3.amazonaws.com", "s3.us-east-1.amazonaws.com"] {
        let allow = format!(
            r#"{{"Effect":"Allow","Principal":{{"Service":"{service}"}},"Action":"kms:*","Resource":"*"}}"#
        );
        account.put_key_policy(&allow);
        assert_eq!(allowed(&account, USER), [true, false, false], "{service}");
        assert_eq!(allowed(&account, role), [false, true, false], "{service}");
        let everybody = r#"{"Effect":"Allow","Principal":"*","Action":"kms:*","Resource":"*"}"#;
        account.put_key_policy(&format!("{everybody},{}", allow.replace("Allow", "Deny")));
        assert_eq!(allowed(&account, USER), [false, true, false], "{service}");
    }
    for condition in [
        r#"{"Bool":{"aws:PrincipalIsAWSService":"true"}}"#,
        r#"{"StringEquals":{"aws:PrincipalServiceName":"s3.amazonaws.com"}}"#,
        r#"{"ForAnyValue:StringEquals":{"aws:PrincipalServiceNamesList":"s3.us-east-1.amazonaws.com"}}"#,
    ] {
        account.put_key_policy(&format!(
            r#"{{"Effect":"Allow","Principal":"*","Action":"kms:*","Resource":"*","Condition":{condition}}}"#
        ));
        assert_eq!(allowed(&account, USER), [true, false, false], "{condition}");
    }
}

fn guest_context(session: Session) -> Context {
    context_of(Session {
        issuer: Issuer::Guest(ISSUER.parse().expect("region")),
        ..session
    })
}

#[test]
fn guest_only_uses_keys_whose_material_its_issuer_holds() {
    let (account, session) = account_and_session();
    let context = guest_context(session);
    let shared = account.multi_region_resource(ISSUER, |_, _| ());
    let imported = account.multi_region_resource(ISSUER, |key, _| key.origin = KeyOrigin::External);
    let elsewhere = account.multi_region_resource("us-east-1", |_, _| ());
    let (regional, own) = (account.resource(), Resource::Account(account.key.account));
    let (allowed, denied) = (Reason::AdministersAccount, Reason::NotAllowedForGuest);
    for (action, resource, expected) in [
        (ENCRYPT, &shared, allowed),
        (Action::ReEncryptTo, &shared, allowed),
        (Operation::DescribeKey.into(), &shared, allowed),
        (Operation::GenerateRandom.into(), &own, allowed),
        (DELETION, &shared, denied),
        (Operation::CreateKey.into(), &own, denied),
        (Action::Sts("AssumeRole"), &own, denied),
        (ENCRYPT, &imported, denied),
        (ENCRYPT, &elsewhere, denied),
        (ENCRYPT, &regional, denied),
        (Action::ReEncryptTo, &regional, denied),
    ] {
        let reason = account.reason(&context, action, resource.clone());
        assert_eq!(reason, expected, "{action} on {resource:?}");
    }
    assert!(stand_in_serves(Operation::GetPublicKey) && !stand_in_serves(Operation::ListGrants));
}

#[test]
fn guest_denial_advises_a_new_session() {
    let (account, session) = account_and_session();
    let (state, context) = (Arc::new(account.state().clone()), guest_context(session));
    let denied = authorize(&state, request(&context, ENCRYPT, vec![account.resource()])).expect_err("denied");
    let message = KmsError::from(denied).to_string();
    assert!(
        message.ends_with("start a new session in this Region"),
        "{message}"
    );
}

#[test]
fn replica_counts_as_a_copy_once_its_region_acknowledges_it() {
    let (account, region) = (Account::new(), ISSUER.parse().expect("region"));
    let pending = Box::new(ReplicaCreation {
        principal: USER.parse().expect("principal"),
        description: String::new(),
        policy: String::new(),
        tags: BTreeMap::new(),
        disabled: false,
    });
    for (creation, phase, expected) in [
        (Some(pending), ReplicaPhase::Creating, false),
        (None, ReplicaPhase::Active, true),
    ] {
        let replica = Replica {
            incarnation: Incarnation([3; 16]),
            phase,
            acknowledged: None,
            creation,
            imports_revision: 0,
            declined: None,
            excluded: false,
        };
        let Resource::Key(resolved) = account.multi_region_resource("us-east-1", |_, copy| {
            copy.replicas.insert(Clone::clone(&region), replica);
        }) else {
            unreachable!();
        };
        assert_eq!(has_copy_in(&resolved.key, &region), expected, "{phase:?}");
    }
}
