//! The transfer key: the AES key, shared by all members, under which other keys travel between them.
//!
//! Only the security officer can create an object with `CKA_TRUSTED`, and the officer cannot create private
//! objects. A trusted transfer key therefore starts as a public session object, which no other process can
//! see. The user then copies it into the token as a private object.
//!
//! The calls that store the key are not retried, because a token must never hold two.

use super::codes::retry;
use super::device::{Device, label_of, new_id};
use super::{keys, out_of_order, rsa};
use crate::protocol::{Failure, PublicKey, Response, RsaCiphertext};
use crate::{Cause, OaepHash, lock};
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;

const LABEL: &[u8] = b"concord-transfer-key";

#[derive(Clone, Copy)]
pub(super) struct TransferKey {
    pub(super) handle: ObjectHandle,
    pub(super) trusted: bool,
}

/// The session objects of a transfer in progress.
#[derive(Default)]
pub(super) struct Staged {
    import_key: Option<ObjectHandle>,
    recipient: Option<ObjectHandle>,
    uncommitted: Option<ObjectHandle>,
}

impl Device {
    pub(super) fn transfer_key(&self, session: &Session) -> Result<TransferKey, Failure> {
        if let Some(key) = *lock(&self.transfer_key) {
            return Ok(key);
        }
        // A public object could have been created without the PIN.
        let wanted = [
            Attribute::Class(ObjectClass::SECRET_KEY),
            Attribute::Token(true),
            Attribute::Private(true),
            Attribute::Label(LABEL.to_vec()),
        ];
        let handle = match retry(|| session.find_objects(&wanted))?[..] {
            [handle] => handle,
            [] => {
                let detail = "it has no transfer key; run `kmsd hsm prepare`";
                return Err(Failure::new(Cause::NotPrepared, detail));
            }
            _ => {
                let detail = "several objects have the label concord-transfer-key; keep only the cluster's";
                return Err(Failure::new(Cause::Refused, detail));
            }
        };
        let attributes = retry(|| session.get_attributes(handle, &[AttributeType::Trusted]))?;
        let trusted = matches!(attributes[..], [Attribute::Trusted(true)]);
        Ok(*lock(&self.transfer_key).insert(TransferKey { handle, trusted }))
    }

    /// Fails if the transfer key was found earlier and has disappeared.
    pub(super) fn check_transfer_key(&self, session: &Session) -> Result<(), Failure> {
        let known = *lock(&self.transfer_key);
        match known {
            Some(key) if label_of(session, key.handle)?.as_deref() != Some(LABEL) => {
                let detail = "its transfer key has disappeared, so the token was removed or reset";
                Err(Failure::new(Cause::Unreachable, detail))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn generate_transfer_key(&self, session: &Session) -> Result<(), Failure> {
        let mut template = self.transfer_template()?;
        template.push(keys::value_length());
        let key = session.generate_key(&Mechanism::AesKeyGen, &template)?;
        lock(&self.staged).uncommitted = self.is_officer().then_some(key);
        Ok(())
    }

    pub(super) fn generate_import_key(&self, session: &Session) -> Result<Response, Failure> {
        let public = [
            Attribute::Token(false),
            Attribute::Private(false),
            Attribute::Wrap(true),
        ];
        let private = [
            Attribute::Token(false),
            Attribute::Private(!self.is_officer()),
            Attribute::Unwrap(true),
            Attribute::Decrypt(false),
        ];
        let (public, private) = rsa::generate_pair(session, &public, &private)?;
        lock(&self.staged).import_key = Some(private);
        rsa::public_key(session, public)
    }

    pub(super) fn set_recipient(&self, session: &Session, key: PublicKey) -> Result<(), Failure> {
        let mut template = vec![
            Attribute::Class(ObjectClass::PUBLIC_KEY),
            Attribute::KeyType(KeyType::RSA),
            Attribute::Token(false),
            Attribute::Private(false),
            Attribute::Wrap(true),
            Attribute::Modulus(key.modulus),
            Attribute::PublicExponent(key.exponent),
        ];
        template.extend(self.is_officer().then_some(Attribute::Trusted(true)));
        let recipient = retry(|| session.create_object(&template))?;
        lock(&self.staged).recipient = Some(recipient);
        Ok(())
    }

    pub(super) fn export_transfer_key(&self, session: &Session, hash: OaepHash) -> Result<Vec<u8>, Failure> {
        let recipient = lock(&self.staged).recipient.ok_or_else(out_of_order)?;
        let key = self.transfer_key(session)?.handle;
        let wrapped = retry(|| session.wrap_key(&rsa::oaep(hash), recipient, key))?;
        Ok(keys::trim_wrapped(wrapped, rsa::MODULUS_BITS / 8))
    }

    pub(super) fn import_transfer_key(
        &self,
        session: &Session,
        wrapped: &RsaCiphertext,
    ) -> Result<(), Failure> {
        let import_key = lock(&self.staged).import_key.ok_or_else(out_of_order)?;
        let template = self.transfer_template()?;
        let key = session.unwrap_key(&rsa::oaep(wrapped.hash()), import_key, &wrapped.bytes, &template)?;
        lock(&self.staged).uncommitted = self.is_officer().then_some(key);
        Ok(())
    }

    pub(super) fn commit_transfer_key(&self, session: &Session) -> Result<(), Failure> {
        let key = lock(&self.staged).uncommitted.take().ok_or_else(out_of_order)?;
        session.copy_object(key, &stored_attributes()?)?;
        Ok(retry(|| session.destroy_object(key))?)
    }

    /// Returns the attributes of a new transfer key. It cannot decrypt, which would reveal wrapped keys. It
    /// is extractable, because it must reach the HSMs that join later.
    fn transfer_template(&self) -> Result<Vec<Attribute>, Failure> {
        let mut template = vec![
            Attribute::Class(ObjectClass::SECRET_KEY),
            Attribute::KeyType(KeyType::AES),
            Attribute::Sensitive(true),
            Attribute::Extractable(true),
            Attribute::Wrap(true),
            Attribute::Unwrap(true),
            Attribute::Encrypt(false),
            Attribute::Decrypt(false),
            Attribute::Sign(false),
            Attribute::Verify(false),
            Attribute::Derive(false),
        ];
        template.extend(if self.is_officer() {
            vec![
                Attribute::Token(false),
                Attribute::Private(false),
                Attribute::Trusted(true),
                Attribute::WrapWithTrusted(true),
            ]
        } else {
            stored_attributes()?
        });
        Ok(template)
    }
}

fn stored_attributes() -> Result<Vec<Attribute>, Failure> {
    Ok(vec![
        Attribute::Token(true),
        Attribute::Private(true),
        Attribute::Label(LABEL.to_vec()),
        new_id()?,
        Attribute::Modifiable(false),
    ])
}
