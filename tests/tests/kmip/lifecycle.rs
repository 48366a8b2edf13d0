//! A client cannot undo a restriction, and a failed request changes nothing.

use super::*;
use Value::DateTime;

/// A date in the year 2100.
const FUTURE: Value = DateTime(4_102_444_800);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dates_of_use_are_fixed_once_they_have_passed() -> anyhow::Result<()> {
    let cluster = start("kmip-dates", &[REGION], 1).await?;
    let client = &mut new_client(&cluster, "orders").await?;
    let id = client.add(create(256, &[])).await?;
    client.call(on(&id, Activate, [])).await?;
    for date in ["Protect Stop Date", "Process Start Date"] {
        let set = |operation, value| on(&id, operation, [attribute(date, value)]);
        client.call(set(AddAttribute, FUTURE)).await?;
        client.call(set(ModifyAttribute, DateTime(1))).await?;
        for request in [
            set(ModifyAttribute, FUTURE),
            on(&id, DeleteAttribute, [tag::ATTRIBUTE_NAME.text(date)]),
        ] {
            refused(client, request, Reason::PermissionDenied, date).await?;
        }
    }
    let encrypt = on(&id, Encrypt, [cbc(), tag::DATA.bytes(b"x")]);
    refused(client, encrypt, Reason::PermissionDenied, "Protect Stop Date").await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoke_keeps_the_first_compromise_and_checks_its_reason() -> anyhow::Result<()> {
    let cluster = start("kmip-revoke", &[REGION], 1).await?;
    let client = &mut new_client(&cluster, "orders").await?;
    let id = client.add(create(256, &[])).await?;
    for seconds in [6, 7] {
        let fields = [
            revocation_reason(2),
            tag::COMPROMISE_OCCURRENCE_DATE.with(DateTime(seconds)),
        ];
        client.call(on(&id, Revoke, fields)).await?;
        assert_eq!(
            values(client, &id, &["Compromise Occurrence Date"]).await?,
            [DateTime(6)]
        );
    }
    let id = client.add(create(256, &[])).await?;
    refused(
        client,
        on(&id, Revoke, [revocation_reason(99)]),
        Reason::InvalidField,
        "99",
    )
    .await?;
    client
        .call(on(&id, Revoke, [revocation_reason(0x8000_0001)]))
        .await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn change_applies_only_if_its_response_fits() -> anyhow::Result<()> {
    let cluster = start("kmip-response-size", &[REGION], 1).await?;
    let client = &mut new_client(&cluster, "orders").await?;
    let id = client.add(create(256, &[])).await?;
    for (request, filter) in [
        (create(256, &[name("created")]), name("created")),
        (register_secret(b"x", &[name("registered")]), name("registered")),
        (on(&id, AddAttribute, [name("added")]), name("added")),
    ] {
        for limit in (128..).step_by(8) {
            let options = [tag::MAXIMUM_RESPONSE_SIZE.integer(limit)];
            let sent = message(Version(4), &options, std::slice::from_ref(&request));
            let response = client.exchange(&sent.encode()).await?;
            let result = response.field(tag::BATCH_ITEM)?;
            if !client.locate(std::slice::from_ref(&filter)).await?.is_empty() {
                payload_of(result)?;
                assert_eq!(response.encoded_len(), usize::try_from(limit)?);
                break;
            }
            assert!(limit < 512, "{result:?}");
            failed(result, Reason::ResponseTooLarge, "nothing was changed")?;
        }
    }
    cluster.passed();
    Ok(())
}
