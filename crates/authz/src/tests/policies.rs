//! Tests of policies and grants against a real state. `kms-policy` tests the parsing and matching of
//! documents.

mod alike_actions;
mod callers;
mod condition_values;
mod cross_account;
mod denials;
mod every_operation;
mod fixtures;
mod grants;
mod principals;
mod protected_keys;
mod simulation;
mod stale_guards;

use super::{Identities, access_key_id, account, request};
use crate::key_policy::{default_policy, display_policy, display_principals, read_policy, stored_policy};
use crate::{Action, Caller, Context, Federated, Reason, Resource, Session, Verdict, authorize, evaluate};
use kms_domain::model::command::{CreateKey, EndGrant, NewMaterial, PutKeyPolicy, RaiseFeatureLevel};
use kms_domain::model::grant::{Grant, GrantConstraint, GrantPrincipal};
use kms_domain::model::iam::{ADMINISTRATOR_ACCESS, IamResource, PolicyVersion};
use kms_domain::model::key::{KeyName, WrappedMaterial};
use kms_domain::vocabulary::tags::Tags;
use kms_domain::vocabulary::{
    AccessKeyId, EncryptionContext, GrantId, GrantOperation, IamId, IamKind, KeyId, KeyOrigin, KeyReference,
    KeySpec, KeyUsage, MaterialId, Timestamp,
};
use kms_domain::{Command, KmsError, Operation, State};
use kms_policy::Kind;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const ENCRYPT: Action = Action::Kms(Operation::Encrypt);
const DECRYPT: Action = Action::Kms(Operation::Decrypt);

/// An account with one key and an access key for the user `app`, who starts as an administrator.
struct Account {
    identities: Identities,
    key: KeyName,
}

impl Account {
    fn new() -> Self {
        let mut identities = Identities::new();
        identities.run(Command::RaiseFeatureLevel(RaiseFeatureLevel { level: 7 }));
        let key = KeyName {
            account: account("111122223333"),
            key_id: KeyId::uuid([7; 16]),
        };
        identities.run(Command::CreateKey(Box::new(CreateKey {
            name: key,
            spec: KeySpec::SymmetricDefault,
            usage: KeyUsage::EncryptDecrypt,
            origin: KeyOrigin::AwsKms,
            description: String::new(),
            policy: String::new(),
            tags: Tags::from([("Team".to_owned(), "payroll".to_owned())]),
            multi_region: None,
            material: Some(NewMaterial {
                material_id: MaterialId([1; 32]),
                wrapped: WrappedMaterial {
                    wrapping_key: 1,
                    bytes: [0; 40].into(),
                },
            }),
        })));
        Self { identities, key }
    }

    fn state(&self) -> &State {
        &self.identities.state
    }

    fn user(&self) -> IamResource {
        let key = self.state().access_key(&access_key_id()).expect("a row");
        let user = key.user.expect("a user");
        IamResource::clone(self.state().iam_resource(&user).expect("its row"))
    }

    fn put(&mut self, row: IamResource) {
        self.identities.run(Command::PutIamResource(Box::new(row)));
    }

