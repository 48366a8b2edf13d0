//! The table of admin calls: the lowest role that may make each, and the subject that a second operator must
//! approve, with the recoveries whose approval covers it. The service dispatches a call through its entry, so a call without one does not compile.

use super::subjects::{self, always, only_if};
use super::{Rule, recovery};
use kms_platform::identity::Role;

/// The request type of each call, under the call's name.
mod requests {
    use kms_proto::admin::v1;

    macro_rules! aliases {
        ($($method:ident $name:ident $kind:ident $request:ident -> $response:ident;)+) => {
            $(pub(crate) type $name = v1::$request;)+
        };
    }

    kms_proto::every_admin_operation!(aliases);
    pub(crate) type CreateBackup = v1::CreateBackupRequest;
}

macro_rules! rules {
    ($($name:ident: $role:ident $(, $subject:expr $(, $recoveries:expr)?)?;)+) => {
        $(
            #[allow(non_upper_case_globals)]
            pub(crate) const $name: Rule<requests::$name> =
                Rule::<requests::$name>::new(stringify!($name), Role::$role)$(.with_subject($subject)$(.in_recoveries($recoveries))?)?;
        )+

        pub(super) const ROLES: &[(&str, Role)] = &[$((stringify!($name), Role::$role)),+];
    };
}

/// The calls that unseal a node or repair a quorum. They do not wait for the floor.
pub(super) const REPAIRS: &[&str] = &[
    AddNode.name,
    CopyAuditTrail.name,
    ExportSeals.name,
    InstallCertificates.name,
    InstallRevocationLists.name,
    InstallSeals.name,
    RemoveNode.name,
    SetNodeAddress.name,
    TransferLeader.name,
    Unseal.name,
];

