//! Tests of administrators, operators, caller validity and guards.

mod policies;
mod policy_check;
mod web_identity;

use crate::{
    Action, Authorized, Caller, Context, Decision, Denied, Parameters, Reason, Request, Resource, Ruling,
    Verdict, authorize, evaluate,
};
use kms_domain::model::command::{
    Bootstrap, CreateAccessKey, CreateAccount, SetAccessKeyStatus, SetAccountStatus,
};
use kms_domain::model::key::{KeyName, WrappedMaterial};
use kms_domain::model::rows::{HpkeKeyRow, WrappingKeyRow};
use kms_domain::vocabulary::{AccessKeyId, AccountId, Incarnation, KeyId, Timestamp};
use kms_domain::{Command, Guard, KmsError, Operation, Proposal, State};
use std::sync::Arc;

fn account(text: &str) -> AccountId {
    text.parse().expect("account")
}

fn administrator() -> Caller {
    Caller::Administrator("arn:aws:iam::111122223333:user/alice".parse().expect("principal"))
}

fn key_of(owner: &str) -> KeyName {
    KeyName {
        account: account(owner),
        key_id: KeyId::uuid([7; 16]),
    }
}

fn context(caller: &Caller) -> Context {
    Context {
        caller: caller.clone(),
        source: [127, 0, 0, 1].into(),
        time: Timestamp(1),
        region: "us-east-1".parse().expect("region"),
        addressed_region: None,
        is_secure: true,
        user_agent: None,
        services: Default::default(),
    }
}

fn request(context: &Context, action: Action, resources: Vec<Resource>) -> Request<'_> {
    Request {
        context,
        action,
        resources,
        encryption_context: None,
        tags: None,
        parameters: Parameters::NONE,
        grant: None,
    }
}

const DELETION: Action = Action::Kms(Operation::ScheduleKeyDeletion);

fn decide(state: &State, caller: &Caller, resources: Vec<Resource>) -> Decision {
    evaluate(state, &request(&context(caller), DELETION, resources))
}

/// Returns the ruling on a request, whether it is allowed or denied.
fn rule(state: &State, request: Request<'_>) -> Arc<Ruling> {
    let decided = authorize(&Arc::new(state.clone()), request);
    Arc::clone(decided.as_ref().map_or_else(Denied::ruling, Authorized::ruling))
}

fn try_authorize(state: &State, caller: &Caller, resources: Vec<Resource>) -> Result<Authorized, Denied> {
    let state = Arc::new(state.clone());
    authorize(&state, request(&context(caller), DELETION, resources))
}

#[test]
fn administrator_is_allowed_everything_in_own_account() {
    let caller = administrator();
    for operation in Operation::ALL {
        let (context, own) = (context(&caller), Resource::Account(account("111122223333")));
        let authz_request = request(&context, Action::Kms(*operation), vec![own.clone()]);
        let authorized = authorize(&Arc::default(), authz_request).expect("allowed");
        let ruling = authorized.ruling();
        assert_eq!(
            (&ruling.caller, ruling.action),
            (&caller, Action::Kms(*operation))
        );
        assert_eq!(ruling.resources, [own]);
        assert_eq!(ruling.decision.reasons, [Reason::AdministersAccount]);
    }
}

#[test]
fn one_cross_account_resource_denies_the_whole_request() {
    let caller = administrator();
    let own = || Resource::AbsentKey(key_of("111122223333"));
    let foreign = || Resource::AbsentKey(key_of("999999999999"));
    for resources in [vec![foreign()], vec![own(), foreign()], vec![foreign(), own()]] {
        let decision = decide(&State::default(), &caller, resources);
        assert_eq!(decision.verdict, Verdict::Deny);
        assert!(decision.reasons.contains(&Reason::OtherAccount));
    }
}

#[test]
fn operator_key_access_and_empty_requests_are_denied() {
    let caller = Caller::Operator("arn:aws:iam::111122223333:user/op".parse().expect("principal"));
    let own = Resource::Account(account("111122223333"));
    let decision = decide(&State::default(), &caller, vec![own]);
    assert_eq!(
        (decision.verdict, decision.reasons),
        (Verdict::Deny, vec![Reason::Operator])
    );
    let caller = administrator();
    let decision = decide(&State::default(), &caller, Vec::new());
    assert_eq!(decision.verdict, Verdict::Deny);
}

