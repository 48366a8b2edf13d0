//! Decides samples as this region would decide the real calls.

use super::Outage;
use super::causes::{Cause, CauseTable};
use super::conditions::Inputs;
use crate::convert::time;
use crate::identities::parse_field;
use kms_authz::key_policy::default_policy;
use kms_authz::{Action, Caller, Context, Issuer, Reason, Request, Resource, Session, evaluate, grants_to};
use kms_domain::key_states::check_state;
use kms_domain::model::grant::Grant;
use kms_domain::model::iam::IamResource;
use kms_domain::model::identity::IdentityId;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{AliasName, KeyReference};
use kms_domain::{Operation, Resolved};
use kms_platform::errors::OperationError;
use kms_policy::Layer;
use kms_proto::admin::v1;
use kms_service::access_report::actions_of;
use kms_service::stand_in::{check_shared, impose};
use std::net::Ipv4Addr;
use std::sync::Arc;

const SESSION_NAME: &str = "readiness";

/// The `aws:SourceIp` of samples that set none. RFC 5737 reserves it, so policies are unlikely to name it.
const UNLISTED_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);

/// The caller of a sample.
pub(super) struct Actor<'s> {
    id: IdentityId,
    /// The user or role. The access key of an account's administrator may have none.
    pub(super) row: Option<&'s IamResource>,
    pub(super) context: Context,
}

impl<'s> Outage<'s> {
    pub(super) fn evaluate_all(
        &self,
        samples: &[v1::AccessSample],
    ) -> Result<v1::EvaluateAccessSamplesResponse, OperationError> {
        let mut causes = CauseTable::default();
        let mut outcomes = Vec::new();
        for sample in samples {
            outcomes.push(self.outcome(sample, &mut causes)?);
        }
        Ok(v1::EvaluateAccessSamplesResponse {
            outcomes,
            causes: causes.describe(self),
        })
    }

    fn outcome(
        &self,
        sample: &v1::AccessSample,
        causes: &mut CauseTable,
    ) -> Result<v1::AccessOutcome, OperationError> {
        let key: KeyName = parse_field("key", &sample.key)?;
        let alias: Option<AliasName> = sample
            .alias
            .as_deref()
            .map(|alias| parse_field("alias", alias))
            .transpose()?;
        let inputs = Inputs::new(&sample.conditions)?;

        let mut outcome = v1::AccessOutcome {
            last_used_at: self.state.key_usage(&key).map(|usage| time(usage.at)),
            ..Default::default()
        };
        match (&sample.caller, self.resolve(key, alias.as_ref())) {
            (None, resolved) => outcome.verdicts.push(v1::AccessVerdict {
                allowed: resolved.is_ok(),
                cause: resolved
                    .err()
                    .unwrap_or(Some(Cause::NoCopy(key)))
                    .map(|cause| causes.add(cause)),
                ..Default::default()
            }),
            // The sample without a caller reports this key or alias.
            (Some(_), Err(_)) => {}
            (Some(caller), Ok(resolved)) => {
                if resolved.key.link_in_force().is_none() {
                    outcome.unlinked = Some(causes.add(Cause::Unlinked(key)));
                }
                if let Some(actor) = self.actor(caller) {
                    let own = || actor.context.caller.principal().to_string();
                    outcome.principal = Some(actor.row.map_or_else(own, IamResource::arn));
                    outcome.verdicts = self.verdicts(&actor, &resolved, &inputs, causes);
                } else {
                    let denial = |action: Action| v1::AccessVerdict {
                        action: action.name().to_owned(),
                        cause: Some(causes.add(Cause::Lag)),
                        ..Default::default()
                    };
                    outcome.verdicts = actions_of(&resolved.key).into_iter().map(denial).collect();
                }
            }
        }
        Ok(outcome)
    }

