//! Each item of a batch counts against the rate limits like a single call.

use super::REGION;
use kms_harness::audit::export;
use kms_harness::batches::{numbered, outcomes};
use kms_harness::calls::{CALL, any_kms, create_key, with_id};
use kms_harness::crypto_calls::{encrypt_with, expected_refusal, refusal};
use kms_harness::faults::set_rate_clock;
use kms_harness::ledger::within;
use kms_harness::names::NodeName;
use kms_harness::service_model::SYMMETRIC;
use kms_harness::test_cluster::TestCluster;

const RATE: usize = 5;
const THROTTLED: &str = "ThrottlingException";

/// Starts a node that allows each caller [`RATE`] uses per second, and stops its rate clock at 0.
async fn limited_node() -> anyhow::Result<(TestCluster, NodeName)> {
    let cluster = TestCluster::make("batch-rates", &[REGION], 1, |_| ()).await?;
    let node = NodeName::new(REGION, 1);
    let config = cluster.node(&node).config();
    let limits = format!("\n[rates]\nuses_per_caller = {RATE}\n");
    std::fs::write(&config, std::fs::read_to_string(&config)? + &limits)?;
    cluster.bring_up().await?;
    set_rate_clock(&cluster, &node, 0)?;
    Ok((cluster, node))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_item_counts_against_the_rate_limit() -> anyhow::Result<()> {
    let (cluster, _) = limited_node().await?;
    let mut kms = any_kms(&cluster, REGION)?;
    let key = create_key(&mut kms, false).await?;

    // An invalid item takes no token, and the tokens go to the first valid items whatever their groups.
    let mut request = numbered(&key, 100, 7);
    request.items[0].plaintext.clear();
    let response = kms
        .batch_encrypt(with_id(within(request, CALL), "limited"))
        .await?
        .into_inner();
    let throttled = 99 - RATE;
    let expected = [("ValidationException", 1), ("ok", RATE), (THROTTLED, throttled)];
    assert_eq!(outcomes(&response), expected.into());
    assert!(
        response.results[1..=RATE]
            .iter()
            .all(|result| result.error_code.is_none())
    );

    let events = export(&cluster, "rates.jsonl", &[])?;
    let recorded = (events.iter())
        .filter(|event| event.request_id.as_deref() == Some("limited"))
        .filter(|event| event.error_code.as_deref() == Some(THROTTLED))
        .filter_map(|event| event.additional_event_data.as_ref()?.item_count);
    assert_eq!(recorded.sum::<u64>(), throttled as u64);

    // Items that take no tokens must not cost a record each.
    let mut request = numbered(&key, 1_000, 1_000);
    for item in &mut request.items[..400] {
        item.plaintext.clear();
    }
    kms.batch_encrypt(with_id(within(request, CALL), "flood")).await?;
    let mut events = export(&cluster, "flood.jsonl", &[])?;
    events.retain(|event| event.request_id.as_deref() == Some("flood"));
    assert_eq!(events.len(), 2);
    for (event, (code, count)) in events
        .into_iter()
        .zip([("ValidationException", 400), (THROTTLED, 600)])
    {
        assert_eq!(event.error_code.as_deref(), Some(code));
        assert_eq!(
            event.additional_event_data.and_then(|data| data.item_count),
            Some(count)
        );
    }
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_and_single_calls_share_their_tokens() -> anyhow::Result<()> {
    let (cluster, node) = limited_node().await?;
    let mut kms = any_kms(&cluster, REGION)?;
    let key = create_key(&mut kms, false).await?;
    let exceeded =
        "You have exceeded the rate at which you may call KMS. Reduce the frequency of your calls.";

    // The bucket starts full, regains a token every 200 ms, and holds the tokens of one second.
    for (clock_ms, tokens) in [(0, RATE), (600, 3), (60_000, RATE)] {
        set_rate_clock(&cluster, &node, clock_ms)?;
        encrypt_with(&mut kms, &key, SYMMETRIC, b"x").await?;
        let batch = kms.batch_encrypt(within(numbered(&key, 100, 1), CALL)).await?;
        let admitted = tokens - 1;
        let expected = [("ok", admitted), (THROTTLED, 100 - admitted)];
        assert_eq!(outcomes(batch.get_ref()), expected.into(), "at {clock_ms} ms");
        let single = encrypt_with(&mut kms, &key, SYMMETRIC, b"x").await;
        assert_eq!(refusal(single), expected_refusal(THROTTLED, exceeded));
    }
    cluster.passed();
    Ok(())
}
