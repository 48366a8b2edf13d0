//! What a store of release 0.4.0 adds to its KMIP objects: the archived log, required backups, grants for
//! encapsulation, stand-in regions and the files of `kmsctl setup`.

use super::access::credentials_of;
use super::expected::{array, object, same, text};
use super::{EAST, Store, WEST, audit, kmip};
use anyhow::Context;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kms_harness::aws_client::AwsClient;
use kms_harness::calls::{SETTLED, any_kms, encrypt, kmsctl_json};
use kms_harness::cluster::Cluster;
use kms_harness::failover::GUEST_SESSIONS;
use kms_harness::hsm_region::refusal;
use kms_harness::names::NodeName;
use kms_harness::operators::Person;
use kms_harness::restore::{kmsd, restore_on};
use kms_harness::scratch::copy_folder;
use kms_harness::test_cluster::append_config;
use kms_harness::wait::until;
use serde_json::{Value, json};

pub(super) fn configure(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    let folder = cluster.folder().join("backups").join(&node.region);
    // No stored backup may expire, because the oldest ones have the deleted keys.
    append_config(
        cluster,
        node,
        &format!("[backup]\nfolder = {folder:?}\ncreate_folder = false\nkeep = 3650"),
    )?;
    append_config(
        cluster,
        node,
        &format!("[stand_in]\nregions = {:?}\n{GUEST_SESSIONS}", [EAST, WEST]),
    )?;
    kms_harness::kmip::enable(cluster, node)
}

/// Call it after the other checks of the store's contents, because it changes them.
pub(super) async fn check(cluster: &Cluster, store: &Store, expected: &Value) -> anyhow::Result<()> {
    for (event, records) in object(&expected["records"])? {
        audit::check_records(cluster, EAST, event, records)?;
    }
    check_aws_calls(cluster, store, expected).await?;
    check_waiting_key(cluster, &text(&expected["waiting"])).await?;
    kmip::check_recovery(cluster, expected).await?;
    check_roles(cluster, &expected["roles"])?;
    check_certificates(cluster, &expected["certificates"])
}

async fn check_aws_calls(cluster: &Cluster, store: &Store, expected: &Value) -> anyhow::Result<()> {
    let rights = &store.expected["rights"];
    let east = AwsClient::new(cluster, EAST, store.clock_offset_ms)?;
    let west = AwsClient::new(cluster, WEST, store.clock_offset_ms)?;

    let kem = &expected["kem"];
    let request = json!({ "KeyId": kem["key"], "SharedSecretCiphertextBlob": kem["blob"], "EncapsulationAlgorithm": "ML_KEM" });
    let response = east
        .kms(
            &credentials_of(&east, rights, "grantee").await?,
            "Decapsulate",
            &request,
        )
        .await?;
    assert_eq!(response["SharedSecret"], kem["secret"], "{response}");

    let guest = credentials_of(&west, rights, "role/night").await?;
    let form = [("content-type", "application/x-www-form-urlencoded")];
    let identity = east
        .raw(
            &guest,
            "sts",
            &form,
            "Action=GetCallerIdentity&Version=2011-06-15",
        )
        .await?;
    let arn = text(&expected["guest"]);
    let (role, _session) = arn.rsplit_once('/').context("the guest has no session")?;
    assert!(identity.contains(role), "{identity}");

    let administrator = credentials_of(&east, rights, "administrator").await?;
    let plaintext = STANDARD.encode(text(&expected["stand_in"][0]));
    let request = json!({ "KeyId": expected["stand_in"][1], "Plaintext": plaintext });
    let encrypted = east.kms(&administrator, "Encrypt", &request).await?;
    let request = json!({ "CiphertextBlob": encrypted["CiphertextBlob"] });
    let decrypted = west
        .signing_for(EAST)
        .kms(&administrator, "Decrypt", &request)
        .await?;
    assert_eq!(decrypted["Plaintext"], plaintext, "{decrypted}");
    same(
        "the key at the stand-in",
        &expected["stand_in"][1],
        &decrypted["KeyId"],
    )
}

/// The release created this key while its region's backup folder was missing.
async fn check_waiting_key(cluster: &Cluster, key: &str) -> anyhow::Result<()> {
    let use_key = || async { encrypt(&mut any_kms(cluster, WEST)?, key, b"kept").await };
    assert_eq!(refusal(use_key().await), "KeyUnavailableException");
    let backups = cluster.folder().join("backups");
    std::fs::rename(backups.join("unmounted"), backups.join(WEST))?;
    until("the backup store to have the key", SETTLED, use_key)
        .await
        .map(drop)
}

fn check_roles(cluster: &Cluster, expected: &Value) -> anyhow::Result<()> {
    for (name, statuses) in object(expected)? {
        let person = Person::new(cluster, if name == "second" { "operator" } else { name }, name)?;
        for (command, status) in ["accounts list", "audit search", "backup require on"]
            .iter()
            .zip(array(statuses)?)
        {
            let output = person.kmsctl(&format!("--context {EAST} {command}"))?;
            assert_eq!(json!(output.status.code()), *status, "{name}: {output:?}");
        }
    }
    Ok(())
}

fn check_certificates(cluster: &Cluster, expected: &Value) -> anyhow::Result<()> {
    let setup = cluster.folder().join("setup").display().to_string();
    let arguments = [
        "certificates",
        "list",
        &format!("{setup}/topology.toml"),
        &format!("--out={setup}/out"),
    ];
    let listed = kmsctl_json(cluster, EAST, &arguments)?;
    let shown = array(&listed["Certificates"])?
        .iter()
        .filter(|row| text(&row["File"]).starts_with(&setup))
        .map(|row| {
            (
                format!("{} {}", text(&row["Holder"]), text(&row["Kind"])),
                row["ExpiresAt"].clone(),
            )
        });
    same("certificates", expected, &shown.collect())
}

/// Restores us-east-1 from the release's scheduled backup and its log segments.
pub(super) async fn restore_archived_log(
    cluster: &Cluster,
    node: &NodeName,
    store: &Store,
) -> anyhow::Result<()> {
    copy_folder(&store.folder.join("backups"), &cluster.folder().join("backups"))?;
    let archive = &store.expected["level_12"]["archive"];
    let config = format!("--config={}", cluster.node(node).config().display());
    let backup = cluster
        .folder()
        .join(text(&archive["backup"]))
        .display()
        .to_string();
    let until = format!("--until-index={}", archive["index"]);
    let verified = kmsd(cluster, &["verify-backup", &config, &backup, &until])?;
    let counts = &archive["replayed"];
    for words in [
        format!("Replayed {} ", counts[0]),
        format!("decrypted {} keys and {} access keys", counts[1], counts[2]),
    ] {
        assert!(verified.contains(&words), "{verified}");
    }
    restore_on(cluster, EAST, node, ["--from-newest", "--replay"]).await
}
