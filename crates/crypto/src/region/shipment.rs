//! Encrypts key material for replication to a peer region. See "Between regions" in
//! docs/reference/formats.md.
//!
//! HPKE's base mode does not authenticate the sender and X-Wing has no authenticated mode, so the sender also
//! signs the frame. The payload includes the material's commitment, which lets the receiver check the bytes
//! against their name.
//!
//! Imported material is never replicated, because its owner imports it into each region. Only its commitment
//! is sent. Each kind of payload has its own labels, so one kind cannot be decrypted as another.

use super::hpke_key::{SuiteAead, SuiteKdf, SuiteKem, suite_id};
use super::{HpkeKeyPair, HpkePublicKey, RegionIncarnation, RegionSigningKey, RegionVerifyingKey, Signature};
use crate::error::CryptoError;
use crate::fields::Fields;
use crate::material::{KeyMaterial, MaterialCommitment, MaterialName};
use crate::{CryptoRng, SecretBytes};
use hpke::aead::AeadTag;
use hpke::{
    Deserializable, Kem, OpModeR, OpModeS, Serializable, single_shot_open_inout_detached,
    single_shot_seal_inout_detached_with_rng,
};
use kms_domain::vocabulary::{Epoch, HpkeKeyId, KeySpec};
use std::ops::RangeInclusive;

const VERSION: u8 = 1;
const HEADER_BYTES: usize = 1 + 6 + 8;
const ENC_BYTES: usize = 1_120;
const TAG_BYTES: usize = 16;

/// The maximum accepted frame size. The largest material, a KMIP object, has 8,192 bytes.
pub const SHIPMENT_BYTES_MAX: usize = 10_240;

/// The maximum accepted size of a parcel's frame.
const PARCEL_BYTES_MAX: usize = 1 << 20;

/// The kind of secret in a frame, which selects the labels for HPKE and for the signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PayloadKind {
    /// A commitment followed by its key material.
    Material,
    /// A commitment alone.
    Commitment,
    /// The secret of an access key.
    AccessKeySecret,
    SessionKey,
    SessionWrappingKey,
    /// The changes that a site leaves for its partner.
    Parcel,
}

impl PayloadKind {
    pub(super) const fn info_label(self) -> &'static str {
        match self {
            Self::Material => "concord.kms/hpke/v1",
            Self::Commitment => "concord.kms/hpke-commitment/v1",
            Self::AccessKeySecret => "concord.kms/hpke-access-key/v1",
            Self::SessionKey => "concord.kms/hpke-session/v1",
            Self::SessionWrappingKey => "concord.kms/hpke-session-wrapping/v1",
            Self::Parcel => "concord.kms/hpke-parcel/v1",
        }
    }

    const fn signature_label(self) -> &'static str {
        match self {
            Self::Material => "concord.kms/hpke-shipment/v1",
            Self::Commitment => "concord.kms/hpke-commitment-shipment/v1",
            Self::AccessKeySecret => "concord.kms/hpke-access-key-shipment/v1",
            Self::SessionKey => "concord.kms/hpke-session-shipment/v1",
            Self::SessionWrappingKey => "concord.kms/hpke-session-wrapping-shipment/v1",
            Self::Parcel => "concord.kms/hpke-parcel-shipment/v1",
        }
    }

    /// The sizes that a frame can have.
    const fn frame_bytes(self) -> RangeInclusive<usize> {
        const OVERHEAD: usize = HEADER_BYTES + ENC_BYTES + TAG_BYTES + Signature::BYTES;
        match self {
            Self::Parcel => OVERHEAD..=PARCEL_BYTES_MAX,
            _ => OVERHEAD + MaterialCommitment::BYTES..=SHIPMENT_BYTES_MAX,
        }
    }
}

/// The data that replicated key material is bound to. Both regions derive it from their own records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShipmentContext<'a> {
    /// The cluster's name.
    pub cluster: &'a str,
    /// The sending region, which encrypts and signs.
    pub source: &'a RegionIncarnation,
    /// The receiving region.
    pub destination: &'a RegionIncarnation,
    /// Account, key and material.
    pub name: MaterialName,
    /// The key's spec.
    pub spec: KeySpec,
    /// The epoch of the shared record that carries the material.
    pub epoch: &'a Epoch,
    /// The shared revision of that record.
    pub revision: u64,
}

impl ShipmentContext<'_> {
    pub(super) fn info(&self, kind: PayloadKind, hpke_key_id: HpkeKeyId) -> Fields {
        let fields = Fields::new(kind.info_label())
            .bytes(&suite_id())
            .text(self.cluster);
        let fields = self.source.append_to(fields);
        let fields = self.destination.append_to(fields).number(hpke_key_id);
        self.name
            .append_to(fields)
            .text(self.spec.as_str())
            .epoch(self.epoch)
            .number(self.revision)
    }
}

