//! Reading the trail with `kmsctl audit search`, `kmsctl audit tail` and CloudTrail's LookupEvents.

use super::{REGION, SKIP_LABEL, SOON, restart_after, search};
use kms_harness::aws_client::{AwsClient, signer};
use kms_harness::calls::{any_kms, create_key, encrypt};
use kms_harness::cluster::{ACCOUNT, Endpoint};
use kms_harness::faults::move_clock;
use kms_harness::names::NodeName;
use kms_harness::programs;
use kms_harness::programs::run_python;
use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_proto::admin::v1::{AuditFilter, SearchAuditTrailRequest};
use kms_proto::kms::v1::PutKeyPolicyRequest;
use serde_json::json;
use std::fs;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn search_finds_records_dated_by_a_fast_clock() -> anyhow::Result<()> {
    let cluster = TestCluster::start("ahead", &[REGION], 1).await?;
    let node = NodeName::new(REGION, 1);
    let key = create_key(&mut cluster.kms(&node)?, false).await?;
    restart_after(&cluster, &node, |_| move_clock(&cluster, &node, 7 * 86_400_000)).await?;
    encrypt(&mut cluster.kms(&node)?, &key, b"x").await?;
    restart_after(&cluster, &node, |_| move_clock(&cluster, &node, 0)).await?;
    let found = cluster.kmsctl(&["audit", "search", "--event", "Encrypt"])?;
    assert!(found.contains(&key), "{found}");
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn aws_client_looks_up_the_events_of_its_account() -> anyhow::Result<()> {
    let cluster = TestCluster::start("audit_lookup", &[REGION], 3).await?;
    cluster.create_aws_profiles().await?;
    let nodes = cluster.nodes_of(REGION);
    let endpoints: Vec<String> = nodes
        .iter()
        .map(|node| cluster.address(node, Endpoint::Http))
        .collect();
    let run = async |step: &str, endpoints: &[String]| {
        let arguments = [&[step.to_owned(), REGION.to_owned()], endpoints].concat();
        run_python(&cluster, "audit_calls.py", &arguments, Duration::from_secs(120)).await
    };
    let Some(kept) = run("all", &endpoints).await? else {
        skipped(SKIP_LABEL, "no Python interpreter is configured");
        return Ok(());
    };
    cluster.kill(&nodes[2])?;
    let without = run("without", &endpoints[..2]).await?.unwrap_or_default();
    figure(
        SKIP_LABEL,
        &format!("{} checks passed", kept.lines().count() + without.lines().count()),
    );
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tail_shows_each_request_once_and_in_order() -> anyhow::Result<()> {
    let cluster = TestCluster::start("audit_tail", &[REGION], 1).await?;
    let mut kms = any_kms(&cluster, REGION)?;
    let file = cluster.folder().join("tail.jsonl");
    let _tail = programs::command(&cluster.binaries().kmsctl)
        .args([
            "audit",
            "tail",
            "--lines",
            "--event",
            "CreateKey",
            "--since",
            "1h",
        ])
        .env("KMSCTL_CONFIG", cluster.kmsctl_config())
        .stdout(fs::File::create(&file)?)
        .spawn()?;
    let mut created = Vec::new();
    for _ in 0..3 {
        created.extend([
            create_key(&mut kms, false).await?,
            create_key(&mut kms, false).await?,
        ]);
        until("the new calls to be shown", SOON, || async {
            let shown = fs::read_to_string(&file)?;
            let is_in_order = shown.lines().zip(&created).all(|(line, key)| line.contains(key));
            anyhow::ensure!(shown.lines().count() == created.len() && is_in_order, "{shown}");
            Ok(())
        })
        .await?;
    }
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn alias_finds_the_events_of_its_key_or_an_error() -> anyhow::Result<()> {
    const ALIAS: &str = "alias/shop/orders";
    let cluster = TestCluster::start("audit_alias", &[REGION], 1).await?;
    let owner = signer(cluster.create_administrator(ACCOUNT).await?);
    let mut kms = any_kms(&cluster, REGION)?;
    let key = create_key(&mut kms, false).await?;
    cluster.kmsctl(&["aliases", "create", ALIAS, &key])?;
    encrypt(&mut kms, ALIAS, b"x").await?;
    encrypt(&mut kms, &key, b"x").await?;
    let on = |resource: &str| search(&cluster, REGION, &["--on", resource]);
    let expected = on(&key)?;
    assert_eq!(expected.len(), 4);
    assert_eq!(on(ALIAS)?, expected);
    assert_eq!(on(&format!("key/{key}"))?, expected);
    assert_eq!(on(&format!("arn:aws:kms:{REGION}:{ACCOUNT}:{ALIAS}"))?.len(), 1);
    let error = on("alias/none").unwrap_err().to_string();
    assert!(error.contains("alias/none was not found"), "{error}");

    let client = AwsClient::new(&cluster, REGION, 0)?;
    let other = signer(cluster.create_administrator("444455556666").await?);
    let created = client.kms(&other, "CreateKey", &json!({})).await?;
    let alias = json!({"AliasName": ALIAS, "TargetKeyId": created["KeyMetadata"]["KeyId"]});
    let target = ("x-amz-target", "TrentService.CreateAlias");
    client.raw(&other, "kms", &[target], &alias.to_string()).await?;
    let error = on(ALIAS).unwrap_err().to_string();
    assert!(error.contains("several accounts"), "{error}");
    assert_eq!(
        search(&cluster, REGION, &["--on", ALIAS, "--account", ACCOUNT])?,
        expected
    );
    let lookup = json!({"LookupAttributes": [{"AttributeKey": "ResourceName", "AttributeValue": ALIAS}]});
    for (caller, events) in [(owner, 4), (other, 2)] {
        let found = client.lookup_events(&caller, &lookup).await?;
        assert_eq!(found["Events"].as_array().map(Vec::len), Some(events), "{found}");
    }
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn large_records_shorten_pages_without_gaps_or_disorder() -> anyhow::Result<()> {
    const LARGE_RECORDS: usize = 80;
    let cluster = TestCluster::start("large-records", &[REGION], 3).await?;
    let nodes = cluster.nodes();
    let (mut large, mut small) = (cluster.kms(&nodes[0])?, cluster.kms(&nodes[1])?);
    let key_id = create_key(&mut large, false).await?;
    let statement =
        json!({"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "kms:*", "Resource": "*"});
    // Each of these characters takes two bytes in a record.
    let padded = kms_harness::iam_calls::policy(&statement) + &"\n".repeat(30_000);
    let put = |policy: &str| PutKeyPolicyRequest {
        key_id: key_id.clone(),
        policy: policy.to_owned(),
        ..Default::default()
    };
    for _ in 0..LARGE_RECORDS {
        large.put_key_policy(put(&padded)).await?;
        small.put_key_policy(put(padded.trim_end())).await?;
    }

    let filter = AuditFilter {
        event_name: Some("PutKeyPolicy".to_owned()),
        ..Default::default()
    };
    let mut request = SearchAuditTrailRequest {
        filter: Some(filter),
        limit: Some(1_000),
        marker: None,
    };
    let mut recorders = Vec::new();
    loop {
        // This client accepts 4 MiB, which is less than the records take.
        let page = cluster
            .admin(&nodes[2])?
            .search_audit_trail(request.clone())
            .await?
            .into_inner();
        recorders.extend(page.events.iter().map(|event| event.node_id));
        request.marker = page.next_marker;
        if request.marker.is_none() {
            break;
        }
    }
    assert_eq!(recorders, [nodes[1].id, nodes[0].id].repeat(LARGE_RECORDS));
    cluster.passed();
    Ok(())
}