    /// Replaces all of the user's policies with this statement.
    fn restrict(&mut self, statement: &str) {
        let policy = format!(r#"{{"Version":"2012-10-17","Statement":[{statement}]}}"#);
        let user = IamResource {
            attached_policies: BTreeSet::new(),
            inline_policies: BTreeMap::from([("own".to_owned(), policy.as_str().into())]),
            ..self.user()
        };
        self.put(user);
    }

    fn put_key_policy(&mut self, statements: &str) {
        let text = format!(r#"{{"Version":"2012-10-17","Statement":[{statements}]}}"#);
        let document = read_policy(&text, Kind::Key).expect("a policy");
        let policy = stored_policy(self.state(), key_owner(), &text, &document).expect("known principals");
        let key = self.key;
        self.identities
            .run(Command::PutKeyPolicy(PutKeyPolicy { key, policy }));
    }

    fn caller(&self) -> Caller {
        let row = self.state().access_key(&access_key_id()).expect("a row");
        Caller::AccessKey {
            principal: row.principal.clone(),
            id: row.id,
        }
    }

    fn reasons(&self, caller: &Caller, action: Action, context: &[(&str, &str)]) -> Vec<Reason> {
        let region = "us-east-1".parse().expect("region");
        let reference = KeyReference::KeyId(self.key.key_id);
        let resolved = self
            .state()
            .resolve(self.key.account, &reference)
            .expect("the key");
        let pairs = context
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let pairs = EncryptionContext::new(pairs.collect()).expect("context");
        let context = Context {
            addressed_region: None,
            caller: caller.clone(),
            source: [127, 0, 0, 1].into(),
            time: Timestamp(1),
            region,
            is_secure: true,
            user_agent: None,
            services: Default::default(),
        };
        let mut authz_request = request(&context, action, vec![Resource::Key(resolved)]);
        authz_request.encryption_context = Some(&pairs);
        let decision = evaluate(self.state(), &authz_request);
        let allows = decision.reasons.iter().all(|reason| reason.allows());
        assert_eq!(allows, decision.verdict == Verdict::Allow);
        decision.reasons
    }

    fn may(&self, action: Action, context: &[(&str, &str)]) -> bool {
        self.reasons(&self.caller(), action, context)
            .iter()
            .all(|reason| reason.allows())
    }

    /// The error message for a denied action.
    fn denial_message(&self, action: Action) -> String {
        let context = super::context(&self.caller());
        let reference = KeyReference::KeyId(self.key.key_id);
        let resolved = self
            .state()
            .resolve(self.key.account, &reference)
            .expect("the key");
        let authz_request = request(&context, action, vec![Resource::Key(resolved)]);
        let denied = authorize(&Arc::new(self.state().clone()), authz_request).expect_err("denied");
        KmsError::from(denied).to_string()
    }
}

#[test]
fn user_is_allowed_only_what_its_policy_allows() {
    let mut account = Account::new();
    assert!(account.may(ENCRYPT, &[]) && account.may(DECRYPT, &[]));
    account.restrict(r#"{"Effect":"Allow","Action":"kms:Decrypt","Resource":"*"}"#);
    assert!(!account.may(ENCRYPT, &[]) && account.may(DECRYPT, &[]));
    let text = account.denial_message(ENCRYPT);
    let key = account.state().key_arn(&account.key).expect("an arn");
    assert_eq!(
        text,
        format!(
            "User: arn:aws:iam::111122223333:user/app is not authorized to perform: kms:Encrypt on resource: {key} because no \
             identity-based policy allows the kms:Encrypt action"
        )
    );
}

#[test]
fn group_policies_attached_policies_and_boundaries_apply() {
    let mut account = Account::new();
    let owner = account.key.account;
    let home = account.user().home;
    let new = |kind, name: &str| {
        IamResource::new(
            IamId::from_random(kind, [1; 17]),
            owner,
            name,
            Timestamp(1),
            home.clone(),
        )
    };
    let document =
        r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"kms:Encrypt","Resource":"*"}]}"#;
    let version = PolicyVersion {
        document: document.into(),
        creation_date: Timestamp(1),
    };
    let policy = IamResource {
        versions: BTreeMap::from([(1, version)]),
        default_version: 1,
        ..new(IamKind::Policy, "encrypts")
    };
    let group = IamResource {
        attached_policies: BTreeSet::from([policy.id]),
        ..new(IamKind::Group, "writers")
    };
    let (policy_id, group_id) = (policy.id, group.id);
    account.put(policy);
    account.put(group);
    let nobody = IamResource {
        attached_policies: BTreeSet::new(),
        ..account.user()
    };
    account.put(nobody);
    assert!(!account.may(ENCRYPT, &[]));
    let member = IamResource {
        groups: BTreeSet::from([group_id]),
        ..account.user()
    };
    account.put(member);
    assert!(account.may(ENCRYPT, &[]) && !account.may(DECRYPT, &[]));
    let bounded = IamResource {
        attached_policies: ADMINISTRATOR_ACCESS.id().into_iter().collect(),
        boundary: Some(policy_id),
        ..account.user()
    };
    account.put(bounded);
    assert!(account.may(ENCRYPT, &[]) && !account.may(DECRYPT, &[]));
    assert!(
        account
            .denial_message(DECRYPT)
            .ends_with("because no permissions boundary allows the kms:Decrypt action")
    );
}

