//! `kmsctl key-stores` takes both kinds of key store from creation to deletion, and no secret is recorded.

use super::Scene;
use kms_harness::canaries::Canaries;
use kms_harness::softhsm::{CLUSTER_ID, PIN};
use kms_harness::xks_proxy::SECRET;
use serde_json::json;

const WRONG_PASSWORD: &str = "not the password of the HSMs";
const SECOND_ID: &str = "SECONDCREDENTIAL234567";
const SECOND_SECRET: &str = "dGhlIHNlY29uZCBzZWNyZXQgb2YgdGhlIHRlc3QgcHJveHk=";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn kmsctl_manages_key_stores_without_recording_secrets() -> anyhow::Result<()> {
    let Some(scene) = Scene::start("key_store_kmsctl").await? else {
        return Ok(());
    };
    scene.create_stores(WRONG_PASSWORD).await?;
    secrets_are_read_only_from_files_and_terminals(&scene)?;
    wrong_password_is_reported_and_corrected(&scene).await?;
    credential_changes_while_connected(&scene).await?;
    let keys = retried_requests_take_effect_once(&scene).await?;
    assert!(scene.kmsctl(&["random", "16", "--custom-key-store-id", "vault"])?["Plaintext"].is_string());
    audit_trail_has_the_calls_but_no_secret(&scene)?;
    stores_are_deleted_after_their_keys(&scene, &keys).await?;
    scene.region.passed();
    Ok(())
}

fn secrets_are_read_only_from_files_and_terminals(scene: &Scene) -> anyhow::Result<()> {
    let error = scene.refusal(2, &["key-stores", "update", "vault", "--prompt-password"]);
    assert!(error.contains("without a terminal"), "{error}");
    let malformed = scene.file(
        "malformed.json",
        &json!({ "XksProxyAuthenticationCredential": SECRET }).to_string(),
    )?;
    let error = scene.refusal(
        2,
        &["key-stores", "update", "outer", "--proxy-config", &malformed],
    );
    assert!(
        error.contains("is not a proxy configuration") && !error.contains(SECRET),
        "{error}"
    );
    scene.refusal(3, &["key-stores", "describe", "unknown"]);
    Ok(())
}

async fn wrong_password_is_reported_and_corrected(scene: &Scene) -> anyhow::Result<()> {
    let error = scene.refusal(5, &["key-stores", "connect", "vault"]);
    assert!(
        error.contains("is FAILED: INVALID_CREDENTIALS: HSM hsm-a rejected the password"),
        "{error}"
    );
    let listed = scene.region.cluster.kmsctl(&["key-stores", "list"])?;
    let has_line = |words: &[&str]| {
        listed
            .lines()
            .any(|line| words.iter().all(|word| line.contains(word)))
    };
    assert!(
        has_line(&["vault", "AWS_CLOUDHSM", "FAILED", "INVALID_CREDENTIALS"]),
        "{listed}"
    );
    assert!(
        has_line(&["outer", "EXTERNAL_KEY_STORE", "DISCONNECTED"]),
        "{listed}"
    );
    scene.kmsctl(&["key-stores", "disconnect", "vault"])?;
    scene.kmsctl(&[
        "key-stores",
        "update",
        "vault",
        "--password-file",
        &scene.file("password", PIN)?,
    ])?;
    scene.connect("vault").await?;
    let described = scene
        .region
        .cluster
        .kmsctl(&["key-stores", "describe", "vault"])?;
    assert!(
        described.contains(CLUSTER_ID) && !described.contains("error code"),
        "{described}"
    );
    Ok(())
}

async fn credential_changes_while_connected(scene: &Scene) -> anyhow::Result<()> {
    scene.connect("outer").await?;
    scene.proxy.add_credential(SECOND_ID, SECOND_SECRET);
    let secret = scene.file("secret", SECOND_SECRET)?;
    scene
        .succeed(&[
            "key-stores",
            "update",
            "outer",
            "--access-key-id",
            SECOND_ID,
            "--secret-file",
            &secret,
        ])
        .await?;
    let store = scene.kmsctl(&["key-stores", "describe", "outer"])?;
    assert_eq!(store["XksProxyConfiguration"]["AccessKeyId"], SECOND_ID);
    assert_eq!(store["ConnectionState"], "CONNECTED");
    Ok(())
}

