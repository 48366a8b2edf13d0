//! Creating, copying, using and deleting keys.

use super::{AAD, PLAINTEXT, round_trip, start, wait_for};
use kms_harness::softhsm::{Fault, HsmPair};
use kms_hsm::{Cause, CreateStep, HsmError, KeySync, MemberConfig};
use std::sync::Mutex;

#[tokio::test(flavor = "multi_thread")]
async fn key_is_in_both_hsms_or_in_none() -> anyhow::Result<()> {
    let Some(pair) = HsmPair::new() else { return Ok(()) };
    let config = pair.config(&[]);
    let cluster = start(&config, &[]);
    wait_for(&cluster, &[None, None]).await?;
    let steps = Mutex::new(Vec::new());
    let key = cluster
        .create_key_with_progress("one", |step| steps.lock().unwrap().push(step))
        .await?;
    let stored = CreateStep::Stored;
    assert_eq!(
        steps.into_inner()?,
        [CreateStep::Generated, stored(1), stored(2), CreateStep::Verified]
    );
    assert_eq!([pair.a.key_names(), pair.b.key_names()], [["one"], ["one"]]);
    assert_ne!(cluster.random(32).await?, cluster.random(32).await?);

    // Altered ciphertexts restart no worker, which would need another login.
    let ciphertext = cluster.encrypt(&key, AAD, PLAINTEXT).await?;
    let (iv, body) = (&ciphertext.iv[..], &ciphertext.body[..]);
    let flipped = |bytes: &[u8]| [&[bytes[0] ^ 1], &bytes[1..]].concat();
    for (aad, iv, body) in [
        (&flipped(AAD)[..], iv, body),
        (AAD, &flipped(iv)[..], body),
        (AAD, iv, &flipped(body)[..]),
        (AAD, iv, &body[..16]),
        (AAD, iv, &body[..3]),
        (AAD, &[0; 16][..], body),
        (AAD, &[][..], body),
    ] {
        let result = cluster.decrypt(&key, aad, iv, body).await;
        assert!(matches!(result, Err(HsmError::InvalidCiphertext)), "{result:?}");
    }
    round_trip(&cluster, &key).await?;
    assert_eq!((pair.a.login_attempts(), pair.b.login_attempts()), (1, 1));

    // An unexplained refusal leaves the HSM in service, so the caller may try again.
    pair.b.inject(Fault::Failing(
        "C_FindObjects",
        kms_harness::softhsm::Code::GeneralError,
    ));
    let result = cluster.create_key("refused").await;
    assert!(matches!(result, Err(HsmError::Unavailable(_))), "{result:?}");
    pair.b.heal();
    wait_for(&cluster, &[None, None]).await?;

    // The second HSM fails after the first has stored the key, and is still down for the next attempt.
    let fail = |step| {
        if step == stored(1) {
            pair.b.inject(Fault::LostToken);
        }
    };
    for name in ["two", "three"] {
        let result = cluster.create_key_with_progress(name, fail).await;
        assert!(
            matches!(&result, Err(HsmError::TooFewMembers(why)) if why.contains("hsm-b")),
            "{result:?}"
        );
    }
    assert_eq!([pair.a.key_names(), pair.b.key_names()], [["one"], ["one"]]);

    // A deletion is complete only once every member has confirmed it.
    assert!(cluster.delete_key("one").await.is_err());
    assert!(pair.a.key_names().is_empty());
    pair.b.heal();
    wait_for(&cluster, &[None, None]).await?;
    assert!(cluster.list_keys().await[1].1.clone()?.contains("one"));
    cluster.delete_key("one").await?;
    assert!(pair.b.key_names().is_empty());

    // One token under two names is not two copies.
    let mut twice = config.clone();
    twice.members[1] = MemberConfig {
        name: "alias".to_owned(),
        ..pair.a.member()
    };
    let cluster = start(&twice, &[]);
    wait_for(&cluster, &[None, None]).await?;
    let message = cluster.create_key("four").await.unwrap_err().to_string();
    assert!(message.contains("name the same token"), "{message}");
    assert!(pair.a.key_names().is_empty());
    Ok(())
}

/// Three clusters stand for the nodes of a region, which all refill the same token.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn wiped_hsm_is_refilled_before_it_serves() -> anyhow::Result<()> {
    let Some(pair) = HsmPair::new() else { return Ok(()) };
    let config = pair.config(&[]);
    let creator = start(&config, &[]);
    wait_for(&creator, &[None, None]).await?;
    let (mut keys, mut ciphertexts) = (Vec::new(), Vec::new());
    for number in 0..10 {
        keys.push(creator.create_key(&format!("key-{number}")).await?);
        ciphertexts.push(creator.encrypt(&keys[number], AAD, PLAINTEXT).await?);
    }
    creator.stop().await;
    // The last key is missing from the inventory, as one is whose creation has not been committed yet.
    let nodes = [(); 3].map(|()| start(&config, &keys[..9]));
    pair.b.wipe();
    for node in &nodes {
        wait_for(node, &[None, Some(Cause::NotPrepared)]).await?;
    }
    pair.prepare();
    for node in &nodes {
        wait_for(node, &[None, None]).await?;
    }
    assert_eq!(pair.b.key_names(), pair.a.key_names()[..9]);
    pair.a.inject(Fault::LostToken);
    for node in &nodes {
        for (key, ciphertext) in keys.iter().zip(&ciphertexts) {
            assert_eq!(
                *node.decrypt(key, AAD, &ciphertext.iv, &ciphertext.body).await?,
                PLAINTEXT
            );
        }
    }

    // A key that is deleted behind a worker's back is restored from its wrapped copy.
    let label = "concord:key-9";
    pair.b
        .as_user(&["--delete-object", "--type", "secrkey", "--label", label]);
    round_trip(&nodes[0], &keys[9]).await?;

    // An HSM with another transfer key never serves.
    pair.a.wipe();
    pair.b.wipe();
    pair.prepare();
    let replaced = start(&config, &keys);
    wait_for(&replaced, &[Some(Cause::NotPrepared); 2]).await
}

/// Two members that name one token stand for two HSMs that their vendor's software keeps equal.
#[tokio::test(flavor = "multi_thread")]
async fn vendor_sync_needs_no_transfer_key_but_checks_the_copy() -> anyhow::Result<()> {
    let Some(pair) = HsmPair::unprepared() else {
        return Ok(());
    };
    let mut config = pair.config(&[]);
    config.key_sync = KeySync::Vendor;
    let unsynchronized = start(&config, &[]);
    wait_for(&unsynchronized, &[None, None]).await?;
    let message = unsynchronized.create_key("lonely").await.unwrap_err().to_string();
    assert!(
        message.contains("HSM hsm-b: it does not hold the key"),
        "{message}"
    );

    config.members[1] = MemberConfig {
        name: "mirror".to_owned(),
        ..pair.a.member()
    };
    for members in [2, 1] {
        config.members.truncate(members);
        let cluster = start(&config, &[]);
        wait_for(&cluster, &[None, None]).await?;
        let key = cluster.create_key(&format!("of-{members}")).await?;
        assert!(key.wrapped.is_empty());
        round_trip(&cluster, &key).await?;
    }
    assert_eq!(pair.a.key_names(), ["of-1", "of-2"]);
    Ok(())
}
