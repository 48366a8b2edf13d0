//! `kmsctl disaster readiness` predicts a real outage. `readiness.py` seeds the mistakes and makes the calls.

use kms_domain::state::{Doubt, Gap};
use kms_harness::cluster::Cluster;
use kms_harness::failover::enable_stand_in;
use kms_harness::interop::python;
use kms_harness::names::NodeName;
use kms_harness::programs::run_python;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use kms_proto::outage::{CauseCode, Mismatch};
use serde_json::{Value, json};
use std::time::Duration;

const LOST: &str = "us-east-1";
const STAND_IN: &str = "eu-west-1";
const DONE_WITHIN: Duration = Duration::from_secs(600);

/// How `kmsctl status` covers a cause, in its answer to "lose REGION".
enum Coverage {
    /// The region counts the keys that would stop.
    Counted(Gap),
    /// The region says that some calls may fail.
    Doubted(Doubt),
    /// `kmsctl` says so, after comparing the region with its stand-in.
    Compared(Mismatch),
}

/// Status must not promise more than the report, so make it count or doubt a new cause before adding that here.
const fn coverage(code: CauseCode) -> Coverage {
    use Coverage::{Compared, Counted, Doubted};
    match code {
        CauseCode::NotConfigured => Counted(Gap::StandIn),
        CauseCode::SingleRegionKey => Counted(Gap::Account),
        CauseCode::NoReplica => Counted(Gap::Replica),
        CauseCode::Alias => Counted(Gap::Alias),
        CauseCode::KeyPolicy | CauseCode::IamPolicy => Doubted(Doubt::RegionalPolicies),
        CauseCode::Grant => Doubted(Doubt::Gap(Gap::Grants)),
        CauseCode::Block => Doubted(Doubt::Blocks),
        CauseCode::GuestSession => Doubted(Doubt::GuestSessions),
        CauseCode::KeyState => Counted(Gap::UnusableReplica),
        CauseCode::UnlinkedKey => Compared(Mismatch::Copies),
        CauseCode::SettingsDisputed => Compared(Mismatch::DisputedSettings),
        CauseCode::NotReplicated => Compared(Mismatch::InterruptedReplication),
    }
}

/// The coverage of every code, which the script checks against the real status.
fn coverage_json() -> Value {
    let entries = CauseCode::ALL.iter().map(|code| {
        let (words, is_counted) = match coverage(*code) {
            Coverage::Counted(gap) => (gap.as_str(), true),
            Coverage::Doubted(doubt) => (doubt.as_str(), false),
            Coverage::Compared(mismatch) => (mismatch.as_str(), false),
        };
        (code.as_str(), json!({ "words": words, "counted": is_counted }))
    });
    entries.collect()
}

async fn run(cluster: &Cluster, step: &str) -> anyhow::Result<()> {
    let kmsctl = cluster.binaries().kmsctl.display().to_string();
    let config = cluster.kmsctl_config().display().to_string();
    let coverage = coverage_json().to_string();
    let arguments = [step, &kmsctl, &config, LOST, STAND_IN, &coverage];
    run_python(cluster, "readiness.py", &arguments, DONE_WITHIN).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn report_predicts_an_outage_and_its_fixes_empty_it() -> anyhow::Result<()> {
    if python().is_none() {
        skipped("the readiness report", "CONCORD_PYTHON is not set");
        return Ok(());
    }
    let cluster = TestCluster::make("readiness_report", &[LOST, STAND_IN], 1, |_| ()).await?;
    enable_stand_in(&cluster)?;
    cluster.bring_up().await?;
    cluster.create_aws_profiles().await?;
    let lost = NodeName::new(LOST, 1);

    run(&cluster, "seed").await?;
    cluster.kill(&lost)?;
    run(&cluster, "outage").await?;

    cluster.start(&lost)?;
    cluster.region_ready(LOST).await?;
    run(&cluster, "fix").await?;
    cluster.kill(&lost)?;
    run(&cluster, "outage").await?;
    cluster.passed();
    Ok(())
}
