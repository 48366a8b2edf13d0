//! A revocation reaches a majority before its call returns, and a site that has been away asks a majority.

mod long_outage;
mod restored;

use super::{OWNER, PARTNER, Route, STAND_IN, Sites, WITNESS, disputes, encrypt, grants, on};
use anyhow::{Context, ensure};
use kms_domain::vocabulary::KmipOperation::{Activate, Destroy, GetAttributes, ReKey, Revoke};
use kms_harness::aws_client::{AwsClient, Credentials, signer};
use kms_harness::calls::{SETTLED, iam, new_user, reported};
use kms_harness::cluster::ACCOUNT;
use kms_harness::failover::{LOST, SUCCESSOR, make_witness};
use kms_harness::kmip;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_kmip::requests::{self, name, register_key};
use kms_kmip::tag;
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::process::Command;
use std::time::Duration;

const DISABLED: &str = "DisabledException";
/// A stand-in replaces the errors that depend on a key with this one, and a starting site sends it too.
const RETRYABLE: &str = "DependencyTimeoutException";
const UNKNOWN: &str = "UnrecognizedClientException";

/// The code of that reason in a KMIP Revoke.
const KEY_COMPROMISE: u32 = 2;

/// A site that reaches no other member starts after 30 seconds.
const ALONE_WITHIN: Duration = Duration::from_secs(120);

