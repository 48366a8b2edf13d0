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
//! | 15 | 0.7.0 | Merged cancellations, identified deactivations, parcels, a call for each question, failback of accounts |
//! | 16 | 0.8.0 | No rule or format differs from level 15 yet |
//!
//! A node serves two levels: [`FEATURE_LEVEL`], and the *floor*, which is the newest level of the previous release
//! (`OLDEST_SERVED_LEVEL` in `kms-proto`). Below the floor, a node only replays its log and then raises its region.
//!
//! The rules of a released level never change, because stored logs are replayed with them. That is the only purpose
//! of the constants up to the floor, so they are private to this crate. Other crates can assume all their features.
//!
//! Every new command, stored field and changed rule belongs to the one unreleased level, [`FEATURE_LEVEL`]. Add a
//! constant for a changed rule at the end of this file. If another crate must know whether the rule applies, give
//! [`State`](crate::State) a method that is named after the feature. That level's rules and golden files may change
//! until it is released. The first commit after the release sets [`NEWEST_RELEASED_LEVEL`] to it.
//!
//! Two other tables refer to these numbers: [`every_command!`](crate::every_command) gives the level of each
//! command, and `crates/encoding/tests/golden/levels.txt` that of each stored field.

/// The newest feature level that this version supports.
pub const FEATURE_LEVEL: u32 = 16;

/// The newest feature level that a release supports. The rules and formats up to this level are frozen.
pub const NEWEST_RELEASED_LEVEL: u32 = 15;

// At most one level is unreleased.
const _: () = assert!(matches!(FEATURE_LEVEL - NEWEST_RELEASED_LEVEL, 0 | 1));

// Level 3

/// A replica stores the handover proofs that led to its record, because a claim may need them. A primary
/// stores the reason why a handover was declined. Shipments list the key materials known to the sender.
pub(crate) const FAILOVER_RECORDS_LEVEL: u32 = 3;

// Level 4

/// A key records its excluded replicas and its shared state at each failover, from which a returning region
/// computes its rolled-back changes.
pub(crate) const ROLLED_BACK_CHANGES_LEVEL: u32 = 4;

/// A lost region that was dismissed from the council is not recorded as returned.
pub(crate) const DISMISSED_STAY_LOST_LEVEL: u32 = 4;

/// An incarnation that was dismissed while it was lost cannot be admitted to the council again.
pub(crate) const ENDED_INCARNATIONS_LEVEL: u32 = 4;

/// Validating a chain of handover proofs considers every epoch that may have been held.
pub(crate) const ALL_EPOCHS_LEVEL: u32 = 4;

/// A waiting claim proceeds once every remaining elector has yielded.
pub(crate) const WAITING_CLAIMS_LEVEL: u32 = 4;

// Level 5

/// A key records the regions in which its replicas were permanently lost, and a replica can be created
/// disabled.
pub(crate) const LOST_COPIES_LEVEL: u32 = 5;

/// A copy records that it became primary without a majority, so that it can detect when its region has
/// abandoned that resolution.
pub(crate) const REVOKED_TAKEOVER_LEVEL: u32 = 5;

/// A region can permanently reject a new replica, and the primary then removes it from the replica set.
pub(crate) const DECLINES_LEVEL: u32 = 5;

/// A copy that yielded under one resolution stays bound by that under later resolutions.
pub(crate) const BINDING_YIELDS_LEVEL: u32 = 5;

// Level 6

/// A restored region can be readmitted to the council as a new incarnation.
pub(crate) const READMISSION_LEVEL: u32 = 6;

// Level 7

/// Users, groups, roles, policies and grants exist and are enforced.
pub(crate) const IAM_LEVEL: u32 = 7;

/// Regions that were all restored can re-form the council.
pub(crate) const REFORM_COUNCIL_LEVEL: u32 = 7;

/// Operators can abandon replicas.
pub(crate) const ABANDONMENT_LEVEL: u32 = 7;

// Level 8

/// The protocol allows for actions that a copy no longer remembers because it was restored or destroyed.
pub(crate) const FORGOTTEN_ACTIONS_LEVEL: u32 = 8;

// Level 9

/// A user that was generated for an older access key moves to a new home region together with that key.
pub(crate) const USER_FAILOVER_LEVEL: u32 = 9;

// Level 10

/// One peer is enough to fence a rolled-back region, if it shows that region's signature on a longer log.
pub(crate) const SIGNED_ROLLBACK_LEVEL: u32 = 10;

/// Every council member is notified when a key is deleted. The owner of a restored copy of a deleted key
/// cannot cancel that copy's deletion.
pub(crate) const DELETION_NOTICES_LEVEL: u32 = 10;

// Level 11

/// A primary keeps its handover proofs after an abandoned replica has acknowledged its notice, so that this
/// copy can still follow the primary if it returns from a loss.
pub(crate) const KEPT_PROOFS_LEVEL: u32 = 11;

/// A user, group, role or policy cannot be changed while another region is its home, even in its account's
/// home.
pub(crate) const IAM_HOME_LEVEL: u32 = 11;

