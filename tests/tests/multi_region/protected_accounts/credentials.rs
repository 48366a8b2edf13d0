//! Access keys and sessions stay valid while their account gets a new home region.

use super::{OWNER, PARTNER, Route, STAND_IN, Sites, WITNESS, encrypt};
use anyhow::{Context, ensure};
use kms_harness::aws_client::{AwsClient, Credentials, signer};
use kms_harness::calls::{SETTLED, kmsctl_json, new_user};
use kms_harness::failover::{LOST, SUCCESSOR};
use kms_harness::names::NodeName;
use kms_harness::test_cluster::append_config;
use kms_harness::wait::until;
use kms_proto::admin::v1::RegionStatusRequest;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

const ALIAS: &str = "alias/app";
const CALL_INTERVAL: Duration = Duration::from_millis(5);

impl Sites {
    fn client(&self, (to, signed_for): Route) -> anyhow::Result<AwsClient> {
        Ok(AwsClient::new(&self.cluster, to, 0)?.signing_for(signed_for))
    }

    async fn start_session(&self, route: Route) -> anyhow::Result<Credentials> {
        self.client(route)?
            .sts(Some(&self.caller), "GetSessionToken", &[])
            .await
    }

    /// Creates the key [`ALIAS`], and waits until the stand-in serves it.
    async fn create_protected_key(&self) -> anyhow::Result<()> {
        self.protect(LOST).await?;
        self.create_key(OWNER, ALIAS, json!({})).await?;
        self.expect(STAND_IN, "Encrypt", encrypt(ALIAS), "CiphertextBlob")
            .await
    }

    /// Whether the successor reports that it manages anything of the lost site.
    async fn awaits_failback(&self) -> anyhow::Result<Option<bool>> {
        let mut admin = self.cluster.admin(&NodeName::new(SUCCESSOR, 1))?;
        let status = admin.region_status(RegionStatusRequest {}).await?.into_inner();
        let peers = status.health.context("no health")?.peers;
        let lost = peers.iter().find(|peer| peer.region == LOST);
        Ok(lost.context("no such peer")?.awaits_failback)
    }

    /// Waits until the successor has `count` access keys, and `home` is the home region of them all.
    async fn await_access_keys(&self, count: usize, home: &str) -> anyhow::Result<()> {
        until("the access keys at the successor", SETTLED, || async {
            let listed = kmsctl_json(&self.cluster, SUCCESSOR, &["access-keys", "list"])?;
            let keys = listed["AccessKeys"].as_array().context("no list")?;
            let are_at_home = keys.iter().all(|key| key["HomeRegion"] == home);
            ensure!(keys.len() == count && are_at_home, "{listed}");
            Ok(())
        })
        .await
    }
}

/// The node looks up each caller before the failover, and authorizes the call after it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn call_that_spans_a_failover_fails_only_if_revoked() -> anyhow::Result<()> {
    let cluster = Sites::configure("spanning_calls", &[LOST, SUCCESSOR, WITNESS]).await?;
    let limits = "[limits]\nhttp_body_ms_max = 60000";
    append_config(&cluster, &NodeName::new(SUCCESSOR, 1), limits)?;
    cluster.bring_up().await?;
    let sites = Sites::form_council(cluster).await?;

    let leaver = signer(new_user(&sites.cluster, LOST, "leaver")?);
    let session = sites.start_session(OWNER).await?;
    sites.create_protected_key().await?;
    sites.await_access_keys(2, LOST).await?;

    let mut calls = Vec::new();
    for caller in [&sites.caller, &session] {
        for (route, operation, request) in [
            (STAND_IN, "Encrypt", encrypt(ALIAS)),
            (PARTNER, "CreateKey", json!({})),
        ] {
            let client = sites.client(route)?;
            calls.push((operation, client.begin_kms(caller, operation, &request).await?));
        }
    }
    let client = sites.client(PARTNER)?;
    let revoked = client.begin_kms(&leaver, "ListKeys", &json!({})).await?;

    sites.fail_over().await?;
    sites.await_access_keys(2, SUCCESSOR).await?;
    sites.kmsctl(&format!(
        "-c {SUCCESSOR} access-keys disable {}",
        leaver.access_key_id()
    ))?;

    for (operation, call) in calls {
        let response = call.finish().await?;
        assert!(response["__type"].is_null(), "{operation}: {response}");
    }
    assert_eq!(revoked.finish().await?["__type"], "UnrecognizedClientException");
    sites.cluster.passed();
    Ok(())
}

