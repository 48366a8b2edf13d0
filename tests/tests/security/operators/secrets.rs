//! No secret of an admin call reaches a log or an audit record.

use super::calls::denial;
use super::{US, find_record};
use kms_harness::names::NodeName;
use kms_harness::operators::Person;
use kms_harness::test_cluster::TestCluster;
use kms_proto::admin::v1::admin_server::SERVICE_NAME;
use kms_proto::admin::{FILE_DESCRIPTOR_SET, v1};
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor, Value};

/// It has the form of a secret access key.
const MARKER: &str = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYMARKERKEY0";

/// The fields that take a code, or into which an operator may paste a secret.
const UNMARKED: [&str; 4] = ["break_glass", "request_code", "who", "access_key_id"];

/// Returns one message for each secret field, with the marker in that field.
fn with_markers(descriptor: &MessageDescriptor) -> Vec<DynamicMessage> {
    let mut messages = Vec::new();
    for field in descriptor.fields().filter(|field| !field.is_map()) {
        let is_secret = field.options().has_field_by_name("debug_redact") || UNMARKED.contains(&field.name());
        let values = match field.kind() {
            Kind::Message(inner) => with_markers(&inner).into_iter().map(Value::Message).collect(),
            Kind::String if is_secret => vec![Value::String(MARKER.into())],
            Kind::Bytes if is_secret => vec![Value::Bytes(MARKER.into())],
            _ => Vec::new(),
        };
        for value in values {
            let mut message = DynamicMessage::new(descriptor.clone());
            message.set_field(
                &field,
                if field.is_list() {
                    Value::List(vec![value])
                } else {
                    value
                },
            );
            drop(message.try_set_field_by_name("reason", Value::String("test".into())));
            messages.push(message);
        }
    }
    messages
}

/// Makes an accepted call with each field that takes a passphrase.
async fn use_marker_as_passphrase(cluster: &TestCluster, node: &NodeName) -> anyhow::Result<()> {
    let mut admin = cluster.admin(node)?;
    let secret = Some(v1::SealSecret {
        shares: Vec::new(),
        passphrase: Some(MARKER.into()),
    });
    let create = v1::CreateSealRequest {
        name: "spare".into(),
        passphrase: Some(MARKER.into()),
        ..Default::default()
    };
    let created = admin.create_seal(create).await?.into_inner();
    let add = v1::AddSealRequest {
        name: "spare".into(),
        seals: Some(created.seals),
        secret: secret.clone(),
        keep: false,
    };
    admin.add_seal(add).await?;
    let test = v1::TestSealRequest {
        name: "spare".into(),
        secret: secret.clone(),
    };
    admin.test_seal(test).await?;
    admin.unseal(v1::UnsealRequest { secret }).await?;
    let begin = v1::BeginRootKeyRotationRequest {
        passphrases: vec![v1::NewPassphrase {
            seal: "spare".into(),
            passphrase: MARKER.into(),
        }],
    };
    admin.begin_root_key_rotation(begin).await?;
    let confirm = v1::ConfirmRootKeyRotationRequest {
        passphrase: Some(MARKER.into()),
        ..Default::default()
    };
    admin.confirm_root_key_rotation(confirm).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn marker_in_any_secret_field_reaches_no_log_or_record() -> anyhow::Result<()> {
    let cluster = TestCluster::start("admin-secrets", &[US], 1).await?;
    let node = NodeName::new(US, 1);
    let service = DescriptorPool::decode(FILE_DESCRIPTOR_SET)?
        .get_service_by_name(SERVICE_NAME)
        .unwrap();
    let mut sent = 0;
    for (role, name) in [("viewer", "vera"), ("operator", "olga")] {
        let channel = Person::new(&cluster, role, name)?.channel(&node)?;
        for method in service.methods() {
            for request in with_markers(&method.input()) {
                denial(&channel, method.name(), request, Some(MARKER)).await?;
                sent += 1;
            }
        }
    }
    assert!(sent > 40, "only {sent} requests");
    Box::pin(use_marker_as_passphrase(&cluster, &node)).await?;
    find_record(&cluster, "CreateSeal", &[("/requestParameters/name", "spare")]).await?;
    // Records are written in order, so the record of this later call follows all the others.
    cluster.kmsctl(&["accounts", "create", "444455556666", "--name", "last"])?;
    find_record(&cluster, "CreateAccount", &[("/requestParameters/name", "last")]).await?;

    let written = cluster.kmsctl(&["audit", "search", "--lines", "--limit", "1000"])?
        + &std::fs::read_to_string(cluster.node(&node).log())?;
    let leaks: Vec<_> = written.lines().filter(|line| line.contains("MARKER")).collect();
    assert!(
        leaks.is_empty() && written.contains(r#""breakGlass":"(redacted)""#),
        "{leaks:#?}"
    );
    cluster.passed();
    Ok(())
}