#[test]
fn conditions_read_the_request_and_the_key() {
    let mut account = Account::new();
    account.restrict(
        r#"{"Effect":"Allow","Action":"kms:*","Resource":"*","Condition":{
            "StringEquals":{"kms:EncryptionContext:tenant":"one","aws:ResourceTag/Team":"payroll","kms:KeySpec":"SYMMETRIC_DEFAULT"},
            "Bool":{"aws:SecureTransport":"true"},"IpAddress":{"aws:SourceIp":"127.0.0.0/8"}}}"#,
    );
    assert!(account.may(ENCRYPT, &[("Tenant", "one")]));
    assert!(!account.may(ENCRYPT, &[("tenant", "two")]) && !account.may(ENCRYPT, &[]));
}

#[test]
fn key_policy_without_the_account_denies_its_administrators() {
    let mut account = Account::new();
    account.put_key_policy(
        r#"{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::111122223333:user/app"},"Action":"kms:Encrypt","Resource":"*"}"#,
    );
    assert!(account.may(ENCRYPT, &[]) && !account.may(DECRYPT, &[]));
    let administrator = super::administrator();
    let reasons = account.reasons(&administrator, ENCRYPT, &[]);
    assert!(!reasons[0].allows(), "{reasons:?}");
    assert!(
        account
            .denial_message(DECRYPT)
            .ends_with("because no resource-based policy allows the kms:Decrypt action")
    );
    account.put_key_policy(
        r#"{"Effect":"Allow","Principal":{"AWS":"111122223333"},"Action":"kms:*","Resource":"*"},
           {"Effect":"Deny","Principal":{"AWS":"arn:aws:iam::111122223333:user/app"},"Action":"kms:Decrypt","Resource":"*"}"#,
    );
    assert!(account.may(ENCRYPT, &[]) && !account.may(DECRYPT, &[]));
    assert!(account.reasons(&administrator, DECRYPT, &[])[0].allows());
    assert!(
        account
            .denial_message(DECRYPT)
            .ends_with("with an explicit deny in a resource-based policy")
    );
}

#[test]
fn key_policy_does_not_apply_to_recreated_user() {
    let mut account = Account::new();
    let arn = "arn:aws:iam::111122223333:user/app";
    account.put_key_policy(&format!(
        r#"{{"Effect":"Allow","Principal":{{"AWS":"{arn}"}},"Action":"kms:*","Resource":"*"}}"#
    ));
    let stored = account
        .state()
        .key(&account.key)
        .expect("a key")
        .policy
        .to_string();
    let old = account.user();
    assert!(stored.contains(old.id.as_str()) && !stored.contains(arn));
    assert!(display_principals(account.state(), &stored).contains(arn));
    account.identities.run(Command::DeleteAccessKey(access_key_id()));
    account.put(old.ended());
    assert!(display_principals(account.state(), &stored).contains(old.id.as_str()));
    let document = read_policy(&display_principals(account.state(), &stored), Kind::Key).expect("a policy");
    let refused =
        stored_policy(account.state(), key_owner(), &stored, &document).expect_err("the user was deleted");
    assert_eq!(
        refused.to_string(),
        format!(
            "Policy contains a statement with one or more invalid principals. {} is the id of a deleted user or role.",
            old.id
        )
    );
}

#[test]
fn creator_names_the_access_key_that_started_a_session() {
    let mut account = Account::new();
    let role = account.create_role("deploy", 3);
    let mut session = session_of(&role, "job");
    session.inherited.add_origin(account.state(), &account.caller());
    let caller = Caller::Session(Arc::new(session));
    let creator = caller.as_creator();
    assert_eq!(&creator.principal, caller.principal());
    assert_eq!(creator.access_key, Some(access_key_id()));
}

fn key_owner() -> (kms_domain::vocabulary::AccountId, Kind) {
    ("111122223333".parse().expect("an account"), Kind::Key)
}

