//! Shares of a root key (Shamir's secret sharing).
//!
//! The shares split the root key itself and describe their own set, so enough of them recover the key without
//! any file. The scheme cannot detect an altered share, so each share has a checksum, and a check value of
//! the key.

mod text;

#[cfg(test)]
mod tests;

use crate::seal::check_value;
use crate::{Quorum, Result, system_rng};
use base16ct::HexDisplay;
use blahaj::Sharks;
use kms_crypto::SecretKey256;
use kms_crypto::seal::key_of;
use kms_crypto::wrap::{RootKey, RootKeyId};
use kms_text::count;
use rand::Rng;
use zeroize::Zeroizing;

/// The random id that the shares of one split have in common.
pub(crate) type SetId = [u8; 4];

/// One share of a root key.
pub struct Share {
    number: u8,
    set: ShareSet,
    value: SecretKey256,
}

/// The properties that all shares of a set have in common. None is secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ShareSet {
    pub(crate) id: SetId,
    pub(crate) quorum: Quorum,
    pub(crate) root_key: RootKeyId,
    key_check: [u8; 4],
}

/// The reason why shares cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ShareError {
    /// The text contains no share.
    #[error("found no share: a share begins with CKMS-SHARE and its number")]
    NotAShare,
    /// The text of a share ends too early.
    #[error("share {number} is incomplete: it lacks {}", count(.missing, "character"))]
    Incomplete {
        /// The share's number.
        number: u8,
        /// How many characters are missing.
        missing: usize,
    },
    /// The share with this number was mistyped or damaged.
    #[error("share {0} has an invalid checksum: it was altered or mistyped")]
    Checksum(u8),
    /// The share with this number has a format that this version does not know.
    #[error("share {0} has an unknown format; it may need a newer version")]
    Format(u8),
    /// The share with this number was given twice.
    #[error("share {0} was given more than once; each share counts only once")]
    Repeated(u8),
    /// A share belongs to another root key.
    #[error(
        "share {number} belongs to a different root key ({found}); the shares of root key {wanted} are needed"
    )]
    OtherRootKey {
        /// The share's number.
        number: u8,
        /// The share's root key.
        found: RootKeyId,
        /// The root key of the seal, or of the other shares.
        wanted: RootKeyId,
    },
    /// A share belongs to the right root key, but to another split of it.
    #[error(
        "share {number} belongs to a different set ({:x}); the shares of set {:x} are needed",
        HexDisplay(.found),
        HexDisplay(.wanted)
    )]
    OtherSet {
        /// The share's number.
        number: u8,
        /// The share's set.
        found: SetId,
        /// The set of the seal, or of the other shares.
        wanted: SetId,
    },
    /// There are fewer shares than the threshold.
    #[error("too few shares: got {}, but {needed} are needed", count(.given, "share"))]
    TooFew {
        /// The number of shares given.
        given: usize,
        /// The threshold.
        needed: u8,
    },
    /// The checksums are valid, but the shares do not yield their root key.
    #[error(
        "the shares do not yield their root key: one of them was altered along with its checksum. Try another \
         combination of shares"
    )]
    Altered,
}

impl Share {
    /// Returns the share's number within its set, starting at 1.
    pub const fn number(&self) -> u8 {
        self.number
    }

    /// Returns how many shares of the set open the seal.
    pub const fn threshold(&self) -> u8 {
        self.set.quorum.threshold()
    }

    /// Returns the id of the root key.
    pub const fn root_key(&self) -> RootKeyId {
        self.set.root_key
    }

    pub(crate) const fn set(&self) -> ShareSet {
        self.set
    }

    /// Fails unless the share belongs to this set of this root key.
    pub(crate) fn expect_set(&self, root_key: RootKeyId, set: SetId) -> Result<(), ShareError> {
        let Self { number, set: own, .. } = *self;
        if own.root_key != root_key {
            return Err(ShareError::OtherRootKey {
                number,
                found: own.root_key,
                wanted: root_key,
            });
        }
        if own.id != set {
            return Err(ShareError::OtherSet {
                number,
                found: own.id,
                wanted: set,
            });
        }
        Ok(())
    }
}

fn key_check(root: &RootKey, set: SetId) -> Result<[u8; 4]> {
    check_value(root, &format!("share-check-{:x}", HexDisplay(&set)))
}

/// Splits a root key into a new set of shares.
pub(crate) fn split(root: &RootKey, quorum: Quorum) -> Result<(ShareSet, Vec<Share>)> {
    let rng = &mut system_rng();
    let id = rng.next_u32().to_be_bytes();
    let set = ShareSet {
        id,
        quorum,
        root_key: root.id(),
        key_check: key_check(root, id)?,
    };
    let points = Sharks(quorum.threshold()).dealer_rng(key_of(root).expose(), rng);
    let shares = points.take(quorum.shares().into()).map(|point| {
        let bytes = Zeroizing::new(Vec::from(&point));
        let (&number, value) = bytes.split_first()?;
        let value = SecretKey256::copy_of(value)?;
        Some(Share { number, set, value })
    });
    let shares = shares.collect::<Option<_>>();
    Ok((
        set,
        shares.ok_or(kms_crypto::CryptoError::Library("splitting the root key"))?,
    ))
}

/// Checks that the shares are distinct, belong to one set and are enough, without recovering the key.
///
/// # Errors
/// [`crate::SealError::Share`] with the first fault.
pub fn check_shares(shares: &[Share]) -> Result<()> {
    Ok(complete_set(shares).map(drop)?)
}

pub(crate) fn complete_set(shares: &[Share]) -> Result<ShareSet, ShareError> {
    // The set that most shares belong to is the intended one. Among equals it is the first.
    let size_of = |set: &ShareSet| shares.iter().filter(|share| share.set == *set).count();
    let set = shares.iter().rev().map(Share::set).max_by_key(size_of);
    let set = set.ok_or(ShareError::NotAShare)?;
    for (index, share) in shares.iter().enumerate() {
        share.expect_set(set.root_key, set.id)?;
        if share.set != set {
            return Err(ShareError::Altered);
        }
        if shares[..index]
            .iter()
            .any(|earlier| earlier.number == share.number)
        {
            return Err(ShareError::Repeated(share.number));
        }
    }
    match set.quorum.threshold() {
        needed if shares.len() < needed.into() => Err(ShareError::TooFew {
            given: shares.len(),
            needed,
        }),
        _ => Ok(set),
    }
}

/// Recovers the root key. Every share takes part, so success shows that all of them are intact.
///
/// # Errors
/// [`crate::SealError::Share`] with the first fault.
pub fn combine(shares: &[Share]) -> Result<RootKey> {
    let set = complete_set(shares)?;

    let to_point = |share: &Share| {
        let bytes = Zeroizing::new([&[share.number][..], share.value.expose()].concat());
        blahaj::Share::try_from(bytes.as_slice()).ok()
    };
    let points: Vec<_> = shares.iter().filter_map(to_point).collect();
    let key = Sharks(set.quorum.threshold())
        .recover(&points)
        .ok()
        .map(Zeroizing::new);
    let key = key.and_then(|key| SecretKey256::copy_of(&key));
    let root = RootKey::from_parts(set.root_key, key.ok_or(ShareError::Altered)?);

    if key_check(&root, set.id)? != set.key_check {
        return Err(ShareError::Altered.into());
    }
    Ok(root)
}
