//! The operations that change nothing.

use crate::attributes::{
    self, ALGORITHM, Attribute, DIGEST, GENERATOR, LEASE_SECONDS, LENGTH, REVOCATION_REASON, USAGE_MASK,
};
use crate::create::unsupported_format;
use crate::ttlv::{Item, Value};
use crate::{Failure, Reason, Request, Scope, Version, cipher, codes, tag};
use kms_crypto::CryptoRng;
use kms_crypto::kmip::KmipMaterial;
use kms_domain::model::key::Key;
use kms_domain::model::kmip::KmipObject;
use kms_domain::vocabulary::{KmipObjectType, KmipOperation};
use std::collections::BTreeSet;

const SHA_256: u32 = 6;

/// Values of the Query Function.
const QUERY_OPERATIONS: u32 = 1;
const QUERY_OBJECTS: u32 = 2;
const QUERY_SERVER_INFORMATION: u32 = 3;

impl Scope<'_> {
    /// Returns the fields of the Response Payload for a request that changes nothing. `unwrap` returns the value
    /// of an object of this scope.
    pub fn read<E: From<Failure>>(
        &self,
        request: &Request,
        unwrap: impl Fn(&Key) -> Result<KmipMaterial, E>,
        rng: &mut dyn CryptoRng,
    ) -> Result<Vec<Item>, E> {
        self.check_fence()?;

        let payload = &request.payload;
        let (key, object) = match request.operation {
            KmipOperation::Locate => return Ok(self.locate(payload)?.page()?),
            KmipOperation::Query => return Ok(query(request)?),
            KmipOperation::DiscoverVersions => return Ok(discover_versions(payload)?),
            _ => self.object(request)?,
        };

        let mut fields = vec![tag::UNIQUE_IDENTIFIER.text(key.unique_identifier())];
        match request.operation {
            KmipOperation::Get => {
                fields.insert(
                    0,
                    tag::OBJECT_TYPE.enumeration(codes::object_type(object.content.object_type)),
                );
                fields.push(self.managed_object(payload, key, object, &unwrap(key)?)?);
            }
            KmipOperation::Check => check(payload, object)?,
            KmipOperation::GetAttributeList => {
                payload.allow_only(&[tag::UNIQUE_IDENTIFIER])?;
                let names = attributes::names(key, object, self.now)
                    .into_iter()
                    .filter(|name| attributes::exists_in(name, request.version));
                fields.extend(names.map(|name| tag::ATTRIBUTE_NAME.text(name)));
            }
            KmipOperation::GetAttributes => {
                for name in self.requested_names(request, key, object)? {
                    let instances = match name {
                        DIGEST => vec![digest(object, &unwrap(key)?, request.version)],
                        _ => attributes::instances(key, object, name, self.now),
                    };
                    fields.extend(instances.into_iter().map(Attribute::into_item));
                }
            }
            KmipOperation::Encrypt | KmipOperation::Decrypt => {
                fields.extend(cipher::run(request, object, &unwrap(key)?, self.now, rng)?)
            }
            other => {
                return Err(Reason::GeneralFailure
                    .because(format!("{other} is not a read"))
                    .into());
            }
        }
        Ok(fields)
    }

    fn requested_names<'a>(
        &self,
        request: &'a Request,
        key: &Key,
        object: &'a KmipObject,
    ) -> Result<Vec<&'a str>, Failure> {
        request
            .payload
            .allow_only(&[tag::UNIQUE_IDENTIFIER, tag::ATTRIBUTE_NAME])?;
        let mut names: Vec<_> = request
            .payload
            .all(tag::ATTRIBUTE_NAME)
            .map(Item::text)
            .collect::<Result<_, _>>()?;
        if names.is_empty() {
            names = attributes::names(key, object, self.now);
            // PyKMIP cannot decode a response with one of these, so a client must request them by name.
            names.retain(|name| {
                !matches!(
                    (*name, request.version),
                    (GENERATOR | REVOCATION_REASON, _) | (DIGEST, Version(0))
                )
            });
        }
        let mut seen = BTreeSet::new();
        names.retain(|name| attributes::exists_in(name, request.version) && seen.insert(*name));
        Ok(names)
    }

    fn managed_object(
        &self,
        payload: &Item,
        key: &Key,
        object: &KmipObject,
        material: &KmipMaterial,
    ) -> Result<Item, Failure> {
        // No value is stored wrapped, so both Key Wrap Types give the same result.
        payload.allow_only(&[
            tag::UNIQUE_IDENTIFIER,
            tag::KEY_FORMAT_TYPE,
            tag::KEY_COMPRESSION_TYPE,
            tag::KEY_WRAP_TYPE,
        ])?;
        let content = object.content;
        let format = payload
            .optional(tag::KEY_FORMAT_TYPE, Item::enumeration)?
            .unwrap_or(content.key_format);
        let key_block = || {
            let mut fields = vec![
                tag::KEY_FORMAT_TYPE.enumeration(format),
                tag::KEY_VALUE.structure([tag::KEY_MATERIAL.bytes(material.export())]),
            ];
            for (tag, name) in [
                (tag::CRYPTOGRAPHIC_ALGORITHM, ALGORITHM),
                (tag::CRYPTOGRAPHIC_LENGTH, LENGTH),
            ] {
                fields.extend(
                    attributes::instances(key, object, name, self.now)
                        .pop()
                        .map(|held| tag.with(held.value.value)),
                );
            }
            tag::KEY_BLOCK.structure(fields)
        };
        Ok(match (content.object_type, format) {
            (KmipObjectType::SymmetricKey, _) if format == content.key_format => {
                tag::SYMMETRIC_KEY.structure([key_block()])
            }
            (KmipObjectType::SecretData, codes::RAW | codes::OPAQUE) => tag::SECRET_DATA
                .structure([tag::SECRET_DATA_TYPE.enumeration(content.data_type), key_block()]),
            (KmipObjectType::OpaqueObject, codes::RAW | codes::OPAQUE) => tag::OPAQUE_OBJECT.structure([
                tag::OPAQUE_DATA_TYPE.enumeration(content.data_type),
                tag::OPAQUE_DATA_VALUE.bytes(material.export()),
            ]),
            _ => return Err(unsupported_format()),
        })
    }
}

