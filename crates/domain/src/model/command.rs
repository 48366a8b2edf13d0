//! The commands that the log can carry. A node that reads an unknown command stops.

pub use super::adoption::{AdoptKey, PauseReadingThrough, RecordReaders};
pub use super::backup::{AdoptBackupStore, RecordBackupProgress, RecoverKey, RequireBackup};
pub use super::command_table::CommandAccess;
use super::council::{BallotId, Motion, Resolution};
use super::endpoints::PublishedEndpoints;
use super::grant::Grant;
pub use super::grant::PauseGrants;
use super::identity::{Block, Creator, IdentityId};
use super::key_hierarchy::{HierarchyChange, RewrapSecrets};
pub use super::key_store::{
    CountEncryptions, CreateKeyInStore, CreateKeyStore, RecordRejectedPassword, ReportKeyStoreConnection,
    UpdateKeyStore,
};
pub use super::kmip::{ChangeKmipObject, CreateKmipObject, DisableKmipCopy, ReplicateKmipObject};
pub use super::kmip_regions::{RecordKmipCoverage, ReserveKmipChange};
use super::last_use::LastUse;
pub use super::lost_revocations::ListLostRevocations;
pub use super::lost_revocations::SettleLostRevocation;
use super::parcels::HeldParcel;
pub use super::parcels::{AcceptParcel, QueueKeys, RecordParcels, ReleaseParcels, SetRecipients};
pub use super::peer_aliases::CopyPeerAliases;
use super::peer_blocks::{BlockTag, PeerBlock};
pub use super::peer_keys::ChangePeerKey;
pub use super::protection::{CreateKeyFor, ProtectByDefault, ProtectKeys, ProtectedAccount};
pub use super::proxy_store::{
    AddProxyCredential, CreateProxyStore, DeleteProxyStore, OfferKey, RemoveProxyCredential, WithdrawKey,
};
pub use super::revocation_lists::PutRevocationList;
use super::rows::{HpkeKeyRow, ImportParameters, KeyUsageRow, PeerRegion, WrappingKeyRow};
pub use crate::model::history::SettleDisputes;
use crate::model::iam::{IamResource, ProviderKeys};
use crate::model::key::{KeyName, WrappedMaterial};
use crate::model::multi_region::{
    GrantReceipt, GrantShipment, HandoverProof, IdentityReceipt, IdentityShipment, Receipt, Shipment,
};
use crate::vocabulary::KeyStoreId;
use crate::vocabulary::tags::Tags;
use crate::vocabulary::{
    AccessKeyId, AccountId, AliasName, GrantId, HpkeKeyId, IamId, ImportTokenId, ImportType, Incarnation,
    KeyOrigin, KeySpec, KeyUsage, MaterialId, NodeId, Principal, RegionName, Timestamp,
};
use std::collections::BTreeMap;
use std::sync::Arc;

macro_rules! commands {
    ($(
        $(#[$doc:meta])* $level:literal $access:ident $name:ident($content:ty) $(in $message:ident)?
            $({ $($field:ident),+ })? by $module:ident::$handler:ident($($proposal_argument:ident)?);
    )+) => {
        /// A change to the state. The proposer supplies all ids, key material and times.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum Command {
            $($(#[$doc])* $name($content),)+
        }

        impl Command {
            /// The possible effect of this kind of command on existing access.
            pub const fn access(&self) -> CommandAccess {
                match self {
                    $(Self::$name(_) => CommandAccess::$access,)+
                }
            }
        }
    };
}

crate::every_command!(commands);

impl Command {
    /// Whether this kind of command can take access away. Its content is not examined.
    pub const fn can_revoke(&self) -> bool {
        matches!(self.access(), CommandAccess::Edits | CommandAccess::Removes)
    }

    /// Whether the command only records time, usage or backup progress. A region logs such commands even if
    /// no caller changes anything, and a restore can do without the newest ones.
    pub const fn is_bookkeeping(&self) -> bool {
        matches!(
            self,
            Self::Pulse(_)
                | Self::NoteKeyUsage(_)
                | Self::RecordLastUses(_)
                | Self::CountEncryptions(_)
                | Self::RecordBackupProgress(_)
        )
    }
}

/// Asks this region to promise a ballot: Paxos phase 1 (prepare).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PledgeBallot {
    /// The number of the resolution being decided.
    pub number: u64,
    /// The proposer's ballot.
    pub ballot: BallotId,
}

/// Asks this region to vote for a proposed resolution: Paxos phase 2 (accept).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VoteForMotion {
    /// The number of the resolution being decided.
    pub number: u64,
    /// The proposer's ballot.
    pub ballot: BallotId,
    /// The proposed resolution.
    pub motion: Motion,
}

