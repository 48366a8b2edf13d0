//! Routine work on the balancer, the nodes and the network fails no call, even with a single-Region key.

use super::caller::{ADMIN, Caller, RETRYABLE, Repeated, encrypt};
use super::site::{HTTP, Layout, PROBES, Site};
use super::{GUARANTEE, isolated_with_tools};
use anyhow::ensure;
use kms_harness::summary::figure;
use kms_harness::test_cluster::rounds;
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::net::UdpSocket;

/// boto3's read timeout. A call that lasts this long has hung, and only its retry has succeeded.
const HUNG_AFTER_S: f64 = 60.0;

/// Repeats calls while `work` runs, and checks that none fails or hangs.
pub(super) async fn without_failures(
    name: &str,
    caller: &mut Caller,
    calls: &[&Value],
    work: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    caller.run("repeat", &calls.repeat(2)).await?;
    for call in calls {
        caller.succeeds(call).await?;
    }
    Box::pin(work).await?;
    let Repeated { codes, longest_s } = caller.stop().await?;
    ensure!(
        codes.keys().eq(["Success"]) && longest_s < HUNG_AFTER_S,
        "{name}: {codes:?}; the longest took {longest_s} s"
    );
    figure(
        GUARANTEE,
        &format!(
            "{name}: none of {} calls failed; the longest took {longest_s:.1} s",
            codes["Success"]
        ),
    );
    Ok(())
}

/// Answers every DNS query with the IPv4 loopback address.
async fn serve_dns(socket: UdpSocket) -> anyhow::Result<()> {
    let mut query = [0; 512];
    loop {
        let (_, client) = socket.recv_from(&mut query).await?;
        let name_bytes = query[12..].iter().take_while(|byte| **byte != 0).count() + 1;
        let response = [
            &query[..2],
            b"\x81\x80\0\x01\0\x01\0\0\0\0",
            &query[12..12 + name_bytes + 4],
            b"\xc0\x0c\0\x01\0\x01\0\0\0\x3c\0\x04\x7f\0\0\x01",
        ];
        socket.send_to(&response.concat(), client).await?;
    }
}

/// The holds last an hour here, so a call that meets one fails.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn balancer_holds_no_connection_in_a_steady_state() -> anyhow::Result<()> {
    isolated_with_tools(async || {
        let mut site = Site::start(Layout::TWO_SITES).await?;
        let mut caller = Caller::start(&site)?;
        site.run("sed -i 's/inspect-delay .*/inspect-delay 1h/' prod/us-east-1/haproxy.cfg")
            .await?;
        site.start_haproxy("prod")?;
        // Other rules apply during a process's first five seconds.
        tokio::time::sleep(Duration::from_secs(6)).await;
        caller.succeeds(&encrypt(ADMIN, site.key_arn())).await?;
        site.signal(&[1], Signal::SIGKILL)?;
        site.await_balancer("nodes-of-us-east-1/", "DOWN").await?;
        caller.succeeds(&encrypt(ADMIN, site.key_arn())).await?;
        site.passed();
        Ok(())
    })
    .await
}

/// The start-up lasts an hour here, so that the crash is certain to fall within it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn starting_balancer_keeps_a_connection_that_a_crashed_node_refuses() -> anyhow::Result<()> {
    isolated_with_tools(async || {
        let mut site = Site::start(Layout::TWO_SITES).await?;
        let mut caller = Caller::start(&site)?;
        site.run(
            "sed -i '/acl is_starting/s/lt 5/lt 3600/' prod/us-east-1/haproxy.cfg
             grep 'lt 3600' prod/us-east-1/haproxy.cfg",
        )
        .await?;
        site.start_haproxy("prod")?;
        site.await_reload().await?;
        let call = encrypt(ADMIN, site.key_arn());
        caller.succeeds(&call).await?;

        site.signal(&[1], Signal::SIGKILL)?;
        site.node("us-east-1", 1).wait_gone(super::WITHIN)?;
        // The connections at risk arrive just before the checks notice the crash, which takes up to a second.
        for _ in 0..10 {
            caller.run("probe", &[&call]).await?;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let Repeated { codes, .. } = caller.stop().await?;
        ensure!(codes.keys().eq(["Success"]), "a call needed a retry: {codes:?}");
        site.passed();
        Ok(())
    })
    .await
}

