//! The limits of messages and objects, and the rules of batches.

use super::*;
use kms_harness::memory::resident_kib;
use kms_kmip::REQUEST_BYTES_MAX;

fn request_header(length: usize) -> Vec<u8> {
    [[0x42, 0, 0x78, 1], u32::try_from(length).unwrap().to_be_bytes()].concat()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_and_nested_messages_are_refused_within_a_memory_cap() -> anyhow::Result<()> {
    let cluster = start("kmip-limits", &[REGION], 1).await?;
    let node = &cluster.nodes()[0];
    let files = add_client(&cluster, "orders", "orders")?;
    let client = &mut Client::connect(&cluster, node, &files).await?;
    let id = client.add(create(256, &[])).await?;
    let before = resident_kib(&cluster, node)?;

    // Only a header is sent, so a response shows that the node did not wait for the body.
    let mut open = Vec::new();
    for length in [REQUEST_BYTES_MAX, 1 << 30, u32::MAX as usize].repeat(8) {
        let mut sender = Client::connect(&cluster, node, &files).await?;
        let response = sender.exchange(&request_header(length)).await?;
        failed(
            response.field(tag::BATCH_ITEM)?,
            Reason::InvalidMessage,
            "the limit is 65536",
        )?;
        open.push(sender);
    }
    let nested: Vec<u8> = (0..REQUEST_BYTES_MAX / 8)
        .rev()
        .flat_map(|inner| request_header(inner * 8))
        .collect();
    let wide = [
        request_header(REQUEST_BYTES_MAX - 8),
        request_header(0).repeat(REQUEST_BYTES_MAX / 8 - 1),
    ]
    .concat();
    let many = message(Version(4), &[], &vec![on(&id, Get, []); 33])
        .encode()
        .to_vec();
    let newer = message(Version(5), &[], &[on(&id, Get, [])]).encode().to_vec();
    for (bytes, words) in [
        (&nested, "nested"),
        (&wide, "REQUEST_HEADER"),
        (&many, "1 to 32"),
        (&newer, "1.0 to 1.4"),
    ]
    .repeat(100)
    {
        failed(
            client.exchange(bytes).await?.field(tag::BATCH_ITEM)?,
            Reason::InvalidMessage,
            words,
        )?;
    }
    let grown = resident_kib(&cluster, node)?.saturating_sub(before);
    assert!(grown < 32 << 10, "the node grew by {grown} KiB");

    refused(
        client,
        register_secret(&[1; 8_193], &[]),
        Reason::InvalidField,
        "8192",
    )
    .await?;
    refused(
        client,
        create(256, &vec![text_attribute("x-many", ""); 64]),
        Reason::InvalidField,
        "64",
    )
    .await?;
    refused(
        client,
        on(&id, AddAttribute, [text_attribute("x-long", &"a".repeat(4_096))]),
        Reason::InvalidField,
        "4096",
    )
    .await?;
    refused(
        client,
        on(&id, Get, [tag::KEY_WRAPPING_SPECIFICATION.structure([])]),
        Reason::FeatureNotSupported,
        "WRAPPING",
    )
    .await?;
    batches(client, &id).await?;
    cluster.passed();
    Ok(())
}

async fn batches(client: &mut Client, id: &str) -> anyhow::Result<()> {
    let small = client
        .batch(&[tag::MAXIMUM_RESPONSE_SIZE.integer(256)], &[on(id, Get, [])])
        .await?;
    failed(&small[0], Reason::ResponseTooLarge, "256")?;
    let items = [on("absent", Get, []), on(id, Get, [])];
    assert_eq!(client.batch(&[], &items).await?.len(), 1);
    payload_of(
        &client
            .batch(&[tag::BATCH_ERROR_CONTINUATION_OPTION.enumeration(1)], &items)
            .await?[1],
    )?;
    // Create sets the ID placeholder, and a Locate with two results clears it.
    let results = client
        .batch(
            &[],
            &[
                create(128, &[]),
                item(Get, []),
                item(Locate, []),
                item(Destroy, []),
            ],
        )
        .await?;
    assert_eq!(results.len(), 4, "{results:?}");
    failed(&results[3], Reason::MissingData, "placeholder")
}
