//! An archive in a mounted folder, which needs no third-party program.

use super::{Auditor, REGION};
use anyhow::Context;
use kms_harness::calls::{CALL, create_key, encrypt, with_id};
use kms_harness::cluster::ACCOUNT;
use kms_harness::documented_commands::run;
use kms_harness::ledger::within;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_proto::kms::v1::{DisableKeyRequest, PutKeyPolicyRequest};
use std::fs;
use std::path::{Path, PathBuf};

const MANUAL: &str = include_str!("../../../../docs/operations/audit.md");

fn files_below(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in folder.read_dir()? {
        match entry?.path() {
            path if path.is_dir() => files.extend(files_below(&path)?),
            path => files.push(path),
        }
    }
    files.sort();
    Ok(files)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn recreated_region_keeps_the_history_of_its_node_ids() -> anyhow::Result<()> {
    let cluster = TestCluster::make("archive_folder", &[REGION], 1, |_| ()).await?;
    let node = NodeName::new(REGION, 1);
    let mount = cluster.folder().join("mount");
    fs::create_dir(&mount)?;
    let section = format!(
        "[audit]\narchive = \"{}\"\narchive_every_s = 1\n",
        mount.display()
    );
    append_config(&cluster, &node, &section)?;
    cluster.bring_up().await?;

    // One call succeeds, one is denied, and one fails for another reason.
    let mut kms = cluster.kms(&node)?;
    let (key_id, denying) = (
        create_key(&mut kms, false).await?,
        create_key(&mut kms, false).await?,
    );
    let statement = format!(
        r#"{{"Effect":"Allow","Principal":{{"AWS":"arn:aws:iam::{ACCOUNT}:root"}},"Action":"kms:PutKeyPolicy","Resource":"*"}}"#
    );
    let policy = PutKeyPolicyRequest {
        key_id: denying.clone(),
        policy: format!(r#"{{"Version":"2012-10-17","Statement":[{statement}]}}"#),
        ..Default::default()
    };
    kms.put_key_policy(within(policy, CALL)).await?;
    let disable = DisableKeyRequest {
        key_id: key_id.clone(),
    };
    kms.disable_key(with_id(within(disable, CALL), "wanted")).await?;
    for key in [&denying, &key_id] {
        assert!(encrypt(&mut kms, key, b"x").await.is_err());
    }
    let auditor = Auditor::through(&cluster);
    auditor.wait_for(&["--error", "DisabledException"]).await?;
    let filters: [(&[&str], usize); 4] = [
        (&["--failed", "--event", "Encrypt"], 2),
        (&["--denied"], 1),
        (&["--error", "AccessDeniedException", "--on", &denying], 1),
        (&["--request-id", "wanted"], 1),
    ];
    for (filter, count) in filters {
        let on_node = cluster.kmsctl(&[&["audit", "search", "--lines"], filter].concat())?;
        let on_node: Vec<serde_json::Value> = on_node
            .lines()
            .map(serde_json::from_str)
            .collect::<Result<_, _>>()?;
        assert_eq!(
            (on_node.len(), &on_node),
            (count, &auditor.search(filter)?),
            "{filter:?}"
        );
    }
    run(&cluster, MANUAL, "### Reading the archive").await?;
    let old_key = auditor.intact(&[])?[0]["SignedBy"].clone();
    let old_key = old_key.as_str().context("there is no key")?;

    // A node uploads its last records when it stops. The new region has the same node id.
    let last_key = create_key(&mut kms, false).await?;
    cluster.stop(&node)?;
    let old_objects = files_below(&mount)?;
    fs::remove_dir_all(cluster.node(&node).data())?;
    cluster.bring_up().await?;
    let new_key = create_key(&mut cluster.kms(&node)?, false).await?;
    auditor.wait_for(&["--on", &new_key]).await?;
    assert_eq!(auditor.search(&["--on", &last_key])?.len(), 1);
    auditor.finds(&format!("the key {old_key} signed this incarnation"))?;
    let streams = auditor.intact(&["--signed-by", old_key])?;
    assert!(streams.len() == 2 && streams.iter().all(|stream| stream["NodeId"] == 1));

    let wrong = Auditor::without_region(&cluster, &[&mount.to_string_lossy()]).run(&["verify"])?;
    assert!(
        wrong.status == 3 && wrong.errors.contains("folders here: test"),
        "{wrong:?}"
    );

    let folder = mount.join("test").join(REGION);
    let untrusting = Auditor::without_region(&cluster, &[&folder.to_string_lossy()]).run(&["verify"])?;
    assert!(
        untrusting.status == 2 && untrusting.errors.contains("--signed-by"),
        "{untrusting:?}"
    );

    // Only the running node knows that its objects are gone.
    for object in files_below(&mount)?
        .iter()
        .filter(|path| !old_objects.contains(path))
    {
        fs::remove_file(object)?;
    }
    let verified = auditor.run(&["verify", "--signed-by", old_key])?;
    assert!(
        verified.status == 8 && verified.errors.contains("are missing"),
        "{verified:?}"
    );
    cluster.passed();
    Ok(())
}
