//! Containers for secrets. They are zeroized on drop, cannot grow or be printed, and are copied only
//! explicitly.
//!
//! Both types keep their bytes in a single heap allocation, so moving a value leaves no copy of the secret on
//! the stack.

use crate::CryptoRng;
use subtle::ConstantTimeEq;
use zeroize::{Zeroize, Zeroizing};

/// Secret bytes of any length. Compare them with [`SecretBytes::ct_eq`], as there is no `==`.
pub struct SecretBytes(Vec<u8>);

impl Drop for SecretBytes {
    fn drop(&mut self) {
        // Slices are zeroized in bulk, whereas `Zeroizing` would write one byte at a time.
        self.0.as_mut_slice().zeroize();
        self.0.spare_capacity_mut().zeroize();
    }
}

impl SecretBytes {
    /// Takes ownership of boxed bytes without copying them.
    pub fn new(bytes: Box<[u8]>) -> Self {
        Self(bytes.into_vec())
    }

    /// Takes ownership of a vector without copying it.
    pub const fn from_vec(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }

    /// Copies `bytes`. The caller must zeroize the original.
    pub fn copy_of(bytes: &[u8]) -> Self {
        Self::new(bytes.into())
    }

    /// Generates `length_bytes` random bytes.
    pub fn random(length_bytes: usize, rng: &mut dyn CryptoRng) -> Self {
        let mut secret = Self::new(vec![0; length_bytes].into_boxed_slice());
        rng.fill_bytes(secret.expose_mut());
        secret
    }

    /// The bytes. Do not copy them into anything that is not zeroized.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }

    pub(crate) fn expose_mut(&mut self) -> &mut [u8] {
        &mut self.0
    }

    /// Length in bytes.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are no bytes.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Compares two secrets in time that depends only on their lengths.
    pub fn ct_eq(&self, other: &Self) -> bool {
        self.expose().ct_eq(other.expose()).into()
    }

    /// Converts the secret to a zeroizing box, for crates that do not depend on this one.
    pub fn into_zeroizing(self) -> Zeroizing<Box<[u8]>> {
        Zeroizing::new(self.expose().into())
    }

    /// Moves the bytes into a response without copying them. They are then no longer zeroized on drop.
    pub fn into_vec(mut self) -> Vec<u8> {
        std::mem::take(&mut self.0)
    }
}

/// A 256-bit secret key.
pub struct SecretKey256(Box<Zeroizing<[u8; 32]>>);

impl SecretKey256 {
    /// A random key.
    pub fn random(rng: &mut dyn CryptoRng) -> Self {
        let mut key = Self::zeros();
        rng.fill_bytes(key.0.as_mut_slice());
        key
    }

    /// Copies 32 bytes, or returns `None` for any other length. The caller must zeroize the original.
    pub fn copy_of(bytes: &[u8]) -> Option<Self> {
        if bytes.len() != 32 {
            return None;
        }
        let mut key = Self::zeros();
        key.0.copy_from_slice(bytes);
        Some(key)
    }

    pub(crate) fn zeros() -> Self {
        Self(Box::new(Zeroizing::new([0; 32])))
    }

    /// The bytes. Do not copy them into anything that is not zeroized.
    pub fn expose(&self) -> &[u8; 32] {
        &self.0
    }

    pub(crate) fn expose_mut(&mut self) -> &mut [u8; 32] {
        &mut self.0
    }

    /// Compares two keys in constant time.
    pub fn ct_eq(&self, other: &Self) -> bool {
        self.expose().ct_eq(other.expose()).into()
    }
}

