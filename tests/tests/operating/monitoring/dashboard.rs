//! Every query of docs/dashboard.json returns data from a real Prometheus. The cluster is not that of the
//! alerts, because this one needs key stores, and two nodes are enough for it.

use super::alerts::sign_wrongly;
use super::prometheus::{Prometheus, binaries};
use anyhow::Context;
use kms_harness::calls::{
    CALL, SETTLED, any_kms, create_key, describe, encrypt, replicate, rotation_reaches,
};
use kms_harness::cluster::{ACCOUNT, Cluster, Endpoint};
use kms_harness::hsm_region::{HsmRegion, REGION as HERE};
use kms_harness::ledger::within;
use kms_harness::names::NodeName;
use kms_harness::softhsm::{HsmPair, PIN};
use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_harness::wait::until;
use kms_harness::xks_listener::{PATIENT, add_listener, offer_new_key, port};
use kms_proto::kms::v1::{
    ConnectCustomKeyStoreRequest, CreateCustomKeyStoreRequest, CreateKeyRequest,
    XksProxyAuthenticationCredential,
};
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::Write;
use std::sync::atomic::{AtomicI32, Ordering};

const DASHBOARD: &str = include_str!("../../../../docs/dashboard.json");
const THERE: &str = "eu-west-1";
const PROXY_URI: &str = "https://localhost";

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Returns the panels that show data, including those in collapsed rows.
fn panels(dashboard: &Value) -> Vec<&Value> {
    let all =
        list(&dashboard["panels"]).flat_map(|panel| std::iter::once(panel).chain(list(&panel["panels"])));
    all.filter(|panel| panel["type"] != "row").collect()
}

fn expressions(panel: &Value) -> impl Iterator<Item = &str> {
    list(&panel["targets"]).filter_map(|target| target["expr"].as_str())
}

