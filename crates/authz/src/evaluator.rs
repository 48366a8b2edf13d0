//! The order in which a request is judged: who is let in at all, then who administers, then what policies and grants say.

use crate::facts::{FactCache, RequestFacts};
use crate::grants::find_grantee;
use crate::identity::Identity;
use crate::key_policy::{find_iam_resource, principal_named};
use crate::services::ServicePrincipals;
use crate::{Action, Caller, Decision, Reason, Request, Resource, Verdict};
use kms_domain::iam::IamResource;
use kms_domain::identity::IdentityId;
use kms_domain::key::Key;
use kms_domain::rows::{AccessKeyStatus, AccountStatus};
use kms_domain::vocabulary::{AccessKeyId, AccountId, IamKind, Principal, Timestamp};
use kms_domain::{Guard, Operation, State};
use kms_policy::{
    CallerKind, Document, Grantee, Kind, Layer, Policies, ResourcePolicy, Services, SessionArn,
};
use std::sync::LazyLock;

/// Decides one request on one copy of the state. Total: whatever cannot be decided is denied.
pub fn evaluate(state: &State, request: &Request<'_>) -> Decision {
    evaluate_with(state, request, None)
}

/// Whether a request would be allowed if the key that it is about had this policy.
pub fn would_allow(state: &State, request: &Request<'_>, key_policy: &Document) -> bool {
    evaluate_with(state, request, Some(key_policy)).verdict == Verdict::Allow
}

/// Whether any policy that applies to the caller's requests for `key` reads a condition key, in lower case.
pub fn reads_condition_key(state: &State, caller: &Caller, key: &Key, condition_key: &str) -> bool {
    let identity = Identity::of(state, caller, &mut Guard::default()).unwrap_or_default();
    let documents = identity
        .documents
        .into_iter()
        .chain(identity.boundary)
        .chain(identity.session);
    let mut documents = documents.chain(key.policy.document(Kind::Key));
    documents.any(|document| document.condition_keys().any(|read| read == condition_key))
}

/// The same, as if the key that is asked for had another policy.
fn evaluate_with(state: &State, request: &Request<'_>, key_policy: Option<&Document>) -> Decision {
    let caller = &request.context.caller;
    let mut depended_on = Guard::default();
    caller.add_to(state, &mut depended_on);
    for resource in &request.resources {
        resource.add_to(state, &mut depended_on);
    }
    let identity = Identity::of(state, caller, &mut depended_on);
    let denial = caller_denial(state, caller, request.context.time);
    let evaluation = Evaluation {
        state,
        request,
        key_policy,
    };
    let mut reasons: Vec<Reason> = match (denial, identity) {
        (Some(denial), _) => request.resources.iter().map(|_| denial).collect(),
        (None, None) => request.resources.iter().map(|_| Reason::AccessKeyEnded).collect(),
        (None, Some(identity)) => evaluation.reasons(identity, &mut depended_on),
    };
    if reasons.is_empty() {
        reasons.push(Reason::NothingNamed);
    }
    let allowed = reasons.iter().all(|reason| reason.allows());
    Decision {
        verdict: if allowed { Verdict::Allow } else { Verdict::Deny },
        reasons,
        depended_on,
    }
}

/// Why the caller may do nothing at all, whatever it asks for.
fn caller_denial(state: &State, caller: &Caller, now: Timestamp) -> Option<Reason> {
    match caller {
        // An operator is of no account, and proved by a certificate alone.
        Caller::Operator(_) => return None,
        Caller::AccessKey {
            principal,
            id,
            revision,
        } if !access_key_is_valid(state, principal, id, *revision) => return Some(Reason::AccessKeyEnded),
        Caller::Session(session) if session.ends <= now => return Some(Reason::AccessKeyEnded),
        Caller::AccessKey { .. } | Caller::Session(_) | Caller::WebIdentity(_) | Caller::Administrator(_) => {
        }
    }
    if !account_is_active(state, caller.principal().account()) {
        return Some(Reason::AccountNotActive);
    }
    is_blocked(state, caller).then_some(Reason::Blocked)
}

/// Whether this region has blocked the caller, or what it calls by.
fn is_blocked(state: &State, caller: &Caller) -> bool {
    if state.blocks().len() == 0 {
        return false;
    }
    let account = IdentityId::Account(caller.principal().account());
    let (proof, who) = match caller {
        Caller::AccessKey { id, .. } => {
            let user = state.access_key(id).and_then(|row| row.user);
            (Some(IdentityId::AccessKey(*id)), user)
        }
        Caller::Session(session) if session.lasting.has_blocked_origin(state) => return true,
        Caller::Session(session) => (None, Some(session.of)),
        Caller::Administrator(_) | Caller::WebIdentity(_) | Caller::Operator(_) => (None, None),
    };
    let all = [Some(account), proof, who.map(IdentityId::IamResource)];
    all.iter().flatten().any(|id| state.block(id).is_some())
}

