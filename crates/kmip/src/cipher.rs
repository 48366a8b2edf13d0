//! Encrypt and Decrypt, with AES-CBC and PKCS#5 padding.

use crate::attributes::{PARAMETERS, PROCESS_START_DATE, PROTECT_STOP_DATE, USAGE_MASK, stored, stored_date};
use crate::ttlv::Item;
use crate::{Failure, Reason, Request, codes, tag};
use kms_crypto::CryptoRng;
use kms_crypto::kmip::{BLOCK_BYTES, KmipMaterial};
use kms_domain::model::kmip::KmipObject;
use kms_domain::vocabulary::{KmipObjectType, KmipOperation, KmipState, Timestamp};

/// Returns the fields of the response after the Unique Identifier.
pub(crate) fn run(
    request: &Request,
    object: &KmipObject,
    material: &KmipMaterial,
    now: Timestamp,
    rng: &mut dyn CryptoRng,
) -> Result<Vec<Item>, Failure> {
    let payload = &request.payload;
    payload.allow_only(&[
        tag::UNIQUE_IDENTIFIER,
        tag::CRYPTOGRAPHIC_PARAMETERS,
        tag::DATA,
        tag::IV_COUNTER_NONCE,
    ])?;
    let encrypts = request.operation == KmipOperation::Encrypt;
    check_usable(object, encrypts, now)?;
    let parameters = parameters(payload, object)?;
    let data = payload.field(tag::DATA)?.bytes()?;
    let given_iv = payload.optional(tag::IV_COUNTER_NONCE, Item::bytes)?;
    let mut iv = [0; BLOCK_BYTES];
    match given_iv {
        Some(_) if encrypts && parameters.optional(tag::RANDOM_IV, Item::boolean)? == Some(true) => {
            return Err(Reason::InvalidField.because("the request has both Random IV and an IV"));
        }
        Some(given) => {
            iv = given
                .try_into()
                .map_err(|_| Reason::InvalidField.because("the IV must have 16 bytes"))?
        }
        None if encrypts => rng.fill_bytes(&mut iv),
        None => return Err(Reason::MissingData.because("Decrypt needs the IV")),
    }
    let output = if encrypts {
        material.encrypt_cbc(iv, data)
    } else {
        material.decrypt_cbc(iv, data)
    };
    let output = output.map_err(|error| Reason::CryptographicFailure.because(error.to_string()))?;
    let mut fields = vec![tag::DATA.bytes(output.expose())];
    if given_iv.is_none() {
        fields.push(tag::IV_COUNTER_NONCE.bytes(&iv));
    }
    Ok(fields)
}

fn check_usable(object: &KmipObject, encrypts: bool, now: Timestamp) -> Result<(), Failure> {
    if object.content.object_type != KmipObjectType::SymmetricKey {
        return Err(Reason::IllegalOperation.because("the object is not a symmetric key"));
    }
    let state = object.state_at(now);
    let date = |name| stored_date(object, name);
    let usage = if encrypts { codes::ENCRYPT } else { codes::DECRYPT };
    let obstacle = if state == KmipState::PreActive || (encrypts && state != KmipState::Active) {
        format!("state, {state},")
    } else if stored(object, USAGE_MASK).any(|held| held.value.integer().unwrap_or(0) & usage == 0) {
        USAGE_MASK.to_owned()
    } else if encrypts && date(PROTECT_STOP_DATE).is_some_and(|stop| stop <= now) {
        PROTECT_STOP_DATE.to_owned()
    } else if !encrypts && date(PROCESS_START_DATE).is_some_and(|start| now < start) {
        PROCESS_START_DATE.to_owned()
    } else {
        return Ok(());
    };
    Err(Reason::PermissionDenied.because(format!("the key's {obstacle} does not allow this operation")))
}

/// Returns the request's Cryptographic Parameters, or else the key's, if they are supported.
fn parameters(payload: &Item, object: &KmipObject) -> Result<Item, Failure> {
    let parameters = payload
        .optional(tag::CRYPTOGRAPHIC_PARAMETERS, Ok)?
        .cloned()
        .or_else(|| Some(stored(object, PARAMETERS).min_by_key(|held| held.index)?.value))
        .ok_or_else(|| {
            Reason::MissingData.because("neither the request nor the key has Cryptographic Parameters")
        })?;
    let code = |tag| parameters.optional(tag, Item::enumeration);
    if code(tag::CRYPTOGRAPHIC_ALGORITHM)?.is_some_and(|algorithm| algorithm != codes::AES)
        || code(tag::BLOCK_CIPHER_MODE)? != Some(codes::CBC)
        || code(tag::PADDING_METHOD)? != Some(codes::PKCS5)
    {
        return Err(
            Reason::FeatureNotSupported.because("only AES in CBC mode with PKCS5 padding is supported")
        );
    }
    Ok(parameters)
}
