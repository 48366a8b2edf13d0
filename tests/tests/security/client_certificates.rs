//! Every listener admits the certificates that it is meant for, and rejects all others.

use kms_harness::calls::{CALL, SETTLED, status};
use kms_harness::certificates::{Authority, CertificateFiles, Subject, VALID_FOR};
use kms_harness::client::Credentials;
use kms_harness::cluster::{ACCOUNT, Cluster, Endpoint};
use kms_harness::ledger::within;
use kms_harness::listeners::{Listener, listeners};
use kms_harness::names::NodeName;
use kms_harness::raft_client::{RaftCaller, store_id_of};
use kms_harness::replacement::wait_for_leader;
use kms_harness::test_cluster::TestCluster;
use kms_proto::admin::v1::RegionStatusRequest;
use kms_proto::admin::v1::admin_client::AdminClient;
use kms_proto::internal::raft::v1::raft_internal_client::RaftInternalClient;
use kms_proto::internal::raft::v1::{IdentifyRequest, ReadIndexRequest};
use kms_proto::internal::replication::v1::ShipRequest;
use kms_proto::internal::replication::v1::replication_internal_client::ReplicationInternalClient;
use kms_proto::kms::v1::ListKeysRequest;
use kms_proto::kms::v1::kms_client::KmsClient;
use tonic::Code;
use tonic::transport::Channel;

const REGION: &str = "us-east-1";
const OTHER: &str = "eu-west-1";

/// A client identity, and the listener that must admit it, if any.
struct Attempt {
    who: &'static str,
    files: Option<CertificateFiles>,
    right_on: Option<Endpoint>,
}

fn attempts(cluster: &Cluster) -> anyhow::Result<Vec<Attempt>> {
    let folder = cluster.folder().join("strangers");
    let wrong = Authority::open_or_create(&folder, "wrong", "Nobody")?;
    let issue = |authority: &Authority, name: &str, uri: String| {
        authority.issue(
            &folder,
            name,
            &Subject {
                dns: "localhost",
                uri,
                valid_for: VALID_FOR,
            },
        )
    };
    let cluster_name = &cluster.plan().cluster;
    let raft = cluster.authority(&format!("{REGION}-raft"))?;
    let own_replication = cluster.authority(&format!("{REGION}-replication"))?;
    let other_replication = cluster.authority(&format!("{OTHER}-replication"))?;
    let client = cluster.authority("client")?;
    let own = NodeName::new(REGION, 2);
    let node_uri = |region: &str, id: u64| format!("spiffe://{cluster_name}/region/{region}/node/{id}");
    let caller_uri = format!("spiffe://{cluster_name}/account/{ACCOUNT}/user/administrator");
    let attempt = |who, files, right_on| Attempt {
        who,
        files: Some(files),
        right_on,
    };
    Ok(vec![
        Attempt {
            who: "nobody",
            files: None,
            right_on: None,
        },
        attempt("wrong CA", issue(&wrong, "caller", caller_uri.clone())?, None),
        attempt(
            "wrong CA, node identity",
            issue(&wrong, "node", node_uri(REGION, 2))?,
            None,
        ),
        attempt("caller", cluster.caller_files(), Some(Endpoint::Client)),
        attempt("operator", cluster.operator_files(), Some(Endpoint::Admin)),
        attempt(
            "raft node",
            cluster.listener_files(&own, "raft"),
            Some(Endpoint::Raft),
        ),
        attempt(
            "another region's node",
            cluster.listener_files(&NodeName::new(OTHER, 1), "raft"),
            None,
        ),
        attempt(
            "paired region's node",
            cluster.listener_files(&NodeName::new(OTHER, 1), "replication"),
            Some(Endpoint::Replication),
        ),
        attempt(
            "node of the region itself, on replication",
            cluster.listener_files(&own, "replication"),
            None,
        ),
        attempt(
            "paired region's identity under another region's CA",
            issue(&own_replication, "impostor", node_uri(OTHER, 1))?,
            None,
        ),
        attempt(
            "unknown region under a paired region's CA",
            issue(&other_replication, "unknown", node_uri("mars-1", 1))?,
            None,
        ),
        attempt(
            "right CA, another region",
            issue(&raft, "foreign", node_uri(OTHER, 1))?,
            None,
        ),
        attempt(
            "right CA, node that is no member",
            issue(&raft, "stranger", node_uri(REGION, 9))?,
            None,
        ),
        attempt(
            "right CA, another cluster",
            issue(&raft, "cluster", format!("spiffe://other/region/{REGION}/node/2"))?,
            None,
        ),
        attempt(
            "client CA, operator identity",
            issue(&client, "op", format!("spiffe://{cluster_name}/operator/x"))?,
            None,
        ),
        attempt(
            "client CA, no account",
            issue(
                &client,
                "none",
                format!("spiffe://{cluster_name}/account/1/user/x"),
            )?,
            None,
        ),
        attempt(
            "node on the client CA",
            cluster.listener_files(&own, "client"),
            None,
        ),
    ])
}

