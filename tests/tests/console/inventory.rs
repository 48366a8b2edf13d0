//! The key inventory, the rehearsals and the Regions tab, before and while a site is down.

use super::browser::start_configured;
use super::operator::{find_browser, input, respond};
use kms_harness::continuous_backup::use_region_store;
use kms_harness::failover::pair_as_stand_ins;
use kms_harness::operators::Person;
use kms_harness::test_cluster::TestCluster;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn pages_about_keys_and_rehearsals_name_a_silent_site() -> anyhow::Result<()> {
    let Some(browser) = find_browser("the inventory in the consoles")? else {
        return Ok(());
    };
    let cluster = TestCluster::make("console-inventory", &["us-east-1", "eu-west-1"], 1, |_| ()).await?;
    pair_as_stand_ins(&cluster)?;
    for node in cluster.nodes() {
        use_region_store(&cluster, &node)?;
    }
    start_configured(&cluster, "").await?;

    let mut input = input(&cluster)?;
    input["auditor"] = json!(Person::new(&cluster, "auditor", "audrey")?.config);
    let serve = async |request: Value| {
        if request == "csv" {
            Ok(cluster.kmsctl(&["keys", "inventory", "--csv"])?.into())
        } else {
            respond(&cluster, &request)
        }
    };
    browser.run_with("inventory.js", input, serve).await?;

    cluster.passed();
    Ok(())
}