/// A firewall closes the only node's port for callers, but not that of its probes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn stand_in_forwards_calls_after_a_false_alarm() -> anyhow::Result<()> {
    isolated_with_tools(async || {
        let mut site = Site::start(Layout {
            forwards: true,
            ..Layout::TWO_SITES
        })
        .await?;
        let mut caller = Caller::start(&site)?;
        let (single, unlinked) = (
            site.create_key("").await?,
            site.create_key("--replica eu-west-1").await?,
        );
        let blocked = caller.create_user("blocked").await?;
        site.run(&format!(
            "kmsctl -c eu-west-1 blocks add {} --this-region --reason test",
            blocked["AccessKeyId"]
        ))
        .await?;
        site.run(&format!(
            "kmsctl -c eu-west-1 keys disable {}",
            unlinked.replace("us-east-1", "eu-west-1")
        ))
        .await?;
        let refused = [encrypt(blocked, &single), encrypt(ADMIN, &unlinked)];
        for call in &refused {
            caller.succeeds(call).await?;
        }

        without_failures("ClosedRegion", &mut caller, &[&encrypt(ADMIN, &single)], async {
            site.drop_packets([site.base(1) + HTTP]).await?;
            site.await_balancer("nodes-of-us-east-1/", "DOWN").await
        })
        .await?;
        ensure!(site.stand_in_requests().await? > 0);
        let session = caller
            .succeeds(&json!([ADMIN, "sts.get_session_token", {}]))
            .await?;
        caller
            .succeeds(&encrypt(session["Credentials"].clone(), &single))
            .await?;
        let absent = encrypt(ADMIN, "alias/absent");
        caller
            .fails(&[
                (&refused[0], RETRYABLE),
                (&refused[1], RETRYABLE),
                (&absent, "NotFoundException"),
            ])
            .await?;
        site.passed();
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn maintenance_fails_no_call() -> anyhow::Result<()> {
    isolated_with_tools(async || {
        let mut site = Site::start(Layout::THREE_NODES).await?;
        let mut caller = Caller::start(&site)?;
        let (linked, single) = (
            encrypt(ADMIN, site.key_arn()),
            encrypt(ADMIN, &site.create_key("").await?),
        );
        without_failures("RollingRestart", &mut caller, &[&single], async {
            for id in 1..=3 {
                site.restart(id).await?;
            }
            site.heal().await
        })
        .await?;
        without_failures("BalancerOffline", &mut caller, &[&single], async {
            site.drop_matching(&["ip saddr 127.0.0.2", "ip daddr 127.0.0.2"])
                .await?;
            tokio::time::sleep(Duration::from_secs(3)).await;
            site.heal().await
        })
        .await?;
        without_failures("ClosedPort", &mut caller, &[&single], async {
            let busiest = site.nodes_by_connections().await?[0];
            site.drop_packets([site.base(busiest) + HTTP]).await?;
            site.await_balancer(&format!("nodes-of-us-east-1/us-east-1.{busiest}"), "DOWN")
                .await
        })
        .await?;
        site.heal().await?;
        without_failures("Flapping", &mut caller, &[&single], async {
            for _ in 0..rounds(1, 6) {
                site.drop_packets((1..=3).flat_map(|id| [HTTP, PROBES].map(|offset| site.base(id) + offset)))
                    .await?;
                site.await_balancer("nodes-of-us-east-1/", "DOWN").await?;
                site.heal().await?;
            }
            Ok(())
        })
        .await?;
        without_failures("ReloadAndFreeze", &mut caller, &[&linked], async {
            site.start_haproxy("prod")?;
            site.signal(&[1, 2, 3], Signal::SIGSTOP)?;
            site.await_balancer("nodes-of-us-east-1/", "DOWN").await
        })
        .await?;
        site.passed();
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn balancer_uses_a_region_once_its_names_resolve() -> anyhow::Result<()> {
    isolated_with_tools(async || {
        let mut site = Site::start(Layout::TWO_SITES).await?;
        let mut caller = Caller::start(&site)?;
        let single = encrypt(ADMIN, &site.create_key("").await?);
        site.run(
            "sed s/127.0.0.1:7110/node.test:7110/ topology.toml > named.toml
             kmsctl setup named.toml --out named
             sed -i 's/parse-resolv-conf/nameserver test 127.0.0.1:5353/' named/us-east-1/haproxy.cfg",
        )
        .await?;
        site.start_haproxy("named")?;
        site.await_reload().await?;
        caller.fails(&[(&single, RETRYABLE)]).await?;
        let dns = tokio::spawn(serve_dns(UdpSocket::bind("127.0.0.1:5353").await?));
        caller.succeeds_soon(&single).await?;
        dns.abort();
        site.passed();
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn status_fails_while_a_balancer_has_a_former_address_of_the_partner() -> anyhow::Result<()> {
    isolated_with_tools(async || {
        let mut site = Site::start(Layout::TWO_SITES).await?;
        site.retry("kmsctl status -o json > status && ! grep topology_differs status")
            .await?;

        site.run(
            "sed '/^regions.eu-west-1/s/:7[0-9]*/:7900/' topology.toml > former.toml
             kmsctl setup former.toml --out former",
        )
        .await?;
        site.start_haproxy("former")?;
        site.retry(
            "if kmsctl status -o json > status; then false; fi
             grep 'is not running your us-east-1/haproxy.cfg' status
             grep 'its load balancer has an outdated file' status
             kmsctl setup apply topology.toml --out prod --dry-run -o json > plan || true
             grep 'reload HAProxy' plan",
        )
        .await?;

        site.start_haproxy("prod")?;
        site.retry("kmsctl status -o json > status && ! grep -e topology_differs -e outdated status")
            .await?;
        site.passed();
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn status_reports_a_balancer_or_a_node_that_was_left_out() -> anyhow::Result<()> {
    isolated_with_tools(async || {
        let mut site = Site::start(Layout {
            nodes: 3,
            ..Layout::TWO_SITES
        })
        .await?;
        site.retry("kmsctl status > status && ! grep stand_in_incomplete status")
            .await?;
        site.run("sed -i s/X-Concord-/X-Other-/g prod/us-east-1/haproxy.cfg")
            .await?;
        site.start_haproxy("prod")?;
        site.reports("install its haproxy.cfg").await?;

        let remove_section = r"sed -i '/^\[stand_in\]/,/^$/d'";
        site.run(&format!("{remove_section} prod/eu-west-1/node-1/kmsd.toml"))
            .await?;
        let partner = site.node("eu-west-1", 1);
        partner.signal(Signal::SIGKILL)?;
        partner.wait_gone(super::WITHIN)?;
        site.start_nodes()?;
        site.reports("us-east-1 stands in for eu-west-1, but").await?;

        site.run(&format!("{remove_section} prod/us-east-1/node-2/kmsd.toml"))
            .await?;
        site.restart(2).await?;
        site.reports("Node 2 of us-east-1 lacks stand-in partners")
            .await?;
        site.passed();
        Ok(())
    })
    .await
}