/// Creates the region. It is the first command in the log, and fails if the region already exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bootstrap {
    /// The cluster name, which all regions of an installation share.
    pub cluster: String,
    /// The region's name.
    pub region: RegionName,
    /// The random id of the region's first incarnation.
    pub incarnation: Incarnation,
    /// The first wrapping key.
    pub wrapping_key: WrappingKeyRow,
    /// The first HPKE key pair.
    pub hpke_key: HpkeKeyRow,
    /// The region's public signing key.
    pub signing_public: [u8; 32],
    /// The region's private signing key, wrapped by the root key.
    pub signing_private_wrapped: Arc<[u8]>,
    /// The initial feature level.
    pub feature_level: u32,
    /// Whether the region is a witness.
    pub is_witness: bool,
}

/// Advances log time to the lower median of a majority's clock readings. Log time never goes back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pulse {
    /// One reading per node, including the proposer.
    pub readings: Vec<(NodeId, Timestamp)>,
}

/// Replaces the HPKE key to which this region encrypts secrets for a peer. The rest of the peer's pinned
/// identity is unchanged.
///
/// The proposer has verified the new key's signature against the peer's pinned signing key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RenewPeerHpkeKey {
    /// The peer region whose HPKE key is replaced.
    pub peer: RegionName,
    /// The peer's incarnation, which must be the pinned one.
    pub incarnation: Incarnation,
    /// The new key's id. Ids only increase.
    pub hpke_key: HpkeKeyId,
    /// The new public key.
    pub hpke_public: Arc<[u8]>,
    /// When the new key expires.
    pub hpke_valid_until: Timestamp,
}

/// Raises the region's feature level. A lower or equal level has no effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaiseFeatureLevel {
    /// The new level.
    pub level: u32,
}

/// Key material that the proposer generated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewMaterial {
    /// Random id.
    pub material_id: MaterialId,
    /// The material, wrapped under the wrapping key that the guard names.
    pub wrapped: WrappedMaterial,
}

/// CreateKey.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateKey {
    /// The owning account and the random key id.
    pub name: KeyName,
    /// The type of the new key's material.
    pub spec: KeySpec,
    /// The cryptographic operations that the new key is for. The spec must support this usage.
    pub usage: KeyUsage,
    /// The origin of the key material.
    pub origin: KeyOrigin,
    /// The key's description.
    pub description: String,
    /// Key policy document; empty means the default policy.
    pub policy: String,
    /// The key's tags.
    pub tags: Tags,
    /// For a multi-Region key: the random incarnation of this region's copy.
    pub multi_region: Option<Incarnation>,
    /// The first key material. `None` if the origin is EXTERNAL.
    pub material: Option<NewMaterial>,
}

/// Creates a service key, the equivalent of an AWS managed key, when a service first needs one in an account.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateServiceKey {
    /// The key to create.
    pub key: CreateKey,
    /// `alias/aws/SERVICE`.
    pub alias: AliasName,
}

/// Disables this region's copy of a linked key on behalf of all its copies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DisableLinkedKey {
    /// The key to disable.
    pub key: KeyName,
    /// The disables that a stand-in partner reports. Empty for a call in this region.
    pub reported: Vec<super::multi_region::SharedDisable>,
}

/// Links or unlinks this region's copy of a multi-Region key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkKey {
    /// The key whose copy is linked or unlinked.
    pub key: KeyName,
    /// `true` to link the copy, and `false` to unlink it.
    pub links: bool,
}

/// PutKeyPolicy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutKeyPolicy {
    /// The key whose policy is replaced.
    pub key: KeyName,
    /// The new policy document; empty means the default policy.
    pub policy: String,
}

/// UpdateKeyDescription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateKeyDescription {
    /// The key whose description is replaced.
    pub key: KeyName,
    /// The new description.
    pub description: String,
}

/// ScheduleKeyDeletion.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScheduleKeyDeletion {
    /// The key to delete after the waiting period.
    pub key: KeyName,
    /// The waiting period, in days.
    pub pending_window_days: u32,
}

