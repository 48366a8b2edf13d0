//! Calls that wait for a hung HSM are counted and audited, although their callers give up.

use anyhow::ensure;
use aws_credential_types::Credentials;
use kms_harness::audit::export;
use kms_harness::aws_client::AwsClient;
use kms_harness::batches::numbered;
use kms_harness::calls::SETTLED;
use kms_harness::cluster::{ACCOUNT, Endpoint};
use kms_harness::grpc_wire::{Wire, post};
use kms_harness::hsm_region::{HsmRegion, REGION};
use kms_harness::metrics::counted;
use kms_harness::names::NodeName;
use kms_harness::softhsm::{Fault, PIN};
use kms_harness::wait::until;
use kms_proto::kms::v1::GenerateDataKeyRequest;
use serde_json::json;
use std::fs;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Code;

const PATIENCE: Duration = Duration::from_millis(200);
const OVER_HTTP: &str = "GenerateDataKeyWithoutPlaintext";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_and_cancelled_calls_are_counted_and_audited() -> anyhow::Result<()> {
    let Some(mut region) = HsmRegion::make("hsm-deadlines", 1, |_| ()).await? else {
        return Ok(());
    };
    // The node must be more patient than its callers.
    let node = NodeName::new(REGION, 1);
    let config = region.cluster.node(&node).config();
    let text = fs::read_to_string(&config)?;
    fs::write(&config, text.replace("timeout_ms = 1000", "timeout_ms = 10000"))?;
    region.bring_up(PIN).await?;
    region.connect().await?;
    let key = region.create_key().await?;
    let cluster = &region.cluster;
    let user = cluster.create_administrator(ACCOUNT).await?;
    let user = Credentials::from_keys(&user.access_key_id, &user.secret_access_key, None);
    let http = AwsClient::new(cluster, REGION, 0)?;
    let wire = Wire::open(cluster, &node, Endpoint::Client).await?;
    region.hsms.a.inject(Fault::Hang);
    region.hsms.b.inject(Fault::Hang);

    let single = GenerateDataKeyRequest {
        key_id: key.clone(),
        number_of_bytes: Some(32),
        ..Default::default()
    };
    let batch = numbered(&key, 3, 1);
    let body = json!({"KeyId": key, "NumberOfBytes": 32});
    // On a busy machine, a caller can give up before its call has begun.
    until("the calls to be counted", SETTLED, || async {
        let head = post("concord.kms.v1.Kms/GenerateDataKey").header("grpc-timeout", "200m");
        let (expired, _, _) = tokio::join!(
            wire.call(head, &single),
            timeout(
                PATIENCE,
                wire.call(post("concord.kms.v1.Kms/BatchEncrypt"), &batch)
            ),
            timeout(PATIENCE, http.kms(&user, OVER_HTTP, &body)),
        );
        assert_eq!(expired?.grpc.code(), Code::DeadlineExceeded);
        let counts = [
            counted(cluster, "GenerateDataKey", "timeout")?,
            counted(cluster, "Encrypt", "cancelled")? / 3,
            counted(cluster, OVER_HTTP, "cancelled")?,
        ];
        ensure!(!counts.contains(&0), "{counts:?}");
        Ok(())
    })
    .await?;

    let events = export(cluster, "trail", &[])?;
    for (name, error, items) in [
        ("GenerateDataKey", "DependencyTimeoutException", None),
        ("Encrypt", "RequestCancelledException", Some(3)),
        (OVER_HTTP, "RequestCancelledException", None),
    ] {
        let is_recorded = events.iter().any(|event| {
            event.event_name == name
                && event.error_code.as_deref() == Some(error)
                && event
                    .additional_event_data
                    .as_ref()
                    .and_then(|data| data.item_count)
                    == items
                && event
                    .resources
                    .iter()
                    .any(|resource| resource.arn.ends_with(&key))
        });
        assert!(is_recorded, "{name}");
    }
    region.hsms.a.heal();
    region.hsms.b.heal();
    region.passed();
    Ok(())
}
