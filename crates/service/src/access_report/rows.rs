//! Evaluates one actor's actions on one key, and groups those that are allowed in the same way.

use super::actions::kinds_of;
use super::actors::{Actor, ActorKind};
use kms_authz::{Action, Caller, Context, Parameters, Permission, Request, Resource, permissions};
use kms_domain::model::grant::Grant;
use kms_domain::{Resolved, State};
use kms_proto::admin::v1::KeyAccess;
use std::collections::BTreeMap;

/// A key, and the actions to evaluate on it.
pub(super) struct Target<'a> {
    pub(super) state: &'a State,
    /// Its caller is replaced for each actor.
    pub(super) context: &'a Context,
    pub(super) key: &'a Resolved,
    /// Each with whether the key's state has to change first.
    pub(super) actions: Vec<(Action, bool)>,
}

impl Target<'_> {
    /// Returns what the policies allow the actor, or else what one of its grants allows.
    pub(super) fn rows(&self, actor: &Actor, grant: Option<&Grant>, position: &str) -> Vec<KeyAccess> {
        let context = self.context_of(&actor.caller);
        let mut groups: BTreeMap<Permission, Vec<Action>> = BTreeMap::new();
        for &(action, awaits_state) in &self.actions {
            if !actor.kind.can_request(action) {
                continue;
            }
            for mut permission in self.own_permissions(actor, &context, action, grant) {
                permission
                    .conditions
                    .extend(actor.kind.condition().map(str::to_owned));
                if awaits_state {
                    let state = self.state.key_state(&self.key.key).as_str();
                    permission
                        .conditions
                        .push(format!("if the key is no longer {state}"));
                }
                groups.entry(permission).or_default().push(action);
            }
        }

        let rows = groups.into_iter().map(|(permission, actions)| KeyAccess {
            position: position.to_owned(),
            key_arn: self.key.arn.to_string(),
            principal: actor.name.clone(),
            principal_type: actor.kind.name().to_owned(),
            kinds: kinds_of(&actions),
            actions: actions.iter().map(ToString::to_string).collect(),
            allowed_by: permission.allowed_by,
            grant_id: grant.map(|grant| grant.id.to_string()),
            conditions: permission.conditions,
        });
        rows.collect()
    }

    /// Returns the actor's permissions, unless the rows of a related actor say the same.
    fn own_permissions(
        &self,
        actor: &Actor,
        context: &Context,
        action: Action,
        grant: Option<&Grant>,
    ) -> Vec<Permission> {
        let mut own = self.permissions(context, action, grant);
        if own.is_empty() {
            return own;
        }
        let of = |other: &Caller| self.permissions(&self.context_of(other), action, grant);

        match &actor.kind {
            ActorKind::Role { named } => {
                let lacking: Vec<&Caller> = named
                    .iter()
                    .filter(|session| !covers(&of(session), &own))
                    .collect();
                for permission in &mut own {
                    let conditions = lacking
                        .iter()
                        .map(|session| format!("unless the session is {}", session.principal()));
                    permission.conditions.extend(conditions);
                }
            }
            ActorKind::Session { role: Some(role) } => {
                let of_role = of(role);
                if covers(&of_role, &own) && covers(&own, &of_role) {
                    own.clear();
                }
            }
            ActorKind::Certificate { others } if others.iter().any(|other| covers(&of(other), &own)) => {
                own.clear()
            }
            _ => {}
        }
        own
    }

    fn permissions(&self, context: &Context, action: Action, grant: Option<&Grant>) -> Vec<Permission> {
        let mut parameters = Parameters::default();
        parameters.add_defaults_of(action.key_operation());
        let request = Request {
            context,
            action,
            resources: vec![Resource::Key(self.key.clone())],
            encryption_context: None,
            tags: None,
            parameters: &parameters,
            grant: None,
        };
        permissions(self.state, &request, grant)
    }

    fn context_of(&self, caller: &Caller) -> Context {
        Context {
            caller: caller.clone(),
            ..self.context.clone()
        }
    }
}

/// Whether each permission of `narrow` has all the conditions of one in `wide`, so that it allows no further call.
fn covers(wide: &[Permission], narrow: &[Permission]) -> bool {
    narrow.iter().all(|narrow| {
        wide.iter().any(|wide| {
            wide.conditions
                .iter()
                .all(|condition| narrow.conditions.contains(condition))
        })
    })
}
