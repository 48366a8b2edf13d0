//! The key that encrypts one backup. The backup's header stores it wrapped by the root key, so the root key
//! is all that is needed to decrypt a backup.

use super::{KIND_BACKUP, RootKey, decrypt_bound, encrypt_bound, prefix};
use crate::error::CryptoError;
use crate::fields::Fields;
use crate::{CryptoRng, SecretBytes, SecretKey256};
use kms_domain::vocabulary::RegionName;

const PURPOSE: &str = "backup-key";
const CONTEXT_LABEL: &str = "concord.kms/backup-key/v1";
const FRAME_LABEL: &str = "concord.kms/backup-frame/v1";

/// The id of a backup: 128 random bits.
pub type BackupId = [u8; 16];

/// The key and id of one backup.
pub struct BackupKey {
    id: BackupId,
    key: SecretKey256,
}

impl BackupKey {
    /// Generates the key and id for a new backup.
    pub fn generate(rng: &mut dyn CryptoRng) -> Self {
        let mut id = [0; 16];
        rng.fill_bytes(&mut id);
        Self {
            id,
            key: SecretKey256::random(rng),
        }
    }

    /// The backup's id.
    pub const fn id(&self) -> &BackupId {
        &self.id
    }

    /// Wraps the key for storage in the backup's header.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn wrap(
        &self,
        root: &RootKey,
        cluster: &str,
        region: &RegionName,
        rng: &mut dyn CryptoRng,
    ) -> Result<Vec<u8>, CryptoError> {
        let context = context(cluster, region, &self.id);
        root.wrap(PURPOSE, context.as_bytes(), self.key.expose(), rng)
    }

    /// Unwraps the key from a backup's header.
    ///
    /// # Errors
    /// [`CryptoError::Unwrap`] if the root key is wrong or the header was modified.
    pub fn unwrap(
        root: &RootKey,
        cluster: &str,
        region: &RegionName,
        id: BackupId,
        wrapped: &[u8],
    ) -> Result<Self, CryptoError> {
        let bytes = root.unwrap(PURPOSE, context(cluster, region, &id).as_bytes(), wrapped)?;
        let key = SecretKey256::copy_of(bytes.expose())
            .ok_or(CryptoError::StoredFormat("a backup key must be 32 bytes"))?;
        Ok(Self { id, key })
    }

    /// Encrypts the contents of a frame, binding them to the backup id and the frame number.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn encrypt(
        &self,
        frame: u64,
        plaintext: &[u8],
        rng: &mut dyn CryptoRng,
    ) -> Result<Vec<u8>, CryptoError> {
        encrypt_bound(&self.key, &self.prefix(), &self.bound(frame), plaintext, rng)
    }

    /// Decrypts the contents of the frame with this number.
    ///
    /// # Errors
    /// [`CryptoError::Unwrap`] for every failure.
    pub fn decrypt(&self, frame: u64, encrypted: &[u8]) -> Result<SecretBytes, CryptoError> {
        decrypt_bound(&self.key, &self.prefix(), &self.bound(frame), encrypted)
    }

    fn prefix(&self) -> Vec<u8> {
        prefix(KIND_BACKUP, &self.id)
    }

    fn bound(&self, frame: u64) -> Fields {
        Fields::new(FRAME_LABEL).bytes(&self.id).number(frame)
    }
}

fn context(cluster: &str, region: &RegionName, id: &BackupId) -> Fields {
    Fields::new(CONTEXT_LABEL).text(cluster).region(region).bytes(id)
}
