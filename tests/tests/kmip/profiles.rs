//! The mandatory OASIS 1.4 cases of three profiles: Symmetric Key Lifecycle (SKLC), Symmetric Key Foundry (SKFF)
//! and Opaque Managed Object Store (OMOS). SKFF-M-4, 8 and 12 need 3DES, which the server lacks.

use super::*;
use Value::{Boolean, DateTime, Enumeration, Integer, Structure, Text};
use kms_domain::vocabulary::KmipOperation::{self, Create};
use kms_kmip::codes::{AES, DECRYPT, ENCRYPT, RAW};
use kms_kmip::tag::Tag;
use sha2::{Digest, Sha256};

const BATCH_ORDER_OPTION: Tag = Tag(0x42_0010);
const SYMMETRIC_KEY: u32 = 2;

/// Values of the attribute State.
const PRE_ACTIVE: Value = Enumeration(1);
const ACTIVE: Value = Enumeration(2);
const COMPROMISED: Value = Enumeration(4);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lifecycle_foundry_and_opaque_store_cases_pass() -> anyhow::Result<()> {
    let cluster = start("kmip-profiles", &[REGION], 1).await?;
    let client = &mut new_client(&cluster, "oasis").await?;
    for case in 1..=3 {
        lifecycle(client, case).await?;
    }
    for bits in [128, 192, 256] {
        // SKFF-M-1 to 3.
        let id = create_key(client, bits, ENCRYPT | DECRYPT, &[]).await?;
        change(client, &id, Destroy, &[]).await?;
        intermediate_foundry(client, bits).await?;
        advanced_foundry(client, bits).await?;
    }
    // OMOS-M-1.
    let id = client.add(register_opaque(b"opaque", &[name("blob")])).await?;
    assert_eq!(client.get(&id).await?, b"opaque");
    change(client, &id, Destroy, &[]).await?;
    assert!(client.locate(&[]).await?.is_empty());
    cluster.passed();
    Ok(())
}

async fn create_key(client: &mut Client, bits: i32, mask: i32, others: &[Item]) -> anyhow::Result<String> {
    let own = [
        attribute("Cryptographic Algorithm", Enumeration(AES)),
        attribute("Cryptographic Length", Integer(bits)),
        attribute("Cryptographic Usage Mask", Integer(mask)),
    ];
    let object_type = tag::OBJECT_TYPE.enumeration(SYMMETRIC_KEY);
    let template = tag::TEMPLATE_ATTRIBUTE.structure([others, &own].concat());
    let payload = client.call(item(Create, [object_type.clone(), template])).await?;
    let id = payload.field(tag::UNIQUE_IDENTIFIER)?;
    assert_eq!(payload.fields()?, [object_type, id.clone()]);
    Ok(id.text()?.to_owned())
}

/// Runs an operation whose response has only the object's id.
async fn change(
    client: &mut Client,
    id: &str,
    operation: KmipOperation,
    fields: &[Item],
) -> anyhow::Result<()> {
    let payload = client.call(on(id, operation, fields.to_vec())).await?;
    assert_eq!(payload.fields()?, [tag::UNIQUE_IDENTIFIER.text(id)]);
    Ok(())
}

async fn compromise(client: &mut Client, id: &str) -> anyhow::Result<()> {
    let fields = [
        revocation_reason(2),
        tag::COMPROMISE_OCCURRENCE_DATE.with(DateTime(6)),
    ];
    change(client, id, Revoke, &fields).await?;
    assert_eq!(
        values(client, id, &["State", "Compromise Occurrence Date"]).await?,
        [COMPROMISED, DateTime(6)]
    );
    Ok(())
}

/// Checks every field of the response to Get, and returns the key.
async fn get_key(client: &mut Client, id: &str, bits: i32) -> anyhow::Result<Vec<u8>> {
    let key = client.get(id).await?;
    assert_eq!(key.len() * 8, usize::try_from(bits)?);
    let block = tag::KEY_BLOCK.structure([
        tag::KEY_FORMAT_TYPE.enumeration(RAW),
        tag::KEY_VALUE.structure([tag::KEY_MATERIAL.bytes(&key)]),
        tag::CRYPTOGRAPHIC_ALGORITHM.enumeration(AES),
        tag::CRYPTOGRAPHIC_LENGTH.integer(bits),
    ]);
    assert_eq!(
        client.call(on(id, Get, [])).await?.fields()?,
        [
            tag::OBJECT_TYPE.enumeration(SYMMETRIC_KEY),
            tag::UNIQUE_IDENTIFIER.text(id),
            tag::SYMMETRIC_KEY.structure([block])
        ]
    );
    Ok(key)
}

