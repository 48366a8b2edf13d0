//! Limits on requests and on stored data. Each name includes its unit. Where AWS has a limit, the same value
//! is used.

/// Maximum plaintext size for a symmetric Encrypt, in bytes.
pub const PLAINTEXT_BYTES_MAX: usize = 4_096;

/// Maximum ciphertext size for Decrypt, in bytes.
pub const CIPHERTEXT_BYTES_MAX: usize = 6_144;

/// Maximum size of the message or digest for Sign, Verify, GenerateMac and VerifyMac, in bytes.
pub const MESSAGE_BYTES_MAX: usize = 4_096;

/// Maximum size of the signature for Verify and of the MAC for VerifyMac, in bytes.
pub const SIGNATURE_BYTES_MAX: usize = 6_144;

/// Maximum size of the public key for DeriveSharedSecret, in bytes.
pub const PUBLIC_KEY_BYTES_MAX: usize = 8_192;

/// How long an import token is valid, in milliseconds.
pub const IMPORT_TOKEN_VALIDITY_MS: u64 = 86_400_000;

/// How far in the future imported key material may expire, in days.
pub const IMPORTED_MATERIAL_VALIDITY_DAYS_MAX: u32 = 365;

/// Maximum number of bytes that GenerateRandom and GenerateDataKey return.
pub const RANDOM_BYTES_MAX: u32 = 1_024;

/// Maximum length of a key's description, in characters.
pub const DESCRIPTION_CHARS_MAX: usize = 8_192;

/// Maximum size of a key policy, in bytes.
pub const POLICY_BYTES_MAX: usize = 32_768;

/// Maximum combined size of a key's description, policy and tags, including those of replicas that are still
/// being created, in bytes. It exceeds what AWS KMS's individual limits allow in ASCII (60,160), and is low
/// enough for the key's row to fit in the image of release 0.5.0.
pub const KEY_TEXT_BYTES_MAX: usize = 73_728;

/// Maximum number of tags on a key.
pub const TAGS_PER_KEY_MAX: usize = 50;

/// Maximum length of a tag key, in characters.
pub const TAG_KEY_CHARS_MAX: usize = 128;

/// Maximum length of a tag value, in characters.
pub const TAG_VALUE_CHARS_MAX: usize = 256;

/// Maximum number of aliases per key.
pub const ALIASES_PER_KEY_MAX: usize = 50;

/// Maximum number of aliases per account and region. AWS allows 50 for each of 100,000 keys.
pub const ALIASES_PER_ACCOUNT_MAX: usize = 500_000;

/// Maximum number of keys per account and region.
pub const KEYS_PER_ACCOUNT_MAX: usize = 1_000_000;

/// Shortest and longest waiting period before deletion, in days.
pub const PENDING_WINDOW_DAYS: std::ops::RangeInclusive<u32> = 7..=30;

/// Default waiting period before deletion, in days.
pub const PENDING_WINDOW_DAYS_DEFAULT: u32 = 30;

/// Shortest and longest automatic rotation period, in days.
pub const ROTATION_PERIOD_DAYS: std::ops::RangeInclusive<u32> = 90..=2_560;

/// Default rotation period, in days.
pub const ROTATION_PERIOD_DAYS_DEFAULT: u32 = 365;

/// Maximum number of on-demand rotations over a key's lifetime.
pub const ON_DEMAND_ROTATIONS_MAX: u32 = 25;

/// Maximum number of replicas of a multi-Region key.
pub const REPLICAS_PER_KEY_MAX: usize = 32;

/// Maximum number of peers with which a region can be paired.
pub const PEER_REGIONS_MAX: usize = 32;

/// Maximum size of the council: one region and all of its peers.
pub const COUNCIL_MEMBERS_MAX: usize = PEER_REGIONS_MAX + 1;

/// Maximum length of an operator's reason for a resolution or a block, in characters.
pub const REASON_CHARS_MAX: usize = 256;

/// Maximum number of grant tokens in a request.
pub const GRANT_TOKENS_MAX: usize = 10;

/// Maximum number of cached replies per principal. The oldest are evicted first.
pub const ANSWERS_PER_PRINCIPAL_MAX: usize = 10_000;

/// How long a reply stays cached for retries, in milliseconds of log time.
pub const ANSWER_RETENTION_MS: u64 = 600_000;

/// Maximum length of a caller's request id, in bytes.
pub const REQUEST_ID_BYTES_MAX: usize = 128;

/// How long a handover may block DisableKey, ScheduleKeyDeletion and DeleteImportedKeyMaterial, in
/// milliseconds of log time.
pub const HANDOVER_WAIT_MS: u64 = 30_000;

/// Maximum number of keys that one Pulse changes. The rest wait for the next Pulse.
pub const KEYS_PER_PULSE_MAX: usize = 100;

/// Maximum number of key materials in a shipment. The rest follow in the next shipment.
pub const MATERIALS_PER_SHIPMENT_MAX: usize = 64;

