//! Requests of AWS clients that are signed for one region and sent to another.

use anyhow::Context;
use aws_sdk_kms::Client;
use aws_sdk_kms::error::ProvideErrorMetadata;
use aws_sdk_kms::primitives::Blob;
use kms_harness::aws_sdk::client_for;
use kms_harness::calls::SETTLED;
use kms_harness::cluster::ACCOUNT;
use kms_harness::faults;
use kms_harness::names::NodeName;
use kms_harness::summary::figure;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;

const HERE: &str = "us-east-1";
const THERE: &str = "eu-west-1";
const CALLS: usize = 1_000;

/// If the account is at its key quota in the other region, ReplicateKey reports that and leaves no pending
/// replica behind.
async fn replica_over_quota_is_refused(here: &Client) -> anyhow::Result<()> {
    let created = here.create_key().multi_region(true).send().await?;
    let key = created.key_metadata().context("metadata")?.key_id().to_owned();
    let outcome = here
        .replicate_key()
        .key_id(&key)
        .replica_region(THERE)
        .send()
        .await;
    let refused = outcome.unwrap_err();
    assert_eq!(
        refused.code(),
        Some("UnsupportedOperationException"),
        "{refused:?}"
    );
    let message = refused.message().unwrap_or_default();
    assert!(
        message.contains(THERE) && message.contains("reached its key quota"),
        "{message}"
    );
    until("the rejected replica to be removed", SETTLED, || async {
        let found = here.describe_key().key_id(&key).send().await?;
        let copies = found
            .key_metadata()
            .and_then(|key| key.multi_region_configuration());
        anyhow::ensure!(
            copies.is_some_and(|copies| copies.replica_keys().is_empty()),
            "{copies:?}"
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn request_signed_for_another_region_is_forwarded_or_refused() -> anyhow::Result<()> {
    let cluster = TestCluster::start("other_region", &[HERE, THERE], 1).await?;
    let signer = cluster.create_administrator(ACCOUNT).await?;
    let (there, forwarded) = (
        client_for(&cluster, THERE, THERE, &signer)?,
        client_for(&cluster, THERE, HERE, &signer)?,
    );
    until("the other region to receive the access key", SETTLED, || async {
        there.list_keys().send().await?;
        Ok(())
    })
    .await?;

    let created = forwarded.create_key().description("strayed").send().await?;
    let key = created.key_metadata().context("metadata")?.clone();
    assert!(key.arn().unwrap_or_default().contains(THERE), "{key:?}");
    assert_eq!(
        there
            .describe_key()
            .key_id(key.key_id())
            .send()
            .await?
            .key_metadata(),
        Some(&key)
    );
    let refused = forwarded
        .encrypt()
        .key_id(key.key_id())
        .plaintext(Blob::new("x"))
        .send()
        .await
        .unwrap_err();
    assert_eq!(refused.code(), Some("InvalidSignatureException"));
    let message = refused.message().unwrap_or_default();
    assert!(
        message.contains("Encrypt") && message.contains(THERE),
        "{message}"
    );
    let nowhere = client_for(&cluster, "mars-north-1", HERE, &signer)?;
    let refused = nowhere.list_keys().send().await.unwrap_err();
    let message = refused.message().unwrap_or_default();
    assert_eq!(
        message,
        "Credential should be scoped to a valid region, not 'mars-north-1'."
    );

    // The target region repeatedly goes down and comes back.
    let node = NodeName::new(THERE, 1);
    let (mut answered, mut refused) = (0, 0);
    for call in 0..CALLS {
        match call % 250 {
            100 => cluster.kill(&node)?,
            // While the node was down its port was closed, so calls failed without waiting.
            150 => {
                // Lower the key quota for `replica_over_quota_is_refused`.
                faults::set(&cluster, &node, faults::KEYS_PER_ACCOUNT, 1)?;
                cluster.start(&node)?;
                cluster.region_ready(THERE).await?;
            }
            _ => {}
        }
        match forwarded.describe_key().key_id(key.key_id()).send().await {
            Ok(found) => {
                assert_eq!(found.key_metadata(), Some(&key));
                answered += 1;
            }
            Err(error) => {
                assert_eq!(error.code(), Some("DependencyTimeoutException"), "{error:?}");
                assert!(error.message().unwrap_or_default().contains(THERE), "{error:?}");
                refused += 1;
            }
        }
    }
    assert!(
        answered > CALLS / 2 && refused > 0,
        "{answered} answered, {refused} refused"
    );
    replica_over_quota_is_refused(&client_for(&cluster, HERE, HERE, &signer)?).await?;
    figure(
        "requests for another region",
        &format!("{answered} answered, {refused} refused with the region's name"),
    );
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forwarded_plain_http_request_is_not_secure_transport() -> anyhow::Result<()> {
    let cluster = TestCluster::make("plain_request", &[HERE, THERE], 1, |_| ()).await?;
    let config = cluster.node(&NodeName::new(THERE, 1)).config();
    let tls = "[http]\ncertificate = \"tls/client.pem\"\nkey = \"tls/client-key.pem\"\n";
    std::fs::write(
        &config,
        std::fs::read_to_string(&config)?.replace("[http]\n", tls),
    )?;
    cluster.bring_up().await?;
    let forwarded = client_for(
        &cluster,
        THERE,
        HERE,
        &cluster.create_administrator(ACCOUNT).await?,
    )?;
    let policy = serde_json::json!({"Statement": [
        {"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "kms:*", "Resource": "*"},
        {"Effect": "Deny", "Principal": "*", "Action": "kms:DisableKey", "Resource": "*", "Condition": {"Bool": {"aws:SecureTransport": false}}},
    ]});
    let created = forwarded.create_key().policy(policy.to_string()).send().await?;
    let key = created.key_metadata().context("metadata")?.key_id();
    let refused = forwarded.disable_key().key_id(key).send().await.unwrap_err();
    assert_eq!(refused.code(), Some("AccessDeniedException"));
    cluster.passed();
    Ok(())
}