rules! {
    DescribeKmipObject: Viewer;
    DescribeProxyStore: Viewer;
    DescribeReplication: Viewer;
    DescribeRetirement: Viewer;
    GetCertificates: Viewer;
    GetCouncil: Viewer;
    GetKeyHierarchy: Viewer;
    GetLosses: Viewer;
    GetRegionIdentity: Viewer;
    ListAccessKeys: Viewer;
    ListAccounts: Viewer;
    ListAdoptedKeys: Viewer;
    ListBackups: Viewer;
    ListBlocks: Viewer;
    ListDisputes: Viewer;
    ListKmipDevices: Viewer;
    ListKmipObjects: Viewer;
    ListOrphanedObjects: Viewer;
    ListProxyStores: Viewer;
    ListRegionPairs: Viewer;
    ListRestoredHsmKeys: Viewer;
    ListUndoneChanges: Viewer;
    ListWrappingKeys: Viewer;
    RegionStatus: Viewer;

    EvaluateAccessSamples: Auditor;
    ListAccessSamples: Auditor;
    ListKeyAccess: Auditor;
    ListAuditArchive: Auditor;
    ListKeyInventory: Auditor;
    ListLostRevocations: Auditor;
    ReadAuditArchive: Auditor;
    ReadAuditTrail: Auditor;
    FindGrants: Auditor;
    SearchAuditTrail: Auditor;

    // These change nothing, but their results allow guessing a passphrase offline.
    CreateBackup: Operator;
    ExportSeals: Operator;

    // A node needs a certificate from the Raft CA to join, and the real root key to unwrap any secret.
    AddNode: Operator;
    Bootstrap: Operator;
    RemoveNode: Operator;
    SetNodeAddress: Operator;

    // These return no secret. Automatic seals come only from the node's configuration.
    AddSeal: Operator;
    ConfirmRootKeyRotation: Operator;
    InstallSeals: Operator;
    TestSeal: Operator;
    Unseal: Operator;

    // A new account or store has no credentials.
    CreateAccount: Operator;
    CreateProxyStore: Operator;

    // Revocations must never wait.
    BlockIdentity: Operator;
    DeleteAccessKey: Operator;
    EndSessions: Operator;
    InstallRevocationLists: Operator;
    RemoveKmipDevice: Operator;
    RemoveProxyCredential: Operator;
    RevokeGrant: Operator;
    WithdrawKey: Operator;

    // Where these override other regions, break-glass takes two operators.
    PromoteAfterLoss: Operator;
    RefoundCouncil: Operator;

    // A pause changes no permission, and ending it must not wait while an application is down.
    PauseReadingThrough: Operator;

    // These give nobody access to a key.
    AdmitToCouncil: Operator;
    Approve: Operator;
    CancelRootKeyRotation: Operator;
    CopyAuditTrail: Operator;
    CreateKmipObject: Operator;
    ExcludeReplicas: Operator;
    FormCouncil: Operator;
    GiveBackKeys: Operator;
    InstallCertificates: Operator;
    PromoteKmipObject: Operator;
    RaiseFeatureLevel: Operator;
    ReprieveKey: Operator;
    RotateWrappingKey: Operator;
    ScheduleWrappingKeyRotation: Operator;
    SettleLoss: Operator;
    SettleUndoneChanges: Operator;
    StoreBackup: Operator;
    SuspendFailover: Operator;
    TestDecryption: Operator;
    TransferLeader: Operator;
    TriggerSnapshot: Operator;

    // These can need approval. docs/operations/operators.md lists them too.
    AbandonReplicas: Operator, subjects::abandon_replicas;
    AcknowledgeAuditTrailLoss: Operator, subjects::acknowledge_audit_trail_loss, recovery::of_trail_loss;
    AddKmipClient: Operator, subjects::add_kmip_client;
    AddKmipDevice: Operator, subjects::add_kmip_device;
    AddProxyCredential: Operator, subjects::add_proxy_credential;
    AdoptBackupStore: Operator, |call, _| only_if(
        call.take_over && !call.dry_run,
        "Take over the backup store, and give up its other histories.".to_owned(),
    );
    BeginRootKeyRotation: Operator, subjects::begin_root_key_rotation;
    CheckApproval: Operator, subjects::check_approval, recovery::of_check;
    CreateAccessKey: Operator, subjects::create_access_key;
    CreateSeal: Operator, subjects::create_seal;
    DeleteAccount: Operator, subjects::delete_account;
    DeleteProxyStore: Operator,
        |call, _| always(format!("Delete the proxy store {:?}.", call.store));
    DismissFromCouncil: Operator, subjects::dismiss_from_council;
    LiftFence: Operator, subjects::lift_fence;
    LinkKey: Operator, subjects::link_key;
    OfferKey: Operator, subjects::offer_key;
    PairRegion: Operator, subjects::pair_region, recovery::of_pairing;
    RebuildNode: Operator, recovery::rebuild_node;
    RecoverKey: Operator, subjects::recover_key;
    RecoverKmipObject: Operator, subjects::recover_kmip_object;
    RemakeReplicas: Operator, subjects::remake_replicas, recovery::of_replicas;
    RemoveSeal: Operator, |call, _| {
        let risk = if call.compromised { ", even if no remaining seal opens a backup" } else { "" };
        only_if(!call.dry_run, format!("Remove the seal {:?}{risk}.", call.name))
    };
    ReplicateKmipObject: Operator,
        |call, _| always(format!("Copy the KMIP object {:?} to region {:?}.", call.id, call.region));
    AdoptKeys: Operator, subjects::adopt_keys;
    ProtectAccount: Operator, subjects::protect_account;
    RequireBackup: Operator,
        |call, _| only_if(!call.required, "Use new keys before they are backed up.".to_owned());
    ResetKeyPolicy: Operator, subjects::reset_key_policy;
    SetAccessKeyStatus: Operator, subjects::set_access_key_status;
    SetAccountStatus: Operator, subjects::set_account_status;
    SettleLostRevocations: Operator, subjects::settle_lost_revocations;
    SettleDisputes: Operator, subjects::settle_disputes;
    UnblockIdentity: Operator,
        |call, _| always(format!(
            "Remove the block of {:?}{}.",
            call.who,
            match (call.all_regions, call.lift_partners) {
                (true, _) => ", here and in the stand-in partners",
                (false, true) => ", and lift the stand-in partners' blocks of it",
                (false, false) => "",
            }
        ));
    UnpairRegion: Operator, subjects::unpair_region;
}