#[test]
fn every_panel_is_described_and_follows_the_variables() -> anyhow::Result<()> {
    let dashboard: Value = serde_json::from_str(DASHBOARD)?;
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut ids = BTreeSet::new();
    for panel in panels(&dashboard) {
        let title = &panel["title"];
        assert!(ids.insert(panel["id"].as_u64()), "{title} has another panel's id");
        assert_eq!(panel["datasource"]["uid"], "${datasource}", "{title}");
        assert!(
            panel["fieldConfig"]["defaults"]["unit"].is_string(),
            "{title} has no unit"
        );
        assert!(expressions(panel).count() > 0, "{title} has no query");
        for expression in expressions(panel) {
            let selectors = expression.matches('{').count();
            assert_eq!(
                expression.matches(r#"region=~"$region""#).count(),
                selectors,
                "{title}"
            );
        }
        let description = panel["description"]
            .as_str()
            .with_context(|| format!("{title} has no description"))?;
        for page in description.split(' ').filter(|word| word.starts_with("docs/")) {
            assert!(root.join(page.trim_end_matches('.')).exists(), "{title}: {page}");
        }
    }
    Ok(())
}

/// Adds backups and an audit archive to both nodes, and makes `THERE` an XKS proxy that `HERE` may call.
fn configure(cluster: &Cluster, hsms: &HsmPair) -> anyhow::Result<()> {
    let proxy = NodeName::new(THERE, 1);
    add_listener(cluster, &proxy, PATIENT)?;
    let (backups, archive) = (cluster.folder().join("backups"), cluster.folder().join("archive"));
    std::fs::create_dir(&archive)?;
    for node in cluster.nodes() {
        append_config(
            cluster,
            &node,
            &format!("[backup]\nfolder = {backups:?}\n\n[audit]\narchive = {archive:?}"),
        )?;
        if node != proxy {
            let (port, ca) = (port(cluster, &proxy), cluster.client_ca());
            append_config(
                cluster,
                &node,
                &format!(
                    "[[xks_endpoints]]\nuri = \"{PROXY_URI}\"\naddress = \"127.0.0.1:{port}\"\nca = {ca:?}\n\n{}",
                    hsms.config_toml(&[ACCOUNT])
                ),
            )?;
        }
    }
    Ok(())
}

/// Creates a key in `HERE` whose external key store is `THERE`. The calls are repeated, because a busy machine
/// can miss a proxy's time limit.
async fn external_key(cluster: &Cluster) -> anyhow::Result<String> {
    let offered = offer_new_key(cluster, THERE, HERE).await?;
    let kms = any_kms(cluster, HERE)?;
    let store = CreateCustomKeyStoreRequest {
        custom_key_store_name: "external".to_owned(),
        custom_key_store_type: Some("EXTERNAL_KEY_STORE".to_owned()),
        xks_proxy_connectivity: Some("PUBLIC_ENDPOINT".to_owned()),
        xks_proxy_uri_endpoint: Some(PROXY_URI.to_owned()),
        xks_proxy_uri_path: Some(offered.uri_path),
        xks_proxy_authentication_credential: Some(XksProxyAuthenticationCredential {
            access_key_id: offered.access_key_id,
            raw_secret_access_key: offered.secret,
        }),
        ..Default::default()
    };
    let store = until("the key store to be created", SETTLED, || async {
        let created = kms
            .clone()
            .create_custom_key_store(within(store.clone(), CALL))
            .await?;
        Ok(created.into_inner().custom_key_store_id)
    })
    .await?;
    let key = CreateKeyRequest {
        origin: Some("EXTERNAL_KEY_STORE".to_owned()),
        custom_key_store_id: Some(store.clone()),
        xks_key_id: Some(offered.key_id),
        ..Default::default()
    };
    let connect = ConnectCustomKeyStoreRequest {
        custom_key_store_id: store,
    };
    kms.clone()
        .connect_custom_key_store(within(connect, CALL))
        .await?;
    until("the external key to be created", SETTLED, || async {
        let created = kms.clone().create_key(within(key.clone(), CALL)).await?;
        Ok(created.into_inner().key_metadata.context("no metadata")?.key_id)
    })
    .await
}

/// Produces a failed replication call, a refused request, an invalid signature and a rejected connection,
/// whose series exist only after the first such event.
async fn provoke_failures(cluster: &Cluster, prometheus: &Prometheus) -> anyhow::Result<()> {
    let (here, there) = (NodeName::new(HERE, 1), NodeName::new(THERE, 1));
    cluster.kill(&there)?;
    cluster.kmsctl(&["accounts", "create", "444455556666", "--name", "Payroll"])?;
    until("replication to fail", SETTLED, || async {
        let has_failed = prometheus
            .has_real_metric("kms_replication_failures_total")
            .await?;
        anyhow::ensure!(has_failed, "no failure was counted");
        Ok(())
    })
    .await?;
    cluster.start(&there)?;
    cluster.region_ready(THERE).await?;
    assert!(describe(&mut cluster.kms(&here)?, "alias/missing").await.is_err());
    sign_wrongly(cluster, &here).await?;
    let mut plain = std::net::TcpStream::connect(("127.0.0.1", cluster.port(&here, Endpoint::Client)))?;
    Ok(plain.write_all(b"GET / HTTP/1.0\r\n\r\n")?)
}

/// Returns what is missing for `expression`: any number in its result, or one of the metrics that it names.
/// The second check covers the operands of `or`.
async fn missing(prometheus: &Prometheus, expression: &str) -> anyhow::Result<Option<String>> {
    let query = expression
        .replace("$region", &format!("({HERE}|{THERE})"))
        .replace("$__rate_interval", "30s");
    let results = prometheus.query(&query).await?;
    let mut values = results
        .iter()
        .filter_map(|result| result["value"][1].as_str()?.parse().ok());
    if !values.any(f64::is_finite) {
        return Ok(Some(query));
    }
    let words = expression.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    for metric in words.filter(|word| word.starts_with("kms_")) {
        if !prometheus.has_real_metric(metric).await? {
            return Ok(Some(metric.to_owned()));
        }
    }
    Ok(None)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn every_dashboard_query_returns_data() -> anyhow::Result<()> {
    let Some(binaries) = binaries() else {
        skipped("dashboard", "there is no Prometheus (CONCORD_PROMETHEUS)");
        return Ok(());
    };
    let Some(hsms) = HsmPair::new() else {
        return Ok(());
    };
    let cluster = TestCluster::make("dashboard", &[HERE, THERE], 1, |_| ()).await?;
    configure(&cluster, &hsms)?;
    let mut region = HsmRegion {
        cluster,
        hsms,
        store: String::new(),
    };
    region.bring_up(PIN).await?;
    region.begin_connecting().await?;
    region.wait_for_state("CONNECTED").await?;
    let cluster = &region.cluster;
    let prometheus = Prometheus::start(&binaries, cluster).await?;
    provoke_failures(cluster, &prometheus).await?;
    let replicated = create_key(&mut region.kms()?, true).await?;
    replicate(cluster, HERE, THERE, &replicated).await?;
    let keys = [region.create_key().await?, external_key(cluster).await?];

    let dashboard: Value = serde_json::from_str(DASHBOARD)?;
    let queries: Vec<&str> = panels(&dashboard).into_iter().flat_map(expressions).collect();
    let days = AtomicI32::new(90);
    until("every query to return data", 2 * SETTLED, || async {
        // A rate or a quantile needs events between two scrapes.
        for key in &keys {
            encrypt(&mut region.kms()?, key, b"measured").await?;
        }
        let days = days.fetch_add(1, Ordering::Relaxed);
        rotation_reaches(cluster, HERE, &NodeName::new(THERE, 1), &replicated, days).await?;
        let mut without_data = Vec::new();
        for query in &queries {
            without_data.extend(missing(&prometheus, query).await?);
        }
        anyhow::ensure!(without_data.is_empty(), "no data for {without_data:#?}");
        Ok(())
    })
    .await?;

    let mut variables = list(&dashboard["templating"]["list"]);
    let variable = variables.find(|variable| variable["name"] == "region");
    let selector = variable.and_then(|variable| {
        let arguments = variable["query"].as_str()?.strip_prefix("label_values(")?;
        arguments.strip_suffix(", region)")
    });
    let series = prometheus
        .query(selector.context("there is no region variable")?)
        .await?;
    for name in [HERE, THERE] {
        assert!(
            series.iter().any(|one| one["metric"]["region"] == name),
            "{series:?}"
        );
    }
    figure("dashboard", &format!("{} queries return data", queries.len()));
    region.cluster.passed();
    Ok(())
}
