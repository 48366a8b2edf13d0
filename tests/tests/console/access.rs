//! The report of who can use a key, and the simulation of a call that misses a condition.

use super::browser::start_cluster;
use super::operator::{find_browser, input};
use kms_harness::operators::Person;
use serde_json::{Value, json};

const US: &str = "us-east-1";
const EU: &str = "eu-west-1";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn auditor_lists_and_exports_who_can_use_a_key() -> anyhow::Result<()> {
    let Some(browser) = find_browser("who can use a key, in the console")? else {
        return Ok(());
    };
    let cluster = start_cluster("operator-key-access", &[US, EU], 1).await?;
    let mut input = input(&cluster)?;
    for (role, name) in [("viewer", "vera"), ("auditor", "audrey")] {
        input["configs"][role] = json!(Person::new(&cluster, role, name)?.config);
    }

    let stop_other_site = async |_: Value| {
        cluster.kill_all(&cluster.nodes_of(EU))?;
        Ok(json!(EU))
    };
    browser
        .run_with("operator-key-access.js", input, stop_other_site)
        .await?;
    cluster.passed();
    Ok(())
}
