//! The custom key stores that release 583ec436 wrote: an HSM key store on two SoftHSM tokens, and an external
//! key store whose proxy is the node itself.

use super::expected::{array, assert_contains, object, text};
use super::{EAST, Store, keys};
use anyhow::Context;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kms_harness::calls::{SETTLED, any_kms, encrypt, kmsctl_json};
use kms_harness::cluster::Cluster;
use kms_harness::files::write_private;
use kms_harness::names::NodeName;
use kms_harness::scratch::Scratch;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_harness::xks_listener::{PATIENT, STORE, add_listener, offer_new_key, port};
use kms_local_cluster::hsm::softhsm_module;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::process::Command;

const FOLDER: &str = "583ec436/key-stores";
const PROXY_URI: &str = "https://localhost";
const HSM_STORE: &str = "local-hsms";
const EXTERNAL_STORE: &str = "external";
const PLAINTEXT: &[u8] = b"kept";

/// The parts of a cluster's folder that are stored.
const STORED_FILES: [&str; 8] = [
    "us-east-1/root.key",
    "us-east-1/node-1/data/log.redb",
    "us-east-1/node-1/data/image",
    "us-east-1/node-1/data/audit/00000000000000000001.jsonl",
    "hsm/hsm-a/tokens",
    "hsm/hsm-b/tokens",
    "hsm/password",
    "hsm/officer-pin",
];

/// Without its HSMs, the node must still describe the HSM key store and its key.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn external_key_store_of_release_583ec436_decrypts() -> anyhow::Result<()> {
    let store = Store::read(FOLDER)?;
    let cluster = copy_of(&store).await?;
    check_at_both_levels(&cluster, &store.expected, "EXTERNAL_KEY_STORE").await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hsm_key_store_of_release_583ec436_decrypts() -> anyhow::Result<()> {
    if softhsm_module().is_none() {
        skipped(
            "HSMs",
            "the HSM key store of a release needs the package softhsm2",
        );
        return Ok(());
    }
    let store = Store::read(FOLDER)?;
    let cluster = copy_of(&store).await?;
    // This adopts the stored tokens, but issues a new trust anchor.
    cluster.add_hsms()?;
    let trust_anchor = text(&store.expected["key_stores"][HSM_STORE]["TrustAnchorCertificate"]);
    write_private(cluster.authority("hsm")?.certificate(), trust_anchor.as_bytes())?;
    check_at_both_levels(&cluster, &store.expected, "AWS_CLOUDHSM").await?;
    cluster.passed();
    Ok(())
}

async fn copy_of(store: &Store) -> anyhow::Result<TestCluster> {
    let cluster = store.cluster(&[EAST]).await?;
    add_own_proxy(&cluster)?;
    Ok(cluster)
}

/// Gives the node an XKS listener, and permits that listener as a proxy.
fn add_own_proxy(cluster: &Cluster) -> anyhow::Result<()> {
    let node = NodeName::new(EAST, 1);
    let port = port(cluster, &node);
    let ca = cluster.client_ca();
    let endpoint =
        format!("[[xks_endpoints]]\nuri = {PROXY_URI:?}\naddress = \"127.0.0.1:{port}\"\nca = {ca:?}");
    add_listener(cluster, &node, &format!("{PATIENT}\n\n{endpoint}"))
}

/// Starts the node, and checks it before and after its feature level is raised.
async fn check_at_both_levels(cluster: &Cluster, expected: &Value, origin: &str) -> anyhow::Result<()> {
    cluster.bring_up().await?;
    check(cluster, expected, origin).await?;
    cluster.kmsctl(&["region", "raise-feature-level", "--yes"])?;
    check(cluster, expected, origin).await
}