/// Fails to compile if a type implements any of the given traits. Two implementations of the helper trait
/// would then apply, which makes the call ambiguous.
#[cfg(test)]
macro_rules! assert_implements_none {
    ($type:ty: $($trait:path),+ $(,)?) => {
        const _: fn() = || {
            trait AmbiguousIfImplemented<A> {
                fn probe() {}
            }
            impl<T: ?Sized> AmbiguousIfImplemented<()> for T {}
            $({
                struct Implemented;
                impl<T: ?Sized + $trait> AmbiguousIfImplemented<Implemented> for T {}
            })+
            let _ = <$type as AmbiguousIfImplemented<_>>::probe;
        };
    };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_key_pair::DataKeyPair;
    use crate::ecc::EccMaterial;
    use crate::encapsulation::Encapsulated;
    use crate::hmac::HmacMaterial;
    use crate::import::ImportKeyPair;
    use crate::ml_dsa::MlDsaMaterial;
    use crate::ml_kem::MlKemMaterial;
    use crate::region::{HpkeKeyPair, RegionSigningKey};
    use crate::rsa::RsaMaterial;
    use crate::symmetric::Cipher;
    use crate::wrap::{BackupKey, RootKey, WrappingKey};
    use crate::{KeyMaterial, SymmetricMaterial};
    use std::fmt::{Debug, Display, LowerHex};

    // Serialization needs no assertion: this crate does not depend on serde, and the orphan rule stops other
    // crates from implementing it for these types.
    assert_implements_none!(SecretBytes: Debug, Display, LowerHex, Clone, PartialEq, AsRef<[u8]>);
    assert_implements_none!(SecretKey256: Debug, Display, LowerHex, Clone, PartialEq, AsRef<[u8]>);
    assert_implements_none!(SymmetricMaterial: Debug, Display, Clone, PartialEq);
    assert_implements_none!(Cipher: Debug, Display, Clone, PartialEq);
    assert_implements_none!(KeyMaterial: Debug, Display, Clone, PartialEq);
    assert_implements_none!(RsaMaterial: Debug, Display, Clone, PartialEq);
    assert_implements_none!(ImportKeyPair: Debug, Display, Clone, PartialEq);
    assert_implements_none!(EccMaterial: Debug, Display, Clone, PartialEq);
    assert_implements_none!(HmacMaterial: Debug, Display, Clone, PartialEq);
    assert_implements_none!(MlDsaMaterial: Debug, Display, Clone, PartialEq);
    assert_implements_none!(MlKemMaterial: Debug, Display, Clone, PartialEq);
    assert_implements_none!(crate::kmip::KmipMaterial: Debug, Display, Clone, PartialEq);
    assert_implements_none!(DataKeyPair: Debug, Display, Clone, PartialEq);
    assert_implements_none!(Encapsulated: Debug, Display, Clone, PartialEq);
    assert_implements_none!(RootKey: Debug, Display, Clone, PartialEq);
    assert_implements_none!(BackupKey: Debug, Display, Clone, PartialEq);
    assert_implements_none!(WrappingKey: Debug, Display, Clone, PartialEq);
    assert_implements_none!(HpkeKeyPair: Debug, Display, Clone, PartialEq);
    assert_implements_none!(RegionSigningKey: Debug, Display, Clone, PartialEq);

    #[test]
    fn equality_compares_the_bytes_and_the_lengths() {
        let secret = SecretBytes::copy_of(b"abc");
        assert!(secret.ct_eq(&SecretBytes::copy_of(b"abc")));
        assert!(!secret.ct_eq(&SecretBytes::copy_of(b"abd")));
        assert!(!secret.ct_eq(&SecretBytes::copy_of(b"ab")));
    }

    #[test]
    fn secret_key_requires_exactly_32_bytes() {
        assert!(SecretKey256::copy_of(&[7; 31]).is_none());
        assert!(SecretKey256::copy_of(&[7; 33]).is_none());
        let key = SecretKey256::copy_of(&[7; 32]).expect("32 bytes");
        assert_eq!(key.expose(), &[7; 32]);
        assert!(key.ct_eq(&SecretKey256::copy_of(&[7; 32]).expect("32 bytes")));
        assert!(!key.ct_eq(&SecretKey256::copy_of(&[8; 32]).expect("32 bytes")));
    }
}