fn session_of(role: &IamResource, name: &str) -> Session {
    Session {
        id: AccessKeyId::temporary([1; 10]),
        principal: role.session_arn(name).parse().expect("principal"),
        of: role.id,
        name: name.into(),
        policies: Vec::new(),
        managed_policies: Vec::new(),
        inherited: Default::default(),
        tags: BTreeMap::new(),
        federated: None,
        via: None,
        issuer: Default::default(),
        issued_at: Timestamp(1),
        expires_at: Timestamp(2),
    }
}

impl Account {
    /// Creates a role without permissions.
    fn create_role(&mut self, name: &str, number: u8) -> IamResource {
        let id = IamId::from_random(IamKind::Role, [number; 17]);
        let trust = r#"{"Statement":{"Effect":"Allow","Principal":{"AWS":"111122223333"},"Action":"sts:AssumeRole"}}"#;
        let role = IamResource {
            trust: Some(trust.into()),
            session_seconds_max: 3_600,
            ..IamResource::new(id, self.key.account, name, Timestamp(1), self.user().home)
        };
        self.put(role.clone());
        IamResource::clone(self.state().iam_resource(&id).expect("its row"))
    }

    fn session_may_encrypt(&self, session: Session) -> bool {
        self.reasons(&Caller::Session(Arc::new(session)), ENCRYPT, &[])[0].allows()
    }
}

