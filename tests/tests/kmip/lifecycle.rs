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

/// VAST checks its key, and rotates it with Re-key.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rekey_moves_the_name_and_the_schedule_to_a_new_key() -> anyhow::Result<()> {
    let cluster = start("kmip-rekey", &[REGION], 1).await?;
    let client = &mut new_client(&cluster, "vast").await?;
    let dates = ["Activation Date", "Protect Stop Date"];
    let old = client
        .add(create(
            192,
            &[
                name("master"),
                text_attribute("x-tenant", "a"),
                attribute(dates[0], DateTime(100)),
                attribute(dates[1], DateTime(900)),
            ],
        ))
        .await?;
    let check = |mask| on(&old, Check, [tag::CRYPTOGRAPHIC_USAGE_MASK.integer(mask)]);
    assert_eq!(client.add(check(12)).await?, old);
    refused(client, check(5), Reason::PermissionDenied, "Usage Mask").await?;

    let value = client.get(&old).await?;
    let new = client
        .add(on(&old, ReKey, [tag::OFFSET.with(Value::Interval(0))]))
        .await?;
    assert_eq!(client.locate(&[name("master")]).await?, [new.as_str()]);
    assert_eq!(client.get(&old).await?, value);
    assert_ne!(client.get(&new).await?, value);
    let link = |kind, id: &str| {
        Value::Structure(vec![
            tag::LINK_TYPE.enumeration(kind),
            tag::LINKED_OBJECT_IDENTIFIER.text(id),
        ])
    };
    assert_eq!(
        values(client, &old, &["Name", "Link"]).await?,
        [link(0x106, &new)]
    );
    assert_eq!(
        values(
            client,
            &new,
            &["Link", "State", "Cryptographic Length", "x-tenant"]
        )
        .await?,
        [
            link(0x107, &old),
            Value::Enumeration(2),
            Value::Integer(192),
            Value::Text("a".into())
        ]
    );
    let moved = values(client, &new, &dates).await?;
    assert!(
        matches!(moved[..], [DateTime(start @ 901..), DateTime(stop)] if stop - start == 800),
        "{moved:?}"
    );
    refused(client, on(&old, ReKey, []), Reason::IllegalOperation, &new).await?;

    // A replacement inherits only future end dates, even from a compromised key.
    let ends = ["Deactivation Date", "Protect Stop Date"];
    for (end, is_future) in [(900, false), (9_000_000_000, true)] {
        let id = client
            .add(create(256, &ends.map(|date| attribute(date, DateTime(end)))))
            .await?;
        if is_future {
            client.call(on(&id, Revoke, [revocation_reason(2)])).await?;
        }
        let next = client.add(on(&id, ReKey, [])).await?;
        assert_eq!(
            values(client, &next, &ends).await?.len(),
            if is_future { 2 } else { 0 }
        );
    }
    cluster.passed();
    Ok(())
}