/// Maximum number of handover proofs stored with a key. At this limit, the next handover must wait for the
/// replicas to catch up.
pub const HANDOVER_PROOFS_MAX: usize = 64;

/// Maximum length of the operation name in a request key, in bytes. AWS KMS's longest has 36.
pub const OPERATION_NAME_BYTES_MAX: usize = 64;

/// Maximum number of expired cached replies that one Pulse removes. The rest wait for the next Pulse.
pub const ANSWERS_PER_PULSE_MAX: usize = 2_000;

/// Maximum number of clock readings in a Pulse.
pub const READINGS_PER_PULSE_MAX: usize = 64;

/// How far log time may lag behind a node's clock before the node proposes a Pulse, in milliseconds. Must be
/// well below [`HANDOVER_WAIT_MS`], which is measured in log time.
pub const LOG_TIME_LAG_MS_MAX: u64 = 10_000;

/// Maximum number of tags in a TagResource or UntagResource request.
pub const TAGS_PER_REQUEST_MAX: usize = 50;

/// Maximum length of the description of imported key material, in characters.
pub const MATERIAL_DESCRIPTION_CHARS_MAX: usize = 256;

/// Maximum number of import tokens per key. The oldest are removed first.
pub const IMPORT_TOKENS_PER_KEY_MAX: usize = 16;

/// Maximum number of imported materials per key: the first, one per on-demand rotation, and one that is
/// pending rotation.
pub const IMPORTED_MATERIALS_PER_KEY_MAX: usize = ON_DEMAND_ROTATIONS_MAX as usize + 2;

/// Maximum terms of a protected key's imported materials. Each material has one for each site that has imported or
/// deleted it.
pub const IMPORT_TERMS_PER_KEY_MAX: usize = 512;

/// Maximum number of expired imported materials that one Pulse deletes. The rest wait for the next Pulse.
pub const EXPIRIES_PER_PULSE_MAX: usize = 100;

/// Maximum number of expired import tokens that one Pulse removes. The rest wait for the next Pulse.
pub const IMPORT_TOKENS_PER_PULSE_MAX: usize = 2_000;

/// Maximum number of key usages that one command records.
pub const KEY_USAGES_PER_COMMAND_MAX: usize = 1_000;

/// Maximum number of accounts in a region, including those replicated from other regions but not deleted
/// ones.
pub const ACCOUNTS_MAX: u64 = 10_000;

/// Maximum number of account rows in a region. Deleted accounts keep their rows, so that ids are not reused.
pub const ACCOUNT_ROWS_MAX: usize = 100_000;

/// Accounts that one resolution gives back. A page of such resolutions must fit into a response.
pub const ACCOUNTS_PER_FAILBACK_MAX: usize = 500;

/// Merged changes that a site lists for one returning region. It counts the others.
pub const MERGED_CHANGES_MAX: usize = 500;

/// Former homes that an account remembers.
pub const FORMER_HOMES_MAX: usize = COUNCIL_MEMBERS_MAX;

/// Maximum length of an account's name, in characters.
pub const ACCOUNT_NAME_CHARS_MAX: usize = 50;

/// Maximum number of access keys per user, not counting deleted ones. AWS IAM has the same limit.
pub const ACCESS_KEYS_PER_PRINCIPAL_MAX: u64 = 2;

/// Maximum number of access keys in a region, including those replicated from other regions but not deleted
/// ones.
pub const ACCESS_KEYS_MAX: u64 = 100_000;

/// Maximum number of access key rows in a region. Deleted access keys keep their rows, so that a delayed
/// record cannot restore them.
pub const ACCESS_KEY_ROWS_MAX: usize = 1_000_000;

/// Maximum length of a user or role name, in characters, as in AWS IAM.
pub const USER_NAME_CHARS_MAX: usize = 64;

/// Maximum number of users per account, as in AWS IAM.
pub const USERS_PER_ACCOUNT_MAX: usize = 5_000;

/// Maximum number of groups per account, as in AWS IAM.
pub const GROUPS_PER_ACCOUNT_MAX: usize = 300;

/// Maximum number of roles per account, as in AWS IAM.
pub const ROLES_PER_ACCOUNT_MAX: usize = 1_000;

/// Maximum number of managed policies per account, as in AWS IAM.
pub const POLICIES_PER_ACCOUNT_MAX: usize = 1_500;

/// Maximum number of IAM resource rows in a region. Deleted resources keep their rows, so that a delayed
/// record cannot restore them.
pub const IAM_ROWS_MAX: usize = 1_000_000;

/// Maximum length of the name of a group, managed policy or inline policy, in characters.
pub const IAM_NAME_CHARS_MAX: usize = 128;

/// Maximum length of an IAM path, in characters.
pub const IAM_PATH_CHARS_MAX: usize = 512;

/// Maximum number of managed policies attached to a user, group or role.
pub const ATTACHED_POLICIES_MAX: usize = 10;

