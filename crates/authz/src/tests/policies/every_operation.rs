//! Tests every KMS operation under every type of policy. One test fails if the table omits an operation.

use super::{Account, account};
use crate::{Action, Caller, Resource, Session, Verdict, evaluate};
use kms_domain::model::grant::{Grant, GrantPrincipal};
use kms_domain::model::iam::{ADMINISTRATOR_ACCESS, IamResource, PolicyVersion};
use kms_domain::vocabulary::{AccessKeyId, GrantId, GrantOperation, IamId, IamKind, KeyReference, Timestamp};
use kms_domain::{Command, Operation};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// An operation's target, and how principals other than the owner can get access. See
/// <https://docs.aws.amazon.com/kms/latest/developerguide/kms-api-permissions-reference.html>.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum On {
    /// The account. Only identity-based policies apply.
    Account,
    /// A key, without cross-account access.
    Key,
    /// A key, with cross-account access through the key policy. A grant cannot allow the operation or, for
    /// CreateGrant, allows it only in part.
    KeyAcross,
    /// A key, with cross-account access through the key policy or a grant.
    KeyByGrant,
    /// A grant. A key policy cannot allow retiring it.
    Grant,
}

const TABLE: &[(On, &[Operation])] = {
    use Operation as O;
    &[
        (
            On::Account,
            &[
                O::CreateKey,
                O::ListKeys,
                O::ListAliases,
                O::GenerateRandom,
                O::ListRetirableGrants,
                O::CreateCustomKeyStore,
                O::DescribeCustomKeyStores,
                O::UpdateCustomKeyStore,
                O::DeleteCustomKeyStore,
                O::ConnectCustomKeyStore,
                O::DisconnectCustomKeyStore,
            ],
        ),
        (
            On::Key,
            &[
                O::EnableKey,
                O::DisableKey,
                O::ScheduleKeyDeletion,
                O::CancelKeyDeletion,
                O::UpdateKeyDescription,
                O::GetKeyLastUsage,
                O::EnableKeyRotation,
                O::DisableKeyRotation,
                O::RotateKeyOnDemand,
                O::ListKeyRotations,
                O::GetParametersForImport,
                O::ImportKeyMaterial,
                O::DeleteImportedKeyMaterial,
                O::ReplicateKey,
                O::UpdatePrimaryRegion,
                O::CreateAlias,
                O::UpdateAlias,
                O::DeleteAlias,
                O::TagResource,
                O::UntagResource,
                O::ListResourceTags,
                O::GetKeyPolicy,
                O::PutKeyPolicy,
                O::ListKeyPolicies,
            ],
        ),
        (
            On::KeyAcross,
            &[
                O::GetKeyRotationStatus,
                O::ListGrants,
                O::RevokeGrant,
                O::CreateGrant,
            ],
        ),
        (
            On::KeyByGrant,
            &[
                O::DescribeKey,
                O::Encrypt,
                O::Decrypt,
                O::ReEncrypt,
                O::GenerateDataKey,
                O::GenerateDataKeyWithoutPlaintext,
                O::GenerateDataKeyPair,
                O::GenerateDataKeyPairWithoutPlaintext,
                O::Sign,
                O::Verify,
                O::GenerateMac,
                O::VerifyMac,
                O::DeriveSharedSecret,
                O::Encapsulate,
                O::Decapsulate,
                O::GetPublicKey,
            ],
        ),
        (On::Grant, &[O::RetireGrant]),
    ]
};

const ALL_OF_KMS: &str = r#"{"Effect":"Allow","Action":"kms:*","Resource":"*"}"#;
const NOTHING_OF_KMS: &str = r#"{"Effect":"Allow","Action":"sts:*","Resource":"*"}"#;
const DENIAL: &str = r#"{"Effect":"Deny","Action":"kms:*","Resource":"*"}"#;

