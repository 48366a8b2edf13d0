//! The behaviour that the mandatory OASIS 1.4 cases of three profiles exercise, without 3DES.

use super::*;
use sha2::{Digest, Sha256};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lifecycle_foundry_and_opaque_store_cases_pass() -> anyhow::Result<()> {
    let cluster = start("kmip-profiles", &[REGION], 1).await?;
    let client = &mut new_client(&cluster, "oasis").await?;
    lifecycle(client).await?;
    for bits in [128, 192, 256] {
        short_lived_key(client, bits).await?;
        foundry(client, bits).await?;
    }
    // OMOS-M-1.
    let id = client.add(register_opaque(b"opaque", &[name("blob")])).await?;
    assert_eq!(client.get(&id).await?, b"opaque");
    client.call(on(&id, Destroy, [])).await?;
    assert!(client.locate(&[]).await?.is_empty());
    cluster.passed();
    Ok(())
}

fn compromise(id: &str) -> Item {
    on(
        id,
        Revoke,
        [
            revocation_reason(2),
            tag::COMPROMISE_OCCURRENCE_DATE.with(Value::DateTime(6)),
        ],
    )
}

/// SKLC-M-2 and SKLC-M-3.
async fn lifecycle(client: &mut Client) -> anyhow::Result<()> {
    use Value::{DateTime, Enumeration, Integer, Structure, Text};
    let id = client.add(create(256, &[name("lifecycle")])).await?;
    let digest = Structure(vec![
        tag::HASHING_ALGORITHM.enumeration(6),
        tag::DIGEST_VALUE.bytes(&Sha256::digest(client.get(&id).await?)),
        tag::KEY_FORMAT_TYPE.enumeration(1),
    ]);
    let names = [
        "State",
        "Cryptographic Usage Mask",
        "Unique Identifier",
        "Object Type",
        "Cryptographic Algorithm",
        "Cryptographic Length",
        "Digest",
    ];
    assert_eq!(
        values(client, &id, &names).await?,
        [
            Enumeration(1),
            Integer(12),
            Text(id.clone()),
            Enumeration(2),
            Enumeration(3),
            Integer(256),
            digest
        ]
    );
    let dates = values(
        client,
        &id,
        &["Initial Date", "Last Change Date", "Activation Date"],
    )
    .await?;
    assert!(matches!(dates[..], [DateTime(_), DateTime(_)]), "{dates:?}");
    client.call(on(&id, Activate, [])).await?;
    let active = values(client, &id, &["State", "Activation Date", "Deactivation Date"]).await?;
    assert!(matches!(active[..], [Enumeration(2), DateTime(_)]), "{active:?}");
    refused(client, on(&id, Destroy, []), Reason::PermissionDenied, "Active").await?;
    refused(
        client,
        on(&id, ModifyAttribute, [attribute("Activation Date", DateTime(7))]),
        Reason::PermissionDenied,
        "read-only",
    )
    .await?;
    client.call(compromise(&id)).await?;
    assert_eq!(
        values(client, &id, &["State", "Compromise Occurrence Date"]).await?,
        [Enumeration(4), DateTime(6)]
    );
    client.call(on(&id, Destroy, [])).await?;
    assert_eq!(values(client, &id, &["State"]).await?, [Enumeration(6)]);
    Ok(())
}

/// SKLC-M-1, and SKFF-M-1 to SKFF-M-7. Every call reuses the name of a destroyed key.
async fn short_lived_key(client: &mut Client, bits: i32) -> anyhow::Result<()> {
    let id = client
        .add(create(
            bits,
            &[name("short"), text_attribute("Contact Information", "ops")],
        ))
        .await?;
    assert_eq!(client.locate(&[of_type(2), name("short")]).await?, [id.as_str()]);
    assert_eq!(client.get(&id).await?.len() * 8, usize::try_from(bits)?);
    client.call(on(&id, Destroy, [])).await?;
    assert!(
        client
            .locate(&[text_attribute("Unique Identifier", &id)])
            .await?
            .is_empty()
    );
    Ok(())
}

/// SKFF-M-9 to SKFF-M-11.
async fn foundry(client: &mut Client, bits: i32) -> anyhow::Result<()> {
    let id = client.add(create(bits, &[name("foundry")])).await?;
    client.call(on(&id, Activate, [])).await?;
    assert_eq!(
        client.locate(&[of_type(2), name("foundry")]).await?,
        [id.as_str()]
    );
    let key = client.get(&id).await?;
    client.call(compromise(&id)).await?;
    let listed = client.call(on(&id, GetAttributeList, [])).await?;
    let mut names: Vec<_> = listed
        .all(tag::ATTRIBUTE_NAME)
        .map(Item::text)
        .collect::<Result<_, _>>()?;
    names.sort_unstable();
    assert_eq!(
        names.join(", "),
        "Activation Date, Always Sensitive, Compromise Date, Compromise Occurrence Date, \
         Cryptographic Algorithm, Cryptographic Length, Cryptographic Usage Mask, Digest, Extractable, \
         Fresh, Initial Date, Last Change Date, Lease Time, Name, Never Extractable, Object Type, \
         Original Creation Date, Random Number Generator, Revocation Reason, Sensitive, State, \
         Unique Identifier"
    );
    assert_eq!(values(client, &id, &names).await?.len(), names.len());
    let custom = ["x-first", "x-second"];
    for (operation, text) in [
        (AddAttribute, "old"),
        (ModifyAttribute, "new"),
        (DeleteAttribute, "new"),
    ] {
        let requests = custom.map(|name| match operation {
            DeleteAttribute => on(&id, operation, [tag::ATTRIBUTE_NAME.text(name)]),
            _ => on(&id, operation, [text_attribute(name, text)]),
        });
        for (payload, name) in numbered_batch(client, &requests).await?.iter().zip(custom) {
            assert_eq!(*payload.field(tag::ATTRIBUTE)?, text_attribute(name, text));
        }
    }
    assert_eq!(values(client, &id, &custom).await?, []);
    assert_eq!(client.get(&id).await?, key);
    client.call(on(&id, Destroy, [])).await.map(drop)
}
