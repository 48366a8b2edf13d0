//! Databases start and rotate their keys in any region, also while another is down.

use super::absence::{SECOND, THIRD, User, start_council};
use super::*;
use kms_harness::calls::reported;
use kms_harness::fault_proxy::FaultProxy;
use kms_harness::test_cluster::THREE_REGIONS;

/// Lists keys and then secrets in pages, as Percona Server for MySQL does, and returns all values in order.
pub(super) async fn mysql_start_up(client: &mut Client) -> anyhow::Result<Vec<Vec<u8>>> {
    let mut loaded = Vec::new();
    for object_type in [2, 7] {
        for offset in (0..).step_by(2) {
            let page = client
                .locate(&[
                    tag::MAXIMUM_ITEMS.integer(2),
                    tag::OFFSET_ITEMS.integer(offset),
                    of_type(object_type),
                ])
                .await?;
            for id in &page {
                values(client, id, &["Name"]).await?;
                loaded.push(client.get(id).await?);
            }
            if page.len() < 2 {
                break;
            }
        }
    }
    Ok(loaded)
}

/// Registers a key, and repeats that if a busy machine confirms it too late.
async fn register(user: &User<'_>, region: &str, byte: u8, text: &str) -> anyhow::Result<String> {
    until(text, SETTLED, || async {
        user.connect(region)
            .await?
            .add(register_key(&[byte; 32], &[name(text)]))
            .await
    })
    .await
}