/// The unencrypted header of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShipmentHeader {
    /// The id of the receiver's HPKE key. The receiver keeps old key pairs while frames may still use them.
    pub hpke_key_id: HpkeKeyId,
}

impl ShipmentHeader {
    /// Parses the header. It is not authenticated yet, so use it only to look up the key pair.
    ///
    /// # Errors
    /// [`CryptoError::PeerFrame`] if the frame is malformed or has an unknown version or suite.
    pub fn parse(frame: &[u8]) -> Result<Self, CryptoError> {
        Self::of(PayloadKind::Material, frame)
    }

    pub(super) fn of(kind: PayloadKind, frame: &[u8]) -> Result<Self, CryptoError> {
        Frame::parse(kind, frame).map(|frame| Self {
            hpke_key_id: frame.hpke_key_id,
        })
    }
}

/// Encrypts key material for a peer region and signs the frame.
///
/// # Errors
/// [`CryptoError::SpecNotSupported`] if the material does not have the context's spec, or
/// [`CryptoError::Library`].
pub fn encrypt_material(
    material: &KeyMaterial,
    context: &ShipmentContext<'_>,
    recipient: &HpkePublicKey,
    signing_key: &RegionSigningKey,
    rng: &mut dyn CryptoRng,
) -> Result<Vec<u8>, CryptoError> {
    if material.spec() != context.spec {
        return Err(CryptoError::SpecNotSupported(context.spec));
    }
    let body = committed(&material.commitment(&context.name), material);
    encrypt(PayloadKind::Material, body, context, recipient, signing_key, rng)
}

/// Encrypts the commitment to imported material for a peer region and signs the frame.
///
/// # Errors
/// [`CryptoError::Library`].
pub fn encrypt_commitment(
    commitment: &MaterialCommitment,
    context: &ShipmentContext<'_>,
    recipient: &HpkePublicKey,
    signing_key: &RegionSigningKey,
    rng: &mut dyn CryptoRng,
) -> Result<Vec<u8>, CryptoError> {
    let body = SecretBytes::copy_of(commitment.as_bytes());
    encrypt(
        PayloadKind::Commitment,
        body,
        context,
        recipient,
        signing_key,
        rng,
    )
}

pub(super) fn encrypt(
    kind: PayloadKind,
    body: SecretBytes,
    context: &ShipmentContext<'_>,
    recipient: &HpkePublicKey,
    signing_key: &RegionSigningKey,
    rng: &mut dyn CryptoRng,
) -> Result<Vec<u8>, CryptoError> {
    let info = context.info(kind, recipient.id());
    hpke_seal(kind, body, &info, recipient, signing_key, rng)
}

/// Encrypts `body` with HPKE under `info`, signs the result together with `info`, and returns the frame.
pub(super) fn hpke_seal(
    kind: PayloadKind,
    mut body: SecretBytes,
    info: &Fields,
    recipient: &HpkePublicKey,
    signing_key: &RegionSigningKey,
    mut rng: &mut dyn CryptoRng,
) -> Result<Vec<u8>, CryptoError> {
    let (enc, tag) = single_shot_seal_inout_detached_with_rng::<SuiteAead, SuiteKdf, SuiteKem>(
        &OpModeS::Base,
        &recipient.key,
        info.as_bytes(),
        body.expose_mut().into(),
        &[],
        &mut rng,
    )
    .map_err(|_| CryptoError::Library("HPKE encryption failed"))?;
    let enc = enc.to_bytes();
    let ct = [body.expose(), &tag.to_bytes()].concat();
    let signature = signing_key.sign(&signed_fields(kind, &enc, &ct, info))?;
    Ok([
        [VERSION].as_slice(),
        &suite_id(),
        &recipient.id().to_be_bytes(),
        &enc,
        &ct,
        &signature.0,
    ]
    .concat())
}

/// Verifies the sender's signature, decrypts key material, and checks it against its commitment.
///
/// # Errors
/// [`CryptoError::PeerFrame`], [`CryptoError::PeerCommitment`] or [`CryptoError::PeerSignature`]. A wrong
/// context causes the last.
pub fn decrypt_material(
    frame: &[u8],
    context: &ShipmentContext<'_>,
    recipient: &HpkeKeyPair,
    source: &RegionVerifyingKey,
) -> Result<KeyMaterial, CryptoError> {
    let decrypted = decrypt(PayloadKind::Material, frame, context, recipient, source)?;
    let (commitment, bytes) = decrypted
        .expose()
        .split_first_chunk::<{ MaterialCommitment::BYTES }>()
        .ok_or(CryptoError::PeerFrame)?;
    let material = KeyMaterial::from_slice(context.spec, bytes).map_err(|error| match error {
        CryptoError::StoredFormat(_) => CryptoError::PeerFrame,
        other => other,
    })?;
    let expected = material.commitment(&context.name);
    if !expected.ct_eq(&MaterialCommitment::from_bytes(*commitment)) {
        return Err(CryptoError::PeerCommitment);
    }
    Ok(material)
}

