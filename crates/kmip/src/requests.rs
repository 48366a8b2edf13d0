//! Builds requests as a client would.

use crate::attributes::{ALGORITHM, Attribute, LENGTH, NAME, USAGE_MASK};
use crate::ttlv::{Item, Value};
use crate::{Version, codes, tag};
use kms_domain::vocabulary::{KmipObjectType, KmipOperation};

/// Returns a Request Message with the optional header fields `options`.
pub fn message(version: Version, options: &[Item], items: &[Item]) -> Item {
    let header = [
        &[version.to_item()],
        options,
        &[tag::BATCH_COUNT.integer(items.len() as i32)],
    ]
    .concat();
    tag::REQUEST_MESSAGE.structure([&[tag::REQUEST_HEADER.structure(header)], items].concat())
}

/// Returns a Batch Item.
pub fn item(operation: KmipOperation, payload: impl IntoIterator<Item = Item>) -> Item {
    tag::BATCH_ITEM.structure([
        tag::OPERATION.enumeration(codes::operation(operation)),
        tag::REQUEST_PAYLOAD.structure(payload),
    ])
}

/// Returns a Batch Item for an existing object.
pub fn on(id: &str, operation: KmipOperation, fields: impl IntoIterator<Item = Item>) -> Item {
    item(
        operation,
        [tag::UNIQUE_IDENTIFIER.text(id)].into_iter().chain(fields),
    )
}

/// Returns an Attribute.
pub fn attribute(name: &str, value: Value) -> Item {
    Attribute::new(name, value).into_item()
}

/// Returns an Attribute whose value is text.
pub fn text_attribute(name: &str, text: &str) -> Item {
    attribute(name, Value::Text(text.to_owned()))
}

/// Returns a Name attribute of the type Uninterpreted Text String.
pub fn name(text: &str) -> Item {
    attribute(
        NAME,
        Value::Structure(vec![tag::NAME_VALUE.text(text), tag::NAME_TYPE.enumeration(1)]),
    )
}

/// Returns a Revocation Reason.
pub fn revocation_reason(code: u32) -> Item {
    tag::REVOCATION_REASON.structure([tag::REVOCATION_REASON_CODE.enumeration(code)])
}

/// Returns the Cryptographic Parameters for CBC with PKCS#5 padding.
pub fn cbc() -> Item {
    tag::CRYPTOGRAPHIC_PARAMETERS.structure([
        tag::BLOCK_CIPHER_MODE.enumeration(codes::CBC),
        tag::PADDING_METHOD.enumeration(codes::PKCS5),
    ])
}

/// Returns the Cryptographic Parameters for GCM, as OpenBao sends them.
pub fn gcm() -> Item {
    tag::CRYPTOGRAPHIC_PARAMETERS.structure([
        tag::BLOCK_CIPHER_MODE.enumeration(codes::GCM),
        tag::CRYPTOGRAPHIC_ALGORITHM.enumeration(codes::AES),
        tag::IV_LENGTH.integer(12),
        tag::TAG_LENGTH.integer(16),
    ])
}

/// Returns a Create item for an AES key.
pub fn create(bits: i32, attributes: &[Item]) -> Item {
    item(
        KmipOperation::Create,
        template(KmipObjectType::SymmetricKey, &aes_attributes(bits, attributes)),
    )
}

/// Returns a Register item for an AES key, with the redundant fields that libkmip sends.
pub fn register_key(key: &[u8], attributes: &[Item]) -> Item {
    let bits = key.len() as i32 * 8;
    let block = tag::KEY_BLOCK.structure([
        tag::KEY_FORMAT_TYPE.enumeration(codes::RAW),
        tag::KEY_COMPRESSION_TYPE.enumeration(1),
        tag::KEY_VALUE.structure([tag::KEY_MATERIAL.bytes(key)]),
        tag::CRYPTOGRAPHIC_ALGORITHM.enumeration(codes::AES),
        tag::CRYPTOGRAPHIC_LENGTH.integer(bits),
    ]);
    register(
        KmipObjectType::SymmetricKey,
        &aes_attributes(bits, attributes),
        tag::SYMMETRIC_KEY.structure([block]),
    )
}

/// Returns a Register item that declares any bytes as an AES-256 key in the Opaque format, as Rook does.
pub fn register_opaque_key(bytes: &[u8]) -> Item {
    const EXPORT: i32 = 0x40;
    let block = tag::KEY_BLOCK.structure([
        tag::KEY_FORMAT_TYPE.enumeration(codes::OPAQUE),
        tag::KEY_VALUE.structure([tag::KEY_MATERIAL.bytes(bytes)]),
        tag::CRYPTOGRAPHIC_ALGORITHM.enumeration(codes::AES),
        tag::CRYPTOGRAPHIC_LENGTH.integer(256),
    ]);
    register(
        KmipObjectType::SymmetricKey,
        &[attribute(USAGE_MASK, Value::Integer(EXPORT))],
        tag::SYMMETRIC_KEY.structure([block]),
    )
}

/// Returns a Register item for a password.
pub fn register_secret(secret: &[u8], attributes: &[Item]) -> Item {
    let block = tag::KEY_BLOCK.structure([
        tag::KEY_FORMAT_TYPE.enumeration(codes::OPAQUE),
        tag::KEY_VALUE.structure([tag::KEY_MATERIAL.bytes(secret)]),
    ]);
    register(
        KmipObjectType::SecretData,
        attributes,
        tag::SECRET_DATA.structure([tag::SECRET_DATA_TYPE.enumeration(1), block]),
    )
}

/// Turns a Register item into an Import under this identifier.
pub fn import(id: &str, register: &Item) -> Item {
    let fields = register
        .all(tag::REQUEST_PAYLOAD)
        .flat_map(|payload| payload.fields().unwrap_or_default());
    let flattened = fields.flat_map(|field| match field.tag {
        tag::TEMPLATE_ATTRIBUTE => field.fields().unwrap_or_default(),
        _ => std::slice::from_ref(field),
    });
    on(id, KmipOperation::Import, flattened.cloned())
}

/// Returns a Register item for an opaque object.
pub fn register_opaque(bytes: &[u8], attributes: &[Item]) -> Item {
    register(
        KmipObjectType::OpaqueObject,
        attributes,
        tag::OPAQUE_OBJECT.structure([
            tag::OPAQUE_DATA_TYPE.enumeration(0x8000_0001),
            tag::OPAQUE_DATA_VALUE.bytes(bytes),
        ]),
    )
}

fn register(object_type: KmipObjectType, attributes: &[Item], object: Item) -> Item {
    item(
        KmipOperation::Register,
        template(object_type, attributes).into_iter().chain([object]),
    )
}

fn template(object_type: KmipObjectType, attributes: &[Item]) -> [Item; 2] {
    [
        tag::OBJECT_TYPE.enumeration(codes::object_type(object_type)),
        tag::TEMPLATE_ATTRIBUTE.structure(attributes.to_vec()),
    ]
}

fn aes_attributes(bits: i32, others: &[Item]) -> Vec<Item> {
    let own = [
        attribute(ALGORITHM, Value::Enumeration(codes::AES)),
        attribute(LENGTH, Value::Integer(bits)),
        attribute(USAGE_MASK, Value::Integer(codes::ENCRYPT | codes::DECRYPT)),
    ];
    [&own, others].concat()
}
