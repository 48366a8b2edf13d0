//! Fuzzes the decoding of public API requests and the validation of encryption contexts.

use crate::Seed;
use bytes::Bytes;
use kms_domain::vocabulary::context::ENCRYPTION_CONTEXT_BYTES_MAX;
use kms_proto::{admin, kms};
use kms_service::validation;
use prost::Message;
use prost_reflect::{
    DescriptorPool, DynamicMessage, Kind, MapKey, MessageDescriptor, ServiceDescriptor, Value,
};
use std::collections::BTreeMap;

/// Returns whether the bytes decode as one operation's request.
type Decode = fn(&[u8]) -> bool;

macro_rules! kms_decoders {
    ($($method:ident $name:ident $kind:ident $request:ident -> $response:ident;)+) => {
        const KMS_DECODERS: &[Decode] = &[$(check_round_trip::<kms::v1::$request>),+];
    };
}

macro_rules! admin_decoders {
    ($($method:ident $name:ident $kind:ident $request:ident -> $response:ident;)+) => {
        const ADMIN_DECODERS: &[Decode] = &[$(check_round_trip::<admin::v1::$request>),+];
    };
}

kms_proto::every_kms_operation!(kms_decoders);
kms_proto::every_admin_operation!(admin_decoders);

/// Decodes the input, without its first byte, as every request type, and checks that each result round-trips.
/// Also checks that an accepted encryption context is within its limits and that its canonical bytes encode
/// exactly its pairs.
pub fn api_message(bytes: &[u8]) -> bool {
    let Some((_, bytes)) = bytes.split_first() else {
        return false;
    };
    if let Ok(request) = kms::v1::EncryptRequest::decode(bytes) {
        encryption_context(request.encryption_context);
    }
    let accepted = [KMS_DECODERS, ADMIN_DECODERS]
        .concat()
        .iter()
        .filter(|decode| decode(bytes))
        .count();
    accepted > 0
}

fn check_round_trip<M: Message + Default + PartialEq>(bytes: &[u8]) -> bool {
    let Ok(request) = M::decode(bytes) else {
        return false;
    };
    let written = request.encode_to_vec();
    assert!(M::decode(written.as_slice()).is_ok_and(|again| again == request));
    true
}

fn encryption_context(pairs: BTreeMap<String, String>) {
    let Ok(context) = validation::encryption_context(pairs.clone()) else {
        return;
    };
    let bytes = context.canonical_bytes();
    assert!(bytes.len() <= ENCRYPTION_CONTEXT_BYTES_MAX);
    assert!(!pairs.contains_key(""));
    let (count, mut rest) = bytes.split_first_chunk().expect("a count comes first");
    assert_eq!(u32::from_be_bytes(*count) as usize, pairs.len());
    for expected in pairs.iter().flat_map(|(key, value)| [key, value]) {
        let (length, after) = rest.split_first_chunk().expect("each text has a length");
        let (text, after) = after.split_at(u32::from_be_bytes(*length) as usize);
        assert_eq!(text, expected.as_bytes());
        rest = after;
    }
    assert!(rest.is_empty());
}

/// One request per operation, with every field set.
pub fn seeds() -> Vec<Seed> {
    let mut pool = DescriptorPool::new();
    for set in [kms::FILE_DESCRIPTOR_SET, admin::FILE_DESCRIPTOR_SET] {
        pool.decode_file_descriptor_set(set)
            .expect("the descriptors are generated together with the API");
    }
    let services: Vec<ServiceDescriptor> = pool.services().collect();
    let methods = services.iter().flat_map(ServiceDescriptor::methods);
    methods
        .map(|method| {
            let request = method.input();
            let message = populated(&request).encode_to_vec();
            Seed::new(request.name(), [&[0], message.as_slice()].concat())
        })
        .collect()
}

/// Builds a message with every field set. In a oneof, the last field wins.
fn populated(descriptor: &MessageDescriptor) -> DynamicMessage {
    let mut message = DynamicMessage::new(descriptor.clone());
    for field in descriptor.fields() {
        let value = match field.kind() {
            _ if field.is_map() => {
                let pair = (
                    MapKey::String("purpose".to_owned()),
                    Value::String("fuzzing".to_owned()),
                );
                Value::Map([pair].into())
            }
            kind if field.is_list() => Value::List(vec![sample(&kind)]),
            kind => sample(&kind),
        };
        message.set_field(&field, value);
    }
    message
}

fn sample(kind: &Kind) -> Value {
    match kind {
        Kind::Message(message) => Value::Message(populated(message)),
        Kind::String => Value::String("alias/payroll".to_owned()),
        Kind::Bytes => Value::Bytes(Bytes::from_static(b"attack at dawn")),
        Kind::Bool => Value::Bool(true),
        Kind::Int32 => Value::I32(7),
        Kind::Int64 => Value::I64(7),
        Kind::Uint32 => Value::U32(7),
        Kind::Uint64 => Value::U64(7),
        Kind::Enum(_) => Value::EnumNumber(1),
        other => panic!("no sample value for field type {other:?}: add one here"),
    }
}
