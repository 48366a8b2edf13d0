//! The `pkcs11` provider: the root key encrypted with RSA-OAEP to a key pair in an HSM.
//!
//! Tokens lock after a few wrong PINs, and a sealed node retries forever. The node therefore records a
//! rejected PIN on disk, and never sends it again.

use super::outcome_of;
use super::passphrase::argon2id;
use crate::seal::Pkcs11Copy;
use crate::{Pkcs11Settings, Result, SealError, SealName, files};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::rsa::{
    OAEP_SHA1_MGF1SHA1, OAEP_SHA256_MGF1SHA256, OaepPublicEncryptingKey, PublicEncryptingKey,
};
use kms_crypto::SecretBytes;
use kms_crypto::seal::key_of;
use kms_crypto::wrap::RootKey;
use kms_hsm::{Cause, MemberConfig, MemberError, OaepHash, Token, WorkerCommand};
use kms_text::atomic_file::folder_of;
use kms_text::secret_file;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use zeroize::Zeroizing;

/// How long a login waits for an earlier one to the same token.
const TURN_TIMEOUT: Duration = Duration::from_secs(15);

/// The cost of the digest of a rejected PIN, which may differ little from the right one.
const DIGEST_MEMORY_KIB: u32 = 19 << 10;
const DIGEST_PASSES: u32 = 2;

/// A token as one seal is configured to use it.
#[derive(Clone)]
pub(crate) struct Hsm {
    pub(crate) name: SealName,
    pub(crate) settings: Pkcs11Settings,
    pub(crate) worker: WorkerCommand,
    /// The file with the digest of the PIN that the token rejected last.
    pub(crate) record: PathBuf,
    pub(crate) logins: Logins,
}

/// Serializes the logins of one seal. It holds the digest of a rejected PIN that could not be written to
/// disk.
pub(crate) type Logins = Arc<Mutex<Option<String>>>;

impl Hsm {
    /// Encrypts the root key, and checks that the token decrypts it. Generates the key pair if it is missing.
    pub(crate) async fn seal(&self, root: &RootKey) -> Result<Pkcs11Copy> {
        let token = self.log_in().await?;
        let sealed = self.seal_with(&token, key_of(root).expose()).await;
        token.close().await;
        sealed
    }

    async fn seal_with(&self, token: &Token, key: &[u8]) -> Result<Pkcs11Copy> {
        let label = &self.settings.key_label;
        // All nodes choose the first key, so that a rotation leaves any others with this label unused.
        let public_keys = token.rsa_public_keys(label, true).await.map_err(failed)?;
        let public_key = public_keys.into_iter().next().unwrap_or_default();
        let mut problem = "it returned another plaintext".to_owned();
        let mut busy = None;
        // Some tokens, such as SoftHSM, support OAEP only with SHA-1, whose collisions do not weaken it.
        for hash in [OaepHash::Sha256, OaepHash::Sha1] {
            let ciphertext = encrypt(&public_key, hash, key).ok_or_else(|| {
                SealError::Provider(format!(
                    "the key {label:?} is not an RSA key of 2048 to 8192 bits"
                ))
            })?;
            match token.rsa_decrypt(label, hash, &ciphertext).await {
                Ok(plaintext) if SecretBytes::copy_of(&plaintext).ct_eq(&SecretBytes::copy_of(key)) => {
                    return Ok(Pkcs11Copy {
                        token_label: self.settings.token_label.clone(),
                        key_label: label.clone(),
                        public_key_sha256: digest(&SHA256, &public_key).as_ref().to_vec(),
                        hash,
                        ciphertext,
                    });
                }
                Ok(_) => {}
                // A token that lacks the hash may return the same code as a busy one.
                Err(error) if error.cause.is_temporary() => busy = Some(failed(error)),
                Err(error) => problem = error.detail,
            }
        }
        let problem = format!("the token cannot decrypt with RSA-OAEP and the key {label:?}: {problem}");
        Err(busy.unwrap_or(SealError::Provider(problem)))
    }

    /// Returns whether [`Self::seal`] would generate a key pair.
    pub(crate) async fn lacks_key(&self) -> Result<bool> {
        let token = self.log_in().await?;
        let found = token.rsa_public_keys(&self.settings.key_label, false).await;
        token.close().await;
        match found {
            Err(error) if error.cause != Cause::KeyNotFound => Err(failed(error)),
            found => Ok(found.is_err()),
        }
    }

    /// Decrypts a sealed root key. Its key pair has the recorded label, even if `key_label` already names the
    /// pair for the next rotation. It has the configured label if it was renamed in the token.
    pub(crate) async fn open(&self, copy: &Pkcs11Copy) -> Result<Zeroizing<Vec<u8>>> {
        let token = self.log_in().await?;
        let mut opened = self.open_with(&token, copy, &copy.key_label).await;
        if opened.is_err() && copy.key_label != self.settings.key_label {
            let renamed = self.open_with(&token, copy, &self.settings.key_label).await;
            if matches!(renamed, Ok(_) | Err(SealError::Busy(_))) {
                opened = renamed;
            }
        }
        token.close().await;
        opened
    }

