//! Matches a caller against the Principal or NotPrincipal of a key policy or trust policy.

use crate::json::Json;
use crate::{Caller, CallerKind, Malformed, PrincipalName, ResourcePolicy, SessionArn};

/// A Principal or NotPrincipal.
#[derive(Debug, Hash)]
pub(crate) struct Principals {
    /// Whether this is a NotPrincipal, which covers every principal except those in `names`.
    negated: bool,
    pub(crate) names: Vec<PrincipalName>,
}

/// How a statement's principal matches a caller. Later variants need fewer additional permissions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PrincipalMatch {
    /// The statement names the caller's account, which delegates the decision to the account's identity
    /// policies.
    Account,
    /// The statement names the calling session's role. The permissions boundary and session policies still
    /// apply.
    Role,
    /// The statement names the caller directly, or its principal is `*`.
    Own,
    /// The statement names the caller's service principal. The caller then needs no permission from its own
    /// account.
    Service,
}

impl Principals {
    pub(crate) fn parse(principals: &Json, negated: bool) -> Result<Self, Malformed> {
        let names = PrincipalName::parse_all(principals)?;
        if negated && names.contains(&PrincipalName::Anyone) {
            return Err(Malformed::new(
                "\"*\" excludes every principal, so the statement would have no effect",
            ));
        }
        Ok(Self { negated, names })
    }

    /// Whether it is a NotPrincipal.
    pub(crate) const fn is_negated(&self) -> bool {
        self.negated
    }

    /// Whether a Principal names the service that acts on the caller's behalf.
    pub(crate) fn name_acting_service(&self, caller: &Caller<'_>) -> bool {
        let is_acting = |name: &PrincipalName| matches!(name, PrincipalName::Service(service) if caller.services.via.contains(service));
        !self.negated && self.names.iter().any(is_acting)
    }

    /// Returns the strongest match for the caller, if any. `has_boundary` is whether a permissions boundary
    /// applies to the caller.
    pub(crate) fn match_principal(
        &self,
        caller: &Caller<'_>,
        policy: &ResourcePolicy<'_>,
        has_boundary: bool,
    ) -> Option<PrincipalMatch> {
        if self.negated {
            let is_exempt = !has_boundary && self.exempt(caller, policy);
            return (!is_exempt).then_some(PrincipalMatch::Own);
        }
        let all_matches = self
            .names
            .iter()
            .filter_map(|name| match_principal(name, caller, policy));
        all_matches.max()
    }

    /// Whether a NotPrincipal exempts the caller. It must list a user together with its account, and a
    /// session together with its role and account.
    ///
    /// A caller with a permissions boundary is never exempt, so this is not called for one
    /// (<https://docs.aws.amazon.com/IAM/latest/UserGuide/access_policies_boundaries.html>).
    fn exempt(&self, caller: &Caller<'_>, policy: &ResourcePolicy<'_>) -> bool {
        let lists = |expected| {
            let mut all_matches = self
                .names
                .iter()
                .filter_map(|name| match_principal(name, caller, policy));
            all_matches.any(|matched| matched == expected)
        };
        match caller.kind {
            _ if lists(PrincipalMatch::Service) => true,
            CallerKind::Root | CallerKind::Federated { .. } | CallerKind::Service { .. } => {
                lists(PrincipalMatch::Own)
            }
            CallerKind::User { .. } => lists(PrincipalMatch::Own) && lists(PrincipalMatch::Account),
            CallerKind::Session { .. } => {
                lists(PrincipalMatch::Own) && lists(PrincipalMatch::Role) && lists(PrincipalMatch::Account)
            }
        }
    }
}

/// Matches one principal name against the caller.
fn match_principal(
    name: &PrincipalName,
    caller: &Caller<'_>,
    policy: &ResourcePolicy<'_>,
) -> Option<PrincipalMatch> {
    let own = |is_match: bool| is_match.then_some(PrincipalMatch::Own);
    match (name, caller.kind) {
        // Only an Allow that names the provider admits a web identity, but a Deny for `*` applies to it. The
        // weakest match has exactly that effect.
        (PrincipalName::Anyone, CallerKind::Federated { .. }) => Some(PrincipalMatch::Account),
        (PrincipalName::Anyone, _) => Some(PrincipalMatch::Own),
        (PrincipalName::Account(account), CallerKind::Root) => own(account == caller.account),
        (PrincipalName::Account(account), CallerKind::User { .. } | CallerKind::Session { .. }) => {
            (account == caller.account).then_some(PrincipalMatch::Account)
        }
        // A renamed user keeps its unique id, so the policy's Allow and Deny statements still apply.
        (PrincipalName::Arn(arn), CallerKind::User { id }) => {
            own((policy.ids)(arn).map_or(arn == caller.arn, |stored_id| stored_id == id))
        }
        (PrincipalName::Arn(arn), CallerKind::Session { role_arn, role_id }) => {
            let id = (policy.ids)(arn);
            if let Some(named) = SessionArn::of(arn) {
                return own(if named.has_role_id() {
                    SessionArn::of(caller.arn).is_some_and(|own| own.with_role(role_id) == named)
                } else {
                    arn == caller.arn && id.is_none_or(|stored_id| stored_id == role_id)
                });
            }
            id.map_or(arn == role_arn, |stored_id| stored_id == role_id)
                .then_some(PrincipalMatch::Role)
        }
        (PrincipalName::Id(named), CallerKind::User { id }) => own(named == id),
        (PrincipalName::Id(named), CallerKind::Session { role_id, .. }) => {
            (named == role_id).then_some(PrincipalMatch::Role)
        }
        (PrincipalName::Service(service), CallerKind::Service { name }) => own(service == name),
        (PrincipalName::Service(service), _) => caller
            .services
            .own
            .contains(service)
            .then_some(PrincipalMatch::Service),
        (PrincipalName::Federated(named), CallerKind::Federated { provider }) => own(named == provider),
        _ => None,
    }
}