/// Objects have no Usage Limits, so any count is allowed.
fn check(payload: &Item, object: &KmipObject) -> Result<(), Failure> {
    payload.allow_only(&[
        tag::UNIQUE_IDENTIFIER,
        tag::USAGE_LIMITS_COUNT,
        tag::CRYPTOGRAPHIC_USAGE_MASK,
        tag::LEASE_TIME,
    ])?;
    let wanted = payload
        .optional(tag::CRYPTOGRAPHIC_USAGE_MASK, Item::integer)?
        .unwrap_or(0);
    if attributes::stored(object, USAGE_MASK).any(|held| held.value.integer().unwrap_or(0) & wanted != wanted)
    {
        return Err(
            Reason::PermissionDenied.because(format!("the object's {USAGE_MASK} lacks a bit of {wanted:#x}"))
        );
    }
    if payload.optional(tag::LEASE_TIME, Item::interval)? > Some(LEASE_SECONDS) {
        return Err(
            Reason::PermissionDenied.because(format!("the object's Lease Time is {LEASE_SECONDS} seconds"))
        );
    }
    Ok(())
}

/// The digest is never stored, because it would allow guessing a weak secret from the state.
fn digest(object: &KmipObject, material: &KmipMaterial, version: Version) -> Attribute<'static> {
    let mut fields = vec![
        tag::HASHING_ALGORITHM.enumeration(SHA_256),
        tag::DIGEST_VALUE.bytes(&material.sha256()),
    ];
    if version >= Version(1) {
        fields.push(tag::KEY_FORMAT_TYPE.enumeration(object.content.key_format));
    }
    Attribute::new(DIGEST, Value::Structure(fields))
}

fn query(request: &Request) -> Result<Vec<Item>, Failure> {
    request.payload.allow_only(&[tag::QUERY_FUNCTION])?;
    let functions: Vec<_> = request
        .payload
        .all(tag::QUERY_FUNCTION)
        .map(Item::enumeration)
        .collect::<Result<_, _>>()?;
    let mut fields = Vec::new();
    if functions.contains(&QUERY_OPERATIONS) {
        let defined = KmipOperation::ALL.iter().filter(|operation| match operation {
            KmipOperation::DiscoverVersions => request.version >= Version(1),
            KmipOperation::Encrypt | KmipOperation::Decrypt => request.version >= Version(2),
            KmipOperation::Import => request.version >= Version(4),
            _ => true,
        });
        fields.extend(defined.map(|operation| tag::OPERATION.enumeration(codes::operation(*operation))));
    }
    if functions.contains(&QUERY_OBJECTS) {
        fields.extend(
            KmipObjectType::ALL
                .iter()
                .map(|known| tag::OBJECT_TYPE.enumeration(codes::object_type(*known))),
        );
    }
    if functions.contains(&QUERY_SERVER_INFORMATION) {
        fields.push(tag::VENDOR_IDENTIFICATION.text("Concord KMS"));
    }
    Ok(fields)
}

fn discover_versions(payload: &Item) -> Result<Vec<Item>, Failure> {
    payload.allow_only(&[tag::PROTOCOL_VERSION])?;
    let offered = payload.fields()?;
    Ok(Version::ALL
        .into_iter()
        .map(Version::to_item)
        .filter(|version| offered.is_empty() || offered.contains(version))
        .collect())
}
