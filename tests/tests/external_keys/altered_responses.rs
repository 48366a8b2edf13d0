//! An altered response is never a success, and each layer of a ciphertext needs the other.

use super::Fixture;
use super::calls::{CANNOT_INTERPRET, INVALID_STATE, PLAINTEXT, fails, succeeds};
use anyhow::Context;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kms_harness::xks_proxy::Fault;

/// The message for a response of Decrypt whose inner layer is not authentic.
const INNER_INVALID: &str = "submitted for decryption";
/// The message for a ciphertext whose outer layer the proxy rejects.
const OUTER_INVALID: &str = "specified ciphertext or encryption context";
const INVALID_CIPHERTEXT: &str = "InvalidCiphertextException";
/// The length of a ciphertext's header, which both layers have.
const HEADER_BYTES: usize = 51;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn altered_proxy_response_is_never_a_success() -> anyhow::Result<()> {
    let fixture = Fixture::start("xks_altered").await?;
    altered_encrypt_responses_fail(&fixture).await?;
    altered_decrypt_responses_fail(&fixture).await?;
    neither_layer_opens_alone(&fixture).await?;
    fixture.cluster.passed();
    Ok(())
}

async fn altered_encrypt_responses_fail(fixture: &Fixture) -> anyhow::Result<()> {
    let Fixture {
        proxy, caller, key, ..
    } = fixture;
    let members = [
        "ciphertext",
        "ciphertextMetadata",
        "initializationVector",
        "authenticationTag",
        "ciphertextDataIntegrityValue",
    ];
    let changed = members
        .into_iter()
        .flat_map(|member| [Fault::FlipBit(member), Fault::Omit(member)]);
    // These have a matching integrity value.
    let consistent = [
        Fault::Resize("ciphertext", 200),
        Fault::Resize("ciphertextMetadata", 21),
        Fault::Resize("initializationVector", 0),
        Fault::Resize("initializationVector", 13),
        Fault::Resize("authenticationTag", 12),
        Fault::NoEncryption,
    ];
    for fault in changed.chain(consistent) {
        proxy.set_fault(fault.clone());
        let context = || format!("{fault:?}");
        fails(INVALID_STATE, CANNOT_INTERPRET, || caller.encrypt(key, PLAINTEXT))
            .await
            .with_context(context)?;
        fails(INVALID_STATE, CANNOT_INTERPRET, || caller.data_key(key))
            .await
            .with_context(context)?;
    }
    Ok(())
}

async fn altered_decrypt_responses_fail(fixture: &Fixture) -> anyhow::Result<()> {
    let Fixture {
        proxy, caller, key, ..
    } = fixture;
    proxy.set_fault(Fault::None);
    let ciphertext = caller.round_trip(key).await?;
    for (fault, words) in [
        (Fault::FlipBit("plaintext"), INNER_INVALID),
        (Fault::Resize("plaintext", PLAINTEXT.len() + 131), INNER_INVALID),
        (Fault::Resize("plaintext", PLAINTEXT.len()), CANNOT_INTERPRET),
        (Fault::Omit("plaintext"), CANNOT_INTERPRET),
    ] {
        proxy.set_fault(fault.clone());
        let context = || format!("{fault:?}");
        fails(INVALID_STATE, words, || caller.decrypt(&ciphertext))
            .await
            .with_context(context)?;
        fails(INVALID_STATE, words, || caller.re_encrypt(&ciphertext, key))
            .await
            .with_context(context)?;
    }

    // The proxy responds with the authentic inner layer of another message of the same key, context and
    // length.
    proxy.set_fault(Fault::None);
    let other = succeeds(|| caller.encrypt(key, b"attack at dusk")).await?;
    succeeds(|| caller.decrypt(&other)).await?;
    proxy.set_fault(Fault::Replay);
    fails(INVALID_STATE, INNER_INVALID, || caller.decrypt(&ciphertext))
        .await
        .context("a replayed Decrypt")?;
    fails(INVALID_STATE, CANNOT_INTERPRET, || caller.encrypt(key, PLAINTEXT))
        .await
        .context("a replayed Encrypt")
}

async fn neither_layer_opens_alone(fixture: &Fixture) -> anyhow::Result<()> {
    let Fixture {
        proxy, caller, key, ..
    } = fixture;
    proxy.set_fault(Fault::None);
    let ciphertext = caller.round_trip(key).await?;
    let request = proxy
        .requests()
        .into_iter()
        .rfind(|request| request.path.ends_with("/encrypt"));
    let inner = STANDARD.decode(
        request.context("no Encrypt")?.body["plaintext"]
            .as_str()
            .context("no plaintext")?,
    )?;
    let contains = |bytes: &[u8], part: &[u8]| bytes.windows(part.len()).any(|window| window == part);
    assert!(!contains(&inner, PLAINTEXT), "the proxy saw the plaintext");
    assert!(
        !contains(&ciphertext, &inner[inner.len() - 16..]),
        "the ciphertext exposes its inner layer"
    );

    // What the proxy saw is of no use at this service, under either suite.
    fails(INVALID_CIPHERTEXT, "", || caller.decrypt(&inner)).await?;
    fails(INVALID_CIPHERTEXT, "", || caller.re_encrypt(&inner, key)).await?;
    let relabelled = [&ciphertext[..HEADER_BYTES], &inner[HEADER_BYTES..]].concat();
    assert!(caller.decrypt(&relabelled).await.is_err());

    // The service keeps nothing that would let it decrypt while the proxy refuses.
    proxy.set_fault(Fault::Error("InvalidStateException"));
    fails(INVALID_STATE, "is not enabled", || caller.decrypt(&ciphertext)).await?;
    proxy.set_fault(Fault::None);

    fails(INVALID_STATE, OUTER_INVALID, || {
        caller.decrypt_for("other", &ciphertext)
    })
    .await?;
    for position in 0..ciphertext.len() {
        let mut altered = ciphertext.clone();
        altered[position] ^= 1;
        assert!(caller.decrypt(&altered).await.is_err(), "byte {position}");
    }
    assert_eq!(succeeds(|| caller.decrypt(&ciphertext)).await?, PLAINTEXT);
    Ok(())
}
