//! Evaluates one actor's actions on one key, and groups those that are allowed in the same way.

use super::actions::{Actions, Possible};
use super::actors::{Actor, ActorKind};
use kms_authz::{Action, Caller, Context, Parameters, Permission, Request, Resource, permissions};
use kms_domain::model::grant::Grant;
use kms_domain::{Resolved, State};
use kms_policy::{ActionGroups, ActionSet};
use kms_proto::admin::v1::KeyAccess;
use prost::Message;

/// A key, and the actions to evaluate on it.
pub(super) struct Target<'a> {
    pub(super) state: &'a State,
    /// Its caller is replaced for each actor.
    pub(super) context: &'a Context,
    pub(super) key: &'a Resolved,
    pub(super) possible: Possible,
    /// Whether the same actors are evaluated on further keys.
    pub(super) is_one_of_many: bool,
}

impl Target<'_> {
    /// Returns the encoded rows of what the policies allow the actor, or else what one of its grants allows.
    pub(super) fn rows(
        &self,
        actions: &mut Actions,
        actor: &Actor,
        grant: Option<&Grant>,
        position: &str,
    ) -> Vec<Vec<u8>> {
        let groups = self.alike_actions(actions, actor, grant);
        let mut allowed: Vec<(Permission, ActionSet)> = Vec::new();
        for &group in groups.sets() {
            let Some(action) = actions.of(group).next() else {
                continue;
            };
            if !actor.kind.can_request(action) {
                continue;
            }

            let evaluate = || self.own_permissions(actor, action, grant);
            let permissions = match groups.outline_of(group).filter(|_| self.is_one_of_many) {
                Some(outline) => actions.evaluate_once(outline, group, evaluate),
                None => evaluate(),
            };
            for mut permission in permissions {
                permission
                    .conditions
                    .extend(actor.kind.condition().map(str::to_owned));
                if group & self.possible.awaiting_state != 0 {
                    let state = self.state.key_state(&self.key.key).as_str();
                    permission
                        .conditions
                        .push(format!("if the key is no longer {state}"));
                }
                match allowed.iter_mut().find(|(known, _)| *known == permission) {
                    Some((_, known)) => *known |= group,
                    None => allowed.push((permission, group)),
                }
            }
        }

        allowed.sort();
        let rows = allowed.into_iter().map(|(permission, set)| {
            let row = KeyAccess {
                position: position.to_owned(),
                key_arn: self.key.arn.to_text(),
                principal: actor.name.clone(),
                principal_type: actor.kind.name().to_owned(),
                kinds: Vec::new(),
                actions: Vec::new(),
                allowed_by: permission.allowed_by,
                grant_id: grant.map(|grant| grant.id.to_string()),
                conditions: permission.conditions,
            };

            // The concatenation of two encoded messages has the fields of both.
            let names = actions.encoded_names(set);
            let mut encoded = Vec::with_capacity(row.encoded_len() + names.len());
            row.encode_raw(&mut encoded);
            encoded.extend_from_slice(names);
            encoded
        });
        rows.collect()
    }

    /// Groups the possible actions so that one of each group can be evaluated for all.
    fn alike_actions(&self, actions: &mut Actions, actor: &Actor, grant: Option<&Grant>) -> ActionGroups {
        let mut groups = ActionGroups::of(self.possible.actions);

        // A grant and a proxy store's offer name their actions themselves.
        if grant.is_some() || matches!(actor.kind, ActorKind::ProxyStore(_)) {
            groups.separate(self.possible.actions);
            return groups;
        }
        groups.split(self.possible.awaiting_state);
        groups.depend_on(&(&actor.position, actor.kind.related_callers().len()));
        for caller in std::iter::once(&actor.caller).chain(actor.kind.related_callers()) {
            groups.depend_on(&caller.principal().arn());
            actions
                .alike
                .split_for(&mut groups, self.state, (self.context, caller), self.key);
        }
        groups
    }

    /// Returns the actor's permissions, unless the rows of a related actor say the same.
    fn own_permissions(&self, actor: &Actor, action: Action, grant: Option<&Grant>) -> Vec<Permission> {
        let of = |caller: &Caller| self.permissions(&self.context_of(caller), action, grant);
        let mut own = of(&actor.caller);
        if own.is_empty() {
            return own;
        }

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
