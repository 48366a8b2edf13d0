//! ML-DSA key material (FIPS 204), stored as the 32-byte seed.
//!
//! AWS-LC signs whole messages. Its Rust API cannot sign a message representative (mu), so the `ml-dsa` crate
//! does that, from the same seed. Both use hedged signing and an empty context, so their signatures are
//! interchangeable.

use crate::error::CryptoError;
use crate::secret::SecretKey256;
use crate::{CryptoRng, SecretBytes};
use aws_lc_rs::encoding::{AsDer, PublicKeyX509Der};
use aws_lc_rs::signature::{
    KeyPair, ML_DSA_44, ML_DSA_44_SIGNING, ML_DSA_65, ML_DSA_65_SIGNING, ML_DSA_87, ML_DSA_87_SIGNING,
    ParsedPublicKey, PqdsaKeyPair, PqdsaSigningAlgorithm, PqdsaVerificationAlgorithm,
};
use kms_domain::vocabulary::{KeySpec, MessageType};
use ml_dsa::{
    EncodedVerifyingKey, ExpandedSigningKey, MlDsa44, MlDsa65, MlDsa87, MlDsaParams, Signature, VerifyingKey,
};

/// Length of a message representative mu (FIPS 204, Algorithm 7, line 6), in bytes.
pub const MU_BYTES: usize = 64;

/// Material of an ML-DSA key.
pub struct MlDsaMaterial {
    spec: KeySpec,
    seed: SecretKey256,
    signing: PqdsaKeyPair,
    verifying: MlDsaVerifyingKey,
    public_key_der: Vec<u8>,
}

impl MlDsaMaterial {
    pub(crate) fn generate(spec: KeySpec, rng: &mut dyn CryptoRng) -> Result<Self, CryptoError> {
        Self::from_seed(spec, SecretKey256::random(rng))
    }

    pub(crate) fn from_stored(spec: KeySpec, bytes: &[u8]) -> Result<Self, CryptoError> {
        let seed = SecretKey256::copy_of(bytes)
            .ok_or(CryptoError::StoredFormat("an ML-DSA seed must be 32 bytes"))?;
        Self::from_seed(spec, seed)
    }

    fn from_seed(spec: KeySpec, seed: SecretKey256) -> Result<Self, CryptoError> {
        let (signing, _) = algorithms(spec)?;
        let signing = PqdsaKeyPair::from_seed(signing, seed.expose())
            .map_err(|_| CryptoError::Library("ML-DSA refused a seed"))?;
        let verifying = MlDsaVerifyingKey::from_bytes(spec, signing.public_key().as_ref())
            .map_err(CryptoError::Library)?;
        let der: PublicKeyX509Der<'_> = signing
            .public_key()
            .as_der()
            .map_err(|_| CryptoError::Library("cannot encode a public key"))?;
        Ok(Self {
            spec,
            seed,
            public_key_der: der.as_ref().to_vec(),
            signing,
            verifying,
        })
    }

    pub(crate) const fn spec(&self) -> KeySpec {
        self.spec
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        self.seed.expose()
    }

    pub(crate) fn public_key_der(&self) -> &[u8] {
        &self.public_key_der
    }

    /// Encodes the seed as PKCS#8 (RFC 9881).
    pub(crate) fn to_pkcs8(&self) -> Result<SecretBytes, CryptoError> {
        let der = self
            .signing
            .to_pkcs8v1()
            .map_err(|_| CryptoError::Library("cannot encode a private key"))?;
        Ok(SecretBytes::copy_of(der.as_ref()))
    }

    /// Signs a message or its representative mu. The `signing` module has already validated the length.
    pub(crate) fn sign(
        &self,
        message_type: MessageType,
        message: &[u8],
        rng: &mut dyn CryptoRng,
    ) -> Result<Vec<u8>, CryptoError> {
        let failed = CryptoError::Library("ML-DSA signing failed");
        match (message_type, message.try_into()) {
            (MessageType::Raw, _) => {
                let mut signature = vec![0; self.signing.algorithm().signature_len()];
                let length = self.signing.sign(message, &mut signature).map_err(|_| failed)?;
                signature.truncate(length);
                Ok(signature)
            }
            (MessageType::ExternalMu, Ok(mu)) => self.signing_mu()?.sign_mu(mu, rng).ok_or(failed),
            (MessageType::ExternalMu, Err(_)) | (MessageType::Digest | MessageType::PreHash, _) => {
                Err(CryptoError::WrongSpec(self.spec))
            }
        }
    }

    pub(crate) fn verify(
        &self,
        message_type: MessageType,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), CryptoError> {
        self.verifying.verify(message_type, message, signature)
    }

