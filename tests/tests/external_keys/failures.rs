//! Each failure of a proxy gives the exception and message of the specification's table, and AWS's connection
//! error code.

use super::Fixture;
use super::calls::{CANNOT_INTERPRET, INVALID_STATE, PLAINTEXT, TIMED_OUT, fails, succeeds};
use anyhow::Context;
use kms_harness::calls::log_lines;
use kms_harness::metrics::metrics;
use kms_harness::xks_proxy::{ACCESS_KEY_ID, Fault, SECRET};
use kms_proto::kms::v1::ListKeysRequest;

/// What a failure gives.
#[derive(Clone, Copy)]
struct Expected {
    /// Part of the message.
    words: &'static str,
    /// The exception of CreateKey, if the failure applies to it.
    create_key: Option<&'static str>,
    /// The exception of CreateCustomKeyStore and UpdateCustomKeyStore, and the connection error code.
    health: Option<(&'static str, &'static str)>,
}

const STORE_STATE: &str = "CustomKeyStoreInvalidStateException";
const KEY_CONFIGURATION: &str = "XksKeyInvalidConfigurationException";
const URI_UNREACHABLE: &str = "XksProxyUriUnreachableException";
const INVALID_RESPONSE: (&str, &str) = ("XksProxyInvalidResponseException", "XKS_PROXY_INVALID_RESPONSE");
const NOT_REACHABLE: (&str, &str) = (URI_UNREACHABLE, "XKS_PROXY_NOT_REACHABLE");
const TIMEOUT: (&str, &str) = (URI_UNREACHABLE, "XKS_PROXY_TIMED_OUT");
const CONFIGURATION: (&str, &str) = (
    "XksProxyInvalidConfigurationException",
    "XKS_PROXY_INVALID_CONFIGURATION",
);

const fn everywhere(
    words: &'static str,
    create_key: &'static str,
    health: (&'static str, &'static str),
) -> Expected {
    Expected {
        words,
        create_key: Some(create_key),
        health: Some(health),
    }
}

const fn of_key(words: &'static str, create_key: Option<&'static str>) -> Expected {
    Expected {
        words,
        create_key,
        health: None,
    }
}

const MALFORMED: Expected = everywhere(CANNOT_INTERPRET, STORE_STATE, INVALID_RESPONSE);
const NO_CONNECTION: Expected = everywhere(
    "cannot communicate with the external key store proxy",
    STORE_STATE,
    NOT_REACHABLE,
);
const NO_TLS: Expected = everywhere(
    "cannot establish a TLS connection",
    STORE_STATE,
    (URI_UNREACHABLE, "XKS_PROXY_INVALID_TLS_CONFIGURATION"),
);
const NO_RESPONSE: Expected = everywhere(TIMED_OUT, STORE_STATE, TIMEOUT);

