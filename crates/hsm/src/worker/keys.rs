//! The AES keys in a token. Each is found by its label, which is a prefix and the key's name.
//!
//! Nodes that fill a token at the same instant may each store a copy of a key. Such duplicates stay until the
//! key is deleted: a token may reuse the handle of a destroyed object, and a worker that had cached the
//! handle would then encrypt under the wrong key.

use super::codes::{cause_of, describe, may_recover, retry};
use super::device::{Device, label_of, new_id};
use crate::protocol::{Failure, Key, Outcome};
use crate::{Cause, LABEL_PREFIX, NAME_BYTES_MAX, lock};
use cryptoki::error::{Error, RvError};
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;

const CACHED_HANDLES_MAX: usize = 100_000;

/// The size of an AES-256 key under the key wrap of RFC 3394.
const WRAPPED_KEY_BYTES: usize = 40;

pub(super) fn label(name: &str) -> Vec<u8> {
    format!("{LABEL_PREFIX}{name}").into_bytes()
}

pub(super) fn value_length() -> Attribute {
    Attribute::ValueLen(32.into())
}

/// Returns the attributes of an AES key that can only encrypt and decrypt. Unless it is `stored`, the key
/// ends with the worker.
pub(super) fn template(stored: bool) -> Vec<Attribute> {
    vec![
        Attribute::Class(ObjectClass::SECRET_KEY),
        Attribute::KeyType(KeyType::AES),
        Attribute::Token(stored),
        Attribute::Private(true),
        Attribute::Sensitive(true),
        Attribute::Encrypt(true),
        Attribute::Decrypt(true),
        Attribute::Wrap(false),
        Attribute::Unwrap(false),
        Attribute::Sign(false),
        Attribute::Verify(false),
        Attribute::Derive(false),
    ]
}

/// Removes the unused end of the buffer of `C_WrapKey`. A token may ask for more than it fills, as NSS does,
/// and cryptoki returns all of it.
pub(super) fn trim_wrapped(mut buffer: Vec<u8>, expected_bytes: usize) -> Vec<u8> {
    if buffer.iter().skip(expected_bytes).all(|byte| *byte == 0) {
        buffer.truncate(expected_bytes);
    }
    buffer
}

fn find(session: &Session, name: &str) -> Result<Vec<ObjectHandle>, Error> {
    retry(|| {
        session.find_objects(&[
            Attribute::Class(ObjectClass::SECRET_KEY),
            Attribute::Label(label(name)),
        ])
    })
}

pub(super) fn list(session: &Session) -> Result<Vec<String>, Failure> {
    let mut names = Vec::new();
    for object in
        retry(|| session.find_objects(&[Attribute::Class(ObjectClass::SECRET_KEY), Attribute::Token(true)]))?
    {
        let label = label_of(session, object)?.unwrap_or_default();
        if let Some(name) = label.strip_prefix(LABEL_PREFIX.as_bytes()) {
            // Any user of the token can choose a label, and names are shown to operators.
            let printable = |byte: &u8| {
                if byte.is_ascii_graphic() {
                    char::from(*byte)
                } else {
                    '?'
                }
            };
            names.push(name.iter().take(NAME_BYTES_MAX).map(printable).collect());
        }
    }
    Ok(names)
}

impl Device {
    pub(super) fn load_key(&self, session: &Session, key: &Key) -> Result<(), Failure> {
        let _changing = lock(&self.changing_keys);
        if lock(&self.handles).contains_key(&key.name) {
            return Ok(());
        }
        for object in find(session, &key.name)? {
            // An object can be incomplete if the process that was storing it was killed.
            match self.cache(session, &key.name, object) {
                Err(failure) if failure.cause() == Cause::Refused => self.test_encryption(session)?,
                result => return result,
            }
        }
        if key.wrapped.is_empty() {
            let detail = format!("it does not hold the key {}", key.name);
            return Err(Failure::new(Cause::KeyNotFound, detail));
        }
        self.store(session, key)
    }