#[test]
fn session_principal_does_not_match_recreated_role() {
    let mut account = Account::new();
    let old = account.create_role("deploy", 1);
    let arn = "arn:aws:sts::111122223333:assumed-role/deploy/ci";
    let statement =
        format!(r#"{{"Effect":"Allow","Principal":{{"AWS":"{arn}"}},"Action":"kms:*","Resource":"*"}}"#);
    account.put_key_policy(&statement);
    let shown = |account: &Account| {
        display_principals(
            account.state(),
            &account.state().key(&account.key).expect("a key").policy,
        )
    };
    assert!(shown(&account).contains(arn));
    assert!(
        account.session_may_encrypt(session_of(&old, "ci"))
            && !account.session_may_encrypt(session_of(&old, "other"))
    );

    account.put(old.ended());
    let text = format!(r#"{{"Statement":{statement}}}"#);
    let document = read_policy(&text, Kind::Key).expect("a policy");
    stored_policy(account.state(), key_owner(), &text, &document).expect_err("there is no such role");
    for (name, number) in [("deploy", 2), (old.id.as_str(), 3)] {
        let again = account.create_role(name, number);
        assert!(!account.session_may_encrypt(session_of(&again, "ci")), "{name}");
    }
    assert!(shown(&account).contains(&format!("assumed-role/{}/ci", old.id)));
}

#[test]
fn conditions_read_federated_claims_and_mfa_absence() {
    let mut account = Account::new();
    let role = account.create_role("job", 1);
    let provider = "arn:aws:iam::111122223333:oidc-provider/Issuer.example:8443/id";
    let federated = Session {
        federated: Some(Federated {
            provider: provider.into(),
            subject: "orders".into(),
            audience: "sts.amazonaws.com".into(),
            methods: vec!["pwd".into(), "hwk".into()],
        }),
        ..session_of(&role, "one")
    };
    let equals = |key: &str, value: &str| format!(r#""StringEquals":{{"{key}":"{value}"}}"#);
    for (condition, plain, vouched) in [
        (equals("aws:FederatedProvider", provider), false, true),
        (equals("Issuer.example:8443/id:sub", "orders"), false, true),
        (
            equals("issuer.example:8443/id:aud", "sts.amazonaws.com"),
            false,
            true,
        ),
        (equals("other.example:sub", "orders"), false, false),
        (
            r#""ForAnyValue:StringEquals":{"Issuer.example:8443/id:amr":"hwk"}"#.into(),
            false,
            true,
        ),
        (
            r#""Bool":{"aws:MultiFactorAuthPresent":"false"}"#.into(),
            true,
            false,
        ),
    ] {
        account.put_key_policy(&format!(
            r#"{{"Effect":"Allow","Principal":"*","Action":"kms:*","Resource":"*","Condition":{{{condition}}}}}"#
        ));
        let session_may_encrypt = (
            account.session_may_encrypt(session_of(&role, "one")),
            account.session_may_encrypt(federated.clone()),
        );
        assert_eq!(session_may_encrypt, (plain, vouched), "{condition}");
        assert!(!account.may(ENCRYPT, &[]), "an access key: {condition}");
    }
}

#[test]
fn deny_on_permissions_boundary_key_blocks_role_changes() {
    let mut account = Account::new();
    let role = account.create_role("job", 1);
    let boundary = ADMINISTRATOR_ACCESS.arn();
    account.put(IamResource {
        boundary: ADMINISTRATOR_ACCESS.id(),
        ..role.clone()
    });
    account.restrict(&format!(
        r#"{{"Effect":"Allow","Action":"iam:*","Resource":"*"}},
        {{"Effect":"Deny","Action":"iam:*","Resource":"*","Condition":{{"StringEquals":{{"iam:PermissionsBoundary":"{boundary}"}}}}}}"#
    ));
    let context = super::context(&account.caller());
    let may = |operation| {
        let authz_request = request(
            &context,
            Action::Iam(operation),
            vec![Resource::Iam(role.account, role.arn())],
        );
        evaluate(account.state(), &authz_request).verdict == Verdict::Allow
    };
    for operation in [
        "UpdateAssumeRolePolicy",
        "UpdateRole",
        "UpdateRoleDescription",
        "DeleteRole",
        "GetRole",
        "PutRolePolicy",
    ] {
        assert!(!may(operation), "{operation}");
    }
    assert!(may("ListRoleTags"));
}

#[test]
fn grant_allows_its_operations_until_it_is_removed() {
    let mut account = Account::new();
    account.restrict(r#"{"Effect":"Allow","Action":"kms:ListKeys","Resource":"*"}"#);
    assert!(!account.may(ENCRYPT, &[]));
    let user = account.user();
    let (key, id) = (account.key, GrantId([1; 32]));
    account.identities.run(Command::CreateGrant(Box::new(Grant {
        key,
        id,
        name: String::new(),
        creation_date: Timestamp(1),
        grantee: GrantPrincipal {
            arn: user.arn(),
            id: Some(user.id),
        },
        retiring: None,
        issuing_account: key.account,
        operations: BTreeSet::from([GrantOperation::Encrypt]),
        constraint: Some(GrantConstraint {
            is_subset: true,
            context: BTreeMap::from([("tenant".to_owned(), "one".to_owned())]),
        }),
    })));
    assert!(account.may(ENCRYPT, &[("tenant", "one")]));
    assert!(!account.may(ENCRYPT, &[]) && !account.may(DECRYPT, &[("tenant", "one")]));
    account.identities.run(Command::EndGrant(EndGrant { key, id }));
    assert!(!account.may(ENCRYPT, &[("tenant", "one")]));
}

#[test]
fn legacy_spellings_of_default_policy_still_allow_the_account() {
    let shown = display_policy(&State::default(), "", account("111122223333"));
    assert_eq!(shown, default_policy(account("111122223333")));
    let one = |statement: &str| format!(r#"{{"Version":"2012-10-17","Statement":[{statement}]}}"#);
    let root = "arn:aws:iam::111122223333:root";
    for policy in [
        shown,
        one(&format!(r#"{{"Sid":"","Effect":"Allow","Principal":{{"AWS":"{root}"}},"Action":"KMS:*","Resource":"*"}}"#)),
        one(r#"{"Effect":"Allow","Principal":{"AWS":"111122223333"},"Action":["kms:*"],"Resource":["*"],"Condition":{}}"#),
        one(&format!(
            r#"{{"Effect":"Allow","Principal":{{"AWS":["{root}"]}},"Action":["kms:*","kms:Encrypt"],"Resource":"*"}}"#
        ))
        .replace("2012", "2008"),
        format!(
            r#"{{"Id":"mine","Statement":{{"Effect":"Allow","Principal":{{"AWS":"{root}"}},"Action":"kms:*","Resource":"*"}}}}"#
        ),
    ] {
        let mut account = Account::new();
        let key = account.key;
        account.identities.run(Command::PutKeyPolicy(PutKeyPolicy { key, policy: policy.clone() }));
        assert!(account.may(DECRYPT, &[]), "{policy}");
    }
}
