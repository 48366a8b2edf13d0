//! The table of all commands. The `Command` enum, its encoding and the dispatch to handlers are generated
//! from it.

/// The possible effect of a command on existing access.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommandAccess {
    /// It takes no access away, although it may add some.
    Keeps,
    /// It takes no access away itself, but a region must accept it even with full disks: it delivers,
    /// confirms or corrects revocations, or keeps stored keys usable. Repeating it must not make the state
    /// grow.
    Assists,
    /// It can add or remove access, depending on its content.
    Edits,
    /// It only deletes, removes or disables something that can give access.
    Removes,
}

/// Invokes the macro `$adapter` with the table of all commands. Each entry has, in order:
///
/// - the feature level that a region needs before the command may enter its log;
/// - whether it can take access away, as a [`CommandAccess`](crate::model::command::CommandAccess);
/// - the command's name and payload type;
/// - after `in`, the protobuf message that wraps the payload, if there is one;
/// - in braces, the payload's fields, if its struct and its message are named after the command and have the
///   same field names;
/// - after `by`, the handler, with `proposal` if the handler also receives the whole proposal.
#[macro_export]
macro_rules! every_command {
    ($adapter:ident) => {
        $adapter! {
            /// Creates the region.
            0 Keeps Bootstrap(Bootstrap) {
                cluster, region, incarnation, wrapping_key, hpke_key, signing_public, signing_private_wrapped,
                feature_level, is_witness
            } by bootstrap::handle();
            /// Advances log time.
            1 Assists Pulse(Pulse) { readings } by pulse::handle();
            /// Raises the feature level to one that all nodes support.
            0 Keeps RaiseFeatureLevel(RaiseFeatureLevel) { level } by raise_feature_level::handle();
            /// CreateKey.
            1 Keeps CreateKey(Box<CreateKey>) {
                name, spec, usage, origin, description, policy, tags, multi_region, material
            } by create_key::handle(proposal);
            /// EnableKey.
            1 Keeps EnableKey(KeyName) by enable_key::handle();
            /// DisableKey.
            1 Removes DisableKey(KeyName) by disable_key::handle(proposal);
            /// UpdateKeyDescription.
            1 Keeps UpdateKeyDescription(UpdateKeyDescription) { key, description } by update_key_description::handle();
            /// PutKeyPolicy.
            2 Edits PutKeyPolicy(PutKeyPolicy) { key, policy } by put_key_policy::handle();
            /// ScheduleKeyDeletion.
            1 Removes ScheduleKeyDeletion(ScheduleKeyDeletion) {
                key, pending_window_days
            } by schedule_key_deletion::handle(proposal);
            /// CancelKeyDeletion.
            1 Keeps CancelKeyDeletion(KeyName) by cancel_key_deletion::handle();
            /// CreateAlias.
            1 Keeps CreateAlias(SetAlias) by create_alias::handle(proposal);
            /// UpdateAlias.
            1 Edits UpdateAlias(SetAlias) by update_alias::handle(proposal);
            /// DeleteAlias.
            1 Removes DeleteAlias(DeleteAlias) { account, alias } by delete_alias::handle();
            /// TagResource.
            1 Edits TagResource(TagResource) { key, tags } by tag_resource::handle();
            /// UntagResource.
            1 Removes UntagResource(UntagResource) { key, tag_keys } by untag_resource::handle();
            /// EnableKeyRotation.
            1 Keeps EnableKeyRotation(EnableKeyRotation) { key, period_days } by enable_key_rotation::handle();
            /// DisableKeyRotation.
            1 Assists DisableKeyRotation(KeyName) by disable_key_rotation::handle();
            /// RotateKeyOnDemand.
            1 Keeps RotateKeyOnDemand(RotateKey) by rotate_key_on_demand::handle(proposal);
            /// Rotates a key whose rotation period has ended, to material that the leader generated.
            1 Keeps RotateKeyAutomatically(RotateKey) by rotate_key_automatically::handle(proposal);
            /// ReplicateKey, on the primary.
            1 Keeps ReplicateKey(Box<ReplicateKey>) {
                key, region, incarnation, description, policy, tags
            } by replicate_key::handle(proposal);
            /// UpdatePrimaryRegion, on the primary.
            1 Keeps UpdatePrimaryRegion(UpdatePrimaryRegion) {
                key, target, proof
            } by update_primary_region::handle();
            /// The same for a batch of keys.
            15 Keeps BeginHandovers(BeginHandovers) { handovers } by update_primary_region::handle_batch();
            /// Applies a shipment about a key from another region.
            1 Edits AcceptShipment(Box<Shipment<WrappedMaterial>>) by accept_shipment::handle(proposal);
            /// Records a peer's receipt for a shipment about a key.
            1 Assists NoteReceipt(Box<Receipt>) by record_receipt::handle(proposal);
            /// Pins a peer region's identity, or updates the pinned identity.
            1 Keeps PairRegion(Box<PeerRegion>) by pair_region::handle(proposal);
            /// Removes a peer that holds no copy of any key in this region.
            1 Removes UnpairRegion(RegionName) in RegionRef by unpair_region::handle(proposal);
            /// Queues every record for a peer again, for example to resynchronize it after a restore.
            1 Keeps MarkAllDirty(RegionName) in RegionRef by mark_all_dirty::handle(proposal);
            /// Adds an HPKE key pair, to which peers encrypt secrets for this region from now on.
            1 Keeps AddHpkeKey(Box<HpkeKeyRow>) by add_hpke_key::handle(proposal);
            /// Records a peer's new HPKE key, which its pinned signing key has signed.
            1 Keeps RenewPeerHpkeKey(Box<RenewPeerHpkeKey>) {
                peer, incarnation, hpke_key, hpke_public, hpke_valid_until
            } by renew_peer_hpke_key::handle();
            /// Stores the key pair that GetParametersForImport generated.
            1 Keeps PutImportParameters(Box<ImportParameters>) by put_import_parameters::handle();
            /// ImportKeyMaterial.
            1 Keeps ImportKeyMaterial(Box<ImportKeyMaterial>) {
                key, token, request_sha256, import_type, matched, material, commitment, expires, description
            } by import_key_material::handle();
            /// DeleteImportedKeyMaterial.
            1 Removes DeleteImportedKeyMaterial(DeleteImportedKeyMaterial) {
                key, material_id
            } by delete_imported_key_material::handle();
            /// RotateKeyOnDemand of an imported key.
            1 Keeps RotateToImportedMaterial(KeyName) by rotate_to_imported_material::handle(proposal);
            /// Records when keys were last used.
            1 Keeps NoteKeyUsage(NoteKeyUsage) { usages } by record_key_usage::handle();
            /// Creates an account.
            1 Keeps CreateAccount(CreateAccount) { id, name } by create_account::handle(proposal);
            /// Creates an account that opts out of protection by default.
            15 Keeps CreateUnprotectedAccount(CreateAccount) by create_account::unprotected(proposal);
            /// Enables or disables an account.
            1 Edits SetAccountStatus(SetAccountStatus) { id, enabled } by set_account_status::handle();
            /// Deletes an account.
            1 Removes DeleteAccount(AccountId) by delete_account::handle();
            /// Creates an access key.
            1 Keeps CreateAccessKey(Box<CreateAccessKey>) {
                id, principal, secret, user, creator
            } by create_access_key::handle(proposal);
            /// Enables or disables an access key.
            1 Edits SetAccessKeyStatus(SetAccessKeyStatus) { id, enabled } by set_access_key_status::handle();
            /// Deletes an access key.
            1 Removes DeleteAccessKey(AccessKeyId) by delete_access_key::handle();
            /// Applies a shipment about an identity from another region.
            1 Edits AcceptIdentity(Box<IdentityShipment<WrappedMaterial>>) by accept_identity::handle();
            /// Records a peer's receipt for a shipment about an identity.
            1 Assists NoteIdentityReceipt(Box<IdentityReceipt>) by record_identity_receipt::handle();
            /// Promises a proposer to reject lower ballots (Paxos phase 1).
            2 Assists PledgeBallot(PledgeBallot) by ballots::promise();
            /// Votes for a proposed resolution (Paxos phase 2).
            2 Assists VoteForMotion(Box<VoteForMotion>) by ballots::vote();
            /// Stores a resolution that the council has decided.
            2 Edits AdoptResolution(Box<Resolution>) by adopt_resolution::handle();
            /// Starts or advances the failover of keys that the loss of a region affects.
            3 Keeps SettleLoss(SettleLoss) { keys } by settle_loss::handle(proposal);
            /// Takes over identities whose home region was lost.
            3 Keeps TakeHomes(TakeHomes) { resolution, identities } by take_homes::handle();
            /// Records that a lost region has returned.
            3 Keeps NoteReturn(RegionName) in RegionRef by record_return::handle();
            /// Lets rotations proceed without the replicas in an unreachable region.
            4 Assists ExcludeReplicas(ExcludeReplicas) { region, keys } by exclude_replicas::handle(proposal);
            /// Reapplies or discards changes that a failover rolled back.
            4 Edits SettleAside(SettleAside) by settle_rolled_back::handle(proposal);
            /// Adopts or discards the values that a returning region had given to a row's settings.
            14 Edits SettleDisputes(SettleDisputes) by settle_disputes::handle();
            /// Resolves a split brain by adopting the other side's resolutions.
            4 Edits JoinCouncil(Box<JoinCouncil>) { resolutions } by join_council::handle();
            /// Re-creates replicas that were permanently lost with their region.
            5 Keeps RemakeReplicas(RemakeReplicas) {
                region, keys, incarnation, as_primary
            } by remake_replicas::handle();
            /// Lifts the fence after a restored region has caught up, or when operators force it.
            6 Keeps LiftFence(LiftFence) { alone } by lift_fence::handle();
            /// Applies or discards a revocation that a restore has undone.
            14 Edits SettleLostRevocation(SettleLostRevocation) {
                id, applies
            } by settle_lost_revocation::handle(proposal);
            /// Records that a peer has seen a newer state of this region, which indicates a rollback.
            6 Assists NoteDoubt(RegionName) in RegionRef by record_rollback::handle();
            /// Fences this region, because the council dismissed it while it was lost.
            14 Assists RecordDismissal(RecordDismissal) { resolution } by record_rollback::dismissal();
            /// Fences this region, because a restored incarnation took over its backup store while it was down.
            15 Assists RecordRestoredCopy(RecordRestoredCopy) { incarnation } by record_rollback::restored_copy();
            /// Suspends automatic failover and failback. Full disks must not prevent that.
            15 Assists SuspendFailover(SuspendFailover) { until } by suspend_failover::handle();
            /// Fences a new site, because the council has had an earlier site of its name.
            14 Assists RecordPredecessor(RecordPredecessor) { incarnation } by record_predecessor::handle();
            /// Creates, updates or deletes an IAM resource.
            7 Edits PutIamResource(Box<IamResource>) by put_iam_resource::handle();
            /// CreateGrant.
            7 Keeps CreateGrant(Box<Grant>) by create_grant::handle();
            /// RetireGrant and RevokeGrant.
            7 Removes EndGrant(EndGrant) { key, id } by end_grant::handle();
            /// Applies a shipment about the grants of a protected key.
            14 Edits AcceptGrant(Box<GrantShipment>) by replication::accept();
            /// Records a peer's receipt for such a shipment.
            14 Assists RecordGrantReceipt(Box<GrantReceipt>) by replication::record_receipt();
            /// Stops or resumes the replication of grants to a peer, depending on its feature level.
            14 Assists PauseGrants(PauseGrants) { peer, pauses } by replication::pause();
            /// Permanently removes replicas that will never return.
            7 Removes AbandonReplicas(AbandonReplicas) { region, keys } by abandon_replicas::handle(proposal);
            /// Stores the signing keys that a node fetched from an OIDC provider.
            7 Edits PutProviderKeys(Box<ProviderKeys>) by put_provider_keys::handle();
            /// Adds an identity to this region's deny list.
            7 Removes BlockIdentity(Box<Block>) by block_identity::block();
            /// Removes an identity from this region's deny list.
            7 Assists UnblockIdentity(IdentityId) by block_identity::unblock();
            /// Creates a service key and its alias.
            8 Keeps CreateServiceKey(Box<CreateServiceKey>) { key, alias } by create_service_key::handle(proposal);
            /// Links or unlinks this region's copy of a multi-Region key.
            8 Edits LinkKey(LinkKey) { key, links } by link_key::handle();
            /// Lets the owner cancel the deletion of a key that was deleted and then restored from a backup.
            10 Keeps ReprieveKey(KeyName) by cancel_key_deletion::reprieve();
            /// Records when access keys and roles were last used.
            11 Keeps RecordLastUses(RecordLastUses) { uses } by record_last_uses::handle();
            /// A peer region updates the copy of its blocks that this region stores.
            11 Edits UpdatePeerBlocks(UpdatePeerBlocks) { region, store, discard } by update_peer_blocks::handle();
            /// A peer region has returned blocks that were in force here before a restore.
            11 Removes RestoreBlocks(RestoreBlocks) { blocks } by restore_blocks::handle();
            /// Advances a rotation of the wrapping key or the root key by one step.
            11 Edits ChangeKeyHierarchy(Box<HierarchyChange>) by key_hierarchy::change(proposal);
            /// Moves the secrets of some rows to the current wrapping key.
            11 Keeps RewrapSecrets(RewrapSecrets) by key_hierarchy::rewrap();
            /// Creates a proxy store.
            11 Keeps CreateProxyStore(CreateProxyStore) {
                name, account, path_prefix, aws_region
            } by proxy_stores::create(proposal);
            /// Deletes a proxy store.
            11 Removes DeleteProxyStore(DeleteProxyStore) { store } by proxy_stores::delete();
            /// Offers a key through a proxy store.
            11 Edits OfferKey(OfferKey) { store, offer } by proxy_stores::offer_key();
            /// Ends the offer of a key.
            11 Removes WithdrawKey(WithdrawKey) { store, key_id } by proxy_stores::withdraw_key();
            /// Adds a credential to a proxy store.
            11 Keeps AddProxyCredential(AddProxyCredential) { store, credential } by proxy_stores::add_credential();
            /// Removes a credential from a proxy store.
            11 Removes RemoveProxyCredential(RemoveProxyCredential) {
                store, access_key_id
            } by proxy_stores::remove_credential();
            /// CreateCustomKeyStore.
            11 Keeps CreateKeyStore(Box<CreateKeyStore>) {
                id, account, name, backend, secret
            } by create_key_store::handle(proposal);
            /// UpdateCustomKeyStore.
            11 Edits UpdateKeyStore(Box<UpdateKeyStore>) {
                id, revision, name, backend, secret
            } by update_key_store::handle(proposal);
            /// DeleteCustomKeyStore.
            11 Removes DeleteKeyStore(KeyStoreId) by delete_key_store::handle();
            /// ConnectCustomKeyStore.
            11 Keeps ConnectKeyStore(KeyStoreId) by connect_key_store::connect();
            /// DisconnectCustomKeyStore.
            11 Removes DisconnectKeyStore(KeyStoreId) by connect_key_store::disconnect();
            /// Records a step of the attempt to connect a custom key store.
            11 Assists ReportKeyStoreConnection(ReportKeyStoreConnection) {
                id, revision, event
            } by connect_key_store::report();
            /// Records that an HSM rejected the password of a custom key store.
            11 Assists RecordRejectedPassword(RecordRejectedPassword) {
                id, secret_revision, member, code
            } by connect_key_store::record_rejection();
            /// CreateKey in a custom key store.
            11 Keeps CreateKeyInStore(Box<CreateKeyInStore>) {
                key, store, store_revision
            } by create_key_in_store::handle(proposal);
            /// Adds to the encryption counts of HSM keys.
            11 Assists CountEncryptions(CountEncryptions) { counts } by count_encryptions::handle();
            /// Stores a newer list of the endpoints of this region's members, or of a peer's.
            11 Assists PutEndpoints(Box<PublishedEndpoints>) by put_endpoints::handle();
            /// Advances the covered index, which releases the key material that waited for it.
            12 Assists RecordBackupProgress(RecordBackupProgress) {
                covered_index, covered_at
            } by backup::record_progress();
            /// Sets whether new key material waits for the backup store.
            12 Assists RequireBackup(RequireBackup) { required } by backup::require();
            /// Creates a KMIP object, and requests its replicas.
            12 Keeps CreateKmipObject(Box<CreateKmipObject>) {
                name, object, incarnation, material
            } by kmip::create(proposal);
            /// Changes or destroys a KMIP object.
            12 Edits ChangeKmipObject(Box<ChangeKmipObject>) { key, revision, object } by kmip::change();
            /// Requests another replica of a KMIP object.
            12 Keeps ReplicateKmipObject(ReplicateKmipObject) { key, region, incarnation } by kmip::replicate();
            /// Undoes the destruction of a KMIP object during its waiting period.
            12 Keeps RecoverKmipObject(KeyName) by kmip::recover(proposal);
            /// Applies a Revoke or Destroy that another replica reports.
            14 Removes DisableKmipCopy(Box<DisableKmipCopy>) { key, stamp, state } by kmip::disable_copy();
            /// Records the identity of the backup store.
            13 Assists AdoptBackupStore(AdoptBackupStore) { store, settled_histories } by backup::adopt_store();
            /// Puts a deleted key back, from the backup store.
            14 Keeps RecoverKey(Box<RecoverKey>) {
                key, materials, incarnation, survived_destruction
            } by recover_key::handle();
            /// DisableKey of a linked key in a region with stand-in partners, or a partner's report of one.
            13 Removes DisableLinkedKey(DisableLinkedKey) { key, reported } by disable_key::handle_linked(proposal);
            /// Removes an identity from this region's deny list, and stops enforcing the peers' blocks of it.
            13 Assists LiftBlocks(IdentityId) by block_identity::lift();
            /// Like `LiftBlocks`, and has the stand-in partners remove their blocks too.
            15 Assists UnblockEverywhere(IdentityId) by block_identity::lift_everywhere();
            /// Sets the sites for which changes are queued.
            15 Assists SetRecipients(SetRecipients) { sites, partners } by sending::set_recipients();
            /// Queues existing multi-Region keys and their grants for a new partner.
            15 Keeps QueueKeys(QueueKeys) { peer, incarnation, records, is_last } by sending::queue_keys();
            /// Records that a site, or a majority of the council, has the queued changes.
            15 Assists RecordParcels(RecordParcels) {
                peer, incarnation, through, left_under
            } by sending::record_parcels();
            /// Stores a parcel that one site leaves for another.
            15 Edits HoldParcel(Box<HeldParcel>) by holding::hold();
            /// Drops parcels that their recipient has applied.
            15 Assists ReleaseParcels(ReleaseParcels) { to, from, parcels } by holding::release();
            /// Applies another site's parcel.
            15 Edits AcceptParcel(Box<AcceptParcel>) {
                from, incarnation, after, through, is_complete, keys, deleted_keys, grants, ended_grants, blocks,
                unblocked, disables, key_changes, received, import_terms
            } by accept_parcel::handle();
            /// Lists the lost revocations that a partner's records of this region's keys show.
            15 Assists ListLostRevocations(ListLostRevocations) { found, compared } by list_lost_revocations::handle();
            /// Changes a lost region's copy of a multi-Region key.
            15 Edits ChangePeerKey(Box<ChangePeerKey>) { region, key, change } by change_peer_key::handle();
            /// Stores which other regions hold a peer's KMIP objects.
            13 Assists RecordKmipCoverage(Box<RecordKmipCoverage>) {
                region, incarnation, coverage, sent_at, has_shipped_all
            } by kmip_regions::record_coverage();
            /// Records that a region is about to name a KMIP object, or to create one with too few copies.
            13 Keeps ReserveKmipChange(Box<ReserveKmipChange>) {
                region, incarnation, reservation
            } by kmip_regions::reserve();
            /// Stores a certificate revocation list.
            13 Removes PutRevocationList(Box<PutRevocationList>) { list, replaces } by revocation_lists::put();
            /// Sets the regions that get copies of an account's ordinary keys.
            13 Edits ProtectAccount(ProtectedAccount) by protection::protect_account();
            /// Sets those regions for the accounts that have no setting of their own.
            15 Keeps ProtectByDefault(ProtectByDefault) { partners } by protection::protect_by_default();
            /// Converts, copies or releases a batch of such keys.
            13 Edits ProtectKeys(ProtectKeys) { keys } by protection::protect_keys();
            /// CreateKey, for a region that this site manages.
            14 Keeps CreateKeyFor(Box<CreateKeyFor>) { owner, key } by protection::create_key_for(proposal);
            /// DeleteAlias, for a region that this site manages.
            14 Removes DeleteAliasOf(SetAlias) by at_successor::delete();
            /// Updates the copies of a stand-in partner's aliases.
            13 Edits CopyPeerAliases(CopyPeerAliases) { aliases, removes } by copy_peer_aliases::handle();
            /// Adopts a key of a previous KMS.
            13 Keeps AdoptKey(Box<AdoptKey>) {
                key, aliases, enabled, rotation_period_days, replicas, is_replica, public_key_sha256
            } by adopt_key::handle(proposal);
            /// Records which callers have needed the previous KMS.
            13 Keeps RecordReaders(RecordReaders) { keys, accounts } by read_through::record_readers();
            /// Pauses or resumes reading through. Full disks must not prevent resuming.
            14 Assists PauseReadingThrough(PauseReadingThrough) {
                region, account, key_id, paused
            } by read_through::pause(proposal);
        }
    };
}
