//! Tries every call that admin.proto declares. A call that no list here names must be for operators only, and
//! must need no approval.

use super::{US, find_record};
use anyhow::Context;
use kms_harness::calls::{SETTLED, create_key, status};
use kms_harness::client::{exception, within};
use kms_harness::cluster::ACCOUNT;
use kms_harness::names::NodeName;
use kms_harness::operators::{Person, require_approvals};
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_proto::admin::v1::admin_client::AdminClient;
use kms_proto::admin::v1::admin_server::SERVICE_NAME;
use kms_proto::admin::{FILE_DESCRIPTOR_SET, v1};
use prost::Message;
use prost_types::FileDescriptorSet;
use std::collections::BTreeSet;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tonic_prost::ProstCodec;
use tonic_types::StatusExt;

const FOR_VIEWERS: &[&str] = &[
    "DescribeKmipObject",
    "DescribeProxyStore",
    "DescribeReplication",
    "DescribeRetirement",
    "GetCertificates",
    "GetCouncil",
    "GetKeyHierarchy",
    "GetLosses",
    "GetRegionIdentity",
    "ListAccessKeys",
    "ListAccounts",
    "ListAdoptedKeys",
    "ListBackups",
    "ListBlocks",
    "ListDisputes",
    "ListKmipDevices",
    "ListKmipObjects",
    "ListOrphanedObjects",
    "ListProxyStores",
    "ListRegionPairs",
    "ListRestoredHsmKeys",
    "ListUndoneChanges",
    "ListWrappingKeys",
    "RegionStatus",
];

const FOR_AUDITORS: &[&str] = &[
    "EvaluateAccessSamples",
    "ListAccessSamples",
    "ListKeyAccess",
    "ListAuditArchive",
    "ListKeyInventory",
    "ListLostRevocations",
    "ReadAuditArchive",
    "ReadAuditTrail",
    "FindGrants",
    "SearchAuditTrail",
];

fn every_call() -> anyhow::Result<Vec<String>> {
    let names: Vec<String> = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET)?
        .file
        .iter()
        .flat_map(|file| &file.service)
        .flat_map(|service| &service.method)
        .map(|method| method.name().to_owned())
        .collect();
    anyhow::ensure!(names.len() > 60, "found only {names:?}");
    Ok(names)
}

/// Makes a call, and returns its error if access was denied. The request need not be valid, so every other
/// exception from the node counts as permission.
pub(super) async fn denial<Q: Message + 'static>(
    channel: &Channel,
    call: &str,
    message: Q,
    approval: Option<&str>,
) -> anyhow::Result<Option<Status>> {
    let mut request = within(message, SETTLED);
    if let Some(approval) = approval {
        request
            .metadata_mut()
            .insert("concord-approval", approval.parse()?);
    }
    let path = PathAndQuery::try_from(format!("/{SERVICE_NAME}/{call}"))?;
    let mut grpc = Grpc::new(channel.clone());
    grpc.ready().await?;
    match Box::pin(grpc.unary(request, path, ProstCodec::<Q, ()>::default())).await {
        Err(error) if error.code() == Code::PermissionDenied => Ok(Some(error)),
        Err(error) if exception(&error).is_empty() => anyhow::bail!("{call} was not handled: {error:?}"),
        _ => Ok(None),
    }
}