/// Further built-in policies, such as `ReadOnlyAccess`, can be attached.
pub(crate) const COMMON_POLICIES_LEVEL: u32 = 11;

/// When two copies have yielded to each other after a split brain, the first in the order of succession
/// withdraws its yield and takes the primary role.
pub(crate) const MUTUAL_YIELD_LEVEL: u32 = 11;

/// A restored region records when it was restored.
pub(crate) const RESTORE_TIME_LEVEL: u32 = 11;

// Level 12

/// A key converges after a split brain in which a losing side created or requested a replica.
pub(crate) const SPLIT_BRAIN_REPLICAS_LEVEL: u32 = 12;

/// An orphan sends its materials again to a region whose copy was re-created.
pub(crate) const RESENT_MATERIALS_LEVEL: u32 = 12;

// Level 13

/// Revocations follow callers between stand-in regions: any linked copy can disable the others, a failover keeps a
/// linked key disabled, and a block can apply to all regions.
pub(crate) const SHARED_REVOCATIONS_LEVEL: u32 = 13;

/// A tombstone remembers earlier incarnations of its copy, and passes on a handover that other copies may have missed.
pub(crate) const TOMBSTONE_HISTORY_LEVEL: u32 = 13;

/// The ordinary keys of an account can have copies in the stand-in partners.
pub(crate) const PROTECTION_LEVEL: u32 = 13;

/// A region stores the aliases that its stand-in partners have for multi-Region keys.
pub(crate) const PEER_ALIASES_LEVEL: u32 = 13;

/// A failover does not generate the user of an access key again if the lost home has deleted or renamed it.
pub(crate) const GENERATED_USERS_LEVEL: u32 = 13;

// Level 14

/// A revocation survives every failover, return and restore that has a record of it.
pub(crate) const KEPT_REVOCATIONS_LEVEL: u32 = 14;

/// A deleted single-Region key can be recovered from the backup store, and so can be deleted more than once.
pub(crate) const KEY_RECOVERY_LEVEL: u32 = 14;

/// A resolution can retire a member or a former member, which then stays lost although it responds.
pub(crate) const RETIREMENT_LEVEL: u32 = 14;

/// The grants of a protected key replicate to all its copies.
pub(crate) const SHARED_GRANTS_LEVEL: u32 = 14;

/// A successor creates, names and deletes the protected keys of a lost region, and a re-created site is fenced until it
/// has them.
pub(crate) const MANAGEMENT_LEVEL: u32 = 14;

/// An imported key can be protected. Its copies share its imports and deletions, and a successor accepts its material.
pub(crate) const PROTECTED_IMPORTS_LEVEL: u32 = 14;

/// A returning copy rejoins at the current primary, even if the role moves on before its claim arrives.
pub(crate) const REJOIN_AFTER_HANDOVER_LEVEL: u32 = 14;

/// A region without a copy does not yield if the key has had a primary since the claim's resolution.
/// An abandoned former primary therefore starts its waiting period without taking the role again.
pub(crate) const SINGLE_TAKEOVER_LEVEL: u32 = 14;

/// The tombstone of a protected key keeps its handover proofs, for a partner that has missed a failback.
pub(crate) const MISSED_FAILBACK_LEVEL: u32 = 14;

/// A claimant that has followed a newer record since its claim ignores the reply that its copy was deleted.
pub(crate) const OUTDATED_DELETION_REPORTS_LEVEL: u32 = 14;

// Level 15

/// The deletion of a protected key has an id, and all copies merge its cancellation. It completes only once every
/// holder has answered. A deletion or an EnableKey that does not survive a failover is listed.
pub(crate) const CANCELLATIONS_LEVEL: u32 = 15;

/// Every deactivation of an identity has an id, and a fenced region remembers which ordinary keys it has disabled.
pub(crate) const IDENTIFIED_STATUS_LEVEL: u32 = 15;

/// A change that a stand-in partner misses is left with the other members, and a stand-in knows the settings of its
/// partners' multi-Region keys.
pub(crate) const PARCELS_LEVEL: u32 = 15;

/// A restored region stays fenced until its lost revocations are decided, and applies an accepted one when its subject
/// arrives. The old nodes of a restored region can fence themselves on the word of the backup store.
pub(crate) const DECIDED_REVOCATIONS_LEVEL: u32 = 15;

/// A multi-Region key, a KMIP object, an imported key, a key in an external key store and the protected key of a dismissed
/// site can be recovered too.
pub(crate) const WIDER_RECOVERY_LEVEL: u32 = 15;

/// An account remembers its former homes, and a resolution can give it back to one. A dispute about the status of an
/// identity travels with its record.
pub(crate) const ACCOUNT_FAILBACK_LEVEL: u32 = 15;

/// A site lists the revocations and the new access keys that it has merged from a returning region.
pub(crate) const MERGED_CHANGES_LEVEL: u32 = 15;

/// A claimant does not ask a witness, which would always yield.
pub(crate) const IMPLIED_YIELDS_LEVEL: u32 = 15;

/// The owner of a protected key that has not changed since the failover rejoins it without a claim.
pub(crate) const REJOINING_LEVEL: u32 = 15;
