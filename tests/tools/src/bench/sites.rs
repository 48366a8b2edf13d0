//! Two sites and a witness, set up as for production: the account is protected, and backups are required.

use kms_harness::aws_client::{Credentials, signer};
use kms_harness::calls::SETTLED;
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::continuous_backup::{in_folder, region_store};
use kms_harness::failover::{LOST, SUCCESSOR, THIRD, make_witness, pair_as_stand_ins};
use kms_harness::test_cluster::append_config;
use kms_harness::wait::until;

/// The region in the ARNs of the account's keys.
pub(super) const OWNER: &str = LOST;

/// The site that has copies of those keys.
pub(super) const PARTNER: &str = SUCCESSOR;

/// The regions that [`bring_up`] needs. The last is the witness.
pub(super) const REGIONS: [&str; 3] = [OWNER, PARTNER, THIRD];

/// Configures and starts a new cluster of [`REGIONS`]. Returns the credentials of the account's administrator.
pub(super) async fn bring_up(cluster: &Cluster) -> anyhow::Result<Credentials> {
    pair_as_stand_ins(cluster)?;
    make_witness(cluster, THIRD)?;
    for site in [OWNER, PARTNER] {
        let section = in_folder(&region_store(cluster, site))?;
        for node in cluster.nodes_of(site) {
            append_config(cluster, &node, &section)?;
        }
    }

    Box::pin(cluster.bring_up()).await?;
    let administrator = signer(cluster.create_administrator_at_home(ACCOUNT).await?);

    let commands: [&[&str]; 4] = [
        &["--context", OWNER, "council", "form"],
        &["--context", OWNER, "accounts", "protect", ACCOUNT],
        &["--context", OWNER, "backup", "require", "on"],
        &["--context", PARTNER, "backup", "require", "on"],
    ];
    for command in commands {
        until(&command.join(" "), SETTLED, || async { cluster.kmsctl(command) }).await?;
    }
    Ok(administrator)
}