#[test]
fn region_is_operator_only_and_own_identity_is_always_allowed() {
    let operator = Caller::Operator(
        "arn:aws:iam::000000000000:operator/op"
            .parse()
            .expect("principal"),
    );
    let reasons =
        |caller: &Caller, resource: Resource| decide(&State::default(), caller, vec![resource]).reasons;
    assert_eq!(reasons(&operator, Resource::Region), [Reason::OperatesRegion]);
    assert_eq!(
        reasons(&administrator(), Resource::Region),
        [Reason::NotAnOperator]
    );
    for caller in [operator, administrator()] {
        assert_eq!(reasons(&caller, Resource::Caller), [Reason::OwnIdentity]);
        for resource in [Resource::Region, Resource::Caller] {
            let decision = decide(&State::default(), &caller, vec![resource]);
            let allows = decision.reasons.iter().all(|reason| reason.allows());
            assert_eq!(decision.verdict == Verdict::Allow, allows);
        }
    }
}

#[test]
fn denial_does_not_reveal_whether_the_key_exists() {
    let caller = administrator();
    let foreign = Resource::AbsentKey(key_of("999999999999"));
    let denied = try_authorize(&State::default(), &caller, vec![foreign]).expect_err("denied");
    let error = KmsError::from(denied);
    assert_eq!(error.exception(), "AccessDeniedException");
    let text = "User: arn:aws:iam::111122223333:user/alice is not authorized to perform: \
                kms:ScheduleKeyDeletion on this resource because the resource does not exist in this Region, no resource-based \
                policies allow access, or a resource-based policy explicitly denies access";
    assert_eq!(error.to_string(), text);
}

#[test]
fn guard_lists_all_rows_read_including_absent_ones() {
    let caller = administrator();
    let name = key_of("111122223333");
    let alias: kms_domain::vocabulary::AliasName = "alias/a".parse().expect("alias");
    let resources = vec![
        Resource::AbsentKey(name),
        Resource::Alias(name.account, alias.clone()),
        Resource::Account(name.account),
    ];
    let authorized = try_authorize(&State::default(), &caller, resources).expect("allowed");
    let guard = authorized.guard();
    assert_eq!(guard.keys, [(name, None)]);
    assert_eq!(guard.aliases, [(name.account, alias, None)]);
}

/// A region with account 111122223333 and one access key for its user.
struct Identities {
    state: State,
    log_index: u64,
}

const USER: &str = "arn:aws:iam::111122223333:user/app";

impl Identities {
    fn new() -> Self {
        let mut identities = Self {
            state: State::default(),
            log_index: 0,
        };
        identities.run(bootstrap());
        identities.run(Command::CreateAccount(CreateAccount {
            id: account("111122223333"),
            name: "Payroll".into(),
        }));
        identities.run(Command::CreateAccessKey(Box::new(CreateAccessKey {
            id: access_key_id(),
            principal: USER.parse().expect("principal"),
            secret: WrappedMaterial {
                wrapping_key: 1,
                bytes: [0; 40].into(),
            },
            user: None,
            creator: None,
        })));
        identities
    }

    fn run(&mut self, command: Command) {
        self.run_under(Guard::default(), command).expect("applied");
    }

    fn run_under(&mut self, guard: Guard, command: Command) -> Result<(), KmsError> {
        self.log_index += 1;
        let proposal = Proposal {
            time: Timestamp(1),
            principal: None,
            request: None,
            guard,
            command,
        };
        self.state.apply(self.log_index, &proposal).result.map(drop)
    }

    fn set_account(&mut self, enabled: bool) {
        let id = account("111122223333");
        self.run(Command::SetAccountStatus(SetAccountStatus { id, enabled }));
    }

    fn set_access_key(&mut self, enabled: bool) {
        let id = access_key_id();
        self.run(Command::SetAccessKeyStatus(SetAccessKeyStatus { id, enabled }));
    }

    fn decide(&self, caller: &Caller) -> (Verdict, Vec<Reason>) {
        let own = Resource::Account(account("111122223333"));
        let decision = decide(&self.state, caller, vec![own]);
        (decision.verdict, decision.reasons)
    }
}

fn access_key_id() -> AccessKeyId {
    AccessKeyId::from_random([7; 10])
}

fn signer() -> Caller {
    Caller::AccessKey {
        principal: USER.parse().expect("principal"),
        id: access_key_id(),
    }
}

