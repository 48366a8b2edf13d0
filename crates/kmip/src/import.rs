//! Import, which is Register with the identifier, state and dates that the object had on another server.

use crate::attributes::{
    Attribute, DIGEST, GENERATOR, INITIAL_DATE, REVOCATION_REASON, UNIQUE_IDENTIFIER, timestamp,
};
use crate::ttlv::Item;
use crate::{Failure, NewObject, Reason, codes, responses, tag};
use kms_crypto::CryptoRng;
use kms_domain::model::kmip::{KmipLabel, KmipObject, KmipRevocation};
use kms_domain::vocabulary::{KmipObjectType, KmipOperation, KmipScope, KmipState, Timestamp};

/// The attributes that only Import can set.
const HISTORY: [&str; 5] = [
    "State",
    INITIAL_DATE,
    "Compromise Date",
    "Compromise Occurrence Date",
    REVOCATION_REASON,
];

/// The attributes that each server derives for its own copy.
const RECOMPUTED: [&str; 9] = [
    UNIQUE_IDENTIFIER,
    DIGEST,
    GENERATOR,
    "Always Sensitive",
    "Fresh",
    "Key Value Present",
    "Last Change Date",
    "Lease Time",
    "Never Extractable",
];

/// The Revocation Reason Code Key Compromise.
const KEY_COMPROMISE: u32 = 2;

/// Returns another server's Attribute as this server can store it, or `None` if it is recomputed. One that this server
/// does not support becomes a custom attribute.
pub fn adapt(item: &Item) -> Result<Option<Item>, Failure> {
    let Attribute { name, value, .. } = Attribute::parse(item)?;
    let is_default = matches!(
        (name, value.boolean()),
        ("Object Type", _) | ("Extractable", Ok(true)) | ("Sensitive", Ok(false))
    );
    if is_default || RECOMPUTED.contains(&name) {
        return Ok(None);
    }
    let custom = format!("x-{name}");
    let mut attribute = Attribute::new(name, value.value);
    if !HISTORY.contains(&name) && attribute.check().is_err() {
        attribute.name = &custom;
    }
    Ok(Some(attribute.into_item()))
}

/// Returns the text of an Attribute if it is a Name by which clients find one object.
pub fn unique_name(item: &Item) -> Option<String> {
    let text = Attribute::parse(item).ok()?.object_name().ok()??.to_owned();
    KmipLabel::Name(text.clone()).is_unique().then_some(text)
}

/// Replace Existing is accepted, but an existing object with another value still fails the request.
pub(crate) fn read(
    payload: &Item,
    scope: &KmipScope,
    now: Timestamp,
    rng: &mut dyn CryptoRng,
) -> Result<NewObject, Failure> {
    let object = responses::object(payload)?;
    payload.allow_only(&[
        tag::UNIQUE_IDENTIFIER,
        tag::OBJECT_TYPE,
        tag::REPLACE_EXISTING,
        tag::KEY_WRAP_TYPE,
        tag::ATTRIBUTE,
        object.tag,
    ])?;

    let identifier = payload.field(tag::UNIQUE_IDENTIFIER)?.text()?;
    if identifier.is_empty() || identifier.chars().any(char::is_control) {
        return Err(Reason::InvalidField
            .because("the Unique Identifier must not be empty or have control characters"));
    }

    let implied_type = codes::object_type(match object.tag {
        tag::SYMMETRIC_KEY => KmipObjectType::SymmetricKey,
        tag::SECRET_DATA => KmipObjectType::SecretData,
        _ => KmipObjectType::OpaqueObject,
    });
    let attributes: Vec<_> = payload
        .all(tag::ATTRIBUTE)
        .map(Attribute::parse)
        .collect::<Result<_, _>>()?;
    let (history, others): (Vec<_>, Vec<_>) = attributes
        .into_iter()
        .filter(|attribute| !RECOMPUTED.contains(&attribute.name))
        .partition(|attribute| HISTORY.contains(&attribute.name));

    let register = tag::REQUEST_PAYLOAD.structure([
        tag::OBJECT_TYPE.enumeration(
            payload
                .optional(tag::OBJECT_TYPE, Item::enumeration)?
                .unwrap_or(implied_type),
        ),
        tag::TEMPLATE_ATTRIBUTE.structure(others.into_iter().map(Attribute::into_item)),
        payload.field(object.tag)?.clone(),
    ]);
    let mut new = NewObject::from_payload(KmipOperation::Register, &register, scope, now, rng)?;

    new.object.identifier = Some(identifier.to_owned());
    set_history(&mut new.object, &history, now)?;
    Ok(new)
}

fn set_history(object: &mut KmipObject, history: &[Attribute<'_>], now: Timestamp) -> Result<(), Failure> {
    let found = HISTORY.map(|name| {
        history
            .iter()
            .find(|attribute| attribute.name == name)
            .map(|attribute| &attribute.value)
    });
    if found.iter().flatten().count() < history.len() {
        return Err(Reason::InvalidField
            .because("the State, the Revocation Reason and each date can have only one value"));
    }
    let [state, created, compromised, occurred, reason] = found;

    if let Some(date) = created {
        date.seconds()?;
        Attribute::new(INITIAL_DATE, date.value.clone()).store_in(object)?;
    }

    let has_lifecycle = object.content.object_type != KmipObjectType::OpaqueObject;
    object.state = match state.map(Item::enumeration).transpose()? {
        Some(5 | 6) => return Err(Reason::InvalidField.because("a destroyed object cannot be imported")),
        Some(code @ (0 | 7..)) => return Err(Reason::InvalidField.because(format!("{code} is not a State"))),
        Some(4) => KmipState::Compromised,
        _ if compromised.or(occurred).is_some() => KmipState::Compromised,
        Some(3) => KmipState::Deactivated,
        Some(2) if has_lifecycle => KmipState::Active,
        _ => object.state,
    };
    object.state = object.state_at(now);

    if object.state == KmipState::Compromised {
        object.compromise_date = Some(compromised.map_or(Ok(now), timestamp)?);
    }
    if reason.or(occurred).is_some() {
        let message = reason.map(|reason| reason.optional(tag::REVOCATION_MESSAGE, Item::text));
        object.revocation = Some(KmipRevocation {
            code: reason.map_or(Ok(KEY_COMPROMISE), crate::change::reason_code)?,
            message: message.transpose()?.flatten().map(str::to_owned),
            occurrence_date: occurred.map(timestamp).transpose()?,
        });
    }
    Ok(())
}