/// Verifies the sender's signature and decrypts the commitment to imported material.
///
/// # Errors
/// [`CryptoError::PeerFrame`] or [`CryptoError::PeerSignature`]. A wrong context causes the latter.
pub fn decrypt_commitment(
    frame: &[u8],
    context: &ShipmentContext<'_>,
    recipient: &HpkeKeyPair,
    source: &RegionVerifyingKey,
) -> Result<MaterialCommitment, CryptoError> {
    let decrypted = decrypt(PayloadKind::Commitment, frame, context, recipient, source)?;
    let bytes = decrypted
        .expose()
        .try_into()
        .map_err(|_| CryptoError::PeerFrame)?;
    Ok(MaterialCommitment::from_bytes(bytes))
}

fn decrypt(
    kind: PayloadKind,
    frame: &[u8],
    context: &ShipmentContext<'_>,
    recipient: &HpkeKeyPair,
    source: &RegionVerifyingKey,
) -> Result<SecretBytes, CryptoError> {
    let recipient = HpkeRecipient {
        pair: recipient,
        info: &context.info(kind, recipient.id()),
    };
    hpke_open(kind, frame, &recipient, source)
}

/// The receiver's key pair and the HPKE `info` that it expects.
pub(super) struct HpkeRecipient<'a> {
    pub(super) pair: &'a HpkeKeyPair,
    pub(super) info: &'a Fields,
}

/// Verifies the sender's signature and decrypts the output of [`hpke_seal`].
pub(super) fn hpke_open(
    kind: PayloadKind,
    frame: &[u8],
    recipient: &HpkeRecipient<'_>,
    source: &RegionVerifyingKey,
) -> Result<SecretBytes, CryptoError> {
    let frame = Frame::parse(kind, frame)?;
    if frame.hpke_key_id != recipient.pair.id() {
        return Err(CryptoError::PeerFrame);
    }
    source.verify(
        &signed_fields(kind, frame.enc, frame.ct, recipient.info),
        &frame.signature,
    )?;
    decrypt_frame(&frame, recipient.info, recipient.pair)
}

fn decrypt_frame(
    frame: &Frame<'_>,
    info: &Fields,
    recipient: &HpkeKeyPair,
) -> Result<SecretBytes, CryptoError> {
    let refused = |_| CryptoError::PeerFrame;
    let (body, tag) = frame
        .ct
        .split_last_chunk::<TAG_BYTES>()
        .ok_or(CryptoError::PeerFrame)?;
    let mut body = SecretBytes::copy_of(body);
    single_shot_open_inout_detached::<SuiteAead, SuiteKdf, SuiteKem>(
        &OpModeR::Base,
        &recipient.private()?,
        &<SuiteKem as Kem>::EncappedKey::from_bytes(frame.enc).map_err(refused)?,
        info.as_bytes(),
        body.expose_mut().into(),
        &[],
        &AeadTag::from_bytes(tag).map_err(refused)?,
    )
    .map_err(refused)?;
    Ok(body)
}

/// Returns `commitment || material` in a buffer that can be encrypted in place.
pub(super) fn committed(commitment: &MaterialCommitment, material: &KeyMaterial) -> SecretBytes {
    let bytes = material.bytes();
    let mut body = SecretBytes::new(vec![0; MaterialCommitment::BYTES + bytes.len()].into_boxed_slice());
    let (head, tail) = body.expose_mut().split_at_mut(MaterialCommitment::BYTES);
    head.copy_from_slice(commitment.as_bytes());
    tail.copy_from_slice(bytes);
    body
}

pub(super) fn signed_fields(kind: PayloadKind, enc: &[u8], ct: &[u8], info: &Fields) -> Fields {
    Fields::new(kind.signature_label())
        .bytes(enc)
        .bytes(ct)
        .bytes(info.as_bytes())
}

struct Frame<'a> {
    hpke_key_id: HpkeKeyId,
    enc: &'a [u8],
    ct: &'a [u8],
    signature: Signature,
}

impl<'a> Frame<'a> {
    fn parse(kind: PayloadKind, frame: &'a [u8]) -> Result<Self, CryptoError> {
        if !kind.frame_bytes().contains(&frame.len()) {
            return Err(CryptoError::PeerFrame);
        }
        let rest = frame
            .strip_prefix(&[VERSION])
            .and_then(|rest| rest.strip_prefix(&suite_id()))
            .ok_or(CryptoError::PeerFrame)?;
        let (id, rest) = rest.split_first_chunk::<8>().ok_or(CryptoError::PeerFrame)?;
        let (enc, rest) = rest.split_at_checked(ENC_BYTES).ok_or(CryptoError::PeerFrame)?;
        let (ct, signature) = rest
            .split_last_chunk::<{ Signature::BYTES }>()
            .ok_or(CryptoError::PeerFrame)?;
        Ok(Self {
            hpke_key_id: u64::from_be_bytes(*id),
            enc,
            ct,
            signature: Signature(*signature),
        })
    }
}
