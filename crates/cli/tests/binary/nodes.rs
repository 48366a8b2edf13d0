//! Mock nodes behind real mutual TLS, and a kmsctl.toml that points to them.

use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::process::{Child, Command, Output, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io::Write};

use kms_proto::admin::v1::admin_server::{Admin, AdminServer};
use kms_proto::admin::v1::{self as admin, RegionIdentity, RegionPair, SealingKey};
use kms_proto::floor::OLDEST_SERVED_LEVEL;
use kms_proto::kms::v1::kms_server::KmsServer;
use prost::Message;
use tempfile::TempDir;
use tokio::net::{TcpListener, TcpSocket};
use tokio::runtime::Runtime;
use tokio_stream::wrappers::TcpListenerStream;
use tokio_stream::{Stream, StreamExt};
use tonic::transport::{Certificate, Identity, Server, ServerTlsConfig};
use tonic::{Code, Request, Response, Status};
use tonic_types::{ErrorDetails, StatusExt};

use crate::certificates::Authority;
use crate::plain::plain;

/// How a mock node handles every request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Behaviour {
    /// Responds normally.
    Serve,
    /// Fails with this code and AWS exception name; an empty name means no details.
    Fail(Code, &'static str),
    /// Never responds.
    Hang,
    /// Responds normally, but stalls a stream after its first message.
    Stall,
    /// Responds normally, but throttles the later items of a large batch.
    Throttle,
}

