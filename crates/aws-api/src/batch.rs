//! Dispatches AWS JSON requests to the batch operation that their target names.

use crate::json::{
    ReadError, Shape, {self},
};
use crate::refusal::Refusal;
use crate::request::TARGET;
use bytes::Bytes;
use http::HeaderMap;
use kms_domain::Operation;
use kms_operations::{Decoded, KmsRequest};
use kms_proto::kms::v1;
use kms_service::{Call, Service};

/// Decodes a batch. An item that cannot be decoded gets the error that the single operation would return.
fn decode<Q: Shape, I: Shape + Default>(
    body: &[u8],
    items_of: fn(&mut Q) -> &mut Vec<I>,
) -> Result<Decoded<Q>, ReadError> {
    let (request, unreadable) = json::read_batch(body, items_of)?;
    let unreadable = unreadable
        .into_iter()
        .map(|(position, error)| (position, error.into()));
    Ok(Decoded {
        request,
        unreadable: unreadable.collect(),
    })
}

/// Returns the batch operation that X-Amz-Target names, if it names one.
pub(crate) fn named(headers: &HeaderMap) -> Option<Batch> {
    let target = headers.get(&TARGET)?.to_str().ok()?;
    Batch::parse(target.strip_prefix("TrentService.")?).map(|(batch, _)| batch)
}

/// Returns the operation that the items of the batch operation `name` run.
pub(crate) fn item_operation(name: &str) -> Option<Operation> {
    Batch::parse(name).map(|(_, operation)| operation)
}

macro_rules! batches {
    ($($method:ident $name:ident $single:ident $request:ident -> $response:ident;)+) => {
        /// A batch operation, named after the operation of its items.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Batch {
            $($single,)+
        }

        impl Batch {
            fn parse(name: &str) -> Option<(Self, Operation)> {
                match name {
                    $(stringify!($name) => Some((Self::$single, Operation::$single)),)+
                    _ => None,
                }
            }
        }

        /// Runs an authenticated batch.
        ///
        /// # Errors
        /// If the body is not a valid request, or the batch fails as a whole.
        pub(crate) async fn execute(
            service: &Service,
            batch: Batch,
            call: Call,
            body: &[u8],
        ) -> Result<Bytes, Refusal> {
            match batch {
                $(Batch::$single => {
                    let request = decode(body, |request: &mut v1::$request| &mut request.items).map_err(Into::into);
                    let response = KmsRequest::handle(service, call, request).await?;
                    Ok(json::write(&response.0))
                })+
            }
        }

        /// Decodes the request of the batch operation `name`, for kms-fuzz. Returns each item in protobuf, or
        /// `None` in the place of an unreadable one. Returns `None` if the whole body is invalid.
        ///
        /// # Panics
        /// If an unreadable item has left data in the request, or the readable items do not round-trip.
        pub fn batch_items(name: &str, body: &[u8]) -> Option<Vec<Option<Vec<u8>>>> {
            match Batch::parse(name)?.0 {
                $(Batch::$single => checked_items(body, |request: &mut v1::$request| &mut request.items),)+
            }
        }
    };
}

kms_proto::every_batch_operation!(batches);

fn checked_items<Q, I>(body: &[u8], items_of: fn(&mut Q) -> &mut Vec<I>) -> Option<Vec<Option<Vec<u8>>>>
where
    Q: Shape + PartialEq,
    I: Shape + Default,
{
    let Decoded {
        mut request,
        unreadable,
    } = decode(body, items_of).ok()?;
    let again = decode(&json::write(&request), items_of);
    assert!(again.is_ok_and(|again| again.unreadable.is_empty() && again.request == request));
    let mut items: Vec<_> = items_of(&mut request)
        .iter()
        .map(|item| Some(item.encode_to_vec()))
        .collect();
    for (position, _) in unreadable {
        assert_eq!(items[position].take(), Some(Vec::new()));
    }
    Some(items)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_four_batch_names_have_an_item_operation() {
        assert_eq!(item_operation("BatchReEncrypt"), Some(Operation::ReEncrypt));
        for other in ["Encrypt", "Batch", "BatchSign", "BatchCreateKey", "batchEncrypt"] {
            assert_eq!(item_operation(other), None, "{other}");
        }
        assert!(
            "BatchEncrypt".parse::<Operation>().is_err(),
            "it must not be grantable"
        );
    }

    #[test]
    fn unreadable_item_keeps_its_position_and_spares_the_others() {
        let body = br#"{"KeyId":"k","Items":[{"Plaintext":"AQ=="},{"Plaintext":"canary!"},7,{},
            {"Plaintext":"AQ==","KeyId":"other"},null,{"Plaintext":"Ag==","EncryptionContext":{"a":"b"}}]}"#;
        let Decoded { request, unreadable } =
            decode(body, |request: &mut v1::BatchEncryptRequest| &mut request.items).unwrap();
        let plaintexts: Vec<&[u8]> = request.items.iter().map(|item| &item.plaintext[..]).collect();
        assert_eq!(plaintexts, [&[1_u8][..], &[], &[], &[], &[], &[], &[2]]);
        let errors: Vec<_> = unreadable
            .iter()
            .map(|(at, error)| (*at, error.exception()))
            .collect();
        let (malformed, invalid) = ("SerializationException", "ValidationException");
        assert_eq!(
            errors,
            [
                (1, malformed),
                (2, malformed),
                (3, invalid),
                (4, invalid),
                (5, malformed)
            ]
        );
        assert!(!format!("{unreadable:?}").contains("canary"));
    }
}
