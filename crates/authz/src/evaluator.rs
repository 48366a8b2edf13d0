//! Evaluates a request in three steps: checks that the caller is valid, handles administrators and operators,
//! and then applies policies and grants.

use crate::addressed_region::enforce_addressed_settings;
use crate::disputes::{enforce_disputes, iam_records, returned_states};
use crate::facts::{FactCache, RequestFacts};
use crate::grants::{GranteeNames, find_grantee};
use crate::guests::{is_allowed_for_guests, stand_in_serves};
use crate::hypothesis::{Grants, Hypothesis};
use crate::identity::Identity;
use crate::key_policy::{find_iam_resource, find_principal};
use crate::services::ServicePrincipals;
use crate::{Action, Caller, Context, Decision, Issuer, Reason, Request, Resource, Verdict};
use kms_domain::model::iam::IamResource;
use kms_domain::model::identity::IdentityId;
use kms_domain::model::identity::{AccessKeyStatus, AccountStatus};
use kms_domain::model::key::Key;
use kms_domain::model::peer_keys::PeerKey;
use kms_domain::vocabulary::{AccessKeyId, AccountId, IamKind, Principal, RegionName};
use kms_domain::{Guard, Operation, State};
use kms_policy::{CallerKind, Document, Grantee, Kind, Layer, Policies, ResourcePolicy, Services};
use std::sync::LazyLock;

/// Evaluates a request against one snapshot of the state. This never fails: a request that cannot be
/// evaluated is denied.
pub fn evaluate(state: &State, request: &Request<'_>) -> Decision {
    evaluate_assuming(state, request, None)
}

/// Like [`evaluate`], for a request that may be hypothetical.
pub(crate) fn evaluate_assuming(
    state: &State,
    request: &Request<'_>,
    hypothesis: Option<&Hypothesis<'_>>,
) -> Decision {
    let overrides = Overrides {
        hypothesis,
        ..Overrides::default()
    };
    let mut decision = evaluate_with(state, request, overrides);
    if state.has_disputes() {
        enforce_disputes(state, request, overrides, &mut decision);
    }
    enforce_addressed_settings(state, request, overrides, &mut decision);
    decision
}

/// Whether the request would be allowed if its key had `key_policy`.
pub fn would_allow(state: &State, request: &Request<'_>, key_policy: &Document) -> bool {
    let overrides = Overrides {
        key_policy: Some(key_policy),
        ..Overrides::default()
    };
    evaluate_with(state, request, overrides).verdict == Verdict::Allow
}

/// Whether any policy that applies to the caller's requests for `key` reads `condition_key`, which must be in
/// lower case. The enforced values of disputed settings count too.
pub fn reads_condition_key(state: &State, caller: &Caller, key: &Key, condition_key: &str) -> bool {
    if current_policies_read(state, caller, key, condition_key) {
        return true;
    }

    let views = returned_states(state, |view| {
        let mut guard = Guard::default();
        Identity::of(view, caller, &mut guard);
        let mut records = iam_records(&guard);
        records.push(key.name.into());
        records
    });
    views.iter().any(|view| {
        view.key(&key.name)
            .is_some_and(|key| current_policies_read(view, caller, key, condition_key))
    })
}

fn current_policies_read(state: &State, caller: &Caller, key: &Key, condition_key: &str) -> bool {
    let identity = Identity::of(state, caller, &mut Guard::default()).unwrap_or_default();
    let documents = identity
        .documents
        .into_iter()
        .chain(identity.boundary)
        .chain(identity.session);
    let mut documents = documents.chain(key.policy.document(Kind::Key));
    documents.any(|document| document.condition_keys().any(|read| read == condition_key))
}

/// The substitutes that an evaluation uses for the stored rows and the request's values.
#[derive(Clone, Copy, Default)]
pub(crate) struct Overrides<'a> {
    /// Replaces the policy of the requested key.
    pub(crate) key_policy: Option<&'a Document>,
    /// The request is evaluated in this copy's region, with its aliases and grants.
    pub(crate) peer_key: Option<&'a PeerKey>,
    pub(crate) hypothesis: Option<&'a Hypothesis<'a>>,
}

