//! The sequences of requests that products send, each in its protocol version.

use super::*;
use kms_kmip::requests::{gcm, register_opaque_key};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_sequences_of_products_succeed() -> anyhow::Result<()> {
    let cluster = start("kmip-sequences", &[REGION], 1).await?;
    pg_tde(&mut new_client(&cluster, "postgres").await?).await?;
    percona_mysql(&mut new_client(&cluster, "mysql").await?).await?;
    vsphere(&mut new_client(&cluster, "vsphere").await?).await?;
    synology(&mut new_client(&cluster, "synology").await?).await?;
    delegated_encryption(&mut new_client(&cluster, "mongodb").await?).await?;
    cluster.passed();
    Ok(())
}

/// pg_tde never activates a key, and changes the version within a connection.
async fn pg_tde(client: &mut Client) -> anyhow::Result<()> {
    let search = [tag::MAXIMUM_ITEMS.integer(16), of_type(2), name("principal")];
    client.version = Version(0);
    assert!(client.locate(&search).await?.is_empty());
    client.version = Version(4);
    let id = client.add(register_key(&[1; 16], &[name("principal")])).await?;
    refused(
        client,
        register_key(&[2; 16], &[name("principal")]),
        Reason::InvalidField,
        &id,
    )
    .await?;
    client.version = Version(0);
    assert_eq!(client.locate(&search).await?, [id.as_str()]);
    assert_eq!(client.get(&id).await?, [1; 16]);
    Ok(())
}

/// Percona pages with Offset Items under KMIP 1.0, which does not define that field.
async fn percona_mysql(client: &mut Client) -> anyhow::Result<()> {
    let group = text_attribute("Object Group", "mysql");
    client
        .add(register_key(&[0; 32], &[text_attribute("Object Group", "other")]))
        .await?;
    let secret = client
        .add(register_secret(b"password", std::slice::from_ref(&group)))
        .await?;
    let mut ids = Vec::new();
    for number in 0..17 {
        let id = client
            .add(register_key(
                &[number; 32],
                &[name(&format!("INNODBKey-{number}")), group.clone()],
            ))
            .await?;
        client.call(on(&id, Activate, [])).await?;
        ids.push(id);
    }
    let last = ids[16].clone();
    client.version = Version(0);
    let mut found = Vec::new();
    for (offset, expected) in [(0, 16), (16, 1), (17, 0)] {
        let page = client
            .locate(&[
                tag::MAXIMUM_ITEMS.integer(16),
                tag::OFFSET_ITEMS.integer(offset),
                of_type(2),
                group.clone(),
            ])
            .await?;
        assert_eq!(page.len(), expected, "offset {offset}");
        found.extend(page);
    }
    found.sort();
    ids.sort();
    assert_eq!(found, ids);
    assert_eq!(client.locate(&[of_type(7), group]).await?, [secret]);
    assert_eq!(client.get(&last).await?, [16; 32]);
    let attributes = client
        .call(on(&last, GetAttributes, [tag::ATTRIBUTE_NAME.text("Name")]))
        .await?;
    assert_eq!(*attributes.field(tag::ATTRIBUTE)?, name("INNODBKey-16"));
    assert_eq!(
        values(client, &last, &["Fresh", "Sensitive"]).await?,
        [],
        "newer attributes"
    );
    client.call(on(&last, Revoke, [revocation_reason(1)])).await?;
    client.call(on(&last, Destroy, [])).await?;
    refused(client, on(&last, Get, []), Reason::ItemNotFound, "destroyed").await
}

async fn vsphere(client: &mut Client) -> anyhow::Result<()> {
    client.version = Version(1);
    let versions = client
        .call(item(
            DiscoverVersions,
            [9, 0, 1].map(|minor| Version(minor).to_item()),
        ))
        .await?;
    assert_eq!(versions.fields()?, [Version(1).to_item(), Version(0).to_item()]);
    let server = client
        .call(item(
            Query,
            [1, 2, 3].map(|function| tag::QUERY_FUNCTION.enumeration(function)),
        ))
        .await?;
    assert_eq!(server.all(tag::OPERATION).count(), 16);
    assert_eq!(server.field(tag::VENDOR_IDENTIFICATION)?.text()?, "Concord KMS");
    let id = client.add(create(256, &[])).await?;
    let names = ["x-Product", "x-Vendor", "x-Product_Version"];
    numbered_batch(
        client,
        &[],
        &names.map(|name| on(&id, AddAttribute, [text_attribute(name, name)])),
    )
    .await?;
    assert_eq!(
        values(client, &id, &names).await?,
        names.map(|name| Value::Text(name.into()))
    );
    assert_eq!(client.get(&id).await?.len(), 32);
    client.call(on(&id, Activate, [])).await.map(drop)
}

async fn synology(client: &mut Client) -> anyhow::Result<()> {
    client.version = Version(2);
    let server = client
        .call(item(Query, [tag::QUERY_FUNCTION.enumeration(2)]))
        .await?;
    assert!(server.fields()?.contains(&tag::OBJECT_TYPE.enumeration(7)));
    assert!(client.locate(&[name("volume")]).await?.is_empty());
    let id = client
        .add(register_secret(
            &[3; 64],
            &[
                name("temporary"),
                text_attribute("Operation Policy Name", "default"),
            ],
        ))
        .await?;
    let renamed = client.call(on(&id, ModifyAttribute, [name("volume")])).await?;
    assert_eq!(*renamed.field(tag::ATTRIBUTE)?, name("volume"));
    client.call(on(&id, Activate, [])).await?;
    assert_eq!(client.locate(&[name("volume")]).await?, [id.as_str()]);
    assert!(client.locate(&[name("temporary")]).await?.is_empty());
    assert!(
        client
            .locate(&[name("volume"), text_attribute("Unknown", "")])
            .await?
            .is_empty()
    );
    assert_eq!(client.get(&id).await?, [3; 64]);
    Ok(())
}