/// A mock node and the requests that it has received.
pub(crate) struct Node {
    name: &'static str,
    pub(crate) behaviour: Behaviour,
    /// The operation, request ID and grpc-timeout of each request.
    calls: Mutex<Vec<(&'static str, String, String)>>,
    /// The latest request, encoded.
    last_request: Mutex<(&'static str, Vec<u8>)>,
    pinned: Mutex<Vec<String>>,
    /// The response to RegionStatus.
    pub(crate) status: Mutex<admin::RegionStatusResponse>,
}

impl Node {
    /// Records the request, and then responds, fails or hangs according to the node's behaviour.
    pub(crate) async fn respond<Q: Message, R>(
        &self,
        operation: &'static str,
        request: &Request<Q>,
        response: R,
    ) -> Result<Response<R>, Status> {
        let metadata = |name: &str| {
            request
                .metadata()
                .get(name)
                .map(|value| value.to_str().unwrap().to_owned())
                .unwrap_or_default()
        };
        let call = (
            operation,
            metadata("amz-sdk-invocation-id"),
            metadata("grpc-timeout"),
        );
        self.calls.lock().unwrap().push(call);
        // Several commands end by checking for open disputes.
        if operation != "list_disputes" {
            *self.last_request.lock().unwrap() = (operation, request.get_ref().encode_to_vec());
        }
        match self.behaviour {
            Behaviour::Serve | Behaviour::Stall | Behaviour::Throttle => Ok(Response::new(response)),
            // A server that lacks a method sends no message.
            Behaviour::Fail(Code::Unimplemented, "") => Err(Status::unimplemented("")),
            Behaviour::Fail(code, "") => Err(Status::new(code, "injected failure")),
            Behaviour::Fail(code, name) => {
                let details = ErrorDetails::with_error_info(name, "kms.concord", []);
                Err(Status::with_error_details(code, "injected failure", details))
            }
            Behaviour::Hang => std::future::pending().await,
        }
    }

    pub(crate) fn calls(&self) -> Vec<(&'static str, String, String)> {
        self.calls.lock().unwrap().clone()
    }

    /// Asserts that the latest request was for `operation`, and returns it.
    pub(crate) fn last_request<Q: Message + Default>(&self, operation: &str) -> Q {
        let (name, bytes) = self.last_request.lock().unwrap().clone();
        assert_eq!(name, operation);
        Q::decode(bytes.as_slice()).unwrap()
    }

    pub(crate) fn pinned(&self) -> Vec<String> {
        self.pinned.lock().unwrap().clone()
    }
}

/// The gRPC services of a mock node.
pub(crate) struct Service(pub(crate) Arc<Node>);

#[tonic::async_trait]
impl Admin for Service {
    async fn region_status(
        &self,
        request: Request<admin::RegionStatusRequest>,
    ) -> Result<Response<admin::RegionStatusResponse>, Status> {
        let status = self.0.status.lock().unwrap().clone();
        self.0.respond("region_status", &request, status).await
    }

    async fn list_region_pairs(
        &self,
        request: Request<admin::ListRegionPairsRequest>,
    ) -> Result<Response<admin::ListRegionPairsResponse>, Status> {
        let response = admin::ListRegionPairsResponse::default();
        self.0.respond("list_region_pairs", &request, response).await
    }

    async fn get_region_identity(
        &self,
        request: Request<admin::GetRegionIdentityRequest>,
    ) -> Result<Response<admin::GetRegionIdentityResponse>, Status> {
        let identity = RegionIdentity {
            name: self.0.name.to_owned(),
            sealing_key: Some(SealingKey::default()),
            ..Default::default()
        };
        let endpoints = vec![format!("{}:7104", self.0.name)];
        let response = admin::GetRegionIdentityResponse {
            identity: Some(identity),
            endpoints,
        };
        self.0.respond("get_region_identity", &request, response).await
    }

    async fn pair_region(
        &self,
        request: Request<admin::PairRegionRequest>,
    ) -> Result<Response<admin::PairRegionResponse>, Status> {
        let admin::PairRegionRequest {
            identity, endpoints, ..
        } = request.get_ref().clone();
        self.0.pinned.lock().unwrap().extend(endpoints.iter().cloned());
        let pair = RegionPair {
            identity,
            endpoints,
            ..RegionPair::default()
        };
        self.0
            .respond(
                "pair_region",
                &request,
                admin::PairRegionResponse { pair: Some(pair) },
            )
            .await
    }

    type CreateBackupStream = Pin<Box<dyn Stream<Item = Result<admin::BackupPiece, Status>> + Send>>;

    /// Streams a truncated backup.
    async fn create_backup(
        &self,
        request: Request<admin::CreateBackupRequest>,
    ) -> Result<Response<Self::CreateBackupStream>, Status> {
        let pieces = vec![Ok(admin::BackupPiece {
            data: b"concord-backup 1".to_vec(),
        })];
        let first = tokio_stream::iter(pieces);
        let response: Self::CreateBackupStream = match self.0.behaviour {
            Behaviour::Stall => Box::pin(first.chain(tokio_stream::pending())),
            _ => Box::pin(first),
        };
        self.0.respond("create_backup", &request, response).await
    }

    plain! {
        bootstrap: admin::BootstrapRequest => admin::BootstrapResponse,
        add_node: admin::AddNodeRequest => admin::AddNodeResponse,
        remove_node: admin::RemoveNodeRequest => admin::RemoveNodeResponse,
        set_node_address: admin::SetNodeAddressRequest => admin::SetNodeAddressResponse,
        transfer_leader: admin::TransferLeaderRequest => admin::TransferLeaderResponse,
        raise_feature_level: admin::RaiseFeatureLevelRequest => admin::RaiseFeatureLevelResponse {
            feature_level: OLDEST_SERVED_LEVEL,
        },
        trigger_snapshot: admin::TriggerSnapshotRequest => admin::TriggerSnapshotResponse,
        get_certificates: admin::GetCertificatesRequest => admin::GetCertificatesResponse,
        install_certificates: admin::InstallCertificatesRequest => admin::InstallCertificatesResponse,
        install_revocation_lists: admin::InstallRevocationListsRequest => admin::InstallRevocationListsResponse,
        store_backup: admin::StoreBackupRequest => admin::StoreBackupResponse,
        adopt_backup_store: admin::AdoptBackupStoreRequest => admin::AdoptBackupStoreResponse,
        recover_key: admin::RecoverKeyRequest => admin::RecoverKeyResponse,
        list_backups: admin::ListBackupsRequest => admin::ListBackupsResponse,
        list_key_inventory: admin::ListKeyInventoryRequest => admin::ListKeyInventoryResponse,
        adopt_keys: admin::AdoptKeysRequest => admin::AdoptKeysResponse,
        list_adopted_keys: admin::ListAdoptedKeysRequest => admin::ListAdoptedKeysResponse,
        pause_reading_through: admin::PauseReadingThroughRequest => admin::PauseReadingThroughResponse,
        protect_account: admin::ProtectAccountRequest => admin::ProtectAccountResponse,
        suspend_failover: admin::SuspendFailoverRequest => admin::SuspendFailoverResponse,
        require_backup: admin::RequireBackupRequest => admin::ContinuousBackup,
        get_key_hierarchy: admin::GetKeyHierarchyRequest => admin::KeyHierarchy,
        rotate_wrapping_key: admin::RotateWrappingKeyRequest => admin::KeyHierarchy,
        schedule_wrapping_key_rotation: admin::ScheduleWrappingKeyRotationRequest => admin::KeyHierarchy,
        end_sessions: admin::EndSessionsRequest => admin::KeyHierarchy,
        begin_root_key_rotation: admin::BeginRootKeyRotationRequest => admin::BeginRootKeyRotationResponse,
        confirm_root_key_rotation: admin::ConfirmRootKeyRotationRequest => admin::KeyHierarchy,
        cancel_root_key_rotation: admin::CancelRootKeyRotationRequest => admin::KeyHierarchy,
        unpair_region: admin::UnpairRegionRequest => admin::UnpairRegionResponse,
        form_council: admin::FormCouncilRequest => admin::FormCouncilResponse { council: Some(council()) },
        admit_to_council: admin::AdmitToCouncilRequest => admin::AdmitToCouncilResponse { council: Some(council()) },
        dismiss_from_council: admin::DismissFromCouncilRequest => admin::DismissFromCouncilResponse {
            council: Some(council()),
        },
        refound_council: admin::RefoundCouncilRequest => admin::RefoundCouncilResponse {
            resolution: 8,
            regions: vec![admin::RestoredRegion { region: "us-east-1".to_owned(), restored: true }],
        },
        get_council: admin::GetCouncilRequest => admin::GetCouncilResponse { council: Some(council()) },
        promote_after_loss: admin::PromoteAfterLossRequest => admin::PromoteAfterLossResponse {
            resolution: 7,
            successors: vec![admin::Successor { region: "eu-west-1".to_owned(), keys: 1_198 }],
            waiting: 2,
            keys: Vec::new(),
        },
        describe_retirement: admin::DescribeRetirementRequest => admin::DescribeRetirementResponse,
        get_losses: admin::GetLossesRequest => admin::GetLossesResponse {
            resolution: 7,
            reason: "INC-4211".to_owned(),
            regions: vec![admin::LostRegion { region: "us-east-1".to_owned(), resolution: 7, returned: true }],
        },
        link_key: admin::LinkKeyRequest => admin::LinkKeyResponse,
        add_kmip_client: admin::AddKmipClientRequest => admin::AddKmipClientResponse,
        add_kmip_device: admin::AddKmipDeviceRequest => admin::AddKmipDeviceResponse,
        remove_kmip_device: admin::RemoveKmipDeviceRequest => admin::RemoveKmipDeviceResponse,
        list_kmip_devices: admin::ListKmipDevicesRequest => admin::ListKmipDevicesResponse,
        list_kmip_objects: admin::ListKmipObjectsRequest => admin::ListKmipObjectsResponse,
        describe_kmip_object: admin::DescribeKmipObjectRequest => admin::DescribeKmipObjectResponse,
        create_kmip_object: admin::CreateKmipObjectRequest => admin::CreateKmipObjectResponse,
        recover_kmip_object: admin::RecoverKmipObjectRequest => admin::RecoverKmipObjectResponse,
        replicate_kmip_object: admin::ReplicateKmipObjectRequest => admin::ReplicateKmipObjectResponse,
        promote_kmip_object: admin::PromoteKmipObjectRequest => admin::PromoteKmipObjectResponse,
        approve: admin::ApproveRequest => admin::ApproveResponse,
        check_approval: admin::CheckApprovalRequest => admin::CheckApprovalResponse,
        rebuild_node: admin::RebuildNodeRequest => admin::RebuildNodeResponse,
        test_decryption: admin::TestDecryptionRequest => admin::TestDecryptionResponse,
        create_proxy_store: admin::CreateProxyStoreRequest => admin::CreateProxyStoreResponse,
        list_proxy_stores: admin::ListProxyStoresRequest => admin::ListProxyStoresResponse,
        describe_proxy_store: admin::DescribeProxyStoreRequest => admin::DescribeProxyStoreResponse,
        delete_proxy_store: admin::DeleteProxyStoreRequest => admin::DeleteProxyStoreResponse,
        offer_key: admin::OfferKeyRequest => admin::OfferKeyResponse,
        withdraw_key: admin::WithdrawKeyRequest => admin::WithdrawKeyResponse,
        add_proxy_credential: admin::AddProxyCredentialRequest => admin::AddProxyCredentialResponse,
        remove_proxy_credential: admin::RemoveProxyCredentialRequest => admin::RemoveProxyCredentialResponse,
        list_access_samples: admin::ListAccessSamplesRequest => admin::ListAccessSamplesResponse,
        list_key_access: admin::ListKeyAccessRequest => admin::ListKeyAccessResponse,
        evaluate_access_samples: admin::EvaluateAccessSamplesRequest => admin::EvaluateAccessSamplesResponse,
        reprieve_key: admin::ReprieveKeyRequest => admin::ReprieveKeyResponse,
        reset_key_policy: admin::ResetKeyPolicyRequest => admin::ResetKeyPolicyResponse,
        block_identity: admin::BlockIdentityRequest => admin::BlockIdentityResponse,
        unblock_identity: admin::UnblockIdentityRequest => admin::UnblockIdentityResponse,
        list_blocks: admin::ListBlocksRequest => admin::ListBlocksResponse {
            blocks: vec![admin::Block {
                who: "AKIAIOSFODNN7EXAMPLE".to_owned(),
                reason: "INC-4211".to_owned(),
                operator: "carol".to_owned(),
                since: None,
                partner: None,
            }],
            partner_blocks: Vec::new(),
        },
        search_audit_trail: admin::SearchAuditTrailRequest => admin::SearchAuditTrailResponse,
        find_grants: admin::FindGrantsRequest => admin::FindGrantsResponse,
        revoke_grant: admin::RevokeAnyGrantRequest => admin::RevokeAnyGrantResponse,
        read_audit_trail: admin::ReadAuditTrailRequest => admin::ReadAuditTrailResponse,
        list_audit_archive: admin::ListAuditArchiveRequest => admin::ListAuditArchiveResponse,
        read_audit_archive: admin::ReadAuditArchiveRequest => admin::ReadAuditArchiveResponse,
        copy_audit_trail: admin::CopyAuditTrailRequest => admin::CopyAuditTrailResponse { caught_up: true, finished: true },
        acknowledge_audit_trail_loss: admin::AcknowledgeAuditTrailLossRequest => admin::AcknowledgeAuditTrailLossResponse,
        list_lost_revocations: admin::ListLostRevocationsRequest => admin::ListLostRevocationsResponse,
        settle_lost_revocations: admin::SettleLostRevocationsRequest => admin::SettleLostRevocationsResponse,
        lift_fence: admin::LiftFenceRequest => admin::LiftFenceResponse,
        unseal: admin::UnsealRequest => admin::UnsealResponse,
        export_seals: admin::ExportSealsRequest => admin::ExportSealsResponse,
        install_seals: admin::InstallSealsRequest => admin::InstallSealsResponse,
        create_seal: admin::CreateSealRequest => admin::CreateSealResponse,
        add_seal: admin::AddSealRequest => admin::AddSealResponse,
        remove_seal: admin::RemoveSealRequest => admin::RemoveSealResponse,
        test_seal: admin::TestSealRequest => admin::TestSealResponse,
        settle_loss: admin::SettleLossRequest => admin::SettleLossResponse { resolution: 9 },
        list_undone_changes: admin::ListUndoneChangesRequest => admin::ListUndoneChangesResponse {
            keys: vec![undone()],
        },
        settle_undone_changes: admin::SettleUndoneChangesRequest => admin::SettleUndoneChangesResponse {
            left: Some(undone()),
        },
        list_disputes: admin::ListDisputesRequest => admin::ListDisputesResponse,
        settle_disputes: admin::SettleDisputesRequest => admin::SettleDisputesResponse,
        give_back_keys: admin::GiveBackKeysRequest => admin::GiveBackKeysResponse {
            moving: 1_198,
            moved: Some(1_198),
            refused: vec![refusal()],
        },
        exclude_replicas: admin::ExcludeReplicasRequest => admin::ExcludeReplicasResponse {
            excluded: 3,
            refused: vec![refusal()],
        },
        abandon_replicas: admin::AbandonReplicasRequest => admin::AbandonReplicasResponse {
            abandoned: 3,
            refused: vec![refusal()],
        },
        remake_replicas: admin::RemakeReplicasRequest => admin::RemakeReplicasResponse {
            asked_for: 3,
            refused: vec![refusal()],
        },
        describe_replication: admin::DescribeReplicationRequest => admin::DescribeReplicationResponse,
        list_wrapping_keys: admin::ListWrappingKeysRequest => admin::ListWrappingKeysResponse,
        list_orphaned_objects: admin::ListOrphanedObjectsRequest => admin::ListOrphanedObjectsResponse,
        list_restored_hsm_keys: admin::ListRestoredHsmKeysRequest => admin::ListRestoredHsmKeysResponse,
        create_account: admin::CreateAccountRequest => admin::CreateAccountResponse {
            account: Some(account()),
        },
        list_accounts: admin::ListAccountsRequest => admin::ListAccountsResponse {
            accounts: vec![account()],
        },
        set_account_status: admin::SetAccountStatusRequest => admin::SetAccountStatusResponse {
            account: Some(account()),
        },
        delete_account: admin::DeleteAccountRequest => admin::DeleteAccountResponse {
            account: Some(account()),
        },
        create_access_key: admin::CreateAccessKeyRequest => admin::CreateAccessKeyResponse {
            access_key: Some(access_key()),
            secret_access_key: ACCESS_KEY_SECRET.to_owned(),
        },
        list_access_keys: admin::ListAccessKeysRequest => admin::ListAccessKeysResponse {
            access_keys: vec![access_key()],
        },
        set_access_key_status: admin::SetAccessKeyStatusRequest => admin::SetAccessKeyStatusResponse {
            access_key: Some(access_key()),
        },
        delete_access_key: admin::DeleteAccessKeyRequest => admin::DeleteAccessKeyResponse {
            access_key: Some(access_key()),
        },
    }
}

pub(crate) const ACCESS_KEY_ID: &str = "AKIAIOSFODNN7EXAMPLE";
pub(crate) const ACCESS_KEY_SECRET: &str = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";

fn undone() -> admin::UndoneChanges {
    admin::UndoneChanges {
        key: "111122223333/mrk-1".to_owned(),
        primary_region: "eu-west-1".to_owned(),
        rotation_period_days: Some(200),
        on_demand_rotations: 1,
        replica_regions: vec!["ap-south-1".to_owned()],
        moved_to: Some("sa-east-1".to_owned()),
        ..Default::default()
    }
}

fn refusal() -> admin::KeyRefusal {
    admin::KeyRefusal {
        key: "111122223333/mrk-2".to_owned(),
        reason: "the replica is disabled".to_owned(),
    }
}

fn council() -> admin::Council {
    let member = |region: &str, last_heard_ms| admin::CouncilMember {
        region: region.to_owned(),
        last_heard_ms,
        ..Default::default()
    };
    admin::Council {
        resolution: 7,
        reason: "INC-4211".to_owned(),
        members: vec![member("eu-west-1", Some(1_200)), member("us-east-1", None)],
        ..Default::default()
    }
}

fn account() -> admin::Account {
    admin::Account {
        account_id: "111122223333".to_owned(),
        name: "Payroll".to_owned(),
        status: "Active".to_owned(),
        home_region: "us-east-1".to_owned(),
        revision: 1,
        ..Default::default()
    }
}

fn access_key() -> admin::AccessKey {
    admin::AccessKey {
        access_key_id: ACCESS_KEY_ID.to_owned(),
        principal: "arn:aws:iam::111122223333:user/app".to_owned(),
        status: "Active".to_owned(),
        home_region: "us-east-1".to_owned(),
        revision: 1,
        ..Default::default()
    }
}

/// The fixture of one test: mock nodes, and a directory with certificates and kmsctl.toml.
pub(crate) struct Regions {
    runtime: Runtime,
    folder: TempDir,
    authority: Authority,
    config: String,
}

impl Regions {
    pub(crate) fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let authority = Authority::new();
        let stranger = Authority::new();
        for (name, (certificate, key)) in [
            ("client", authority.issue("client")),
            ("stranger", stranger.issue("client")),
        ] {
            fs::write(folder.path().join(format!("{name}.pem")), certificate).unwrap();
            fs::write(folder.path().join(format!("{name}-key.pem")), key).unwrap();
        }
        fs::write(folder.path().join("ca.pem"), authority.pem()).unwrap();
        Self {
            runtime: Runtime::new().unwrap(),
            folder,
            authority,
            config: String::new(),
        }
    }

    /// Starts a node that serves `Kms` and `Admin` on one listener. Returns the node and its URL.
    pub(crate) fn node(&self, name: &'static str, behaviour: Behaviour) -> (Arc<Node>, String) {
        let node = Arc::new(Node {
            name,
            behaviour,
            calls: Mutex::default(),
            last_request: Mutex::default(),
            pinned: Mutex::default(),
            status: Mutex::new(admin::RegionStatusResponse {
                feature_level: OLDEST_SERVED_LEVEL,
                newest_feature_level: OLDEST_SERVED_LEVEL + 1,
                ..Default::default()
            }),
        });
        let (certificate, key) = self.authority.issue("localhost");
        let tls = ServerTlsConfig::new()
            .identity(Identity::from_pem(certificate, key))
            .client_ca_root(Certificate::from_pem(self.authority.pem()));
        let listener = self.runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let url = format!("https://localhost:{}", listener.local_addr().unwrap().port());
        let server = Server::builder()
            .tls_config(tls)
            .unwrap()
            .add_service(KmsServer::new(Service(node.clone())))
            .add_service(AdminServer::new(Service(node.clone())))
            .serve_with_incoming(TcpListenerStream::new(listener));
        self.runtime.spawn(server);
        (node, url)
    }

    /// Returns the URL of a local port that refuses connections.
    pub(crate) fn unused_endpoint() -> String {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let url = format!("https://{}", socket.local_addr().unwrap());
        // The port stays bound until the process ends, so that no mock node can take it.
        std::mem::forget(socket);
        url
    }

    /// Adds a context for `urls`. `caller` selects the certificate: `client` is trusted, and `stranger` is
    /// not.
    pub(crate) fn context(&mut self, name: &str, caller: &str, urls: &[&str]) {
        self.config.push_str(&format!(
            "[contexts.{name}]\nendpoints = {urls:?}\nadmin_endpoints = {urls:?}\n\
             server_ca = \"ca.pem\"\ncertificate = \"{caller}.pem\"\nkey = \"{caller}-key.pem\"\n\
             admin_server_ca = \"ca.pem\"\nadmin_certificate = \"{caller}.pem\"\nadmin_key = \"{caller}-key.pem\"\n"
        ));
        fs::write(self.config_path(), &self.config).unwrap();
    }

    /// Adds settings to the context that was added last.
    pub(crate) fn add_to_context(&mut self, settings: &str) {
        self.config.push_str(settings);
        fs::write(self.config_path(), &self.config).unwrap();
    }

    pub(crate) fn config_path(&self) -> PathBuf {
        self.folder.path().join("kmsctl.toml")
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Starts kmsctl in the test directory, with its standard streams piped.
    pub(crate) fn start_kmsctl(&self, arguments: &[&str]) -> Child {
        Command::new(env!("CARGO_BIN_EXE_kmsctl"))
            .args(arguments)
            .env("KMSCTL_CONFIG", self.config_path())
            .env_remove("KMSCTL_CONTEXT")
            .current_dir(self.folder())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap()
    }

    /// Runs kmsctl with `input` on its standard input.
    pub(crate) fn kmsctl(&self, arguments: &[&str], input: &[u8]) -> Output {
        let mut child = self.start_kmsctl(arguments);
        // A command that fails early closes the pipe, so write errors are expected.
        let _ = child.stdin.take().unwrap().write_all(input);
        child.wait_with_output().unwrap()
    }
}

impl Drop for Regions {
    fn drop(&mut self) {
        // Do not wait for hanging nodes at the end of the test.
        let runtime = std::mem::replace(&mut self.runtime, Runtime::new().unwrap());
        runtime.shutdown_timeout(Duration::from_millis(10));
    }
}
