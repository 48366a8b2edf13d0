//! The feature levels, and the level from which each rule applies.
//!
//! A region's feature level selects the commands that may enter its log and the rules by which they are
//! applied. It only rises, and only to a level that every node of the region supports, so nodes of different
//! releases compute the same state during a rolling upgrade.
//!
//! | Level | First release | What it introduced |
//! |---|---|---|
//! | 1 | 0.1.0 | Keys, aliases, tags, rotation, import, multi-Region keys, accounts and access keys |
//! | 2 | 0.2.0 | The council; the `PutKeyPolicy` command |
//! | 3 | 0.2.0 | Failover: lost regions, claims for orphans, new home regions for identities |
//! | 4 | 0.2.0 | Rolled-back changes, excluded replicas, failover without a majority |
//! | 5 | 0.2.0 | Re-creation of lost replicas, removal of declined replicas, long imported HMAC keys |
//! | 6 | 0.2.0 | Restore from a backup: fencing, readmission, rollback detection |
//! | 7 | 0.2.0 | IAM, key policies, grants, deny lists; abandoned replicas; re-forming the council |
//! | 8 | 0.2.0 | Service keys, linked keys; rules for copies that were restored or destroyed |
//! | 9 | 0.2.0 | Failover of users that were generated for older access keys |
//! | 10 | 0.2.0 | Deletion notices to all members, signed rollback detection, sessions by role id |
//! | 11 | 0.3.0 | Custom key stores, last use of credentials, published endpoints, the audit journal |
//! | 12 | 0.4.0 | Continuous backup, KMIP objects, grants for encapsulation, replicas after a split brain |
//! | 13 | 0.5.0 | Protected accounts, witnesses, adopted keys, revocation lists, KMIP across regions |
//! | 14 | 0.6.0 | Merged revocations, management at a successor, protected grants and imports, retirement |
//! | 15 | 0.7.0 | A call for each question between regions |
//!
//! Every level stays supported: `kmsctl region raise-feature-level --to N` can leave a region at any of them.
//! The rules of a released level never change, because stored logs are replayed with them.
//!
//! Every new command, stored field and changed rule belongs to the one unreleased level, [`FEATURE_LEVEL`].
//! Add a constant for it at the end of this file. That level's rules and golden files may change until it is
//! released. The first commit after the release sets [`NEWEST_RELEASED_LEVEL`] to it.
//!
//! Two other tables refer to these numbers: [`every_command!`](crate::every_command) gives the level of each
//! command, and `crates/encoding/tests/golden/levels.txt` that of each stored field.

/// The newest feature level that this version supports.
pub const FEATURE_LEVEL: u32 = 15;

/// The newest feature level that a release supports. The rules and formats up to this level are frozen.
pub const NEWEST_RELEASED_LEVEL: u32 = 14;

// At most one level is unreleased.
const _: () = assert!(matches!(FEATURE_LEVEL - NEWEST_RELEASED_LEVEL, 0 | 1));

// Level 1

/// The level of the first release. Its nodes do not report a level to their peers.
pub const FIRST_LEVEL: u32 = 1;

// Level 2

/// Regions can form a council.
pub const COUNCIL_LEVEL: u32 = 2;

// Level 3

/// The council can declare regions lost, and the other regions claim their primary roles and identities.
pub const LOSS_LEVEL: u32 = 3;

/// A replica stores the handover proofs that led to its record, because a claim may need them. A primary
/// stores the reason why a handover was declined. Shipments list the key materials known to the sender.
pub const FAILOVER_RECORDS_LEVEL: u32 = 3;

// Level 4

/// A key records its excluded replicas and its shared state at each failover, from which a returning region
/// computes its rolled-back changes.
pub const ROLLED_BACK_CHANGES_LEVEL: u32 = 4;

/// Two operators can declare regions lost without a majority of the council (`--break-glass`).
pub const BREAK_GLASS_LEVEL: u32 = 4;

/// A lost region that was dismissed from the council is not recorded as returned.
pub const DISMISSED_STAY_LOST_LEVEL: u32 = 4;

/// An incarnation that was dismissed while it was lost cannot be admitted to the council again.
pub const ENDED_INCARNATIONS_LEVEL: u32 = 4;