/// Evaluates a request with one version of each policy, so without disputes or the addressed region's settings.
pub(crate) fn evaluate_with(state: &State, request: &Request<'_>, overrides: Overrides<'_>) -> Decision {
    let caller = &request.context.caller;
    let mut depended_on = Guard::default();
    let identity = Identity::of(state, caller, &mut depended_on);
    let denial = caller_denial(state, request.context);
    let evaluation = Evaluation {
        state,
        request,
        key_policy: overrides.key_policy,
        peer_key: overrides.peer_key,
        hypothesis: overrides.hypothesis,
    };
    let mut reasons: Vec<Reason> = match (denial, identity) {
        (Some(denial), _) => request.resources.iter().map(|_| denial).collect(),
        (None, None) => request.resources.iter().map(|_| Reason::AccessKeyEnded).collect(),
        (None, Some(identity)) => evaluation.reasons(identity, &mut depended_on),
    };
    if reasons.is_empty() {
        reasons.push(Reason::NoResource);
    }
    let allowed = reasons.iter().all(|reason| reason.allows());
    Decision {
        verdict: if allowed { Verdict::Allow } else { Verdict::Deny },
        reasons,
        iam_rows: depended_on.iam,
    }
}

/// Returns the reason to deny every request of this caller, if there is one.
fn caller_denial(state: &State, context: &Context) -> Option<Reason> {
    let caller = &context.caller;
    let now = context.time;
    match caller {
        // An operator belongs to no account and is authenticated only by a certificate.
        Caller::Operator(_) => return None,
        Caller::AccessKey { principal, id } if !access_key_is_valid(state, principal, id) => {
            return Some(Reason::AccessKeyEnded);
        }
        Caller::Session(session) if session.expires_at <= now => return Some(Reason::AccessKeyEnded),
        Caller::KmipClient { principal, user }
            if state
                .iam_resource(user)
                .is_none_or(|row| row.account != principal.account()) =>
        {
            return Some(Reason::AccessKeyEnded);
        }
        Caller::AccessKey { .. }
        | Caller::Session(_)
        | Caller::WebIdentity(_)
        | Caller::Administrator(_)
        | Caller::KmipClient { .. }
        | Caller::ProxyStore { .. } => {}
    }
    if !account_is_active(state, caller.principal().account()) {
        return Some(Reason::AccountNotActive);
    }
    is_blocked(state, context).then_some(Reason::Blocked)
}

/// Whether a deny list contains the caller's account, access key, user or role, or an origin of its
/// session.
pub fn is_blocked(state: &State, context: &Context) -> bool {
    let caller = &context.caller;
    let addressed = context.addressed_region.as_ref();
    if state.blocks().len() == 0 && addressed.is_none() {
        return false;
    }
    let is_listed = |id: &IdentityId| state.is_blocked(*id, addressed);
    let account = IdentityId::Account(caller.principal().account());
    let (proof, who) = match caller {
        Caller::AccessKey { id, .. } => {
            let user = state.access_key(id).and_then(|row| row.user);
            (Some(IdentityId::AccessKey(*id)), user)
        }
        Caller::Session(session) if session.inherited.origins.iter().any(is_listed) => return true,
        Caller::Session(session) => (None, Some(session.of)),
        Caller::KmipClient { user, .. } => (None, Some(*user)),
        Caller::Administrator(_)
        | Caller::WebIdentity(_)
        | Caller::Operator(_)
        | Caller::ProxyStore { .. } => (None, None),
    };
    let all = [Some(account), proof, who.map(IdentityId::IamResource)];
    all.iter().flatten().any(is_listed)
}

/// Whether the access key is active and still authenticates `principal`. Its row may have changed since the
/// signature was verified, as it does in a failover. That is harmless, because an id never gets another secret.
fn access_key_is_valid(state: &State, principal: &Principal, id: &AccessKeyId) -> bool {
    state
        .access_key(id)
        .is_some_and(|row| row.status == AccessKeyStatus::Active && state.principal_of(row) == *principal)
}

