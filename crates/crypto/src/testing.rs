//! Deterministic randomness and other test helpers.

use kms_domain::vocabulary::KeySpec;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand_core::{TryCryptoRng, TryRng};
use std::convert::Infallible;

/// Returns a generator with a fixed seed, so that failures are reproducible.
pub(crate) fn test_rng() -> StdRng {
    StdRng::seed_from_u64(0x6b6d_7321)
}

/// A generator that returns preset bytes, for reproducing test vectors. Panics when they run out.
pub(crate) struct PreparedBytes(Vec<u8>);

impl PreparedBytes {
    pub(crate) fn new(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }

    /// Returns whether all bytes were consumed. A vector with unused randomness is wrong.
    pub(crate) fn is_used_up(&self) -> bool {
        self.0.is_empty()
    }
}

impl TryRng for PreparedBytes {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        let mut bytes = [0; 4];
        self.try_fill_bytes(&mut bytes)?;
        Ok(u32::from_le_bytes(bytes))
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        let mut bytes = [0; 8];
        self.try_fill_bytes(&mut bytes)?;
        Ok(u64::from_le_bytes(bytes))
    }

    fn try_fill_bytes(&mut self, destination: &mut [u8]) -> Result<(), Infallible> {
        let rest = self.0.split_off(destination.len());
        destination.copy_from_slice(&self.0);
        self.0 = rest;
        Ok(())
    }
}

impl TryCryptoRng for PreparedBytes {}

/// Lower-case hexadecimal digits of `bytes`.
pub(crate) fn to_hex(bytes: &[u8]) -> String {
    base16ct::lower::encode_string(bytes)
}

/// Decodes a hexadecimal string.
pub(crate) fn from_hex(digits: &str) -> Vec<u8> {
    base16ct::mixed::decode_vec(digits).expect("pairs of hexadecimal digits")
}

/// Computes the ML-DSA message representative mu for an empty context (FIPS 204, Algorithm 7, line 6).
pub(crate) fn mu_of(spec: KeySpec, public_key: &[u8], message: &[u8]) -> Vec<u8> {
    fn of<P: ml_dsa::MlDsaParams>(public_key: &[u8], message: &[u8]) -> Vec<u8> {
        let encoded = public_key.try_into().expect("a public key");
        let key = ml_dsa::VerifyingKey::<P>::decode(&encoded);
        let absorb = |hash: &mut _| {
            digest::Update::update(hash, message);
            Ok(())
        };
        key.compute_mu(absorb, b"").expect("an empty context").to_vec()
    }
    match spec {
        KeySpec::MlDsa44 => of::<ml_dsa::MlDsa44>(public_key, message),
        KeySpec::MlDsa65 => of::<ml_dsa::MlDsa65>(public_key, message),
        KeySpec::MlDsa87 => of::<ml_dsa::MlDsa87>(public_key, message),
        other => panic!("{other} is not of ML-DSA"),
    }
}

/// Expands a seed into the stored ML-KEM key pair with `ml-kem`. Returns `None` for a seed of the wrong
/// length.
pub(crate) fn expand_ml_kem_seed(spec: KeySpec, seed: &[u8]) -> Option<Vec<u8>> {
    let seed = ml_kem::Seed::try_from(seed).ok()?;
    match spec {
        KeySpec::MlKem512 => Some(expanded(&ml_kem::DecapsulationKey512::from_seed(seed))),
        KeySpec::MlKem768 => Some(expanded(&ml_kem::DecapsulationKey768::from_seed(seed))),
        KeySpec::MlKem1024 => Some(expanded(&ml_kem::DecapsulationKey1024::from_seed(seed))),
        other => panic!("{other} is not of ML-KEM"),
    }
}

#[expect(deprecated, reason = "the expanded key is what AWS-LC takes")]
fn expanded<K>(key: &K) -> Vec<u8>
where
    K: ml_kem::ExpandedKeyEncoding + ml_kem::kem::Decapsulator,
{
    let encapsulation_key = ml_kem::KeyExport::to_bytes(key.encapsulation_key());
    [key.to_expanded_bytes().as_slice(), encapsulation_key.as_slice()].concat()
}

/// The positions of the bits that a test flips in `bytes`: all of them with `CONCORD_LONG=yes`, and otherwise
/// every 13th. That step reaches each position within a byte.
pub(crate) fn bits_to_flip(bytes: &[u8]) -> impl Iterator<Item = usize> + use<> {
    #[expect(clippy::disallowed_methods, reason = "only tests read the variable")]
    let is_long = std::env::var("CONCORD_LONG").is_ok_and(|value| value == "yes");
    (0..bytes.len() * 8).step_by(if is_long { 1 } else { 13 })
}
