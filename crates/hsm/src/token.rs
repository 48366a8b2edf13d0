//! One token with an RSA key, used for a few operations and then closed.

use crate::connection::{Connection, RSA_GENERATION_TIMEOUT};
use crate::protocol::{Operation, PublicKey, RsaCiphertext};
use crate::{Cause, MemberConfig, MemberError, WorkerCommand};
use aws_lc_rs::encoding::{AsDer, PublicKeyX509Der};
use aws_lc_rs::rsa::PublicKeyComponents;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

/// The hash of RSA-OAEP and of its MGF1. The OAEP label is always empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, prost::Enumeration)]
#[serde(rename_all = "snake_case")]
#[repr(i32)]
pub enum OaepHash {
    /// SHA-1, the only choice of some tokens. OAEP does not depend on collision resistance.
    Sha1 = 0,
    /// SHA-256.
    Sha256 = 1,
}

/// A token that is logged in through a worker of its own. Dropping it ends the worker.
pub struct Token {
    connection: Connection,
}

impl Token {
    /// Starts a worker and logs in exactly once.
    ///
    /// # Errors
    /// After [`Cause::PinRejected`], do not try the same PIN again: the token may lock it.
    pub async fn open(member: &MemberConfig, worker: &WorkerCommand, pin: &str) -> Result<Self, MemberError> {
        let connection = Connection::open(member, worker, 1).await?;
        connection.login(pin, false).await?;
        Ok(Self { connection })
    }

    /// Returns the DER SubjectPublicKeyInfo of each RSA key pair with this label, sorted. If there is none
    /// and `generate` is set, generates an RSA-3072 pair whose private key cannot leave the token.
    ///
    /// # Errors
    /// Returns [`Cause::KeyNotFound`] if there is no such pair and `generate` is not set.
    pub async fn rsa_public_keys(&self, label: &str, generate: bool) -> Result<Vec<Vec<u8>>, MemberError> {
        let response = match self
            .connection
            .call(Operation::FindRsaKeys(label.to_owned()))
            .await
        {
            Err(error) if error.cause == Cause::KeyNotFound && generate => {
                let operation = Operation::GenerateRsaKey(label.to_owned());
                self.connection
                    .call_within(operation, RSA_GENERATION_TIMEOUT, None)
                    .await?
            }
            found => found?,
        };
        let mut keys: Vec<_> = response
            .public_keys
            .iter()
            .filter_map(subject_public_key_info)
            .collect();
        if keys.is_empty() {
            let detail = format!("the token reveals no valid RSA public key for the label {label:?}");
            return Err(self.connection.error(Cause::Refused, detail));
        }
        keys.sort();
        Ok(keys)
    }

    /// Decrypts with RSA-OAEP under whichever private key with this label fits.
    ///
    /// # Errors
    /// Returns [`Cause::Refused`] for another key's ciphertext, a damaged one, or a hash that the token
    /// lacks.
    pub async fn rsa_decrypt(
        &self,
        label: &str,
        hash: OaepHash,
        ciphertext: &[u8],
    ) -> Result<Zeroizing<Vec<u8>>, MemberError> {
        let operation = Operation::RsaDecrypt(RsaCiphertext {
            label: label.to_owned(),
            hash: hash.into(),
            bytes: ciphertext.to_vec(),
        });
        Ok(Zeroizing::new(
            self.connection.call(operation).await?.data.to_vec(),
        ))
    }

    /// Ends the worker, and waits until it has exited.
    pub async fn close(self) {
        self.connection.end().await;
    }
}

fn subject_public_key_info(key: &PublicKey) -> Option<Vec<u8>> {
    // Tokens may pad a number with leading zeros.
    let unpadded = |number: &[u8]| {
        number
            .iter()
            .copied()
            .skip_while(|byte| *byte == 0)
            .collect::<Vec<u8>>()
    };
    let components = PublicKeyComponents {
        n: unpadded(&key.modulus),
        e: unpadded(&key.exponent),
    };
    let der: PublicKeyX509Der<'_> = components.as_der().ok()?;
    Some(der.as_ref().to_vec())
}