/// An account without a row counts as active: it was never created here, so it cannot have been disabled.
fn account_is_active(state: &State, account: AccountId) -> bool {
    let row = state.account(account);
    row.is_none_or(|row| row.status == AccountStatus::Active)
}

/// The region that policies see. A partner decides on a protected key as its owner would. It also creates, lists and
/// names keys as the addressed region would, so that a failover gives no caller further permissions.
fn deciding_region<'r>(request: &'r Request<'_>, resource: &'r Resource) -> &'r RegionName {
    let other = match (resource, request.action) {
        (Resource::Key(resolved), _) => resolved.key.owner(),
        (_, Action::Kms(operation)) if !stand_in_serves(operation) => {
            request.context.addressed_region.as_ref()
        }
        _ => None,
    };
    other.unwrap_or(&request.context.region)
}

/// Whether a service may perform the action on a caller's behalf. Services may use and describe keys.
fn is_allowed_for_services(action: Action) -> bool {
    match action {
        Action::Kms(operation) => operation.uses_keys() || operation == Operation::DescribeKey,
        Action::ReEncryptFrom | Action::ReEncryptTo | Action::GetCallerIdentity => true,
        Action::Kmip(_)
        | Action::KmipUnknown
        | Action::Iam(_)
        | Action::Sts(_)
        | Action::Operate(_)
        | Action::LookupEvents => false,
    }
}

/// Whether the denial is caused by the resource's own policy.
fn is_resource_policy_denial(reason: kms_policy::Reason) -> bool {
    use kms_policy::Reason::{Denied, NotAllowed, TooCostly};
    match reason {
        Denied(statement) => statement.layer == Layer::Resource,
        NotAllowed(layer) | TooCostly(layer) => layer == Layer::Resource,
        _ => false,
    }
}

/// A key policy that allows every principal, so that only the caller's own policies decide.
static ALLOW_ALL_KEY_POLICY: LazyLock<Option<Document>> = LazyLock::new(|| {
    let text = r#"{"Statement": {"Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "*"}}"#;
    Document::parse(text, Kind::Key).ok()
});

/// The evaluation of a request whose caller has passed the validity checks.
struct Evaluation<'a> {
    state: &'a State,
    request: &'a Request<'a>,
    key_policy: Option<&'a Document>,
    peer_key: Option<&'a PeerKey>,
    hypothesis: Option<&'a Hypothesis<'a>>,
}