/// CreateAlias and UpdateAlias, and DeleteAlias at a successor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetAlias {
    /// The alias, which belongs to the key's account.
    pub alias: AliasName,
    /// The alias's new target, or the key that loses the alias.
    pub key: KeyName,
}

/// DeleteAlias.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteAlias {
    /// The account that owns the alias.
    pub account: AccountId,
    /// The name of the alias to delete.
    pub alias: AliasName,
}

/// TagResource. Adds tags or replaces their values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TagResource {
    /// The key to tag.
    pub key: KeyName,
    /// The tags to set. This is a list rather than a map, so that the handler can reject duplicate keys.
    pub tags: Vec<(String, String)>,
}

/// UntagResource. Tags that do not exist are ignored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UntagResource {
    /// The key to remove the tags from.
    pub key: KeyName,
    /// Tag keys to remove.
    pub tag_keys: Vec<String>,
}

/// EnableKeyRotation. If rotation is already enabled, it changes the period.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EnableKeyRotation {
    /// The key to rotate automatically.
    pub key: KeyName,
    /// The period, in days.
    pub period_days: u32,
}

/// Rotates a key to newly generated material.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RotateKey {
    /// The key to rotate.
    pub key: KeyName,
    /// The material that the proposer generated for this rotation.
    pub material: NewMaterial,
}

/// ImportKeyMaterial. The proposer has already unwrapped the caller's bytes, validated them for the key's
/// spec, and compared them with the commitments to the key's existing materials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportKeyMaterial {
    /// The key that receives the material.
    pub key: KeyName,
    /// The import token in the request.
    pub token: ImportTokenId,
    /// SHA-256 of the token, the encrypted bytes and the other parameters. Distinguishes a retry from a
    /// different import.
    pub request_sha256: [u8; 32],
    /// Whether the caller declares the material as new or existing.
    pub import_type: ImportType,
    /// The existing material that the bytes match, if any.
    pub matched: Option<MaterialId>,
    /// The imported bytes, with the id of the matching material or else a new id.
    pub material: NewMaterial,
    /// The commitment to the bytes, wrapped in the same way.
    pub commitment: WrappedMaterial,
    /// The log time at which the material expires.
    pub expires: Option<Timestamp>,
    /// The material's description. `None` keeps the existing one.
    pub description: Option<String>,
}

/// DeleteImportedKeyMaterial.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteImportedKeyMaterial {
    /// The key whose imported material is deleted.
    pub key: KeyName,
    /// The material to delete. `None` means the current one.
    pub material_id: Option<MaterialId>,
}

/// Records a batch of key usages that a node has collected. The newest usage of each key is kept, and deleted
/// keys are skipped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NoteKeyUsage {
    /// At most [`crate::limits::KEY_USAGES_PER_COMMAND_MAX`].
    pub usages: Vec<KeyUsageRow>,
}

/// ReplicateKey.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicateKey {
    /// The primary key.
    pub key: KeyName,
    /// The region of the new replica.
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
    /// The primary key.
    pub key: KeyName,
    /// The region whose replica becomes primary.
    pub target: RegionName,
    /// The handover proof, which the proposer signed with this region's signing key.
    pub proof: HandoverProof,
}

/// UpdatePrimaryRegion of many keys, in a failback. A key whose handover is not allowed stays as it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BeginHandovers {
    /// At most [`crate::limits::KEYS_PER_SETTLEMENT_MAX`].
    pub handovers: Vec<UpdatePrimaryRegion>,
}

/// Creates an account. The region that applies the command becomes its home region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateAccount {
    /// The new account's id. The id of a deleted account cannot be reused.
    pub id: AccountId,
    /// The account's display name.
    pub name: String,
}

/// Enables or disables an account.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetAccountStatus {
    /// The account to enable or disable.
    pub id: AccountId,
    /// `true` for Active, and `false` for Disabled.
    pub enabled: bool,
}

/// Creates an access key. The proposer has not yet returned the secret to the caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateAccessKey {
    /// The random access key id.
    pub id: AccessKeyId,
    /// The principal that the access key authenticates.
    pub principal: Principal,
    /// The secret access key, wrapped under the region's current wrapping key.
    pub secret: WrappedMaterial,
    /// The user who owns the access key. `None` if an operator named the user only by ARN; the user is then
    /// created if necessary.
    pub user: Option<IamId>,
    /// The caller, if the region's feature level can store it.
    pub creator: Option<Creator>,
}