/// Validating a chain of handover proofs considers every epoch that may have been held.
pub const ALL_EPOCHS_LEVEL: u32 = 4;

/// A waiting claim proceeds once every remaining elector has yielded.
pub const WAITING_CLAIMS_LEVEL: u32 = 4;

// Level 5

/// A key records the regions in which its replicas were permanently lost, and a replica can be created
/// disabled.
pub const LOST_COPIES_LEVEL: u32 = 5;

/// Permanently lost replicas can be created again. The region that receives them needs this level.
pub const REMAKE_LEVEL: u32 = 5;

/// A copy records that it became primary without a majority, so that it can detect when its region has
/// abandoned that resolution.
pub const REVOKED_TAKEOVER_LEVEL: u32 = 5;

/// A region can permanently reject a new replica, and the primary then removes it from the replica set.
pub const DECLINES_LEVEL: u32 = 5;

/// A copy that yielded under one resolution stays bound by that under later resolutions.
pub const BINDING_YIELDS_LEVEL: u32 = 5;

/// Imported HMAC key material may be longer than its digest. Older nodes cannot unwrap such material.
pub const LONG_HMAC_LEVEL: u32 = 5;

// Level 6

/// A restored region can be readmitted to the council as a new incarnation.
pub const READMISSION_LEVEL: u32 = 6;

// Level 7

/// Users, groups, roles, policies and grants exist and are enforced.
pub const IAM_LEVEL: u32 = 7;

/// Regions that were all restored can re-form the council.
pub const REFORM_COUNCIL_LEVEL: u32 = 7;

/// Operators can abandon replicas.
pub const ABANDONMENT_LEVEL: u32 = 7;

// Level 8

/// Replicas can be linked, so that they follow the primary's aliases, policy, tags and enabled state.
pub const LINKING_LEVEL: u32 = 8;

/// The protocol allows for actions that a copy no longer remembers because it was restored or destroyed.
pub const FORGOTTEN_ACTIONS_LEVEL: u32 = 8;

// Level 9

/// A user that was generated for an older access key moves to a new home region together with that key.
pub const USER_FAILOVER_LEVEL: u32 = 9;

// Level 10

/// One peer is enough to fence a rolled-back region, if it shows that region's signature on a longer log.
pub const SIGNED_ROLLBACK_LEVEL: u32 = 10;

/// Every council member is notified when a key is deleted. The owner of a restored copy of a deleted key
/// cannot cancel that copy's deletion.
pub const DELETION_NOTICES_LEVEL: u32 = 10;

/// A stored policy identifies a session by the id of its role. At lower levels that form matches no caller.
pub const SESSIONS_BY_ID_LEVEL: u32 = 10;

// Level 11

/// A primary keeps its handover proofs after an abandoned replica has acknowledged its notice, so that this
/// copy can still follow the primary if it returns from a loss.
pub const KEPT_PROOFS_LEVEL: u32 = 11;

/// A user, group, role or policy cannot be changed while another region is its home, even in its account's
/// home.
pub const IAM_HOME_LEVEL: u32 = 11;

/// The last use of access keys and roles is recorded.
pub const LAST_USE_LEVEL: u32 = 11;

/// Further built-in policies, such as `ReadOnlyAccess`, can be attached.
pub const COMMON_POLICIES_LEVEL: u32 = 11;

/// When two copies have yielded to each other after a split brain, the first in the order of succession
/// withdraws its yield and takes the primary role.
pub const MUTUAL_YIELD_LEVEL: u32 = 11;

/// A grant can name a single session of a role. Older nodes would ignore such a grant.
pub const SESSION_GRANTS_LEVEL: u32 = 11;

/// A region stores copies of its peers' blocks, and a restored region gets its own back from them.
pub const PEER_BLOCKS_LEVEL: u32 = 11;

/// A restored region records when it was restored.
pub const RESTORE_TIME_LEVEL: u32 = 11;

/// Custom key stores and their keys exist.
pub const KEY_STORES_LEVEL: u32 = 11;

/// A region publishes its members' replication endpoints, and stores those that its peers publish.
pub const PUBLISHED_ENDPOINTS_LEVEL: u32 = 11;

/// The newest lines of a node's audit trail may be durable only in its journal.
pub const AUDIT_JOURNAL_LEVEL: u32 = 11;

