//! The key of one backup of a region. It seals all that the backup holds, and lies in it wrapped by the root key: what opens the
//! region opens its backup.

use super::{KIND_BACKUP, RootKey, open, prefix, seal};
use crate::error::CryptoError;
use crate::fields::Fields;
use crate::{CryptoRng, SecretBytes, SecretKey256};
use kms_domain::vocabulary::RegionName;

const PURPOSE: &str = "backup-key";
const PLACE_LABEL: &str = "concord.kms/backup-key/v1";
const FRAME_LABEL: &str = "concord.kms/backup-frame/v1";

/// The id of a backup: 128 random bits.
pub type BackupId = [u8; 16];

/// What seals one backup.
pub struct BackupKey {
    id: BackupId,
    key: SecretKey256,
}

impl BackupKey {
    /// Makes the key of a new backup, and its id.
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

    /// Wraps the key for the head of its backup.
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
        let place = place(cluster, region, &self.id);
        root.wrap(PURPOSE, place.as_bytes(), self.key.expose(), rng)
    }

    /// The key of a backup, from its head.
    ///
    /// # Errors
    /// [`CryptoError::Unwrap`] under another root key, or when any byte was changed.
    pub fn unwrap(
        root: &RootKey,
        cluster: &str,
        region: &RegionName,
        id: BackupId,
        wrapped: &[u8],
    ) -> Result<Self, CryptoError> {
        let bytes = root.unwrap(PURPOSE, place(cluster, region, &id).as_bytes(), wrapped)?;
        let key = SecretKey256::copy_of(bytes.expose())
            .ok_or(CryptoError::StoredFormat("a backup key must be 32 bytes"))?;
        Ok(Self { id, key })
    }

    /// Seals what a frame holds, for that place in the backup.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn seal(
        &self,
        frame: u64,
        plaintext: &[u8],
        rng: &mut dyn CryptoRng,
    ) -> Result<Vec<u8>, CryptoError> {
        seal(&self.key, &self.prefix(), &self.bound(frame), plaintext, rng)
    }

    /// Opens what [`BackupKey::seal`] made for the same place.
    ///
    /// # Errors
    /// [`CryptoError::Unwrap`], whatever is wrong.
    pub fn open(&self, frame: u64, sealed: &[u8]) -> Result<SecretBytes, CryptoError> {
        open(&self.key, &self.prefix(), &self.bound(frame), sealed)
    }

    fn prefix(&self) -> Vec<u8> {
        prefix(KIND_BACKUP, &self.id)
    }

    fn bound(&self, frame: u64) -> Fields {
        Fields::new(FRAME_LABEL).bytes(&self.id).number(frame)
    }
}

fn place(cluster: &str, region: &RegionName, id: &BackupId) -> Fields {
    Fields::new(PLACE_LABEL).text(cluster).region(region).bytes(id)
}