/// The successor's access keys, revocations and sessions must all outlast the move, and the failback must free the
/// region's own site from depending on the successor.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failback_returns_the_accounts_of_a_site_that_has_returned() -> anyhow::Result<()> {
    const OTHER: &str = "444455556666";
    let sites = Sites::start("accounts_return").await?;
    let leaver = signer(new_user(&sites.cluster, LOST, "leaver")?);
    sites.kmsctl(&format!("-c {SUCCESSOR} accounts create {OTHER} --name other"))?;
    sites.await_access_keys(2, LOST).await?;

    sites.fail_over().await?;
    sites.await_access_keys(2, SUCCESSOR).await?;
    let joiner = signer(new_user(&sites.cluster, SUCCESSOR, "joiner")?);
    let session = sites.start_session(PARTNER).await?;
    let disable = |caller: &Credentials| format!("access-keys disable {}", caller.access_key_id());
    sites.kmsctl(&format!("-c {SUCCESSOR} {}", disable(&leaver)))?;

    sites.cluster.bring_up_region(LOST).await?;
    assert_eq!(sites.awaits_failback().await?, Some(true));
    let give_back = format!("-c {SUCCESSOR} disaster give-back {LOST} --yes");
    sites
        .prints(&give_back, &format!("1 account moved to {LOST}"))
        .await?;
    assert_eq!(sites.awaits_failback().await?, Some(false));
    assert!(!sites.kmsctl(&give_back)?.contains("account"));
    sites.await_access_keys(3, LOST).await?;

    // The other account is still the successor's, and kmsctl finds that site.
    let deleted = kmsctl_json(&sites.cluster, LOST, &["accounts", "delete", OTHER, "--yes"])?;
    assert_eq!(deleted["Account"]["HomeRegion"], SUCCESSOR);
    assert_eq!(deleted["Account"]["Status"], "Deleted");

    sites.kill(SUCCESSOR)?;
    let owner = sites.client(OWNER)?;
    let is_rejected = async |caller: &Credentials| {
        let response = owner.kms(caller, "ListKeys", &json!({})).await?;
        anyhow::Ok(response["__type"] == "UnrecognizedClientException")
    };
    assert!(is_rejected(&leaver).await?);
    assert!(!is_rejected(&joiner).await?);
    assert!(!is_rejected(&session).await?);

    sites.kmsctl(&format!("-c {LOST} {}", disable(&joiner)))?;
    assert!(is_rejected(&joiner).await?);
    sites.cluster.passed();
    Ok(())
}

/// Encrypts through both sites until it is stopped.
struct Application {
    stop: oneshot::Sender<()>,
    calling: JoinHandle<anyhow::Result<()>>,
}

impl Application {
    fn start(sites: &Sites, caller: Credentials) -> anyhow::Result<Self> {
        let clients = [(STAND_IN, sites.client(STAND_IN)?), (OWNER, sites.client(OWNER)?)];
        let (stop, mut stopped) = oneshot::channel();
        let calling = tokio::spawn(async move {
            while stopped.try_recv() == Err(oneshot::error::TryRecvError::Empty) {
                for (route, client) in &clients {
                    // A site that is down gives no response.
                    let response = client.kms(&caller, "Encrypt", &encrypt(ALIAS)).await;
                    let response = response.unwrap_or_default();
                    ensure!(!rejects_caller(&response), "Encrypt by {route:?}: {response}");
                }
                tokio::time::sleep(CALL_INTERVAL).await;
            }
            Ok(())
        });
        Ok(Self { stop, calling })
    }

    /// Fails if a site has rejected the caller.
    async fn finish(self) -> anyhow::Result<()> {
        drop(self.stop);
        self.calling.await?
    }
}

/// Whether the response is an error about the caller, which no SDK retries.
fn rejects_caller(response: &Value) -> bool {
    matches!(
        response["__type"].as_str(),
        Some("UnrecognizedClientException" | "ExpiredTokenException" | "AccessDeniedException")
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn no_caller_is_rejected_during_a_failover_and_failback() -> anyhow::Result<()> {
    let sites = Sites::start("steady_callers").await?;
    sites.create_protected_key().await?;
    let with_access_key = Application::start(&sites, sites.caller.clone())?;
    let with_old_session = Application::start(&sites, sites.start_session(OWNER).await?)?;

    sites.fail_over().await?;
    sites.await_access_keys(1, SUCCESSOR).await?;
    let new_session = sites.start_session(STAND_IN).await?;

    // The returning site accepts the successor's sessions only once it knows of the new home.
    sites.cluster.bring_up_region(LOST).await?;
    let owner = sites.client(OWNER)?;
    until("the owner to accept the new session", SETTLED, || async {
        let response = owner.kms(&new_session, "Encrypt", &encrypt(ALIAS)).await?;
        ensure!(response["__type"].is_null(), "{response}");
        Ok(())
    })
    .await?;
    let with_new_session = Application::start(&sites, new_session)?;

    sites.fail_back().await?;
    sites
        .expect(OWNER, "Encrypt", encrypt(ALIAS), "CiphertextBlob")
        .await?;

    with_access_key.finish().await.context("the access key")?;
    with_old_session
        .finish()
        .await
        .context("the lost site's session")?;
    with_new_session
        .finish()
        .await
        .context("the successor's session")?;
    sites.cluster.passed();
    Ok(())
}