/// Checks the descriptions of all stores and keys, and decrypts the ciphertext of the key with this origin.
async fn check(cluster: &Cluster, expected: &Value, origin: &str) -> anyhow::Result<()> {
    for (name, store) in object(&expected["key_stores"])? {
        let shown = kmsctl_json(cluster, EAST, &["key-stores", "describe", name])?;
        assert_contains(name, store, &shown)?;
    }
    let shown = kmsctl_json(cluster, EAST, &["xks", "describe", STORE])?;
    assert_contains("proxy store", &expected["proxy_store"], &shown)?;
    keys::check_keys(cluster, EAST, &expected["east"], &[]).await?;
    let used = array(&expected["uses"])?
        .iter()
        .find(|used| expected["east"][text(&used["key"])]["key"]["Origin"] == origin)
        .with_context(|| format!("no ciphertext has the origin {origin}"))?;
    // The HSMs may still be starting, and a busy machine can miss a proxy's time limit.
    until("the ciphertext to decrypt", SETTLED, || {
        keys::check_use(cluster, used)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "writes the fixture with the binaries of a release; see tests/releases/README.md"]
async fn write_key_store_fixture() -> anyhow::Result<()> {
    let target = super::stores_folder().join(FOLDER);
    anyhow::ensure!(!target.exists(), "{} must never change", target.display());
    let mut empty = Scratch::new("empty")?;
    empty.passed();
    let cluster = TestCluster::from_release(empty.path(), &[EAST]).await?;
    add_own_proxy(&cluster)?;
    cluster.add_hsms()?;
    cluster.bring_up().await?;
    cluster.connect_key_store().await?;
    let external_key = create_external_store(&cluster).await?;

    let kmsctl = |arguments: &[&str]| kmsctl_json(&cluster, EAST, arguments);
    let mut expected = json!({ "proxy_store": kmsctl(&["xks", "describe", STORE])? });
    let mut key_ids = vec![external_key.clone()];
    let mut uses = Vec::new();
    for store in [&[HSM_STORE][..], &[EXTERNAL_STORE, "--xks-key-id", &external_key]] {
        let created = kmsctl(&[&["keys", "create", "--custom-key-store-id"], store].concat())?;
        let key_id = text(&created["KeyMetadata"]["KeyId"]);
        let ciphertext = encrypt(&mut any_kms(&cluster, EAST)?, &key_id, PLAINTEXT).await?;
        uses.push(json!({
            "do": "decrypt", "region": EAST, "key": key_id,
            "blob": STANDARD.encode(ciphertext), "plain": STANDARD.encode(PLAINTEXT),
        }));
        key_ids.push(key_id);
        expected["key_stores"][store[0]] = kmsctl(&["key-stores", "describe", store[0]])?;
    }
    expected["uses"] = uses.into();
    for id in &key_ids {
        let described = kmsctl(&["keys", "describe", id])?;
        expected["east"][id] = json!({ "key": described["KeyMetadata"], "tags": [], "aliases": [] });
    }
    cluster.stop_all()?;
    save(&cluster, &target, &expected)?;
    cluster.passed();
    Ok(())
}

/// Creates and connects the external key store, and returns the id of the key that its proxy offers.
async fn create_external_store(cluster: &Cluster) -> anyhow::Result<String> {
    let offered = offer_new_key(cluster, EAST, EAST).await?;
    let settings = json!({
        "XksProxyUriPath": offered.uri_path,
        "XksProxyAuthenticationCredential": {
            "AccessKeyId": offered.access_key_id, "RawSecretAccessKey": offered.secret,
        },
    });
    let file = cluster.folder().join("proxy.json");
    write_private(&file, settings.to_string().as_bytes())?;
    let proxy = ["--proxy", PROXY_URI, "--proxy-config", &file.to_string_lossy()];
    cluster.kmsctl(&[&["key-stores", "create", EXTERNAL_STORE][..], &proxy].concat())?;
    cluster.kmsctl(&["key-stores", "connect", EXTERNAL_STORE])?;
    Ok(offered.key_id)
}

fn save(cluster: &Cluster, target: &Path, expected: &Value) -> anyhow::Result<()> {
    fs::create_dir_all(target)?;
    let copied = Command::new("cp")
        .current_dir(cluster.folder())
        .args(["--recursive", "--parents"])
        .args(STORED_FILES)
        .arg(target)
        .status()?;
    anyhow::ensure!(
        copied.success(),
        "cannot copy the cluster to {}",
        target.display()
    );
    Ok(fs::write(
        target.join("expected.json"),
        format!("{expected:#}\n"),
    )?)
}