/// Returns the ids of one key in each key store.
async fn retried_requests_take_effect_once(scene: &Scene) -> anyhow::Result<Vec<String>> {
    let mut keys = Vec::new();
    for options in [
        &["vault", "--invocation-id", "hsm-key"][..],
        &[
            "outer",
            "--xks-key-id",
            "first",
            "--invocation-id",
            "external-key",
        ],
    ] {
        keys.push(scene.create_key(options).await?);
        assert_eq!(keys.last(), Some(&scene.create_key(options).await?));
    }
    assert_eq!(
        scene.region.hsms.a.key_names().len(),
        1,
        "the retry created no second object"
    );

    // A retry is recognized by its secret too, although the state has no plain digest of it.
    let secret = scene.file("secret", SECOND_SECRET)?;
    let credential = [
        "--access-key-id",
        SECOND_ID,
        "--secret-file",
        &secret,
        "--invocation-id",
        "store",
    ];
    let uri = scene.proxy.uri();
    let create = [
        "key-stores",
        "create",
        "spare",
        "--proxy",
        &uri,
        "--path",
        "/spare/kms/xks/v1",
    ];
    let create = [&create[..], &credential].concat();
    assert_eq!(scene.succeed(&create).await?, scene.kmsctl(&create)?);
    scene.file("secret", SECRET)?;
    assert!(
        scene
            .refusal(7, &create)
            .contains("used before with different parameters")
    );
    scene.refusal(2, &["key-stores", "delete", "spare"]);
    scene.kmsctl(&["key-stores", "delete", "spare", "--yes"])?;
    Ok(keys)
}

fn audit_trail_has_the_calls_but_no_secret(scene: &Scene) -> anyhow::Result<()> {
    let mut canaries = Canaries::default();
    for secret in [PIN, WRONG_PASSWORD, SECRET, SECOND_SECRET] {
        canaries.add("password or credential", secret.as_bytes());
    }
    let mut trail = String::new();
    for verb in ["Create", "Update", "Delete", "Connect", "Disconnect"] {
        let event = format!("{verb}CustomKeyStore");
        let found = scene
            .region
            .cluster
            .kmsctl(&["--output", "json", "audit", "search", "--event", &event])?;
        assert!(
            found.contains(&event) && found.contains("customKeyStoreId"),
            "{found}"
        );
        trail += &found;
    }
    assert!(trail.contains(CLUSTER_ID) && trail.contains(SECOND_ID), "{trail}");
    assert_eq!(canaries.found_in(trail.as_bytes(), None), None);
    for node in scene.region.cluster.nodes() {
        let log = std::fs::read(scene.region.cluster.node(&node).log())?;
        assert_eq!(canaries.found_in(&log, None), None);
    }
    Ok(())
}

async fn stores_are_deleted_after_their_keys(scene: &Scene, keys: &[String]) -> anyhow::Result<()> {
    for (store, key) in ["vault", "outer"].into_iter().zip(keys) {
        scene.kmsctl(&["keys", "schedule-deletion", key, "--days", "7"])?;
        scene.kmsctl(&["key-stores", "disconnect", store])?;
        let error = scene.refusal(5, &["key-stores", "delete", store, "--yes"]);
        assert!(
            error.contains("CustomKeyStoreHasCMKsException") && error.contains(key),
            "{error}"
        );
    }
    scene.end_waiting_periods().await?;
    for store in ["vault", "outer"] {
        scene.kmsctl(&["key-stores", "delete", store, "--yes"])?;
    }
    assert_eq!(
        scene.kmsctl(&["key-stores", "list"])?["CustomKeyStores"],
        json!([])
    );
    Ok(())
}
