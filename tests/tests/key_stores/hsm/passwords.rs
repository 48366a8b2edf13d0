//! A wrong password cannot lock the HSMs' PIN, however many nodes and restarts there are.

use anyhow::ensure;
use kms_harness::calls::{SETTLED, encrypt, kmsctl_json};
use kms_harness::hsm_region::{HsmRegion, REGION};
use kms_harness::ledger::decrypt;
use kms_harness::replacement::wait_for_leader;
use kms_harness::softhsm::{Fault, PIN};
use kms_harness::wait::until;

const NEW_PIN: &str = "a-changed-pin";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn rejected_password_is_never_presented_again() -> anyhow::Result<()> {
    let Some(mut region) = HsmRegion::make("hsm-passwords", 3, |_| ()).await? else {
        return Ok(());
    };
    region.plant_fault("low-hsm-limits");
    region.bring_up("not-the-pin").await?;
    leader_dies_while_connecting(&region).await?;
    wrong_password_costs_one_login(&region).await?;
    pin_changes_while_connected(&region).await?;
    follower_lacks_the_cluster(&region).await?;
    region.passed();
    Ok(())
}

fn failed_logins(region: &HsmRegion) -> [usize; 2] {
    [region.hsms.a.failed_logins(), region.hsms.b.failed_logins()]
}

async fn failure_code(region: &HsmRegion) -> anyhow::Result<String> {
    let store = region.wait_for_state("FAILED").await?;
    Ok(store.connection_error_code.unwrap_or_default())
}

/// The new leader cannot know whether the old one presented the password.
async fn leader_dies_while_connecting(region: &HsmRegion) -> anyhow::Result<()> {
    let leader = wait_for_leader(&region.cluster, REGION).await?;
    region.hsms.a.inject(Fault::Hang);
    region.begin_connecting().await?;
    until("the leader to start a worker", SETTLED, || async {
        ensure!(!region.workers(&leader)?.is_empty(), "it has none");
        Ok(())
    })
    .await?;
    region.restart(&[leader]).await?;
    region.hsms.a.heal();
    assert_eq!(failure_code(region).await?, "INTERNAL_ERROR");
    assert_eq!(failed_logins(region), [0, 0]);
    region.disconnect().await
}

async fn wrong_password_costs_one_login(region: &HsmRegion) -> anyhow::Result<()> {
    region.begin_connecting().await?;
    assert_eq!(failure_code(region).await?, "INVALID_CREDENTIALS");
    let shown = region
        .cluster
        .kmsctl(&["--context", REGION, "key-stores", "status"])?;
    assert!(shown.contains("HSM hsm-a rejected the password"), "{shown}");

    region.restart(&region.cluster.nodes()).await?;
    region.disconnect().await?;
    region.begin_connecting().await?;
    assert_eq!(failure_code(region).await?, "INVALID_CREDENTIALS");

    region.disconnect().await?;
    region.set_password(PIN).await?;
    region.connect().await?;
    assert_eq!(failed_logins(region), [1, 0]);
    Ok(())
}

async fn pin_changes_while_connected(region: &HsmRegion) -> anyhow::Result<()> {
    let (a, b) = (&region.hsms.a, &region.hsms.b);
    let key = region.create_key().await?;
    let ciphertext = encrypt(&mut region.kms()?, &key, b"text").await?;
    let [before, _] = failed_logins(region);

    a.set_pin(NEW_PIN);
    a.inject(Fault::LostSessions);
    until("every node to give up on hsm-a", SETTLED, || async {
        for node in region.cluster.nodes() {
            let problem = region.health(&node).await?.members.remove(0).problem;
            ensure!(
                problem.as_ref().is_some_and(|text| text.contains("PIN")),
                "{node}: {problem:?}"
            );
        }
        Ok(())
    })
    .await?;
    let [after, _] = failed_logins(region);
    assert!(
        (1..=3).contains(&(after - before)),
        "three workers tried {} times",
        after - before
    );

    // The restarted nodes log in to the other HSM only.
    for node in region.cluster.nodes() {
        region.restart(std::slice::from_ref(&node)).await?;
        assert_eq!(
            decrypt(&mut region.cluster.kms(&node)?, &ciphertext).await?,
            b"text"
        );
    }
    region.wait_for_hsms(["DOWN", "UP"]).await?;
    assert_eq!(failed_logins(region), [after, 0]);

    b.set_pin(NEW_PIN);
    b.inject(Fault::LostSessions);
    assert_eq!(failure_code(region).await?, "INVALID_CREDENTIALS");
    region.disconnect().await?;
    region.set_password(NEW_PIN).await?;
    region.connect().await?;
    assert_eq!(decrypt(&mut region.kms()?, &ciphertext).await?, b"text");
    let [of_a, of_b] = failed_logins(region);
    assert!(of_a == after && (1..=3).contains(&of_b), "{of_a}, {of_b}");
    Ok(())
}

/// The other nodes keep serving, but the key store cannot be connected anew.
async fn follower_lacks_the_cluster(region: &HsmRegion) -> anyhow::Result<()> {
    let leader = wait_for_leader(&region.cluster, REGION).await?;
    let follower = region
        .cluster
        .nodes()
        .into_iter()
        .find(|node| *node != leader)
        .unwrap();
    let path = region.cluster.node(&follower).config();
    let config = std::fs::read_to_string(&path)?;
    std::fs::write(&path, config.split("[[hsm_clusters]]").next().unwrap())?;
    region.restart(std::slice::from_ref(&follower)).await?;
    let shown = region
        .cluster
        .kmsctl(&["--context", REGION, "key-stores", "status", "vault"])?;
    let reason = format!(
        "the configuration of node {} has no [[hsm_clusters]] entry",
        follower.id
    );
    assert!(shown.contains(&reason) && shown.contains("CONNECTED"), "{shown}");
    let report = kmsctl_json(&region.cluster, REGION, &["status", "--timeout", "10s"])?;
    let summary = format!("is unavailable on node {}: {reason}", follower.id);
    assert!(
        report.to_string().contains(&summary) && report["Severity"] == "warning",
        "{report:#}"
    );

    region.disconnect().await?;
    // The leader's login must not finish before the follower has reported.
    region.hsms.a.inject(Fault::Hang);
    region.begin_connecting().await?;
    assert_eq!(failure_code(region).await?, "CLUSTER_NOT_FOUND");
    Ok(())
}
