//! A node contacts only the proxies in its configuration, and one proxy cannot delay the keys of another.

use super::calls::{CANNOT_INTERPRET, Caller, INVALID_STATE, PLAINTEXT, fails};
use super::{REGION, configure};
use kms_harness::calls::{SETTLED, create_key};
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::{until, until_true};
use kms_harness::xks_proxy::{Fault, PATH, TestProxy};
use kms_proto::kms::v1::UpdateCustomKeyStoreRequest;
use tokio::task::JoinSet;

const NOT_PERMITTED: &str = "[[xks_endpoints]]";
const INVALID_CONFIGURATION: &str = "XksProxyInvalidConfigurationException";

/// The decoy is a working proxy that the configuration does not list. Redirects and the node's environment
/// point to it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn uri_outside_the_configuration_is_never_contacted() -> anyhow::Result<()> {
    let mut cluster = TestCluster::make("xks_permitted", &[REGION], 1, |_| ()).await?;
    let proxy = TestProxy::start(cluster.folder(), "xks.test").await?;
    let decoy = TestProxy::start(cluster.folder(), "decoy.test").await?;
    let node = NodeName::new(REGION, 1);
    let without_endpoints = std::fs::read(cluster.node(&node).config())?;
    configure(&cluster, &node, &proxy.configuration())?;
    let variables = ["HTTPS_PROXY", "https_proxy", "ALL_PROXY", "all_proxy"];
    cluster.set_environment(
        &node,
        variables
            .map(|name| (name.to_owned(), format!("http://{}", decoy.address())))
            .into(),
    );
    cluster.bring_up().await?;
    let (caller, uri, decoy_uri) = (Caller::new(&cluster, &node)?, proxy.uri(), decoy.uri());

    for other in [decoy_uri.clone(), format!("{uri}.decoy.test")] {
        fails(INVALID_CONFIGURATION, NOT_PERMITTED, || {
            caller.create_store(&other, PATH)
        })
        .await?;
    }
    for other in [
        format!("{uri}:{}", decoy.address().port()),
        format!("{uri}@{}", decoy.address()),
    ] {
        assert!(caller.create_store(&other, PATH).await.is_err(), "{other}");
    }
    let (store, key) = caller.connected_key(&uri, PATH).await?;
    let ciphertext = caller.round_trip(&key).await?;

    let elsewhere = format!("https://{}{PATH}/health", decoy.address());
    for (status, url) in [
        (302, elsewhere.as_str()),
        (307, &elsewhere),
        (308, "/redirected/kms/xks/v1/health"),
    ] {
        proxy.set_fault(Fault::Redirect(status, url.to_owned()));
        fails(INVALID_STATE, CANNOT_INTERPRET, || caller.decrypt(&ciphertext)).await?;
        let create = || caller.create_store(&uri, "/new/kms/xks/v1");
        fails("XksProxyInvalidResponseException", CANNOT_INTERPRET, create).await?;
    }
    proxy.set_fault(Fault::None);
    // These key ids would lead out of the key store's path.
    for id in ["..", "."] {
        assert!(caller.create_key(&store, id).await.is_err(), "{id}");
    }
    let strays = proxy
        .requests()
        .into_iter()
        .filter(|request| request.path.contains("redirected") || request.path.contains("./"));
    assert_eq!(strays.count(), 0);

    // Removing the entry also cuts off the key stores that already use it.
    cluster.stop(&node)?;
    std::fs::write(cluster.node(&node).config(), without_endpoints)?;
    let connections = proxy.connections();
    cluster.bring_up().await?;
    let caller = Caller::new(&cluster, &node)?;
    fails(INVALID_STATE, NOT_PERMITTED, || caller.decrypt(&ciphertext)).await?;
    caller.disconnect(&store).await?;
    caller.connects(&store, "XKS_PROXY_INVALID_CONFIGURATION").await?;
    let update = UpdateCustomKeyStoreRequest {
        custom_key_store_id: store,
        xks_proxy_uri_endpoint: Some(decoy_uri),
        ..Default::default()
    };
    fails(INVALID_CONFIGURATION, NOT_PERMITTED, || async {
        caller.kms().update_custom_key_store(update.clone()).await
    })
    .await?;
    assert_eq!((proxy.connections(), decoy.connections()), (connections, 0));
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hanging_proxy_delays_no_other_key() -> anyhow::Result<()> {
    let cluster = TestCluster::make("xks_hanging", &[REGION], 1, |_| ()).await?;
    let hanging = TestProxy::start(cluster.folder(), "hanging.test").await?;
    let healthy = TestProxy::start(cluster.folder(), "healthy.test").await?;
    let node = NodeName::new(REGION, 1);
    configure(
        &cluster,
        &node,
        &(hanging.configuration() + &healthy.configuration()),
    )?;
    cluster.bring_up().await?;
    let caller = Caller::new(&cluster, &node)?;
    let (_, hanging_key) = caller.connected_key(&hanging.uri(), PATH).await?;
    let (_, healthy_key) = caller.connected_key(&healthy.uri(), PATH).await?;
    let ordinary_key = create_key(&mut caller.kms(), false).await?;

    hanging.set_fault(Fault::Hang);
    for key in [&ordinary_key, &healthy_key] {
        // The hanging calls time out after 250 ms, so a busy machine may need several attempts.
        until("a call to overtake the hanging ones", SETTLED, || {
            overtake_hanging_calls(&caller, &hanging, &hanging_key, key)
        })
        .await?;
    }

    hanging.set_fault(Fault::None);
    caller.round_trip(&hanging_key).await?;
    cluster.passed();
    Ok(())
}

/// Checks that an Encrypt with `key` starts after many calls have reached the hanging proxy, and ends before
/// any of them.
async fn overtake_hanging_calls(
    caller: &Caller,
    hanging: &TestProxy,
    hanging_key: &str,
    key: &str,
) -> anyhow::Result<()> {
    const CALLS: usize = 32;
    let wanted = hanging.requests().len() + CALLS;
    let mut calls = JoinSet::new();
    for _ in 0..CALLS {
        let (caller, key) = (caller.clone(), hanging_key.to_owned());
        calls.spawn(async move { caller.encrypt(&key, PLAINTEXT).await });
    }
    let overtake = async {
        until_true("the calls to hang", SETTLED, || async {
            hanging.requests().len() >= wanted
        })
        .await?;
        anyhow::Ok(caller.encrypt(key, PLAINTEXT).await?)
    };
    let outcome = tokio::select! {
        biased;
        ended = calls.join_next() => Err(anyhow::anyhow!("a hanging call ended first: {ended:?}")),
        encrypted = overtake => encrypted.map(drop),
    };
    let ended = calls.join_all().await;
    assert!(
        ended.iter().all(Result::is_err),
        "a call to the hanging proxy succeeded"
    );
    outcome
}