fn access_key_is_valid(state: &State, principal: &Principal, id: &AccessKeyId, revision: u64) -> bool {
    state.access_key(id).is_some_and(|row| {
        let is_same = row.revision == revision && state.principal_of(row) == *principal;
        row.status == AccessKeyStatus::Active && is_same
    })
}

/// An account without a row is active: it was never made here, so that nobody can have disabled it.
fn account_is_active(state: &State, account: AccountId) -> bool {
    let row = state.account(account);
    row.is_none_or(|row| row.status == AccountStatus::Active)
}

/// What services do for those who ask them: they use keys, and look at them.
fn is_allowed_for_services(action: Action) -> bool {
    match action {
        Action::Kms(operation) => operation.uses_keys() || operation == Operation::DescribeKey,
        Action::ReEncryptFrom | Action::ReEncryptTo | Action::GetCallerIdentity => true,
        Action::Iam(_) | Action::Sts(_) | Action::Operate(_) | Action::LookupEvents => false,
    }
}

/// Whether a refusal is for the key's policy to end.
fn is_resource_policy_denial(reason: kms_policy::Reason) -> bool {
    use kms_policy::Reason::{Denied, NotAllowed, TooCostly};
    match reason {
        Denied(statement) => statement.layer == Layer::Resource,
        NotAllowed(layer) | TooCostly(layer) => layer == Layer::Resource,
        _ => false,
    }
}

/// Lets everybody in whose own policies do.
static ALLOW_ALL_KEY_POLICY: LazyLock<Option<Document>> = LazyLock::new(|| {
    let text = r#"{"Statement": {"Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "*"}}"#;
    Document::parse(text, Kind::Key).ok()
});

/// A request whose caller is let in.
struct Evaluation<'a> {
    state: &'a State,
    request: &'a Request<'a>,
    key_policy: Option<&'a Document>,
}

