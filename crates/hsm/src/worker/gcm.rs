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
use cryptoki::mechanism::aead::{GcmMessageParams, GcmParams, GeneratorFunction};
use cryptoki::mechanism::{Mechanism, MechanismType, MessageParam};
use cryptoki::object::{Attribute, ObjectHandle};
use cryptoki::session::Session;

/// How a token encrypts.
#[derive(Clone, Copy)]
struct Method {
    iv: GcmIv,
    interface: Interface,
}

#[derive(Clone, Copy)]
enum Interface {
    /// `C_Encrypt`, into a buffer of the size that the token asks for.
    SinglePart,
    /// `C_EncryptMessage` of PKCS#11 3.0, which has a separate buffer for the tag. NSS needs it, because it
    /// omits the tag from the size that it asks for.
    Message,
}

/// Proof that the token treats IVs as configured.
pub(super) struct Tested {
    method: Method,
    /// A session key for test encryptions.
    key: ObjectHandle,
}

impl Device {
    /// Encrypts one message twice under a temporary key, requires two different IVs, and decrypts both.
    pub(super) fn self_test(&self, session: &Session, iv: GcmIv) -> Result<(), Failure> {
        let mut template = keys::template(false);
        template.extend([keys::value_length(), Attribute::Extractable(false)]);
        let key = retry(|| session.generate_key(&Mechanism::AesKeyGen, &template))?;
        let method = Method {
            iv,
            interface: Interface::detect(session, iv, key)?,
        };
        let test = || {
            round_trip(session, method, key).map_err(|failure| match failure.cause() {
                Cause::Refused if self.lacks(MechanismType::AES_GCM) => {
                    Failure::new(Cause::Refused, "it does not support AES-GCM")
                }
                Cause::Refused => iv_mismatch(iv, &failure.detail),
                _ => failure,
            })
        };
        if test()? == test()? {
            return Err(iv_mismatch(iv, "two encryptions had the same IV"));
        }
        self.tested
            .set(Tested { method, key })
            .map_err(|_| out_of_order())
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
        round_trip(session, self.tested()?.method, key).map(drop)
    }

    pub(super) fn encrypt(&self, session: &Session, request: &Crypt) -> Result<Response, Failure> {
        let Some(key) = lock(&self.handles).get(&request.name).copied() else {
            return Ok(Outcome::KeyNotLoaded.into());
        };
        match encrypt(session, self.tested()?.method, key, &request.aad, &request.data) {
            Ok(Ciphertext { iv, body }) => Ok(Response {
                iv,
                data: body.into(),
                ..Response::default()
            }),
            Err(failure) if failure.cause() != Cause::Refused => Err(failure),
            Err(failure) => {
                if self.is_usable(session, &request.name, key)? {
                    Err(failure)
                } else {
                    Ok(Outcome::KeyNotLoaded.into())
                }
            }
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
fn round_trip(session: &Session, method: Method, key: ObjectHandle) -> Result<Vec<u8>, Failure> {
    let Ciphertext { iv, body } = encrypt(session, method, key, TEST_MESSAGE, TEST_MESSAGE)?;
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
    method: Method,
    key: ObjectHandle,
    aad: &[u8],
    plaintext: &[u8],
) -> Result<Ciphertext, Failure> {
    let mode = method.iv;
    let supplied = supplied_iv(mode)?;
    let Ciphertext { mut iv, mut body } = method
        .interface
        .encrypt(session, key, &supplied, aad, plaintext)?;
    let appended_bytes = if mode == GcmIv::Appended {
        APPENDED_IV_BYTES
    } else {
        0
    };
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

fn supplied_iv(mode: GcmIv) -> Result<Vec<u8>, Failure> {
    Ok(match mode {
        GcmIv::Caller => random::<IV_BYTES>()?.to_vec(),
        GcmIv::InPlace => vec![0; IV_BYTES],
        GcmIv::Appended => Vec::new(),
    })
}

impl Interface {
    /// Chooses the interface by a test encryption. The self-test diagnoses any other refusal.
    fn detect(session: &Session, mode: GcmIv, key: ObjectHandle) -> Result<Self, Failure> {
        let iv = supplied_iv(mode)?;
        let test = |interface: Self| interface.encrypt(session, key, &iv, TEST_MESSAGE, TEST_MESSAGE);
        match test(Self::SinglePart) {
            Err(Error::Pkcs11(RvError::BufferTooSmall, _)) => {}
            Err(error) if cause_of(&error) != Cause::Refused => return Err(error.into()),
            _ => return Ok(Self::SinglePart),
        }
        test(Self::Message).map(|_| Self::Message).map_err(|error| {
            let detail = format!(
                "its C_Encrypt understates the size of AES-GCM output, and C_EncryptMessage of PKCS#11 3.0 \
                 does not work instead: {}",
                describe(&error)
            );
            Failure::new(cause_of(&error), detail)
        })
    }

    /// Returns the token's output, and the IV buffer as the token left it.
    fn encrypt(
        self,
        session: &Session,
        key: ObjectHandle,
        iv: &[u8],
        aad: &[u8],
        plaintext: &[u8],
    ) -> Result<Ciphertext, Error> {
        retry(|| {
            let mut iv = iv.to_vec();
            let body = match self {
                Self::SinglePart => session.encrypt(&mechanism(&mut iv, aad)?, key, plaintext)?,
                Self::Message => encrypt_message(session, key, &mut iv, aad, plaintext)?,
            };
            Ok(Ciphertext { iv, body })
        })
    }
}

fn encrypt_message(
    session: &Session,
    key: ObjectHandle,
    iv: &mut [u8],
    aad: &[u8],
    plaintext: &[u8],
) -> Result<Vec<u8>, Error> {
    let mut tag = [0; TAG_BYTES];
    let parameters = GcmMessageParams::new(iv, 0.into(), GeneratorFunction::NoGenerate, &mut tag)?;
    session.message_encrypt_init(&Mechanism::AesGcmMessage(parameters), key)?;
    let body = session.encrypt_message(&MessageParam::AesGcmMessage(parameters), aad, plaintext);
    // The operation stays active even after a failure.
    let ended = retry(|| session.message_encrypt_final());
    let mut body = body?;
    body.extend(tag);
    ended.map(|()| body)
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
