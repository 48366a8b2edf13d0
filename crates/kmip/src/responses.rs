//! Reads responses as a client would.

use crate::ttlv::Item;
use crate::{Failure, Reason, tag};

/// Returns the Response Payload of a message with one item, or the failure that it reports.
pub fn payload(message: &Item) -> Result<Item, Failure> {
    let result = message.field(tag::BATCH_ITEM)?;
    if result.field(tag::RESULT_STATUS)?.enumeration()? == 0 {
        let fields = result
            .optional(tag::RESPONSE_PAYLOAD, Item::fields)?
            .unwrap_or_default();
        return Ok(tag::RESPONSE_PAYLOAD.structure(fields.to_vec()));
    }
    let reason = Reason::from_code(
        result
            .optional(tag::RESULT_REASON, Item::enumeration)?
            .unwrap_or(0),
    );
    Err(reason.because(
        result
            .optional(tag::RESULT_MESSAGE, Item::text)?
            .unwrap_or(reason.name()),
    ))
}

/// Returns the object in the payload of a Get.
pub fn object(payload: &Item) -> Result<&Item, Failure> {
    [tag::SYMMETRIC_KEY, tag::SECRET_DATA, tag::OPAQUE_OBJECT]
        .into_iter()
        .find_map(|tag| payload.all(tag).next())
        .ok_or_else(|| {
            Reason::InvalidField.because("the object is not a symmetric key, secret data or an opaque object")
        })
}

/// Returns the value in the payload of a Get.
pub fn value(payload: &Item) -> Result<&[u8], Failure> {
    let object = object(payload)?;
    match object.tag {
        tag::OPAQUE_OBJECT => object.field(tag::OPAQUE_DATA_VALUE)?.bytes(),
        _ => object
            .field(tag::KEY_BLOCK)?
            .field(tag::KEY_VALUE)?
            .field(tag::KEY_MATERIAL)?
            .bytes(),
    }
}
