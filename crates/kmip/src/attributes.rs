//! The attributes of an object (KMIP 1.4, section 3). The server derives some from the object's fields, and
//! stores the others as clients sent them.

use crate::ttlv::{Item, Value};
use crate::{Failure, Reason, Version, codes, tag};
use kms_domain::model::key::Key;
use kms_domain::model::kmip::{KmipAttribute, KmipObject};
use kms_domain::vocabulary::{KmipObjectType, KmipState, Timestamp};

pub(crate) const ACTIVATION_DATE: &str = "Activation Date";
pub(crate) const ALGORITHM: &str = "Cryptographic Algorithm";
pub(crate) const DEACTIVATION_DATE: &str = "Deactivation Date";
pub(crate) const DIGEST: &str = "Digest";
pub(crate) const GENERATOR: &str = "Random Number Generator";
pub(crate) const INITIAL_DATE: &str = "Initial Date";
pub(crate) const LENGTH: &str = "Cryptographic Length";
pub(crate) const NAME: &str = "Name";
pub(crate) const ORIGINAL_CREATION_DATE: &str = "Original Creation Date";
pub(crate) const PARAMETERS: &str = "Cryptographic Parameters";
pub(crate) const PROCESS_START_DATE: &str = "Process Start Date";
pub(crate) const PROTECT_STOP_DATE: &str = "Protect Stop Date";
pub(crate) const REVOCATION_REASON: &str = "Revocation Reason";
pub(crate) const UNIQUE_IDENTIFIER: &str = "Unique Identifier";
pub(crate) const USAGE_MASK: &str = "Cryptographic Usage Mask";

/// The attributes that [`derive`] knows, and the digest.
const DERIVED: [&str; 22] = [
    UNIQUE_IDENTIFIER,
    "Object Type",
    ALGORITHM,
    LENGTH,
    ACTIVATION_DATE,
    "Always Sensitive",
    "Compromise Date",
    "Compromise Occurrence Date",
    DEACTIVATION_DATE,
    "Destroy Date",
    DIGEST,
    "Extractable",
    "Fresh",
    INITIAL_DATE,
    "Last Change Date",
    "Lease Time",
    "Never Extractable",
    ORIGINAL_CREATION_DATE,
    GENERATOR,
    REVOCATION_REASON,
    "Sensitive",
    "State",
];

pub(crate) const LEASE_SECONDS: u32 = 3_600;
const UNSPECIFIED_GENERATOR: u32 = 1;

/// One instance of an attribute.
#[derive(Debug, Clone)]
pub(crate) struct Attribute<'a> {
    pub(crate) name: &'a str,
    pub(crate) index: u32,
    /// The Attribute Value.
    pub(crate) value: Item,
}

impl<'a> Attribute<'a> {
    pub(crate) const fn new(name: &'a str, value: Value) -> Self {
        Self {
            name,
            index: 0,
            value: tag::ATTRIBUTE_VALUE.with(value),
        }
    }

    pub(crate) fn parse(item: &'a Item) -> Result<Self, Failure> {
        Ok(Self {
            name: item.field(tag::ATTRIBUTE_NAME)?.text()?,
            index: item.optional(tag::ATTRIBUTE_INDEX, Item::count)?.unwrap_or(0),
            value: item.field(tag::ATTRIBUTE_VALUE)?.clone(),
        })
    }

    pub(crate) fn into_item(self) -> Item {
        let mut fields = vec![tag::ATTRIBUTE_NAME.text(self.name)];
        if self.index > 0 {
            fields.push(tag::ATTRIBUTE_INDEX.integer(self.index.cast_signed()));
        }
        fields.push(self.value);
        tag::ATTRIBUTE.structure(fields)
    }