// Level 12

/// A grant can allow Encapsulate and Decapsulate. Older nodes could not decode such a grant.
pub const ENCAPSULATION_GRANTS_LEVEL: u32 = 12;

/// The leader archives its log in the backup store, and new key material can wait for that.
pub const CONTINUOUS_BACKUP_LEVEL: u32 = 12;

/// KMIP objects exist.
pub const KMIP_LEVEL: u32 = 12;

/// A key converges after a split brain in which a losing side created or requested a replica.
pub const SPLIT_BRAIN_REPLICAS_LEVEL: u32 = 12;

/// An orphan sends its materials again to a region whose copy was re-created.
pub const RESENT_MATERIALS_LEVEL: u32 = 12;

// Level 13

/// The region records its backup store, and no other store covers its log.
pub const STORE_IDENTITY_LEVEL: u32 = 13;

/// Revocations follow callers between stand-in regions: any linked copy can disable the others, a failover keeps a
/// linked key disabled, and a block can apply to all regions.
pub const SHARED_REVOCATIONS_LEVEL: u32 = 13;

/// A KMIP object can be a key in the Opaque format, keep an imported identifier, or replace another key.
pub const KMIP_EXTENSIONS_LEVEL: u32 = 13;

/// An IAM user can have KMIP devices.
pub const KMIP_DEVICES_LEVEL: u32 = 13;

/// Regions record each other's KMIP coverage, reserve names, merge searches and forward changes.
pub const KMIP_QUORUM_LEVEL: u32 = 13;

/// The state holds certificate revocation lists.
pub const REVOCATION_LISTS_LEVEL: u32 = 13;

/// A tombstone remembers earlier incarnations of its copy, and passes on a handover that other copies may have missed.
pub const TOMBSTONE_HISTORY_LEVEL: u32 = 13;

/// A region can be a witness.
pub const WITNESS_LEVEL: u32 = 13;

/// The ordinary keys of an account can have copies in the stand-in partners.
pub const PROTECTION_LEVEL: u32 = 13;

/// A region stores the aliases that its stand-in partners have for multi-Region keys.
pub const PEER_ALIASES_LEVEL: u32 = 13;

/// Keys can be adopted from a previous KMS with their ids.
pub const ADOPTION_LEVEL: u32 = 13;

/// A failover does not generate the user of an access key again if the lost home has deleted or renamed it.
pub const GENERATED_USERS_LEVEL: u32 = 13;

// Level 14

/// A revocation survives every failover, return and restore that has a record of it.
pub const KEPT_REVOCATIONS_LEVEL: u32 = 14;

/// A deleted single-Region key can be recovered from the backup store, and so can be deleted more than once.
pub const KEY_RECOVERY_LEVEL: u32 = 14;

/// A resolution can retire a member or a former member, which then stays lost although it responds.
pub const RETIREMENT_LEVEL: u32 = 14;

/// The grants of a protected key replicate to all its copies.
pub const SHARED_GRANTS_LEVEL: u32 = 14;

/// Reading through can be paused, and its failed attempts are recorded. An adopted key can keep its old public key.
pub const MIGRATION_CHECKS_LEVEL: u32 = 14;

/// A successor creates, names and deletes the protected keys of a lost region, and a re-created site is fenced until it
/// has them.
pub const MANAGEMENT_LEVEL: u32 = 14;

/// An imported key can be protected. Its copies share its imports and deletions, and a successor accepts its material.
pub const PROTECTED_IMPORTS_LEVEL: u32 = 14;

/// A returning copy rejoins at the current primary, even if the role moves on before its claim arrives.
pub const REJOIN_AFTER_HANDOVER_LEVEL: u32 = 14;

/// A region without a copy does not yield if the key has had a primary since the claim's resolution.
/// An abandoned former primary therefore starts its waiting period without taking the role again.
pub const SINGLE_TAKEOVER_LEVEL: u32 = 14;

/// The tombstone of a protected key keeps its handover proofs, for a partner that has missed a failback.
pub const MISSED_FAILBACK_LEVEL: u32 = 14;

/// A claimant that has followed a newer record since its claim ignores the reply that its copy was deleted.
pub const OUTDATED_DELETION_REPORTS_LEVEL: u32 = 14;