/// Maximum number of groups to which a user belongs.
pub const GROUPS_PER_USER_MAX: usize = 10;

/// Maximum number of versions of a managed policy.
pub const POLICY_VERSIONS_MAX: usize = 5;

/// Maximum number of OIDC providers per account, as in AWS IAM.
pub const PROVIDERS_PER_ACCOUNT_MAX: usize = 100;

/// Maximum length of an OIDC provider's URL without `https://`, in characters.
pub const PROVIDER_ADDRESS_CHARS_MAX: usize = 255;

/// Maximum number of client ids (audiences) per OIDC provider.
pub const CLIENT_IDS_MAX: usize = 100;

/// Maximum length of a client id, in characters.
pub const CLIENT_ID_CHARS_MAX: usize = 255;

/// Maximum number of certificate thumbprints per OIDC provider.
pub const THUMBPRINTS_MAX: usize = 5;

/// Maximum size of an OIDC provider's JSON Web Key Set, in bytes.
pub const KEY_SET_BYTES_MAX: usize = 65_536;

/// Maximum combined size of the documents and description of an IAM resource, including white space, in
/// bytes.
pub const IAM_TEXT_BYTES_MAX: usize = 262_144;

/// Maximum number of grants per key, as in AWS KMS.
pub const GRANTS_PER_KEY_MAX: u64 = 50_000;

/// Maximum number of existing grants and ranges of ended grants that one log entry queues for one peer.
pub const GRANTS_QUEUED_PER_ENTRY_MAX: usize = 256;

/// The number of a key's ranges of ended grants from which a region accepts no more for grants that it does not know.
/// Correct regions stay below it, because they have about one range for each live or converted grant.
pub const ENDED_RANGES_PER_KEY_MAX: u64 = 4 * GRANTS_PER_KEY_MAX;

/// Maximum number of encryption context pairs in a grant constraint.
pub const GRANT_CONSTRAINT_PAIRS_MAX: usize = 8;

/// Maximum length of a grant's name, in characters.
pub const GRANT_NAME_CHARS_MAX: usize = 256;

/// Maximum number of entries in a region's deny list.
pub const BLOCKS_MAX: usize = 10_000;

/// Maximum number of blocks stored for one incarnation of a peer. It allows for a full deny list from the
/// peer's backup plus a full one that the peer recovered afterwards.
pub const PEER_BLOCKS_MAX: usize = 2 * BLOCKS_MAX;

/// Maximum combined size of the reason and operator name in a copy of a block, in bytes.
pub const PEER_BLOCK_TEXT_BYTES_MAX: usize = 2_048;

/// Maximum number of blocks that one command stores, discards or restores.
pub const BLOCKS_PER_COMMAND_MAX: usize = 128;

/// The length of a partner's queue from which it takes no further change that only adds access.
pub const QUEUED_ADDITIONS_MAX: usize = 10_000;

/// Maximum parcels that a region holds for one recipient.
pub const HELD_PARCELS_MAX: usize = 50_000;

/// Maximum size of those parcels, in bytes.
pub const HELD_PARCEL_BYTES_MAX: usize = 128 << 20;

/// Maximum policies of a lost region's key that a stand-in remembers having replaced.
pub const REPLACED_POLICIES_MAX: usize = 64;

/// Maximum number of keys or identities that one recovery command processes.
pub const KEYS_PER_SETTLEMENT_MAX: usize = 100;

/// Maximum number of waiting materials whose rows one report of backup progress removes.
pub const RELEASES_PER_COMMAND_MAX: usize = 4_096;

/// Maximum size of a KMIP object's value, in bytes.
pub const KMIP_VALUE_BYTES_MAX: usize = 8_192;

/// Maximum number of attributes that clients can set on a KMIP object.
pub const KMIP_ATTRIBUTES_MAX: usize = 64;

/// Maximum total size of the names and encoded values of those attributes, in bytes.
pub const KMIP_ATTRIBUTE_BYTES_MAX: usize = 4_096;

/// Maximum size of an imported KMIP identifier, in bytes.
pub const KMIP_IDENTIFIER_BYTES_MAX: usize = 256;

/// Maximum number of scopes that a region's KMIP coverage lists as exceptions. With more, it guarantees nothing.
pub const KMIP_EXCEPTIONS_MAX: usize = 256;

/// Maximum number of KMIP devices per IAM user.
pub const KMIP_DEVICES_PER_USER_MAX: usize = 64;

/// Maximum number of KMIP reservations that are stored for one region.
pub const KMIP_RESERVATIONS_MAX: usize = 256;

/// The total size of a region's certificate revocation lists. It fits about 10,000 certificates.
pub const REVOCATION_LISTS_BYTES_MAX: usize = 768 << 10;

/// Maximum size of the message with which a KMIP object is revoked, in bytes.
pub const KMIP_REVOCATION_BYTES_MAX: usize = 1_024;

/// The most callers whose last read through the previous KMS is kept for one key.
pub const READERS_PER_KEY_MAX: usize = 32;