    /// Expands the key with `ml-dsa`. The result is not cached, because it takes up to 100 KiB and a node may
    /// hold many keys.
    fn signing_mu(&self) -> Result<Box<dyn SignMu>, CryptoError> {
        let seed = self.seed.expose();
        Ok(match self.spec {
            KeySpec::MlDsa44 => Box::new(ExpandedSigningKey::<MlDsa44>::from_seed(seed.into())),
            KeySpec::MlDsa65 => Box::new(ExpandedSigningKey::<MlDsa65>::from_seed(seed.into())),
            KeySpec::MlDsa87 => Box::new(ExpandedSigningKey::<MlDsa87>::from_seed(seed.into())),
            other => return Err(CryptoError::SpecNotSupported(other)),
        })
    }
}

/// A parsed ML-DSA public key.
pub(crate) struct MlDsaVerifyingKey {
    spec: KeySpec,
    whole: ParsedPublicKey,
    bytes: Vec<u8>,
}

impl MlDsaVerifyingKey {
    /// Parses a public key in the raw encoding of FIPS 204.
    pub(crate) fn from_bytes(spec: KeySpec, bytes: &[u8]) -> Result<Self, &'static str> {
        let (signing, verification) = algorithms(spec).map_err(|_| "not an ML-DSA key spec")?;
        // AWS-LC would also accept DER, so check the length first.
        if bytes.len() != signing.public_key_len() {
            return Err("an ML-DSA public key has the wrong length");
        }
        let whole = ParsedPublicKey::new(verification, bytes).map_err(|_| "ML-DSA refused a public key")?;
        Ok(Self {
            spec,
            whole,
            bytes: bytes.to_vec(),
        })
    }

    /// Verifies a signature over a message or its representative mu.
    pub(crate) fn verify(
        &self,
        message_type: MessageType,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), CryptoError> {
        let verified = match (message_type, message.try_into()) {
            (MessageType::Raw, _) => self.whole.verify_sig(message, signature).is_ok(),
            (MessageType::ExternalMu, Ok(mu)) => self.verifying_mu()?.verify_mu(mu, signature),
            (MessageType::ExternalMu, Err(_)) | (MessageType::Digest | MessageType::PreHash, _) => {
                return Err(CryptoError::WrongSpec(self.spec));
            }
        };
        if verified {
            Ok(())
        } else {
            Err(CryptoError::InvalidSignature)
        }
    }

    /// Expands the key with `ml-dsa` for one verification.
    fn verifying_mu(&self) -> Result<Box<dyn VerifyMu>, CryptoError> {
        match self.spec {
            KeySpec::MlDsa44 => expand::<MlDsa44>(&self.bytes),
            KeySpec::MlDsa65 => expand::<MlDsa65>(&self.bytes),
            KeySpec::MlDsa87 => expand::<MlDsa87>(&self.bytes),
            other => Err(CryptoError::SpecNotSupported(other)),
        }
    }
}

fn expand<P: MlDsaParams + Send + Sync + 'static>(
    public_key: &[u8],
) -> Result<Box<dyn VerifyMu>, CryptoError> {
    let encoded = <&EncodedVerifyingKey<P>>::try_from(public_key)
        .map_err(|_| CryptoError::Library("an ML-DSA public key has the wrong length"))?;
    Ok(Box::new(VerifyingKey::<P>::decode(encoded)))
}

/// Signs a message representative with an expanded key of any parameter set.
trait SignMu: Send + Sync {
    fn sign_mu(&self, mu: &[u8; MU_BYTES], rng: &mut dyn CryptoRng) -> Option<Vec<u8>>;
}

impl<P: MlDsaParams + Send + Sync> SignMu for ExpandedSigningKey<P> {
    fn sign_mu(&self, mu: &[u8; MU_BYTES], rng: &mut dyn CryptoRng) -> Option<Vec<u8>> {
        let signature = self.sign_mu_randomized(mu.into(), rng).ok()?;
        Some(signature.encode().to_vec())
    }
}

/// Verifies the signature of a message representative with a public key of any parameter set.
trait VerifyMu: Send + Sync {
    fn verify_mu(&self, mu: &[u8; MU_BYTES], signature: &[u8]) -> bool;
}

impl<P: MlDsaParams + Send + Sync> VerifyMu for VerifyingKey<P> {
    fn verify_mu(&self, mu: &[u8; MU_BYTES], signature: &[u8]) -> bool {
        Signature::<P>::try_from(signature)
            .is_ok_and(|signature| Self::verify_mu(self, mu.into(), &signature))
    }
}

fn algorithms(
    spec: KeySpec,
) -> Result<
    (
        &'static PqdsaSigningAlgorithm,
        &'static PqdsaVerificationAlgorithm,
    ),
    CryptoError,
> {
    match spec {
        KeySpec::MlDsa44 => Ok((&ML_DSA_44_SIGNING, &ML_DSA_44)),
        KeySpec::MlDsa65 => Ok((&ML_DSA_65_SIGNING, &ML_DSA_65)),
        KeySpec::MlDsa87 => Ok((&ML_DSA_87_SIGNING, &ML_DSA_87)),
        _ => Err(CryptoError::SpecNotSupported(spec)),
    }
}

#[cfg(test)]
mod tests;
