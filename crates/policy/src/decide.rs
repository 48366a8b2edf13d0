//! Policy evaluation logic: combines all applicable policies into one decision.
//!
//! Follows <https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_evaluation-logic.html> and
//! <https://docs.aws.amazon.com/kms/latest/developerguide/policy-evaluation.html>.

use crate::action::Action;
use crate::budget::{BudgetExhausted, Context};
use crate::principals::PrincipalMatch;
use crate::statement::{Effect, Statement as Compiled};
use crate::{
    Assumptions, CallerKind, Decision, Document, Grantee, Layer, Policies, Reason, Request, ResourcePolicy,
    Statement,
};

/// Decides whether the policies allow a request.
///
/// A matching Deny in any policy denies the request. Otherwise the resource policy or a grant must allow it.
/// If that Allow names only the caller's account, an identity policy must allow the request too. If it names
/// the account or a role, the permissions boundary and session policies also apply. A cross-account caller
/// needs permission from both accounts. A request that cannot be evaluated is denied.
pub fn decide(request: &Request<'_>, policies: &Policies<'_>) -> Decision {
    let mut evaluation = Evaluation {
        request,
        policies,
        action: Action::new(request.action),
        context: Context::new(request.facts),
        assumptions: request.facts.assumptions(),
    };
    let reason = evaluation
        .check_denies()
        .and_then(|()| evaluation.find_permission());
    Decision::because(reason.unwrap_or_else(|reason| reason))
}

/// The state of one evaluation. Its methods return `Err` with the reason as soon as the request is denied.
struct Evaluation<'a, 'p> {
    request: &'a Request<'a>,
    policies: &'a Policies<'p>,
    action: Action,
    context: Context<'a>,
    assumptions: Option<&'a dyn Assumptions>,
}

/// The access that the resource's side (its policy or a grant) gives the caller.
#[derive(Clone, Copy)]
struct ResourceAccess {
    matched: PrincipalMatch,
    /// The statement or grant that gives access. `None` if no resource policy applies, so that the caller's
    /// account decides alone.
    reason: Option<Reason>,
}

impl Evaluation<'_, '_> {
    /// Returns an error if a Deny in any policy matches the request.
    fn check_denies(&mut self) -> Result<(), Reason> {
        let policies = self.policies;
        if let Some(policy) = &policies.resource {
            self.check_document_denies(policy.document, Layer::Resource, 0, Some(policy))?;
        }
        if !self.is_root() {
            for (index, document) in policies.identity.iter().enumerate() {
                self.check_document_denies(document, Layer::Identity, index, None)?;
            }
            if let Some(boundary) = policies.boundary {
                self.check_document_denies(boundary, Layer::Boundary, 0, None)?;
            }
        }
        for (index, document) in policies.session.iter().enumerate() {
            self.check_document_denies(document, Layer::Session, index, None)?;
        }
        Ok(())
    }

    fn check_document_denies(
        &mut self,
        document: &Document,
        layer: Layer,
        index: usize,
        policy: Option<&ResourcePolicy<'_>>,
    ) -> Result<(), Reason> {
        for (statement, compiled) in document.statements(Effect::Deny) {
            let at = Statement {
                layer,
                document: index,
                statement,
            };
            if self.covers_action(compiled, layer)?
                && policy.is_none_or(|policy| self.deny_covers_caller(compiled, policy))
                && self.applies(compiled, at)?
            {
                return Err(Reason::Denied(at));
            }
        }
        Ok(())
    }

    /// Finds the statement or grant that allows the request. Call it after `check_denies`.
    fn find_permission(&mut self) -> Result<Reason, Reason> {
        // A principal that a grant allows to retire it needs no permission from any account, even its own.
        let is_cross_account =
            self.is_cross_account() && !(self.is_retirement() && self.policies.grant.is_some());
        if is_cross_account && !works_across_accounts(&self.action) {
            return Err(Reason::NotAllowed(Layer::Resource));
        }
        let access = self
            .find_resource_access(is_cross_account)?
            .ok_or(Reason::NotAllowed(Layer::Resource))?;
        let is_cross_account = is_cross_account && access.matched != PrincipalMatch::Service;
        let mut reason = access.reason;
        if is_cross_account || access.matched == PrincipalMatch::Account {
            let own = self.find_identity_allow()?;
            // The resource delegates to the account, so report the identity policy's statement as the reason.
            if access.matched == PrincipalMatch::Account {
                reason = own.or(reason);
            }
        }
        if is_cross_account || access.matched < PrincipalMatch::Own {
            self.check_limits()?;
        }
        Ok(reason.unwrap_or(Reason::AllowedAsRoot))
    }

    /// Finds the broadest access that the resource policy or a grant gives the caller.
    fn find_resource_access(&mut self, is_cross_account: bool) -> Result<Option<ResourceAccess>, Reason> {
        let mut widest = match &self.policies.resource {
            Some(policy) if !self.is_retirement() => self.find_policy_access(policy)?,
            _ if is_cross_account => None,
            _ => Some(ResourceAccess {
                matched: PrincipalMatch::Account,
                reason: None,
            }),
        };
        if let Some(grantee) = self.policies.grant {
            let matched = match grantee {
                Grantee::Account => PrincipalMatch::Account,
                Grantee::Role => PrincipalMatch::Role,
                Grantee::User | Grantee::Session | Grantee::Service => PrincipalMatch::Own,
            };
            if widest.is_none_or(|access| access.matched < matched) {
                let reason = Some(Reason::AllowedByGrant);
                widest = Some(ResourceAccess { matched, reason });
            }
        }
        Ok(widest)
    }