fn bootstrap() -> Command {
    Command::Bootstrap(Bootstrap {
        cluster: "test".into(),
        region: "us-east-1".parse().expect("region"),
        incarnation: Incarnation([1; 16]),
        wrapping_key: WrappingKeyRow {
            id: 1,
            root_key_id: [1; 16],
            wrapped: [0; 40].into(),
            retired: false,
        },
        hpke_key: HpkeKeyRow {
            id: 1,
            public: [2; 32].into(),
            private_wrapped: [3; 60].into(),
            valid_until: Timestamp(1),
            signature: [4; 64].into(),
        },
        signing_public: [5; 32],
        signing_private_wrapped: [6; 60].into(),
        feature_level: 1,
        is_witness: false,
    })
}

fn allowed() -> (Verdict, Vec<Reason>) {
    (Verdict::Allow, vec![Reason::AdministersAccount])
}

fn denied(reason: Reason) -> (Verdict, Vec<Reason>) {
    (Verdict::Deny, vec![reason])
}

#[test]
fn active_access_key_administers_only_its_own_account() {
    let identities = Identities::new();
    assert_eq!(identities.decide(&signer()), allowed());
    let foreign = Resource::AbsentKey(key_of("999999999999"));
    let decision = decide(&identities.state, &signer(), vec![foreign]);
    assert_eq!(decision.reasons, [Reason::OtherAccount]);
}

#[test]
fn access_key_is_denied_only_while_inactive_or_deleted() {
    let mut identities = Identities::new();
    let ended = denied(Reason::AccessKeyEnded);
    identities.set_access_key(false);
    assert_eq!(identities.decide(&signer()), ended);
    identities.set_access_key(true);
    assert_eq!(identities.decide(&signer()), allowed());
    identities.run(Command::DeleteAccessKey(access_key_id()));
    assert_eq!(identities.decide(&signer()), ended);
    let nobody = State::default();
    let own = Resource::Account(account("111122223333"));
    let decision = decide(&nobody, &signer(), vec![own]);
    assert_eq!(decision.reasons, [Reason::AccessKeyEnded]);
}

#[test]
fn access_key_is_denied_for_another_principal() {
    let identities = Identities::new();
    let other = Caller::AccessKey {
        principal: "arn:aws:iam::111122223333:user/other".parse().expect("principal"),
        id: access_key_id(),
    };
    assert_eq!(identities.decide(&other), denied(Reason::AccessKeyEnded));
}

#[test]
fn disabled_or_deleted_account_denies_all_callers() {
    let mut identities = Identities::new();
    identities.set_account(false);
    for caller in [signer(), administrator()] {
        assert_eq!(identities.decide(&caller), denied(Reason::AccountNotActive));
    }
    identities.set_account(true);
    for caller in [signer(), administrator()] {
        assert_eq!(identities.decide(&caller), allowed());
    }
    identities.set_access_key(false);
    identities.run(Command::DeleteAccount(account("111122223333")));
    assert_eq!(
        identities.decide(&administrator()),
        denied(Reason::AccountNotActive)
    );
}

#[test]
fn invalid_signer_gets_authentication_error_not_access_denied() {
    let mut identities = Identities::new();
    let refusal = |identities: &Identities, caller: &Caller| {
        let own = Resource::Account(account("111122223333"));
        let denied = try_authorize(&identities.state, caller, vec![own]).expect_err("denied");
        KmsError::from(denied)
    };
    identities.set_access_key(false);
    assert_eq!(refusal(&identities, &signer()), KmsError::AccessKeyEnded);
    identities.set_access_key(true);
    identities.set_account(false);
    assert_eq!(refusal(&identities, &signer()), KmsError::AccessKeyEnded);
    let certificate = refusal(&identities, &administrator());
    assert_eq!(certificate.exception(), "AccessDeniedException");
}

#[test]
fn guard_lists_access_key_and_account_even_if_absent() {
    let identities = Identities::new();
    let id = account("111122223333");
    let guard_of = |state: &State, caller: &Caller| {
        let context = context(caller);
        let guard = rule(state, request(&context, DELETION, vec![Resource::Account(id)])).guard(state);
        (guard.access_keys, guard.accounts)
    };
    let read = (vec![(access_key_id(), Some(1))], vec![(id, Some(1))]);
    assert_eq!(guard_of(&identities.state, &signer()), read);
    let absent = (vec![(access_key_id(), None)], vec![(id, None)]);
    assert_eq!(guard_of(&State::default(), &signer()), absent);
    let certificate = (Vec::new(), vec![(id, Some(1))]);
    assert_eq!(guard_of(&identities.state, &administrator()), certificate);
}