    /// Checks that clients may set this attribute to this value. Returns whether it can have several instances.
    pub(crate) fn check(&self) -> Result<bool, Failure> {
        let value = &self.value;
        let checked = match self.name {
            NAME => value
                .field(tag::NAME_TYPE)
                .and_then(Item::enumeration)
                .and(Ok(true)),
            "Object Group" => value.text().and(Ok(true)),
            "Alternative Name" | "Application Specific Information" | "Link" | PARAMETERS => {
                value.fields().and(Ok(true))
            }
            "Comment" | "Contact Information" | "Description" | "Operation Policy Name" => {
                value.text().and(Ok(false))
            }
            ALGORITHM => value.enumeration().and(Ok(false)),
            LENGTH | USAGE_MASK => value.integer().and(Ok(false)),
            ACTIVATION_DATE
            | DEACTIVATION_DATE
            | ORIGINAL_CREATION_DATE
            | PROCESS_START_DATE
            | PROTECT_STOP_DATE => value.seconds().and(Ok(false)),
            name if name.starts_with("x-") => Ok(true),
            name if DERIVED.contains(&name) => {
                Err(Reason::PermissionDenied.because("only the server sets it"))
            }
            _ => Err(Reason::InvalidField
                .because("it is not supported; the name of a custom attribute starts with x-")),
        };
        checked.map_err(|failure| {
            failure
                .reason
                .because(format!("attribute {:?}: {failure}", self.name))
        })
    }

    /// Adds this attribute to an object, under the lowest free index.
    pub(crate) fn add_to(&mut self, object: &mut KmipObject) -> Result<(), Failure> {
        let is_repeatable = self.check()?;
        self.index = 0;
        while self.is_set_in(object) {
            self.index += 1;
        }
        if self.index > 0 && !is_repeatable {
            return Err(Reason::IllegalOperation
                .because(format!("attribute {:?} can have only one value", self.name)));
        }
        self.store_in(object)
    }

    /// Replaces the value of the instance with this attribute's index.
    pub(crate) fn replace_in(&self, object: &mut KmipObject) -> Result<(), Failure> {
        self.check()?;
        if !self.is_set_in(object) {
            return Err(Reason::InvalidField.because(format!(
                "the object has no attribute {:?} with index {}",
                self.name, self.index
            )));
        }
        self.store_in(object)
    }

    fn is_set_in(&self, object: &KmipObject) -> bool {
        match self.name {
            ACTIVATION_DATE => self.index == 0 && object.activation_date.is_some(),
            DEACTIVATION_DATE => self.index == 0 && object.deactivation_date.is_some(),
            _ => object.attributes.iter().any(|held| self.is_instance(held)),
        }
    }

    pub(crate) fn is_instance(&self, held: &KmipAttribute) -> bool {
        held.index == self.index && held.name == self.name
    }

    pub(crate) fn store_in(&self, object: &mut KmipObject) -> Result<(), Failure> {
        match self.name {
            ACTIVATION_DATE | DEACTIVATION_DATE
                if object.content.object_type == KmipObjectType::OpaqueObject =>
            {
                return Err(Reason::InvalidField.because(format!("an opaque object has no {}", self.name)));
            }
            ACTIVATION_DATE => object.activation_date = Some(timestamp(&self.value)?),
            DEACTIVATION_DATE => object.deactivation_date = Some(timestamp(&self.value)?),
            _ => {
                let new = KmipAttribute {
                    name: self.name.to_owned(),
                    index: self.index,
                    value: self.value.encode().as_slice().into(),
                    object_name: self.object_name()?.map(str::to_owned),
                };
                match object.attributes.iter_mut().find(|held| self.is_instance(held)) {
                    Some(held) => *held = new,
                    None => object.attributes.push(new),
                }
            }
        }
        Ok(())
    }

    /// Returns the text of a Name, or `None` for another attribute.
    pub(crate) fn object_name(&self) -> Result<Option<&str>, Failure> {
        (self.name == NAME)
            .then(|| self.value.field(tag::NAME_VALUE)?.text())
            .transpose()
    }
}

/// Whether the server derives this attribute, so that no client can delete it.
pub(crate) fn is_derived(name: &str) -> bool {
    DERIVED.contains(&name)
}

/// Whether a protocol version defines an attribute.
pub(crate) fn exists_in(name: &str, version: Version) -> bool {
    let first = match name {
        "Fresh" => 1,
        "Alternative Name" | ORIGINAL_CREATION_DATE => 2,
        GENERATOR => 3,
        "Always Sensitive" | "Comment" | "Description" | "Extractable" | "Never Extractable"
        | "Sensitive" => 4,
        _ => 0,
    };
    version >= Version(first)
}

/// Returns the name of each attribute that an object has, once.
pub(crate) fn names<'a>(key: &Key, object: &'a KmipObject, now: Timestamp) -> Vec<&'a str> {
    let mut names = DERIVED.to_vec();
    names.retain(|name| *name == DIGEST || derive(key, object, name, now).is_some());
    for held in &object.attributes {
        if !names.contains(&held.name.as_str()) {
            names.push(&held.name);
        }
    }
    names
}

