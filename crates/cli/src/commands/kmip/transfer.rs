//! Copies objects between two KMIP servers. It only reads from the source.

use std::collections::BTreeSet;

use kms_kmip::KmipOperation::{Activate, DeleteAttribute, Get, GetAttributes, Import, Locate, Query, Revoke};
use kms_kmip::import::{adapt, unique_name};
use kms_kmip::requests::{item, on, revocation_reason};
use kms_kmip::ttlv::Item;
use kms_kmip::{Failure, Reason, Version, codes, responses, tag};

use super::connection::{CallError, Connection};

const PAGE_IDS: i32 = 500;

/// The bit of the Storage Status Mask for archived objects.
const ARCHIVED: i32 = 2;

/// Values of the attribute State, in the order in which an object passes them.
const ACTIVE: u32 = 2;
const DEACTIVATED: u32 = 3;
const COMPROMISED: u32 = 4;
const DESTROYED: u32 = 5;
const DESTROYED_COMPROMISED: u32 = 6;

const REVOCATION_REASON: &str = "Revocation Reason";

/// The result of copying one object without an error.
#[derive(Debug)]
pub(super) enum Outcome {
    Imported,
    Unchanged,
    /// The source has activated or revoked the object since an earlier run.
    Updated,
    /// One of the servers has destroyed the object.
    Skipped,
}

pub(super) struct Transfer {
    pub(super) source: Connection,
    pub(super) target: Connection,
}

impl Transfer {
    /// Checks that the target can import, and selects the newest version that the source accepts.
    pub(super) async fn connect(&mut self) -> Result<(), CallError> {
        let query = || item(Query, [tag::QUERY_FUNCTION.enumeration(1)]);
        if !self
            .target
            .call(query())
            .await?
            .fields()?
            .contains(&tag::OPERATION.enumeration(codes::operation(Import)))
        {
            return Err(Reason::OperationNotSupported
                .because("the server in --to does not support Import; upgrade it")
                .into());
        }
        loop {
            match self.source.call(query()).await {
                Err(CallError::Refused(_)) if self.source.version > Version(0) => self.source.version.0 -= 1,
                result => return result.map(drop),
            }
        }
    }

    /// Lists the source's objects, and whether the source has confirmed the end of the list. A server may shorten a list
    /// without saying so, and paging exists only from KMIP 1.3.
    pub(super) async fn list(&mut self) -> Result<(Vec<String>, bool), CallError> {
        let (mut ids, is_complete) = self.list_online().await?;
        let online = BTreeSet::from_iter(ids.clone());
        let request = item(Locate, [tag::STORAGE_STATUS_MASK.integer(ARCHIVED)]);
        let archived = match self.source.call(request).await {
            Err(CallError::Refused(failure)) if means_unsupported(failure.reason) => None,
            found => Some(found?),
        };
        ids.extend(
            archived
                .iter()
                .flat_map(ids_in)
                .filter(|id| !online.contains(*id))
                .map(str::to_owned),
        );
        Ok((ids, is_complete))
    }

    async fn list_online(&mut self) -> Result<(Vec<String>, bool), CallError> {
        let mut ids = Vec::new();
        let mut seen = BTreeSet::new();
        let mut fields = Vec::new();

        loop {
            let is_paging = !fields.is_empty();
            match self.source.call(item(Locate, fields)).await {
                Err(CallError::Refused(failure))
                    if !is_paging && failure.reason == Reason::ResponseTooLarge => {}
                Err(CallError::Refused(_)) if !ids.is_empty() && self.source.version < Version(3) => {
                    return Ok((ids, false));
                }
                page => {
                    let page = page?;
                    let known = ids.len();
                    for id in page.all(tag::UNIQUE_IDENTIFIER) {
                        let id = id.text()?.to_owned();
                        let is_new = seen.insert(id.clone());
                        if is_new {
                            ids.push(id);
                        }
                    }
                    if ids.len() == known {
                        return Ok((ids, page.all(tag::UNIQUE_IDENTIFIER).next().is_none()));
                    }
                }
            }

            fields = vec![
                tag::MAXIMUM_ITEMS.integer(PAGE_IDS),
                tag::OFFSET_ITEMS.integer(i32::try_from(ids.len()).unwrap_or(i32::MAX)),
            ];
        }
    }