async fn try_every_call(people: &[(&str, Person<'_>)], node: &NodeName) -> anyhow::Result<()> {
    for (role, person) in people {
        let channel = person.channel(node)?;
        for call in every_call()? {
            let is_allowed = *role == "operator"
                || FOR_VIEWERS.contains(&call.as_str())
                || (*role == "auditor" && FOR_AUDITORS.contains(&call.as_str()));
            let denied = denial(&channel, &call, (), None).await?;
            anyhow::ensure!(
                denied.is_none() == is_allowed,
                "{call} as {role}: the denial is {denied:?}"
            );
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_call_obeys_every_role_sealed_and_unsealed() -> anyhow::Result<()> {
    let cluster = TestCluster::make("roles", &[US], 1, |_| ()).await?;
    let node = NodeName::new(US, 1);
    let people = [
        ("viewer", Person::new(&cluster, "viewer", "vera")?),
        ("auditor", Person::new(&cluster, "auditor", "audrey")?),
        ("operator", Person::new(&cluster, "operator", "alice")?),
    ];
    let root_key = cluster.folder().join(US).join("root.key");
    let hidden = cluster.folder().join("hidden.key");
    std::fs::rename(&root_key, &hidden)?;
    cluster.start_all()?;
    assert!(
        status(&cluster, &node)
            .await?
            .seals
            .is_some_and(|seals| seals.sealed)
    );
    try_every_call(&people, &node).await.context("sealed")?;

    std::fs::rename(&hidden, &root_key)?;
    until("the node to unseal", SETTLED, || async {
        let reported = cluster.status(&node).await?;
        anyhow::ensure!(!reported.store_id.is_empty(), "{:?}", reported.not_serving_reason);
        Ok(())
    })
    .await?;
    cluster.bring_up().await?;
    let denied = [
        ("/userIdentity/arn", "arn:aws:iam::000000000000:viewer/vera"),
        ("/errorCode", "AccessDenied"),
    ];
    find_record(&cluster, "ExportSeals", &denied).await?;

    let viewer = &people[0].1;
    for line in ["region status", "seal status", "accounts list"] {
        viewer.run(line)?;
    }
    let error = viewer.fail("audit search", 4, "needs the role auditor")?;
    assert!(error.contains("operators.md"), "{error}");
    viewer.fail("keys list", 2, "no caller certificate")?;
    people[1].1.run("audit search")?;
    try_every_call(&people, &node).await.context("unsealed")?;
    // Only the records of an unsealed node have parameters.
    viewer.fail("blocks remove 444455556666", 4, "has the role viewer")?;
    let with_parameter = [denied[0], denied[1], ("/requestParameters/who", "444455556666")];
    find_record(&cluster, "UnblockIdentity", &with_parameter).await?;
    cluster.passed();
    Ok(())
}

/// Two operators, and what they have approved so far.
struct Approvals {
    requester: Channel,
    approver: Channel,
    calls: BTreeSet<&'static str>,
    previous: Option<String>,
}

impl Approvals {
    /// Checks that a request is denied without an approval and with that of the previous request, and is
    /// allowed with its own.
    async fn check<Q: Message + Clone + 'static>(
        &mut self,
        call: &'static str,
        request: Q,
    ) -> anyhow::Result<()> {
        let denied = denial(&self.requester, call, request.clone(), None).await?;
        let request_code = denied
            .and_then(|error| error.get_details_error_info()?.metadata.remove("request_code"))
            .with_context(|| format!("{call} returned no request code"))?;
        let denied = denial(&self.requester, call, request.clone(), self.previous.as_deref()).await?;
        anyhow::ensure!(
            denied.is_some(),
            "{call} accepted the approval of another request"
        );
        let approve = v1::ApproveRequest {
            request_code,
            dry_run: false,
        };
        let approved = AdminClient::new(self.approver.clone())
            .approve(approve)
            .await?
            .into_inner();
        anyhow::ensure!(!approved.subject.contains(PASSPHRASE), "{approved:?}");
        self.previous = approved.approval_token;
        let denied = denial(&self.requester, call, request, self.previous.as_deref()).await?;
        anyhow::ensure!(
            denied.is_none(),
            "{call} was denied despite its approval: {denied:?}"
        );
        self.calls.insert(call);
        Ok(())
    }
}

const PASSPHRASE: &str = "correct horse battery staple";

/// Builds a request with default values in the fields that are not given.
macro_rules! request {
    ($type:ident { $($field:ident: $value:expr),* }) => {{
        #[allow(clippy::needless_update)]
        let request = v1::$type { $($field: $value,)* ..Default::default() };
        request
    }};
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exactly_the_listed_calls_need_approval() -> anyhow::Result<()> {
    let cluster = TestCluster::make("approved-calls", &[US], 1, |_| ()).await?;
    let node = NodeName::new(US, 1);
    require_approvals(&cluster, &node)?;
    cluster.start_all()?;
    // A node outside the region already holds the root key, and must not hand it out either.
    until(
        "a node without a region to refuse new shares",
        SETTLED,
        || async {
            let seal = request!(CreateSealRequest {
                name: "early".into(),
                share_count: Some(3),
                threshold: Some(2)
            });
            let refused = cluster.admin(&node)?.create_seal(seal).await.unwrap_err();
            anyhow::ensure!(
                refused.message().contains("cannot verify approvals"),
                "{refused:?}"
            );
            Ok(())
        },
    )
    .await?;
    cluster.bring_up().await?;

    let alice = Person::new(&cluster, "operator", "alice")?;
    alice.run(&format!("accounts create {ACCOUNT} --name Payroll"))?;
    let store = request!(CreateProxyStoreRequest {
        store: "aws".into(),
        account_id: ACCOUNT.into(),
        aws_region: US.into()
    });
    cluster.admin(&node)?.create_proxy_store(store).await?;
    let key = create_key(&mut cluster.kms(&node)?, false).await?;
    let channel = alice.channel(&node)?;
    let mut approvals = Approvals {
        requester: channel.clone(),
        approver: Person::new(&cluster, "operator", "bob")?.channel(&node)?,
        calls: BTreeSet::new(),
        previous: None,
    };
    let peer = |byte: u8| {
        Some(request!(RegionIdentity {
            signing_public_key: vec![byte; 32]
        }))
    };

    macro_rules! need_approval {
        ($($call:ident: $type:ident $fields:tt;)+) => {
            $(Box::pin(approvals.check(stringify!($call), request!($type $fields))).await?;)+
        };
    }
    // Consecutive requests of one call differ in a parameter that the approval must cover.
    need_approval! {
        AbandonReplicas: AbandonReplicasRequest { key: Some(key.clone()) };
        AbandonReplicas: AbandonReplicasRequest {};
        AbandonReplicas: AbandonReplicasRequest { although_it_answers: true };
        AcknowledgeAuditTrailLoss: AcknowledgeAuditTrailLossRequest {};
        AddKmipClient: AddKmipClientRequest { scope: "a".into() };
        AddKmipClient: AddKmipClientRequest { scope: "b".into() };
        AddProxyCredential: AddProxyCredentialRequest { store: "aws".into() };
        CreateAccessKey: CreateAccessKeyRequest { existing_user: Some("a".into()) };
        CreateAccessKey: CreateAccessKeyRequest { existing_user: Some("A".into()) };
        CreateAccessKey: CreateAccessKeyRequest { existing_user: Some("A".into()), or_first_user: true };
        CreateAccessKey: CreateAccessKeyRequest { principal: "A".into() };
        CreateSeal: CreateSealRequest { passphrase: Some(PASSPHRASE.into()) };
        CreateSeal: CreateSealRequest { share_count: Some(3), threshold: Some(2) };
        DeleteAccount: DeleteAccountRequest {};
        DeleteProxyStore: DeleteProxyStoreRequest {};
        DismissFromCouncil: DismissFromCouncilRequest {};
        DismissFromCouncil: DismissFromCouncilRequest { accept_loss: true };
        LinkKey: LinkKeyRequest {};
        OfferKey: OfferKeyRequest { store: "aws".into(), key: key.clone(), encrypt: true };
        OfferKey: OfferKeyRequest { store: "aws".into(), key: key.clone(), encrypt: true, decrypt: true };
        PairRegion: PairRegionRequest { identity: peer(1) };
        PairRegion: PairRegionRequest { identity: peer(2) };
        AddKmipDevice: AddKmipDeviceRequest { fingerprint: "a".into() };
        AddKmipDevice: AddKmipDeviceRequest { fingerprint: "b".into() };
        RebuildNode: RebuildNodeRequest {};
        RebuildNode: RebuildNodeRequest { accept_loss: true };
        RecoverKey: RecoverKeyRequest {};
        RecoverKey: RecoverKeyRequest { accept_incomplete: true };
        RecoverKmipObject: RecoverKmipObjectRequest {};
        RecoverKmipObject: RecoverKmipObjectRequest { activate: true };
        RemakeReplicas: RemakeReplicasRequest {};
        RemoveSeal: RemoveSealRequest {};
        ReplicateKmipObject: ReplicateKmipObjectRequest {};
        ReplicateKmipObject: ReplicateKmipObjectRequest { region: US.into() };
        AdoptBackupStore: AdoptBackupStoreRequest { take_over: true };
        ProtectAccount: ProtectAccountRequest {};
        ProtectAccount: ProtectAccountRequest { account_id: "*".into() };
        AdoptKeys: AdoptKeysRequest {};
        AdoptKeys: AdoptKeysRequest { keys: vec![Default::default()] };
        RequireBackup: RequireBackupRequest { required: false };
        ResetKeyPolicy: ResetKeyPolicyRequest {};
        SetAccessKeyStatus: SetAccessKeyStatusRequest { enabled: true };
        SetAccountStatus: SetAccountStatusRequest { enabled: true };
        SettleLostRevocations: SettleLostRevocationsRequest { all: true };
        SettleDisputes: SettleDisputesRequest {};
        SettleDisputes: SettleDisputesRequest { adopt: true };
        SettleDisputes: SettleDisputesRequest { adopt: true, setting: Some("policy".into()) };
        UnblockIdentity: UnblockIdentityRequest {};
        UnpairRegion: UnpairRegionRequest {};
        BeginRootKeyRotation: BeginRootKeyRotationRequest {};
    }

    macro_rules! need_none {
        ($($call:ident: $type:ident $fields:tt;)+) => {$(
            let denied = denial(&channel, stringify!($call), request!($type $fields), None).await?;
            assert!(denied.is_none(), "{}: {denied:?}", stringify!($call));
        )+};
    }
    need_none! {
        BlockIdentity: BlockIdentityRequest { who: ACCOUNT.into(), reason: "INC-1".into() };
        DismissFromCouncil: DismissFromCouncilRequest { break_glass: Some(String::new()) };
        LinkKey: LinkKeyRequest { unlink: true };
        PromoteAfterLoss: PromoteAfterLossRequest { lost: vec!["eu-west-1".into()] };
        RecoverKey: RecoverKeyRequest { dry_run: true };
        RemoveSeal: RemoveSealRequest { dry_run: true };
        AdoptBackupStore: AdoptBackupStoreRequest {};
        RequireBackup: RequireBackupRequest { required: true };
        SetAccessKeyStatus: SetAccessKeyStatusRequest { enabled: false };
        SetAccountStatus: SetAccountStatusRequest { enabled: false };
        SettleLostRevocations: SettleLostRevocationsRequest { all: true, apply: true };
        Unseal: UnsealRequest {};
    }
    for call in every_call()? {
        if !approvals.calls.contains(call.as_str()) {
            let denied = denial(&channel, &call, (), None).await?;
            assert!(denied.is_none(), "{call}: {denied:?}");
        }
    }
    cluster.passed();
    Ok(())
}
