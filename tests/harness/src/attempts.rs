//! Calls any cryptographic operation on any key, with suitable inputs.

use crate::calls::CALL;
use crate::client::Kms;
use crate::crypto_calls::{Presented, encapsulate, encrypt_with, mac, public_key, sign};
use crate::ledger::within;
use crate::service_model::{
    AGREE, ENCAPSULATE, ENCRYPT, ENCRYPTION, MAC, MACS, SIGN, SYMMETRIC, first_of, signing_algorithms,
};
use kms_proto::kms::v1::*;
use tonic::Status;

/// Key agreement and encapsulation have one algorithm each.
const ECDH: &str = "ECDH";
const ML_KEM_ALGORITHM: &str = "ML_KEM";
const DATA_KEY: &str = "AES_256";
/// A spec that is fast to generate.
const DATA_KEY_PAIR: &str = "ECC_NIST_P256";

/// One spec for each usage, chosen for fast key generation.
pub const REPRESENTATIVES: [(&str, &str); 5] = [
    (SYMMETRIC, ENCRYPT),
    ("ECC_NIST_P256", SIGN),
    ("HMAC_256", MAC),
    ("ECC_NIST_P256", AGREE),
    ("ML_KEM_512", ENCAPSULATE),
];

/// A way to use a key. ReEncrypt appears twice, because it has a source key and a destination key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Attempt {
    Encrypt,
    Decrypt,
    ReEncryptFrom,
    ReEncryptTo,
    GenerateDataKey,
    GenerateDataKeyWithoutPlaintext,
    GenerateDataKeyPair,
    GenerateDataKeyPairWithoutPlaintext,
    Sign,
    Verify,
    GenerateMac,
    VerifyMac,
    DeriveSharedSecret,
    Encapsulate,
    Decapsulate,
}

impl Attempt {
    pub const ALL: &[Self] = &[
        Self::Encrypt,
        Self::Decrypt,
        Self::ReEncryptFrom,
        Self::ReEncryptTo,
        Self::GenerateDataKey,
        Self::GenerateDataKeyWithoutPlaintext,
        Self::GenerateDataKeyPair,
        Self::GenerateDataKeyPairWithoutPlaintext,
        Self::Sign,
        Self::Verify,
        Self::GenerateMac,
        Self::VerifyMac,
        Self::DeriveSharedSecret,
        Self::Encapsulate,
        Self::Decapsulate,
    ];

    /// The operation's name in the service model.
    pub const fn operation(self) -> &'static str {
        match self {
            Self::Encrypt => "Encrypt",
            Self::Decrypt => "Decrypt",
            Self::ReEncryptFrom | Self::ReEncryptTo => "ReEncrypt",
            Self::GenerateDataKey => "GenerateDataKey",
            Self::GenerateDataKeyWithoutPlaintext => "GenerateDataKeyWithoutPlaintext",
            Self::GenerateDataKeyPair => "GenerateDataKeyPair",
            Self::GenerateDataKeyPairWithoutPlaintext => "GenerateDataKeyPairWithoutPlaintext",
            Self::Sign => "Sign",
            Self::Verify => "Verify",
            Self::GenerateMac => "GenerateMac",
            Self::VerifyMac => "VerifyMac",
            Self::DeriveSharedSecret => "DeriveSharedSecret",
            Self::Encapsulate => "Encapsulate",
            Self::Decapsulate => "Decapsulate",
        }
    }

    /// The key usage that the operation needs.
    pub const fn usage(self) -> &'static str {
        match self {
            Self::Sign | Self::Verify => SIGN,
            Self::GenerateMac | Self::VerifyMac => MAC,
            Self::DeriveSharedSecret => AGREE,
            Self::Encapsulate | Self::Decapsulate => ENCAPSULATE,
            _ => ENCRYPT,
        }
    }

    /// Whether the operation generates data keys, which requires a symmetric key.
    pub const fn makes_data_keys(self) -> bool {
        matches!(
            self,
            Self::GenerateDataKey
                | Self::GenerateDataKeyWithoutPlaintext
                | Self::GenerateDataKeyPair
                | Self::GenerateDataKeyPairWithoutPlaintext
        )
    }
}

/// A key with an input for each operation. An input comes from the key if the key supports the operation.
/// Otherwise it is arbitrary bytes of a plausible length.
pub struct Subject {
    pub key: KeyMetadata,
    pub ciphertext: Vec<u8>,
    pub signature: Vec<u8>,
    pub mac: Vec<u8>,
    /// The key's own public key, which ECDH accepts like that of any other party.
    pub public_key: Vec<u8>,
    pub encapsulated: Vec<u8>,
}

pub const MESSAGE: &[u8] = b"attack at dawn";

/// Returns a message that every signing algorithm accepts.
pub fn presented() -> Presented {
    Presented {
        message_type: "RAW",
        bytes: MESSAGE.to_vec(),
    }
}

