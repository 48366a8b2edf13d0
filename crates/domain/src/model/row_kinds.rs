//! The table of all kinds of rows. `Row`, `RowKey`, the maps in `State` and the row encoding are generated
//! from it.

/// Invokes the macro `$adapter` with every kind of row except the region's own. Each entry has, in order:
///
/// - the kind's number, which determines its sort order and is never reused;
/// - its name, and the fields that form its key;
/// - its value type;
/// - after `in`, the field of `State` that holds the rows;
/// - after `wraps`, the method that returns the row's wrapped secrets, if it has any.
#[macro_export]
macro_rules! every_row_kind {
    ($adapter:ident) => {
        $adapter! {
            /// A key that wraps stored secrets, and is itself wrapped by the root key.
            2 WrappingKey(id: WrappingKeyId) WrappingKeyRow in wrapping_keys wraps [];
            /// An HPKE key pair of this region.
            3 HpkeKey(id: HpkeKeyId) HpkeKeyRow in hpke_keys wraps [];
            /// A pinned peer region.
            4 Peer(name: RegionName) PeerRegion in peers wraps [];
            /// A KMS key's metadata. Its materials are separate rows.
            5 Key(name: KeyName) Key in keys wraps [];
            /// A material of a key.
            6 Material(key: KeyName, material_id: MaterialId) Material in materials wraps [wrapped_parts];
            /// An alias, which names a key of its account.
            7 Alias(account: AccountId, alias: AliasName) Alias in aliases wraps [];
            /// A deleted multi-Region key, which a delayed record must not re-create.
            8 Tombstone(key: KeyName) Tombstone in tombstones wraps [];
            /// A record that a peer has not acknowledged.
            9 Outbox(peer: RegionName, record: RecordId) OutboxRow in outbox wraps [];
            /// A cached reply, for retries.
            10 Answer(principal: Principal, operation: std::sync::Arc<str>, request_id: std::sync::Arc<str>) Answer in answers wraps [];
            /// An import token with its key pair.
            11 ImportParameters(key: KeyName, id: ImportTokenId) ImportParameters in import_parameters wraps [wrapped_parts];
            /// When a key was last used.
            12 KeyUsage(key: KeyName) KeyUsageRow in key_usages wraps [];
            /// An account, which owns keys and identities. The row remains after deletion.
            13 Account(id: AccountId) Account in accounts wraps [];
            /// An access key with its wrapped secret. The row remains after deletion.
            14 AccessKey(id: AccessKeyId) AccessKey in access_keys wraps [wrapped_parts];
            /// This region's Paxos acceptor state for a resolution.
            15 Ballot(number: u64) $crate::model::council::BallotRow in ballots wraps [];
            /// A resolution of the council.
            16 Resolution(number: u64) $crate::model::council::Resolution in resolutions wraps [];
            /// A region that the council has declared lost at least once.
            17 Loss(region: RegionName) $crate::model::recovery::Loss in losses wraps [];
            /// Changes to a key that a failover away from this region rolled back.
            18 Aside(key: KeyName) $crate::model::recovery::RolledBackChanges in rolled_back_changes wraps [];
            /// A user, group, role, managed policy or OIDC provider.
            19 IamResource(id: IamId) $crate::model::iam::IamResource in iam_resources wraps [];
            /// A grant on a key.
            20 Grant(key: KeyName, id: GrantId) $crate::model::grant::Grant in grants wraps [];
            /// The signing keys of an OIDC provider.
            21 ProviderKeys(id: IamId) $crate::model::iam::ProviderKeys in provider_keys wraps [];
            /// An entry in this region's deny list.
            22 Block(of: IdentityId) $crate::model::identity::Block in blocks wraps [];
            /// A copy of a peer region's block.
            23 PeerBlock(region: RegionName, tag: BlockTag) $crate::model::peer_blocks::PeerBlock in peer_blocks wraps [];
            /// The last use of an access key or role.
            24 LastUse(of: IdentityId) $crate::model::last_use::LastUse in last_uses wraps [];
            /// A custom key store with its wrapped password or credential.
            100 KeyStore(id: KeyStoreId) $crate::model::key_store::KeyStore in key_stores wraps [wrapped_parts];
            /// A deleted HSM key, whose objects the nodes destroy in every HSM.
            101 DeletedHsmKey(store: KeyStoreId, key: KeyName) $crate::model::key_store::DeletedHsmKey in deleted_hsm_keys wraps [];
            /// The number of encryptions under an HSM key.
            102 EncryptionCount(key: KeyName) $crate::model::key_store::EncryptionCount in encryption_counts wraps [];
            /// A proxy store, with its offered keys and its wrapped credentials.
            120 ProxyStore(name: String) $crate::model::proxy_store::ProxyStore in proxy_stores wraps [wrapped_parts];
            /// The progress of wrapping key rotation, root key rotation and destruction.
            130 KeyHierarchy(number: u64) $crate::model::key_hierarchy::KeyHierarchy in key_hierarchy wraps [wrapped_parts];
            /// The replication endpoints that this region or a peer has published.
            180 Endpoints(region: RegionName) $crate::model::endpoints::PublishedEndpoints in endpoints wraps [];
            /// Key material that is neither in the backup store nor in another region yet.
            190 WaitingMaterial(key: KeyName, material_id: MaterialId) $crate::model::backup::WaitingMaterial in waiting_materials wraps [];
            /// The KMIP coverage and reservations of this region or a peer.
            210 KmipRegion(region: RegionName) $crate::model::kmip_regions::KmipRegion in kmip_regions wraps [];
            /// A certificate revocation list.
            211 RevocationList(id: [u8; 32]) $crate::model::revocation_lists::RevocationList in revocation_lists wraps [];
            /// The regions that get copies of an account's ordinary keys.
            212 ProtectedAccount(account: AccountId) $crate::model::protection::ProtectedAccount in protected_accounts wraps [];
            /// A stand-in partner's alias of a multi-Region key.
            213 PeerAlias(region: RegionName, account: AccountId, alias: AliasName) $crate::model::peer_aliases::PeerAlias in peer_aliases wraps [];
            /// A key that was adopted from a previous KMS. The row remains after deletion.
            214 Adoption(key: KeyName) $crate::model::adoption::Adoption in adoptions wraps [];
            /// An account's use of the previous KMS of a region.
            219 ReadThrough(region: RegionName, account: AccountId) $crate::model::adoption::ReadThrough in read_throughs wraps [];
            /// A revocation that a restore has undone.
            230 LostRevocation(id: u64) $crate::model::lost_revocations::LostRevocation in lost_revocations wraps [];
            /// Revoked or retired grants of a protected key.
            232 EndedGrants(key: KeyName, first: GrantId) $crate::model::grant::EndedGrants in ended_grants wraps [];
            /// A peer whose feature level is too low for grants.
            233 PausedGrants(peer: RegionName) $crate::model::grant::PausedGrants in paused_grants wraps [];
            /// The exchange of parcels with a stand-in partner.
            244 Exchange(peer: RegionName) $crate::model::parcels::Exchange in exchanges wraps [];
            /// A change that a stand-in partner has not acknowledged.
            245 QueuedChange(peer: RegionName, kind: $crate::model::parcels::ChangeKind, record: RecordId) $crate::model::parcels::QueuedChange in queued_changes wraps [];
            /// An encrypted parcel that one site has left here for another.
            246 HeldParcel(to: RegionName, from: RegionName, through: u64) $crate::model::parcels::HeldParcel in held_parcels wraps [];
            /// The settings of a stand-in partner's copy of a multi-Region key.
            247 PeerKey(region: RegionName, key: KeyName) $crate::model::peer_keys::PeerKey in peer_keys wraps [];
            /// A grant on such a copy.
            248 PeerGrant(region: RegionName, key: KeyName, id: GrantId) $crate::model::peer_keys::PeerGrant in peer_grants wraps [];
        }
    };
}

/// Invokes the macro `$adapter` with every kind of row that has a home region. Each entry has the kind's
/// name, its id type, its label in messages, and the field of `State` that holds the rows.
#[macro_export]
macro_rules! every_home_row {
    ($adapter:ident) => {
        $adapter! {
            /// An account, which owns keys and identities.
            Account(AccountId) "account" in accounts;
            /// An access key, with which a principal signs requests.
            AccessKey(AccessKeyId) "access key" in access_keys;
            /// A user, group, role, managed policy or OIDC provider.
            IamResource(IamId) "IAM resource" in iam_resources;
        }
    };
}