    fn find_policy_access(&mut self, policy: &ResourcePolicy<'_>) -> Result<Option<ResourceAccess>, Reason> {
        let mut widest: Option<ResourceAccess> = None;
        for (statement, compiled) in policy.document.statements(Effect::Allow) {
            if !self.covers_action(compiled, Layer::Resource)? {
                continue;
            }
            let Some(matched) = self.match_principal(compiled, policy) else {
                continue;
            };
            let is_wider = widest.is_none_or(|access| access.matched < matched);
            let at = Statement {
                layer: Layer::Resource,
                document: 0,
                statement,
            };
            if is_wider && self.applies(compiled, at)? {
                let reason = Some(Reason::Allowed(at));
                widest = Some(ResourceAccess { matched, reason });
                if matched == PrincipalMatch::Own && self.request.caller.services.own.is_empty() {
                    break;
                }
            }
        }
        Ok(widest)
    }

    /// Finds the identity policy statement that allows the request. Returns `None` for the account root,
    /// which needs none.
    fn find_identity_allow(&mut self) -> Result<Option<Reason>, Reason> {
        if self.is_root() {
            return Ok(None);
        }
        let statement = self.find_allow(self.policies.identity, Layer::Identity)?;
        Ok(Some(Reason::Allowed(statement)))
    }

    /// Checks that the permissions boundary and the session policies allow the request. They only restrict
    /// permissions and never grant any.
    fn check_limits(&mut self) -> Result<(), Reason> {
        if let Some(boundary) = self.policies.boundary
            && !self.is_root()
        {
            self.find_allow(&[boundary], Layer::Boundary)?;
        }
        if !self.policies.session.is_empty() {
            self.find_allow(self.policies.session, Layer::Session)?;
        }
        Ok(())
    }

    /// Finds the first statement in `documents` that allows the request.
    fn find_allow(&mut self, documents: &[&Document], layer: Layer) -> Result<Statement, Reason> {
        for (document, compiled) in documents.iter().enumerate() {
            for (statement, compiled) in compiled.statements(Effect::Allow) {
                let at = Statement {
                    layer,
                    document,
                    statement,
                };
                // A statement with a Principal belongs to a resource policy, and grants nothing in this
                // position.
                if compiled.principals.is_none()
                    && self.covers_action(compiled, layer)?
                    && self.applies(compiled, at)?
                {
                    return Ok(at);
                }
            }
        }
        Err(Reason::NotAllowed(layer))
    }

    fn covers_action(&mut self, statement: &Compiled, layer: Layer) -> Result<bool, Reason> {
        let covers = statement.covers_action(&self.action, &mut self.context);
        covers.map_err(|BudgetExhausted| Reason::TooCostly(layer))
    }

    /// Evaluates a statement's resources and conditions. Its action and principal must already have matched.
    fn applies(&mut self, statement: &Compiled, at: Statement) -> Result<bool, Reason> {
        let resource = self.request.resource;
        let applies = match self.assumptions {
            Some(assumptions) => statement.holds_assuming(resource, &mut self.context, at, assumptions),
            None => statement
                .holds_for(resource, &mut self.context)
                .map(|truth| statement.effect.applies_if(truth)),
        };
        applies.map_err(|BudgetExhausted| Reason::TooCostly(at.layer))
    }

    /// Whether a Deny in the resource policy applies to the caller. A statement without a Principal is not
    /// valid in a resource policy; to fail closed, it applies to every caller.
    fn deny_covers_caller(&self, statement: &Compiled, policy: &ResourcePolicy<'_>) -> bool {
        statement.principals.as_ref().is_none_or(|principals| {
            self.match_principal(statement, policy).is_some()
                || principals.name_acting_service(&self.request.caller)
        })
    }

    fn match_principal(&self, statement: &Compiled, policy: &ResourcePolicy<'_>) -> Option<PrincipalMatch> {
        let has_boundary = self.policies.boundary.is_some() && !self.is_root();
        let principals = statement.principals.as_ref()?;
        principals.match_principal(&self.request.caller, policy, has_boundary)
    }

    /// Whether the action is RetireGrant, which a key policy can deny but not allow
    /// (<https://docs.aws.amazon.com/kms/latest/developerguide/grant-manage.html#grant-delete>).
    fn is_retirement(&self) -> bool {
        self.action.service() == "kms" && self.action.operation() == "retiregrant"
    }

    fn is_root(&self) -> bool {
        matches!(self.request.caller.kind, CallerKind::Root)
    }

    /// Whether the caller belongs to an account other than the resource owner's.
    fn is_cross_account(&self) -> bool {
        let caller = &self.request.caller;
        match caller.kind {
            CallerKind::Root | CallerKind::User { .. } | CallerKind::Session { .. } => {
                caller.account != self.request.owner
            }
            CallerKind::Federated { .. } | CallerKind::Service { .. } => false,
        }
    }
}

/// The AWS KMS operations that work on keys of other accounts, in lower case
/// (<https://docs.aws.amazon.com/kms/latest/developerguide/key-policy-modifying-external-accounts.html>).
const KMS_ACROSS_ACCOUNTS: [&str; 22] = [
    "creategrant",
    "decapsulate",
    "decrypt",
    "derivesharedsecret",
    "describekey",
    "encapsulate",
    "encrypt",
    "generatedatakey",
    "generatedatakeypair",
    "generatedatakeypairwithoutplaintext",
    "generatedatakeywithoutplaintext",
    "generatemac",
    "getkeyrotationstatus",
    "getpublickey",
    "listgrants",
    "reencryptfrom",
    "reencryptto",
    "retiregrant",
    "revokegrant",
    "sign",
    "verify",
    "verifymac",
];

/// Whether a policy can allow this action for callers in other accounts.
pub(crate) fn works_across_accounts(action: &Action) -> bool {
    action.service() != "kms" || KMS_ACROSS_ACCOUNTS.contains(&action.operation())
}