fn table() -> Vec<(Fault, Expected)> {
    let credential = (
        "XksProxyIncorrectAuthenticationCredentialException",
        "INVALID_CREDENTIALS",
    );
    let denied = (CONFIGURATION.0, "XKS_PROXY_ACCESS_DENIED");
    let unsupported = "XksKeyInvalidResponseException";
    let errors = [
        ("ValidationException", MALFORMED),
        (
            "InvalidStateException",
            everywhere("is not enabled in the external", KEY_CONFIGURATION, CONFIGURATION),
        ),
        (
            "InvalidCiphertextException",
            of_key("specified ciphertext or encryption context", None),
        ),
        (
            "InvalidKeyUsageException",
            of_key("Enable the operation on the key", Some(KEY_CONFIGURATION)),
        ),
        (
            "AuthenticationFailedException",
            everywhere("could not authenticate", STORE_STATE, credential),
        ),
        (
            "AccessDeniedException",
            everywhere("denied access to the operation", INVALID_STATE, denied),
        ),
        (
            "KeyNotFoundException",
            of_key("was not found in its external", Some("XksKeyNotFoundException")),
        ),
        (
            "InvalidUriPathException",
            everywhere("invalid URI path", STORE_STATE, CONFIGURATION),
        ),
        (
            "UnsupportedOperationException",
            everywhere("because it does not support", unsupported, INVALID_RESPONSE),
        ),
        (
            "DependencyTimeoutException",
            everywhere("in the time allotted", STORE_STATE, TIMEOUT),
        ),
        (
            "ThrottlingException",
            everywhere("very high request rate", STORE_STATE, NOT_REACHABLE),
        ),
        (
            "InternalException",
            everywhere("with the external key manager", STORE_STATE, INVALID_RESPONSE),
        ),
        ("UnheardOfException", MALFORMED),
    ];
    let others = [
        (Fault::Respond(502, "<html>Bad Gateway</html>"), MALFORMED),
        (Fault::Respond(200, "{}"), MALFORMED),
        (
            Fault::Respond(200, r#"{"errorName":"InternalException"}"#),
            MALFORMED,
        ),
        (Fault::NotHttp, MALFORMED),
        (Fault::Truncate, MALFORMED),
        (Fault::Oversized, MALFORMED),
        (Fault::Close, NO_CONNECTION),
        (Fault::NoTls, NO_TLS),
        (Fault::WrongName, NO_TLS),
        (Fault::UnknownCa, NO_TLS),
        (Fault::RequireClientCertificate, NO_TLS),
        (Fault::HangBeforeTls, NO_RESPONSE),
        (Fault::Hang, NO_RESPONSE),
        (Fault::Drip, NO_RESPONSE),
    ];
    errors
        .into_iter()
        .map(|(name, expected)| (Fault::Error(name), expected))
        .chain(others)
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn each_proxy_failure_gives_the_specified_exception() -> anyhow::Result<()> {
    let fixture = Fixture::start("xks_failures").await?;
    let Fixture {
        cluster,
        node,
        proxy,
        caller,
        store,
        key,
    } = &fixture;
    let uri = proxy.uri();
    let spare = succeeds(|| caller.create_store(&uri, "/spare/kms/xks/v1")).await?;
    for (fault, expected) in table() {
        // This also shows that the key works again as soon as the previous fault has ended.
        proxy.set_fault(Fault::None);
        let ciphertext = caller.round_trip(key).await?;
        proxy.set_fault(fault.clone());
        check(&fixture, &spare, &ciphertext, expected)
            .await
            .with_context(|| format!("{fault:?}"))?;
    }
    proxy.set_fault(Fault::None);
    let ciphertext = caller.round_trip(key).await?;
    proxy.stop().await;
    check(&fixture, &spare, &ciphertext, NO_CONNECTION)
        .await
        .context("a stopped proxy")?;
    proxy.resume().await?;

    for (id, words) in [
        ("disabled", "not enabled"),
        ("aes128", "AES_256"),
        ("encrypt-only", "DECRYPT"),
    ] {
        fails(KEY_CONFIGURATION, words, || caller.create_key(store, id)).await?;
    }
    proxy.set_fault(Fault::KeyManagers(&["UNAVAILABLE", "UNAVAILABLE"]));
    check_health(&fixture, &spare, "key managers are unavailable", NOT_REACHABLE).await?;
    proxy.set_fault(Fault::KeyManagers(&[]));
    check_health(&fixture, &spare, CANNOT_INTERPRET, INVALID_RESPONSE).await?;
    proxy.set_fault(Fault::KeyManagers(&["UNAVAILABLE", "DEGRADED"]));
    caller.connects(&spare, "CONNECTED").await?;

    let keys = caller
        .kms()
        .list_keys(ListKeysRequest::default())
        .await?
        .into_inner()
        .keys;
    assert_eq!(keys.len(), 1, "a refused CreateKey left a key");
    caller.disconnect(store).await?;
    let words = "is not connected to its external key store proxy";
    fails(STORE_STATE, words, || caller.create_key(store, "key-2")).await?;
    fails(INVALID_STATE, words, || caller.decrypt(&ciphertext)).await?;

    let logged = log_lines(cluster, node, "private words of the proxy??[2J")?;
    assert!(
        logged
            .iter()
            .any(|line| line.contains(store) && line.contains("AccessDeniedException")),
        "{logged:?}"
    );
    let series = format!(r#"kms_xks_calls_total{{store="{store}",operation="Encrypt",outcome="tls"}}"#);
    assert!(metrics(cluster, node)?.contains(&series), "{series}");
    fixture.cluster.passed();
    Ok(())
}

async fn check(fixture: &Fixture, spare: &str, ciphertext: &[u8], expected: Expected) -> anyhow::Result<()> {
    let (
        Fixture {
            caller, store, key, ..
        },
        words,
    ) = (fixture, expected.words);
    fails(INVALID_STATE, words, || caller.encrypt(key, PLAINTEXT))
        .await
        .context("Encrypt")?;
    fails(INVALID_STATE, words, || caller.data_key(key))
        .await
        .context("GenerateDataKey")?;
    fails(INVALID_STATE, words, || caller.decrypt(ciphertext))
        .await
        .context("Decrypt")?;
    fails(INVALID_STATE, words, || caller.re_encrypt(ciphertext, key))
        .await
        .context("ReEncrypt")?;
    if let Some(exception) = expected.create_key {
        fails(exception, words, || caller.create_key(store, "key-2"))
            .await
            .context("CreateKey")?;
    }
    match expected.health {
        Some(health) => check_health(fixture, spare, words, health).await,
        None => Ok(()),
    }
}

/// Checks the three operations that call GetHealthStatus. `spare` is a disconnected key store.
async fn check_health(
    fixture: &Fixture,
    spare: &str,
    words: &str,
    (exception, code): (&str, &str),
) -> anyhow::Result<()> {
    let (caller, uri) = (&fixture.caller, fixture.proxy.uri());
    fails(exception, words, || caller.create_store(&uri, "/new/kms/xks/v1"))
        .await
        .context("create")?;
    fails(exception, words, || {
        caller.set_credential(spare, ACCESS_KEY_ID, SECRET)
    })
    .await
    .context("update")?;
    caller.connects(spare, code).await.context("connect")
}
