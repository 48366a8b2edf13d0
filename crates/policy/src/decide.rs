//! The order in which documents decide
//! (<https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_evaluation-logic.html>,
//! <https://docs.aws.amazon.com/kms/latest/developerguide/policy-evaluation.html>).

use crate::action::Action;
use crate::budget::{BudgetExhausted, Context};
use crate::condition::Truth;
use crate::principals::PrincipalMatch;
use crate::statement::{Effect, Statement as Compiled};
use crate::{
    CallerKind, Decision, Document, Grantee, Layer, Policies, Reason, Request, ResourcePolicy, Statement,
};

/// Whether the caller may do what it asks.
///
/// A Deny that applies ends it, in whichever document it stands. Then somebody must allow it: the policy of the resource or a
/// grant, and, unless those mean the caller itself, also the caller's own policies within their limits. Callers of another
/// account need both in any case. What cannot be evaluated denies.
pub fn decide(request: &Request<'_>, policies: &Policies<'_>) -> Decision {
    let mut evaluation = Evaluation {
        request,
        policies,
        action: Action::new(request.action),
        context: Context::new(request.facts),
    };
    let reason = evaluation
        .check_denies()
        .and_then(|()| evaluation.find_permission());
    Decision::because(reason.unwrap_or_else(|reason| reason))
}

/// One decision in the making. Its functions answer `Err` with a reason that ends it.
struct Evaluation<'a, 'p> {
    request: &'a Request<'a>,
    policies: &'a Policies<'p>,
    action: Action,
    context: Context<'a>,
}

/// How the resource is open to the caller.
#[derive(Clone, Copy)]
struct ResourceAccess {
    matched: PrincipalMatch,
    /// None where it is the account's own affair.
    reason: Option<Reason>,
}

impl Evaluation<'_, '_> {
    /// Looks for a Deny that applies.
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
            if self.covers_action(compiled, layer)?
                && policy.is_none_or(|policy| self.deny_covers_caller(compiled, policy))
                && self.holds(compiled, layer)? != Truth::False
            {
                let document = index;
                return Err(Reason::Denied(Statement {
                    layer,
                    document,
                    statement,
                }));
            }
        }
        Ok(())
    }

    /// Looks for what allows the request, once nothing denies it.
    fn find_permission(&mut self) -> Result<Reason, Reason> {
        // Whom a grant lets retire it needs no permission of an account, not even of its own.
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
            // Where the resource leaves it to the account, it is the account that allows.
            if access.matched == PrincipalMatch::Account {
                reason = own.or(reason);
            }
        }
        if is_cross_account || access.matched < PrincipalMatch::Own {
            self.check_limits()?;
        }
        Ok(reason.unwrap_or(Reason::AllowedAsRoot))
    }

    /// The widest opening that the resource's policy or a grant gives the caller.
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
            if is_wider && self.holds(compiled, Layer::Resource)? == Truth::True {
                let (layer, document) = (Layer::Resource, 0);
                let reason = Some(Reason::Allowed(Statement {
                    layer,
                    document,
                    statement,
                }));
                widest = Some(ResourceAccess { matched, reason });
                if matched == PrincipalMatch::Own && self.request.caller.services.own.is_empty() {
                    break;
                }
            }
        }
        Ok(widest)
    }

    /// The statement of the caller's own policies that allows it; none for an account itself, which needs none.
    fn find_identity_allow(&mut self) -> Result<Option<Reason>, Reason> {
        if self.is_root() {
            return Ok(None);
        }
        let statement = self.find_allow(self.policies.identity, Layer::Identity)?;
        Ok(Some(Reason::Allowed(statement)))
    }

    /// Asks what gives nothing, and limits what others give.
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

    /// The first statement in these documents that allows the request.
    fn find_allow(&mut self, documents: &[&Document], layer: Layer) -> Result<Statement, Reason> {
        for (document, compiled) in documents.iter().enumerate() {
            for (statement, compiled) in compiled.statements(Effect::Allow) {
                // What is meant for some principals only was never a policy of this caller.
                if compiled.principals.is_none()
                    && self.covers_action(compiled, layer)?
                    && self.holds(compiled, layer)? == Truth::True
                {
                    return Ok(Statement {
                        layer,
                        document,
                        statement,
                    });
                }
            }
        }
        Err(Reason::NotAllowed(layer))
    }

    fn covers_action(&mut self, statement: &Compiled, layer: Layer) -> Result<bool, Reason> {
        let covers = statement.covers_action(&self.action, &mut self.context);
        covers.map_err(|BudgetExhausted| Reason::TooCostly(layer))
    }

    /// Whether a statement about the action, and about the caller, holds for the rest of the request.
    fn holds(&mut self, statement: &Compiled, layer: Layer) -> Result<Truth, Reason> {
        let holds = statement.holds_for(self.request.resource, &mut self.context);
        holds.map_err(|BudgetExhausted| Reason::TooCostly(layer))
    }

    /// Whether a Deny of the resource's policy means the caller. One that names nobody was never a resource's; it denies.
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

    /// Whether it is about retiring a grant, which a key policy can deny but not allow
    /// (<https://docs.aws.amazon.com/kms/latest/developerguide/grant-manage.html#grant-delete>).
    fn is_retirement(&self) -> bool {
        self.action.service() == "kms" && self.action.operation() == "retiregrant"
    }

    fn is_root(&self) -> bool {
        matches!(self.request.caller.kind, CallerKind::Root)
    }

    /// Whether the caller has an account of its own, and it is not the owner's.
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

/// What AWS KMS does with keys of other accounts, in lower case
/// (<https://docs.aws.amazon.com/kms/latest/developerguide/key-policy-modifying-external-accounts.html>).
const KMS_ACROSS_ACCOUNTS: [&str; 20] = [
    "creategrant",
    "decrypt",
    "derivesharedsecret",
    "describekey",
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

/// Whether a policy can open an action to other accounts at all.
fn works_across_accounts(action: &Action) -> bool {
    action.service() != "kms" || KMS_ACROSS_ACCOUNTS.contains(&action.operation())
}
