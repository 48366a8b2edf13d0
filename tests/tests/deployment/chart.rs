//! The Helm chart, operated as docs/operations/kubernetes.md describes.
//!
//! Helm, the API server and its controllers are real. A stand-in for the kubelet runs the pods as processes, except
//! in `machine`, which is far slower.

mod api;
mod kubelet;
mod machine;
mod pod;
mod rendering;
mod site;

use anyhow::ensure;
use kms_harness::calls::SETTLED;
use kms_harness::wait::until;
use site::Site;

const HELM_UPGRADE: &str =
    "helm upgrade kms-us packaging/helm/concord-kms -n concord -f prod/us-east-1/values.yaml -f site.yaml";

const US_PODS: [&str; 3] = ["kms-us-0", "kms-us-1", "kms-us-2"];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn region_is_installed_upgraded_repaired_and_restored() -> anyhow::Result<()> {
    let Some(mut site) = Site::start("chart-life").await? else {
        return Ok(());
    };
    site.run_section("### 1. Generate the files").await?;
    site.prepare_namespace().await?;
    check_admission(&site).await?;
    // Waiting for the pods must not keep the bootstrap Job from starting.
    site.run_section_with(
        "### 3. Install the release",
        &[("helm install", "helm install --wait")],
    )
    .await?;
    site.run_section("### 4. Wait for the bootstrap").await?;
    let log = site.kubelet().log("kms-us-bootstrap")?;
    ensure!(
        log.contains("is bootstrapped\naccount 111122223333 is created"),
        "{log}"
    );
    site.retry("kmsctl status -o json | grep '\"BackupRequired\": true'")
        .await?;
    site.run_section("### 5. Create an access key").await?;
    create_key(&site, "alias/orders").await?;
    site.run("echo -n secret | kmsctl encrypt alias/orders --out secret.kms")
        .await?;

    check_services(&site).await?;
    repeat_bootstrap(&site).await?;
    upgrade(&site).await?;
    renew_certificate(&site).await?;
    replace_node(&site).await?;
    restore(&site).await?;
    site.finish()
}

/// The API server accepts every object, including the hook, and does notice a pod that is not restricted.
async fn check_admission(site: &Site) -> anyhow::Result<()> {
    let render = HELM_UPGRADE.replace("upgrade", "template");
    let submit = "kubectl apply --dry-run=server --warnings-as-errors -f -";
    site.run(&format!("{render} --set bootstrap.enabled=true | {submit}"))
        .await?;
    let refusal = site
        .refusal(&format!("{render} --set memory=locked | {submit}"))
        .await?;
    ensure!(
        refusal.contains("would violate PodSecurity \"restricted"),
        "{refusal}"
    );
    Ok(())
}

async fn create_key(site: &Site, alias: &str) -> anyhow::Result<()> {
    let created: serde_json::Value = serde_json::from_str(&site.run("kmsctl keys create -o json").await?)?;
    let id = api::text(&created["KeyMetadata"]["KeyId"]);
    site.run(&format!("kmsctl aliases create {alias} {id}"))
        .await
        .map(drop)
}

/// Checks what the controllers make of the selectors and port names, and the listeners behind them.
async fn check_services(site: &Site) -> anyhow::Result<()> {
    for (service, ports) in [
        ("kms-us", "7101 7106"),
        ("kms-us-nodes", "7102 7103 7107"),
        ("kms-us-replication", "7104"),
    ] {
        let query = format!(
            "kubectl -n concord get endpointslices -l kubernetes.io/service-name={service} \
             -o jsonpath='{{..ports[*].port}} {{..targetRef.name}}'"
        );
        let found = site.run(&query).await?;
        let mut found: Vec<&str> = found.split_whitespace().collect();
        found.sort_unstable();
        ensure!(
            found.join(" ") == format!("{ports} {}", US_PODS.join(" ")),
            "{service}: {found:?}"
        );
    }
    site.run("kubectl -n concord wait pdb/kms-us --for jsonpath={.status.disruptionsAllowed}=1")
        .await?;
    for name in [
        "kms-us",
        "kms-us.concord.svc",
        "kms-us.concord.svc.cluster.local",
        "kms-us-0.kms-us-nodes.concord.svc.cluster.local",
    ] {
        site.get_console(name).await?;
    }
    let (_, page) = site.get_console("kms.us.example.com").await?;
    ensure!(page.starts_with("HTTP/1.1 200"), "{page}");
    let (_, metrics) = api::request(site.port_base + 5, "GET", "/metrics", None)?;
    ensure!(metrics.contains("kms_serving"), "{metrics}");
    Ok(())
}

