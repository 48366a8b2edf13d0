//! A region reports that an object is absent only if the other regions confirm it.

use super::regions::wait_for_state;
use super::*;
use kms_harness::aws_profiles::OTHER_ACCOUNT;
use kms_harness::certificates::CertificateFiles;
use kms_harness::fault_proxy::FaultProxy;
use kms_harness::region_links::RegionLinks;
use kms_harness::test_cluster::THREE_REGIONS;
use kms_proto::admin::v1::PromoteAfterLossRequest;

pub(super) const SECOND: &str = THREE_REGIONS[1];
pub(super) const THIRD: &str = THREE_REGIONS[2];

/// Several objects may have this name, so a Register that was confirmed too late can be repeated.
const NAME: &str = "Symmetric Key";
const VALUE: [u8; 32] = [7; 32];

/// The client of one scope, in any region.
pub(super) struct User<'a> {
    cluster: &'a Cluster,
    files: CertificateFiles,
}

impl<'a> User<'a> {
    pub(super) fn add(cluster: &'a Cluster, scope: &str) -> anyhow::Result<Self> {
        let files = add_client(cluster, scope, scope)?;
        Ok(Self { cluster, files })
    }

    pub(super) async fn connect(&self, region: &str) -> anyhow::Result<Client> {
        Client::connect(self.cluster, &self.cluster.nodes_of(region)[0], &self.files).await
    }

    pub(super) async fn register(&self, attributes: &[Item]) -> anyhow::Result<String> {
        until("an acknowledged object", SETTLED, || async {
            let request = register_key(&VALUE, attributes);
            self.connect(REGION).await?.add(request).await
        })
        .await
    }

    pub(super) async fn wait_until_found(&self, region: &str, id: &str) -> anyhow::Result<()> {
        until(&format!("{region} to have the object"), SETTLED, || async {
            assert_eq!(self.connect(region).await?.get(id).await?, VALUE);
            Ok(())
        })
        .await
    }

    /// Waits until a region reports that neither the id nor the name exists.
    pub(super) async fn wait_until_absent(&self, region: &str, id: &str, text: &str) -> anyhow::Result<()> {
        until(&format!("{region} to report the absence"), SETTLED, || async {
            let client = &mut self.connect(region).await?;
            assert!(client.locate(&[name(text)]).await?.is_empty());
            refused(client, on(id, Get, []), Reason::ItemNotFound, "").await
        })
        .await
    }

    /// Asserts that every attempt to find the object is a General Failure, and waits until `cause` is its cause.
    pub(super) async fn assert_never_absent(
        &self,
        region: &str,
        id: &str,
        cause: &str,
    ) -> anyhow::Result<()> {
        until(cause, SETTLED, || async {
            let client = &mut self.connect(region).await?;
            for request in [
                item(Locate, [name(NAME)]),
                item(Locate, [group()]),
                on(id, Get, []),
                on(id, Activate, []),
            ] {
                let result = client.send(request).await?;
                failed(&result, Reason::GeneralFailure, "").unwrap();
                failed(&result, Reason::GeneralFailure, cause)?;
            }
            Ok(())
        })
        .await
    }
}

fn group() -> Item {
    text_attribute("Object Group", "masters")
}

pub(super) async fn start_council(test: &str) -> anyhow::Result<(TestCluster, RegionLinks)> {
    let cluster = start(test, &THREE_REGIONS, 1).await?;
    let links = RegionLinks::between(&cluster).await?;
    cluster.kmsctl(&["--context", REGION, "council", "form"])?;
    Ok((cluster, links))
}

/// Returns two regions, of which none is started yet.
async fn plan_pair(test: &str) -> anyhow::Result<TestCluster> {
    let cluster = TestCluster::make(test, &[REGION, SECOND], 1, |_| ()).await?;
    for node in cluster.nodes() {
        enable(&cluster, &node)?;
    }
    Ok(cluster)
}