/// Removes a grant, for both RetireGrant and RevokeGrant. The proposer has authorized the caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndGrant {
    /// The key that the grant is on.
    pub key: KeyName,
    /// The grant to remove.
    pub id: GrantId,
}

/// Enables or disables an access key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetAccessKeyStatus {
    /// The access key to enable or disable.
    pub id: AccessKeyId,
    /// `true` for Active, and `false` for Inactive.
    pub enabled: bool,
}

/// Permanently removes the replicas in one region from these keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AbandonReplicas {
    /// The region of the replicas.
    pub region: RegionName,
    /// At most [`crate::limits::KEYS_PER_SETTLEMENT_MAX`].
    pub keys: Vec<KeyName>,
}

/// Lets these keys rotate without waiting for their replicas in one region, until those have caught up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExcludeReplicas {
    /// The region of the replicas.
    pub region: RegionName,
    /// At most [`crate::limits::KEYS_PER_SETTLEMENT_MAX`].
    pub keys: Vec<KeyName>,
}

/// Resolves a split brain by adopting the other side's resolutions. The proposer has verified their
/// signatures.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinCouncil {
    /// The resolutions to adopt, in ascending order, starting with the first that this region lacks.
    pub resolutions: Vec<Resolution>,
}

/// Lifts the fence of a restored region, so that it serves requests again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LiftFence {
    /// Lifts the fence without waiting for the other regions. Unconfirmed copies stay unconfirmed, unless the
    /// region has no peers.
    pub alone: bool,
}

/// Fences a new site, because the council has had an earlier site of its name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordPredecessor {
    /// The incarnation of the earlier site.
    pub incarnation: Incarnation,
}

/// Fences this region, because the council dismissed it while it was lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordDismissal {
    /// The number of the resolution that dismissed it.
    pub resolution: u64,
}

/// Fences this region, because a restored incarnation took over its backup store while it was down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordRestoredCopy {
    /// The restored incarnation.
    pub incarnation: Incarnation,
}

/// Suspends automatic failover and failback.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SuspendFailover {
    /// The end of the suspension. `None` ends it now.
    pub until: Option<Timestamp>,
}

/// Re-creates the replicas of these keys in a region where they were permanently lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemakeReplicas {
    /// The region of the new replicas.
    pub region: RegionName,
    /// At most [`crate::limits::KEYS_PER_SETTLEMENT_MAX`].
    pub keys: Vec<KeyName>,
    /// The incarnation that every new replica gets.
    pub incarnation: Incarnation,
    /// Enables each replica if its primary is enabled. Otherwise the replicas start disabled, because the
    /// owner may have disabled the lost ones.
    pub as_primary: bool,
}

/// Blocks of an earlier incarnation of this region. The proposer has verified their tags.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreBlocks {
    /// At most [`crate::limits::BLOCKS_PER_COMMAND_MAX`].
    pub blocks: Vec<Block>,
}

/// Reapplies or discards the changes to one key that a failover rolled back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SettleAside {
    /// The key whose changes were rolled back.
    pub key: KeyName,
    /// `true` reapplies the rotation settings and requests the replicas again. `false` discards the changes.
    pub adopts: bool,
    /// The replicas to request again, each with its new incarnation.
    pub incarnations: BTreeMap<RegionName, Incarnation>,
}

/// Starts or advances the failover of these keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SettleLoss {
    /// At most [`crate::limits::KEYS_PER_SETTLEMENT_MAX`].
    pub keys: Vec<KeyName>,
}

/// Makes this region the home of identities whose home region was lost. The proposer has verified that every
/// surviving region has reported its copies of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TakeHomes {
    /// The number of the newest resolution that declares a region lost.
    pub resolution: u64,
    /// At most [`crate::limits::KEYS_PER_SETTLEMENT_MAX`].
    pub identities: Vec<IdentityId>,
}

/// Updates this region's copy of a peer's deny list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdatePeerBlocks {
    /// The peer region that sent the update.
    pub region: RegionName,
    /// The blocks to store, all from the peer's pinned incarnation.
    pub store: Vec<PeerBlock>,
    /// The copies to discard, from any of the peer's incarnations.
    pub discard: Vec<BlockTag>,
}

/// A batch of uses that a node of this region or of a peer region has collected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordLastUses {
    /// At most [`crate::model::last_use::LAST_USES_PER_COMMAND_MAX`].
    pub uses: Vec<LastUse>,
}
