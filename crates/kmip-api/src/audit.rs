//! The parts of requests and responses that audit records show. Fields are selected by name, and no byte string or
//! custom attribute's value is among them.

use kms_kmip::ttlv::Item;
use kms_kmip::{Request, tag};
use kms_service::audit::AuditPayload;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};

/// A request, or the fields of a response.
pub(crate) struct Audited<T>(pub(crate) T);

impl AuditPayload for Audited<&Request> {
    fn audit_json(&self) -> Option<Box<RawValue>> {
        let Request {
            version, id, payload, ..
        } = self.0;
        let attributes = || {
            payload
                .all(tag::TEMPLATE_ATTRIBUTE)
                .chain([payload])
                .flat_map(|parent| parent.all(tag::ATTRIBUTE))
        };
        let names = attributes()
            .flat_map(|attribute| attribute.all(tag::ATTRIBUTE_VALUE))
            .flat_map(|value| value.all(tag::NAME_VALUE));
        let attribute_names = attributes()
            .chain([payload])
            .flat_map(|parent| parent.all(tag::ATTRIBUTE_NAME));
        let reason = payload.all(tag::REVOCATION_REASON).find_map(|reason| {
            reason
                .field(tag::REVOCATION_REASON_CODE)
                .and_then(Item::enumeration)
                .ok()
        });
        without_nulls(json!({
            "protocolVersion": format!("1.{}", version.0),
            "uniqueIdentifier": id,
            "names": texts(names),
            "attributeNames": texts(attribute_names),
            "revocationReasonCode": reason,
        }))
    }
}

impl AuditPayload for Audited<Vec<Item>> {
    fn audit_json(&self) -> Option<Box<RawValue>> {
        let id = self.0.iter().find(|field| field.tag == tag::UNIQUE_IDENTIFIER)?;
        without_nulls(json!({ "uniqueIdentifier": id.text().ok() }))
    }
}

fn texts<'a>(items: impl Iterator<Item = &'a Item>) -> Option<Vec<&'a str>> {
    let texts: Vec<_> = items.filter_map(|item| item.text().ok()).collect();
    (!texts.is_empty()).then_some(texts)
}

fn without_nulls(mut json: Value) -> Option<Box<RawValue>> {
    json.as_object_mut()?.retain(|_, value| !value.is_null());
    to_raw_value(&json).ok()
}
