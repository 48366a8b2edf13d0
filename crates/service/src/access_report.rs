//! Lists who may use a key, and which keys a principal may use.
//!
//! Every user, role and account that could be allowed is evaluated with the code that decides real calls: once with the
//! policies alone, and once with each of its grants. Actions that no policy tells apart share an evaluation. Conditions on what differs from call to call stay open, and are
//! listed. A site answers for all copies that it has, and `kmsctl` merges the answers of all sites.

mod actions;
mod actors;
mod candidates;
mod named;
mod rows;
mod subjects;

pub use actions::actions_of;
pub use candidates::Callers;

use crate::audit::AuditPayload;
use crate::secret_fields::SecretFields;
use crate::validation::{KeyForms, key_reference};
use actions::Actions;
use actors::{Actor, Actors};
use kms_authz::{Action, Context, grants_to};
use kms_domain::model::grant::Grant;
use kms_domain::model::key::{Key, KeyName};
use kms_domain::vocabulary::{GrantId, KeyArn, RegionName};
use kms_domain::{KmsError, Operation, Resolved, State};
use kms_platform::errors::{OperationError, invalid};
use kms_policy::ActionSet;
use kms_proto::admin::v1;
use named::Named;
use prost::Message;
use rows::Target;
use serde_json::value::RawValue;
use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;
use std::time::{Duration, Instant};
use subjects::{Subject, find_key};

/// A page ends after the position that reaches this size. Each page also costs a round trip, an audit record and a
/// pause, and leaves room below gRPC's usual limit of 4 MiB.
const PAGE_BYTES_MAX: usize = 3 << 20;

/// A page ends after this time, even if it is empty, because other scans wait for it.
const PAGE_DURATION_MAX: Duration = Duration::from_millis(100);

/// The maximum number of grants to one actor that are fetched in one batch.
const BATCH_GRANTS_MAX: usize = 256;

/// Sorts after the position of every actor.
const AFTER_ALL_ACTORS: &str = "~";

/// A ListKeyAccessResponse whose rows are encoded already. Keeping their many strings until the page is complete
/// would take longer than evaluating them.
#[derive(Message)]
pub struct EncodedPage {
    #[prost(string, optional, tag = "1")]
    key_arn: Option<String>,
    #[prost(bytes = "vec", repeated, tag = "2")]
    access: Vec<Vec<u8>>,
    #[prost(string, optional, tag = "3")]
    next_marker: Option<String>,
}

impl SecretFields for EncodedPage {
    fn zeroize_secrets(&mut self) {}
}

/// The audit trail has no response of a read.
impl AuditPayload for EncodedPage {
    fn audit_json(&self) -> Option<Box<RawValue>> {
        None
    }
}

/// Returns one page of ListKeyAccess. `context` has the time, the region and the configured services.
///
/// # Errors
/// If the request is invalid, or if this site does not have its key or its principal.
pub fn list(
    state: &State,
    context: &Context,
    request: &v1::ListKeyAccessRequest,
) -> Result<EncodedPage, OperationError> {
    if request.key.is_none() && request.principal.is_none() {
        return Err(invalid("a key or a principal is required"));
    }
    let actions = requested_actions(&request.actions)?;
    let after = match &request.marker {
        Some(marker) => Some(Position::parse(marker).ok_or(KmsError::InvalidMarker)?),
        None => None,
    };
    let region = match &request.region {
        Some(region) => region
            .parse()
            .map_err(|malformed| invalid(format!("region: {malformed}")))?,
        None => context.region.clone(),
    };
    let key = match &request.key {
        Some(key) => Some(find_key(
            state,
            &key_reference("key", key, KeyForms::Any)?,
            &region,
        )?),
        None => None,
    };
    let subject = match &request.principal {
        Some(name) => Some(Subject::find(state, name, &actions)?),
        None => None,
    };

    let mut page = Page {
        state,
        context,
        actions: Actions::new(actions),
        after,
        deadline: Instant::now() + PAGE_DURATION_MAX,
        rows: Vec::new(),
        bytes: 0,
    };
    let first = key.or(after.map(|after| after.key)).unwrap_or(KeyName::FIRST);
    let end = state
        .keys_from(first)
        .take(if key.is_some() { 1 } else { usize::MAX })
        .try_for_each(|key| page.add_key(key, subject.as_ref()));

    let copy = key.and_then(|key| state.key(&key));
    Ok(EncodedPage {
        key_arn: copy.map(|key| arn_of(key, &context.region).to_string()),
        access: page.rows,
        next_marker: end.break_value(),
    })
}

/// Returns the named actions, or else all. RetireGrant is left out, because each grant decides who may retire it.
fn requested_actions(names: &[String]) -> Result<Vec<Action>, OperationError> {
    let retirement = Action::Kms(Operation::RetireGrant);
    let named: Vec<Action> = names
        .iter()
        .map(|name| Action::on_key_named(name))
        .collect::<Result<_, _>>()?;
    if named.contains(&retirement) {
        return Err(invalid(
            "each grant names who may retire it: see `kmsctl grants list`",
        ));
    }
    Ok(Action::on_keys()
        .filter(|action| *action != retirement && (named.is_empty() || named.contains(action)))
        .collect())
}