impl Sites {
    /// Creates a user who may do everything, and waits until the partner knows of it.
    async fn create_caller(&self, user: &str) -> anyhow::Result<Credentials> {
        let caller = signer(new_user(&self.cluster, LOST, user)?);
        let policy = json!({"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Action": "kms:*", "Resource": "*"}});
        let (user, document) = (format!("UserName={user}"), format!("PolicyDocument={policy}"));
        iam(
            &self.cluster,
            LOST,
            &["PutUserPolicy", &user, "PolicyName=all", &document],
        )?;
        self.await_delivery(LOST, SUCCESSOR).await?;
        Ok(caller)
    }

    /// Creates a multi-Region key whose copies are not linked, and waits until the stand-in serves it.
    async fn create_replicated_key(&self, alias: &str) -> anyhow::Result<String> {
        let key = self
            .create_key(OWNER, alias, json!({"MultiRegion": true}))
            .await?;
        self.kmsctl(&format!("-c {LOST} replicate {key} {SUCCESSOR} --wait"))?;
        self.expect(STAND_IN, "Encrypt", encrypt(&key), "CiphertextBlob")
            .await?;
        Ok(key)
    }

    /// Repeats a call until it gets the refusal. It must never succeed, not even while the site is starting.
    async fn only_refuses(
        &self,
        (to, signed_for): Route,
        caller: &Credentials,
        (operation, request): (&str, Value),
        refusal: &str,
    ) -> anyhow::Result<()> {
        until(&format!("{refusal} from {to}"), SETTLED, || async {
            let client = AwsClient::new(&self.cluster, to, 0)?.signing_for(signed_for);
            let response = client.kms(caller, operation, &request).await?;
            assert!(response["__type"].is_string(), "{to} served {request}");
            ensure!(response["__type"] == refusal, "{response}");
            Ok(())
        })
        .await
    }

    async fn refuses_key(&self, route: Route, key: &str, refusal: &str) -> anyhow::Result<()> {
        self.only_refuses(route, &self.caller, ("Encrypt", encrypt(key)), refusal)
            .await
    }

    /// The stand-in must be serving, because it would otherwise send the same error.
    async fn stand_in_refuses(&self, key: &str) -> anyhow::Result<()> {
        self.admits(STAND_IN, &self.caller).await?;
        self.refuses_key(STAND_IN, key, RETRYABLE).await
    }

    async fn refuses_caller(&self, route: Route, caller: &Credentials) -> anyhow::Result<()> {
        let call = ("GenerateRandom", json!({"NumberOfBytes": 1}));
        self.only_refuses(route, caller, call, UNKNOWN).await
    }

    async fn admits(&self, (to, signed_for): Route, caller: &Credentials) -> anyhow::Result<()> {
        until(&format!("{to} to admit the caller"), ALONE_WITHIN, || async {
            let client = AwsClient::new(&self.cluster, to, 0)?.signing_for(signed_for);
            let request = json!({"NumberOfBytes": 1});
            let response = client.kms(caller, "GenerateRandom", &request).await?;
            ensure!(response["__type"].is_null(), "{response}");
            Ok(())
        })
        .await
    }

    fn delete_access_key(&self, region: &str, user: &str, caller: &Credentials) -> anyhow::Result<()> {
        let (user, id) = (
            format!("UserName={user}"),
            format!("AccessKeyId={}", caller.access_key_id()),
        );
        iam(&self.cluster, region, &["DeleteAccessKey", &user, &id]).map(drop)
    }

    fn signal(&self, region: &str, signal: Signal) -> anyhow::Result<()> {
        self.cluster.node(&NodeName::new(region, 1)).signal(signal)
    }

    /// Starts a site without waiting for it, so that the test sees its first responses.
    fn launch(&self, region: &str) -> anyhow::Result<()> {
        self.cluster.start(&NodeName::new(region, 1))
    }

    /// Waits until status no longer reports a problem.
    async fn stops_reporting(&self, code: &str) -> anyhow::Result<()> {
        until(&format!("the end of {code}"), SETTLED, || async {
            let output = Command::new(&self.cluster.binaries().kmsctl)
                .arg("--config")
                .arg(self.cluster.kmsctl_config())
                .args(["status", "--output", "json"])
                .output()?;
            let printed = String::from_utf8(output.stdout)?;
            ensure!(
                printed.contains("Problems") && !printed.contains(code),
                "{printed}"
            );
            Ok(())
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stand_in_refuses_what_the_addressed_copy_of_a_multi_region_key_refuses() -> anyhow::Result<()> {
    let sites = Sites::start("addressed_copy").await?;
    let disabled = sites.create_replicated_key("alias/disabled").await?;
    let denied = sites.create_replicated_key("alias/denied").await?;
    let doomed = sites.create_replicated_key("alias/doomed").await?;
    let granted = sites.create_replicated_key("alias/granted").await?;
    let replica = |key: &str| key.replace(LOST, SUCCESSOR);

    // Both copies grant the same access, and then the addressed one takes it away.
    let grantee = signer(new_user(&sites.cluster, LOST, "volumes")?);
    let principal = format!("arn:aws:iam::{ACCOUNT}:user/volumes");
    let grant = grants::create(&sites, OWNER, &granted, &principal).await?;
    grants::create(&sites, PARTNER, &replica(&granted), &principal).await?;
    let as_grantee = AwsClient::new(&sites.cluster, SUCCESSOR, 0)?.signing_for(LOST);
    until(
        "the stand-in to learn of the addressed copy's grant",
        SETTLED,
        || async {
            let served = as_grantee.kms(&grantee, "Encrypt", &encrypt(&granted)).await?;
            ensure!(served["__type"] != RETRYABLE, "{served}");
            assert!(served["CiphertextBlob"].is_string(), "{served}");
            Ok(())
        },
    )
    .await?;

    sites.call(OWNER, "RevokeGrant", grant.named()).await?;
    disputes::deny(&sites, OWNER, &denied, "kms:Encrypt").await?;
    sites.call(OWNER, "ScheduleKeyDeletion", on(&doomed)).await?;
    sites.call(OWNER, "DisableKey", on(&disabled)).await?;
    sites.kill(LOST)?;

    sites.stand_in_refuses(&disabled).await?;
    sites.stand_in_refuses(&denied).await?;
    sites.stand_in_refuses(&doomed).await?;
    sites
        .only_refuses(STAND_IN, &grantee, ("Encrypt", encrypt(&granted)), RETRYABLE)
        .await?;

    // The partner's own callers use its own copies, as in AWS.
    for key in [&disabled, &denied, &doomed] {
        sites.call(PARTNER, "Encrypt", encrypt(&replica(key))).await?;
    }

    // A successor can end each refusal, and add one. The returning site then does the same.
    sites.promote().await?;
    sites.expect(STAND_IN, "EnableKey", on(&disabled), "{}").await?;
    disputes::deny(&sites, STAND_IN, &denied, "kms:Sign").await?;
    sites.call(STAND_IN, "CancelKeyDeletion", on(&doomed)).await?;
    sites.call(STAND_IN, "EnableKey", on(&doomed)).await?;
    sites.call(STAND_IN, "DisableKey", on(&granted)).await?;
    for key in [&disabled, &denied, &doomed] {
        sites.call(STAND_IN, "Encrypt", encrypt(key)).await?;
    }
    sites.stand_in_refuses(&granted).await?;
    sites
        .call(PARTNER, "Encrypt", encrypt(&replica(&granted)))
        .await?;

    sites.launch(LOST)?;
    sites.refuses_key(OWNER, &granted, DISABLED).await?;
    for key in [&disabled, &denied, &doomed] {
        sites.call(OWNER, "Encrypt", encrypt(key)).await?;
    }
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn both_policies_hold_if_a_lost_site_and_its_successor_replaced_one() -> anyhow::Result<()> {
    let sites = Sites::start("both_replaced").await?;
    let key = sites.create_replicated_key("alias/app").await?;
    let data_key = json!({"KeyId": key, "KeySpec": "AES_256"});
    sites.leave_owner_alone()?;
    disputes::deny(&sites, OWNER, &key, "kms:Encrypt").await?;
    sites.swap_owner_for_others().await?;
    sites.promote().await?;

    // The second change replaces only the first, although it finds the dispute that the first has caused.
    for action in ["kms:ReEncryptTo", "kms:GenerateDataKey"] {
        disputes::deny(&sites, STAND_IN, &key, action).await?;
    }

    sites.launch(LOST)?;
    let calls = [("Encrypt", encrypt(&key)), ("GenerateDataKey", data_key)];
    for call in calls.clone() {
        sites
            .only_refuses(OWNER, &sites.caller, call, "AccessDeniedException")
            .await?;
    }
    reported(&sites.cluster, "settings_disputed", LOST).await?;

    // The stand-in's record has both too.
    sites
        .expect(STAND_IN, "Encrypt", encrypt(&key), RETRYABLE)
        .await?;
    sites
        .only_refuses(STAND_IN, &sites.caller, calls[1].clone(), RETRYABLE)
        .await?;

    // Only the returning region has the dispute, and the ARN leads there.
    sites.kmsctl(&format!("-c {SUCCESSOR} disaster discard {key} --yes"))?;
    for route in [OWNER, STAND_IN] {
        sites
            .expect(route, "Encrypt", encrypt(&key), "CiphertextBlob")
            .await?;
        assert!(
            sites
                .call(route, "GenerateDataKey", calls[1].1.clone())
                .await
                .is_err()
        );
    }
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn successor_has_the_revocations_that_it_was_down_for() -> anyhow::Result<()> {
    let sites = Sites::start("left_at_witness").await?;
    sites.protect(LOST).await?;
    let leaver = sites.create_caller("leaver").await?;
    let protected = sites.create_key(OWNER, "alias/app", json!({})).await?;
    let replicated = sites.create_replicated_key("alias/replicated").await?;
    sites
        .expect(STAND_IN, "Encrypt", encrypt(&protected), "CiphertextBlob")
        .await?;

    sites.kill(SUCCESSOR)?;
    sites.delete_access_key(LOST, "leaver", &leaver)?;
    for key in [&protected, &replicated] {
        sites.call(OWNER, "DisableKey", on(key)).await?;
    }
    sites.kill(LOST)?;

    sites.launch(SUCCESSOR)?;
    sites.refuses_caller(STAND_IN, &leaver).await?;
    sites.stand_in_refuses(&replicated).await?;

    sites.promote().await?;
    sites.refuses_caller(STAND_IN, &leaver).await?;
    sites
        .refuses_key(STAND_IN, &protected, "DisabledException")
        .await?;
    sites.stops_reporting("revocations_unchecked").await?;
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn site_that_is_no_partner_has_the_revocations_that_it_was_down_for() -> anyhow::Result<()> {
    let cluster = TestCluster::make("no_partners", &[LOST, SUCCESSOR, WITNESS], 1, |_| ()).await?;
    make_witness(&cluster, WITNESS)?;
    cluster.bring_up().await?;
    let sites = Sites::form_council(cluster).await?;
    let leaver = sites.create_caller("leaver").await?;
    let later = sites.create_caller("later").await?;

    sites.kill(SUCCESSOR)?;
    sites.delete_access_key(LOST, "leaver", &leaver)?;
    sites.kill(LOST)?;
    sites.launch(SUCCESSOR)?;
    sites.refuses_caller(PARTNER, &leaver).await?;

    // The same holds for the former home, which returns while its successor is down.
    sites.promote().await?;
    sites.refuses_caller(PARTNER, &leaver).await?;
    until("the successor to manage the user", SETTLED, || async {
        sites.delete_access_key(SUCCESSOR, "later", &later)
    })
    .await?;
    sites.kill(SUCCESSOR)?;
    sites.launch(LOST)?;
    sites.refuses_caller(OWNER, &later).await?;
    sites.admits(OWNER, &sites.caller).await?;
    sites.cluster.passed();
    Ok(())
}

/// The balancer needs two seconds to notice that a running site was declared lost, and sends it callers meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_site_that_runs_has_its_successors_revocations() -> anyhow::Result<()> {
    let sites = Sites::start("lost_but_running").await?;
    let leaver = sites.create_caller("leaver").await?;
    let promote =
        format!("-c {SUCCESSOR} disaster promote --lost {LOST} --although-it-answers --reason test --yes");
    sites.prints(&promote, "").await?;
    sites.admits(OWNER, &leaver).await?;

    until("the successor to manage the user", SETTLED, || async {
        sites.delete_access_key(SUCCESSOR, "leaver", &leaver)
    })
    .await?;
    sites.refuses_caller(OWNER, &leaver).await?;
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn returning_site_serves_no_object_that_it_changed_and_its_successor_destroyed() -> anyhow::Result<()> {
    let sites = Sites::start("destroyed_after_edit").await?;
    let cluster = &sites.cluster;
    let files = kmip::add_client(cluster, "orders", "database")?;
    let connect = async |region| kmip::Client::connect(cluster, &NodeName::new(region, 1), &files).await;
    let object = until("both sites to store an object", SETTLED, || async {
        connect(LOST).await?.add(register_key(&[7; 32], &[])).await
    })
    .await?;
    sites.await_delivery(LOST, SUCCESSOR).await?;

    // A compromised key is still served, so that old data can be decrypted.
    sites.leave_owner_alone()?;
    let mut client = connect(LOST).await?;
    let reason = requests::revocation_reason(KEY_COMPROMISE);
    client.call(requests::on(&object, Revoke, [reason])).await?;
    client.get(&object).await?;
    sites.swap_owner_for_others().await?;

    sites.promote().await?;
    until("the Destroy", SETTLED, || async {
        connect(SUCCESSOR)
            .await?
            .call(requests::on(&object, Destroy, []))
            .await
    })
    .await?;
    sites.kill(SUCCESSOR)?;

    sites.launch(LOST)?;
    until("the refusal", SETTLED, || async {
        let refusal = connect(LOST)
            .await?
            .get(&object)
            .await
            .expect_err("the key is back");
        ensure!(format!("{refusal:?}").contains("destroyed"), "{refusal:?}");
        Ok(())
    })
    .await?;

    sites.cluster.bring_up_region(SUCCESSOR).await?;
    sites.await_delivery(SUCCESSOR, LOST).await?;
    for region in [LOST, SUCCESSOR] {
        assert!(connect(region).await?.get(&object).await.is_err(), "{region}");
    }
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn returning_site_has_the_revocations_of_its_frozen_successor() -> anyhow::Result<()> {
    let sites = Sites::start("frozen_successor").await?;
    sites.protect(LOST).await?;
    let leaver = sites.create_caller("leaver").await?;
    let stayer = sites.create_caller("stayer").await?;
    let key = sites.create_key(OWNER, "alias/app", json!({})).await?;
    sites
        .expect(STAND_IN, "Encrypt", encrypt(&key), "CiphertextBlob")
        .await?;

    sites.fail_over().await?;
    until("the successor to manage the user", SETTLED, || async {
        sites.delete_access_key(SUCCESSOR, "leaver", &leaver)
    })
    .await?;
    sites.expect(STAND_IN, "DisableKey", on(&key), "{}").await?;
    sites.signal(SUCCESSOR, Signal::SIGSTOP)?;

    sites.launch(LOST)?;
    sites.refuses_caller(OWNER, &leaver).await?;
    sites.admits(OWNER, &stayer).await?;
    assert!(sites.call(OWNER, "Encrypt", encrypt(&key)).await.is_err());

    sites.signal(SUCCESSOR, Signal::SIGCONT)?;
    sites.refuses_key(OWNER, &key, DISABLED).await?;
    sites.refuses_caller(OWNER, &leaver).await?;
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn returning_partner_serves_no_destroyed_or_replaced_kmip_key() -> anyhow::Result<()> {
    let sites = Sites::start("kmip_at_witness").await?;
    let cluster = &sites.cluster;
    let files = kmip::add_client(cluster, "orders", "database")?;
    let connect = async |region| kmip::Client::connect(cluster, &NodeName::new(region, 1), &files).await;

    let destroyed = until("both sites to store an object", SETTLED, || async {
        connect(LOST)
            .await?
            .add(register_key(&[7; 32], &[name("old")]))
            .await
    })
    .await?;
    let mut client = connect(LOST).await?;
    let replaced = client.add(requests::create(256, &[name("master")])).await?;
    client.call(requests::on(&replaced, Activate, [])).await?;
    sites.await_delivery(LOST, SUCCESSOR).await?;
    connect(SUCCESSOR).await?.get(&destroyed).await?;

    sites.kill(SUCCESSOR)?;
    client.call(requests::on(&destroyed, Destroy, [])).await?;

    // With two sites, a Re-key needs the partner until that is declared lost.
    let promote = format!("-c {LOST} disaster promote --lost {SUCCESSOR} --reason test --yes");
    sites.prints(&promote, "").await?;
    until("the Re-key", SETTLED, || async {
        connect(LOST).await?.add(requests::on(&replaced, ReKey, [])).await
    })
    .await?;
    sites.signal(LOST, Signal::SIGSTOP)?;

    sites.launch(SUCCESSOR)?;
    until("the partner to serve KMIP", SETTLED, || async {
        let mut client = connect(SUCCESSOR).await?;
        assert!(client.get(&destroyed).await.is_err(), "the key is back");

        let found = client.locate(&[name("master")]).await.unwrap_or_default();
        assert!(!found.contains(&replaced), "the replaced key has its name");
        let link = [tag::ATTRIBUTE_NAME.text("Link")];
        let attributes = client.call(requests::on(&replaced, GetAttributes, link)).await?;
        assert_eq!(attributes.all(tag::ATTRIBUTE).count(), 1);
        Ok(())
    })
    .await?;

    let mut client = connect(SUCCESSOR).await?;
    let refusal = client.get(&destroyed).await.err().context("the key is back")?;
    assert!(format!("{refusal:?}").contains("destroyed"), "{refusal:?}");
    sites.signal(LOST, Signal::SIGCONT)?;
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn block_and_its_removal_reach_a_site_that_was_down() -> anyhow::Result<()> {
    let sites = Sites::start("block_everywhere").await?;
    let leaked = sites.create_caller("leaked").await?;
    let cleared = sites.create_caller("cleared").await?;
    let blocks = |region: &str, verb: &str, caller: &Credentials| {
        sites.kmsctl(&format!("-c {region} blocks {verb} {}", caller.access_key_id()))
    };
    blocks(LOST, "add --reason test", &cleared)?;
    sites.refuses_caller(PARTNER, &cleared).await?;

    // The site that took the commands is gone by the time that the other returns.
    sites.kill(LOST)?;
    blocks(SUCCESSOR, "add --reason test", &leaked)?;
    blocks(SUCCESSOR, "remove", &cleared)?;
    sites.admits(STAND_IN, &cleared).await?;
    sites.kill(SUCCESSOR)?;

    sites.launch(LOST)?;
    sites.refuses_caller(OWNER, &leaked).await?;
    sites.admits(OWNER, &cleared).await?;
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_fails_while_a_revocation_has_no_majority() -> anyhow::Result<()> {
    let sites = Sites::start("no_majority").await?;
    let leaver = sites.create_caller("leaver").await?;

    // A site that is cut off keeps serving, and accepts revocations.
    sites.kill(SUCCESSOR)?;
    sites.kill(WITNESS)?;
    sites.delete_access_key(LOST, "leaver", &leaver)?;
    sites.refuses_caller(OWNER, &leaver).await?;
    let report = reported(&sites.cluster, "revocations_unchecked", "reached neither").await?;
    let mut problems = report["Problems"].as_array().into_iter().flatten();
    let problem = problems.find(|problem| problem["Code"] == "revocations_unchecked");
    assert_eq!(problem.context("no problem")?["Severity"], "failing");

    sites.cluster.bring_up_region(WITNESS).await?;
    sites.stops_reporting("revocations_unchecked").await?;
    sites.kill(LOST)?;
    sites.launch(SUCCESSOR)?;
    sites.refuses_caller(STAND_IN, &leaver).await?;
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn site_that_reaches_no_member_serves_and_says_so() -> anyhow::Result<()> {
    let sites = Sites::start("starts_alone").await?;
    let leaver = sites.create_caller("leaver").await?;
    sites.kill(LOST)?;
    sites.kmsctl(&format!(
        "-c {SUCCESSOR} blocks add {} --reason test",
        leaver.access_key_id()
    ))?;
    sites.kill(SUCCESSOR)?;
    sites.kill(WITNESS)?;

    // Until then its callers get an error that they retry.
    sites.launch(LOST)?;
    let call = ("GenerateRandom", json!({"NumberOfBytes": 1}));
    sites.only_refuses(OWNER, &leaver, call, RETRYABLE).await?;
    sites.admits(OWNER, &sites.caller).await?;
    reported(&sites.cluster, "revocations_unchecked", "has not caught up").await?;

    sites.cluster.bring_up_region(WITNESS).await?;
    sites.stops_reporting("revocations_unchecked").await?;
    sites.refuses_caller(OWNER, &leaver).await?;
    sites.cluster.passed();
    Ok(())
}
