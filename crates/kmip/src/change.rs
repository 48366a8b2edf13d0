//! The operations that change an object's state or attributes.

use crate::attributes::{
    self, ACTIVATION_DATE, Attribute, DEACTIVATION_DATE, PROCESS_START_DATE, PROTECT_STOP_DATE, USAGE_MASK,
    timestamp,
};
use crate::ttlv::Item;
use crate::{Failure, Reason, Request, Scope, tag};
use kms_domain::model::kmip::{ChangeKmipObject, KmipObject, KmipRevocation};
use kms_domain::vocabulary::{KmipObjectType, KmipOperation, KmipState, Timestamp};

/// The Revocation Reason Codes Key Compromise and CA Compromise.
const COMPROMISES: [u32; 2] = [2, 3];

impl Scope<'_> {
    /// Returns the command for a request that changes an object, and the response to send once it is applied.
    pub fn change(&self, request: &Request) -> Result<(ChangeKmipObject, Vec<Item>), Failure> {
        self.check_fence()?;
        let (key, before) = self.object(request)?;
        let mut object = KmipObject {
            state: before.state_at(self.now),
            last_change_date: self.now,
            ..before.clone()
        };
        let payload = &request.payload;
        let mut response = vec![tag::UNIQUE_IDENTIFIER.text(key.unique_identifier())];
        match request.operation {
            KmipOperation::Activate => activate(&mut object, payload, self.now)?,
            KmipOperation::Revoke => revoke(
                &mut object,
                read_revocation(
                    payload,
                    attributes::stored_date(before, attributes::INITIAL_DATE).unwrap_or(key.creation_date),
                )?,
                self.now,
            )?,
            KmipOperation::Destroy => destroy(&mut object, payload, self.now)?,
            KmipOperation::DeleteAttribute => response.push(delete_attribute(&mut object, payload)?),
            KmipOperation::AddAttribute | KmipOperation::ModifyAttribute => {
                response.push(set_attribute(&mut object, request, self.now)?)
            }
            other => return Err(Reason::GeneralFailure.because(format!("{other} does not change an object"))),
        }
        request.check_response_size(&response)?;
        object.state = object.state_at(self.now);
        Ok((
            ChangeKmipObject {
                key: key.name,
                revision: key.revisions.authz,
                object,
            },
            response,
        ))
    }
}

fn activate(object: &mut KmipObject, payload: &Item, now: Timestamp) -> Result<(), Failure> {
    payload.allow_only(&[tag::UNIQUE_IDENTIFIER])?;
    if object.content.object_type == KmipObjectType::OpaqueObject {
        return Err(Reason::IllegalOperation.because("an opaque object cannot be activated"));
    }
    match object.state {
        KmipState::PreActive => object.activation_date = Some(now),
        // KMIP has no request ids, so a client can only repeat an Activate whose response was lost.
        KmipState::Active => {}
        state => {
            return Err(Reason::PermissionDenied.because(format!("a {state} object cannot be activated")));
        }
    }
    Ok(())
}

pub(crate) fn reason_code(reason: &Item) -> Result<u32, Failure> {
    let code = reason.field(tag::REVOCATION_REASON_CODE)?.enumeration()?;
    if !matches!(code, 1..=7 | 0x8000_0000..=0x8fff_ffff) {
        return Err(Reason::InvalidField.because(format!(
            "the Revocation Reason Code must be 1 to 7 or an extension, not {code}"
        )));
    }
    Ok(code)
}

fn read_revocation(payload: &Item, created: Timestamp) -> Result<KmipRevocation, Failure> {
    payload.allow_only(&[
        tag::UNIQUE_IDENTIFIER,
        tag::REVOCATION_REASON,
        tag::COMPROMISE_OCCURRENCE_DATE,
    ])?;
    let reason = payload.field(tag::REVOCATION_REASON)?;
    let code = reason_code(reason)?;
    let given = payload.optional(tag::COMPROMISE_OCCURRENCE_DATE, timestamp)?;
    Ok(KmipRevocation {
        code,
        message: reason
            .optional(tag::REVOCATION_MESSAGE, Item::text)?
            .map(str::to_owned),
        occurrence_date: COMPROMISES.contains(&code).then(|| given.unwrap_or(created)),
    })
}