/// Whether a listener serves a call instead of rejecting the caller.
async fn admitted(cluster: &Cluster, endpoint: Endpoint, channel: Channel) -> bool {
    let outcome = match endpoint {
        Endpoint::Client => KmsClient::new(channel)
            .list_keys(within(ListKeysRequest::default(), CALL))
            .await
            .map(|_| ()),
        Endpoint::Admin => AdminClient::new(channel)
            .region_status(within(RegionStatusRequest {}, CALL))
            .await
            .map(|_| ()),
        // Any node of the region may call Identify if its header matches its certificate. This header is node
        // 2's.
        Endpoint::Raft => {
            let raft_caller = RaftCaller {
                cluster,
                node: &NodeName::new(REGION, 2),
                store_id: vec![1; 16],
                boot_count: 1,
            };
            let request = IdentifyRequest {
                header: Some(raft_caller.header(&NodeName::new(REGION, 1))),
            };
            RaftInternalClient::new(channel)
                .identify(within(request, CALL))
                .await
                .map(|_| ())
        }
        Endpoint::Replication => ReplicationInternalClient::new(channel)
            .ship(within(ShipRequest::default(), CALL))
            .await
            .map(|_| ()),
        Endpoint::Metrics | Endpoint::Http => Ok(()),
    };
    let timed_out = |status: &tonic::Status| status.message().contains("Timeout expired");
    match outcome.map_err(|status| (status.code(), timed_out(&status))) {
        Ok(()) => true,
        // Only a paired region gets far enough for its empty shipment to be rejected as invalid.
        Err((Code::FailedPrecondition, _)) if endpoint == Endpoint::Replication => true,
        // The connection was refused or closed during the call, or the caller was rejected.
        Err((
            Code::Unavailable
            | Code::Unknown
            | Code::Cancelled
            | Code::Unauthenticated
            | Code::PermissionDenied,
            false,
        )) => false,
        Err(other) => panic!("{endpoint:?} neither answers nor refuses: {other:?}"),
    }
}

async fn is_admitted(
    cluster: &Cluster,
    node: &NodeName,
    listener: &Listener,
    files: Option<&CertificateFiles>,
) -> anyhow::Result<bool> {
    let credentials = Credentials {
        identity: files.map(|f| (f.certificate.as_path(), f.key.as_path())),
        server_ca: &listener.server_ca,
        server_name: &listener.server_name,
    };
    let channel = credentials.lazy_channel(&cluster.address(node, listener.endpoint))?;
    Ok(admitted(cluster, listener.endpoint, channel).await)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_listener_admits_only_its_own_kind_of_certificate() -> anyhow::Result<()> {
    let cluster = TestCluster::start("identities", &[REGION, OTHER], 3).await?;
    let node = NodeName::new(REGION, 1);
    let mut right = 0;
    for attempt in attempts(&cluster)? {
        for listener in listeners(&cluster, &node) {
            let admitted = is_admitted(&cluster, &node, &listener, attempt.files.as_ref()).await?;
            let expected = attempt.right_on == Some(listener.endpoint);
            assert_eq!(admitted, expected, "{} on {:?}", attempt.who, listener.endpoint);
            right += usize::from(admitted);
        }
    }
    assert_eq!(right, 4, "each listener admits exactly one identity");
    // The same certificate is rejected once its region is unpaired.
    cluster.kmsctl(&["--context", REGION, "region", "unpair", OTHER, "--yes"])?;
    let files = cluster.listener_files(&NodeName::new(OTHER, 1), "replication");
    let all = listeners(&cluster, &node);
    let replication = all
        .iter()
        .find(|listener| listener.endpoint == Endpoint::Replication)
        .unwrap();
    kms_harness::wait::until("the unpaired region to be refused", SETTLED, || async {
        let admitted = is_admitted(&cluster, &node, replication, Some(&files)).await?;
        anyhow::ensure!(!admitted, "it is still admitted");
        Ok(())
    })
    .await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_node_is_refused_despite_a_valid_certificate() -> anyhow::Result<()> {
    let cluster = TestCluster::start("removed", &[REGION], 3).await?;
    let leader = wait_for_leader(&cluster, REGION).await?;
    let removed = cluster
        .nodes_of(REGION)
        .into_iter()
        .find(|node| *node != leader)
        .unwrap();
    // From here on, the test calls as that node, with a higher boot count so that the peers accept it.
    let own = status(&cluster, &removed).await?;
    cluster.kill(&removed)?;
    let raft_caller = RaftCaller {
        cluster: &cluster,
        node: &removed,
        store_id: store_id_of(&own)?,
        boot_count: own.boot_count + 1_000,
    };
    let call_as_node = async || {
        let request = ReadIndexRequest {
            header: Some(raft_caller.header(&leader)),
            ..Default::default()
        };
        let mut raft = raft_caller.raft(&leader)?;
        let response = raft.read_index(within(request, CALL)).await;
        anyhow::Ok(response.map(|_| ()))
    };
    let as_member = call_as_node().await?;
    assert!(as_member.is_ok(), "a member is refused: {as_member:?}");
    let id = removed.id.to_string();
    cluster.kmsctl(&["--context", REGION, "region", "remove-node", &id, "--yes"])?;
    let refused = call_as_node().await?.expect_err("a removed node is answered");
    assert_eq!(refused.code(), Code::PermissionDenied, "{refused:?}");
    assert_eq!(
        refused.message(),
        format!("node {id} is not a member any more: it was permanently removed")
    );
    cluster.passed();
    Ok(())
}
