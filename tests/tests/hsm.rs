//! The `kms-hsm` crate, its worker, `kmsd hsm prepare` and the local cluster, against SoftHSM and NSS.

mod busy;
mod faults;
mod keys;
mod local_cluster;
mod logins;
mod prepare;
mod vendors;
mod worker;

use anyhow::ensure;
use kms_harness::softhsm::{PIN, worker};
use kms_harness::wait::until;
use kms_hsm::{Cause, Cluster, ClusterConfig, HsmKey, MemberState};
use std::sync::Arc;
use std::time::Duration;

/// Covers the longest restart of a worker on a busy machine.
const SETTLED: Duration = Duration::from_secs(60);
const AAD: &[u8] = &[7; 32];
const PLAINTEXT: &[u8] = b"attack at dawn";

/// Starts a cluster whose members must hold `keys`.
fn start(config: &ClusterConfig, keys: &[HsmKey]) -> Cluster {
    let keys = keys.to_vec();
    Cluster::start(config, &worker(), PIN, Arc::new(move || keys.clone()), &[])
}

/// Waits until each member is up (`None`), or down for the given cause.
async fn wait_for(cluster: &Cluster, expected: &[Option<Cause>]) -> anyhow::Result<()> {
    until(&format!("the members to be {expected:?}"), SETTLED, || async {
        let status = cluster.status();
        let is_expected = status
            .iter()
            .zip(expected)
            .all(|(member, cause)| match &member.state {
                MemberState::Up => cause.is_none(),
                MemberState::Down(error) => *cause == Some(error.cause),
                MemberState::Starting | MemberState::Filling => false,
            });
        ensure!(is_expected, "{status:?}");
        Ok(())
    })
    .await
}

async fn round_trip(cluster: &Cluster, key: &HsmKey) -> anyhow::Result<()> {
    let ciphertext = cluster.encrypt(key, AAD, PLAINTEXT).await?;
    let plaintext = cluster
        .decrypt(key, AAD, &ciphertext.iv, &ciphertext.body)
        .await?;
    ensure!(*plaintext == PLAINTEXT, "the plaintext has changed");
    Ok(())
}