    /// Makes the checks that do not depend on the caller. The error is `None` if this region lacks the key.
    pub(super) fn resolve(&self, key: KeyName, alias: Option<&AliasName>) -> Result<Resolved, Option<Cause>> {
        let find = |reference: KeyReference| {
            let resolved = self
                .state
                .resolve_for(key.account, &reference, self.is_stand_in().then_some(&self.lost))
                .ok()?;
            let is_served = !self.is_stand_in() || check_shared(self.state, &resolved, &self.lost).is_ok();
            (is_served && resolved.name() == key).then(|| resolved.for_scan())
        };
        let Some(resolved) = find(KeyReference::KeyId(key.key_id)) else {
            return Err(None);
        };
        // All cryptographic operations need the same key states.
        if check_state(self.state, &resolved.key, Operation::Decrypt, &resolved.arn).is_err() {
            return Err(Some(Cause::KeyState(key)));
        }

        let resolved = match alias {
            Some(alias) => find(KeyReference::Alias(alias.clone()))
                .ok_or_else(|| Some(Cause::Alias(key, alias.clone())))?,
            None => resolved,
        };
        if self.is_refused_by_record(&resolved) {
            return Err(Some(Cause::Lag));
        }
        Ok(resolved)
    }

    /// Whether the stand-in's record of the lost region's copy refuses the key. That is a finding only if the record is
    /// out of date, because the lost region otherwise refuses the key too.
    fn is_refused_by_record(&self, own: &Resolved) -> bool {
        let record = self.state.peer_key(&self.lost, &own.name());
        record.filter(|_| self.is_stand_in()).is_some_and(|record| {
            let mut there = own.clone();
            impose(&record, &mut there, Operation::Decrypt, self.now).is_err()
                || check_state(self.state, &there.key, Operation::Decrypt, &there.arn).is_err()
        })
    }