    /// Decrypts under one label. The error distinguishes a token that has lost the key from one that fails.
    async fn open_with(
        &self,
        token: &Token,
        copy: &Pkcs11Copy,
        key_label: &str,
    ) -> Result<Zeroizing<Vec<u8>>> {
        // This comes first, because tpm2-pkcs11 leaves a session unusable after decrypting with a wrong key.
        let keys = token.rsa_public_keys(key_label, false).await;
        let has_other_keys = keys.is_ok_and(|keys| {
            keys.iter()
                .all(|key| digest(&SHA256, key).as_ref() != copy.public_key_sha256)
        });

        let error = match token.rsa_decrypt(key_label, copy.hash, &copy.ciphertext).await {
            Ok(plaintext) => return Ok(plaintext),
            Err(error) => error,
        };
        let token_label = &self.settings.token_label;
        let problem = match error.cause {
            Cause::KeyNotFound => format!("token {token_label:?} has no key {key_label:?}"),
            Cause::Refused | Cause::Busy | Cause::SessionStuck if has_other_keys => {
                format!(
                    "the key {key_label:?} in token {token_label:?} is not the one that the seal was created with"
                )
            }
            _ => return Err(failed(error)),
        };
        Err(SealError::Provider(format!(
            "{problem}; the token may have been reset or replaced"
        )))
    }

    /// Logs in. This runs as a task, so that a rejection is recorded even if the caller stops waiting.
    async fn log_in(&self) -> Result<Token> {
        let hsm = self.clone();
        outcome_of(tokio::spawn(async move { hsm.log_in_unless_rejected().await })).await
    }

    async fn log_in_unless_rejected(&self) -> Result<Token> {
        let turn = tokio::time::timeout(TURN_TIMEOUT, self.logins.lock()).await;
        let mut unwritten =
            turn.map_err(|_| SealError::Busy("timed out behind an earlier login".to_owned()))?;

        let pin = read_pin(&self.settings.pin_file)?;
        let rejection = || SealError::PinRejected {
            pin_file: self.settings.pin_file.clone(),
            record: self.record.clone(),
        };
        let rejected = match std::fs::read_to_string(&self.record) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => unwritten.clone(),
            read => unwritten
                .clone()
                .or(Some(read.map_err(SealError::io("file", &self.record))?)),
        };
        if let Some(rejected) = &rejected
            && *rejected == self.digest_of(&pin).await?
        {
            return Err(rejection());
        }

        let member = MemberConfig {
            name: self.name.to_string(),
            module: self.settings.module.clone(),
            token_label: self.settings.token_label.clone(),
            environment: self.settings.environment.clone(),
        };
        match Token::open(&member, &self.worker, &pin).await {
            Ok(token) => {
                *unwritten = None;
                // The record is usually absent.
                drop(std::fs::remove_file(&self.record));
                Ok(token)
            }
            Err(error) if error.cause == Cause::PinRejected => {
                let digest = self.digest_of(&pin).await?;
                let written = files::create_folder(folder_of(&self.record))
                    .and_then(|()| files::replace(&self.record, digest.as_bytes()));
                *unwritten = match written {
                    Ok(()) => None,
                    Err(error) => {
                        tracing::warn!(file = %self.record.display(), %error, "cannot record the rejected PIN");
                        Some(digest)
                    }
                };
                Err(rejection())
            }
            Err(error) => Err(failed(error)),
        }
    }

    /// Identifies a PIN for this token. The times of the PIN file would not do, because systemd and
    /// Kubernetes write it again at every start.
    async fn digest_of(&self, pin: &Zeroizing<String>) -> Result<String> {
        let pin = pin.clone();
        let salt = format!("concord.kms/rejected-pin/v1/{}", self.settings.token_label);
        let derive = move || argon2id(pin.as_bytes(), salt.as_bytes(), DIGEST_MEMORY_KIB, DIGEST_PASSES);
        let derived = outcome_of(tokio::task::spawn_blocking(derive)).await?;
        Ok(base16ct::lower::encode_string(&derived.expose()[..4]))
    }
}

fn read_pin(path: &Path) -> Result<Zeroizing<String>> {
    let text = secret_file::read_private_text("PIN file", path)?;
    match text.trim() {
        pin if pin.is_empty() || pin.contains(['\r', '\n']) => Err(SealError::Provider(format!(
            "PIN file {} must contain the PIN and nothing else",
            path.display()
        ))),
        pin => Ok(Zeroizing::new(pin.to_owned())),
    }
}

fn encrypt(public_key: &[u8], hash: OaepHash, plaintext: &[u8]) -> Option<Vec<u8>> {
    let key = OaepPublicEncryptingKey::new(PublicEncryptingKey::from_der(public_key).ok()?).ok()?;
    let algorithm = match hash {
        OaepHash::Sha1 => &OAEP_SHA1_MGF1SHA1,
        OaepHash::Sha256 => &OAEP_SHA256_MGF1SHA256,
    };
    let mut buffer = vec![0; key.ciphertext_size()];
    Some(
        key.encrypt(algorithm, plaintext, &mut buffer, None)
            .ok()?
            .to_vec(),
    )
}

fn failed(error: MemberError) -> SealError {
    if error.cause.is_temporary() {
        SealError::Busy(error.detail)
    } else {
        SealError::Provider(error.detail)
    }
}
