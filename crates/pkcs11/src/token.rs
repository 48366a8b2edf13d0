//! The token's keys, and the handles of their objects.
//!
//! A key's objects exist once its public key is known. Their handles depend only on the key's position, so
//! they are the same in every process of the token.

use crate::Error;
use crate::attribute::{self as cka, Object, Template, class};
use crate::key::{Certificate, Key, KeyType};

/// The classes of a key's objects, in the order of their handles.
const CLASSES: [u64; 3] = [class::PRIVATE_KEY, class::PUBLIC_KEY, class::CERTIFICATE];

/// The position of a key, in the order in which [`Token::add`] was called.
pub type KeyIndex = usize;

/// The keys that all applications share.
#[derive(Default)]
pub struct Token {
    entries: Vec<Entry>,
}

struct Entry {
    label: String,
    certificate: Option<Certificate>,
    key: Option<Key>,
}

impl Entry {
    /// Whether a search may find one of this entry's objects, judging by what is known without its public
    /// key.
    fn may_match(&self, template: &Template) -> bool {
        let object_count = 2 + usize::from(self.certificate.is_some());
        CLASSES[..object_count].iter().any(|class| {
            let known = Object::default()
                .number(cka::CLASS, *class)
                .bytes(cka::LABEL, self.label.as_bytes());
            template.may_match(&known)
        })
    }
}

impl Token {
    /// Adds a key, whose public key will be requested when a program first searches for it.
    ///
    /// # Errors
    /// If another key has the label.
    pub fn add(&mut self, label: &str, certificate: Option<Certificate>) -> Result<(), Error> {
        if self.entries.iter().any(|entry| entry.label == label) {
            return Err(Error::DuplicateLabel(label.to_owned()));
        }
        self.entries.push(Entry {
            label: label.to_owned(),
            certificate,
            key: None,
        });
        Ok(())
    }

    /// Creates a key's objects from its SubjectPublicKeyInfo in DER.
    ///
    /// # Errors
    /// If the token cannot sign with such a key, or if the key's certificate belongs to another.
    pub fn set_public_key(&mut self, index: KeyIndex, info: &[u8]) -> Result<(), Error> {
        let entry = self.entries.get_mut(index).ok_or(Error::UnknownObject)?;
        entry.key = Some(Key::new(&entry.label, info, entry.certificate.as_ref())?);
        Ok(())
    }

    /// Returns the keys that a search needs, but whose public keys are unknown.
    pub(crate) fn missing_keys(&self, template: &Template) -> Vec<KeyIndex> {
        // An id belongs to one key, so that search need not wait for the others.
        if template.requires(cka::ID) && !self.find(template).is_empty() {
            return Vec::new();
        }
        self.entries
            .iter()
            .enumerate()
            .filter(|(_, entry)| entry.key.is_none() && entry.may_match(template))
            .map(|(index, _)| index)
            .collect()
    }

    /// Returns the handles of the objects that match.
    pub(crate) fn find(&self, template: &Template) -> Vec<u64> {
        (1..=(self.entries.len() * CLASSES.len()) as u64)
            .filter(|handle| {
                self.object(*handle)
                    .is_some_and(|object| template.matches(object))
            })
            .collect()
    }

    pub(crate) fn object(&self, handle: u64) -> Option<&Object> {
        let (index, position) = split_handle(handle)?;
        self.key(index)?.objects.get(position)
    }

    /// Returns the key whose private key has this handle.
    pub(crate) fn private_key(&self, handle: u64) -> Option<(KeyIndex, KeyType)> {
        let (index, _) =
            split_handle(handle).filter(|(_, position)| CLASSES[*position] == class::PRIVATE_KEY)?;
        Some((index, self.key(index)?.kind))
    }

    fn key(&self, index: KeyIndex) -> Option<&Key> {
        self.entries.get(index)?.key.as_ref()
    }
}

/// Returns a handle's key, and its position among that key's objects. PKCS#11 reserves the handle 0.
fn split_handle(handle: u64) -> Option<(KeyIndex, usize)> {
    let offset = usize::try_from(handle.checked_sub(1)?).ok()?;
    Some((offset / CLASSES.len(), offset % CLASSES.len()))
}