/// SKLC-M-1 to 3. Each reuses the name of a destroyed key.
async fn lifecycle(client: &mut Client, case: u32) -> anyhow::Result<()> {
    let id = create_key(client, 256, ENCRYPT | DECRYPT, &[name("lifecycle")]).await?;
    let digest = Structure(vec![
        tag::HASHING_ALGORITHM.enumeration(6),
        tag::DIGEST_VALUE.bytes(&Sha256::digest(client.get(&id).await?)),
        tag::KEY_FORMAT_TYPE.enumeration(RAW),
    ]);
    let (mut names, expected): (Vec<_>, Vec<_>) = [
        ("State", PRE_ACTIVE),
        ("Cryptographic Usage Mask", Integer(ENCRYPT | DECRYPT)),
        ("Unique Identifier", Text(id.clone())),
        ("Object Type", Enumeration(SYMMETRIC_KEY)),
        ("Cryptographic Algorithm", Enumeration(AES)),
        ("Cryptographic Length", Integer(256)),
        ("Digest", digest),
    ]
    .into_iter()
    .unzip();
    names.extend(["Initial Date", "Last Change Date", "Activation Date"]);
    let mut new = values(client, &id, &names).await?;
    let dates = new.split_off(expected.len());
    assert_eq!(new, expected);
    assert!(matches!(dates[..], [DateTime(_), DateTime(_)]), "{dates:?}");
    if case == 1 {
        return change(client, &id, Destroy, &[]).await;
    }

    change(client, &id, Activate, &[]).await?;
    let active = values(client, &id, &["State", "Activation Date", "Deactivation Date"]).await?;
    assert!(matches!(active[..], [Enumeration(2), DateTime(_)]), "{active:?}");
    let forbidden = match case {
        2 => on(&id, Destroy, []),
        _ => on(
            &id,
            ModifyAttribute,
            [attribute("Activation Date", active[1].clone())],
        ),
    };
    refused(client, forbidden, Reason::PermissionDenied, "Active").await?;
    compromise(client, &id).await?;
    change(client, &id, Destroy, &[]).await?;
    assert_eq!(values(client, &id, &["State"]).await?, [Enumeration(6)]);
    Ok(())
}

/// SKFF-M-5 to 7.
async fn intermediate_foundry(client: &mut Client, bits: i32) -> anyhow::Result<()> {
    let attributes = [name("short"), text_attribute("Contact Information", "ops")];
    let id = create_key(client, bits, ENCRYPT | DECRYPT, &attributes).await?;
    let by_id = [text_attribute("Unique Identifier", &id)];
    assert_eq!(
        client.locate(&[of_type(SYMMETRIC_KEY), name("short")]).await?,
        [id.as_str()]
    );
    assert_eq!(client.locate(&by_id).await?, [id.as_str()]);
    get_key(client, &id, bits).await?;
    change(client, &id, Destroy, &[]).await?;
    assert!(client.call(item(Locate, by_id)).await?.fields()?.is_empty());
    Ok(())
}

/// SKFF-M-9 to 11.
async fn advanced_foundry(client: &mut Client, bits: i32) -> anyhow::Result<()> {
    let id = create_key(client, bits, ENCRYPT, &[name("foundry")]).await?;
    // The cases show one server's generator. This server reports the algorithm Unspecified.
    assert_eq!(
        values(client, &id, &["State", "Random Number Generator"]).await?,
        [PRE_ACTIVE, Structure(vec![tag::RNG_ALGORITHM.enumeration(1)])]
    );
    change(client, &id, Activate, &[]).await?;
    assert_eq!(values(client, &id, &["State"]).await?, [ACTIVE]);
    assert_eq!(
        client.locate(&[of_type(SYMMETRIC_KEY), name("foundry")]).await?,
        [id.as_str()]
    );
    let key = get_key(client, &id, bits).await?;
    compromise(client, &id).await?;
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
    // Only the cases with longer keys request that a batch runs in order.
    let options = Vec::from_iter((bits > 128).then(|| BATCH_ORDER_OPTION.with(Boolean(true))));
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
        for (payload, name) in numbered_batch(client, &options, &requests)
            .await?
            .iter()
            .zip(custom)
        {
            assert_eq!(
                payload.fields()?,
                [tag::UNIQUE_IDENTIFIER.text(&id), text_attribute(name, text)]
            );
        }
    }
    assert_eq!(values(client, &id, &custom).await?, []);
    assert_eq!(get_key(client, &id, bits).await?, key);
    change(client, &id, Destroy, &[]).await
}