    pub(super) fn store_new_key(&self, session: &Session, key: &Key) -> Result<Outcome, Failure> {
        let _changing = lock(&self.changing_keys);
        if !find(session, &key.name)?.is_empty() {
            return Ok(Outcome::NameInUse);
        }
        self.store(session, key).map(|()| Outcome::Done)
    }

    /// Stores the wrapped key, or generates one if there is none.
    fn store(&self, session: &Session, key: &Key) -> Result<(), Failure> {
        let mut template = template(true);
        template.extend([
            Attribute::Extractable(false),
            Attribute::Label(label(&key.name)),
            new_id()?,
        ]);
        let object = if key.wrapped.is_empty() {
            template.push(value_length());
            // A retry could leave two different keys with one name, so the caller starts again with another.
            match session.generate_key(&Mechanism::AesKeyGen, &template) {
                Err(error) if may_recover(&error) => return Err(Failure::new(Cause::Busy, describe(&error))),
                generated => generated?,
            }
        } else {
            // Tokens report a foreign transfer key and a full store alike. Unwrapping into the session first
            // separates the two.
            self.test_transfer_key(session, &key.wrapped)?;
            let transfer_key = self.transfer_key(session)?.handle;
            retry(|| session.unwrap_key(&Mechanism::AesKeyWrap, transfer_key, &key.wrapped, &template))?
        };
        self.cache(session, &key.name, object).inspect_err(|failure| {
            // Every later call would otherwise add another unusable object. The first failure is the one to
            // report.
            if failure.cause() == Cause::Refused
                && !key.wrapped.is_empty()
                && self.test_encryption(session).is_ok()
            {
                let _ = retry(|| session.destroy_object(object));
            }
        })
    }

    fn cache(&self, session: &Session, name: &str, object: ObjectHandle) -> Result<(), Failure> {
        self.test_key(session, object)?;
        let mut handles = lock(&self.handles);
        if handles.len() >= CACHED_HANDLES_MAX {
            handles.clear();
        }
        handles.insert(name.to_owned(), object);
        Ok(())
    }

    pub(super) fn generate_wrapped_key(&self, session: &Session) -> Result<Vec<u8>, Failure> {
        let transfer_key = self.transfer_key(session)?;
        let mut template = template(false);
        template.extend([value_length(), Attribute::Extractable(true)]);
        template.extend(transfer_key.trusted.then_some(Attribute::WrapWithTrusted(true)));
        let key = retry(|| session.generate_key(&Mechanism::AesKeyGen, &template))?;
        let wrapped = retry(|| session.wrap_key(&Mechanism::AesKeyWrap, transfer_key.handle, key));
        retry(|| session.destroy_object(key))?;
        Ok(trim_wrapped(wrapped?, WRAPPED_KEY_BYTES))
    }

    pub(super) fn test_transfer_key(&self, session: &Session, wrapped: &[u8]) -> Result<(), Failure> {
        let transfer_key = self.transfer_key(session)?.handle;
        let mut template = template(false);
        template.push(Attribute::Extractable(false));
        match retry(|| session.unwrap_key(&Mechanism::AesKeyWrap, transfer_key, wrapped, &template)) {
            Ok(key) => Ok(retry(|| session.destroy_object(key))?),
            Err(error) if cause_of(&error) != Cause::Refused => Err(error.into()),
            Err(error) => {
                // The advice is destructive, so the device must first show that it can create a key.
                self.generate_wrapped_key(session)?;
                let detail = format!(
                    "its transfer key is not the one that wraps the cluster's keys ({}); delete its object \
                     concord-transfer-key, and run `kmsd hsm prepare` with an HSM that has the right one",
                    describe(&error)
                );
                Err(Failure::new(Cause::NotPrepared, detail))
            }
        }
    }

    pub(super) fn destroy_key(&self, session: &Session, name: &str) -> Result<(), Failure> {
        let _changing = lock(&self.changing_keys);
        lock(&self.handles).remove(name);
        for object in find(session, name)? {
            match retry(|| session.destroy_object(object)) {
                // Another node was faster.
                Ok(()) | Err(Error::Pkcs11(RvError::ObjectHandleInvalid, _)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        // A module that has lost its token or its login finds nothing, which must not count as a deletion.
        self.check_health(session)
    }
}
