//! The ordinary keys of a protected account, in two sites with a witness.

mod answers;
mod approvals;
mod credentials;
mod dismissal;
mod disputes;
mod grants;
mod histories;
mod imports;
mod majority;
mod restores;
mod sites;
mod successor;

use anyhow::{Context, ensure};
use kms_harness::calls::reported;
use kms_harness::cluster::{ACCOUNT, Endpoint};
use kms_harness::failover::{LOST, SUCCESSOR};
use kms_harness::kmip;
use kms_harness::names::NodeName;
use kms_harness::restore::restore_on;
use kms_kmip::requests::{name, register_key};
use serde_json::json;
use sites::{OWNER, PARTNER, Route, STAND_IN, Sites, WITNESS, encrypt, on};
use std::fs;
use tokio::net::TcpStream;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ordinary_key_is_copied_hidden_counted_and_released() -> anyhow::Result<()> {
    let sites = Sites::start("protected").await?;
    let key = sites.create_key(OWNER, "alias/app", json!({})).await?;
    let id = key.rsplit('/').next().context("no id")?;
    let ciphertext =
        json!({"CiphertextBlob": sites.call(OWNER, "Encrypt", encrypt(&key)).await?["CiphertextBlob"]});
    sites
        .create_key(OWNER, "alias/imported", json!({"Origin": "EXTERNAL"}))
        .await?;
    sites
        .prints("status", "lose us-east-1: 1 key stops (account not protected)")
        .await?;
    sites
        .prints("status -o json", r#""account not protected": 1, "imported": 1"#)
        .await?;
    sites.protect(LOST).await?;
    reported(&sites.cluster, "protection_incomplete", "only its partners").await?;
    sites.protect(SUCCESSOR).await?;
    sites
        .expect(
            OWNER,
            "DescribeKey",
            on(&key),
            r#""OutageProtection":"protected""#,
        )
        .await?;
    sites
        .expect(OWNER, "DescribeKey", on(&key), r#""MultiRegion":false"#)
        .await?;
    sites
        .expect(
            OWNER,
            "ReplicateKey",
            json!({"KeyId": key, "ReplicaRegion": SUCCESSOR}),
            "not a multi-region",
        )
        .await?;
    sites
        .expect(STAND_IN, "Decrypt", ciphertext.clone(), &key)
        .await?;

    // The partner's own callers see nothing of it, and have the same alias for themselves.
    assert_eq!(
        sites.call(PARTNER, "ListKeys", json!({})).await?["Keys"],
        json!([])
    );
    assert_eq!(
        sites.call(PARTNER, "ListAliases", json!({})).await?["Aliases"],
        json!([])
    );
    sites.expect(PARTNER, "DisableKey", on(id), "NotFound").await?;
    sites
        .expect(PARTNER, "Decrypt", ciphertext.clone(), "Exception")
        .await?;
    let own = sites.create_key(PARTNER, "alias/app", json!({})).await?;
    for (route, expected) in [
        (OWNER, &key),
        (STAND_IN, &key),
        (PARTNER, &own),
        ((LOST, SUCCESSOR), &own),
    ] {
        sites
            .expect(route, "Encrypt", encrypt("alias/app"), expected)
            .await?;
    }

    let grant = json!({"KeyId": key, "GranteePrincipal": format!("arn:aws:iam::{ACCOUNT}:root"), "Operations": ["Decrypt"]});
    sites.call(OWNER, "CreateGrant", grant).await?;
    sites
        .expect(
            OWNER,
            "DescribeKey",
            on(&key),
            r#""OutageProtection":"protected""#,
        )
        .await?;
    let scheduled = sites.call(PARTNER, "ScheduleKeyDeletion", on(&own)).await?;
    assert_eq!(scheduled["KeyState"], "PendingDeletion");
    sites
        .expect((LOST, SUCCESSOR), "Encrypt", encrypt(&own), "DependencyTimeout")
        .await?;
    reported(&sites.cluster, "deleting_needed_key", &own).await?;

    sites.kmsctl(&format!("-c {LOST} accounts unprotect {ACCOUNT} --yes"))?;
    sites
        .expect(STAND_IN, "Decrypt", ciphertext.clone(), "DependencyTimeout")
        .await?;
    sites.call(OWNER, "Decrypt", ciphertext).await?;
    sites
        .prints(
            &format!("-c {SUCCESSOR} audit search --event EraseProtectedCopy"),
            "EraseProtectedCopy",
        )
        .await?;
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn changes_need_no_partner_and_a_failback_keeps_their_disables() -> anyhow::Result<()> {
    let sites = Sites::start("protected_failover").await?;
    sites.protect(LOST).await?;
    let revoked = sites.create_key(OWNER, "alias/revoked", json!({})).await?;
    let kept = sites.create_key(OWNER, "alias/kept", json!({})).await?;
    disputes::create_user(&sites).await?;
    let adopted = sites.create_key(OWNER, "alias/adopted", json!({})).await?;
    let repeated = sites.create_key(OWNER, "alias/repeated", json!({})).await?;
    for alias in ["alias/revoked", "alias/kept", "alias/adopted", "alias/repeated"] {
        sites
            .expect(STAND_IN, "Encrypt", encrypt(alias), "CiphertextBlob")
            .await?;
    }

    sites.leave_owner_alone()?;
    let late = sites.create_key(OWNER, "alias/late", json!({})).await?;
    let policy = json!({"Statement": {"Sid": "Late", "Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "kms:*", "Resource": revoked}});
    sites
        .call(
            OWNER,
            "PutKeyPolicy",
            json!({"KeyId": revoked, "Policy": policy.to_string()}),
        )
        .await?;
    for key in [&adopted, &repeated] {
        disputes::deny(&sites, OWNER, key, "kms:Encrypt").await?;
    }
    disputes::restrict_user(&sites)?;
    sites.call(OWNER, "DisableKey", on(&revoked)).await?;
    sites.call(OWNER, "RotateKeyOnDemand", on(&late)).await?;
    sites
        .expect(OWNER, "DescribeKey", on(&revoked), "unconfirmed change")
        .await?;
    sites
        .expect(OWNER, "DescribeKey", on(&late), "delayed rotation")
        .await?;

    sites.swap_owner_for_others().await?;
    sites
        .prints(
            &format!("-c {SUCCESSOR} disaster promote --lost {LOST} --reason test --yes"),
            "",
        )
        .await?;
    sites.call(STAND_IN, "RotateKeyOnDemand", on(&kept)).await?;
    for key in [&adopted, &repeated] {
        disputes::deny(&sites, STAND_IN, key, "kms:DescribeKey").await?;
    }
    sites
        .expect(STAND_IN, "ListAliases", on(&kept), "alias/kept")
        .await?;
    let ciphertext = sites.call(STAND_IN, "Encrypt", encrypt("alias/kept")).await?["CiphertextBlob"].take();

    sites.cluster.bring_up_region(LOST).await?;
    sites
        .expect(STAND_IN, "Encrypt", encrypt(&revoked), "DisabledException")
        .await?;
    sites
        .expect(
            OWNER,
            "UpdateKeyDescription",
            json!({"KeyId": kept, "Description": "forwarded"}),
            "{}",
        )
        .await?;
    sites
        .call(OWNER, "DeleteAlias", json!({"AliasName": "alias/kept"}))
        .await?;
    reported(&sites.cluster, "protection_incomplete", "give-back").await?;
    Box::pin(disputes::settle_user(&sites)).await?;
    Box::pin(disputes::settle_at_successor(&sites, &adopted, &repeated)).await?;
    sites
        .prints(&format!("-c {SUCCESSOR} disaster give-back {LOST} --yes"), "")
        .await?;
    sites
        .expect(OWNER, "Encrypt", encrypt(&revoked), "DisabledException")
        .await?;
    sites
        .call(OWNER, "Decrypt", json!({"CiphertextBlob": ciphertext}))
        .await?;
    sites.call(OWNER, "ScheduleKeyDeletion", on(&kept)).await?;
    sites
        .expect(STAND_IN, "Encrypt", encrypt("alias/late"), &late)
        .await?;
    disputes::discard_after_failback(&sites, &revoked).await?;
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn witness_holds_no_secret_and_no_call_needs_it() -> anyhow::Result<()> {
    let sites = Sites::start("witness").await?;
    let cluster = &sites.cluster;
    sites.protect(LOST).await?;
    let files = kmip::add_client(cluster, "orders", "database")?;
    let use_everything = async |label: &str| {
        let alias = format!("alias/{label}");
        sites.create_key(OWNER, &alias, json!({})).await?;
        sites
            .expect(STAND_IN, "Encrypt", encrypt(&alias), "CiphertextBlob")
            .await?;
        sites.kmsctl(&format!("-c {LOST} keys create --replica {SUCCESSOR}"))?;
        let mut client = kmip::Client::connect(cluster, &NodeName::new(LOST, 1), &files).await?;
        ensure!(client.locate(&[name(label)]).await?.is_empty());
        client.add(register_key(&[7; 32], &[name(label)])).await
    };
    use_everything("before").await?;
    let key = sites
        .create_key(OWNER, "alias/shared", json!({"MultiRegion": true}))
        .await?;
    for line in [
        format!("-c {LOST} replicate {key} {WITNESS}"),
        format!("-c {WITNESS} accounts create 444455556666 --name other"),
        format!("-c {WITNESS} disaster promote --lost {LOST} --although-it-answers --dry-run"),
        format!(
            "-c {SUCCESSOR} disaster promote --lost {LOST} --to {WITNESS} --although-it-answers --dry-run"
        ),
    ] {
        let error = sites.kmsctl(&line).unwrap_err().to_string();
        assert!(error.contains("is a witness"), "{error}");
    }
    let user = format!("arn:aws:iam::{ACCOUNT}:user/database");
    for (context, command) in [(LOST, "add --reason test"), (WITNESS, "remove")] {
        let printed = sites.kmsctl(&format!("-c {context} blocks {command} {user} --all-regions"))?;
        assert!(
            printed.contains(LOST) && printed.contains(SUCCESSOR) && !printed.contains(WITNESS),
            "{printed}"
        );
    }

    // The witness has the same listeners in its configuration as the sites.
    for region in [SUCCESSOR, WITNESS] {
        let node = NodeName::new(region, 1);
        for port in [
            cluster.port(&node, Endpoint::Client),
            cluster.port(&node, Endpoint::Http),
            kmip::port(cluster, &node),
        ] {
            let is_open = TcpStream::connect(("127.0.0.1", port)).await.is_ok();
            assert_eq!(is_open, region != WITNESS, "port {port} of {region}");
        }
    }

    // Only the sites need backups.
    let status = reported(cluster, "backup_not_configured", LOST)
        .await?
        .to_string();
    assert!(
        !status.contains(&format!("No node of {WITNESS} is configured")),
        "{status}"
    );
    let metrics = kms_harness::metrics::metrics(cluster, &NodeName::new(WITNESS, 1))?;
    assert!(
        metrics
            .lines()
            .any(|line| line.starts_with("kms_region_witness") && line.ends_with(" 1"))
    );

    sites.kill(WITNESS)?;
    use_everything("after").await?;
    sites
        .prints("status", "It is a witness, so no call fails")
        .await?;

    // A restore reads a disk with its root key, and lists what it finds.
    sites.kill(SUCCESSOR)?;
    for region in [SUCCESSOR, WITNESS] {
        let config = cluster.node(&NodeName::new(region, 1)).config();
        let mut settings: toml::Table = fs::read_to_string(&config)?.parse()?;
        let disk = settings
            .insert("data_dir".into(), "thief".into())
            .context("no data_dir")?;
        settings.insert("node_id".into(), 2.into());
        let thief = config.with_file_name("thief.toml");
        fs::write(&thief, settings.to_string())?;
        let output = std::process::Command::new(&cluster.binaries().kmsd)
            .args(["restore", "--raft-address", "127.0.0.1:1", "--config"])
            .arg(thief)
            .arg("--from-survivor")
            .arg(config.with_file_name(disk.as_str().context("no path")?))
            .output()?;
        let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
        assert!(output.status.success(), "{printed}");
        for kind in [
            "enabled keys:",
            "active access keys:",
            "active accounts:",
            "users:",
        ] {
            assert_eq!(printed.contains(kind), region == SUCCESSOR, "{kind} {printed}");
        }
        assert_eq!(printed.contains(" 0 keys"), region == WITNESS, "{printed}");
    }

    let config = cluster.node(&NodeName::new(SUCCESSOR, 1)).config();
    fs::write(
        &config,
        format!("witness = true\n{}", fs::read_to_string(&config)?),
    )?;
    cluster.bring_up().await?;
    reported(cluster, "protection_incomplete", "created with witness = false").await?;
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn alias_of_an_unlinked_replica_works_while_both_regions_agree() -> anyhow::Result<()> {
    let sites = Sites::start("replica_alias").await?;
    let key = sites
        .create_key(OWNER, "alias/app", json!({"MultiRegion": true}))
        .await?;
    let replica = key.replace(LOST, SUCCESSOR);
    sites.kmsctl(&format!("-c {LOST} replicate {key} {SUCCESSOR} --wait"))?;
    sites
        .call(
            PARTNER,
            "CreateAlias",
            json!({"AliasName": "alias/app", "TargetKeyId": replica}),
        )
        .await?;
    sites
        .expect((LOST, SUCCESSOR), "Encrypt", encrypt("alias/app"), &replica)
        .await?;
    sites
        .expect(STAND_IN, "Encrypt", encrypt("alias/app"), &key)
        .await?;
    let other = sites.create_key(OWNER, "alias/other", json!({})).await?;
    for (target, expected) in [(&other, "DependencyTimeout"), (&key, &key)] {
        sites
            .call(
                OWNER,
                "UpdateAlias",
                json!({"AliasName": "alias/app", "TargetKeyId": target}),
            )
            .await?;
        sites
            .expect(STAND_IN, "Encrypt", encrypt("alias/app"), expected)
            .await?;
    }
    sites.kill(LOST)?;
    sites.call(STAND_IN, "Encrypt", encrypt("alias/app")).await?;
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_owner_gets_back_what_its_backup_lacks() -> anyhow::Result<()> {
    let mut sites = Sites::start("protected_restore").await?;
    let rotated = sites.create_key(OWNER, "alias/rotated", json!({})).await?;
    let revoked = sites.create_key(OWNER, "alias/revoked", json!({})).await?;
    let older_grant = grants::create(&sites, OWNER, &rotated, grants::ROOT).await?;
    let backup = sites
        .cluster
        .folder()
        .join("unprotected.backup")
        .display()
        .to_string();
    sites
        .cluster
        .kmsctl(&["-c", LOST, "backup", "create", "--out", &backup])?;

    sites.protect(LOST).await?;
    sites.protect(SUCCESSOR).await?;
    let late = sites.create_key(OWNER, "alias/late", json!({})).await?;
    sites.call(OWNER, "DisableKey", on(&revoked)).await?;
    sites.call(OWNER, "RevokeGrant", older_grant.named()).await?;
    let newer_grant = grants::create(&sites, OWNER, &rotated, grants::ROOT).await?;
    sites.call(OWNER, "RotateKeyOnDemand", on(&rotated)).await?;
    sites
        .expect(OWNER, "ListKeyRotations", on(&rotated), "ON_DEMAND")
        .await?;
    let mut ciphertexts = Vec::new();
    for alias in ["alias/rotated", "alias/late"] {
        let blob = sites.call(OWNER, "Encrypt", encrypt(alias)).await?["CiphertextBlob"].take();
        ciphertexts.push(json!({"KeyId": alias, "CiphertextBlob": blob}));
    }
    let protected = r#""OutageProtection":"protected""#;
    for key in [&rotated, &revoked, &late] {
        sites.expect(OWNER, "DescribeKey", on(key), protected).await?;
    }

    sites.kill(LOST)?;
    let first = sites.replace_owners_node()?;
    restore_on(&sites.cluster, LOST, &first, ["--from", &backup]).await?;
    let advice = reported(&sites.cluster, "fenced", LOST).await?.to_string();
    assert!(advice.contains(&format!("-c {LOST} recover")), "{advice}");
    sites.pair_with_owner().await?;
    sites
        .prints(
            &format!("-c {SUCCESSOR} disaster readmit {LOST} --reason test --yes"),
            "",
        )
        .await?;
    // Everything must be back by the time that the fence ends.
    sites
        .expect(OWNER, "Encrypt", encrypt(&rotated), "CiphertextBlob")
        .await?;
    assert_eq!(
        sites.send(OWNER, "Encrypt", &encrypt(&revoked)).await?["__type"],
        "DisabledException"
    );
    grants::ensure_listed(&sites, OWNER, &rotated, &[&newer_grant]).await?;
    for request in ciphertexts {
        sites.call(OWNER, "Decrypt", request).await?;
    }
    sites
        .prints(&format!("-c {SUCCESSOR} disaster give-back {LOST} --yes"), "")
        .await?;
    reported(&sites.cluster, "protection_incomplete", "only its partners").await?;
    sites.cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn keys_of_an_abandoned_owner_are_reported_until_it_is_recreated() -> anyhow::Result<()> {
    let mut sites = Sites::start("protected_recreate").await?;
    sites.protect(LOST).await?;
    sites.protect(SUCCESSOR).await?;
    let key = sites.create_key(OWNER, "alias/app", json!({})).await?;
    let blob = sites.call(OWNER, "Encrypt", encrypt(&key)).await?["CiphertextBlob"].take();
    let ciphertext = json!({"KeyId": "alias/app", "CiphertextBlob": blob});
    let grant = grants::create(&sites, OWNER, &key, grants::ROOT).await?;
    sites
        .expect(STAND_IN, "Decrypt", ciphertext.clone(), "Plaintext")
        .await?;

    sites.kmsctl(&format!(
        "-c {LOST} blocks add {ACCOUNT} --this-region --reason INC-4211"
    ))?;
    let list_copies = format!("-c {SUCCESSOR} blocks list");
    sites.prints(&list_copies, "INC-4211").await?;

    sites.kill(LOST)?;
    for line in [
        format!("-c {SUCCESSOR} disaster promote --lost {LOST} --reason test --yes"),
        format!("-c {SUCCESSOR} council dismiss {LOST} --reason test --yes"),
        format!("-c {SUCCESSOR} region unpair {LOST} --yes"),
        format!("-c {WITNESS} region unpair {LOST} --yes"),
    ] {
        sites.prints(&line, "").await?;
    }
    reported(&sites.cluster, "protection_incomplete", "no second copy").await?;
    sites.prints(&list_copies, "INC-4211").await?;
    assert!(sites.call(STAND_IN, "Decrypt", ciphertext.clone()).await.is_err());

    sites.replace_owners_node()?;
    sites.cluster.bring_up_region(LOST).await?;
    sites.pair_with_owner().await?;
    sites
        .prints(&format!("-c {SUCCESSOR} council admit {LOST}"), "")
        .await?;
    sites
        .prints(&format!("-c {LOST} blocks list"), "INC-4211")
        .await?;
    sites
        .prints(&format!("-c {LOST} blocks remove {ACCOUNT}"), "")
        .await?;
    sites.expect(OWNER, "Decrypt", ciphertext, "Plaintext").await?;
    sites.expect(OWNER, "ListGrants", on(&key), &grant.id).await?;
    sites
        .prints(&format!("-c {SUCCESSOR} disaster give-back {LOST} --yes"), "")
        .await?;
    sites
        .expect(OWNER, "ScheduleKeyDeletion", on(&key), "PendingDeletion")
        .await?;
    sites.cluster.passed();
    Ok(())
}
