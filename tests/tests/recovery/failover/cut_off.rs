//! A region that is partitioned but still running while the others declare it lost.

use super::*;

/// Returns the milliseconds since `here` last received a heartbeat from `there`.
fn silence(cluster: &Cluster, here: &str, there: &str) -> anyhow::Result<Option<u64>> {
    let response = cluster.kmsctl(&["--output", "json", "--context", here, "region", "peers"])?;
    let response: Value = serde_json::from_str(&response)?;
    let mut pairs = response["Pairs"].as_array().context("regions are paired")?.iter();
    let pair = pairs.find(|pair| pair["Identity"]["Name"] == there);
    let pair = pair.with_context(|| format!("{there} is not in {response}"))?;
    Ok(pair["Greeting"]["LastHeardMs"].as_u64())
}

/// Sets the rotation period. The request id derives from the arguments, so an identical call is a retry.
async fn rotate_every(kms: &mut Kms, key_id: &str, days: i32) -> Result<(), Status> {
    let request = EnableKeyRotationRequest {
        key_id: key_id.to_owned(),
        rotation_period_in_days: Some(days),
    };
    let request = with_id(within(request, CALL), &format!("{key_id}-{days}"));
    kms.enable_key_rotation(request).await.map(drop)
}

async fn period(cluster: &Cluster, region: &str, key_id: &str) -> anyhow::Result<i32> {
    let request = GetKeyRotationStatusRequest {
        key_id: key_id.to_owned(),
    };
    let status = any_kms(cluster, region)?
        .get_key_rotation_status(within(request, CALL))
        .await?;
    status.into_inner().rotation_period_in_days.context("it rotates")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn partitioned_region_acknowledges_no_change_that_is_rolled_back() -> anyhow::Result<()> {
    let cluster = TestCluster::start("cut-off", &THREE_REGIONS, 1).await?;
    let links = RegionLinks::between(&cluster).await?;
    cluster.kmsctl(&["--context", LOST, "council", "form"])?;
    let mut here = any_kms(&cluster, LOST)?;
    for round in 0..rounds(2, 50) {
        let key = create_key(&mut here, true).await?;
        // After a peer has timed out, calls that need it fail fast for a while. Retry until they succeed.
        for region in [SUCCESSOR, THIRD] {
            until("ReplicateKey to succeed", SETTLED, || {
                replicate(&cluster, LOST, region, &key)
            })
            .await?;
        }
        // Cut the links during a series of changes, and record which changes were acknowledged.
        let mut done = 0;
        let mut refused = Vec::new();
        for days in 100..130 {
            if days == 110 {
                links.cut_off(LOST);
            }
            match rotate_every(&mut here, &key, days).await {
                Ok(()) => done = days,
                Err(status) => refused.push(status),
            }
            if refused.len() == 3 {
                break;
            }
        }
        assert!(
            (109..=110).contains(&done),
            "the last acknowledged period is {done}"
        );
        assert!(
            refused[0].message().contains("not confirmed by"),
            "{}",
            refused[0]
        );
        assert!(
            refused[2].message().contains("nothing was changed"),
            "{}",
            refused[2]
        );
        encrypt(&mut here, &key, b"cryptography goes on").await?;

        until(
            "the dismissal of the lost region to be refused",
            SETTLED,
            || async {
                let dismiss = [
                    "--context",
                    SUCCESSOR,
                    "council",
                    "dismiss",
                    LOST,
                    "--reason",
                    "gone",
                    "--yes",
                ];
                let silent = silence(&cluster, SUCCESSOR, LOST)?;
                anyhow::ensure!(silent > Some(5_000), "{silent:?}");
                let name = format!("kms_peer_region_silent_seconds{{peer=\"{LOST}\"}}");
                anyhow::ensure!(
                    gauge(&cluster, &NodeName::new(SUCCESSOR, 1), &name)? > 2.0,
                    "{name}"
                );
                let refused = cluster.kmsctl(&dismiss).unwrap_err().to_string();
                assert!(refused.contains("fail over first"), "{refused}");
                Ok(())
            },
        )
        .await?;

        let reason = format!("round {round}");
        let promote_args = [
            "promote",
            "--lost",
            LOST,
            "--to",
            SUCCESSOR,
            "--reason",
            &reason,
            "--yes",
            "--although-it-answers",
        ];
        disaster(&cluster, SUCCESSOR, &promote_args)?;
        assert_eq!(primary(&cluster, SUCCESSOR, &key).await?, SUCCESSOR);
        assert!(
            period(&cluster, SUCCESSOR, &key).await? >= done,
            "{done} days were acknowledged"
        );
        let late = rotate_every(&mut here, &key, 200).await.unwrap_err();
        assert!(
            late.message().contains("nothing was changed") || late.message().contains("not confirmed"),
            "{late}"
        );

        let undone = period(&cluster, LOST, &key).await?;
        links.repair(LOST);
        until("the region that was cut off to follow", SETTLED, || async {
            let (primary, days) = (
                primary(&cluster, LOST, &key).await?,
                period(&cluster, LOST, &key).await?,
            );
            anyhow::ensure!(
                primary == SUCCESSOR && days == period(&cluster, SUCCESSOR, &key).await?,
                "{primary}, {days}"
            );
            Ok(())
        })
        .await?;
        let repeated = rotate_every(&mut here, &key, done + 1).await.unwrap_err();
        assert!(repeated.message().contains("was declared lost"), "{repeated}");
        until("its return to be recorded", SETTLED, || async {
            let shown = disaster(&cluster, SUCCESSOR, &["status"])?;
            anyhow::ensure!(shown["Losses"]["Regions"][0]["Returned"] == true, "{shown}");
            Ok(())
        })
        .await?;
        // The keys of earlier rounds have failed back, so they failed over again in this round.
        adopt_rolled_back_change(&cluster, &key, undone, round + 1).await?;
    }
    cluster.passed();
    Ok(())
}

/// Checks that the partitioned region lists its rolled-back change, and can adopt it after failback.
async fn adopt_rolled_back_change(
    cluster: &Cluster,
    key: &str,
    undone: i32,
    keys: usize,
) -> anyhow::Result<()> {
    let shown = disaster(cluster, LOST, &["review"])?;
    let kept = shown["Keys"].as_array().context("a list")?;
    assert_eq!(kept.len(), 1, "{shown}");
    assert_eq!(
        (&kept[0]["RotationPeriodDays"], &kept[0]["PrimaryRegion"]),
        (&undone.into(), &SUCCESSOR.into())
    );
    assert_eq!(
        gauge(cluster, &NodeName::new(LOST, 1), "kms_undone_changes")?,
        1.0
    );
    let status = cluster.kmsctl(&["--context", LOST, "replication", "status", "--verbose"])?;
    assert!(
        status.contains("newest resolution: ")
            && status.contains("rolled_back_changes")
            && status.contains("had made to 1 key."),
        "{status}"
    );
    let early = disaster(cluster, LOST, &["adopt", "--all"])
        .unwrap_err()
        .to_string();
    assert!(early.contains("the recorded primary is eu-west-1"), "{early}");
    let moved = disaster(cluster, SUCCESSOR, &["give-back", LOST, "--yes"])?;
    assert_eq!(
        (&moved["Moving"], &moved["Refused"]),
        (&keys.into(), &serde_json::json!([])),
        "{moved}"
    );
    until("the key to fail back", SETTLED, || async {
        disaster(cluster, LOST, &["adopt", "no key", &format!("{ACCOUNT}/{key}")]).unwrap_err();
        let left = disaster(cluster, LOST, &["review"])?;
        anyhow::ensure!(left["Keys"] == serde_json::json!([]), "{left}");
        Ok(())
    })
    .await?;
    for region in THREE_REGIONS {
        until("the change to be in force", SETTLED, || async {
            let days = period(cluster, region, key).await?;
            anyhow::ensure!(days == undone, "{days} days in {region}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}
