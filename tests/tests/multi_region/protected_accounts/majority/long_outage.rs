//! Sites start after one member has been down while callers made 10,000 changes. The tests print how long
//! each start takes.

use super::{LOST, OWNER, PARTNER, Route, STAND_IN, SUCCESSOR, Sites, WITNESS, encrypt, on};
use anyhow::Context;
use serde_json::json;
use std::time::Instant;

const KEYS_PER_CALLER: usize = 1_250;

/// Stops the partner, and lets four callers create and disable keys. Returns the first and the last key of each.
async fn after_an_outage(test: &str) -> anyhow::Result<(Sites, Vec<String>)> {
    let sites = Sites::start(test).await?;
    sites.protect(LOST).await?;
    let key = sites.create_key(OWNER, "alias/app", json!({})).await?;
    sites
        .expect(STAND_IN, "Encrypt", encrypt(&key), "CiphertextBlob")
        .await?;
    sites.kill(SUCCESSOR)?;

    let caller = async || {
        let mut keys = Vec::new();
        for _ in 0..KEYS_PER_CALLER {
            let created = sites.call(OWNER, "CreateKey", json!({})).await?;
            let key = created["KeyMetadata"]["Arn"].as_str().context("no ARN")?;
            sites.call(OWNER, "DisableKey", on(key)).await?;
            keys.push(key.to_owned());
        }
        anyhow::Ok([keys[0].clone(), keys[KEYS_PER_CALLER - 1].clone()])
    };
    let keys: [_; 4] = tokio::try_join!(caller(), caller(), caller(), caller())?.into();
    Ok((sites, keys.concat()))
}

/// Starts a site, and prints the time until it serves.
async fn time_start(sites: &Sites, route: Route, situation: &str) -> anyhow::Result<()> {
    let started = Instant::now();
    sites.launch(route.0)?;
    sites.admits(route, &sites.caller).await?;
    eprintln!("long outage: {situation}: served after {:.1?}", started.elapsed());
    Ok(())
}

async fn partner_has_disabled(sites: &Sites, keys: &[String]) -> anyhow::Result<()> {
    for key in keys {
        let described = sites.call(STAND_IN, "DescribeKey", on(key)).await?;
        assert_eq!(described["KeyMetadata"]["KeyState"], "Disabled");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn both_sites_start_unattended_after_a_long_outage() -> anyhow::Result<()> {
    let (sites, keys) = after_an_outage("long_outage").await?;
    sites.kill(LOST)?;
    time_start(&sites, OWNER, "the running site restarts").await?;
    time_start(&sites, PARTNER, "the absent site returns").await?;

    sites.kill(LOST)?;
    partner_has_disabled(&sites, &keys).await?;
    sites.kill(WITNESS)?;
    sites.kill(SUCCESSOR)?;
    time_start(&sites, OWNER, "both other members are down").await?;
    sites.cluster.passed();
    Ok(())
}

/// The witness has had its many small parcels replaced several times by then.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn witness_has_every_revocation_of_a_long_outage() -> anyhow::Result<()> {
    let (sites, keys) = after_an_outage("long_outage_witness").await?;
    sites.kill(LOST)?;
    time_start(&sites, PARTNER, "the absent site finds only the witness").await?;
    partner_has_disabled(&sites, &keys).await?;
    sites.cluster.passed();
    Ok(())
}
