//! A request that cannot be parsed has a record, which does not quote it.

use super::{REGION, search};
use kms_harness::aws_client::{AwsClient, signer};
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::test_cluster::TestCluster;

const REQUEST_ID: &str = "amz-sdk-invocation-id";

/// Returns the operation and the error code of each failed call, oldest first.
fn failures(cluster: &Cluster) -> anyhow::Result<Vec<String>> {
    let records = search(cluster, REGION, &["--failed"])?;
    let described = records.iter().rev().map(|record| {
        assert!(!record.to_string().contains("canary"), "{record}");
        assert!(record["userIdentity"]["arn"].is_string(), "{record}");
        ["eventName", "errorCode"]
            .map(|member| record[member].as_str().unwrap_or_default())
            .join(" ")
    });
    Ok(described.collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreadable_http_requests_are_recorded() -> anyhow::Result<()> {
    let cluster = TestCluster::start("unreadable-http", &[REGION], 1).await?;
    let caller = signer(cluster.create_administrator(ACCOUNT).await?);
    let client = AwsClient::new(&cluster, REGION, 0)?;
    let mut expected = failures(&cluster)?;
    for (service, target, name) in [
        ("kms", "TrentService.Encrypt", "Encrypt"),
        ("kms", "TrentService.DisableKey", "DisableKey"),
        ("kms", "TrentService.BatchDecrypt", "Decrypt"),
        ("cloudtrail", "CloudTrail_20131101.LookupEvents", "LookupEvents"),
    ] {
        let response = client
            .raw(&caller, service, &[("x-amz-target", target)], "{canary")
            .await?;
        assert!(response.contains("SerializationException"), "{response}");
        expected.push(format!("{name} SerializationException"));
    }
    let form = ("content-type", "application/x-www-form-urlencoded");
    for service in ["iam", "sts"] {
        let response = client.raw(&caller, service, &[form], "Action=canary%").await?;
        assert!(response.contains("MalformedQueryString"), "{response}");
        expected.push("Unknown MalformedQueryStringException".to_owned());
    }
    for (service, header, body, name) in [
        ("kms", ("x-amz-target", "TrentService.ListKeys"), "{}", "ListKeys"),
        ("iam", form, "Action=ListUsers", "ListUsers"),
    ] {
        let response = client
            .raw(&caller, service, &[header, (REQUEST_ID, "a canary")], body)
            .await?;
        assert!(response.contains(REQUEST_ID), "{response}");
        expected.push(format!("{name} ValidationException"));
    }
    assert_eq!(failures(&cluster)?, expected);
    cluster.passed();
    Ok(())
}
