//! The `passphrase` provider: the root key wrapped under a key that Argon2id (RFC 9106) derives.

use super::outcome_of;
use crate::seal::PassphraseCopy;
use crate::{Result, SealError, system_rng};
use argon2::{Algorithm, Argon2, Block, Params, Version};
use kms_crypto::seal::key_of;
use kms_crypto::wrap::{RootKey, RootKeyId};
use kms_crypto::{CryptoError, SecretBytes, SecretKey256};
use rand::Rng;
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

const MEMORY_KIB: u32 = 256 << 10;
const PASSES: u32 = 3;
const PURPOSE: &str = "passphrase-seal";

/// The shortest new passphrase. Every backup contains the seal, so its holder can guess without a rate limit.
const CHARACTERS_MIN: usize = 12;

const BYTES_MAX: usize = 1_024;

/// Limits the memory of all derivations to that of one.
static DERIVATIONS: Semaphore = Semaphore::const_new(1);

/// A passphrase, without the white space around it.
#[derive(Clone)]
pub struct Passphrase(Zeroizing<String>);

impl Passphrase {
    /// Accepts one line of text.
    ///
    /// # Errors
    /// If the text is empty, too long, or has several lines.
    pub fn new(text: &str) -> Result<Self> {
        let text = text.trim();
        let problem = match text.len() {
            0 => "is empty".to_owned(),
            1..=BYTES_MAX if text.contains(['\r', '\n']) => "must be a single line".to_owned(),
            1..=BYTES_MAX => return Ok(Self(Zeroizing::new(text.to_owned()))),
            _ => format!("is longer than {BYTES_MAX} bytes"),
        };
        Err(SealError::Invalid(format!("the passphrase {problem}")))
    }

    /// Returns the text. Do not copy it into anything that is not zeroized.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Fails if the passphrase is too short for a new seal.
    pub(crate) fn check_length(&self) -> Result<()> {
        match self.0.chars().count() {
            CHARACTERS_MIN.. => Ok(()),
            _ => Err(SealError::Invalid(format!(
                "the passphrase must have at least {CHARACTERS_MIN} characters; six random words are a good choice"
            ))),
        }
    }
}

pub(crate) async fn seal(root: &RootKey, passphrase: &Passphrase) -> Result<PassphraseCopy> {
    passphrase.check_length()?;
    let mut copy = PassphraseCopy {
        memory_kib: MEMORY_KIB,
        passes: PASSES,
        salt: [0; 16],
        ciphertext: Vec::new(),
    };
    system_rng().fill_bytes(&mut copy.salt);
    let key = wrapping_key(&copy, root.id(), passphrase).await?;
    copy.ciphertext = key.wrap(PURPOSE, &copy.salt, key_of(root).expose(), &mut system_rng())?;
    Ok(copy)
}

pub(crate) async fn open(
    copy: &PassphraseCopy,
    id: RootKeyId,
    passphrase: &Passphrase,
) -> Result<SecretBytes> {
    // A seal may come from a backup, and must not be able to exhaust the node.
    if copy.memory_kib > MEMORY_KIB || copy.passes > PASSES {
        return Err(SealError::Provider(
            "the seal has higher Argon2id costs than this version allows".to_owned(),
        ));
    }
    let key = wrapping_key(copy, id, passphrase).await?;
    key.unwrap(PURPOSE, &copy.salt, &copy.ciphertext)
        .map_err(|_| SealError::WrongPassphrase)
}

/// Derives the key that wraps root key `id`. It has that id, so that it uses the envelope of root keys.
async fn wrapping_key(copy: &PassphraseCopy, id: RootKeyId, passphrase: &Passphrase) -> Result<RootKey> {
    let turn = DERIVATIONS.acquire().await;
    let passphrase = passphrase.clone();
    let salt = copy.salt;
    let memory_kib = copy.memory_kib;
    let passes = copy.passes;
    let key = outcome_of(tokio::task::spawn_blocking(move || {
        let _turn = turn;
        argon2id(passphrase.expose().as_bytes(), &salt, memory_kib, passes)
    }));
    Ok(RootKey::from_parts(id, key.await?))
}

/// Derives a key, and zeroizes the memory that the derivation used.
pub(super) fn argon2id(secret: &[u8], salt: &[u8], memory_kib: u32, passes: u32) -> Result<SecretKey256> {
    let failed = |error: argon2::Error| SealError::Provider(format!("Argon2id failed: {error}"));
    let params = Params::new(memory_kib, passes, 1, None).map_err(failed)?;
    let mut memory = Zeroizing::new(Vec::new());
    memory
        .try_reserve_exact(params.block_count())
        .map_err(|_| failed(argon2::Error::OutOfMemory))?;
    memory.resize(params.block_count(), Block::default());
    let mut key = Zeroizing::new([0; 32]);
    Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
        .hash_password_into_with_memory(secret, salt, key.as_mut_slice(), memory.as_mut_slice())
        .map_err(failed)?;
    Ok(SecretKey256::copy_of(key.as_slice()).ok_or(CryptoError::Library("Argon2id"))?)
}