impl Evaluation<'_> {
    /// One for each resource.
    fn reasons(&self, identity: Identity<'_>, guard: &mut Guard) -> Vec<Reason> {
        let resources = &self.request.resources;
        let quick: Option<Vec<Reason>> = resources
            .iter()
            .map(|resource| self.decide_without_policies(&identity, resource))
            .collect();
        quick.unwrap_or_else(|| {
            let identity = identity.resolve_administrator(self.state, &self.request.context.caller);
            self.guard_rows_read_by_policies(&identity, guard);
            let reason = |resource| self.decide_with_policies(&identity, resource);
            resources.iter().map(reason).collect()
        })
    }

    /// Policies see more than the caller's rights: the user whom a certificate names, and path, tags and boundary of what is asked for.
    fn guard_rows_read_by_policies(&self, identity: &Identity<'_>, guard: &mut Guard) {
        let targets = self
            .request
            .resources
            .iter()
            .filter_map(|resource| match resource {
                Resource::Iam(_, arn) => find_iam_resource(self.state, arn).map(|row| &**row),
                _ => None,
            });
        for row in targets.chain(identity.user) {
            let read = (row.id, Some(row.revision));
            // No guard holds that names somebody who is blocked, and those have to be managed, too.
            if !guard.iam.contains(&read) && self.state.block(&IdentityId::IamResource(row.id)).is_none() {
                guard.iam.push(read);
            }
        }
    }

    /// What is clear before anybody reads a policy: that is nearly every request of an administrator.
    fn decide_without_policies(&self, identity: &Identity<'_>, resource: &Resource) -> Option<Reason> {
        let caller = &self.request.context.caller;
        let owner = resource.account();
        let has_policy = match resource {
            Resource::Key(resolved) => !resolved.key.policy.is_empty(),
            // Whoever wants to assume a role needs that role's consent.
            Resource::Role(..) => true,
            _ => false,
        } || self.key_policy.is_some();
        Some(match (caller, resource) {
            (_, Resource::Caller) => Reason::Itself,
            (Caller::Operator(_), Resource::Region) => Reason::OperatesRegion,
            (Caller::Operator(_), _) => Reason::Operator,
            (_, Resource::Region) => Reason::NoOperator,
            (Caller::Session(session), _)
                if session.via.is_some() && !is_allowed_for_services(self.request.action) =>
            {
                Reason::ServiceActs
            }
            (Caller::Session(session), Resource::Iam(..)) if session.of.kind() == IamKind::User => {
                Reason::SessionOfUser
            }
            _ if owner == Some(caller.principal().account()) && identity.is_unrestricted() && !has_policy => {
                Reason::AdministersAccount
            }
            _ => return None,
        })
    }

    fn decide_with_policies(&self, identity: &Identity<'_>, resource: &Resource) -> Reason {
        if let Some(reason) = self.decide_without_policies(identity, resource) {
            return reason;
        }
        if identity.is_incomplete {
            return Reason::PolicyMissing;
        }
        let account = self.request.context.caller.principal().account();
        let is_own = resource.account().is_none_or(|owner| owner == account);
        match self.evaluate_policies(identity, resource) {
            Ok(decision) if decision.allowed || is_own => return Reason::Policies(decision.reason),
            Err(reason) if is_own => return reason,
            _ => {}
        }
        // What its own policies say of a key that lets everybody in is for the caller to hear, whether there is that key or not.
        let open = Self {
            key_policy: ALLOW_ALL_KEY_POLICY.as_ref(),
            ..*self
        };
        let own = resource
            .as_absent()
            .map(|absent| open.evaluate_policies(identity, &absent));
        match own {
            Some(Ok(decision)) if !decision.allowed && !is_resource_policy_denial(decision.reason) => {
                Reason::Policies(decision.reason)
            }
            _ => Reason::OtherAccount,
        }
    }

    fn evaluate_policies(
        &self,
        identity: &Identity<'_>,
        resource: &Resource,
    ) -> Result<kms_policy::Decision, Reason> {
        let (state, request) = (self.state, self.request);
        let principal = request.context.caller.principal();
        let (account, owner) = (
            principal.account(),
            resource.account().unwrap_or(principal.account()),
        );
        let id = identity.user.map_or("", |user| user.id.as_str());
        let key = match resource {
            Resource::Key(resolved) => Some(&resolved.key),
            _ => None,
        };
        let key_policy_text = key.map(|key| &key.policy).filter(|policy| !policy.is_empty());
        let stored = match resource {
            Resource::Role(_, arn) => {
                let role = principal_named(state, arn).and_then(|role| role.trust.as_ref());
                Some(role.and_then(|trust| trust.document(Kind::Trust)))
            }
            _ => key_policy_text.map(|policy| policy.document(Kind::Key)),
        };
        let document = match (self.key_policy, stored) {
            (Some(other), _) => Some(other),
            (None, Some(None)) => return Err(Reason::PolicyMissing),
            (None, stored) => stored.flatten(),
        };
        let role = identity.user.filter(|row| row.kind() == IamKind::Role);
        let role_arn = role.map(IamResource::arn).unwrap_or_default();
        let (kind, grantee) = match &request.context.caller {
            Caller::Session(session) if session.of.kind() == IamKind::Role => {
                let role_arn = role_arn.as_str();
                (
                    CallerKind::Session {
                        role_arn,
                        role_id: id,
                    },
                    Grantee::Role,
                )
            }
            Caller::WebIdentity(identity) => {
                let provider = identity.provider.arn();
                (CallerKind::Federated { provider }, Grantee::User)
            }
            _ => (CallerKind::User { id }, Grantee::User),
        };
        let grant = key.and_then(|key| {
            let root = ["arn:aws:iam::", account.as_str(), ":root"].concat();
            // A grant identifies a session by the id of its role.
            let session = SessionArn::of(principal.arn()).map(|session| session.with_role(id).to_string());
            let grantees = match &session {
                Some(session) => [session.as_str(), id, &root],
                None => [id, principal.arn(), &root],
            };
            Some(match find_grantee(state, request, key.name, &grantees)? {
                named if named == root => Grantee::Account,
                named if Some(named) == session.as_deref() => Grantee::Session,
                _ => grantee,
            })
        });
        let services = ServicePrincipals::of(state, request.context);
        let facts = RequestFacts {
            state,
            request,
            identity,
            resource,
            caller: (principal.arn(), id),
            service_names: &services.own,
            cache: FactCache::default(),
        };
        let caller = kms_policy::Caller {
            account: account.as_str(),
            arn: principal.arn(),
            kind,
            services: Services {
                own: &services.own,
                via: &services.via,
            },
        };
        let policy_request = kms_policy::Request {
            caller,
            action: &request.action.to_string(),
            resource: &resource.arn(&request.context.region),
            owner: owner.as_str(),
            facts: &facts,
        };
        let needs_resource_policy = owner != account && grant.is_none() && self.key_policy.is_none();
        if needs_resource_policy
            && !document.is_some_and(|document| resource_policy_allows(document, &policy_request))
        {
            return Err(Reason::OtherAccount);
        }
        let policies = Policies {
            identity: &identity.documents,
            boundary: identity.boundary,
            session: &identity.session,
            grant,
            ..resource_policy_only(document)
        };
        Ok(kms_policy::decide(&policy_request, &policies))
    }
}

/// Whether a key's or role's policy lets a caller of another account in, whatever that account says. It is asked first, so that the time of a
/// refusal tells nothing: a policy that does not name the caller is not gone through, and the caller's own policies, which it can make as slow as
/// it likes for one tag or key spec, never see a key that is closed to it.
fn resource_policy_allows(document: &Document, policy_request: &kms_policy::Request<'_>) -> bool {
    document.may_let_in(&policy_request.caller)
        && !is_resource_policy_denial(
            kms_policy::decide(policy_request, &resource_policy_only(Some(document))).reason,
        )
}

/// The policy of a resource, and no other.
fn resource_policy_only(document: Option<&Document>) -> Policies<'_> {
    Policies {
        resource: document.map(|document| ResourcePolicy {
            document,
            ids: &|_| None,
        }),
        identity: &[],
        boundary: None,
        session: &[],
        grant: None,
    }
}
