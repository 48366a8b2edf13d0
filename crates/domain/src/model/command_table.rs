//! The table of all commands. The `Command` enum, its encoding and the dispatch to handlers are generated
//! from it.

/// Hands the macro `$adapter` every command: the feature level that a region must have before it may enter its log; its name,
/// with what it carries, and the message around that, if there is one; the fields of what it carries, where that has its name;
/// and its handler, with whether it looks at the proposal around it. The enum, its encoding and what calls the handlers are
/// made of it.
#[macro_export]
macro_rules! every_command {
    ($adapter:ident) => {
        $adapter! {
            /// First command of a region's life.
            0 Bootstrap(Bootstrap) {
                cluster, region, incarnation, wrapping_key, hpke_key, signing_public, signing_private_wrapped,
                feature_level
            } by bootstrap::handle();
            /// Moves log time.
            1 Pulse(Pulse) { readings } by pulse::handle();
            /// All nodes support these semantics.
            0 RaiseFeatureLevel(RaiseFeatureLevel) { level } by raise_feature_level::handle();
            /// CreateKey.
            1 CreateKey(Box<CreateKey>) {
                name, spec, usage, origin, description, policy, tags, multi_region, material
            } by create_key::handle(proposal);
            /// EnableKey.
            1 EnableKey(KeyName) by enable_key::handle();
            /// DisableKey.
            1 DisableKey(KeyName) by disable_key::handle();
            /// UpdateKeyDescription.
            1 UpdateKeyDescription(UpdateKeyDescription) { key, description } by update_key_description::handle();
            /// PutKeyPolicy.
            2 PutKeyPolicy(PutKeyPolicy) { key, policy } by put_key_policy::handle();
            /// ScheduleKeyDeletion.
            1 ScheduleKeyDeletion(ScheduleKeyDeletion) {
                key, pending_window_days
            } by schedule_key_deletion::handle(proposal);
            /// CancelKeyDeletion.
            1 CancelKeyDeletion(KeyName) by cancel_key_deletion::handle();
            /// CreateAlias.
            1 CreateAlias(SetAlias) by create_alias::handle(proposal);
            /// UpdateAlias.
            1 UpdateAlias(SetAlias) by update_alias::handle(proposal);
            /// DeleteAlias.
            1 DeleteAlias(DeleteAlias) { account, alias } by delete_alias::handle();
            /// TagResource.
            1 TagResource(TagResource) { key, tags } by tag_resource::handle();
            /// UntagResource.
            1 UntagResource(UntagResource) { key, tag_keys } by untag_resource::handle();
            /// EnableKeyRotation.
            1 EnableKeyRotation(EnableKeyRotation) { key, period_days } by enable_key_rotation::handle();
            /// DisableKeyRotation.
            1 DisableKeyRotation(KeyName) by disable_key_rotation::handle();
            /// RotateKeyOnDemand.
            1 RotateKeyOnDemand(RotateKey) by rotate_key_on_demand::handle(proposal);
            /// The rotation period ended and the leader made material.
            1 RotateKeyAutomatically(RotateKey) by rotate_key_automatically::handle(proposal);
            /// ReplicateKey, on the primary.
            1 ReplicateKey(Box<ReplicateKey>) {
                key, region, incarnation, description, policy, tags
            } by replicate_key::handle(proposal);
            /// UpdatePrimaryRegion, on the primary.
            1 UpdatePrimaryRegion(UpdatePrimaryRegion) {
                key, target, proof
            } by update_primary_region::handle(proposal);
            /// A record from another region.
            1 AcceptShipment(Box<Shipment<WrappedMaterial>>) by accept_shipment::handle(proposal);
            /// What a peer said to a record shipped to it.
            1 NoteReceipt(Box<Receipt>) by record_receipt::handle(proposal);
            /// An administrator pins a region, or renews what is pinned.
            1 PairRegion(Box<PeerRegion>) by pair_region::handle(proposal);
            /// An administrator unpins a region that holds no replica and no primary of a key here.
            1 UnpairRegion(RegionName) in RegionRef by unpair_region::handle(proposal);
            /// Ships everything to this peer again; resynchronizes after a restore.
            1 MarkAllDirty(RegionName) in RegionRef by mark_all_dirty::handle(proposal);
            /// A new HPKE key pair of this region becomes the one peers seal to.
            1 AddHpkeKey(Box<HpkeKeyRow>) by add_hpke_key::handle(proposal);
            /// A pinned region has a new HPKE key, signed by its pinned signing key.
            1 RenewPeerHpkeKey(Box<RenewPeerHpkeKey>) {
                peer, incarnation, hpke_key, hpke_public, hpke_valid_until
            } by renew_peer_hpke_key::handle();
            /// GetParametersForImport made a key pair.
            1 PutImportParameters(Box<ImportParameters>) by put_import_parameters::handle();
            /// ImportKeyMaterial.
            1 ImportKeyMaterial(Box<ImportKeyMaterial>) {
                key, token, request_sha256, import_type, matched, material, commitment, expires, description
            } by import_key_material::handle();
            /// DeleteImportedKeyMaterial.
            1 DeleteImportedKeyMaterial(DeleteImportedKeyMaterial) {
                key, material_id
            } by delete_imported_key_material::handle();
            /// RotateKeyOnDemand of an imported key.
            1 RotateToImportedMaterial(KeyName) by rotate_to_imported_material::handle(proposal);
            /// Nodes say when keys were last used.
            1 NoteKeyUsage(NoteKeyUsage) { usages } by record_key_usage::handle();
            /// An operator makes an account.
            1 CreateAccount(CreateAccount) { id, name } by create_account::handle(proposal);
            /// An operator disables an account or enables it again.
            1 SetAccountStatus(SetAccountStatus) { id, enabled } by set_account_status::handle();
            /// An operator deletes an account.
            1 DeleteAccount(AccountId) by delete_account::handle();
            /// An operator makes an access key.
            1 CreateAccessKey(Box<CreateAccessKey>) { id, principal, secret, user } by create_access_key::handle(proposal);
            /// An operator disables an access key or enables it again.
            1 SetAccessKeyStatus(SetAccessKeyStatus) { id, enabled } by set_access_key_status::handle();
            /// An operator deletes an access key.
            1 DeleteAccessKey(AccessKeyId) by delete_access_key::handle();
            /// An account or an access key from its home region.
            1 AcceptIdentity(Box<IdentityShipment<WrappedMaterial>>) by accept_identity::handle();
            /// What a peer said to an account or an access key shipped to it.
            1 NoteIdentityReceipt(Box<IdentityReceipt>) by record_identity_receipt::handle();
            /// A region that wants a resolution asks this one to take part in no lower ballot.
            2 PledgeBallot(PledgeBallot) by ballots::promise();
            /// It asks for this region's vote.
            2 VoteForMotion(Box<VoteForMotion>) by ballots::vote();
            /// A resolution of the council.
            2 AdoptResolution(Box<Resolution>) by adopt_resolution::handle();
            /// The leader has found keys to which a lost region matters.
            3 SettleLoss(SettleLoss) { keys } by settle_loss::handle(proposal);
            /// The heir of lost homes takes them over.
            3 TakeHomes(TakeHomes) { resolution, identities } by take_homes::handle();
            /// A lost region has returned.
            3 NoteReturn(RegionName) in RegionRef by record_return::handle();
            /// An operator lets rotations go on without the replicas in a region that does not answer.
            4 ExcludeReplicas(ExcludeReplicas) { region, keys } by exclude_replicas::handle(proposal);
            /// An operator asks for what the loss of this region has undone again, or lets it go.
            4 SettleAside(SettleAside) { key, adopts, lives } by settle_rolled_back::handle(proposal);
            /// An operator ends what regions have decided without each other.
            4 JoinCouncil(Box<JoinCouncil>) { resolutions } by join_council::handle();
            /// An operator has replicas made again in a region that was lost for good.
            5 RemakeReplicas(RemakeReplicas) { region, keys, incarnation, as_primary } by remake_replicas::handle();
            /// A restored region has been told what it missed, or operators go on without that.
            6 LiftFence(LiftFence) { alone } by lift_fence::handle();
            /// Another region has seen a newer state of this one.
            6 NoteDoubt(RegionName) in RegionRef by record_rollback::handle();
            /// A user, a group, a role or a managed policy is made, changed or deleted.
            7 PutIamResource(Box<IamResource>) by put_iam_resource::handle();
            /// CreateGrant.
            7 CreateGrant(Box<Grant>) by create_grant::handle();
            /// RetireGrant and RevokeGrant.
            7 EndGrant(EndGrant) { key, id } by end_grant::handle();
            /// An operator gives up replicas that will never return.
            7 AbandonReplicas(AbandonReplicas) { region, keys } by abandon_replicas::handle(proposal);
            /// A provider of web identities has told its keys.
            7 PutProviderKeys(Box<ProviderKeys>) by put_provider_keys::handle();
            /// An operator blocks somebody in this region.
            7 BlockIdentity(Box<Block>) by block_identity::block();
            /// An operator ends a block.
            7 UnblockIdentity(IdentityId) by block_identity::unblock();
            /// A service's key of an account.
            8 CreateServiceKey(Box<CreateServiceKey>) { key, alias } by create_service_key::handle(proposal);
            /// An operator links a copy of a multi-Region key, or unlinks it.
            8 LinkKey(LinkKey) { key, links } by link_key::handle();
            /// An operator lets the owner of a key that came back with a backup cancel its deletion.
            10 ReprieveKey(KeyName) by cancel_key_deletion::reprieve();
            /// Records when access keys and roles were last used.
            11 RecordLastUses(RecordLastUses) { uses } by record_last_uses::handle();
            /// A peer region updates the copy of its blocks that this region stores.
            11 UpdatePeerBlocks(UpdatePeerBlocks) { region, store, discard } by update_peer_blocks::handle();
            /// A peer region has returned blocks that were in force here before a restore.
            11 RestoreBlocks(RestoreBlocks) { blocks } by restore_blocks::handle();
        }
    };
}