    /// Copies an object unless the target has it, and then compares the two. Also returns notes on their differences.
    pub(super) async fn copy(&mut self, id: &str) -> Result<(Outcome, Vec<String>), CallError> {
        let original = self.source.call(on(id, GetAttributes, [])).await?;
        let existing = match self.target.call(on(id, GetAttributes, [])).await {
            Err(CallError::Refused(failure)) if failure.reason == Reason::ItemNotFound => None,
            found => Some(found?),
        };
        let destroyed = match &existing {
            Some(held) if value_of(held, "Destroy Date").is_some() => {
                // The value can no longer be compared, but an import keeps this date.
                if value_of(held, "Initial Date") != value_of(&original, "Initial Date") {
                    return Err(taken());
                }
                Some("destroyed in Concord")
            }
            _ if !is_destroyed(&original) => None,
            Some(_) => Some("destroyed at the source, but Concord keeps its earlier copy"),
            None => Some("destroyed at the source"),
        };
        if let Some(note) = destroyed {
            return Ok((Outcome::Skipped, vec![note.to_owned()]));
        }

        let mut attributes = Vec::new();
        let mut notes = Vec::new();
        for given in original
            .all(tag::ATTRIBUTE)
            .chain(&self.omitted_reason(id, &original).await?)
        {
            if let Some(adapted) = adapt(given)? {
                if name_of(&adapted)? != name_of(given)? {
                    notes.push(format!(
                        "{:?} is stored as {:?}, and has no effect",
                        name_of(given)?,
                        name_of(&adapted)?
                    ));
                }
                attributes.push(adapted);
            }
        }
        let object = self.get(id).await?;
        if existing.is_none() {
            // Import accepts a name that another imported object has, even an unrelated one.
            for attribute in &attributes {
                self.plan_name_move(id, attribute).await?;
            }
            let fields = attributes.iter().chain([responses::object(&object)?]).cloned();
            self.target.call(on(id, Import, fields)).await?;
        }
        if !self.target_has(id, &object).await? {
            return Err(taken());
        }
        let outcome = match existing {
            None => Outcome::Imported,
            Some(held) => {
                let wanted = tag::RESPONSE_PAYLOAD.structure(attributes.clone());
                self.follow_state(id, &wanted, &held).await?
            }
        };
        notes.extend(self.differences(id, &attributes).await?);
        for attribute in &attributes {
            for (removal, note) in self.plan_name_move(id, attribute).await? {
                self.target.call(removal).await?;
                notes.push(note);
            }
        }
        Ok((outcome, notes))
    }

    /// Gets the Revocation Reason from a source that returns it only on request.
    async fn omitted_reason(&mut self, id: &str, original: &Item) -> Result<Option<Item>, CallError> {
        if state_of(original) < Some(DEACTIVATED) || value_of(original, REVOCATION_REASON).is_some() {
            return Ok(None);
        }
        let payload = unless_refused(
            self.source
                .call(on(
                    id,
                    GetAttributes,
                    [tag::ATTRIBUTE_NAME.text(REVOCATION_REASON)],
                ))
                .await,
        )?;
        Ok(payload.and_then(|payload| {
            payload
                .all(tag::ATTRIBUTE)
                .find(|given| name_of(given) == Ok(REVOCATION_REASON))
                .cloned()
        }))
    }

    /// Returns a request and a note for each earlier copy that must lose a name, because the source has moved the
    /// name to `id`, as Re-key does. Fails if an object from elsewhere has the name.
    async fn plan_name_move(&mut self, id: &str, attribute: &Item) -> Result<Vec<(Item, String)>, CallError> {
        let mut removals = Vec::new();
        let Some(name) = unique_name(attribute) else {
            return Ok(removals);
        };
        let find = |payload: &Item| {
            payload
                .all(tag::ATTRIBUTE)
                .find(|held| unique_name(held).as_ref() == Some(&name))
                .cloned()
        };

        let holders = self.target.call(item(Locate, [attribute.clone()])).await?;
        for other in ids_in(&holders).filter(|other| *other != id) {
            let original = unless_refused(self.source.call(on(other, GetAttributes, [])).await)?.ok_or_else(|| {
                Reason::ObjectAlreadyExists.because(format!(
                    "object {other:?} is also named {name:?}, and the source does not show it; rename it with a KMIP client"
                ))
            })?;
            let copy = self.target.call(on(other, GetAttributes, [])).await?;

            let is_same = if is_destroyed(&original) {
                value_of(&copy, "Initial Date") == value_of(&original, "Initial Date")
            } else {
                let object = self.get(other).await?;
                self.target_has(other, &object).await?
            };
            if !is_same {
                let message = format!(
                    "the unrelated object {other:?} is also named {name:?}; use a scope for each source"
                );
                return Err(Reason::ObjectAlreadyExists.because(message).into());
            }

            let has_lost_name = find(&original).is_none() || is_destroyed(&original);
            if has_lost_name && let Some(held) = find(&copy) {
                let instance = held
                    .all(tag::ATTRIBUTE_NAME)
                    .chain(held.all(tag::ATTRIBUTE_INDEX))
                    .cloned();
                let note = format!("takes the name {name:?} from {other:?}");
                removals.push((on(other, DeleteAttribute, instance), note));
            }
        }
        Ok(removals)
    }

    /// Whether the target's object `id` has the same value as `object`, the payload of a Get.
    async fn target_has(&mut self, id: &str, object: &Item) -> Result<bool, CallError> {
        let held = self.target.call(on(id, Get, [])).await?;
        Ok(responses::value(&held)? == responses::value(object)?)
    }

