//! Every change the log can carry. A closed enum: a node that meets a command it does not know stops.

use super::council::{BallotId, Motion, Resolution};
use super::grant::Grant;
use super::identity::{Block, IdentityId};
use super::last_use::LastUse;
use super::peer_blocks::{BlockTag, PeerBlock};
use super::rows::{HpkeKeyRow, ImportParameters, KeyUsageRow, PeerRegion, WrappingKeyRow};
use crate::model::iam::{IamResource, ProviderKeys};
use crate::model::key::{KeyName, WrappedMaterial};
use crate::model::multi_region::{HandoverProof, IdentityReceipt, IdentityShipment, Receipt, Shipment};
use crate::vocabulary::tags::Tags;
use crate::vocabulary::{
    AccessKeyId, AccountId, AliasName, GrantId, HpkeKeyId, IamId, ImportTokenId, ImportType, Incarnation,
    KeyOrigin, KeySpec, KeyUsage, MaterialId, NodeId, Principal, RegionName, Timestamp,
};
use std::collections::BTreeMap;
use std::sync::Arc;

macro_rules! commands {
    ($(
        $(#[$doc:meta])* $level:literal $name:ident($content:ty) $(in $message:ident)? $({ $($field:ident),+ })?
            by $module:ident::$handler:ident($($proposal_argument:ident)?);
    )+) => {
        /// A change of state. Ids, material and times were made by the proposer.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum Command {
            $($(#[$doc])* $name($content),)+
        }
    };
}

crate::every_command!(commands);

/// A region stands for deciding a resolution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PledgeBallot {
    /// The number of the resolution.
    pub number: u64,
    /// The ballot in which it stands.
    pub ballot: BallotId,
}

/// A region wants votes for a motion.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VoteForMotion {
    /// The number of the resolution.
    pub number: u64,
    /// The ballot in which it stands.
    pub ballot: BallotId,
    /// What is to be decided.
    pub motion: Motion,
}

/// First command of a region's life; refused when the region exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bootstrap {
    /// Names the whole installation.
    pub cluster: String,
    /// This region.
    pub region: RegionName,
    /// Random.
    pub incarnation: Incarnation,
    /// Wrapping key 1.
    pub wrapping_key: WrappingKeyRow,
    /// HPKE key pair 1.
    pub hpke_key: HpkeKeyRow,
    /// The region's signing key, public half.
    pub signing_public: [u8; 32],
    /// Its private half, wrapped by the root key.
    pub signing_private_wrapped: Arc<[u8]>,
    /// Semantics to start with.
    pub feature_level: u32,
}

/// Clock readings of a majority of nodes. Log time becomes their lower median, never goes back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pulse {
    /// One reading a node, the proposer's included.
    pub readings: Vec<(NodeId, Timestamp)>,
}

/// The HPKE key to which material for a pinned region is sealed from now on. Nothing else that is pinned changes.
///
/// Its proposer has verified that the pinned signing key vouches for it, as the proposer of a shipment has verified
/// the shipment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RenewPeerHpkeKey {
    /// The pinned region.
    pub peer: RegionName,
    /// The life in which it is pinned.
    pub incarnation: Incarnation,
    /// The key's counter, which only grows.
    pub hpke_key: HpkeKeyId,
    /// The key.
    pub hpke_public: Arc<[u8]>,
    /// Nothing is sealed to it after this.
    pub hpke_valid_until: Timestamp,
}

/// Raises the feature level; lower or equal changes nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaiseFeatureLevel {
    /// The new level.
    pub level: u32,
}

/// Material made by the proposer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewMaterial {
    /// Random id.
    pub material_id: MaterialId,
    /// The secret, wrapped under the wrapping key that the guard names.
    pub wrapped: WrappedMaterial,
}

/// CreateKey.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateKey {
    /// Owner and random id.
    pub name: KeyName,
    /// Kind of material.
    pub spec: KeySpec,
    /// What it is for.
    pub usage: KeyUsage,
    /// Where its material comes from.
    pub origin: KeyOrigin,
    /// Free text.
    pub description: String,
    /// Key policy document; empty means the default policy.
    pub policy: String,
    /// Tags.
    pub tags: Tags,
    /// For a multi-Region key: the random incarnation of this region's copy.
    pub multi_region: Option<Incarnation>,
    /// First material; none when the origin is EXTERNAL.
    pub material: Option<NewMaterial>,
}

