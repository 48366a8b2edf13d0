//! Encrypt and Decrypt, with AES-GCM, or AES-CBC and PKCS#5 padding.

use crate::attributes::{PARAMETERS, PROCESS_START_DATE, PROTECT_STOP_DATE, USAGE_MASK, stored, stored_date};
use crate::ttlv::Item;
use crate::{Failure, Reason, Request, Version, codes, tag};
use kms_crypto::kmip::{GCM_IV_BYTES, GCM_TAG_BYTES, KmipMaterial};
use kms_crypto::{CryptoError, CryptoRng};
use kms_domain::model::kmip::KmipObject;
use kms_domain::vocabulary::{KmipObjectType, KmipOperation, KmipState, Timestamp};

/// The fields of a request in any mode.
const FIELDS: [tag::Tag; 4] = [
    tag::UNIQUE_IDENTIFIER,
    tag::CRYPTOGRAPHIC_PARAMETERS,
    tag::DATA,
    tag::IV_COUNTER_NONCE,
];

/// Returns the fields of the response after the Unique Identifier.
pub(crate) fn run(
    request: &Request,
    object: &KmipObject,
    material: &KmipMaterial,
    now: Timestamp,
    rng: &mut dyn CryptoRng,
) -> Result<Vec<Item>, Failure> {
    let encrypts = request.operation == KmipOperation::Encrypt;
    check_usable(object, encrypts, now)?;
    let parameters = &parameters(&request.payload, object)?;
    let cipher = Cipher {
        request,
        parameters,
        material,
        encrypts,
    };
    let code = |tag| parameters.optional(tag, Item::enumeration);
    match (
        code(tag::CRYPTOGRAPHIC_ALGORITHM)?.unwrap_or(codes::AES),
        code(tag::BLOCK_CIPHER_MODE)?,
        code(tag::PADDING_METHOD)?,
    ) {
        (codes::AES, Some(codes::CBC), Some(codes::PKCS5)) => cipher.cbc(rng),
        (codes::AES, Some(codes::GCM), None | Some(codes::NO_PADDING)) => cipher.gcm(rng),
        _ => Err(Reason::FeatureNotSupported
            .because("only AES-GCM without padding and AES-CBC with PKCS5 padding are supported")),
    }
}

/// One request with its key.
struct Cipher<'a> {
    request: &'a Request,
    parameters: &'a Item,
    material: &'a KmipMaterial,
    encrypts: bool,
}

