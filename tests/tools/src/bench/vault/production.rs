//! Compares Concord with Vault Transit under the workload of many tenants, over HTTPS.
//!
//! Concord's three nodes have a partner site and a witness, its account is protected, and backups are required.

use super::cluster::{VaultCluster, find_program, serialize, text};
use super::service::Work;
use super::{Case, Clients, Comparison};
use crate::bench::operations::CALLERS;
use crate::bench::protection::wait_for_copies;
use crate::bench::report::{Figure, Report};
use crate::bench::run::{Settings, report};
use crate::bench::sites::{self, OWNER, REGIONS};
use crate::bench::tenants::{ROLES, RequestPool, Scale, Workload};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kms_harness::http_callers::Target;
use kms_harness::replacement::wait_for_leader;
use kms_harness::test_cluster::TestCluster;
use serde_json::json;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

const CASE: Case = Case::new(
    "GenerateDataKey for tenants",
    Work::GenerateDataKey,
    CALLERS,
    12.0,
);

/// Starts both services, gives them the same numbers of keys and callers, and measures GenerateDataKey.
///
/// # Errors
/// Fails if a service does not start, any request fails, or either cluster changes its leader.
pub async fn compare(settings: &Settings, out: &mut (impl Write + Send)) -> anyhow::Result<Report> {
    let scale = Scale::of(settings)?;
    let cluster = TestCluster::make("bench-production", &REGIONS, 1, |plan| {
        plan.http_tls = true;
        plan.regions.insert(OWNER.to_owned(), (1..=3).collect());
    })
    .await?;
    let administrator = Box::pin(sites::bring_up(&cluster)).await?;
    let leader = wait_for_leader(&cluster, OWNER).await?;

    writeln!(out, "creating {} keys in Concord", scale.keys)?;
    let concord = Box::pin(Workload::of_tenants(&cluster, &leader, &administrator, scale)).await?;
    wait_for_copies(&cluster, &leader).await?;

    // Both servers have the same certificate, so that their handshakes are alike.
    let certificate = cluster.listener_files(&leader, "client");
    let folder = cluster.folder().join("vault");
    let vault = VaultCluster::start(&find_program()?, folder, Some(&certificate)).await?;
    let version = vault.version().await?;
    writeln!(out, "creating {} keys in Vault {version}", scale.keys)?;
    let transit = prepare_transit(&vault, &cluster.client_ca(), scale).await?;

    writeln!(out, "using each key once")?;
    transit.warm_up().await?;
    concord.pool(Duration::ZERO)?.warm_up().await?;

    let comparison = Comparison {
        cluster: &cluster,
        leader: &leader,
        settings,
        vault,
        clients: Clients::Tenants { concord, transit },
    };
    let mut figures = vec![
        Figure::plain("keys on each side", scale.keys as f64, "keys"),
        Figure::plain(
            "sessions or tokens on each side",
            scale.sessions as f64,
            "callers",
        ),
    ];
    figures.extend(Box::pin(comparison.measure(&CASE, out)).await?);

    // Vault must stop before its files are removed.
    drop(comparison);
    cluster.passed();
    Ok(Report {
        compared_with: Some(format!("Vault {version}")),
        ..report(settings, figures)?
    })
}

/// Creates a policy for each role, a token for each session and a key for each tenant. Returns a request for each key.
async fn prepare_transit(vault: &VaultCluster, ca: &Path, scale: Scale) -> anyhow::Result<RequestPool> {
    vault
        .post("sys/mounts/transit", json!({"type": "transit"}))
        .await?;

    let role_name = |number: usize| format!("application-{}", number % ROLES);
    for role in (0..ROLES).map(role_name) {
        let policy = ["datakey/plaintext", "decrypt"]
            .map(|path| format!("path \"transit/{path}/{role}-*\" {{ capabilities = [\"update\"] }}\n"))
            .concat();
        vault
            .post(&format!("sys/policies/acl/{role}"), json!({"policy": policy}))
            .await?;
    }

    let mut tokens = Vec::new();
    for role in (0..scale.sessions).map(role_name) {
        let request = json!({"policies": [role], "no_parent": true});
        let created = vault.post("auth/token/create", request).await?;
        tokens.push(text(&created, "/auth/client_token")?);
    }

    let names: Vec<String> = (0..scale.keys)
        .map(|tenant| format!("{}-{tenant}", role_name(tenant)))
        .collect();
    vault.create_derived_keys(&names).await?;

    let request = |(tenant, name): (usize, &String)| -> Bytes {
        let body = json!({"bits": 256, "context": STANDARD.encode(format!("tenant={tenant}"))});
        let path = format!("transit/datakey/plaintext/{name}");
        serialize("POST", &path, &tokens[tenant % tokens.len()], &body)
    };
    let port = vault.active_tls_port();
    Ok(RequestPool {
        port,
        tls: Some(Target::new(port, ca, b"http/1.1")?),
        requests: names.iter().enumerate().map(request).collect(),
        plaintext: "/data/plaintext",
    })
}