/// The ARN by which callers know this site's copy. A protected key has its owner's ARN everywhere.
fn arn_of(key: &Key, own: &RegionName) -> KeyArn {
    KeyArn {
        region: key.owner().unwrap_or(own).clone(),
        account: key.name.account,
        key_id: key.name.key_id,
    }
}

/// The scope of one evaluation. Its text, `KEY ACTOR` or `KEY ACTOR GRANT`, sorts in the order of evaluation.
#[derive(Clone, Copy)]
struct Position<'a> {
    key: KeyName,
    actor: &'a str,
    grant: Option<GrantId>,
}

impl<'a> Position<'a> {
    fn parse(marker: &'a str) -> Option<Self> {
        let mut parts = marker.splitn(3, ' ');
        Some(Self {
            key: parts.next()?.parse().ok()?,
            actor: parts.next()?,
            grant: parts.next().map(str::parse).transpose().ok()?,
        })
    }
}

/// A page that is being filled. Its methods break with the marker when it is full.
struct Page<'a> {
    state: &'a State,
    context: &'a Context,
    actions: Actions,
    /// The last position of the previous page.
    after: Option<Position<'a>>,
    deadline: Instant,
    rows: Vec<Vec<u8>>,
    bytes: usize,
}

impl Page<'_> {
    fn add_key(&mut self, key: &Arc<Key>, subject: Option<&Subject<'_>>) -> ControlFlow<String> {
        let after = self.after.filter(|after| after.key == key.name);
        if after.is_some_and(|after| after.actor == AFTER_ALL_ACTORS) {
            return Continue(());
        }

        let key = key.for_scan();
        let mut named = Named::by(self.state, &key);
        if named.has_service {
            for arn in self.context.services.values() {
                named.add(self.state, arn);
            }
        }
        let wanted = subject.map_or(ActionSet::MAX, |subject| subject.actions_on(&key, &named));
        if wanted != 0 {
            self.add_actors(&key, &named, wanted, subject, after)?;
        }

        if self.is_full() {
            return Break(format!("{} {AFTER_ALL_ACTORS}", key.name));
        }
        Continue(())
    }

    fn add_actors(
        &mut self,
        key: &Arc<Key>,
        named: &Named<'_>,
        wanted: ActionSet,
        subject: Option<&Subject<'_>>,
        after: Option<Position<'_>>,
    ) -> ControlFlow<String> {
        let state = self.state;
        // Only calls that are addressed to its owner reach the copy of another region's protected key.
        let context = Context {
            addressed_region: key.owner().filter(|_| state.is_partner_copy(key)).cloned(),
            ..self.context.clone()
        };
        let resolved = Resolved {
            key: Arc::clone(key),
            arn: arn_of(key, &context.region),
            alias: None,
        };
        let target = Target {
            state,
            context: &context,
            key: &resolved,
            possible: self.actions.possible_on(state, &resolved, wanted),
            is_one_of_many: subject.is_some(),
        };
        let actors = Actors {
            state,
            context: &context,
            key,
            named,
        };

        if let Some(subject) = subject {
            return self.add_all(&target, subject.actors(&actors), after);
        }
        let accounts = actors.accounts();
        for &account in &accounts {
            // Positions begin with the account, so this skips the accounts that earlier pages have covered.
            if after.is_none_or(|after| after.actor.split('/').next() <= Some(account.as_str())) {
                self.add_all(&target, actors.of_account(account), after)?;
            }
        }
        self.add_all(&target, Vec::from_iter(actors.anyone(&accounts)), after)
    }

    fn add_all(
        &mut self,
        target: &Target<'_>,
        mut actors: Vec<Actor>,
        after: Option<Position<'_>>,
    ) -> ControlFlow<String> {
        actors.retain(|actor| after.is_none_or(|after| after.actor <= actor.position.as_str()));
        actors.sort_by(|one, other| one.position.cmp(&other.position));

        let key = target.key.name();
        let key_id = key.key_id.to_string();
        for actor in &actors {
            let position = [key.account.as_str(), "/", &key_id, " ", &actor.position].concat();
            let resumed = after.filter(|after| after.actor == actor.position);
            if resumed.is_none() {
                self.add(target, actor, None, &position)?;
            }

            let mut last = resumed.and_then(|after| after.grant);
            loop {
                let grants = grants_to(
                    self.state,
                    &actor.caller,
                    target.key.name(),
                    last,
                    BATCH_GRANTS_MAX,
                );
                for grant in &grants {
                    let position = format!("{position} {}", grant.id);
                    self.add(target, actor, Some(grant), &position)?;
                    last = Some(grant.id);
                }
                if grants.len() < BATCH_GRANTS_MAX {
                    break;
                }
            }
        }
        Continue(())
    }

    fn add(
        &mut self,
        target: &Target<'_>,
        actor: &Actor,
        grant: Option<&Grant>,
        position: &str,
    ) -> ControlFlow<String> {
        let rows = target.rows(&mut self.actions, actor, grant, position);
        self.bytes += rows.iter().map(Vec::len).sum::<usize>();
        self.rows.extend(rows);
        if self.is_full() {
            return Break(position.to_owned());
        }
        Continue(())
    }

    fn is_full(&self) -> bool {
        self.bytes >= PAGE_BYTES_MAX || Instant::now() >= self.deadline
    }
}