impl Cipher<'_> {
    fn cbc(&self, rng: &mut dyn CryptoRng) -> Result<Vec<Item>, Failure> {
        self.request.payload.allow_only(&FIELDS)?;
        let data = self.request.payload.field(tag::DATA)?.bytes()?;
        let (iv, generated_iv) = self.iv(rng)?;
        let output = if self.encrypts {
            self.material.encrypt_cbc(iv, data)?
        } else {
            self.material.decrypt_cbc(iv, data)?
        };
        Ok([tag::DATA.bytes(output.expose())]
            .into_iter()
            .chain(generated_iv)
            .collect())
    }

    /// Before KMIP 1.4, the tag has no field, and follows the ciphertext.
    fn gcm(&self, rng: &mut dyn CryptoRng) -> Result<Vec<Item>, Failure> {
        let payload = &self.request.payload;
        let mut allowed = [&FIELDS[..], &[tag::AUTHENTICATED_ENCRYPTION_ADDITIONAL_DATA]].concat();
        if !self.encrypts {
            allowed.push(tag::AUTHENTICATED_ENCRYPTION_TAG);
        }
        payload.allow_only(&allowed)?;

        let given_tag = payload.optional(tag::AUTHENTICATED_ENCRYPTION_TAG, Item::bytes)?;
        self.check_gcm_lengths(given_tag)?;
        let data = payload.field(tag::DATA)?.bytes()?;
        let aad = payload
            .optional(tag::AUTHENTICATED_ENCRYPTION_ADDITIONAL_DATA, Item::bytes)?
            .unwrap_or_default();
        let (iv, generated_iv) = self.iv(rng)?;

        if !self.encrypts {
            let ciphertext = [data, given_tag.unwrap_or_default()].concat();
            let plaintext = self.material.decrypt_gcm(iv, aad, &ciphertext)?;
            return Ok(vec![tag::DATA.bytes(plaintext.expose())]);
        }

        let mut ciphertext = self.material.encrypt_gcm(iv, aad, data)?;
        let separate_tag = if self.request.version >= Version(4) {
            let tag_bytes = ciphertext.split_off(data.len());
            Some(tag::AUTHENTICATED_ENCRYPTION_TAG.bytes(&tag_bytes))
        } else {
            None
        };
        Ok([tag::DATA.bytes(&ciphertext)]
            .into_iter()
            .chain(generated_iv)
            .chain(separate_tag)
            .collect())
    }

    /// Rejects parameters that ask for another length of IV or tag, and a given tag of another length.
    fn check_gcm_lengths(&self, given_tag: Option<&[u8]>) -> Result<(), Failure> {
        let length = |tag| self.parameters.optional(tag, |field| Ok(field.count()? as usize));
        // The specification counts the IV in bits, but OpenBao counts it in bytes.
        let is_wrong_for_iv = |length| ![GCM_IV_BYTES, GCM_IV_BYTES * 8].contains(&length);
        let is_wrong_for_tag = |length| length != GCM_TAG_BYTES;

        if length(tag::IV_LENGTH)?.is_some_and(is_wrong_for_iv)
            || length(tag::TAG_LENGTH)?.is_some_and(is_wrong_for_tag)
            || given_tag.is_some_and(|given| is_wrong_for_tag(given.len()))
        {
            return Err(Reason::InvalidField.because("GCM needs an IV of 12 bytes and a tag of 16 bytes"));
        }
        Ok(())
    }

    /// Returns the request's IV, or else a random one and the field that reports it.
    fn iv<const BYTES: usize>(
        &self,
        rng: &mut dyn CryptoRng,
    ) -> Result<([u8; BYTES], Option<Item>), Failure> {
        match self
            .request
            .payload
            .optional(tag::IV_COUNTER_NONCE, Item::bytes)?
        {
            Some(_)
                if self.encrypts
                    && self.parameters.optional(tag::RANDOM_IV, Item::boolean)? == Some(true) =>
            {
                Err(Reason::InvalidField.because("the request has both Random IV and an IV"))
            }
            Some(given) => given
                .try_into()
                .map(|iv| (iv, None))
                .map_err(|_| Reason::InvalidField.because(format!("the IV must have {BYTES} bytes"))),
            None if self.encrypts => {
                let mut iv = [0; BYTES];
                rng.fill_bytes(&mut iv);
                Ok((iv, Some(tag::IV_COUNTER_NONCE.bytes(&iv))))
            }
            None => Err(Reason::MissingData.because("Decrypt needs the IV")),
        }
    }
}

impl From<CryptoError> for Failure {
    fn from(error: CryptoError) -> Self {
        Reason::CryptographicFailure.because(error.to_string())
    }
}

fn check_usable(object: &KmipObject, encrypts: bool, now: Timestamp) -> Result<(), Failure> {
    if object.content.object_type != KmipObjectType::SymmetricKey || object.content.key_format != codes::RAW {
        return Err(Reason::IllegalOperation.because("the object is not a symmetric key in the Raw format"));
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

/// Returns the request's Cryptographic Parameters, or else the key's.
fn parameters(payload: &Item, object: &KmipObject) -> Result<Item, Failure> {
    payload
        .optional(tag::CRYPTOGRAPHIC_PARAMETERS, Ok)?
        .cloned()
        .or_else(|| Some(stored(object, PARAMETERS).min_by_key(|held| held.index)?.value))
        .ok_or_else(|| {
            Reason::MissingData.because("neither the request nor the key has Cryptographic Parameters")
        })
}