async fn repeat_bootstrap(site: &Site) -> anyhow::Result<()> {
    let command = "kmsctl region bootstrap --if-needed --first-account 111122223333 \
        --member 1=kms-us-0.kms-us-nodes.concord.svc.cluster.local:7103";
    let printed = site.run(command).await?;
    ensure!(
        printed == "region us-east-1 exists already\naccount 111122223333 exists already\n",
        "{printed}"
    );
    let refusal = site.refusal(&format!("{command} --region eu-west-1")).await?;
    ensure!(refusal.contains("belongs to us-east-1"), "{refusal}");
    Ok(())
}

async fn check_data(site: &Site) -> anyhow::Result<()> {
    ensure!(site.retry("kmsctl decrypt --in secret.kms").await? == "secret");
    site.retry("kmsctl status | grep 3/3").await.map(drop)
}

async fn upgrade(site: &Site) -> anyhow::Result<()> {
    let before = site.pod_ids()?;
    site.refusal(&format!("{HELM_UPGRADE} --set config.limits.drain_ms=1"))
        .await?;
    let log = site.kubelet().log("kms-us-upgrade-check")?;
    ensure!(log.contains("unknown field `drain_ms`"), "{log}");

    let changed_ids = format!("{HELM_UPGRADE} --set 'nodeIds={{1}}'");
    let refusal = site.refusal(&changed_ids).await?;
    ensure!(refusal.contains("would change from [1,2,3] to [1]"), "{refusal}");
    let unchecked =
        format!("{changed_ids} --set upgradeCheck.requireReadyNodes=false --set image.tag=99.0.0");
    let refusal = site.refusal(&unchecked).await?;
    ensure!(refusal.contains("also restart every pod"), "{refusal}");

    let current = concat!("tag: ", env!("CARGO_PKG_VERSION"));
    site.edit("site.yaml", current, "tag: 98.0.0")?;
    site.run_section("## Upgrade").await?;
    let after = site.pod_ids()?;
    ensure!(
        after.len() == 3 && after.iter().all(|id| !before.contains(id)),
        "{after:?}"
    );
    check_data(site).await
}

async fn renew_certificate(site: &Site) -> anyhow::Result<()> {
    let (old, _) = site.get_console("kms-us").await?;
    site.run("rm prod/us-east-1/node-1/tls/client.pem && cp prod/us-east-1/secrets/bootstrap.yaml .")
        .await?;
    site.run_section("### Renew the certificates").await?;
    site.run("cmp bootstrap.yaml prod/us-east-1/secrets/bootstrap.yaml")
        .await?;
    until("the node to load its new certificate", SETTLED, || async {
        ensure!(site.get_console("kms-us").await?.0 != old);
        Ok(())
    })
    .await
}

async fn replace_node(site: &Site) -> anyhow::Result<()> {
    let before = site.pod_ids()?;
    site.kubelet().lose_volume("kms-us-1")?;
    site.refusal(&format!("{HELM_UPGRADE} --set image.tag=99.0.0"))
        .await?;
    let log = site.kubelet().log("kms-us-upgrade-check")?;
    let expected = format!("localhost:{} is not ready", site.port_base + 17);
    let findings = log.strip_prefix("OK: the configuration is valid\n");
    ensure!(
        findings.is_some_and(|text| text.starts_with(&expected) && text.lines().count() == 2),
        "{log}"
    );
    ensure!(site.kubelet().probe("kms-us-1", "livenessProbe")? == 200);

    site.edit(
        "topology.toml",
        "2 = \"kms-us-1\"\n",
        &site.block("## Replace a node", "toml")?,
    )?;
    site.run_section("## Replace a node").await?;
    ensure!(!site.path("prod/operators/alice/kmsctl.toml.new").exists());
    let after = site.pod_ids()?;
    ensure!(
        after[0] == before[0] && after[1] != before[1] && after[2] == before[2],
        "only the replaced pod may restart: {before:?}, {after:?}"
    );
    let secret = site
        .run("kubectl -n concord describe secret kms-us-certificates")
        .await?;
    ensure!(
        secret.contains("node-4-raft-key.pem") && !secret.contains("node-2-"),
        "{secret}"
    );
    check_data(site).await
}

