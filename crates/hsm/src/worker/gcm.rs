//! AES-GCM under the three conventions for IVs, the self-test, and the diagnosis of failed operations.

use super::codes::{cause_of, describe, retry};
use super::device::{Device, label_of, random};
use super::{keys, out_of_order};
use crate::protocol::{
    APPENDED_IV_BYTES, Crypt, Failure, IV_BYTES, Outcome, Response, TAG_BYTES, TEST_MESSAGE,
};
use crate::{Cause, Ciphertext, GcmIv, lock};
use cryptoki::context::Function;
use cryptoki::error::{Error, RvError};
use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::aead::GcmParams;
use cryptoki::object::{Attribute, ObjectHandle};
use cryptoki::session::Session;

/// Proof that the token treats IVs as configured.
pub(super) struct Tested {
    iv: GcmIv,
    /// A session key for test encryptions.
    key: ObjectHandle,
}

impl Device {
    /// Encrypts one message twice under a temporary key, requires two different IVs, and decrypts both.
    pub(super) fn self_test(&self, session: &Session, iv: GcmIv) -> Result<(), Failure> {
        let mut template = keys::template(false);
        template.extend([keys::value_length(), Attribute::Extractable(false)]);
        let key = retry(|| session.generate_key(&Mechanism::AesKeyGen, &template))?;
        let test = || {
            round_trip(session, iv, key).map_err(|failure| match failure.cause() {
                Cause::Refused => iv_mismatch(iv, &failure.detail),
                _ => failure,
            })
        };
        if test()? == test()? {
            return Err(iv_mismatch(iv, "two encryptions had the same IV"));
        }
        self.tested.set(Tested { iv, key }).map_err(|_| out_of_order())
    }

    pub(super) fn check_health(&self, session: &Session) -> Result<(), Failure> {
        self.test_encryption(session)?;
        self.check_transfer_key(session)
    }

    fn tested(&self) -> Result<&Tested, Failure> {
        self.tested.get().ok_or_else(out_of_order)
    }

    /// Tests the device, independently of any stored key.
    pub(super) fn test_encryption(&self, session: &Session) -> Result<(), Failure> {
        self.test_key(session, self.tested()?.key)
            .map_err(|failure| match failure.cause() {
                Cause::Refused => {
                    let detail = format!("a test encryption failed: {}", failure.detail);
                    Failure::new(Cause::Unreachable, detail)
                }
                _ => failure,
            })
    }

    pub(super) fn test_key(&self, session: &Session, key: ObjectHandle) -> Result<(), Failure> {
        round_trip(session, self.tested()?.iv, key).map(drop)
    }

    pub(super) fn encrypt(&self, session: &Session, request: &Crypt) -> Result<Response, Failure> {
        let Some(key) = lock(&self.handles).get(&request.name).copied() else {
            return Ok(Outcome::KeyNotLoaded.into());
        };
        match encrypt(session, self.tested()?.iv, key, &request.aad, &request.data) {
            Ok(Ciphertext { iv, body }) => Ok(Response {
                iv,
                data: body.into(),
                ..Response::default()
            }),
            Err(failure) if failure.cause() != Cause::Refused => Err(failure),
            Err(failure) => match self.is_usable(session, &request.name, key)? {
                true => Err(failure),
                false => Ok(Outcome::KeyNotLoaded.into()),
            },
        }
    }

    /// Decrypts. Some tokens report a wrong tag and a broken device with one code, so a ciphertext counts as
    /// invalid only if it fails both before and after the device and the handle have passed a test.
    pub(super) fn decrypt(&self, session: &Session, request: &Crypt) -> Result<Response, Failure> {
        let Some(key) = lock(&self.handles).get(&request.name).copied() else {
            return Ok(Outcome::KeyNotLoaded.into());
        };
        let attempt = || decrypt(session, key, &request.aad, &request.iv, &request.data);
        match attempt() {
            Ok(plaintext) => return Ok(Response::with_data(plaintext)),
            Err(error) if cause_of(&error) == Cause::Busy => return Err(error.into()),
            Err(_) => {}
        }
        if !self.is_usable(session, &request.name, key)? {
            return Ok(Outcome::KeyNotLoaded.into());
        }
        match attempt() {
            Ok(plaintext) => Ok(Response::with_data(plaintext)),
            Err(error) if concerns_ciphertext(&error) => Ok(Outcome::InvalidCiphertext.into()),
            Err(error) if cause_of(&error).is_temporary() => Err(Failure::new(Cause::Busy, describe(&error))),
            // The device has just passed a test, so a ciphertext must not take it out of service.
            Err(error) => Err(Failure::new(Cause::Refused, describe(&error))),
        }
    }

