//! The kinds of rows, in one table. Names and values of rows, the maps of the state that hold them, their encoding and the
//! bytes of their keys are made of it.

/// Hands the macro `$adapter` every kind of row but the one about the region itself: its number, which orders the kinds and is
/// never used again; its name, with the fields of its value that tell it from others of its kind; its value; where a
/// state holds it; and the method that says what of it a wrapping key of the region opens, if anything.
#[macro_export]
macro_rules! every_row_kind {
    ($adapter:ident) => {
        $adapter! {
            /// A wrapping key.
            2 WrappingKey(id: WrappingKeyId) WrappingKeyRow in wrapping_keys wraps [];
            /// An HPKE key pair of this region.
            3 HpkeKey(id: HpkeKeyId) HpkeKeyRow in hpke_keys wraps [];
            /// A pinned peer region.
            4 Peer(name: RegionName) PeerRegion in peers wraps [];
            /// A key.
            5 Key(name: KeyName) Key in keys wraps [];
            /// A material of a key.
            6 Material(key: KeyName, material_id: MaterialId) Material in materials wraps [wrapped_parts];
            /// An alias.
            7 Alias(account: AccountId, alias: AliasName) Alias in aliases wraps [];
            /// A multi-Region key that was here and must not come back.
            8 Tombstone(key: KeyName) Tombstone in tombstones wraps [];
            /// Something a peer region has not acknowledged.
            9 Outbox(peer: RegionName, record: RecordId) OutboxRow in outbox wraps [];
            /// A remembered answer.
            10 Answer(principal: Principal, operation: String, request_id: String) Answer in answers wraps [];
            /// A key pair under which material of a key may be imported.
            11 ImportParameters(key: KeyName, id: ImportTokenId) ImportParameters in import_parameters wraps [wrapped_parts];
            /// When a key was last used.
            12 KeyUsage(key: KeyName) KeyUsageRow in key_usages wraps [];
            /// An account.
            13 Account(id: AccountId) Account in accounts wraps [];
            /// An access key.
            14 AccessKey(id: AccessKeyId) AccessKey in access_keys wraps [wrapped_parts];
            /// Where this region stands in deciding a resolution.
            15 Ballot(number: u64) $crate::model::council::BallotRow in ballots wraps [];
            /// A resolution of the council.
            16 Resolution(number: u64) $crate::model::council::Resolution in resolutions wraps [];
            /// A region that was lost once.
            17 Loss(region: RegionName) $crate::model::recovery::Loss in losses wraps [];
            /// Changes of a key that the loss of this region has undone.
            18 Aside(key: KeyName) $crate::model::recovery::ChangesAside in asides wraps [];
            /// A user, a group, a role, a managed policy or a provider of web identities.
            19 IamResource(id: IamId) $crate::model::iam::IamResource in iam_resources wraps [];
            /// What somebody may do with a key beside its policy.
            20 Grant(key: KeyName, id: GrantId) $crate::model::grant::Grant in grants wraps [];
            /// The keys with which a provider of web identities signs.
            21 ProviderKeys(id: IamId) $crate::model::iam::ProviderKeys in provider_keys wraps [];
            /// Somebody whom this region lets do nothing.
            22 Block(of: IdentityId) $crate::model::identity::Block in blocks wraps [];
            /// A copy of a peer region's block.
            23 PeerBlock(region: RegionName, tag: BlockTag) $crate::model::peer_blocks::PeerBlock in peer_blocks wraps [];
            /// The last use of an access key or role.
            24 LastUse(of: IdentityId) $crate::model::last_use::LastUse in last_uses wraps [];
        }
    };
}

/// Hands the macro `$adapter` the kinds of rows that have a home, the one region that changes them, and that all others follow:
/// the name of the kind, what its rows are told apart by, how the kind is called, and where a state holds it.
#[macro_export]
macro_rules! every_home_row {
    ($adapter:ident) => {
        $adapter! {
            /// An account.
            Account(AccountId) "account" in accounts;
            /// An access key.
            AccessKey(AccessKeyId) "access key" in access_keys;
            /// A user, a group, a role or a managed policy.
            IamResource(IamId) "IAM resource" in iam_resources;
        }
    };
}