/// Waits until a region's own copy of an object is in this state.
pub(super) async fn wait_for_state(
    cluster: &TestCluster,
    region: &str,
    id: &str,
    state: &str,
) -> anyhow::Result<()> {
    until(state, SETTLED, || async {
        let shown = cluster.kmsctl(&["--context", region, "--output", "json", "kmip", "show", id])?;
        anyhow::ensure!(shown.contains(&format!("{state:?}")), "{shown}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn databases_start_and_rotate_with_any_one_region_down() -> anyhow::Result<()> {
    let (cluster, _links) = start_council("kmip-outages").await?;
    let (mysql, postgres) = (User::add(&cluster, "mysql")?, User::add(&cluster, "postgres")?);
    let mut keys = Vec::new();
    for down in THREE_REGIONS {
        wait_for_coverage(&cluster).await?;
        cluster.kill_all(&cluster.nodes_of(down))?;
        for region in THREE_REGIONS.into_iter().filter(|region| *region != down) {
            let number = keys.len() as u8;
            let text = &format!("key-{number}");
            let client = &mut mysql.connect(region).await?;
            assert_eq!(mysql_start_up(client).await?, keys, "{region} without {down}");
            client
                .call(on(&register(&mysql, region, number, text).await?, Activate, []))
                .await?;
            keys.push(vec![number; 32]);

            let client = &mut postgres.connect(region).await?;
            assert!(client.locate(&[of_type(2), name(text)]).await?.is_empty());
            register(&postgres, region, number, text).await?;
            for (number, key) in keys.iter().enumerate() {
                let found = client
                    .locate(&[of_type(2), name(&format!("key-{number}"))])
                    .await?;
                assert_eq!((found.len(), &client.get(&found[0]).await?), (1, key));
            }
        }
        cluster.start_all()?;
    }
    cluster.passed();
    Ok(())
}

/// The third region misses a key, a Revoke and a Destroy, and starts after their primary has died.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn lagging_region_completes_its_lists_unless_copies_are_too_few() -> anyhow::Result<()> {
    let (cluster, _links) = start_council("kmip-merge").await?;
    let (user, mixed) = (User::add(&cluster, "mysql")?, User::add(&cluster, "mixed")?);
    let first = register(&user, REGION, 1, "first").await?;
    let shared = register(&mixed, REGION, 1, "shared").await?;
    let retiring = User::add(&cluster, "retiring")?;
    let revoked = register(&retiring, REGION, 4, "revoked").await?;
    let destroyed = register(&retiring, REGION, 5, "destroyed").await?;
    for id in [&revoked, &destroyed] {
        wait_for_state(&cluster, THIRD, id, "PreActive").await?;
    }
    wait_for_coverage(&cluster).await?;
    cluster.kill_all(&cluster.nodes_of(THIRD))?;

    let client = &mut retiring.connect(REGION).await?;
    client.call(on(&revoked, Activate, [])).await?;
    client.call(on(&revoked, Revoke, [revocation_reason(5)])).await?;
    client.call(on(&destroyed, Destroy, [])).await?;
    for (id, state) in [(&revoked, "Deactivated"), (&destroyed, "Destroyed")] {
        wait_for_state(&cluster, SECOND, id, state).await?;
    }

    let missed = register(&user, REGION, 2, "missed").await?;
    cluster.kmsctl(&[
        "--context",
        REGION,
        "kmip",
        "create",
        "mixed",
        "single",
        "--regions",
        REGION,
    ])?;
    cluster.kill_all(&cluster.nodes_of(REGION))?;
    cluster.start(&cluster.nodes_of(THIRD)[0])?;
    cluster.region_ready(THIRD).await?;

    for (id, state) in [(&revoked, "Deactivated"), (&destroyed, "Destroyed")] {
        wait_for_state(&cluster, THIRD, id, state).await?;
    }
    let client = &mut retiring.connect(THIRD).await?;
    refused(client, on(&destroyed, Get, []), Reason::ItemNotFound, "destroyed").await?;

    register(&user, THIRD, 3, "last").await?;
    let client = &mut user.connect(THIRD).await?;
    assert_eq!(mysql_start_up(client).await?, [[1; 32], [2; 32], [3; 32]]);
    assert_eq!(client.locate(&[name("missed")]).await?, [missed.as_str()]);
    refused(
        client,
        register_key(&[9; 32], &[name("missed")]),
        Reason::InvalidField,
        &missed,
    )
    .await?;
    // Without the primary, a repetition succeeds only if the object can lose another copy.
    assert_eq!(register(&user, THIRD, 1, "first").await?, first);
    refused(
        client,
        register_key(&[2; 32], &[name("missed")]),
        Reason::GeneralFailure,
        "too few copies",
    )
    .await?;

    for region in [SECOND, THIRD] {
        let client = &mut mixed.connect(region).await?;
        for request in [
            item(Locate, []),
            item(Locate, [name("single")]),
            on(UNUSED_ID, Get, []),
        ] {
            refused(client, request, Reason::GeneralFailure, "may exist in us-east-1").await?;
        }
        assert_eq!(client.locate(&[name("shared")]).await?, [shared.as_str()]);
    }
    cluster.start_all()?;
    reported(&cluster, "kmip_too_few_copies", REGION).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn only_one_region_assigns_a_name() -> anyhow::Result<()> {
    let (cluster, links) = start_council("kmip-names").await?;
    let user = User::add(&cluster, "postgres")?;
    wait_for_coverage(&cluster).await?;
    for round in 0..6 {
        if round == 4 {
            links.from_to(REGION, SECOND)?.iter().for_each(FaultProxy::cut);
            links.from_to(SECOND, REGION)?.iter().for_each(FaultProxy::cut);
        }
        let text = &format!("principal-{round}");
        let attempt = async |region, byte| {
            user.connect(region)
                .await?
                .add(register_key(&[byte; 32], &[name(text)]))
                .await
        };
        let winner = until("one region to win", SETTLED, || async {
            let (first, second) = tokio::join!(attempt(REGION, 1), attempt(SECOND, 2));
            assert!(
                first.is_err() || second.is_err(),
                "both regions have assigned {text}"
            );
            first.or(second)
        })
        .await?;
        for region in THREE_REGIONS {
            assert_eq!(
                user.connect(region).await?.locate(&[name(text)]).await?,
                [winner.as_str()]
            );
        }
    }
    let (taken, other) = (
        register(&user, REGION, 3, "taken").await?,
        register(&user, SECOND, 4, "other").await?,
    );
    refused(
        &mut user.connect(SECOND).await?,
        on(&other, ModifyAttribute, [name("taken")]),
        Reason::InvalidField,
        &taken,
    )
    .await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn replica_forwards_changes_and_shows_their_results() -> anyhow::Result<()> {
    let cluster = start("kmip-forwarding", &[REGION, SECOND], 1).await?;
    let user = User::add(&cluster, "orders")?;
    wait_for_coverage(&cluster).await?;
    let id = register(&user, REGION, 1, "master").await?;
    let client = &mut user.connect(SECOND).await?;
    numbered_batch(
        client,
        &[],
        &[
            item(Locate, [name("master")]),
            item(Activate, []),
            item(Encrypt, [cbc(), tag::DATA.bytes(b"x")]),
        ],
    )
    .await?;
    refused(
        client,
        on(&id, Destroy, []),
        Reason::PermissionDenied,
        "revoke it first",
    )
    .await?;
    let replacement = client.add(on(&id, ReKey, [])).await?;
    assert_eq!(client.locate(&[name("master")]).await?, [replacement.as_str()]);
    client.call(on(&id, Revoke, [revocation_reason(5)])).await?;
    client.call(on(&id, Destroy, [])).await?;
    refused(client, on(&id, Get, []), Reason::ItemNotFound, "destroyed").await?;
    let trail = cluster.kmsctl(&["--context", REGION, "audit", "search", "--lines"])?;
    assert!(
        trail
            .lines()
            .any(|line| ["KmipDestroy", "user/orders", "forwarded by eu-west-1"]
                .iter()
                .all(|part| line.contains(part))),
        "{trail}"
    );

    // Each region's own blocks apply.
    let arn = format!("arn:aws:iam::{ACCOUNT}:user/orders");
    for region in [REGION, SECOND] {
        cluster.kmsctl(&[
            "--context",
            region,
            "blocks",
            "add",
            &arn,
            "--this-region",
            "--reason",
            "test",
        ])?;
        refused(
            client,
            on(&replacement, AddAttribute, [name("more")]),
            Reason::PermissionDenied,
            "",
        )
        .await?;
        cluster.kmsctl(&["--context", region, "blocks", "remove", &arn, "--this-region"])?;
    }
    cluster.passed();
    Ok(())
}
