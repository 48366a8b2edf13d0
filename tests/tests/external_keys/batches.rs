//! Batches with external keys.

use super::Fixture;
use super::calls::INVALID_STATE;
use kms_harness::batches::{numbered, outcomes, round_trip};
use kms_harness::calls::{CALL, SETTLED};
use kms_harness::ledger::within;
use kms_harness::wait::until;
use kms_harness::xks_proxy::Fault;
use kms_proto::kms::v1::BatchEncryptRequest;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_item_of_a_batch_is_one_call_to_the_proxy() -> anyhow::Result<()> {
    let fixture = Fixture::start("xks_batches").await?;
    let (key, mut kms) = (&fixture.key, fixture.caller.kms());
    // A busy machine can miss a proxy's 250 ms.
    until("a round trip", SETTLED, || async {
        Box::pin(round_trip(&mut fixture.caller.kms(), key, key, 20)).await
    })
    .await?;

    let encryptions = || {
        let requests = fixture.proxy.requests().into_iter();
        let requests = requests.filter(|request| request.path.ends_with("/encrypt"));
        requests
            .map(|request| request.body["requestMetadata"]["kmsOperation"].clone())
            .collect::<Vec<_>>()
    };
    let before = encryptions().len();
    let dry_run = BatchEncryptRequest {
        dry_run: Some(true),
        ..numbered(key, 10, 1)
    };
    let response = kms.batch_encrypt(within(dry_run, CALL)).await?.into_inner();
    assert_eq!(outcomes(&response), [("DryRunOperationException", 10)].into());
    assert_eq!(encryptions().len(), before, "a dry run has reached the proxy");

    fixture.proxy.set_fault(Fault::Error("AccessDeniedException"));
    let response = kms
        .batch_encrypt(within(numbered(key, 10, 1), CALL))
        .await?
        .into_inner();
    assert_eq!(outcomes(&response), [(INVALID_STATE, 10)].into());
    until("the proxy to receive each item", SETTLED, || async {
        let operations = encryptions().split_off(before);
        anyhow::ensure!(operations == ["Encrypt"; 10], "{operations:?}");
        Ok(())
    })
    .await?;
    fixture.cluster.passed();
    Ok(())
}
