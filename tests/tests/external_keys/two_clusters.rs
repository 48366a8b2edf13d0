//! One Concord cluster, the outer one, is the external key store of another, the inner one.

use super::calls::{Caller, INVALID_STATE, PLAINTEXT, credential, fails, succeeds};
use super::{REGION, configure};
use kms_harness::calls::{CALL, create_key};
use kms_harness::ledger::within;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;
use kms_harness::xks_listener::{PATIENT, add_listener, offer_new_key, port};
use kms_proto::kms::v1::{DisableKeyRequest, EnableKeyRequest};

const OUTER_REGION: &str = "eu-west-1";
const URI: &str = "https://localhost";

/// The inner cluster calls one node of the outer cluster, and the key is disabled through another.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn inner_cluster_cannot_decrypt_once_the_outer_key_is_disabled() -> anyhow::Result<()> {
    let outer = TestCluster::make("xks_outer", &[OUTER_REGION], 3, |_| ()).await?;
    let inner = TestCluster::make("xks_inner", &[REGION], 1, |_| ()).await?;
    let (proxy_node, inner_node) = (NodeName::new(OUTER_REGION, 3), NodeName::new(REGION, 1));
    add_listener(&outer, &proxy_node, PATIENT)?;
    let (port, ca) = (port(&outer, &proxy_node), outer.client_ca());
    let entry =
        format!("\n[[xks_endpoints]]\nuri = \"{URI}\"\naddress = \"127.0.0.1:{port}\"\nca = {ca:?}\n");
    configure(&inner, &inner_node, &entry)?;
    outer.bring_up().await?;
    inner.bring_up().await?;

    let offered = offer_new_key(&outer, OUTER_REGION, REGION).await?;
    let owner = Caller::new(&outer, &NodeName::new(OUTER_REGION, 1))?;
    let caller = Caller::new(&inner, &inner_node)?;
    let create =
        |secret| caller.create_store_with(URI, &offered.uri_path, credential(&offered.access_key_id, secret));
    let wrong_secret = "x".repeat(43);
    fails("XksProxyIncorrectAuthenticationCredentialException", "", || {
        create(&wrong_secret)
    })
    .await?;
    let store = succeeds(|| create(&offered.secret)).await?;
    caller.connects(&store, "CONNECTED").await?;
    let not_offered = create_key(&mut owner.kms(), false).await?;
    fails("XksKeyNotFoundException", "", || {
        caller.create_key(&store, &not_offered)
    })
    .await?;
    let key = succeeds(|| caller.create_key(&store, &offered.key_id)).await?;

    let longest = succeeds(|| caller.encrypt(&key, &[7; 4_096])).await?;
    assert_eq!(succeeds(|| caller.decrypt(&longest)).await?, [7; 4_096]);
    let ciphertext = caller.round_trip(&key).await?;
    fails(INVALID_STATE, "encryption context", || {
        caller.decrypt_for("other", &ciphertext)
    })
    .await?;
    assert!(
        owner.decrypt(&ciphertext).await.is_err(),
        "the outer cluster decrypted by itself"
    );

    for _ in 0..10 {
        let key_id = || offered.key_id.clone();
        owner
            .kms()
            .disable_key(within(DisableKeyRequest { key_id: key_id() }, CALL))
            .await?;
        fails(INVALID_STATE, "is not enabled", || caller.decrypt(&ciphertext)).await?;
        fails(INVALID_STATE, "is not enabled", || caller.data_key(&key)).await?;
        owner
            .kms()
            .enable_key(within(EnableKeyRequest { key_id: key_id() }, CALL))
            .await?;
        assert_eq!(succeeds(|| caller.decrypt(&ciphertext)).await?, PLAINTEXT);
    }
    inner.passed();
    outer.passed();
    Ok(())
}