impl Subject {
    /// Uses the key once to produce a valid input for the operations that it supports.
    pub async fn of(kms: &mut Kms, key: KeyMetadata) -> Result<Self, Status> {
        let mut subject = Self::unused(key);
        let id = subject.key.key_id.clone();
        match subject.key.key_usage.as_str() {
            ENCRYPT => {
                let algorithm = subject.encryption_algorithm();
                subject.ciphertext = encrypt_with(kms, &id, algorithm, MESSAGE).await?;
            }
            SIGN => {
                let algorithm = subject.signing_algorithm();
                subject.signature = sign(kms, &id, algorithm, &presented()).await?;
            }
            MAC => subject.mac = mac(kms, &id, subject.mac_algorithm(), MESSAGE).await?,
            AGREE => subject.public_key = public_key(kms, &id).await?,
            _ => {
                subject.encapsulated = encapsulate(kms, &id).await?.shared_secret_ciphertext_blob;
            }
        }
        Ok(subject)
    }

    /// Fills every input with arbitrary bytes, without using the key.
    pub fn unused(key: KeyMetadata) -> Self {
        let made_up = |bytes: usize| vec![7; bytes];
        Self {
            key,
            ciphertext: made_up(256),
            signature: made_up(64),
            mac: made_up(32),
            public_key: made_up(91),
            encapsulated: made_up(768),
        }
    }

    pub fn spec(&self) -> &str {
        &self.key.key_spec
    }

    pub fn id(&self) -> &str {
        &self.key.key_id
    }

    pub fn encryption_algorithm(&self) -> &'static str {
        first_of(ENCRYPTION, self.spec()).unwrap_or(SYMMETRIC)
    }

    pub fn signing_algorithm(&self) -> &'static str {
        let first = signing_algorithms(self.spec()).next();
        first.map_or("ECDSA_SHA_256", |algorithm| algorithm.name)
    }

    pub fn mac_algorithm(&self) -> &'static str {
        first_of(MACS, self.spec()).unwrap_or("HMAC_SHA_256")
    }
}

/// Calls the operation under the subject's key. ReEncrypt also uses `helper`, a symmetric key.
pub async fn attempt(
    kms: &mut Kms,
    attempt: Attempt,
    subject: &Subject,
    helper: &Subject,
    dry_run: Option<bool>,
) -> Result<(), Status> {
    match attempt {
        Attempt::Encrypt => encrypt(kms, subject, dry_run).await,
        Attempt::Decrypt => decrypt(kms, subject, dry_run).await,
        Attempt::ReEncryptFrom => re_encrypt(kms, subject, helper, dry_run).await,
        Attempt::ReEncryptTo => re_encrypt(kms, helper, subject, dry_run).await,
        Attempt::GenerateDataKey => data_key(kms, subject, dry_run).await,
        Attempt::GenerateDataKeyWithoutPlaintext => encrypted_data_key(kms, subject, dry_run).await,
        Attempt::GenerateDataKeyPair => data_key_pair(kms, subject, dry_run).await,
        Attempt::GenerateDataKeyPairWithoutPlaintext => encrypted_data_key_pair(kms, subject, dry_run).await,
        Attempt::Sign => sign_message(kms, subject, dry_run).await,
        Attempt::Verify => verify_message(kms, subject, dry_run).await,
        Attempt::GenerateMac => generate_mac_tag(kms, subject, dry_run).await,
        Attempt::VerifyMac => check_mac(kms, subject, dry_run).await,
        Attempt::DeriveSharedSecret => derive_secret(kms, subject, dry_run).await,
        Attempt::Encapsulate => encapsulate_secret(kms, subject, dry_run).await,
        Attempt::Decapsulate => decapsulate_secret(kms, subject, dry_run).await,
    }
}

async fn encrypt(kms: &mut Kms, subject: &Subject, dry_run: Option<bool>) -> Result<(), Status> {
    let request = EncryptRequest {
        key_id: subject.key.arn.clone(),
        plaintext: MESSAGE.to_vec(),
        encryption_algorithm: Some(subject.encryption_algorithm().to_owned()),
        dry_run,
        ..Default::default()
    };
    kms.encrypt(within(request, CALL)).await.map(drop)
}

async fn decrypt(kms: &mut Kms, subject: &Subject, dry_run: Option<bool>) -> Result<(), Status> {
    let request = DecryptRequest {
        key_id: Some(subject.key.arn.clone()),
        ciphertext_blob: Some(subject.ciphertext.clone()),
        encryption_algorithm: Some(subject.encryption_algorithm().to_owned()),
        dry_run,
        ..Default::default()
    };
    kms.decrypt(within(request, CALL)).await.map(drop)
}

async fn re_encrypt(
    kms: &mut Kms,
    from: &Subject,
    to: &Subject,
    dry_run: Option<bool>,
) -> Result<(), Status> {
    let request = ReEncryptRequest {
        ciphertext_blob: Some(from.ciphertext.clone()),
        source_key_id: Some(from.key.arn.clone()),
        source_encryption_algorithm: Some(from.encryption_algorithm().to_owned()),
        destination_key_id: to.key.arn.clone(),
        destination_encryption_algorithm: Some(to.encryption_algorithm().to_owned()),
        dry_run,
        ..Default::default()
    };
    kms.re_encrypt(within(request, CALL)).await.map(drop)
}