    /// Returns the holder of an access key, or a role's session that the lost region has just issued.
    pub(super) fn actor(&self, id: &str) -> Option<Actor<'s>> {
        let id = IdentityId::from_bare_id(id)?;
        let (row, caller) = match id {
            IdentityId::Account(_) => return None,
            IdentityId::AccessKey(id) => {
                let key = self.state.access_key(&id)?;
                let caller = Caller::AccessKey {
                    principal: self.state.principal_of(key),
                    id,
                };
                (key.user.and_then(|user| self.state.iam_resource(&user)), caller)
            }
            IdentityId::IamResource(id) => {
                let role = self.state.iam_resource(&id)?;
                (Some(role), Caller::Session(Arc::new(self.session_of(role)?)))
            }
        };
        let context = Context {
            caller,
            source: UNLISTED_ADDRESS.into(),
            time: self.now,
            region: self.own.clone(),
            addressed_region: self.is_stand_in().then(|| self.lost.clone()),
            is_secure: true,
            user_agent: None,
            services: Arc::clone(&self.services),
        };
        Some(Actor {
            id,
            row: row.map(|row| &**row),
            context,
        })
    }

    fn session_of(&self, role: &IamResource) -> Option<Session> {
        let issuer = if !self.is_stand_in() {
            Issuer::ThisRegion
        } else if role.home == self.lost {
            Issuer::Home
        } else {
            Issuer::Guest(self.lost.clone())
        };
        Session::simulated(role, SESSION_NAME, issuer, self.now).ok()
    }

    pub(super) fn decide(
        &self,
        actor: &Actor<'_>,
        key: &Resolved,
        action: Action,
        inputs: &Inputs,
    ) -> Reason {
        if let Caller::Session(session) = &actor.context.caller
            && matches!(session.issuer, Issuer::Guest(_))
            && !self.accepts_guests
        {
            return Reason::NotAllowedForGuest;
        }
        let request = Request {
            context: &actor.context,
            action,
            resources: vec![Resource::Key(key.clone())],
            encryption_context: inputs.context(action),
            tags: None,
            parameters: &inputs.parameters(action, &key.key),
            grant: None,
        };
        evaluate(self.state, &request)
            .reasons
            .pop()
            .unwrap_or(Reason::NoResource)
    }

    /// The grants on a key to the actor or its account.
    pub(super) fn grants_to(&self, actor: &Actor<'_>, key: KeyName) -> Vec<&'s Grant> {
        grants_to(self.state, &actor.context.caller, key, None, usize::MAX)
    }

    fn verdicts(
        &self,
        actor: &Actor<'_>,
        key: &Resolved,
        inputs: &Inputs,
        causes: &mut CauseTable,
    ) -> Vec<v1::AccessVerdict> {
        use kms_policy::Reason::NotAllowed;
        let grants = self.grants_to(actor, key.name());

        // A caller from another account also needs an Allow of its own. A decision names that statement only
        // if the key policy delegates to the caller's account.
        let account = actor.context.caller.principal().account();
        let delegating = (account != key.name().account).then(|| {
            let mut copy = key.clone();
            Arc::make_mut(&mut copy.key).policy = default_policy(account).into();
            copy
        });

        let mut verdicts = Vec::new();
        for action in actions_of(&key.key) {
            let reason = self.decide(actor, key, action, inputs);
            let explanation = match &delegating {
                Some(copy) if reason.allows() => self.decide(actor, copy, action, inputs),
                _ => reason,
            };

            let grant = grants.iter().find(|grant| {
                let constrained = grant.constraint.as_ref().zip(inputs.context(action));
                let has_action = grant
                    .operations
                    .iter()
                    .any(|operation| operation.as_str() == action.name());
                has_action && constrained.is_none_or(|(constraint, context)| constraint.fits(context))
            });

            let is_implicit = matches!(reason, Reason::OtherAccount | Reason::Policies(NotAllowed(_)));
            verdicts.push(v1::AccessVerdict {
                action: action.name().to_owned(),
                allowed: reason.allows(),
                cause: self
                    .cause_of(explanation, actor, key.name())
                    .map(|cause| causes.add(cause)),
                grant: grant.map(|grant| causes.add(Cause::Grant(grant.key, grant.id))),
                lacks_grant: is_implicit && grant.is_none(),
            });
        }
        verdicts
    }

    /// Returns `None` if the caller's policies lack an Allow, which only the other region can identify.
    fn cause_of(&self, reason: Reason, actor: &Actor<'_>, key: KeyName) -> Option<Cause> {
        use kms_policy::Reason::{Allowed, Denied, NotAllowed};
        let principal = actor.row.map(|row| row.id);
        Some(match (reason, principal) {
            (Reason::Policies(NotAllowed(Layer::Identity)), _) => return None,
            (Reason::Policies(NotAllowed(Layer::Boundary)), Some(principal)) => Cause::IamPolicy {
                key,
                principal,
                document: None,
                statement: None,
            },
            (Reason::Policies(Allowed(at) | Denied(at)), Some(principal)) if at.layer != Layer::Resource => {
                Cause::IamPolicy {
                    key,
                    principal,
                    document: (at.layer == Layer::Identity).then_some(at.document),
                    statement: Some(at.statement),
                }
            }
            (Reason::Blocked, _) => {
                let account = IdentityId::Account(actor.context.caller.principal().account());
                let blocked = [Some(account), principal.map(IdentityId::IamResource)]
                    .into_iter()
                    .flatten()
                    .find(|id| {
                        self.state
                            .is_blocked(*id, actor.context.addressed_region.as_ref())
                    });
                Cause::Block(blocked.unwrap_or(actor.id))
            }
            (Reason::Disputed, _) => Cause::Disputed,
            (Reason::NotAllowedForGuest, _) => Cause::GuestSession,
            (
                Reason::AccessKeyEnded
                | Reason::AccountNotActive
                | Reason::PolicyMissing
                | Reason::AddressedRegion,
                _,
            ) => Cause::Lag,
            _ => Cause::KeyPolicy(key),
        })
    }
}