impl Evaluation<'_> {
    /// Returns one reason for each resource.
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

    /// Adds the extra rows that policy evaluation reads to the guard: the user that a certificate names, and
    /// the targeted IAM resources, whose path, tags and boundary affect the result.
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
            // A guard that lists a blocked identity always fails, but blocked identities must remain
            // manageable.
            if !guard.iam.contains(&read) && self.state.block(&IdentityId::IamResource(row.id)).is_none() {
                guard.iam.push(read);
            }
        }
    }

    /// Decides the cases that need no policy evaluation, which include almost all requests of administrators.
    fn decide_without_policies(&self, identity: &Identity<'_>, resource: &Resource) -> Option<Reason> {
        let caller = &self.request.context.caller;
        if let Caller::Session(session) = caller
            && let Issuer::Guest(issuer) = &session.issuer
            && !is_allowed_for_guests(issuer, self.request.action, resource)
        {
            return Some(Reason::NotAllowedForGuest);
        }
        let owner = resource.account();
        let has_policy = match resource {
            Resource::Key(resolved) => !resolved.key.policy.is_empty(),
            // Assuming a role always requires the role's trust policy.
            Resource::Role(..) => true,
            _ => false,
        } || self.key_policy.is_some();
        Some(match (caller, resource) {
            (_, Resource::Caller) => Reason::OwnIdentity,
            (Caller::Operator(_), Resource::Region) => Reason::OperatesRegion,
            (Caller::Operator(_), _) => Reason::Operator,
            (_, Resource::Region) => Reason::NotAnOperator,
            (_, Resource::RetiredGrant(_)) => Reason::Retry,
            (Caller::Session(session), _)
                if session.via.is_some() && !is_allowed_for_services(self.request.action) =>
            {
                Reason::NotAllowedForService
            }
            (Caller::Session(session), Resource::Iam(..)) if session.of.kind() == IamKind::User => {
                Reason::UserSessionCallsIam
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
        // Cross-account denial. Report a denial by the caller's own policies only if they would also deny an
        // absent key with an allow-all policy. The result then does not reveal whether the key exists.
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
        let state = self.state;
        let request = self.request;
        let principal = request.context.caller.principal();
        let account = principal.account();
        let owner = resource.account().unwrap_or(principal.account());
        let id = identity.user.map_or("", |user| user.id.as_str());
        let key = match resource {
            Resource::Key(resolved) => Some(&resolved.key),
            _ => None,
        };

        let document = self.resource_policy(resource)?;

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
        let grant = key.and_then(|key| self.find_grant(key, id, grantee));

        let region = self
            .peer_key
            .map_or_else(|| deciding_region(request, resource), |copy| &copy.region);
        let peer_key = self
            .peer_key
            .filter(|copy| key.is_some_and(|key| !copy.is_linked_with(key)));
        let services = ServicePrincipals::of(state, request.context, region);
        let facts = RequestFacts {
            state,
            request,
            identity,
            resource,
            region,
            aliases: peer_key.map(|copy| &copy.aliases),
            caller: (principal.arn(), id),
            service_names: &services.own,
            hypothesis: self.hypothesis,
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
            action: &[request.action.service(), ":", request.action.name()].concat(),
            resource: &resource.arn(region),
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

    /// Returns the key policy or trust policy to evaluate, if the resource has one. `self.key_policy`
    /// replaces the stored policy. Otherwise, a missing trust policy or an unreadable policy is a denial.
    fn resource_policy<'r>(&'r self, resource: &'r Resource) -> Result<Option<&'r Document>, Reason> {
        let stored = match resource {
            Resource::Role(_, arn) => {
                let role = find_principal(self.state, arn).and_then(|role| role.trust.as_ref());
                Some(role.and_then(|trust| trust.document(Kind::Trust)))
            }
            Resource::Key(resolved) if !resolved.key.policy.is_empty() => {
                Some(resolved.key.policy.document(Kind::Key))
            }
            _ => None,
        };

        match (self.key_policy, stored) {
            (Some(other), _) => Ok(Some(other)),
            (None, Some(None)) => Err(Reason::PolicyMissing),
            (None, stored) => Ok(stored.flatten()),
        }
    }

    /// Looks for a grant that allows the request, and returns the kind of grantee that it names. `id` is the
    /// unique id of the caller's user or role, and `user_or_role` says which of the two that is.
    fn find_grant(&self, key: &Key, id: &str, user_or_role: Grantee) -> Option<Grantee> {
        // Most keys have no grants, which saves building the caller's names.
        if self.request.grant.is_none()
            && self.peer_key.is_none()
            && self.state.grant_count_on(&key.name) == 0
        {
            return None;
        }

        let names = GranteeNames::new(self.request.context.caller.principal(), id);
        let region = self.peer_key.map(|copy| &copy.region);
        let named = match self.hypothesis.map_or(Grants::Stored, Hypothesis::grants) {
            Grants::Stored => find_grantee(self.state, self.request, (key.name, region), &names.all())?,
            Grants::Only(grant) => names
                .all()
                .into_iter()
                .find(|name| *name == grant.grantee.key())?,
            Grants::None => return None,
        };
        Some(names.kind_of(named).unwrap_or(user_or_role))
    }
}

/// Whether a key policy or trust policy allows a caller from another account, ignoring the caller's own
/// policies.
///
/// This check runs first to prevent a timing side channel. A policy that does not mention the caller is not
/// evaluated. The caller's own policies, which it could make slow for a chosen tag or key spec, are never
/// evaluated against a key that it cannot access.
fn resource_policy_allows(document: &Document, policy_request: &kms_policy::Request<'_>) -> bool {
    document.may_admit(&policy_request.caller)
        && !is_resource_policy_denial(
            kms_policy::decide(policy_request, &resource_policy_only(Some(document))).reason,
        )
}

/// Builds a policy set that contains only the resource's policy.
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