async fn data_key(kms: &mut Kms, subject: &Subject, dry_run: Option<bool>) -> Result<(), Status> {
    let request = GenerateDataKeyRequest {
        key_id: subject.key.arn.clone(),
        key_spec: Some(DATA_KEY.to_owned()),
        dry_run,
        ..Default::default()
    };
    kms.generate_data_key(within(request, CALL)).await.map(drop)
}

async fn encrypted_data_key(kms: &mut Kms, subject: &Subject, dry_run: Option<bool>) -> Result<(), Status> {
    let request = GenerateDataKeyWithoutPlaintextRequest {
        key_id: subject.key.arn.clone(),
        key_spec: Some(DATA_KEY.to_owned()),
        dry_run,
        ..Default::default()
    };
    kms.generate_data_key_without_plaintext(within(request, CALL))
        .await
        .map(drop)
}

async fn data_key_pair(kms: &mut Kms, subject: &Subject, dry_run: Option<bool>) -> Result<(), Status> {
    let request = GenerateDataKeyPairRequest {
        key_id: subject.key.arn.clone(),
        key_pair_spec: DATA_KEY_PAIR.to_owned(),
        dry_run,
        ..Default::default()
    };
    kms.generate_data_key_pair(within(request, CALL)).await.map(drop)
}

async fn encrypted_data_key_pair(
    kms: &mut Kms,
    subject: &Subject,
    dry_run: Option<bool>,
) -> Result<(), Status> {
    let request = GenerateDataKeyPairWithoutPlaintextRequest {
        key_id: subject.key.arn.clone(),
        key_pair_spec: DATA_KEY_PAIR.to_owned(),
        dry_run,
        ..Default::default()
    };
    kms.generate_data_key_pair_without_plaintext(within(request, CALL))
        .await
        .map(drop)
}

async fn sign_message(kms: &mut Kms, subject: &Subject, dry_run: Option<bool>) -> Result<(), Status> {
    let message = presented();
    let request = SignRequest {
        key_id: subject.key.arn.clone(),
        message: message.bytes,
        message_type: Some(message.message_type.to_owned()),
        signing_algorithm: subject.signing_algorithm().to_owned(),
        dry_run,
        ..Default::default()
    };
    kms.sign(within(request, CALL)).await.map(drop)
}

async fn verify_message(kms: &mut Kms, subject: &Subject, dry_run: Option<bool>) -> Result<(), Status> {
    let message = presented();
    let request = VerifyRequest {
        key_id: subject.key.arn.clone(),
        message: message.bytes,
        message_type: Some(message.message_type.to_owned()),
        signature: subject.signature.clone(),
        signing_algorithm: subject.signing_algorithm().to_owned(),
        dry_run,
        ..Default::default()
    };
    kms.verify(within(request, CALL)).await.map(drop)
}

async fn generate_mac_tag(kms: &mut Kms, subject: &Subject, dry_run: Option<bool>) -> Result<(), Status> {
    let request = GenerateMacRequest {
        key_id: subject.key.arn.clone(),
        message: MESSAGE.to_vec(),
        mac_algorithm: subject.mac_algorithm().to_owned(),
        dry_run,
        ..Default::default()
    };
    kms.generate_mac(within(request, CALL)).await.map(drop)
}

async fn check_mac(kms: &mut Kms, subject: &Subject, dry_run: Option<bool>) -> Result<(), Status> {
    let request = VerifyMacRequest {
        key_id: subject.key.arn.clone(),
        message: MESSAGE.to_vec(),
        mac_algorithm: subject.mac_algorithm().to_owned(),
        mac: subject.mac.clone(),
        dry_run,
        ..Default::default()
    };
    kms.verify_mac(within(request, CALL)).await.map(drop)
}

async fn derive_secret(kms: &mut Kms, subject: &Subject, dry_run: Option<bool>) -> Result<(), Status> {
    let request = DeriveSharedSecretRequest {
        key_id: subject.key.arn.clone(),
        key_agreement_algorithm: ECDH.to_owned(),
        public_key: subject.public_key.clone(),
        dry_run,
        ..Default::default()
    };
    kms.derive_shared_secret(within(request, CALL)).await.map(drop)
}

async fn encapsulate_secret(kms: &mut Kms, subject: &Subject, dry_run: Option<bool>) -> Result<(), Status> {
    let request = EncapsulateRequest {
        key_id: subject.key.arn.clone(),
        encapsulation_algorithm: ML_KEM_ALGORITHM.to_owned(),
        dry_run,
        ..Default::default()
    };
    kms.encapsulate(within(request, CALL)).await.map(drop)
}

async fn decapsulate_secret(kms: &mut Kms, subject: &Subject, dry_run: Option<bool>) -> Result<(), Status> {
    let request = DecapsulateRequest {
        key_id: subject.key.arn.clone(),
        shared_secret_ciphertext_blob: subject.encapsulated.clone(),
        encapsulation_algorithm: ML_KEM_ALGORITHM.to_owned(),
        dry_run,
        ..Default::default()
    };
    kms.decapsulate(within(request, CALL)).await.map(drop)
}
