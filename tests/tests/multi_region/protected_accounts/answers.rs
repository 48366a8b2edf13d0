//! A site's answers about keys cover its partner too, or name what they lack.

use super::{OWNER, PARTNER, Route, STAND_IN, Sites, WITNESS, disputes, encrypt, on};
use anyhow::{Context, ensure};
use kms_harness::aws_client::{AwsClient, signer};
use kms_harness::calls::{SETTLED, reported};
use kms_harness::cluster::ACCOUNT;
use kms_harness::deleted_keys::move_clocks;
use kms_harness::failover::{LOST, SUCCESSOR};
use kms_harness::faults::DAY_MS;
use kms_harness::wait::until;
use serde_json::{Value, json};

const MATERIAL: [u8; 32] = [7; 32];
const RETRYABLE: &str = "DependencyTimeoutException";

impl Sites {
    /// Creates a key in the protected account, and waits for its copy.
    async fn create_key_with_copy(&self, alias: &str, request: Value) -> anyhow::Result<String> {
        let key = self.create_key(OWNER, alias, request).await?;
        self.has_protection(OWNER, &key, "protected").await?;
        Ok(key)
    }

    async fn has_protection(&self, route: Route, key: &str, protection: &str) -> anyhow::Result<()> {
        let text = format!(r#""OutageProtection":"{protection}""#);
        self.expect(route, "DescribeKey", on(key), &text).await
    }

    /// Creates a multi-Region key with a replica in the partner, and returns its id. Only the primary gets imported material.
    async fn create_key_with_replica(&self, origin: &str) -> anyhow::Result<String> {
        let request = json!({"MultiRegion": true, "Origin": origin});
        let created = self.call(OWNER, "CreateKey", request).await?;
        let id = created["KeyMetadata"]["KeyId"].as_str().context("no id")?;
        if origin == "EXTERNAL" {
            self.import(OWNER, id, &MATERIAL).await?;
        }

        self.call(
            OWNER,
            "ReplicateKey",
            json!({"KeyId": id, "ReplicaRegion": SUCCESSOR}),
        )
        .await?;
        let state = if origin == "EXTERNAL" {
            "PendingImport"
        } else {
            "Enabled"
        };
        self.expect(PARTNER, "DescribeKey", on(id), state).await?;
        Ok(id.to_owned())
    }

    /// Moves the clocks, and waits until these sites have followed.
    async fn move_clocks(&self, sites: &[&str], offset_ms: i64) -> anyhow::Result<()> {
        for site in sites {
            move_clocks(&self.cluster, site, offset_ms).await?;
        }
        Ok(())
    }

    fn inventory(&self) -> anyhow::Result<Value> {
        Ok(serde_json::from_str(&self.kmsctl("keys inventory -o json")?)?)
    }

    async fn refusal(&self, operation: &str, request: Value) -> anyhow::Result<Value> {
        Ok(self.send(STAND_IN, operation, &request).await?["__type"].take())
    }
}

fn entry<'a>(inventory: &'a Value, arn: &str) -> anyhow::Result<&'a Value> {
    let mut keys = inventory["Keys"].as_array().into_iter().flatten();
    keys.find(|key| key["KeyArn"] == arn)
        .with_context(|| format!("no {arn} in {inventory}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn use_at_the_stand_in_counts_and_a_silent_site_is_named() -> anyhow::Result<()> {
    let sites = Sites::start("last_use").await?;
    sites.protect(LOST).await?;
    let tags = json!({"Tags": [{"TagKey": "team", "TagValue": "=orders"}]});
    let used = sites.create_key_with_copy("alias/used", tags).await?;
    let idle = sites.create_key_with_copy("alias/idle", json!({})).await?;
    sites.call(STAND_IN, "Encrypt", encrypt(&used)).await?;

    // The stand-in has not written the use to its log yet.
    let usage = sites.call(OWNER, "GetKeyLastUsage", on(&used)).await?;
    assert_eq!(usage["KeyLastUsage"]["Operation"], "Encrypt", "{usage}");
    assert!(usage["Gaps"].is_null(), "{usage}");
    sites
        .prints(&format!("-c {LOST} keys last-usage {idle}"), "last used never")
        .await?;

    // The partner's hidden copies are not listed as keys of its own.
    let inventory = sites.inventory()?;
    assert_eq!(inventory["Keys"].as_array().map(Vec::len), Some(2), "{inventory}");
    assert_eq!(inventory["Gaps"], json!([]));
    let row = entry(&inventory, &used)?;
    assert_eq!(row["Aliases"], json!(["alias/used"]));
    assert_eq!(row["Tags"], json!({"team": "=orders"}));
    assert_eq!(row["OutageProtection"], "protected");
    assert_eq!(row["LastOperation"], "Encrypt");
    assert_eq!(entry(&inventory, &idle)?["LastUse"], "never");

    let csv = sites.kmsctl(&format!("keys inventory --csv --account {ACCOUNT}"))?;
    assert_eq!(csv.lines().count(), 3, "{csv}");
    assert!(csv.contains(r#""alias/used","team==orders""#), "{csv}");
    let other = sites.kmsctl("keys inventory --csv --account 444455556666")?;
    assert_eq!(other.lines().count(), 1, "{other}");

    sites.kill(SUCCESSOR)?;
    let usage = sites.call(OWNER, "GetKeyLastUsage", on(&idle)).await?;
    assert!(usage["Gaps"][0].to_string().contains(SUCCESSOR), "{usage}");
    assert_ne!(usage["TrackingStartDate"], usage["KeyCreationDate"]);
    sites
        .prints(&format!("-c {LOST} keys last-usage {idle}"), "last used unknown")
        .await?;
    let inventory = sites.inventory()?;
    assert_eq!(entry(&inventory, &idle)?["LastUse"], "unknown");
    let gap = format!("{LOST} has listed only the protected keys of {SUCCESSOR}");
    assert!(inventory["Gaps"].to_string().contains(&gap), "{inventory}");

    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn inventory_continues_over_pages_and_at_another_site() -> anyhow::Result<()> {
    let sites = Sites::start("inventory_pages").await?;
    sites.protect(LOST).await?;

    // Large tags and descriptions end a page by its size, long before its number of keys.
    let tags = (0..50).map(|n| json!({"TagKey": format!("{n:0>128}"), "TagValue": "v".repeat(256)}));
    let request = json!({"Description": "d".repeat(8_192), "Tags": Vec::from_iter(tags)});
    let mut created = Vec::new();
    for _ in 0..90 {
        let key = sites.call(OWNER, "CreateKey", request.clone()).await?;
        created.push(key["KeyMetadata"]["Arn"].to_string());
    }
    created.sort();
    sites.await_delivery(LOST, SUCCESSOR).await?;

    let listed = || -> anyhow::Result<Vec<String>> {
        let inventory = sites.inventory()?;
        let keys = inventory["Keys"].as_array().context("no keys")?;
        Ok(keys.iter().map(|key| key["KeyArn"].to_string()).collect())
    };
    assert_eq!(listed()?, created);
    sites.kill(LOST)?;
    assert_eq!(listed()?, created);

    sites.cluster.passed();
    Ok(())
}

/// Refuses to disable a key that was used in the last day.
fn guarding_policy() -> String {
    let policy = json!({"Statement": [
        {"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "kms:*", "Resource": "*"},
        {"Effect": "Deny", "Principal": "*", "Action": "kms:DisableKey", "Resource": "*",
         "Condition": {"NumericLessThan": {"kms:TrailingDaysWithoutKeyUsage": "1"}}},
    ]});
    policy.to_string()
}

/// The copies are not linked, so only the owner's is scheduled for deletion, and only the owner can warn of it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn use_at_the_stand_in_guards_a_key_against_deletion() -> anyhow::Result<()> {
    let sites = Sites::start("guarded_by_use").await?;
    let key = sites.create_key_with_replica("AWS_KMS").await?;
    let guarded = sites.create_key_with_replica("AWS_KMS").await?;
    let idle = sites.create_key_with_replica("AWS_KMS").await?;
    for key in [&guarded, &idle] {
        let request = json!({"KeyId": key, "Policy": guarding_policy()});
        sites.call(OWNER, "PutKeyPolicy", request).await?;
    }

    // The creation of a key counts as a use, so the keys must be old.
    sites.move_clocks(&[LOST, SUCCESSOR], 3 * DAY_MS).await?;
    sites
        .prints(&format!("-c {LOST} keys disable {idle}"), "")
        .await?;
    for key in [&key, &guarded] {
        sites.kmsctl(&format!(
            "-c {SUCCESSOR} --for-region {LOST} data-key {key} --spec AES_256 -o json"
        ))?;
    }

    let refusal = sites.kmsctl(&format!("-c {LOST} keys disable {guarded}"));
    assert!(format!("{refusal:?}").contains("AccessDenied"), "{refusal:?}");

    sites.kmsctl(&format!("-c {LOST} keys schedule-deletion {key}"))?;
    reported(
        &sites.cluster,
        "deleting_needed_key",
        &format!("{LOST}:{ACCOUNT}:key/{key}"),
    )
    .await?;

    // Only the partner knows of this use. The guard does not cover the deletion, which therefore needs no answer.
    sites.kill(SUCCESSOR)?;
    let owner = AwsClient::new(&sites.cluster, LOST, 3 * DAY_MS)?;
    let refusal = owner.kms(&sites.caller, "DisableKey", &on(&guarded)).await?;
    assert_names_silent_site(&refusal, SUCCESSOR);
    sites.kmsctl(&format!("-c {LOST} keys schedule-deletion {guarded}"))?;

    sites.cluster.passed();
    Ok(())
}

fn assert_names_silent_site(refusal: &Value, site: &str) {
    let is_named = refusal.to_string().contains(&format!("no answer from {site}."));
    assert!(refusal["__type"] == RETRYABLE && is_named, "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn retired_site_is_named_but_blocks_nothing_for_ever() -> anyhow::Result<()> {
    let sites = Sites::start("retired_answers").await?;
    sites.protect(LOST).await?;
    let request = json!({"Policy": guarding_policy()});
    let key = sites.create_key_with_copy("alias/guarded", request).await?;
    sites.move_clocks(&[LOST, SUCCESSOR], 3 * DAY_MS).await?;
    let disable = async |offset_ms| {
        let client = AwsClient::new(&sites.cluster, SUCCESSOR, offset_ms)?.signing_for(LOST);
        client.kms(&sites.caller, "DisableKey", &on(&key)).await
    };

    // A lost owner may return with a recent use.
    sites.kill(LOST)?;
    let promote = format!("-c {SUCCESSOR} disaster promote --lost {LOST} --reason test --yes");
    sites.prints(&promote, "").await?;
    assert_names_silent_site(&disable(3 * DAY_MS).await?, LOST);

    // Once it is abandoned, the days count from its loss.
    for line in [
        format!("-c {SUCCESSOR} council dismiss {LOST} --reason test --yes"),
        format!("-c {SUCCESSOR} region unpair {LOST} --yes"),
        format!("-c {WITNESS} region unpair {LOST} --yes"),
    ] {
        sites.prints(&line, "").await?;
    }
    assert_eq!(disable(3 * DAY_MS).await?["__type"], "AccessDeniedException");
    sites.move_clocks(&[SUCCESSOR], 5 * DAY_MS).await?;
    let disabled = disable(5 * DAY_MS).await?;
    assert!(disabled["__type"].is_null(), "{disabled}");

    // The reports name the site and succeed, although the default context is still that site's.
    let inventory = sites.inventory()?;
    assert_eq!(entry(&inventory, &key)?["LastUse"], "unknown");
    assert!(inventory["Gaps"].to_string().contains(LOST), "{inventory}");
    let leaked = sites.caller.access_key_id();
    let unsearched = format!("the retired site {LOST} was not searched");
    for command in [
        "audit search --event DisableKey".to_owned(),
        format!("access-keys revoke {leaked} --reason test --yes"),
    ] {
        let printed = sites.kmsctl(&format!("-c {SUCCESSOR} -o json {command}"))?;
        assert!(printed.contains(&unsearched), "{command}: {printed}");
    }

    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn key_with_an_unusable_replica_is_at_risk() -> anyhow::Result<()> {
    const AT_RISK: &str = "at risk: unusable replica";
    let sites = Sites::start("unusable_replica").await?;
    let key = sites.create_key_with_replica("AWS_KMS").await?;
    sites.has_protection(OWNER, &key, "protected").await?;

    sites.call(PARTNER, "DisableKey", on(&key)).await?;
    sites.has_protection(OWNER, &key, AT_RISK).await?;
    sites
        .prints("status", &format!("lose {LOST}: 1 key stops (unusable replica)"))
        .await?;
    sites.call(PARTNER, "EnableKey", on(&key)).await?;
    sites.has_protection(OWNER, &key, "protected").await?;
    sites.call(PARTNER, "ScheduleKeyDeletion", on(&key)).await?;
    sites.has_protection(OWNER, &key, AT_RISK).await?;

    let imported = sites.create_key_with_replica("EXTERNAL").await?;
    sites.has_protection(OWNER, &imported, AT_RISK).await?;
    sites.prints("status -o json", r#""unusable replica": 2"#).await?;
    until("the replica to accept the material", SETTLED, || {
        sites.import(PARTNER, &imported, &MATERIAL)
    })
    .await?;
    sites.has_protection(OWNER, &imported, "protected").await?;

    // The replica's site alone knows the state of its copy.
    let replica = (LOST, SUCCESSOR);
    let described = sites.call(replica, "DescribeKey", on(&key)).await?;
    assert!(described["KeyMetadata"]["DescribedBy"].is_null(), "{described}");
    sites.kill(SUCCESSOR)?;
    let described = sites.call(replica, "DescribeKey", on(&key)).await?;
    assert_eq!(described["KeyMetadata"]["DescribedBy"], LOST, "{described}");

    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn successor_refuses_finally_and_names_what_it_lacks() -> anyhow::Result<()> {
    let sites = Sites::start("final_refusals").await?;
    sites.protect(LOST).await?;
    sites.protect(SUCCESSOR).await?;
    let stranger = signer(sites.cluster.create_administrator_at_home("444455556666").await?);
    let usable = sites.create_key_with_copy("alias/usable", json!({})).await?;
    let disabled = sites.create_key_with_copy("alias/disabled", json!({})).await?;
    let doomed = sites.create_key_with_copy("alias/doomed", json!({})).await?;
    let denied = sites.create_key_with_copy("alias/denied", json!({})).await?;
    let disabled_there = sites.create_key_with_replica("AWS_KMS").await?;
    let disabled_here = sites.create_key_with_replica("AWS_KMS").await?;

    let blob = sites.call(OWNER, "Encrypt", encrypt(&disabled)).await?["CiphertextBlob"].take();
    let decrypt = json!({"CiphertextBlob": blob});
    sites.call(OWNER, "DisableKey", on(&disabled)).await?;
    sites.call(OWNER, "DisableKey", on(&disabled_there)).await?;
    sites.call(PARTNER, "DisableKey", on(&disabled_here)).await?;
    sites.call(OWNER, "ScheduleKeyDeletion", on(&doomed)).await?;
    disputes::deny(&sites, OWNER, &denied, "kms:Encrypt").await?;
    sites.await_delivery(LOST, SUCCESSOR).await?;
    assert!(sites.call(OWNER, "ListKeys", json!({})).await?["Gaps"].is_null());

    // Before a failover, the owner may have enabled the key again.
    sites.kill(LOST)?;
    assert_eq!(sites.refusal("Decrypt", decrypt.clone()).await?, RETRYABLE);
    sites.promote().await?;

    let unknown = format!("arn:aws:kms:{LOST}:{ACCOUNT}:key/1234abcd-12ab-34cd-56ef-1234567890ab");
    let sign = json!({"KeyId": usable, "Message": "eA==", "SigningAlgorithm": "ECDSA_SHA_256"});
    let other_key = json!({"KeyId": usable, "CiphertextBlob": blob});
    for (operation, request, refusal) in [
        ("Decrypt", decrypt, "DisabledException"),
        ("Encrypt", encrypt(&doomed), "KMSInvalidStateException"),
        ("Encrypt", encrypt(&denied), "AccessDeniedException"),
        ("Sign", sign, "InvalidKeyUsageException"),
        ("Decrypt", other_key, "IncorrectKeyException"),
        ("Encrypt", encrypt(&disabled_there), "DisabledException"),
        ("Encrypt", encrypt(&disabled_here), RETRYABLE),
        ("Encrypt", encrypt(&unknown), RETRYABLE),
        ("Encrypt", encrypt("alias/unknown"), RETRYABLE),
    ] {
        sites.expect(STAND_IN, operation, request, refusal).await?;
    }
    let batch = json!({"KeyId": denied, "Items": [{"Plaintext": "eA=="}]});
    sites
        .expect(STAND_IN, "BatchEncrypt", batch, "AccessDeniedException")
        .await?;
    let over_grpc = sites.kmsctl(&format!(
        "-c {SUCCESSOR} --for-region {LOST} data-key {disabled} --spec AES_256 -o json"
    ));
    assert!(
        format!("{over_grpc:?}").contains("DisabledException"),
        "{over_grpc:?}"
    );

    // Another account cannot distinguish a key that exists from one that does not.
    let client = AwsClient::new(&sites.cluster, SUCCESSOR, 0)?.signing_for(LOST);
    for key in [&usable, &disabled, &unknown] {
        let response = client.kms(&stranger, "Encrypt", &encrypt(key)).await?;
        assert_eq!(response["__type"], RETRYABLE, "{response}");
    }

    let root = json!({"RetiringPrincipal": format!("arn:aws:iam::{ACCOUNT}:root")});
    for (operation, request) in [
        ("ListKeys", json!({})),
        ("ListKeys", json!({"Search": {}})),
        ("ListAliases", json!({})),
        ("ListRetirableGrants", root),
    ] {
        let gap = format!("that only the site {LOST} has are missing");
        sites.expect(STAND_IN, operation, request, &gap).await?;
    }

    // Neither an old nor a new key has a second copy until the owner is back.
    let new = sites.create_key(STAND_IN, "alias/new", json!({})).await?;
    for key in [&new, &usable] {
        sites
            .has_protection(STAND_IN, key, "at risk: no second copy")
            .await?;
    }
    sites.cluster.bring_up_region(LOST).await?;
    until("both keys to be protected", SETTLED, || async {
        let inventory = sites.inventory()?;
        for key in [&new, &usable] {
            ensure!(
                entry(&inventory, key)?["OutageProtection"] == "protected",
                "{inventory}"
            );
        }
        Ok(())
    })
    .await?;

    sites.cluster.passed();
    Ok(())
}