fn document(statements: &str) -> String {
    format!(r#"{{"Version":"2012-10-17","Statement":[{statements}]}}"#)
}

/// A key policy statement that allows `principal` everything.
fn key_policy(principal: &str) -> String {
    format!(r#"{{"Effect":"Allow","Principal":{{"AWS":"{principal}"}},"Action":"kms:*","Resource":"*"}}"#)
}

impl Account {
    fn decides(&self, caller: &Caller, on: On, operation: Operation) -> bool {
        let resource = match on {
            On::Account => Resource::Account(account("111122223333")),
            _ => {
                let reference = KeyReference::KeyId(self.key.key_id);
                let resolved = self.state().resolve(self.key.account, &reference);
                Resource::Key(resolved.expect("the key"))
            }
        };
        let action = match operation {
            Operation::ReEncrypt => Action::ReEncryptTo,
            operation => Action::Kms(operation),
        };
        let context = super::super::context(caller);
        let authz_request = super::request(&context, action, vec![resource]);
        evaluate(self.state(), &authz_request).verdict == Verdict::Allow
    }

    /// Asserts that the caller is allowed exactly the operations for which `expected` is true.
    fn expect(&self, what: &str, caller: &Caller, expected: impl Fn(On) -> bool) {
        for (on, operations) in TABLE {
            for operation in *operations {
                let decided = self.decides(caller, *on, *operation);
                assert_eq!(decided, expected(*on), "{operation:?} with {what}");
            }
        }
    }

    fn new_row(&self, kind: IamKind, name: &str) -> IamResource {
        let id = IamId::from_random(kind, [9; 17]);
        IamResource::new(id, self.key.account, name, Timestamp(1), self.user().home)
    }

    fn grant_everything(&mut self) {
        let user = self.user();
        let grant = Grant {
            key: self.key,
            id: GrantId([1; 32]),
            name: String::new(),
            creation_date: Timestamp(1),
            grantee: GrantPrincipal {
                arn: user.arn(),
                id: Some(user.id),
            },
            retiring: None,
            issuing_account: self.key.account,
            operations: GrantOperation::ALL.iter().copied().collect(),
            constraint: None,
        };
        self.identities.run(Command::CreateGrant(Box::new(grant)));
    }
}

#[test]
fn table_lists_every_operation_once() {
    let all = TABLE.iter().flat_map(|(_, operations)| *operations).copied();
    let listed: Vec<Operation> = all.collect();
    assert_eq!(listed.len(), Operation::ALL.len());
    let listed: BTreeSet<Operation> = listed.into_iter().collect();
    assert_eq!(listed, Operation::ALL.iter().copied().collect());
}

#[test]
fn identity_and_key_policies_decide_user_requests() {
    let mut account = Account::new();
    let user = "arn:aws:iam::111122223333:user/app";
    account.restrict(NOTHING_OF_KMS);
    account.expect("nothing that allows", &account.caller(), |_| false);
    account.restrict(ALL_OF_KMS);
    account.expect("delegation to its policy", &account.caller(), |_| true);
    account.restrict(&format!("{ALL_OF_KMS},{DENIAL}"));
    account.expect("a denial over its policy", &account.caller(), |_| false);

    account.restrict(NOTHING_OF_KMS);
    account.put_key_policy(&key_policy(user));
    let by_key = |on| !matches!(on, On::Account | On::Grant);
    account.expect("a key policy", &account.caller(), by_key);
    account.restrict(DENIAL);
    account.expect("a denial over the key policy", &account.caller(), |_| false);
}

#[test]
fn grant_allows_only_grantable_operations() {
    let mut account = Account::new();
    account.restrict(NOTHING_OF_KMS);
    account.grant_everything();
    account.expect("a grant", &account.caller(), |on| on == On::KeyByGrant);
    account.restrict(DENIAL);
    account.expect("a denial over the grant", &account.caller(), |_| false);
}

#[test]
fn group_policy_allows_and_boundary_restricts() {
    let mut account = Account::new();
    let group = IamResource {
        inline_policies: BTreeMap::from([("all".to_owned(), document(ALL_OF_KMS).as_str().into())]),
        ..account.new_row(IamKind::Group, "all")
    };
    let version = PolicyVersion {
        document: document(NOTHING_OF_KMS).as_str().into(),
        creation_date: Timestamp(1),
    };
    let boundary = IamResource {
        versions: BTreeMap::from([(1, version)]),
        default_version: 1,
        ..account.new_row(IamKind::Policy, "boundary")
    };
    let (group_id, boundary_id) = (group.id, boundary.id);
    account.put(group);
    account.put(boundary);
    let member = IamResource {
        attached_policies: BTreeSet::new(),
        groups: BTreeSet::from([group_id]),
        ..account.user()
    };
    account.put(member.clone());
    account.expect("a group's policy", &account.caller(), |_| true);
    account.put(IamResource {
        boundary: Some(boundary_id),
        ..account.user()
    });
    account.expect("a boundary", &account.caller(), |_| false);
}

#[test]
fn session_is_limited_by_role_and_session_policy() {
    let mut account = Account::new();
    let role = IamResource {
        attached_policies: ADMINISTRATOR_ACCESS.id().into_iter().collect(),
        trust: Some(
            document(&key_policy("111122223333").replace("kms:*", "sts:AssumeRole"))
                .as_str()
                .into(),
        ),
        session_seconds_max: 3_600,
        ..account.new_row(IamKind::Role, "job")
    };
    let session = |policies: &[&str]| {
        Caller::Session(Arc::new(Session {
            id: AccessKeyId::temporary([1; 10]),
            principal: "arn:aws:sts::111122223333:assumed-role/job/one"
                .parse()
                .expect("principal"),
            of: role.id,
            name: "one".into(),
            policies: policies
                .iter()
                .map(|text| document(text).as_str().into())
                .collect(),
            managed_policies: Vec::new(),
            inherited: Default::default(),
            tags: BTreeMap::new(),
            federated: None,
            via: None,
            issuer: Default::default(),
            issued_at: Timestamp(1),
            expires_at: Timestamp(2),
        }))
    };
    account.expect("a role that is not there", &session(&[]), |_| false);
    account.put(role.clone());
    account.expect("a role", &session(&[]), |_| true);
    account.expect("a session policy", &session(&[NOTHING_OF_KMS]), |_| false);
    account.expect("a denial in the session", &session(&[ALL_OF_KMS, DENIAL]), |_| {
        false
    });
}

#[test]
fn cross_account_access_requires_the_key_policy() {
    let mut account = Account::new();
    let outsider = Caller::Administrator("arn:aws:iam::444455556666:user/bob".parse().expect("principal"));
    account.expect("a key of another account", &outsider, |_| false);
    account.put_key_policy(&key_policy("444455556666"));
    let across = |on| matches!(on, On::KeyAcross | On::KeyByGrant);
    account.expect("the consent of another account's key", &outsider, across);
}
