//! Re-key.
//!
//! Regions receive the two keys separately. The old key therefore keeps its names until its replacement is confirmed, so
//! that no failure leaves a name without a key. In between, a search by name finds only one of them.

use crate::attributes::{
    self, ACTIVATION_DATE, ALGORITHM, Attribute, DEACTIVATION_DATE, LENGTH, NAME, PROCESS_START_DATE,
    PROTECT_STOP_DATE, date,
};
use crate::ttlv::{Item, Value};
use crate::{Failure, NewObject, Reason, Request, Scope, codes, tag};
use kms_crypto::CryptoRng;
use kms_domain::model::key::{Key, KeyName};
use kms_domain::model::kmip::{ChangeKmipObject, KmipLabel, KmipObject};
use kms_domain::vocabulary::{KeyId, KmipObjectType, KmipOperation, KmipState, Timestamp};

const LINK: &str = "Link";

/// Values of the Link Type.
const REPLACEMENT_OBJECT: u32 = 0x106;
const REPLACED_OBJECT: u32 = 0x107;

impl Scope<'_> {
    /// Generates the key that replaces the object of a Re-key request.
    pub fn replacement(&self, request: &Request, rng: &mut dyn CryptoRng) -> Result<NewObject, Failure> {
        let payload = &request.payload;
        payload.allow_only(&[tag::UNIQUE_IDENTIFIER, tag::OFFSET, tag::TEMPLATE_ATTRIBUTE])?;
        let (key, old) = self.object(request)?;
        if old.content.object_type != KmipObjectType::SymmetricKey || old.content.key_format != codes::RAW {
            return Err(
                Reason::IllegalOperation.because("only a symmetric key in the Raw format can be replaced")
            );
        }

        // The second step must not fail for a reason that is known now.
        self.retirement(request, KeyId::multi_region([0; 16]))?
            .object
            .check_limits()
            .map_err(|error| Reason::InvalidField.because(error.to_string()))?;

        let mut given = Vec::new();
        if let Some(template) = payload.optional(tag::TEMPLATE_ATTRIBUTE, Ok)? {
            template.allow_only(&[tag::ATTRIBUTE])?;
            given = template
                .all(tag::ATTRIBUTE)
                .map(Attribute::parse)
                .collect::<Result<_, _>>()?;
        }

        let mut attributes = self.inherited(key, old, payload.optional(tag::OFFSET, Item::interval)?);
        attributes.retain(|held| {
            !given
                .iter()
                .any(|new| new.name == held.name && (new.name != NAME || new.value == held.value))
        });
        attributes.extend(given);
        attributes.push(link(REPLACED_OBJECT, key.unique_identifier()));

        let create = tag::REQUEST_PAYLOAD.structure([
            tag::OBJECT_TYPE.enumeration(codes::object_type(KmipObjectType::SymmetricKey)),
            tag::TEMPLATE_ATTRIBUTE.structure(attributes.into_iter().map(Attribute::into_item)),
        ]);
        let mut new = NewObject::from_payload(KmipOperation::Create, &create, self.name, self.now, rng)?;
        new.object.replaces = Some(key.name);
        new.checked_for(request)
    }

    /// Returns the attributes that a replacement copies. An offset moves all dates along with the Activation Date.
    fn inherited<'a>(&self, key: &Key, old: &'a KmipObject, offset_s: Option<u32>) -> Vec<Attribute<'a>> {
        // An imported key can be Active without a date.
        let activated = old
            .activation_date
            .or((old.state != KmipState::PreActive).then_some(key.creation_date));
        let activation = offset_s
            .map(|seconds| self.now.plus_ms(u64::from(seconds) * 1_000))
            .or(activated);
        let moved = |time: Timestamp| match activation.zip(activated) {
            Some((new, old)) => Timestamp(time.0.saturating_add(new.0).saturating_sub(old.0)),
            None => time,
        };

        // An end date in the past would leave the replacement unable to encrypt.
        let is_future = |time: &Timestamp| *time > self.now;
        // The date of a revocation is no part of the key's schedule. A compromise does not set that date.
        let deactivation = old.deactivation_date.filter(|time| {
            old.revocation.is_none() || (old.state == KmipState::Compromised && is_future(time))
        });
        let dates = [
            (ACTIVATION_DATE, activation),
            (DEACTIVATION_DATE, deactivation.map(moved).filter(is_future)),
            (
                PROCESS_START_DATE,
                attributes::stored_date(old, PROCESS_START_DATE).map(moved),
            ),
            (
                PROTECT_STOP_DATE,
                attributes::stored_date(old, PROTECT_STOP_DATE)
                    .map(moved)
                    .filter(is_future),
            ),
        ];

        let is_copied = |name: &&str| match *name {
            ALGORITHM | LENGTH => true,
            LINK | PROCESS_START_DATE | PROTECT_STOP_DATE => false,
            other => !attributes::is_derived(other),
        };
        attributes::names(key, old, self.now)
            .into_iter()
            .filter(is_copied)
            .flat_map(|name| attributes::instances(key, old, name, self.now))
            .chain(
                dates
                    .into_iter()
                    .filter_map(|(name, time)| Some(Attribute::new(name, date(time?)))),
            )
            .collect()
    }

    /// Returns the replacement that an earlier attempt has stored, if the old key still has its names.
    pub fn unfinished_replacement(&self, request: &Request) -> Option<KeyName> {
        let (old, object) = self.target(request)?;
        object
            .labels()
            .filter(KmipLabel::is_unique)
            .flat_map(|label| self.with_label(label))
            .find_map(|(key, other)| (other.replaces == Some(old.name)).then_some(key.name))
    }

    /// Fails if a client has revoked or destroyed a replacement before its Re-key has finished.
    pub fn check_replacement(&self, id: KeyId) -> Result<(), Failure> {
        let problem = match self.find(id) {
            Some((_, object)) if object.is_destroyed() => "is destroyed; try again",
            Some((_, object)) if object.revocation.is_some() => "is revoked; re-key or destroy it",
            _ => return Ok(()),
        };
        Err(Reason::IllegalOperation.because(format!("this key's replacement {id} {problem}")))
    }

    /// Returns the Re-key that has created the request's key, and that key's id, if its predecessor still has its names.
    pub fn unfinished_retirement(&self, request: &Request) -> Option<(Request, KeyId)> {
        let (key, object) = self.target(request)?;
        let earlier = Request {
            id: Some(object.replaces?.key_id.to_string()),
            payload: request.payload.clone(),
            ..*request
        };
        (self.unfinished_replacement(&earlier) == Some(key.name)).then_some((earlier, key.name.key_id))
    }

    /// Returns the command that removes the old key's names, and links it to its confirmed replacement.
    pub fn retirement(&self, request: &Request, replacement: KeyId) -> Result<ChangeKmipObject, Failure> {
        let (key, old) = self.object(request)?;
        let is_replaced = |held: &Attribute<'_>| {
            held.value.field(tag::LINK_TYPE).and_then(Item::enumeration) == Ok(REPLACEMENT_OBJECT)
        };
        if let Some(held) = attributes::stored(old, LINK).find(is_replaced) {
            let successor = held.value.field(tag::LINKED_OBJECT_IDENTIFIER)?.text()?;
            return Err(
                Reason::IllegalOperation.because(format!("key {successor:?} has already replaced this key"))
            );
        }
        let mut object = KmipObject {
            last_change_date: self.now,
            ..old.clone()
        };
        object.attributes.retain(|held| held.name != NAME);
        link(REPLACEMENT_OBJECT, replacement.to_string()).add_to(&mut object)?;
        Ok(ChangeKmipObject {
            key: key.name,
            revision: key.revisions.authz,
            object,
        })
    }

    /// Returns the keys that a search for a name omits: pending replacements, and keys with a confirmed one.
    pub(crate) fn hidden_by_rekey(&self, name: Option<KmipLabel>) -> Vec<KeyName> {
        let holders = name
            .filter(KmipLabel::is_unique)
            .into_iter()
            .flat_map(|name| self.with_label(name));
        holders
            .filter_map(|(key, object)| {
                let replaced = object.replaces?;
                Some(if self.state.is_kmip_object_pending(key) {
                    key.name
                } else {
                    replaced
                })
            })
            .collect()
    }
}

fn link(link_type: u32, target: String) -> Attribute<'static> {
    Attribute::new(
        LINK,
        Value::Structure(vec![
            tag::LINK_TYPE.enumeration(link_type),
            tag::LINKED_OBJECT_IDENTIFIER.text(target),
        ]),
    )
}