async fn restore(site: &Site) -> anyhow::Result<()> {
    site.retry("kmsctl backup create --to-store").await?;
    let old_ids = "1 = \"kms-us-0\"\n4 = \"kms-us-1\"\n3 = \"kms-us-2\"\n";
    site.edit(
        "topology.toml",
        old_ids,
        &site.block("## Restore a region", "toml")?,
    )?;
    site.run_section("## Restore a region").await?;
    site.retry("kmsctl region unfence --yes").await?;
    check_data(site).await
}

/// The second region's root key is sealed by a key of the first. Both run in one Kubernetes cluster.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn sealed_region_is_installed_and_paired() -> anyhow::Result<()> {
    const INSTALL: &str = "### 3. Install the release";
    const WAIT: &str = "### 4. Wait for the bootstrap";
    const APPLY: &str = "### 5. Create an access key";
    let Some(mut site) = Site::start("chart-seal").await? else {
        return Ok(());
    };
    site.edit("topology.toml", "2 = \"kms-us-1\"\n3 = \"kms-us-2\"\n", "")?;
    site.run_section("### 1. Generate the files").await?;
    site.prepare_namespace().await?;

    // Nothing bootstraps empty volumes unless the operator requests it.
    site.run_section_with(INSTALL, &[("--set bootstrap.enabled=true", "")])
        .await?;
    let refusal = site
        .refusal("kmsctl setup apply topology.toml --out prod --wait 2m")
        .await?;
    ensure!(refusal.contains("only the Helm chart's Job"), "{refusal}");
    let corrected = "--set bootstrap.enabled=true --set upgradeCheck.requireReadyNodes=false";
    site.run(&format!("{HELM_UPGRADE} {corrected}")).await?;
    for heading in [WAIT, APPLY] {
        site.run_section(heading).await?;
    }
    create_key(&site, "alias/concord-seal").await?;
    site.run(
        "kmsctl access-keys create 111122223333 sealer --new-administrator --credentials-out seal-credentials && \
         kubectl -n concord create secret generic seal --from-file seal-credentials \
         --from-file seal-ca.pem=prod/operators/alice/client-ca.pem",
    )
    .await?;
    let seal = site.block("## Seals", "toml")?
        + "endpoint = \"https://kms-us.concord.svc.cluster.local:7106\"\nca = \"seal-ca.pem\"\n";
    site.append(
        "topology.toml",
        &(site.block("## Add and pair a region", "toml")? + &seal),
    )?;
    site.run_section("## Add and pair a region").await?;
    ensure!(!site.path("prod/eu-west-1/secrets/root-key.yaml").exists());

    let in_europe = [
        ("kms-us", "kms-eu"),
        ("us-east-1", "eu-west-1"),
        ("-f site.yaml", "-f site.yaml --set 'extraSecrets={seal}'"),
    ];
    site.run_section_with(INSTALL, &in_europe).await?;
    until("the Job to wait for the root key", SETTLED, || async {
        let log = site.kubelet().log("kms-eu-bootstrap")?;
        ensure!(
            (1..=3).all(|id| log.contains(&format!("node {id}: sealed"))),
            "{log}"
        );
        Ok(())
    })
    .await?;
    ensure!(site.kubelet().probe("kms-eu-1", "livenessProbe")? == 200);
    ensure!(site.kubelet().probe("kms-eu-1", "readinessProbe")? == 503);
    let printed = site.run_section("## Seals").await?;
    ensure!(printed.contains("Any 3 of the 5 shares"), "{printed}");
    site.run_section_with(WAIT, &in_europe).await?;
    let log = site.kubelet().log("kms-eu-bootstrap")?;
    ensure!(
        log.contains("Copied the seals") && !log.contains("account"),
        "{log}"
    );

    let printed = site.run_section(APPLY).await?;
    ensure!(printed.contains("connected eu-west-1 and us-east-1"), "{printed}");
    let accounts = site.run("kmsctl -c eu-west-1 accounts list").await?;
    ensure!(accounts.contains("111122223333"), "{accounts}");

    // `helm uninstall --wait` sometimes fails immediately, because an object is still being deleted.
    site.run("helm uninstall kms-eu -n concord").await?;
    site.run("kubectl -n concord wait --for delete --timeout 5m pod kms-eu-0 kms-eu-1 kms-eu-2")
        .await?;

    // The volumes outlive the release, and the new pods unseal automatically.
    let reinstall = [&in_europe[..], &[("--set bootstrap.enabled=true", "--wait")]].concat();
    site.run_section_with(INSTALL, &reinstall).await?;
    ensure!(
        site.retry("kmsctl -c eu-west-1 accounts list")
            .await?
            .contains("111122223333")
    );
    site.finish()
}