    /// Gets an object in the source's own format or, if that is a transparent one, as raw bytes.
    async fn get(&mut self, id: &str) -> Result<Item, CallError> {
        let payload = self.source.call(on(id, Get, [])).await?;
        if responses::object(&payload)?.tag != tag::SYMMETRIC_KEY || responses::value(&payload).is_ok() {
            return Ok(payload);
        }
        self.source
            .call(on(id, Get, [tag::KEY_FORMAT_TYPE.enumeration(codes::RAW)]))
            .await
    }

    /// Repeats an activation or a revocation of the source. It never undoes one of the target.
    async fn follow_state(&mut self, id: &str, original: &Item, held: &Item) -> Result<Outcome, CallError> {
        let occurred = value_of(original, "Compromise Occurrence Date")
            .map(|date| tag::COMPROMISE_OCCURRENCE_DATE.with(date.value.clone()));
        let request = match state_of(original)
            .zip(state_of(held))
            .filter(|(wanted, held)| wanted > held)
        {
            Some((ACTIVE, _)) => on(id, Activate, []),
            Some((DEACTIVATED, _)) => on(id, Revoke, [reason_of(original)]),
            Some((COMPROMISED, _)) => on(id, Revoke, [reason_of(original)].into_iter().chain(occurred)),
            _ => return Ok(Outcome::Unchanged),
        };
        self.target.call(request).await.and(Ok(Outcome::Updated))
    }

    /// Names the attributes that the target lacks, because one of the servers has changed them since the import.
    /// A missing name or restriction is an error.
    async fn differences(&mut self, id: &str, attributes: &[Item]) -> Result<Vec<String>, CallError> {
        let names = attributes
            .iter()
            .flat_map(|attribute| attribute.all(tag::ATTRIBUTE_NAME))
            .cloned();
        let held = self.target.call(on(id, GetAttributes, names)).await?;
        let is_revoked = state_of(&held) >= Some(DEACTIVATED);
        let held: Vec<_> = held
            .all(tag::ATTRIBUTE)
            .filter_map(|attribute| adapt(attribute).ok()?)
            .collect();
        attributes
            .iter()
            .filter(|attribute| !held.contains(attribute))
            .map(|attribute| {
                let name = name_of(attribute)?;
                let note = format!("{name:?} differs between the servers");
                let restricts = matches!(
                    name,
                    "Cryptographic Usage Mask"
                        | "Deactivation Date"
                        | "Process Start Date"
                        | "Protect Stop Date"
                );
                if name == "Name" || (restricts && !is_revoked) {
                    Err(Reason::InvalidField
                        .because(format!("{note}; change it with a KMIP client"))
                        .into())
                } else {
                    Ok(note)
                }
            })
            .collect()
    }
}

fn taken() -> CallError {
    Reason::ObjectAlreadyExists
        .because("the scope has another value under this identifier; use a scope for each source")
        .into()
}

/// Returns a revoked object's Revocation Reason, or a default if it has none that leads to its state.
fn reason_of(payload: &Item) -> Item {
    const UNSPECIFIED: u32 = 1;
    const KEY_COMPROMISE: u32 = 2;
    const CA_COMPROMISE: u32 = 3;
    let is_compromised = state_of(payload) == Some(COMPROMISED);
    if let Some(reason) = value_of(payload, REVOCATION_REASON)
        && let Ok(code) = reason
            .field(tag::REVOCATION_REASON_CODE)
            .and_then(Item::enumeration)
        && matches!(code, KEY_COMPROMISE | CA_COMPROMISE) == is_compromised
    {
        return tag::REVOCATION_REASON.with(reason.value.clone());
    }
    revocation_reason(if is_compromised {
        KEY_COMPROMISE
    } else {
        UNSPECIFIED
    })
}

/// Whether servers give this reason for a field that they do not implement.
fn means_unsupported(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::OperationNotSupported
            | Reason::FeatureNotSupported
            | Reason::InvalidField
            | Reason::InvalidMessage
    )
}

fn unless_refused(result: Result<Item, CallError>) -> Result<Option<Item>, CallError> {
    match result {
        Err(CallError::Refused(_)) => Ok(None),
        other => other.map(Some),
    }
}

fn ids_in(payload: &Item) -> impl Iterator<Item = &str> {
    payload
        .all(tag::UNIQUE_IDENTIFIER)
        .filter_map(|id| id.text().ok())
}

fn name_of(attribute: &Item) -> Result<&str, Failure> {
    attribute.field(tag::ATTRIBUTE_NAME)?.text()
}

fn value_of<'a>(payload: &'a Item, name: &str) -> Option<&'a Item> {
    payload
        .all(tag::ATTRIBUTE)
        .find(|attribute| name_of(attribute) == Ok(name))?
        .field(tag::ATTRIBUTE_VALUE)
        .ok()
}

fn is_destroyed(payload: &Item) -> bool {
    matches!(state_of(payload), Some(DESTROYED | DESTROYED_COMPROMISED))
}

fn state_of(payload: &Item) -> Option<u32> {
    value_of(payload, "State")?.enumeration().ok()
}
