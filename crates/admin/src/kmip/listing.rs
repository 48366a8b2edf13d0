//! Describes KMIP objects, and finds those that need an operator's attention.

use crate::call::AdminCall;
use crate::convert::time;
use crate::identities::{Page, parse_field};
use itertools::Either;
use kms_domain::model::key::{Key, KeyName};
use kms_domain::model::kmip::{KmipLabel, KmipObject};
use kms_domain::model::kmip_regions::AccountScope;
use kms_domain::model::multi_region::ReplicaPhase;
use kms_domain::vocabulary::{AccountId, KmipScope, Timestamp};
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use std::collections::{BTreeMap, BTreeSet};

/// An object that has been pending for this long is reported.
const PENDING_MS_MAX: u64 = 120_000;

const LISTED_SCOPES_MAX: usize = 1_000;

const DUPLICATE_NAME: &str = "DuplicateName";

type Problems = BTreeMap<KeyName, BTreeSet<&'static str>>;

/// Returns the KMIP objects that have problems, with the names that admin.proto gives those.
pub fn kmip_problems(state: &State, now: Timestamp) -> Problems {
    let mut problems = Problems::new();
    for (key, object) in state.suspect_kmip_objects() {
        for problem in problems_with_copies(state, key, object, now) {
            problems.entry(key.name).or_default().insert(problem);
        }
    }
    for name in state.duplicate_kmip_labels().flatten() {
        problems.entry(name).or_default().insert(DUPLICATE_NAME);
    }
    problems
}

fn problems_with_copies(
    state: &State,
    key: &Key,
    object: &KmipObject,
    now: Timestamp,
) -> impl Iterator<Item = &'static str> + use<> {
    let is_unconfirmed = is_pending(state, key, object) && now.since_ms(key.creation_date) >= PENDING_MS_MAX;
    let lacks_copy = !state.missing_kmip_copies(key).is_empty();
    [
        lacks_copy.then_some("MissingCopy"),
        has_too_few_copies(state, key, object).then_some("TooFewCopies"),
        is_unconfirmed.then_some("Unconfirmed"),
    ]
    .into_iter()
    .flatten()
}

/// Whether an object makes its scope depend on this region, although other objects of the scope are replicated.
fn has_too_few_copies(state: &State, key: &Key, object: &KmipObject) -> bool {
    !object.is_destroyed()
        && !key.is_replica()
        && state.are_too_few_kmip_copies(object.regions.iter())
        && state.has_replicated_kmip_object(&AccountScope {
            account: key.name.account,
            scope: object.scope.clone(),
        })
}

/// Returns the problems of one object, without a scan.
fn problems_of(state: &State, key: &Key, object: &KmipObject, now: Timestamp) -> Vec<String> {
    let has_duplicate = object.labels().any(|label| {
        state
            .other_kmip_holders(&key.name, &object.scope, label)
            .next()
            .is_some()
    });
    has_duplicate
        .then_some(DUPLICATE_NAME)
        .into_iter()
        .chain(problems_with_copies(state, key, object, now))
        .map(str::to_owned)
        .collect()
}

impl AdminCall {
    pub(crate) async fn list_kmip_objects(
        &self,
        request: v1::ListKmipObjectsRequest,
    ) -> Result<v1::ListKmipObjectsResponse, OperationError> {
        self.scan(|state| list(state, &request, self.clock.now())).await
    }

    pub(crate) async fn describe_kmip_object(
        &self,
        request: v1::DescribeKmipObjectRequest,
    ) -> Result<v1::DescribeKmipObjectResponse, OperationError> {
        let key = find(&self.view().await?.state, &request.id)?;
        Ok(v1::DescribeKmipObjectResponse {
            object: Some(self.current_kmip_object(key)?),
        })
    }

    /// Describes an object from this node's newest state.
    pub(super) fn current_kmip_object(&self, name: KeyName) -> Result<v1::KmipObject, OperationError> {
        let view = self.raft.view();
        let now = self.clock.now();
        let (key, object) = view
            .state
            .kmip_object(&name)
            .ok_or_else(|| not_found(&name.key_id.to_string()))?;
        Ok(describe(&view.state, key, object, now))
    }
}