/// A service's key of an account, which the service makes when it first needs one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateServiceKey {
    /// The key.
    pub key: CreateKey,
    /// `alias/aws/SERVICE`.
    pub alias: AliasName,
}

/// An operator links a copy of a multi-Region key, or unlinks it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkKey {
    /// The key.
    pub key: KeyName,
    /// Whether it is linked from now on.
    pub links: bool,
}

/// PutKeyPolicy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutKeyPolicy {
    /// The key.
    pub key: KeyName,
    /// The new policy document; empty means the default policy.
    pub policy: String,
}

/// UpdateKeyDescription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateKeyDescription {
    /// The key.
    pub key: KeyName,
    /// The new text.
    pub description: String,
}

/// ScheduleKeyDeletion.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScheduleKeyDeletion {
    /// The key.
    pub key: KeyName,
    /// The waiting period, in days.
    pub pending_window_days: u32,
}

/// CreateAlias and UpdateAlias.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetAlias {
    /// The alias; its account is the key's.
    pub alias: AliasName,
    /// The key it points to from now on.
    pub key: KeyName,
}

/// DeleteAlias.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteAlias {
    /// Owner.
    pub account: AccountId,
    /// The alias.
    pub alias: AliasName,
}

/// TagResource: adds or replaces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TagResource {
    /// The key.
    pub key: KeyName,
    /// Tags to set, in the caller's order, so that repetitions are seen.
    pub tags: Vec<(String, String)>,
}

/// UntagResource: absent tags are no error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UntagResource {
    /// The key.
    pub key: KeyName,
    /// Tag keys to remove.
    pub tag_keys: Vec<String>,
}

/// EnableKeyRotation; on an already rotating key it changes the period.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EnableKeyRotation {
    /// The key.
    pub key: KeyName,
    /// The period, in days.
    pub period_days: u32,
}

/// A rotation to new material.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RotateKey {
    /// The key.
    pub key: KeyName,
    /// The new material.
    pub material: NewMaterial,
}

/// ImportKeyMaterial. The deciding node has opened the caller's bytes, checked that they are material of the key's
/// spec, and compared them with the commitments of the key's materials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportKeyMaterial {
    /// The key.
    pub key: KeyName,
    /// The token under which the bytes came.
    pub token: ImportTokenId,
    /// SHA-256 over the token, the encrypted bytes and the other parameters; tells a retry from another import.
    pub request_sha256: [u8; 32],
    /// What the caller says the bytes are.
    pub import_type: ImportType,
    /// The material of the key that the bytes are; none when they are those of no material.
    pub matched: Option<MaterialId>,
    /// The bytes, under the id that matched or else a fresh one.
    pub material: NewMaterial,
    /// The commitment to them, wrapped as they are.
    pub commitment: WrappedMaterial,
    /// Log time at which they are to be deleted.
    pub expires: Option<Timestamp>,
    /// Free text; none keeps the text that is there.
    pub description: Option<String>,
}

/// DeleteImportedKeyMaterial.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteImportedKeyMaterial {
    /// The key.
    pub key: KeyName,
    /// Which material; none means the current one.
    pub material_id: Option<MaterialId>,
}

/// Last usages that a node gathered; the newest of each key counts, keys that are gone are passed over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NoteKeyUsage {
    /// At most [`crate::limits::KEY_USAGES_PER_COMMAND_MAX`].
    pub usages: Vec<KeyUsageRow>,
}

/// ReplicateKey.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicateKey {
    /// The primary.
    pub key: KeyName,
    /// Where the replica goes.
    pub region: RegionName,
    /// Random incarnation of the replica.
    pub incarnation: Incarnation,
    /// The replica's description.
    pub description: String,
    /// The replica's key policy; empty means the default policy.
    pub policy: String,
    /// The replica's tags.
    pub tags: Tags,
}

