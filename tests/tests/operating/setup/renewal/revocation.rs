//! One command revokes a person on every node, and nothing readmits them.

use super::*;
use kms_proto::admin::v1::RegionStatusRequest;
use kms_proto::admin::v1::admin_client::AdminClient;
use tonic::transport::Channel;

const REVOKE: &str = "kmsctl certificates revoke topology.toml --out prod";

impl Site {
    fn bob_at(&self, region: u16, node: u16) -> anyhow::Result<AdminClient<Channel>> {
        let [certificate, key, ca] = ["operator", "operator-key", "admin-ca"]
            .map(|name| self.path(&format!("machines/operators/bob/{name}.pem")));
        let credentials = Credentials {
            identity: Some((&certificate, &key)),
            server_ca: &ca,
            server_name: "localhost",
        };
        Ok(AdminClient::new(credentials.lazy_channel(&format!(
            "https://localhost:{}",
            self.port_base(region, node) + 2
        ))?))
    }

    /// Waits for an audit record of a revocation by `author` that has `holder` in its parameter `member`.
    async fn has_audited(&self, author: &str, member: &str, holder: &str) -> anyhow::Result<()> {
        until("the revocation's audit record", WITHIN, || async {
            let lines = self
                .run("kmsctl audit search --event InstallRevocationLists --lines")
                .await?;
            for line in lines.lines() {
                let record: Value = serde_json::from_str(line)?;
                let parameters = &record["requestParameters"];
                if parameters["author"] == author && parameters[member].to_string().contains(holder) {
                    return Ok(());
                }
            }
            bail!("no record matches:\n{lines}")
        })
        .await
    }