/// The third region first stops receiving records while its own heartbeats succeed, and is then cut off.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn lagging_or_newly_isolated_region_never_answers_not_found() -> anyhow::Result<()> {
    let (cluster, links) = start_council("kmip-lagging").await?;
    let user = User::add(&cluster, "orders")?;
    let (kept, destroyed) = (user.register(&[]).await?, user.register(&[]).await?);

    // A Get can be forwarded, so it does not show that a region has its own copy.
    for region in [SECOND, THIRD] {
        for id in [&kept, &destroyed] {
            wait_for_state(&cluster, region, id, "PreActive").await?;
            user.wait_until_found(region, id).await?;
        }
    }

    links.from_to(REGION, THIRD)?.iter().for_each(FaultProxy::cut);
    let id = user.register(&[name(NAME), group()]).await?;
    user.wait_until_found(THIRD, &id).await?;
    for filter in [name(NAME), group(), of_type(2)] {
        assert!(user.connect(THIRD).await?.locate(&[filter]).await?.contains(&id));
    }

    // The third region's outdated copy does not hide a destruction, which its heartbeats then fetch from the second.
    user.connect(REGION)
        .await?
        .call(on(&destroyed, Destroy, []))
        .await?;
    user.wait_until_absent(SECOND, &destroyed, "free").await?;
    wait_for_state(&cluster, THIRD, &destroyed, "Destroyed").await?;

    user.wait_until_absent(THIRD, UNUSED_ID, "free").await?;
    links.cut_off(THIRD);
    user.assert_never_absent(THIRD, &id, "cannot be reached").await?;
    user.wait_until_found(THIRD, &kept).await?;
    cluster.passed();
    Ok(())
}

/// The failover cannot settle while the successor's claims do not reach the third region.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsettled_failover_hides_no_object_and_frees_unused_names() -> anyhow::Result<()> {
    let (cluster, links) = start_council("kmip-unsettled").await?;
    let user = User::add(&cluster, "orders")?;
    // This waits until the outbox is empty, so every region then knows the user.
    cluster.create_administrator(OTHER_ACCOUNT).await?;
    for from in [REGION, SECOND] {
        links.from_to(from, THIRD)?.iter().for_each(FaultProxy::cut);
    }
    let id = user.register(&[name(NAME), group()]).await?;
    cluster.kill_all(&cluster.nodes_of(REGION))?;
    let request = PromoteAfterLossRequest {
        lost: vec![REGION.to_owned()],
        successor: Some(SECOND.to_owned()),
        although_it_answers: true,
        ..Default::default()
    };
    let failover = until("the failover", SETTLED, || async {
        let mut admin = cluster.admin(&cluster.nodes_of(THIRD)[0])?;
        Ok(admin.promote_after_loss(request.clone()).await?)
    });
    let checks = async {
        user.wait_until_absent(THIRD, UNUSED_ID, "free").await?;
        assert!(user.connect(THIRD).await?.locate(&[group()]).await?.contains(&id));
        links.repair(THIRD);
        user.wait_until_found(THIRD, &id).await
    };
    tokio::select! {
        Err(error) = failover => return Err(error),
        checked = checks => checked?,
    }
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn region_added_later_never_answers_not_found_for_older_objects() -> anyhow::Result<()> {
    let cluster = plan_pair("kmip-added").await?;
    cluster.bring_up_region(REGION).await?;
    cluster.create_administrator_at_home(ACCOUNT).await?;
    let (user, neighbour) = (User::add(&cluster, "orders")?, User::add(&cluster, "stock")?);
    let id = user.register(&[name(NAME), group()]).await?;
    cluster.bring_up().await?;
    user.wait_until_absent(SECOND, UNUSED_ID, "free").await?;
    user.assert_never_absent(SECOND, &id, &format!("exists in {REGION}"))
        .await?;
    neighbour.wait_until_absent(SECOND, &id, NAME).await?;
    wait_for_coverage(&cluster).await?;
    cluster.kill_all(&cluster.nodes_of(REGION))?;
    user.assert_never_absent(SECOND, &id, "cannot be reached").await?;
    neighbour.wait_until_absent(SECOND, &id, NAME).await?;
    cluster.start_all()?;
    cluster.region_ready(REGION).await?;
    cluster.kmsctl(&["--context", REGION, "kmip", "replicate", &id, SECOND])?;
    user.wait_until_found(SECOND, &id).await?;
    wait_for_coverage(&cluster).await?;
    cluster.kill_all(&cluster.nodes_of(REGION))?;
    user.wait_until_absent(SECOND, UNUSED_ID, "free").await?;
    cluster.passed();
    Ok(())
}