async fn delegated_encryption(client: &mut Client) -> anyhow::Result<()> {
    client.version = Version(2);
    let id = client.add(register_key(&[0; 16], &[])).await?;
    let encrypt = on(&id, Encrypt, [cbc(), tag::DATA.bytes(&[9; 96])]);
    refused(client, encrypt.clone(), Reason::PermissionDenied, "PreActive").await?;
    client.call(on(&id, Activate, [])).await?;
    // This is the AES-128 encryption of a zero block under the zero key.
    let known = client
        .call(on(
            &id,
            Encrypt,
            [
                cbc(),
                tag::DATA.bytes(&[0; 16]),
                tag::IV_COUNTER_NONCE.bytes(&[0; 16]),
            ],
        ))
        .await?;
    assert_eq!(
        known.field(tag::DATA)?.bytes()?[..16],
        0x66e9_4bd4_ef8a_2c3b_884c_fa59_ca34_2b2e_u128.to_be_bytes()
    );
    let encrypted = client.call(encrypt.clone()).await?;
    assert_ne!(client.call(encrypt.clone()).await?, encrypted);
    client.call(on(&id, Revoke, [revocation_reason(5)])).await?;
    refused(client, encrypt, Reason::PermissionDenied, "Deactivated").await?;
    let decrypted = client
        .call(on(&id, Decrypt, [&[cbc()], &encrypted.fields()?[1..]].concat()))
        .await?;
    assert_eq!(decrypted.field(tag::DATA)?.bytes()?, [9; 96]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn openbao_encrypts_and_decrypts_with_gcm() -> anyhow::Result<()> {
    let cluster = start("kmip-gcm", &[REGION], 1).await?;
    let client = &mut new_client(&cluster, "openbao").await?;
    let id = client.add(register_key(&[0; 32], &[])).await?;
    client.call(on(&id, Activate, [])).await?;
    let request = |operation, fields: &[Item]| {
        on(
            &id,
            operation,
            [&[gcm(), tag::IV_COUNTER_NONCE.bytes(&[0; 12])], fields].concat(),
        )
    };
    // This is test case 14 of the GCM specification.
    let plaintext = [tag::DATA.bytes(&[0; 16])];
    let ciphertext = 0xcea7_403d_4d60_6b6e_074e_c5d3_baf3_9d18_u128.to_be_bytes();
    let mac = 0xd0d1_c8a7_9999_6bf0_265b_98b5_d48a_b919_u128.to_be_bytes();
    let separate = |mac: &[u8]| {
        vec![
            tag::DATA.bytes(&ciphertext),
            tag::AUTHENTICATED_ENCRYPTION_TAG.bytes(mac),
        ]
    };
    for (minor, expected) in [
        (2, vec![tag::DATA.bytes(&[ciphertext, mac].concat())]),
        (4, separate(&mac)),
    ] {
        client.version = Version(minor);
        assert_eq!(
            client.call(request(Encrypt, &plaintext)).await?.fields()?[1..],
            expected
        );
        assert_eq!(
            client.call(request(Decrypt, &expected)).await?.fields()?[1..],
            plaintext
        );
    }
    let aad = tag::AUTHENTICATED_ENCRYPTION_ADDITIONAL_DATA.bytes(b"context");
    for (fields, reason) in [
        (separate(&[0; 16]), Reason::CryptographicFailure),
        (separate(&mac[..12]), Reason::InvalidField),
        (vec![tag::DATA.bytes(b"short")], Reason::CryptographicFailure),
        (
            [separate(&mac), vec![aad.clone()]].concat(),
            Reason::CryptographicFailure,
        ),
    ] {
        refused(client, request(Decrypt, &fields), reason, "").await?;
    }

    let with_aad =
        |operation, mode, fields: &[Item]| on(&id, operation, [&[mode, aad.clone()], fields].concat());
    let encrypted = client.call(with_aad(Encrypt, gcm(), &plaintext)).await?;
    let decrypted = client
        .call(with_aad(Decrypt, gcm(), &encrypted.fields()?[1..]))
        .await?;
    assert_eq!(decrypted.fields()?[1..], plaintext);
    refused(
        client,
        with_aad(Encrypt, cbc(), &plaintext),
        Reason::FeatureNotSupported,
        "ADDITIONAL_DATA",
    )
    .await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rook_gets_its_opaque_key_back_unchanged() -> anyhow::Result<()> {
    let cluster = start("kmip-rook", &[REGION], 1).await?;
    let client = &mut new_client(&cluster, "rook").await?;
    let register = register_opaque_key(&[5; 128]);
    let id = client.add(register.clone()).await?;
    assert_eq!(
        client.call(on(&id, Get, [])).await?.field(tag::SYMMETRIC_KEY)?,
        register.field(tag::REQUEST_PAYLOAD)?.field(tag::SYMMETRIC_KEY)?
    );
    refused(client, on(&id, Encrypt, [cbc()]), Reason::IllegalOperation, "Raw").await?;
    client.call(on(&id, Destroy, [])).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fortigate_locates_with_a_template_attribute() -> anyhow::Result<()> {
    let cluster = start("kmip-fortigate", &[REGION], 1).await?;
    let client = &mut new_client(&cluster, "fortigate").await?;
    client.add(create(256, &[name("other")])).await?;
    let search = [tag::TEMPLATE_ATTRIBUTE.structure([name("tunnel")])];
    assert!(client.locate(&search).await?.is_empty());
    let id = client.add(create(256, &[name("tunnel")])).await?;
    assert_eq!(client.locate(&search).await?, [id]);
    cluster.passed();
    Ok(())
}