/// Returns the instances of any attribute except the digest, which needs the object's value.
pub(crate) fn instances<'a>(
    key: &Key,
    object: &KmipObject,
    name: &'a str,
    now: Timestamp,
) -> Vec<Attribute<'a>> {
    match derive(key, object, name, now) {
        Some(value) => vec![Attribute::new(name, value)],
        None => stored(object, name).collect(),
    }
}

/// Returns the instances of an attribute that clients have set.
pub(crate) fn stored<'a>(object: &KmipObject, name: &'a str) -> impl Iterator<Item = Attribute<'a>> {
    object
        .attributes
        .iter()
        .filter(move |held| held.name == name)
        .filter_map(move |held| {
            Some(Attribute {
                name,
                index: held.index,
                value: Item::decode(&held.value).ok()?,
            })
        })
}

/// Returns a date that a client has set.
pub(crate) fn stored_date(object: &KmipObject, name: &str) -> Option<Timestamp> {
    stored(object, name).find_map(|held| timestamp(&held.value).ok())
}

fn derive(key: &Key, object: &KmipObject, name: &str, now: Timestamp) -> Option<Value> {
    let content = object.content;
    let has_lifecycle = content.object_type != KmipObjectType::OpaqueObject;
    Some(match name {
        UNIQUE_IDENTIFIER => Value::Text(key.unique_identifier()),
        INITIAL_DATE if stored(object, name).next().is_none() => date(key.creation_date),
        ORIGINAL_CREATION_DATE if content.is_generated && stored(object, name).next().is_none() => {
            date(key.creation_date)
        }
        "Last Change Date" => date(object.last_change_date),
        ACTIVATION_DATE => date(object.activation_date?),
        DEACTIVATION_DATE => date(object.deactivation_date?),
        "Compromise Date" => date(object.compromise_date?),
        "Compromise Occurrence Date" => date(object.revocation.as_ref()?.occurrence_date?),
        "Destroy Date" => date(object.destroy_date?),
        REVOCATION_REASON => {
            let revocation = object.revocation.as_ref()?;
            let mut fields = vec![tag::REVOCATION_REASON_CODE.enumeration(revocation.code)];
            fields.extend(
                revocation
                    .message
                    .as_ref()
                    .map(|text| tag::REVOCATION_MESSAGE.text(text)),
            );
            Value::Structure(fields)
        }
        "State" if has_lifecycle => Value::Enumeration(match object.state_at(now) {
            KmipState::PreActive => 1,
            KmipState::Active => 2,
            KmipState::Deactivated => 3,
            KmipState::Compromised => 4,
            KmipState::Destroyed if object.compromise_date.is_none() => 5,
            KmipState::Destroyed => 6,
        }),
        _ => return constant(object, name),
    })
}

/// Returns an attribute whose value follows from the object's content.
pub(crate) fn constant(object: &KmipObject, name: &str) -> Option<Value> {
    let content = object.content;
    let is_key = content.object_type == KmipObjectType::SymmetricKey;
    Some(match name {
        "Object Type" => Value::Enumeration(codes::object_type(content.object_type)),
        ALGORITHM if is_key => Value::Enumeration(codes::AES),
        LENGTH if is_key && content.key_format == codes::RAW => {
            Value::Integer(content.length_bytes.saturating_mul(8).cast_signed())
        }
        GENERATOR if content.is_generated => {
            Value::Structure(vec![tag::RNG_ALGORITHM.enumeration(UNSPECIFIED_GENERATOR)])
        }
        "Lease Time" => Value::Interval(LEASE_SECONDS),
        "Extractable" => Value::Boolean(true),
        // Get changes nothing, so the server cannot promise that an object is fresh.
        "Always Sensitive" | "Fresh" | "Never Extractable" | "Sensitive" => Value::Boolean(false),
        _ => return None,
    })
}

pub(crate) const fn date(time: Timestamp) -> Value {
    Value::DateTime((time.0 / 1_000).cast_signed())
}

pub(crate) fn timestamp(item: &Item) -> Result<Timestamp, Failure> {
    Ok(Timestamp(item.seconds()?.saturating_mul(1_000)))
}