fn revoke(object: &mut KmipObject, revocation: KmipRevocation, now: Timestamp) -> Result<(), Failure> {
    match object.state {
        // A client may repeat its report, but the record of the first one is evidence.
        KmipState::Compromised if COMPROMISES.contains(&revocation.code) => return Ok(()),
        _ if COMPROMISES.contains(&revocation.code) => {
            object.state = KmipState::Compromised;
            object.compromise_date.get_or_insert(now);
        }
        KmipState::Compromised => {
            return Err(Reason::PermissionDenied.because("a Compromised object cannot become Deactivated"));
        }
        KmipState::Deactivated => {}
        _ => {
            object.state = KmipState::Deactivated;
            object.deactivation_date = Some(now);
        }
    }
    object.revocation = Some(revocation);
    Ok(())
}

fn destroy(object: &mut KmipObject, payload: &Item, now: Timestamp) -> Result<(), Failure> {
    payload.allow_only(&[tag::UNIQUE_IDENTIFIER])?;
    if object.state == KmipState::Active {
        return Err(Reason::PermissionDenied.because("an Active object cannot be destroyed; revoke it first"));
    }
    object.state = KmipState::Destroyed;
    object.destroy_date = Some(now);
    Ok(())
}

fn set_attribute(object: &mut KmipObject, request: &Request, now: Timestamp) -> Result<Item, Failure> {
    request
        .payload
        .allow_only(&[tag::UNIQUE_IDENTIFIER, tag::ATTRIBUTE])?;
    let mut attribute = Attribute::parse(request.payload.field(tag::ATTRIBUTE)?)?;
    match (attribute.name, object.state) {
        (ACTIVATION_DATE, KmipState::PreActive)
        | (DEACTIVATION_DATE, KmipState::PreActive | KmipState::Active) => {}
        (name @ (PROCESS_START_DATE | PROTECT_STOP_DATE), KmipState::PreActive | KmipState::Active) => {
            if attributes::stored_date(object, name).is_some_and(|date| date <= now) {
                return Err(
                    Reason::PermissionDenied.because(format!("the {name} has passed, so it cannot change"))
                );
            }
        }
        (name, _) => check_changeable(name, object)?,
    }
    if request.operation == KmipOperation::AddAttribute {
        attribute.add_to(object)?;
    } else {
        attribute.replace_in(object)?;
    }
    Ok(attribute.into_item())
}

fn delete_attribute(object: &mut KmipObject, payload: &Item) -> Result<Item, Failure> {
    payload.allow_only(&[tag::UNIQUE_IDENTIFIER, tag::ATTRIBUTE_NAME, tag::ATTRIBUTE_INDEX])?;
    let name = payload.field(tag::ATTRIBUTE_NAME)?.text()?;
    let index = payload.optional(tag::ATTRIBUTE_INDEX, Item::count)?.unwrap_or(0);
    check_changeable(name, object)?;
    let deleted = attributes::stored(object, name)
        .find(|held| held.index == index)
        .ok_or_else(|| {
            Reason::ItemNotFound.because(format!("the object has no attribute {name:?} with index {index}"))
        })?;
    object.attributes.retain(|held| !deleted.is_instance(held));
    Ok(deleted.into_item())
}

fn check_changeable(name: &str, object: &KmipObject) -> Result<(), Failure> {
    if attributes::is_derived(name) || matches!(name, USAGE_MASK | PROCESS_START_DATE | PROTECT_STOP_DATE) {
        return Err(Reason::PermissionDenied.because(format!(
            "attribute {name:?} of this {} object is read-only",
            object.state
        )));
    }
    Ok(())
}
