//! The successor manages the lost region's protected account, until a site of that name is back, or permanently.

use super::{OWNER, PARTNER, Route, STAND_IN, Sites, WITNESS, disputes, encrypt, imports, on};
use anyhow::{Context, ensure};
use kms_harness::aws_client::{AwsClient, signer};
use kms_harness::calls::{SETTLED, iam, new_user, reported};
use kms_harness::cluster::ACCOUNT;
use kms_harness::failover::{LOST, SUCCESSOR};
use kms_harness::names::NodeName;
use kms_harness::restore::{plan_first, restore_on};
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_harness::wait::until;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs;
use std::time::Instant;

const NEW_SITE: &str = "sa-east-1";

/// A key of the lost region, and a request that decrypts one of its ciphertexts by its alias.
struct UsedKey {
    arn: String,
    decrypt: Value,
}

impl Sites {
    async fn create_used_key(&self, route: Route, alias: &str) -> anyhow::Result<UsedKey> {
        let arn = self.create_key(route, alias, json!({})).await?;
        ensure!(arn.starts_with(&format!("arn:aws:kms:{LOST}:")), "{arn}");

        let blob = self.call(route, "Encrypt", encrypt(alias)).await?["CiphertextBlob"].take();
        let decrypt = json!({"KeyId": alias, "CiphertextBlob": blob});
        self.expect(STAND_IN, "Decrypt", decrypt.clone(), &arn).await?;
        Ok(UsedKey { arn, decrypt })
    }

    async fn protect_both(&self) -> anyhow::Result<()> {
        self.protect(LOST).await?;
        self.protect(SUCCESSOR).await
    }

    pub(super) async fn fail_over(&self) -> anyhow::Result<()> {
        self.kill(LOST)?;
        self.promote().await
    }

    pub(super) async fn promote(&self) -> anyhow::Result<()> {
        let line = format!("-c {SUCCESSOR} disaster promote --lost {LOST} --reason test --yes");
        self.prints(&line, "").await
    }

    async fn dismiss_owner(&self) -> anyhow::Result<()> {
        for line in [
            format!("-c {SUCCESSOR} council dismiss {LOST} --reason test --yes"),
            format!("-c {SUCCESSOR} region unpair {LOST} --yes"),
            format!("-c {WITNESS} region unpair {LOST} --yes"),
        ] {
            self.prints(&line, "").await?;
        }
        Ok(())
    }

    pub(super) async fn fail_back(&self) -> anyhow::Result<()> {
        self.prints(&format!("-c {SUCCESSOR} disaster give-back {LOST} --yes"), "")
            .await
    }

    /// Lists keys or aliases in pages of one, and returns one member of each entry.
    async fn list(&self, route: Route, kind: &str, member: &str) -> anyhow::Result<BTreeSet<String>> {
        let mut listed = BTreeSet::new();
        let mut request = json!({"Limit": 1});
        loop {
            let mut page = self.call(route, &format!("List{kind}"), request.clone()).await?;
            for entry in page[kind].as_array().context("no list")? {
                let text = entry[member].as_str().context("no such member")?;
                ensure!(listed.insert(text.to_owned()), "{text} is listed twice");
            }
            if page["NextMarker"].is_null() {
                return Ok(listed);
            }
            request["Marker"] = page["NextMarker"].take();
        }
    }

    /// Waits until both routes decrypt with every key under its ARN, and status has nothing to say about the sites.
    async fn assert_two_copies(&self, routes: [Route; 2], keys: &[UsedKey]) -> anyhow::Result<()> {
        for route in routes {
            for key in keys {
                self.expect(route, "Decrypt", key.decrypt.clone(), &key.arn)
                    .await?;
            }
        }

        until("status to be OK", SETTLED, || async {
            let report: Value = serde_json::from_str(&self.kmsctl("status -o json")?)?;
            let problems = report["Problems"].as_array().context("no problems")?;
            let is_expected = |problem: &Value| {
                ["backup_not_configured", "deleting_needed_key", "standing_in"]
                    .contains(&problem["Code"].as_str().unwrap_or_default())
            };
            ensure!(problems.iter().all(is_expected), "{problems:#?}");
            Ok(())
        })
        .await
    }
}

