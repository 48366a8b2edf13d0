//! The order in which documents decide
//! (<https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_evaluation-logic.html>,
//! <https://docs.aws.amazon.com/kms/latest/developerguide/policy-evaluation.html>).

use crate::action::Action;
use crate::condition::Truth;
use crate::principals::Standing;
use crate::statement::{Effect, Statement as Compiled};
use crate::steps::{Context, Spent};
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
    let reason = evaluation.denials().and_then(|()| evaluation.permission());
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
struct Opening {
    standing: Standing,
    /// None where it is the account's own affair.
    reason: Option<Reason>,
}

impl Evaluation<'_, '_> {
    /// Looks for a Deny that applies.
    fn denials(&mut self) -> Result<(), Reason> {
        let policies = self.policies;
        if let Some(policy) = &policies.resource {
            self.denial(policy.document, Layer::Resource, 0, Some(policy))?;
        }
        if !self.is_root() {
            for (place, document) in policies.identity.iter().enumerate() {
                self.denial(document, Layer::Identity, place, None)?;
            }
            if let Some(boundary) = policies.boundary {
                self.denial(boundary, Layer::Boundary, 0, None)?;
            }
        }
        for (place, document) in policies.session.iter().enumerate() {
            self.denial(document, Layer::Session, place, None)?;
        }
        Ok(())
    }

    fn denial(
        &mut self,
        document: &Document,
        layer: Layer,
        place: usize,
        policy: Option<&ResourcePolicy<'_>>,
    ) -> Result<(), Reason> {
        for (statement, compiled) in document.statements(Effect::Deny) {
            if self.is_about_action(compiled, layer)?
                && policy.is_none_or(|policy| self.may_mean_caller(compiled, policy))
                && self.holds(compiled, layer)? != Truth::False
            {
                let document = place;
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
    fn permission(&mut self) -> Result<Reason, Reason> {
        // Whom a grant lets retire it needs no permission of an account, not even of its own.
        let is_foreign = self.is_foreign() && !(self.is_retirement() && self.policies.grant.is_some());
        if is_foreign && !works_across_accounts(&self.action) {
            return Err(Reason::NotAllowed(Layer::Resource));
        }
        let opening = self
            .opening(is_foreign)?
            .ok_or(Reason::NotAllowed(Layer::Resource))?;
        let is_foreign = is_foreign && opening.standing != Standing::Service;
        let mut reason = opening.reason;
        if is_foreign || opening.standing == Standing::Account {
            let own = self.allowance_of_identity()?;
            // Where the resource leaves it to the account, it is the account that allows.
            if opening.standing == Standing::Account {
                reason = own.or(reason);
            }
        }
        if is_foreign || opening.standing < Standing::Own {
            self.check_limits()?;
        }
        Ok(reason.unwrap_or(Reason::AllowedAsRoot))
    }

    /// The widest opening that the resource's policy or a grant gives the caller.
    fn opening(&mut self, is_foreign: bool) -> Result<Option<Opening>, Reason> {
        let mut widest = match &self.policies.resource {
            Some(policy) if !self.is_retirement() => self.opening_of_policy(policy)?,
            _ if is_foreign => None,
            _ => Some(Opening {
                standing: Standing::Account,
                reason: None,
            }),
        };
        if let Some(grantee) = self.policies.grant {
            let standing = match grantee {
                Grantee::Account => Standing::Account,
                Grantee::Role => Standing::Role,
                Grantee::User | Grantee::Session | Grantee::Service => Standing::Own,
            };
            if widest.is_none_or(|opening| opening.standing < standing) {
                let reason = Some(Reason::AllowedByGrant);
                widest = Some(Opening { standing, reason });
            }
        }
        Ok(widest)
    }

    fn opening_of_policy(&mut self, policy: &ResourcePolicy<'_>) -> Result<Option<Opening>, Reason> {
        let mut widest: Option<Opening> = None;
        for (statement, compiled) in policy.document.statements(Effect::Allow) {
            if !self.is_about_action(compiled, Layer::Resource)? {
                continue;
            }
            let Some(standing) = self.standing(compiled, policy) else {
                continue;
            };
            let is_wider = widest.is_none_or(|opening| opening.standing < standing);
            if is_wider && self.holds(compiled, Layer::Resource)? == Truth::True {
                let (layer, document) = (Layer::Resource, 0);
                let reason = Some(Reason::Allowed(Statement {
                    layer,
                    document,
                    statement,
                }));
                widest = Some(Opening { standing, reason });
                if standing == Standing::Own && self.request.caller.services.own.is_empty() {
                    break;
                }
            }
        }
        Ok(widest)
    }

    /// The statement of the caller's own policies that allows it; none for an account itself, which needs none.
    fn allowance_of_identity(&mut self) -> Result<Option<Reason>, Reason> {
        if self.is_root() {
            return Ok(None);
        }
        let allowance = self.allowance(self.policies.identity, Layer::Identity)?;
        Ok(Some(Reason::Allowed(allowance)))
    }

    /// Asks what gives nothing, and limits what others give.
    fn check_limits(&mut self) -> Result<(), Reason> {
        if let Some(boundary) = self.policies.boundary
            && !self.is_root()
        {
            self.allowance(&[boundary], Layer::Boundary)?;
        }
        if !self.policies.session.is_empty() {
            self.allowance(self.policies.session, Layer::Session)?;
        }
        Ok(())
    }

    /// The first statement in these documents that allows the request.
    fn allowance(&mut self, documents: &[&Document], layer: Layer) -> Result<Statement, Reason> {
        for (document, compiled) in documents.iter().enumerate() {
            for (statement, compiled) in compiled.statements(Effect::Allow) {
                // What is meant for some principals only was never a policy of this caller.
                if compiled.principals.is_none()
                    && self.is_about_action(compiled, layer)?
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

    fn is_about_action(&mut self, statement: &Compiled, layer: Layer) -> Result<bool, Reason> {
        let is_about = statement.is_about(&self.action, &mut self.context);
        is_about.map_err(|Spent| Reason::TooCostly(layer))
    }

    /// Whether a statement about the action, and about the caller, holds for the rest of the request.
    fn holds(&mut self, statement: &Compiled, layer: Layer) -> Result<Truth, Reason> {
        let holds = statement.holds_for(self.request.resource, &mut self.context);
        holds.map_err(|Spent| Reason::TooCostly(layer))
    }

    /// Whether a Deny of the resource's policy means the caller. One that names nobody was never a resource's; it denies.
    fn may_mean_caller(&self, statement: &Compiled, policy: &ResourcePolicy<'_>) -> bool {
        statement.principals.as_ref().is_none_or(|principals| {
            self.standing(statement, policy).is_some() || principals.name_acting_service(&self.request.caller)
        })
    }

    fn standing(&self, statement: &Compiled, policy: &ResourcePolicy<'_>) -> Option<Standing> {
        let has_boundary = self.policies.boundary.is_some() && !self.is_root();
        let principals = statement.principals.as_ref()?;
        principals.standing(&self.request.caller, policy, has_boundary)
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
    fn is_foreign(&self) -> bool {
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
