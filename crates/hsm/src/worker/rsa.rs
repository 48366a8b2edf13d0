//! RSA key pairs and RSA-OAEP.
//!
//! A label can name several pairs, because PKCS#11 cannot stop two nodes from generating one concurrently.

use super::codes::retry;
use super::device::new_id;
use crate::protocol::{Failure, PublicKey, Response, RsaCiphertext};
use crate::{Cause, OaepHash};
use cryptoki::mechanism::rsa::{PkcsMgfType, PkcsOaepParams, PkcsOaepSource};
use cryptoki::mechanism::{Mechanism, MechanismType};
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;

/// The size of generated keys.
pub(super) const MODULUS_BITS: usize = 3072;

pub(super) fn oaep(hash: OaepHash) -> Mechanism<'static> {
    let (hash, mask) = match hash {
        OaepHash::Sha1 => (MechanismType::SHA1, PkcsMgfType::MGF1_SHA1),
        OaepHash::Sha256 => (MechanismType::SHA256, PkcsMgfType::MGF1_SHA256),
    };
    PkcsOaepParams::new(hash, mask, PkcsOaepSource::empty()).into()
}

/// Generates an RSA-3072 pair whose private key never leaves the token. Returns the public key first.
pub(super) fn generate_pair(
    session: &Session,
    public: &[Attribute],
    private: &[Attribute],
) -> Result<(ObjectHandle, ObjectHandle), Failure> {
    let size = [
        Attribute::ModulusBits(MODULUS_BITS.try_into()?),
        Attribute::PublicExponent(vec![1, 0, 1]),
    ];
    let protection = [
        Attribute::Sensitive(true),
        Attribute::Extractable(false),
        Attribute::Sign(false),
    ];
    let public = [public, &size].concat();
    let private = [private, &protection].concat();
    Ok(retry(|| {
        session.generate_key_pair(&Mechanism::RsaPkcsKeyPairGen, &public, &private)
    })?)
}

pub(super) fn generate(session: &Session, label: &str) -> Result<Response, Failure> {
    let both = [Attribute::Token(true), Attribute::Label(label.into()), new_id()?];
    let private = [&both[..], &[Attribute::Private(true), Attribute::Decrypt(true)]].concat();

    // The public key is used only in software, so the token chooses its attributes. AWS CloudHSM accepts only
    // its default `CKA_PRIVATE`, and tpm2-pkcs11 refuses `CKA_ENCRYPT` for a pair that cannot sign.
    let (public, _) = generate_pair(session, &both, &private)?;
    public_key(session, public)
}

/// Returns the public keys of the pairs with a label. They are read from the private objects where the token
/// allows that, because a public object can be replaced without the PIN.
pub(super) fn find(session: &Session, label: &str) -> Result<Response, Failure> {
    let private = find_all(session, ObjectClass::PRIVATE_KEY, label)?;
    if private.is_empty() {
        return Err(not_found(label));
    }
    let mut public_keys = readable_keys(session, private)?;
    if public_keys.is_empty() {
        public_keys = readable_keys(session, find_all(session, ObjectClass::PUBLIC_KEY, label)?)?;
    }
    Ok(Response {
        public_keys,
        ..Response::default()
    })
}

fn readable_keys(session: &Session, objects: Vec<ObjectHandle>) -> Result<Vec<PublicKey>, Failure> {
    let mut keys = Vec::new();
    for object in objects {
        match public_key(session, object) {
            Ok(response) => keys.extend(response.public_keys),
            Err(failure) if failure.cause().is_temporary() => return Err(failure),
            // Tokens differ in the code with which they withhold an attribute.
            Err(_) => {}
        }
    }
    Ok(keys)
}

/// Tries each private key with the label. OAEP fails under all but the right one.
pub(super) fn decrypt(session: &Session, ciphertext: &RsaCiphertext) -> Result<Vec<u8>, Failure> {
    let mut failures = Vec::new();
    for key in find_all(session, ObjectClass::PRIVATE_KEY, &ciphertext.label)? {
        match retry(|| session.decrypt(&oaep(ciphertext.hash()), key, &ciphertext.bytes)) {
            Ok(plaintext) => return Ok(plaintext),
            Err(error) => failures.push(Failure::from(error)),
        }
    }
    // The ciphertext counts as refused only if every key has refused it.
    let failure = failures
        .into_iter()
        .min_by_key(|failure| failure.cause() == Cause::Refused);
    Err(failure.unwrap_or_else(|| not_found(&ciphertext.label)))
}

pub(super) fn public_key(session: &Session, key: ObjectHandle) -> Result<Response, Failure> {
    let attributes =
        retry(|| session.get_attributes(key, &[AttributeType::Modulus, AttributeType::PublicExponent]))?;
    let [Attribute::Modulus(modulus), Attribute::PublicExponent(exponent)] = &attributes[..] else {
        return Err(Failure::new(
            Cause::Refused,
            "the token does not reveal the RSA public key",
        ));
    };
    Ok(Response {
        public_keys: vec![PublicKey {
            modulus: modulus.clone(),
            exponent: exponent.clone(),
        }],
        ..Response::default()
    })
}

fn find_all(session: &Session, class: ObjectClass, label: &str) -> Result<Vec<ObjectHandle>, Failure> {
    let wanted = [
        Attribute::Class(class),
        Attribute::KeyType(KeyType::RSA),
        Attribute::Label(label.into()),
    ];
    Ok(retry(|| session.find_objects(&wanted))?)
}

fn not_found(label: &str) -> Failure {
    Failure::new(Cause::KeyNotFound, format!("no RSA key has the label {label:?}"))
}