fn arns(keys: &[&str]) -> BTreeSet<String> {
    keys.iter().map(|arn| (*arn).to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn successor_manages_the_region_until_the_failback() -> anyhow::Result<()> {
    let sites = Sites::start("successor").await?;
    sites.protect_both().await?;
    let old = sites.create_used_key(OWNER, "alias/old").await?;
    let doomed = sites.create_used_key(OWNER, "alias/doomed").await?.arn;
    let own = sites.create_key(PARTNER, "alias/new", json!({})).await?;
    let imported = sites.create_imported_key(OWNER, "alias/imported").await?;
    let unprotected = sites
        .create_key(OWNER, "alias/unprotected", json!({"MultiRegion": true}))
        .await?;
    sites.call(OWNER, "DisableKey", on(&unprotected)).await?;
    let shared = sites
        .create_key(OWNER, "alias/shared", json!({"MultiRegion": true}))
        .await?;
    sites.kmsctl(&format!("-c {LOST} replicate {shared} {SUCCESSOR} --wait"))?;

    // The alias of an unlinked key works only once the partner has copied the owner's aliases.
    let alias = json!({"AliasName": "alias/shared", "TargetKeyId": shared.replace(LOST, SUCCESSOR)});
    sites.call(PARTNER, "CreateAlias", alias).await?;
    sites
        .expect(STAND_IN, "Encrypt", encrypt("alias/shared"), &shared)
        .await?;
    sites
        .prints(&format!("-c {LOST} replication link {shared} --yes"), "")
        .await?;

    let tag = json!({"KeyId": shared, "Tags": [{"TagKey": "app", "TagValue": "orders"}]});
    sites.expect(OWNER, "TagResource", tag, "{}").await?;

    // The partner needs the linked record, and the fingerprint of the imported material.
    sites.await_delivery(LOST, SUCCESSOR).await?;
    sites.kill(LOST)?;
    Box::pin(imports::stop_in_the_outage(&sites, &imported)).await?;
    sites.promote().await?;
    let late = Box::pin(imports::import_at_the_successor(&sites, &imported)).await?;
    let new = sites.create_used_key(STAND_IN, "alias/new").await?;
    Box::pin(change_aliases(&sites, &old.arn, &new.arn, &shared)).await?;
    sites
        .call(STAND_IN, "DeleteAlias", json!({"AliasName": "alias/doomed"}))
        .await?;
    let scheduled = sites.call(STAND_IN, "ScheduleKeyDeletion", on(&doomed)).await?;
    assert_eq!(scheduled["KeyState"], "PendingDeletion");
    sites
        .expect(
            STAND_IN,
            "CreateKey",
            json!({"MultiRegion": true}),
            "UnsupportedOperation",
        )
        .await?;

    let mut keys = sites.list(STAND_IN, "Keys", "KeyArn").await?;
    assert_eq!(
        keys,
        arns(&[&old.arn, &doomed, &new.arn, &shared, &imported.arn, &late.arn])
    );
    let aliases = sites.list(STAND_IN, "Aliases", "AliasArn").await?;
    let names = ["imported", "late", "moved", "new", "old", "shared", "unprotected"];
    let expected = names.map(|name| format!("arn:aws:kms:{LOST}:{ACCOUNT}:alias/{name}"));
    assert_eq!(aliases, BTreeSet::from(expected));
    Box::pin(search_keys(&sites, &keys, &new.arn)).await?;
    sites
        .expect(PARTNER, "Encrypt", encrypt("alias/new"), &own)
        .await?;
    Box::pin(authorize_in_the_addressed_region(&sites, &new.arn)).await?;

    sites.cluster.bring_up_region(LOST).await?;
    sites
        .expect(OWNER, "Decrypt", new.decrypt.clone(), &new.arn)
        .await?;
    sites
        .expect(OWNER, "DescribeKey", on(&doomed), "PendingDeletion")
        .await?;
    for route in [OWNER, STAND_IN] {
        Box::pin(manage_before_the_failback(&sites, route, &new.arn)).await?;
    }

    Box::pin(imports::continue_at_the_owner(&sites, &imported, &late)).await?;

    sites.fail_back().await?;
    Box::pin(imports::stay_at_the_owner(&sites, &[imported, late])).await?;
    keys.insert(unprotected);
    assert_eq!(sites.list(OWNER, "Keys", "KeyArn").await?, keys);
    assert_eq!(sites.list(OWNER, "Aliases", "AliasArn").await?, aliases);
    sites
        .expect(OWNER, "DescribeKey", on(&doomed), "PendingDeletion")
        .await?;
    sites.assert_two_copies([OWNER, STAND_IN], &[old, new]).await?;
    sites.cluster.passed();
    Ok(())
}

/// The console's search finds the same `keys` as a plain listing, and not the successor's own `alias/new`.
async fn search_keys(sites: &Sites, keys: &BTreeSet<String>, new: &str) -> anyhow::Result<()> {
    let all = sites.call(STAND_IN, "ListKeys", json!({"Search": {}})).await?;
    let entries = all["Keys"].as_array().context("no list")?;
    let described = entries
        .iter()
        .filter_map(|entry| entry["Details"]["KeyMetadata"]["Arn"].as_str());
    assert_eq!(
        described.map(str::to_owned).collect::<BTreeSet<_>>(),
        *keys,
        "{all}"
    );

    let found = sites
        .call(STAND_IN, "ListKeys", json!({"Search": {"Text": "new"}}))
        .await?;
    assert_eq!(found["Total"], 1, "{found}");
    assert_eq!(found["Keys"][0]["KeyArn"], new);
    assert_eq!(
        found["Keys"][0]["Details"]["Aliases"],
        json!(["alias/moved", "alias/new"])
    );
    Ok(())
}

/// Leaves `alias/moved` on the new key.
async fn change_aliases(sites: &Sites, old: &str, new: &str, shared: &str) -> anyhow::Result<()> {
    let moved = |key: &str| json!({"AliasName": "alias/moved", "TargetKeyId": key});
    sites.call(STAND_IN, "CreateAlias", moved(old)).await?;
    sites.call(STAND_IN, "UpdateAlias", moved(new)).await?;
    assert_eq!(
        sites.call(STAND_IN, "Encrypt", encrypt("alias/moved")).await?["KeyId"],
        new
    );

    let taken = json!({"AliasName": "alias/shared", "TargetKeyId": new});
    let unprotected = |key: &str| json!({"AliasName": "alias/unprotected", "TargetKeyId": key});
    sites
        .expect(STAND_IN, "UpdateAlias", unprotected(new), "AlreadyExists")
        .await?;
    for request in [
        moved(old),
        moved(shared),
        taken,
        unprotected(new),
        unprotected(shared),
    ] {
        sites
            .expect(STAND_IN, "CreateAlias", request, "AlreadyExists")
            .await?;
    }
    Ok(())
}

/// A user who may act only in the successor's own region gains nothing, and one of the lost region loses nothing.
async fn authorize_in_the_addressed_region(sites: &Sites, key: &str) -> anyhow::Result<()> {
    for (region, is_allowed) in [(SUCCESSOR, false), (LOST, true)] {
        let user = signer(
            until("the new home", SETTLED, || async {
                new_user(&sites.cluster, SUCCESSOR, region)
            })
            .await?,
        );
        let policy = json!({"Version": "2012-10-17", "Statement": [
            {"Effect": "Allow", "Action": "kms:*", "Resource": "*", "Condition": {"StringEquals": {"aws:RequestedRegion": region}}},
            {"Effect": "Allow", "Action": "kms:*", "Resource": key},
        ]});
        let document = format!("PolicyDocument={policy}");
        let name = format!("UserName={region}");
        iam(
            &sites.cluster,
            SUCCESSOR,
            &["PutUserPolicy", &name, "PolicyName=region", &document],
        )?;

        let client = AwsClient::new(&sites.cluster, SUCCESSOR, 0)?.signing_for(LOST);
        let taken = json!({"AliasName": "alias/new", "TargetKeyId": key});
        for (operation, request) in [
            ("ListKeys", json!({})),
            ("CreateAlias", taken),
            // The policy locks the caller out, so no key is created.
            (
                "CreateKey",
                json!({"Policy": r#"{"Statement":{"Effect":"Deny","Principal":"*","Action":"kms:*","Resource":"*"}}"#}),
            ),
        ] {
            let response = client.kms(&user, operation, &request).await?;
            let is_denied = response["__type"] == "AccessDeniedException";
            assert_eq!(
                is_denied, !is_allowed,
                "{operation} by the user of {region}: {response}"
            );
        }
    }
    Ok(())
}

/// The owner has returned, but the successor is still the key's primary. The owner checks a call against its own copy
/// before it forwards it, so each change must reach that copy before the next.
async fn manage_before_the_failback(sites: &Sites, route: Route, key: &str) -> anyhow::Result<()> {
    disputes::deny(sites, route, key, "kms:Sign").await?;
    let alias = json!({"AliasName": "alias/brief", "TargetKeyId": key});
    sites.call(route, "CreateAlias", alias).await?;
    sites.expect(OWNER, "DescribeKey", on("alias/brief"), key).await?;
    sites
        .call(route, "DeleteAlias", json!({"AliasName": "alias/brief"}))
        .await?;

    for (operation, state) in [
        ("ScheduleKeyDeletion", "PendingDeletion"),
        ("CancelKeyDeletion", "Disabled"),
        ("EnableKey", "Enabled"),
    ] {
        sites.call(route, operation, on(key)).await?;
        let shown = format!(r#""KeyState":"{state}""#);
        sites.expect(OWNER, "DescribeKey", on(key), &shown).await?;
    }
    Ok(())
}

/// With this cause, `kmsctl` knows that no key was created, and asks the next partner.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn partner_reports_an_unmanaged_account_as_not_served() -> anyhow::Result<()> {
    let sites = Sites::start("successor_unmanaged").await?;
    sites.fail_over().await?;

    for command in ["keys create", "keys list", "aliases list"] {
        let refusal = format!(
            "{:?}",
            sites.kmsctl(&format!("-c {SUCCESSOR} --for-region {LOST} {command}"))
        );
        assert!(
            refusal.contains("for protected accounts") && refusal.contains("nothing was changed"),
            "{command}: {refusal}"
        );
    }
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn restored_site_gets_the_successors_keys() -> anyhow::Result<()> {
    let mut sites = Sites::start("successor_restore").await?;
    sites.protect_both().await?;
    let old = sites.create_used_key(OWNER, "alias/old").await?;
    let backup = sites.cluster.folder().join("owner.backup").display().to_string();
    sites
        .cluster
        .kmsctl(&["-c", LOST, "backup", "create", "--out", &backup])?;

    sites.fail_over().await?;
    let new = sites.create_used_key(STAND_IN, "alias/new").await?;

    let first = sites.replace_owners_node()?;
    restore_on(&sites.cluster, LOST, &first, ["--from", &backup]).await?;
    sites.pair_with_owner().await?;
    sites
        .prints(
            &format!("-c {SUCCESSOR} disaster readmit {LOST} --reason test --yes"),
            "",
        )
        .await?;
    sites
        .expect(OWNER, "Decrypt", new.decrypt.clone(), &new.arn)
        .await?;
    sites.fail_back().await?;

    sites.assert_two_copies([OWNER, STAND_IN], &[old, new]).await?;
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn recreated_site_lists_all_keys_or_none() -> anyhow::Result<()> {
    Box::pin(recreate(Sites::start("successor_recreate").await?, 20)).await
}

/// The new site adopts the old resolution, and must not conclude from it that it need not wait for its partner.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn recreated_site_waits_for_a_partner_that_was_once_lost() -> anyhow::Result<()> {
    let sites = Sites::start("successor_drill").await?;
    let drill = format!("-c {LOST} disaster promote --lost {SUCCESSOR} --although-it-answers --yes");
    sites.prints(&drill, "").await?;
    sites
        .prints(
            &format!("-c {LOST} disaster status -o json"),
            r#""Returned": true"#,
        )
        .await?;

    Box::pin(recreate(sites, 300)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn site_that_replaces_one_that_was_never_lost_lifts_its_fence() -> anyhow::Result<()> {
    let mut sites = Sites::start("successor_never_lost").await?;
    sites
        .prints(&format!("-c {LOST} council dismiss {SUCCESSOR} --yes"), "")
        .await?;
    sites.kill(SUCCESSOR)?;
    for region in [LOST, WITNESS] {
        sites
            .prints(&format!("-c {region} region unpair {SUCCESSOR} --yes"), "")
            .await?;
    }

    plan_first(&mut sites.cluster, SUCCESSOR)?;
    sites.cluster.bring_up_region(SUCCESSOR).await?;
    for region in [LOST, WITNESS] {
        pair(&sites.cluster, region, SUCCESSOR)?;
    }
    sites
        .prints(&format!("-c {LOST} council admit {SUCCESSOR}"), "")
        .await?;

    sites
        .prints(&format!("-c {SUCCESSOR} council status"), WITNESS)
        .await?;
    sites
        .expect(PARTNER, "CreateKey", json!({}), "KeyMetadata")
        .await?;
    sites.cluster.passed();
    Ok(())
}

/// Loses the owner, creates keys at the successor until there are `count`, and re-creates the owner empty.
async fn recreate(mut sites: Sites, count: usize) -> anyhow::Result<()> {
    sites.protect_both().await?;
    let old = sites.create_used_key(OWNER, "alias/old").await?;
    sites.fail_over().await?;
    sites.dismiss_owner().await?;
    let new = sites.create_used_key(STAND_IN, "alias/new").await?;
    sites
        .expect(STAND_IN, "DescribeKey", on("alias/none"), "NotFound")
        .await?;

    for _ in 2..count {
        sites.call(STAND_IN, "CreateKey", json!({})).await?;
    }

    sites.replace_owners_node()?;
    sites.cluster.bring_up_region(LOST).await?;
    sites.pair_with_owner().await?;

    // The site has the callers' access keys before its admission, but must not look like an empty region.
    sites.prints(&format!("-c {LOST} accounts list"), ACCOUNT).await?;
    sites
        .prints(
            &format!("-c {LOST} access-keys list"),
            sites.caller.access_key_id(),
        )
        .await?;
    for (operation, request) in [
        ("ListKeys", json!({})),
        ("CreateKey", json!({})),
        ("DescribeKey", on(&old.arn)),
    ] {
        let response = sites.send(OWNER, operation, &request).await?;
        assert_eq!(
            response["__type"], "KeyUnavailableException",
            "{operation}: {response}"
        );
    }
    reported(&sites.cluster, "fenced", "recreated empty").await?;

    sites
        .prints(&format!("-c {SUCCESSOR} council admit {LOST}"), "")
        .await?;
    until("the re-created site to list its keys", SETTLED, || async {
        for route in [STAND_IN, OWNER] {
            let page = sites.call(route, "ListKeys", json!({"Limit": 1000})).await?;
            let listed = page["Keys"].as_array().map_or(0, Vec::len);
            assert_eq!(listed, count, "by {route:?}");
        }
        Ok(())
    })
    .await?;
    sites.fail_back().await?;
    sites.protect(LOST).await?;

    sites.assert_two_copies([OWNER, STAND_IN], &[old, new]).await?;
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn partner_of_another_name_replaces_a_dismissed_site() -> anyhow::Result<()> {
    let sites = start_with_spare_site().await?;
    sites.protect_both().await?;
    let old = sites.create_used_key(OWNER, "alias/old").await?;
    sites.fail_over().await?;
    let new = sites.create_used_key(STAND_IN, "alias/new").await?;
    sites.dismiss_owner().await?;
    remove_context(&sites.cluster, LOST)?;

    sites.cluster.bring_up_region(NEW_SITE).await?;
    for peer in [SUCCESSOR, WITNESS] {
        pair(&sites.cluster, peer, NEW_SITE)?;
    }
    sites
        .prints(&format!("-c {SUCCESSOR} council admit {NEW_SITE}"), "")
        .await?;

    let node = NodeName::new(SUCCESSOR, 1);
    let config = sites.cluster.node(&node).config();
    let text = fs::read_to_string(&config)?;
    fs::write(
        &config,
        text.replace(
            &stand_in(&[LOST, SUCCESSOR]),
            &stand_in(&[LOST, SUCCESSOR, NEW_SITE]),
        ),
    )?;
    sites.cluster.stop(&node)?;
    sites.cluster.bring_up_region(SUCCESSOR).await?;
    for region in [SUCCESSOR, NEW_SITE] {
        sites.protect(region).await?;
    }

    // The new site passes the calls that manage the region to the successor.
    let through_new_site = (NEW_SITE, LOST);
    sites
        .expect(through_new_site, "Decrypt", old.decrypt.clone(), &old.arn)
        .await?;
    let late = sites.create_used_key(through_new_site, "alias/late").await?;
    let listed = sites.list(through_new_site, "Keys", "KeyArn").await?;
    assert_eq!(listed, arns(&[&old.arn, &new.arn, &late.arn]));

    sites
        .assert_two_copies([STAND_IN, through_new_site], &[old, new, late])
        .await?;
    sites.cluster.passed();
    Ok(())
}

fn stand_in(regions: &[&str]) -> String {
    format!("[stand_in]\nregions = {regions:?}")
}

/// Removes a region from the configuration of `kmsctl`, whose status would otherwise report it as unreachable.
fn remove_context(cluster: &TestCluster, region: &str) -> anyhow::Result<()> {
    let mut config: toml::Table = fs::read_to_string(cluster.kmsctl_config())?.parse()?;
    config.insert("default_context".into(), SUCCESSOR.into());
    let contexts = config["contexts"].as_table_mut().context("no contexts")?;
    contexts.remove(region);
    Ok(fs::write(cluster.kmsctl_config(), config.to_string())?)
}

fn pair(cluster: &TestCluster, one: &str, other: &str) -> anyhow::Result<String> {
    cluster.kmsctl(&["-c", one, "region", "pair", "--with", other, "--mutual", "--yes"])
}

/// Like [`Sites::start`], with the files of a further site that has not started yet.
async fn start_with_spare_site() -> anyhow::Result<Sites> {
    let regions = [LOST, SUCCESSOR, WITNESS, NEW_SITE];
    let cluster = Sites::configure("successor_replace", &regions).await?;
    append_config(
        &cluster,
        &NodeName::new(NEW_SITE, 1),
        &stand_in(&[LOST, SUCCESSOR, NEW_SITE]),
    )?;

    for region in [LOST, SUCCESSOR, WITNESS] {
        cluster.bring_up_region(region).await?;
    }
    for (one, other) in [(LOST, SUCCESSOR), (LOST, WITNESS), (SUCCESSOR, WITNESS)] {
        pair(&cluster, one, other)?;
    }
    Sites::form_council(cluster).await
}

/// The successor's leader reaches a key only some time after the resolution, and callers must not notice that.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_can_be_managed_from_the_resolution_on() -> anyhow::Result<()> {
    let sites = Sites::start("managed_at_once").await?;
    sites.protect_both().await?;
    let tagged = sites.create_used_key(OWNER, "alias/tagged").await?.arn;
    let granted = sites.create_used_key(OWNER, "alias/granted").await?.arn;
    sites.await_delivery(LOST, SUCCESSOR).await?;
    sites.kill(LOST)?;

    // Until the resolution, the stand-in cannot forward the call.
    let first_answer = async |operation: &str, request: Value| {
        let deadline = Instant::now() + SETTLED;
        loop {
            let response = sites.send(STAND_IN, operation, &request).await?;
            let is_early = response["__type"] == "DependencyTimeoutException"
                && !response.to_string().contains("is moving");
            if !is_early || Instant::now() > deadline {
                return anyhow::Ok(response);
            }
        }
    };
    let tag = json!({"KeyId": tagged, "Tags": [{"TagKey": "a", "TagValue": "b"}]});
    let grantee = format!("arn:aws:iam::{ACCOUNT}:root");
    let grant = json!({"KeyId": granted, "GranteePrincipal": grantee, "Operations": ["Decrypt"]});

    let (tag, grant) = std::thread::scope(|scope| {
        let runtime = tokio::runtime::Handle::current();
        let sites = &sites;
        let promoting = scope.spawn(move || runtime.block_on(sites.promote()));
        let calls = async {
            tokio::try_join!(
                first_answer("TagResource", tag),
                first_answer("CreateGrant", grant)
            )
        };
        let answers = tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(calls));
        promoting
            .join()
            .expect("the failover does not panic")
            .and(answers)
    })?;
    assert!(tag["__type"].is_null(), "{tag}");
    assert!(grant["GrantId"].is_string(), "{grant}");

    sites.cluster.bring_up_region(LOST).await?;
    sites.fail_back().await?;
    sites
        .expect(OWNER, "ListResourceTags", on(&tagged), "TagValue")
        .await?;
    sites.expect(OWNER, "ListGrants", on(&granted), "Decrypt").await?;
    sites.cluster.passed();
    Ok(())
}
