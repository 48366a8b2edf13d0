//! Create and Register, on which Import and Re-key build.

use crate::attributes::{ALGORITHM, Attribute, LENGTH, constant};
use crate::ttlv::{Item, Value};
use crate::{Failure, Reason, Request, codes, tag};
use kms_crypto::kmip::KmipMaterial;
use kms_crypto::{CryptoRng, KeyMaterial, SecretBytes};
use kms_domain::limits::{KMIP_ATTRIBUTES_MAX, KMIP_VALUE_BYTES_MAX};
use kms_domain::model::kmip::{KmipContent, KmipObject};
use kms_domain::vocabulary::{KeyId, KmipObjectType, KmipOperation, KmipScope, KmipState, Timestamp};

/// An object that is not stored yet.
pub struct NewObject {
    /// The object, without its regions.
    pub object: KmipObject,
    /// Its value.
    pub material: KeyMaterial,
}

impl NewObject {
    /// Builds the object of a Create, Register or Import request.
    pub fn from_request(
        request: &Request,
        scope: &KmipScope,
        now: Timestamp,
        rng: &mut dyn CryptoRng,
    ) -> Result<Self, Failure> {
        let new = match request.operation {
            KmipOperation::Import => crate::import::read(&request.payload, scope, now, rng)?,
            operation => Self::from_payload(operation, &request.payload, scope, now, rng)?,
        };
        new.checked_for(request)
    }

    /// Checks that the response will fit. All ids have the same length.
    pub(crate) fn checked_for(self, request: &Request) -> Result<Self, Failure> {
        request
            .check_response_size(&self.response(KeyId::multi_region([0; 16])))
            .and(Ok(self))
    }

    /// Reads the payload of a Create or a Register.
    pub(crate) fn from_payload(
        operation: KmipOperation,
        payload: &Item,
        scope: &KmipScope,
        now: Timestamp,
        rng: &mut dyn CryptoRng,
    ) -> Result<Self, Failure> {
        let code = payload.field(tag::OBJECT_TYPE)?.enumeration()?;
        let object_type = *KmipObjectType::ALL
            .iter()
            .find(|known| codes::object_type(**known) == code)
            .ok_or_else(|| {
                Reason::InvalidField
                    .because("the Object Type must be Symmetric Key, Secret Data or Opaque Object")
            })?;
        let mut draft = Draft {
            content: KmipContent {
                object_type,
                data_type: 0,
                key_format: codes::RAW,
                length_bytes: 0,
                is_generated: operation == KmipOperation::Create,
            },
            attributes: Vec::new(),
        };
        if let Some(template) = payload.optional(tag::TEMPLATE_ATTRIBUTE, Ok)? {
            template.allow_only(&[tag::ATTRIBUTE])?;
            draft.read_attributes(template)?;
        }
        let value = if draft.content.is_generated {
            draft.generate(payload, rng)?
        } else {
            SecretBytes::copy_of(draft.read_value(payload)?)
        };
        draft.finish(value.expose(), scope, now)
    }

    /// Whether an earlier attempt of the same request may have stored `held`, whose value is `value`. Register does not
    /// return a revoked key, which its client would take for a new one.
    pub fn repeats(&self, held: &KmipObject, value: &KmipMaterial, now: Timestamp) -> bool {
        let new = &self.object;
        let is_same = match new.identifier {
            Some(_) => !held.is_destroyed(),
            None => {
                [new.state, KmipState::Active].contains(&held.state_at(now))
                    && new.names().all(|name| held.names().any(|other| other == name))
            }
        };
        is_same
            && held.content == new.content
            && held.identifier == new.identifier
            && value.equals(self.material.bytes())
    }

    /// Returns the fields of the Response Payload, once the object is stored under `id`.
    pub fn response(&self, id: KeyId) -> Vec<Item> {
        let content = self.object.content;
        let object_type = (content.is_generated && self.object.replaces.is_none())
            .then(|| tag::OBJECT_TYPE.enumeration(codes::object_type(content.object_type)));
        object_type
            .into_iter()
            .chain([
                tag::UNIQUE_IDENTIFIER.text(self.object.identifier.clone().unwrap_or_else(|| id.to_string()))
            ])
            .collect()
    }
}

/// The parts of a new object that have been read so far.
struct Draft<'a> {
    content: KmipContent,
    attributes: Vec<Attribute<'a>>,
}

impl<'a> Draft<'a> {
    fn read_attributes(&mut self, parent: &'a Item) -> Result<(), Failure> {
        for item in parent.all(tag::ATTRIBUTE) {
            self.attributes.push(Attribute::parse(item)?);
        }
        Ok(())
    }

    fn required(&self, name: &str) -> Result<&Item, Failure> {
        self.attributes
            .iter()
            .find(|attribute| attribute.name == name)
            .map(|attribute| &attribute.value)
            .ok_or_else(|| Reason::MissingData.because(format!("a symmetric key needs a {name}")))
    }

