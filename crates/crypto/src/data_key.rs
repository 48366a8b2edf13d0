//! Generates data keys and random bytes for callers. They are never stored.

use crate::error::CryptoError;
use crate::{CryptoRng, SecretBytes};

/// The maximum `NumberOfBytes` for a data key or for GenerateRandom, as in AWS KMS.
pub const NUMBER_OF_BYTES_MAX: u32 = 1_024;

/// A requested length, from 1 to [`NUMBER_OF_BYTES_MAX`] bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NumberOfBytes(u16);

impl NumberOfBytes {
    /// `KeySpec` AES_128: 16 bytes.
    pub const AES_128: Self = Self(16);
    /// `KeySpec` AES_256: 32 bytes.
    pub const AES_256: Self = Self(32);

    /// Validates a requested length.
    ///
    /// # Errors
    /// [`CryptoError::NumberOfBytes`] unless it is 1 to [`NUMBER_OF_BYTES_MAX`].
    pub fn new(number: u32) -> Result<Self, CryptoError> {
        match u16::try_from(number) {
            Ok(small) if (1..=NUMBER_OF_BYTES_MAX).contains(&number) => Ok(Self(small)),
            _ => Err(CryptoError::NumberOfBytes),
        }
    }

    /// Returns the length in bytes.
    pub const fn get(self) -> usize {
        self.0 as usize
    }
}

/// Generates a data key. The service returns it as plaintext, encrypted with
/// [`symmetric::encrypt`](crate::symmetric::encrypt), or both.
pub fn generate_data_key(length: NumberOfBytes, rng: &mut dyn CryptoRng) -> SecretBytes {
    SecretBytes::random(length.get(), rng)
}

/// Generates the bytes for GenerateRandom. They are treated as secret, because callers use them as keys.
pub fn generate_random(length: NumberOfBytes, rng: &mut dyn CryptoRng) -> SecretBytes {
    SecretBytes::random(length.get(), rng)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::test_rng;

    #[test]
    fn number_of_bytes_must_be_1_to_1024() {
        for refused in [0, 1_025, 65_536 + 16, u32::MAX] {
            assert_eq!(
                NumberOfBytes::new(refused),
                Err(CryptoError::NumberOfBytes),
                "{refused}"
            );
        }
        for accepted in [1, 16, 32, 1_024] {
            let number = NumberOfBytes::new(accepted).expect("within bounds");
            assert_eq!(number.get(), accepted as usize);
        }
    }

    #[test]
    fn data_keys_are_unique_and_have_the_requested_length() {
        let rng = &mut test_rng();
        for length in [
            NumberOfBytes::AES_128,
            NumberOfBytes::AES_256,
            NumberOfBytes(1_024),
        ] {
            let first = generate_data_key(length, rng);
            assert_eq!(first.len(), length.get());
            assert!(!first.ct_eq(&generate_data_key(length, rng)));
            assert!(!first.ct_eq(&generate_random(length, rng)));
        }
    }
}