/// UpdatePrimaryRegion.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdatePrimaryRegion {
    /// The primary.
    pub key: KeyName,
    /// The region whose replica becomes primary.
    pub target: RegionName,
    /// Signed by this region's key when the move was decided.
    pub proof: HandoverProof,
}

/// Makes an account, whose home is the region that applies this.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateAccount {
    /// Its id.
    pub id: AccountId,
    /// What operators call it.
    pub name: String,
}

/// Disables an account or enables it again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetAccountStatus {
    /// The account.
    pub id: AccountId,
    /// Active, or disabled.
    pub enabled: bool,
}

/// Makes an access key. The proposer has shown the secret to nobody yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateAccessKey {
    /// Random.
    pub id: AccessKeyId,
    /// Whom it proves.
    pub principal: Principal,
    /// The secret half, wrapped under the region's present wrapping key.
    pub secret: WrappedMaterial,
    /// The user whom it proves; none where an operator names one that may not exist yet.
    pub user: Option<IamId>,
}

/// Ends a grant, whoever is asked to: it is retired by those for whom it was, and revoked by those who administer the key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndGrant {
    /// The key.
    pub key: KeyName,
    /// The grant.
    pub id: GrantId,
}

/// Disables an access key or enables it again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetAccessKeyStatus {
    /// The access key.
    pub id: AccessKeyId,
    /// Active, or inactive.
    pub enabled: bool,
}

/// Keys whose replica in a region is given up for good.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AbandonReplicas {
    /// Where the replicas are.
    pub region: RegionName,
    /// At most [`crate::limits::KEYS_PER_SETTLEMENT_MAX`].
    pub keys: Vec<KeyName>,
}

/// Keys whose replica in a region is not waited for any more, until it has caught up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExcludeReplicas {
    /// Where the replicas are.
    pub region: RegionName,
    /// At most [`crate::limits::KEYS_PER_SETTLEMENT_MAX`].
    pub keys: Vec<KeyName>,
}

/// The other side's resolutions, from the first that is not held here. Whoever proposes it has verified their signatures.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinCouncil {
    /// In order of their numbers.
    pub resolutions: Vec<Resolution>,
}

/// Ends the fence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LiftFence {
    /// Operators go on without what other regions know. What has not been confirmed stays so.
    pub alone: bool,
}

/// Keys that had a replica in a region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemakeReplicas {
    /// The region.
    pub region: RegionName,
    /// At most [`crate::limits::KEYS_PER_SETTLEMENT_MAX`].
    pub keys: Vec<KeyName>,
    /// The life of each new replica.
    pub incarnation: Incarnation,
    /// They are enabled where their primary is. Otherwise they begin disabled: whoever had disabled one must not find it open.
    pub as_primary: bool,
}

/// Blocks of an earlier incarnation of this region. The proposer has verified their tags.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreBlocks {
    /// At most [`crate::limits::BLOCKS_PER_COMMAND_MAX`].
    pub blocks: Vec<Block>,
}

/// What becomes of the changes of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SettleAside {
    /// The key.
    pub key: KeyName,
    /// Settings and replicas are asked for again. Otherwise all is forgotten.
    pub adopts: bool,
    /// The replicas that are made again, each with its new life.
    pub lives: BTreeMap<RegionName, Incarnation>,
}

/// Keys to be looked at.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SettleLoss {
    /// At most [`crate::limits::KEYS_PER_SETTLEMENT_MAX`].
    pub keys: Vec<KeyName>,
}

/// The heir takes them over. Its proposer has seen that every region that is not lost has told what it holds of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TakeHomes {
    /// The newest resolution on a loss.
    pub resolution: u64,
    /// At most [`crate::limits::KEYS_PER_SETTLEMENT_MAX`].
    pub identities: Vec<IdentityId>,
}

/// Copies to store and to discard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdatePeerBlocks {
    /// The peer region that sent the update.
    pub region: RegionName,
    /// Blocks of its pinned incarnation.
    pub store: Vec<PeerBlock>,
    /// Copies from any of its incarnations.
    pub discard: Vec<BlockTag>,
}

/// A batch of uses that a node of this region or of a peer region has collected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordLastUses {
    /// At most [`crate::model::last_use::LAST_USES_PER_COMMAND_MAX`].
    pub uses: Vec<LastUse>,
}
