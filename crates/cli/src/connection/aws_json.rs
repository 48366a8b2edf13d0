//! Converts messages of the KMS API to and from the JSON of the AWS API.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::{DynamicMessage, Kind, MapKey, MessageDescriptor, ReflectMessage, Value as Field};
use serde_json::Value;

use crate::json::{member_name, of_field};

const TIMESTAMP: &str = "google.protobuf.Timestamp";

pub(super) fn encode(message: &DynamicMessage) -> Value {
    if message.descriptor().full_name() == TIMESTAMP {
        let time: prost_types::Timestamp = message.transcode_to().unwrap_or_default();
        return (time.seconds as f64 + f64::from(time.nanos) / 1e9).into();
    }
    // A scalar without presence is a required member, even if it is empty.
    message
        .descriptor()
        .fields()
        .filter(|field| {
            message.has_field(field) || !(field.supports_presence() || field.is_list() || field.is_map())
        })
        .map(|field| (member_name(&field), encode_field(&message.get_field(&field))))
        .collect()
}

fn encode_field(value: &Field) -> Value {
    match value {
        Field::Message(message) => encode(message),
        Field::List(values) => values.iter().map(encode_field).collect(),
        other => of_field(other),
    }
}

/// Returns `None` if a member has the wrong type. Unknown members are ignored.
pub(super) fn decode(descriptor: &MessageDescriptor, json: &Value) -> Option<DynamicMessage> {
    let mut message = DynamicMessage::new(descriptor.clone());
    if descriptor.full_name() == TIMESTAMP {
        let ms = (json.as_f64()? * 1e3).round() as i64;
        let time = prost_types::Timestamp {
            seconds: ms.div_euclid(1_000),
            nanos: ms.rem_euclid(1_000) as i32 * 1_000_000,
        };
        return message.transcode_from(&time).ok().map(|()| message);
    }
    for field in descriptor.fields() {
        let value = match json.as_object()?.get(&member_name(&field)) {
            None | Some(Value::Null) => continue,
            Some(Value::Object(entries)) if field.is_map() => {
                let entry = |(key, value): (&String, _)| {
                    Some((MapKey::String(key.clone()), decode_field(&Kind::String, value)?))
                };
                Field::Map(entries.iter().map(entry).collect::<Option<_>>()?)
            }
            Some(member) => decode_field(&field.kind(), member)?,
        };
        message.try_set_field(&field, value).ok()?;
    }
    Some(message)
}

fn decode_field(kind: &Kind, json: &Value) -> Option<Field> {
    Some(match (kind, json) {
        (_, Value::Array(items)) => Field::List(
            items
                .iter()
                .map(|item| decode_field(kind, item))
                .collect::<Option<_>>()?,
        ),
        (Kind::Message(descriptor), _) => Field::Message(decode(descriptor, json)?),
        (Kind::Bytes, Value::String(text)) => Field::Bytes(STANDARD.decode(text).ok()?.into()),
        (_, Value::String(text)) => Field::String(text.clone()),
        (Kind::Int32, _) => Field::I32(json.as_i64()?.try_into().ok()?),
        (Kind::Int64, _) => Field::I64(json.as_i64()?),
        _ => Field::Bool(json.as_bool()?),
    })
}