/// The backup store disappears, so that neither request is confirmed in time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn repeated_register_and_rekey_return_their_first_objects() -> anyhow::Result<()> {
    use kms_harness::continuous_backup::{configure, in_folder, wait_until_covered};
    let cluster = TestCluster::make("kmip-retries", &[REGION], 1, |_| ()).await?;
    let (store, moved) = (
        cluster.folder().join("backups"),
        cluster.folder().join("unmounted"),
    );
    enable(&cluster, &cluster.nodes()[0])?;
    configure(&cluster, &in_folder(&store)?)?;
    cluster.bring_up().await?;
    cluster.create_administrator(ACCOUNT).await?;
    let client = &mut new_client(&cluster, "orders").await?;
    let old = client.add(create(256, &[name("rotated")])).await?;
    wait_until_covered(&cluster, REGION).await?;
    cluster.kmsctl(&["backup", "require", "on"])?;
    wait_until_covered(&cluster, REGION).await?;

    std::fs::rename(&store, &moved)?;
    let requests = [
        (register_key(&[1; 32], &[name("registered")]), "registered"),
        (on(&old, ReKey, []), "rotated"),
    ];
    for (request, _) in [&requests[0], &requests[0], &requests[1]] {
        refused(client, request.clone(), Reason::GeneralFailure, "has not reached").await?;
    }
    assert_eq!(client.locate(&[name("rotated")]).await?, [old.as_str()]);
    std::fs::rename(&moved, &store)?;
    wait_until_covered(&cluster, REGION).await?;
    for (request, text) in &requests {
        assert_eq!(
            client.locate(&[name(text)]).await?,
            [client.add(request.clone()).await?]
        );
    }
    let all = client.locate(&[]).await?;
    assert_eq!(all.len(), 3);
    client.call(on(&all[1], Revoke, [revocation_reason(2)])).await?;
    refused(
        client,
        requests[0].0.clone(),
        Reason::InvalidField,
        "already has the name",
    )
    .await?;

    // A client that locates its key first never repeats the interrupted request.
    std::fs::rename(&store, &moved)?;
    refused(
        client,
        on(&all[2], ReKey, []),
        Reason::GeneralFailure,
        "has not reached",
    )
    .await?;
    std::fs::rename(&moved, &store)?;
    wait_until_covered(&cluster, REGION).await?;
    let current = client.locate(&[name("rotated")]).await?.remove(0);
    assert_ne!(current, all[2]);
    client.call(on(&current, Revoke, [revocation_reason(2)])).await?;
    refused(
        client,
        on(&all[2], ReKey, []),
        Reason::IllegalOperation,
        "is revoked",
    )
    .await?;
    let newest = client.add(on(&current, ReKey, [])).await?;
    assert_eq!(client.locate(&[name("rotated")]).await?, [newest]);
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsupported_operation_is_logged_and_audited() -> anyhow::Result<()> {
    let cluster = start("kmip-unsupported", &[REGION], 1).await?;
    let client = &mut new_client(&cluster, "veeam").await?;
    let words = "operation 0x02 is not supported";
    for _ in 0..2 {
        refused(
            client,
            tag::BATCH_ITEM.structure([tag::OPERATION.enumeration(2)]),
            Reason::OperationNotSupported,
            words,
        )
        .await?;
    }
    let trail = cluster.kmsctl(&["audit", "search", "--lines"])?;
    let records = trail.lines().filter(|line| {
        ["KmipUnknown", "user/veeam", words]
            .iter()
            .all(|part| line.contains(part))
    });
    assert_eq!(records.count(), 2, "{trail}");
    cluster.stop(&cluster.nodes()[0])?;
    assert_eq!(
        std::fs::read_to_string(cluster.node(&cluster.nodes()[0]).log())?
            .matches(words)
            .count(),
        1
    );
    cluster.passed();
    Ok(())
}

/// Percona Server for MongoDB starts only with an Active key.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operator_reactivates_a_recovered_key_unless_it_is_compromised() -> anyhow::Result<()> {
    let cluster = start("kmip-reactivation", &[REGION], 1).await?;
    let client = &mut new_client(&cluster, "mongodb").await?;
    for (reason, is_recovered_first, state) in [(1, false, 2), (1, true, 2), (2, false, 6)] {
        let id = client.add(create(256, &[])).await?;
        numbered_batch(
            client,
            &[],
            &[
                on(&id, Activate, []),
                on(&id, Revoke, [revocation_reason(reason)]),
                on(&id, Destroy, []),
            ],
        )
        .await?;
        if is_recovered_first {
            cluster.kmsctl(&["kmip", "recover", &id])?;
            refused(
                client,
                on(&id, Activate, []),
                Reason::PermissionDenied,
                "Deactivated",
            )
            .await?;
        }
        let result = cluster.kmsctl(&["kmip", "recover", &id, "--activate"]);
        assert_eq!(result.is_ok(), state == 2, "{result:?}");
        assert_eq!(
            values(client, &id, &["State"]).await?,
            [Value::Enumeration(state)]
        );
    }
    cluster.passed();
    Ok(())
}