/// Finds an object in any account, by its id or else its imported identifier. It never returns a KMS key.
pub(super) fn find(state: &State, id: &str) -> Result<KeyName, OperationError> {
    let with_id = id.parse().ok().and_then(|key_id| {
        state
            .accounts()
            .map(|account| KeyName {
                account: account.id,
                key_id,
            })
            .find(|name| state.kmip_object(name).is_some())
    });
    if let Some(name) = with_id {
        return Ok(name);
    }
    let label = KmipLabel::Identifier(id.to_owned());
    let mut imported = state
        .kmip_scopes()
        .flat_map(|(account, scope, _)| state.kmip_objects_in(account, scope, Some(label.clone())));
    match (imported.next(), imported.next()) {
        (Some((key, _)), None) => Ok(key.name),
        (None, _) => Err(not_found(id).into()),
        _ => Err(KmsError::Validation(format!(
            "several objects were imported as {id:?}; use the ID that `kmsctl kmip list` shows"
        ))
        .into()),
    }
}

fn not_found(id: &str) -> KmsError {
    KmsError::NotFound(format!(
        "this region has no KMIP object {id:.256}; see `kmsctl kmip list`"
    ))
}

fn is_pending(state: &State, key: &Key, object: &KmipObject) -> bool {
    !object.is_destroyed() && state.is_kmip_object_pending(key)
}

fn list(
    state: &State,
    request: &v1::ListKmipObjectsRequest,
    now: Timestamp,
) -> Result<v1::ListKmipObjectsResponse, OperationError> {
    let account: Option<AccountId> = request
        .account_id
        .as_deref()
        .map(|id| parse_field("account_id", id))
        .transpose()?;
    let scope: Option<KmipScope> = request
        .scope
        .as_deref()
        .map(|scope| parse_field("scope", scope))
        .transpose()?;
    let rows_after = |after: Option<KeyName>| {
        let keys = if request.only_problems {
            let names = kmip_problems(state, now).into_keys();
            Either::Left(
                names
                    .filter(move |name| Some(*name) > after)
                    .filter_map(|name| state.key(&name)),
            )
        } else {
            Either::Right(state.kmip_keys(account, scope.as_ref(), after))
        };
        keys.filter_map(|key| Some((key, key.kmip_object()?)))
            .filter(|(key, object)| {
                account.is_none_or(|account| account == key.name.account)
                    && scope.as_ref().is_none_or(|scope| *scope == object.scope)
            })
    };
    let page = Page::of(
        rows_after,
        |(key, _)| key.name,
        |(key, object)| describe(state, key, object, now),
        request.limit,
        request.marker.as_deref(),
    )?;
    Ok(v1::ListKmipObjectsResponse {
        objects: page.entries,
        truncated: page.next_marker.is_some(),
        next_marker: page.next_marker,
        scopes: if request.marker.is_none() {
            scopes(state)
        } else {
            Vec::new()
        },
    })
}

fn scopes(state: &State) -> Vec<v1::KmipScope> {
    state
        .kmip_scopes()
        .take(LISTED_SCOPES_MAX)
        .map(|(account, scope, objects)| v1::KmipScope {
            account_id: account.to_string(),
            scope: scope.to_string(),
            object_count: objects as u64,
        })
        .collect()
}

fn describe(state: &State, key: &Key, object: &KmipObject, now: Timestamp) -> v1::KmipObject {
    let mut copies = BTreeMap::new();
    let mut primary_region = String::new();
    for region in state.missing_kmip_copies(key) {
        copies.insert(region.to_string(), "Missing".to_owned());
    }
    if let Some(copy) = &key.multi_region {
        for (region, replica) in copy.replicas.iter() {
            let phase = match replica.phase {
                ReplicaPhase::Creating if !key.is_replica() => "Creating",
                _ => "Replica",
            };
            copies.insert(region.to_string(), phase.to_owned());
        }
        primary_region = copy.epoch.region.to_string();
        copies.insert(primary_region.clone(), "Primary".to_owned());
    }
    v1::KmipObject {
        id: key.name.key_id.to_string(),
        account_id: key.name.account.to_string(),
        scope: object.scope.to_string(),
        names: object.names().map(str::to_owned).collect(),
        object_type: object.content.object_type.to_string(),
        length_bytes: object.content.length_bytes,
        state: if is_pending(state, key, object) {
            "Pending".to_owned()
        } else if object.is_disabled && !object.is_destroyed() {
            "Disabled".to_owned()
        } else {
            object.state_at(now).to_string()
        },
        creation_date: Some(time(key.creation_date)),
        destroy_date: object.destroy_date.map(time),
        deletion_date: key
            .deletion
            .as_ref()
            .and_then(|deletion| deletion.shown_date)
            .map(time),
        attribute_names: object
            .attributes
            .iter()
            .map(|attribute| attribute.name.clone())
            .collect(),
        primary_region,
        imported_identifier: object.identifier.clone(),
        copies,
        problems: problems_of(state, key, object, now),
    }
}