    /// Tests the device, and returns whether a cached handle still names its key. A stale one is evicted.
    fn is_usable(&self, session: &Session, name: &str, key: ObjectHandle) -> Result<bool, Failure> {
        self.test_encryption(session)?;
        let is_valid = label_of(session, key)? == Some(keys::label(name));
        if !is_valid {
            lock(&self.handles).remove(name);
        }
        Ok(is_valid)
    }
}

/// Returns whether a ciphertext can have caused the error. `C_DecryptInit` sees only its IV.
fn concerns_ciphertext(error: &Error) -> bool {
    match error {
        Error::Pkcs11(RvError::MechanismParamInvalid | RvError::ArgumentsBad, _) => true,
        Error::Pkcs11(_, Function::Decrypt) => cause_of(error) == Cause::Refused,
        _ => false,
    }
}

/// Encrypts and decrypts the test message, and returns the IV.
fn round_trip(session: &Session, mode: GcmIv, key: ObjectHandle) -> Result<Vec<u8>, Failure> {
    let Ciphertext { iv, body } = encrypt(session, mode, key, TEST_MESSAGE, TEST_MESSAGE)?;
    if decrypt(session, key, TEST_MESSAGE, &iv, &body)? != TEST_MESSAGE {
        return Err(Failure::new(
            Cause::Refused,
            "a decryption returned the wrong plaintext",
        ));
    }
    Ok(iv)
}

/// Encrypts, and checks the token's handling of the IV every time, because an HSM's mode can be changed.
fn encrypt(
    session: &Session,
    mode: GcmIv,
    key: ObjectHandle,
    aad: &[u8],
    plaintext: &[u8],
) -> Result<Ciphertext, Failure> {
    let (supplied, appended_bytes) = match mode {
        GcmIv::Caller => (random::<IV_BYTES>()?.to_vec(), 0),
        GcmIv::InPlace => (vec![0; IV_BYTES], 0),
        GcmIv::Appended => (Vec::new(), APPENDED_IV_BYTES),
    };
    let Ciphertext { mut iv, mut body } = retry(|| {
        let mut iv = supplied.clone();
        let body = session.encrypt(&mechanism(&mut iv, aad)?, key, plaintext)?;
        Ok(Ciphertext { iv, body })
    })?;
    let body_bytes = plaintext.len() + TAG_BYTES;
    let expected_bytes = body_bytes + appended_bytes;
    if body.len() != expected_bytes {
        let observed = format!("it returned {} bytes instead of {expected_bytes}", body.len());
        return Err(iv_mismatch(mode, &observed));
    }
    iv.extend(body.drain(body_bytes..));
    match mode {
        GcmIv::Caller if iv != supplied => Err(iv_mismatch(mode, "it replaced the supplied IV")),
        _ if iv.iter().all(|byte| *byte == 0) => Err(iv_mismatch(mode, "it did not generate an IV")),
        _ => Ok(Ciphertext { iv, body }),
    }
}

fn decrypt(
    session: &Session,
    key: ObjectHandle,
    aad: &[u8],
    iv: &[u8],
    body: &[u8],
) -> Result<Vec<u8>, Error> {
    retry(|| session.decrypt(&mechanism(&mut iv.to_vec(), aad)?, key, body))
}

fn mechanism<'a>(iv: &'a mut [u8], aad: &'a [u8]) -> Result<Mechanism<'a>, Error> {
    Ok(Mechanism::AesGcm(GcmParams::new(
        iv,
        aad,
        (8 * TAG_BYTES).try_into()?,
    )?))
}

fn iv_mismatch(mode: GcmIv, observed: &str) -> Failure {
    let setting = match mode {
        GcmIv::Caller => "caller",
        GcmIv::InPlace => "in_place",
        GcmIv::Appended => "appended",
    };
    let detail = format!("its AES-GCM does not match gcm_iv = \"{setting}\": {observed}");
    Failure::new(Cause::IvMismatch, detail)
}
