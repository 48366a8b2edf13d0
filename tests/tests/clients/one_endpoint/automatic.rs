//! Two sites and a witness fail over and back without any command, and never because of a lesser fault.

mod scene;

use super::caller::{ADMIN, Caller, encrypt};
use super::isolated_with_tools;
use super::site::{HTTP, Layout, PROBES, STAND_IN_BASE, Site};
use super::upgrade::raise_level;
use kms_harness::faults::{CLOCK_OFFSET, DAY_MS};
use kms_harness::releases::{PREVIOUS, released_binary, unpack};
use kms_harness::summary::figure;
use nix::sys::signal::Signal;
use scene::{AP, EU, Scene, US};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The shortest delay of development mode.
const DELAY_S: u64 = 5;

/// A delay that a restart never reaches, even on a slow machine.
const LONGER_DELAY_S: u64 = 20;

/// A return that lasts this long starts the countdown again.
const RETURN_S: u64 = 10;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_site_fails_over_and_back_without_a_command() -> anyhow::Result<()> {
    isolated_with_tools(async || Box::pin(lose_site(1, DELAY_S, Duration::ZERO)).await).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn tenants_are_added_throughout_an_outage_of_five_minutes() -> anyhow::Result<()> {
    isolated_with_tools(async || Box::pin(lose_site(3, 30, Duration::from_secs(300))).await).await
}

async fn lose_site(nodes: u16, delay_s: u64, outage: Duration) -> anyhow::Result<()> {
    let mut scene = Scene::start(nodes, delay_s).await?;
    scene
        .answers(&format!("automatic after {delay_s} seconds"))
        .await?;
    scene.tenants("start").await?;
    scene.await_new_tenants().await?;

    let killed_at = Instant::now();
    scene.site.signal(&Vec::from_iter(1..=nodes), Signal::SIGKILL)?;
    scene.answers("done automatically").await?;
    scene.await_new_tenants().await?;
    sleep(outage.saturating_sub(killed_at.elapsed())).await;

    scene.site.start_nodes()?;
    scene.answers("eu-west-1 fails back in").await?;
    scene.has_problem("failover_paused").await?;
    scene.await_all_at_home().await?;
    scene.await_new_tenants().await?;

    // CI does not wait out the stand-in's last warning.
    if !outage.is_zero() {
        scene.site.reports("OK: no problems found").await?;
    }

    let ports = [scene.site.base(1) + HTTP, STAND_IN_BASE + HTTP];
    let report = scene
        .tenants(&format!("finish {} {}", ports[0], ports[1]))
        .await?;
    assert_eq!(report.failures, [""; 0]);
    figure(
        "automatic failover",
        &format!(
            "with a delay of {delay_s} s, the creation of {} tenants paused for at most {:.1} s",
            report.tenants, report.pause_s
        ),
    );

    assert_eq!(scene.steps().await?, [1, 1]);
    scene
        .site
        .run(
            "kmsctl -c eu-west-1 audit export --out trail.jsonl
            grep operator/automatic trail.jsonl | grep PromoteAfterLoss
            grep operator/automatic trail.jsonl | grep GiveBackKeys
            kmsctl disaster status | grep automatic",
        )
        .await?;
    scene.site.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn one_cut_link_or_a_missing_witness_causes_no_failover() -> anyhow::Result<()> {
    isolated_with_tools(async || {
        // Without a balancer, nothing but the council's view holds the failover back.
        let mut scene = Scene::without_balancer(1, DELAY_S).await?;
        let cuts: [&[(&str, &str)]; 4] = [
            &[(EU, US)],
            &[(US, EU)],
            &[(EU, US), (US, EU)],
            &[(AP, US), (US, AP)],
        ];
        for links in cuts {
            for (from, to) in links {
                scene.site.cut_link(from, to).await?;
            }
            if links.contains(&(EU, US)) {
                scene
                    .answers("because ap-southeast-1 still reaches us-east-1")
                    .await?;
            }
            scene.passes_no_resolution(10 * DELAY_S).await?;
            scene.repair_links().await?;
            scene.answers("automatic after").await?;
        }

        scene.site.node(AP, 1).signal(Signal::SIGKILL)?;
        scene
            .answers("not automatic, because ap-southeast-1 is unreachable")
            .await?;
        scene.site.signal(&[1], Signal::SIGKILL)?;
        scene
            .answers("blocked, because ap-southeast-1 is unreachable")
            .await?;
        scene.passes_no_resolution(10 * DELAY_S).await?;
        scene.site.passed();
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn short_outages_clock_jumps_and_a_total_partition_cause_no_failover() -> anyhow::Result<()> {
    isolated_with_tools(async || {
        let mut scene = Scene::without_balancer(1, LONGER_DELAY_S).await?;

        // Together, these outages are longer than the delay. In the last, the clocks of the others jump too.
        for round in 1..=4 {
            scene.site.signal(&[1], Signal::SIGKILL)?;
            scene.answers("eu-west-1 takes over in").await?;
            for region in [EU, AP].into_iter().filter(|_| round == 4) {
                let hook = scene.site.node(region, 1).data().join(CLOCK_OFFSET);
                std::fs::write(hook, DAY_MS.to_string())?;
            }
            scene.passes_no_resolution(LONGER_DELAY_S / 3).await?;
            scene.site.start_nodes()?;
            scene.answers("automatic after").await?;
            scene.passes_no_resolution(RETURN_S).await?;
        }
        scene.passes_no_resolution(LONGER_DELAY_S).await?;

        // The partner and the witness regain contact first. Both have then missed the site for more than the delay.
        scene.site.cut_links().await?;
        scene.site.cut_link(EU, AP).await?;
        scene.site.cut_link(AP, EU).await?;
        scene.passes_no_resolution(2 * LONGER_DELAY_S).await?;
        scene.repair_links().await?;
        scene.site.cut_links().await?;
        scene.passes_no_resolution(LONGER_DELAY_S / 2).await?;
        scene.repair_links().await?;
        scene.passes_no_resolution(2 * LONGER_DELAY_S).await?;
        scene.site.passed();
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn site_that_its_balancer_reaches_keeps_serving_an_imported_key() -> anyhow::Result<()> {
    isolated_with_tools(async || {
        let mut scene = Scene::start(1, DELAY_S).await?;
        let key = scene.tenants("import").await?.key.unwrap_or_default();
        scene.site.reports("1 key stops").await?;
        let mut caller = Caller::start(&scene.site)?;
        let used = encrypt(ADMIN, &key);

        caller.run("probe", &[&used]).await?;
        scene.site.cut_links().await?;
        scene
            .answers("because a load balancer still uses us-east-1")
            .await?;
        scene.passes_no_resolution(10 * DELAY_S).await?;
        let calls = caller.stop().await?;
        assert!(calls.codes.keys().eq(["Success"]), "{calls:?}");

        // Once the balancer has lost the site too, a failover stops nothing.
        let base = scene.site.base(1);
        scene.site.drop_packets([base + HTTP, base + PROBES]).await?;
        scene.answers("done automatically").await?;
        scene.tenants(&format!("import {key}")).await?;
        caller.succeeds(&used).await?;

        // Only a person may erase that material at the successor.
        scene.site.heal().await?;
        scene
            .answers("needs the decision --move-imported-material")
            .await?;
        sleep(Duration::from_secs(5 * DELAY_S)).await;
        assert_eq!(scene.steps().await?, [1, 0]);
        let recover = "kmsctl recover --yes 2>&1";
        scene
            .site
            .run(&format!("{recover} > printed || test $? = 5"))
            .await?;
        scene
            .site
            .run(&format!("{recover} --move-imported-material"))
            .await?;
        scene.await_all_at_home().await?;
        caller.succeeds(&used).await?;
        scene.site.passed();
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn operator_suspends_both_steps_and_may_race_them() -> anyhow::Result<()> {
    isolated_with_tools(async || {
        let mut scene = Scene::start(1, DELAY_S).await?;
        let replica = scene
            .site
            .create_key("--replica eu-west-1")
            .await?
            .replace(US, EU);
        scene.site.run("! kmsctl disaster suspend --for 8d").await?;
        scene.site.run("kmsctl disaster suspend --for 2h").await?;
        scene.has_problem("failover_paused").await?;

        // The suspension outlasts the site in which it was requested, and a restart of the other.
        scene.site.signal(&[1], Signal::SIGKILL)?;
        scene.site.restart_peer(EU).await?;
        scene
            .answers("blocked, because an operator has suspended it")
            .await?;
        scene.passes_no_resolution(3 * DELAY_S).await?;
        scene
            .site
            .run("kmsctl disaster resume | grep 'when us-east-1 responds'")
            .await?;
        scene.answers("done automatically").await?;

        scene
            .site
            .retry(&format!("kmsctl -c eu-west-1 keys disable {replica}"))
            .await?;

        // The returned site still has the suspension.
        scene.site.start_nodes()?;
        scene
            .answers("failback is blocked, because an operator has suspended it")
            .await?;
        sleep(Duration::from_secs(4 * DELAY_S)).await;
        assert_eq!(scene.steps().await?, [1, 0]);
        scene.site.run("kmsctl disaster resume").await?;

        // A disabled multi-Region key cannot move back. It must not hold back the next failover, and follows later.
        scene.answers("automatic after").await?;
        assert_eq!(scene.steps().await?, [1, 1]);
        scene
            .site
            .run(&format!("kmsctl -c eu-west-1 keys enable {replica}"))
            .await?;
        scene.await_all_at_home().await?;

        // The operator's command is sent in the last second of the countdown.
        let before = scene.resolution().await?;
        scene.site.signal(&[1], Signal::SIGKILL)?;
        scene
            .site
            .retry(
                "kmsctl -c eu-west-1 -o json status > status || true
                grep -E 'takes over in [01] second|done automatically' status",
            )
            .await?;
        let promote = "kmsctl -c eu-west-1 disaster promote --lost us-east-1 --to eu-west-1 --yes";
        scene.site.run(&format!("{promote} & {promote} & wait")).await?;
        scene.answers("done").await?;
        sleep(Duration::from_secs(2 * DELAY_S)).await;
        assert_eq!(scene.resolution().await?, before + 1);
        scene.site.passed();
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn rolling_upgrade_causes_no_failover_and_an_old_witness_allows_one() -> anyhow::Result<()> {
    let Some(packed) = released_binary(PREVIOUS) else {
        return Ok(());
    };
    isolated_with_tools(async || {
        let mut site = Site::generate_for(Layout {
            nodes: 3,
            ..Layout::TWO_SITES
        })
        .await?;
        let released = site.folder().join("released-kmsd");
        unpack(&packed, &released)?;
        let current = std::mem::replace(&mut site.kmsd, released);
        site.add_protection().await?;
        site.apply().await?;

        // The partner gets the setting first, and then watches the other site's upgrade.
        site.kmsd = current;
        site.add_setting(&format!("failover.automatic_after_s = {LONGER_DELAY_S}"))
            .await?;
        site.restart_peer(EU).await?;
        raise_level(&site, EU).await?;
        let mut scene = Scene::of(site).await?;
        for id in 1..=3 {
            scene.site.restart(id).await?;
        }
        raise_level(&scene.site, US).await?;
        scene.answers("automatic after").await?;
        scene.passes_no_resolution(2 * LONGER_DELAY_S).await?;

        scene.site.signal(&[1, 2, 3], Signal::SIGKILL)?;
        scene.answers("done automatically").await?;
        scene.site.passed();
        Ok(())
    })
    .await
}