    fn check_aes_key(&self, bits: usize) -> Result<(), Failure> {
        if self.required(ALGORITHM)?.value != Value::Enumeration(codes::AES) {
            return Err(Reason::InvalidField.because("the Cryptographic Algorithm must be AES"));
        }
        if ![128, 192, 256].contains(&bits) {
            return Err(
                Reason::InvalidField.because(format!("an AES key has 128, 192 or 256 bits, not {bits}"))
            );
        }
        Ok(())
    }

    fn generate(&self, payload: &Item, rng: &mut dyn CryptoRng) -> Result<SecretBytes, Failure> {
        payload.allow_only(&[tag::OBJECT_TYPE, tag::TEMPLATE_ATTRIBUTE])?;
        if self.content.object_type != KmipObjectType::SymmetricKey {
            return Err(Reason::InvalidField.because("Create generates only symmetric keys; use Register"));
        }
        let bits = self.required(LENGTH)?.count()? as usize;
        self.check_aes_key(bits)?;
        Ok(SecretBytes::random(bits / 8, rng))
    }

    fn read_value(&mut self, payload: &'a Item) -> Result<&'a [u8], Failure> {
        let object = |own| {
            payload.allow_only(&[tag::OBJECT_TYPE, tag::TEMPLATE_ATTRIBUTE, own])?;
            payload.field(own)
        };
        match self.content.object_type {
            KmipObjectType::SymmetricKey => {
                let value = self.read_key_block(object(tag::SYMMETRIC_KEY)?)?;
                self.check_aes_key(match self.content.key_format {
                    codes::RAW => value.len() * 8,
                    _ => self.required(LENGTH)?.count()? as usize,
                })?;
                Ok(value)
            }
            KmipObjectType::SecretData => {
                let secret = object(tag::SECRET_DATA)?;
                self.content.data_type = secret.field(tag::SECRET_DATA_TYPE)?.enumeration()?;
                self.read_key_block(secret)
            }
            KmipObjectType::OpaqueObject => {
                let opaque = object(tag::OPAQUE_OBJECT)?;
                self.content.data_type = opaque.field(tag::OPAQUE_DATA_TYPE)?.enumeration()?;
                opaque.field(tag::OPAQUE_DATA_VALUE)?.bytes()
            }
        }
    }

    fn read_key_block(&mut self, object: &'a Item) -> Result<&'a [u8], Failure> {
        let block = object.field(tag::KEY_BLOCK)?;
        // libkmip sends a Key Compression Type, although only elliptic curve keys have one.
        block.allow_only(&[
            tag::KEY_FORMAT_TYPE,
            tag::KEY_COMPRESSION_TYPE,
            tag::KEY_VALUE,
            tag::CRYPTOGRAPHIC_ALGORITHM,
            tag::CRYPTOGRAPHIC_LENGTH,
        ])?;
        self.content.key_format = block.field(tag::KEY_FORMAT_TYPE)?.enumeration()?;
        if !matches!(self.content.key_format, codes::RAW | codes::OPAQUE) {
            return Err(unsupported_format());
        }
        let value = block.field(tag::KEY_VALUE)?;
        self.read_attributes(value)?;
        for (tag, name) in [
            (tag::CRYPTOGRAPHIC_ALGORITHM, ALGORITHM),
            (tag::CRYPTOGRAPHIC_LENGTH, LENGTH),
        ] {
            if let Some(field) = block.optional(tag, Ok)?
                && !self.required(name).is_ok_and(|given| given.value == field.value)
            {
                self.attributes.push(Attribute::new(name, field.value.clone()));
            }
        }
        value.field(tag::KEY_MATERIAL)?.bytes()
    }

    fn finish(mut self, value: &[u8], scope: &KmipScope, now: Timestamp) -> Result<NewObject, Failure> {
        let length = value.len();
        let material = KmipMaterial::copy_of(value).ok_or_else(|| {
            Reason::InvalidField.because(format!(
                "the value has {length} bytes, but must have 1 to {KMIP_VALUE_BYTES_MAX}"
            ))
        })?;
        self.content.length_bytes = length as u32;
        let mut object = KmipObject::new(scope.clone(), self.content, now);
        for mut attribute in self.attributes {
            match constant(&object, attribute.name) {
                None => attribute.add_to(&mut object)?,
                Some(fixed) if fixed == attribute.value.value => {}
                Some(fixed) => {
                    return Err(Reason::InvalidField.because(format!(
                        "attribute {:?} must be {fixed:?} for this object",
                        attribute.name
                    )));
                }
            }
            // Apply checks this too, but adding a thousand attributes first would be slow.
            if object.attributes.len() > KMIP_ATTRIBUTES_MAX {
                return Err(Reason::InvalidField.because(format!(
                    "an object can have at most {KMIP_ATTRIBUTES_MAX} attributes"
                )));
            }
        }
        object.state = object.state_at(now);
        Ok(NewObject {
            object,
            material: KeyMaterial::Kmip(material),
        })
    }
}

pub(crate) fn unsupported_format() -> Failure {
    Reason::KeyFormatTypeNotSupported
        .because("the Key Format Type must be Raw or Opaque, and that of a key cannot change")
}