    /// Waits until a node says that Bob is revoked. Unless it `may_lag`, it must never accept him.
    async fn rejects_bob(&self, region: u16, node: u16, may_lag: bool) -> anyhow::Result<()> {
        until("the node to reject Bob", WITHIN, || async {
            let result = self
                .bob_at(region, node)?
                .region_status(RegionStatusRequest {})
                .await
                .map(drop);
            assert!(
                may_lag || result.is_err(),
                "node {node} of region {region} accepts Bob"
            );
            ensure!(format!("{result:?}").contains("revoked"), "{result:?}");
            Ok(())
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn revocation_reaches_open_connections_and_returning_nodes() -> anyhow::Result<()> {
    let mut site = Site::generate(&[3, 1]).await?;
    site.start_nodes()?;
    site.run(APPLY).await?;
    let mut open = site.bob_at(0, 1)?;
    open.region_status(RegionStatusRequest {}).await?;
    for node in ["ap-south-1/node-3", "eu-west-1/node-1"] {
        site.stop(node).await?;
    }
    let report: Value = serde_json::from_str(
        &site
            .run(&format!("{REVOKE} bob --yes --keep-access-keys -o json"))
            .await?,
    )?;
    assert!(open.region_status(RegionStatusRequest {}).await.is_err());
    site.rejects_bob(0, 2, false).await?;
    assert_eq!(report["Missed"].as_array().map(Vec::len), Some(2), "{report}");
    site.fails(
        "kmsctl --config machines/operators/bob/kmsctl.toml keys list",
        &["revoked"],
    )
    .await?;
    site.start_nodes()?;
    site.rejects_bob(0, 3, true).await?;
    site.rejects_bob(1, 1, true).await?;
    site.retry("kmsctl status && test -s machines/ap-south-1/node-3/data/certificates/admin.crl")
        .await?;

    // A sealed node knows the earlier revocation, and needs the command for the one that it has missed.
    site.stop("ap-south-1/node-3").await?;
    site.run(&format!(
        "{REVOKE} vera --yes\nmv machines/ap-south-1/node-3/root.key ."
    ))
    .await?;
    site.start_nodes()?;
    site.rejects_bob(0, 3, false).await?;
    site.fails(
        "kmsctl status -o json",
        &["revocation_missing", "has not reached node 3"],
    )
    .await?;
    let status = site.run(&format!("{REVOKE}\nkmsctl status || true")).await?;
    assert!(!status.contains("revocation_missing"), "{status}");
    site.scratch.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn returning_site_learns_of_a_revocation_from_the_witness() -> anyhow::Result<()> {
    let mut site = Site::generate(&[1, 1, 1]).await?;
    site.write_topology(
        YEAR_S,
        "regions.us-east-1.witness = true\nstand_in.regions = ['ap-south-1', 'eu-west-1']",
    )?;
    site.run(&format!("rm -r prod machines\n{SETUP}\ncp -Rp prod machines"))
        .await?;
    site.start_nodes()?;
    site.run(APPLY).await?;

    site.stop("eu-west-1/node-1").await?;
    site.run(&format!("{REVOKE} bob --yes --keep-access-keys"))
        .await?;
    site.node(FIRST_NODE).signal(Signal::SIGSTOP)?;
    site.start_nodes()?;
    site.rejects_bob(1, 1, false).await?;

    site.node(FIRST_NODE).signal(Signal::SIGCONT)?;
    site.scratch.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn status_warns_until_a_list_is_saved() -> anyhow::Result<()> {
    let mut site = Site::generate(&[1]).await?;
    site.start_nodes()?;
    // A folder in place of the file makes every write fail.
    let file = format!("machines/{FIRST_NODE}/data/certificates/admin.crl");
    site.run(&format!("{APPLY}\nmkdir -p {file}")).await?;
    site.fails(&format!("{REVOKE} vera --yes"), &["no node has confirmed"])
        .await?;
    site.retry("kmsctl status -o json | grep 'list to the data folder failed on node 1'")
        .await?;
    site.run(&format!("rmdir {file}")).await?;
    site.retry("kmsctl status -o json > status.json && ! grep revocation_missing status.json")
        .await?;
    site.scratch.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_an_older_folder_nor_a_restore_readmits_an_operator() -> anyhow::Result<()> {
    let mut site = Site::generate(&[1]).await?;
    site.start_nodes()?;
    site.run(&format!("{APPLY}\ncp -Rp prod older")).await?;

    // Bob creates an access key with each of his certificates. Alice's key from `setup apply` stays active.
    site.run(&format!(
        "{BOB_CREATES_A_KEY}
        kmsctl --config prod/operators/bob/kmsctl.toml iam CreateAccessKey UserName=personal"
    ))
    .await?;

    // Without a decision about them, the command fails, but only after it has revoked the certificates.
    site.run("cp -Rp prod/operators/bob bob").await?;
    site.fails(
        &format!("{REVOKE} bob --yes"),
        &["the certificates are revoked", "--keep-access-keys"],
    )
    .await?;
    site.run("if kmsctl --config bob/kmsctl.toml accounts list; then false; else test $? = 4; fi")
        .await?;
    site.fails(&format!("{REVOKE} bob --yes --offline"), &["stay active"])
        .await?;
    site.run(&format!(
        "{REVOKE} bob --yes --keep-access-keys
        test $(kmsctl access-keys list | grep -c ' Active.*/bob') = 2
        {REVOKE} bob --yes --deactivate-access-keys
        {REVOKE} bob --yes
        test $(kmsctl access-keys list | grep -c 'Inactive.*/bob') = 2
        kmsctl access-keys list | grep ' Active.*operator/alice'"
    ))
    .await?;
    site.fails(
        &format!("{REVOKE} vera --yes --deactivate-access-keys"),
        &["needs an operator or a caller"],
    )
    .await?;

    site.retry(&format!(
        "test $(grep -c 'shared a revocation list' {}) = 2",
        site.node(FIRST_NODE).log().display()
    ))
    .await?;
    site.run(&format!(
        "rm -r prod\nmv older prod\n{REVOKE} vera --offline --yes\n{SETUP}\n{INSTALL}"
    ))
    .await?;
    site.restart(FIRST_NODE).await?;
    site.rejects_bob(0, 1, false).await?;

    // The folder learns of the revocation from the node.
    site.run(&format!("{REVOKE} --author carol")).await?;
    site.has_audited("spiffe://paper/operator/alice", "holders", "operator/bob")
        .await?;
    site.has_audited("carol", "earlierHolders", "viewer/vera").await?;
    site.fails(
        "kmsctl certificates renew topology.toml --out prod",
        &["certificate of bob is revoked"],
    )
    .await?;

    site.retry("kmsctl backup create --out region.backup").await?;
    site.stop(FIRST_NODE).await?;
    site.fails(
        &format!("{REVOKE} aldo --yes --timeout 1s"),
        &["no node has confirmed", "--offline"],
    )
    .await?;
    site.run(&format!("{REVOKE} aldo --yes --offline")).await?;

    // The new node has no list in its files.
    site.sizes = vec![2];
    site.write_topology(YEAR_S, "")?;
    site.run(&format!(
        "rm prod/authorities/*-crl.pem
        {SETUP}
        cd machines/ap-south-1
        cp -Rp ../../prod/ap-south-1/node-2 . && mv node-1/root.key node-2 && rm -r node-1
        kmsd restore --config node-2/kmsd.toml --from ../../region.backup --raft-address localhost:{}",
        site.port_base(0, 2) + 3
    ))
    .await?;
    site.start_nodes()?;
    site.rejects_bob(0, 2, false).await?;
    site.scratch.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn setup_names_a_removed_operator_until_the_revocation() -> anyhow::Result<()> {
    let mut site = Site::generate(&[1]).await?;
    site.start_nodes()?;
    site.write_topology(YEAR_S, "approvals = true")?;
    let printed = site
        .run(&format!(
            "sed -i 's/, \"bob\"//' topology.toml\nrm -r prod/operators/bob\n{SETUP}"
        ))
        .await?;
    assert!(
        printed.contains("operator/bob is no longer in") && printed.contains("no request can be approved"),
        "{printed}"
    );
    site.retry(
        "kmsctl certificates list topology.toml --out prod | grep 'bob.*operator.*not in the topology'",
    )
    .await?;
    site.fails(
        &format!("{REVOKE} prod/authorities/admin-ca.pem -y"),
        &["A CA cannot be revoked"],
    )
    .await?;
    site.run(&format!("{REVOKE} bob -y --keep-access-keys")).await?;
    site.rejects_bob(0, 1, false).await?;
    assert!(!site.run(SETUP).await?.contains("/bob"));

    // No later command sends a list that would end the quorum, until the node has a new key.
    // Only the command whose own revocation is withheld fails.
    site.fails(&format!("{REVOKE} {FIRST_NODE} -y"), &["is not in force"])
        .await?;
    let printed = site.run(&format!("{REVOKE} vera -y -o json")).await?;
    assert!(printed.contains("would lose its quorum"), "{printed}");
    site.fails(
        "kmsctl --config machines/viewers/vera/kmsctl.toml certificates list",
        &["revoked"],
    )
    .await?;
    site.fails(REVOKE, &["would lose its quorum"]).await?;
    site.run(&format!("{SETUP}\n{INSTALL}")).await?;
    site.retry(REVOKE).await?;
    site.scratch.passed();
    Ok(())
}
