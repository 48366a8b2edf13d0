//! The keys of a released store: their metadata, and the ciphertexts, signatures and MACs that the release
//! produced.

use super::expected::{array, assert_contains, bytes, object, same, text};
use super::{EAST, WEST};
use anyhow::Context;
use kms_harness::aws_profiles::OTHER_ACCOUNT;
use kms_harness::calls::{CALL, any_kms, kmsctl_json, rotation_reaches};
use kms_harness::certificates::{Subject, VALID_FOR};
use kms_harness::client::{Credentials, Kms};
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::ledger::{decrypt, within};
use kms_harness::names::NodeName;
use kms_proto::kms::v1::*;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The message that every store's signatures and MACs cover.
const MESSAGE: &[u8] = b"kept";

/// Checks that a region has exactly the expected keys, and that everything the release produced with them
/// still works.
pub(super) async fn check_region(cluster: &Cluster, region: &str, expected: &Value) -> anyhow::Result<()> {
    // A replica that awaits its adoption is listed, but the store has no description of it.
    let adoptions = expected["level_13"]["adoptions"][region]
        .as_object()
        .into_iter()
        .flatten();
    let undescribed: Vec<String> = adoptions
        .filter(|(_, key)| key["State"] == "AwaitingAdoption")
        .filter_map(|(arn, _)| Some(arn.split_once('/')?.1.to_owned()))
        .collect();
    let described = &expected[if region == EAST { "east" } else { "west" }];
    check_keys(cluster, region, described, &undescribed).await?;

    for used in array(&expected["uses"])? {
        if used["region"] == region {
            check_use(cluster, used)
                .await
                .with_context(|| format!("{} with {}", used["do"], used["key"]))?;
        }
    }
    Ok(())
}

/// Checks that a region has exactly these keys, and describes those in `expected` as the release did.
pub(super) async fn check_keys(
    cluster: &Cluster,
    region: &str,
    expected: &Value,
    undescribed: &[String],
) -> anyhow::Result<()> {
    let keys = object(expected)?;
    let request = within(ListKeysRequest::default(), CALL);
    let listed = any_kms(cluster, region)?.list_keys(request).await?.into_inner();
    let listed: BTreeSet<&String> = listed.keys.iter().map(|key| &key.key_id).collect();
    assert_eq!(
        listed,
        keys.keys().chain(undescribed).collect(),
        "the keys of {region}"
    );
    for (id, key) in keys {
        check_key(cluster, region, id, key)
            .await
            .with_context(|| format!("key {id} in {region}"))?;
    }
    Ok(())
}

async fn check_key(cluster: &Cluster, region: &str, id: &str, expected: &Value) -> anyhow::Result<()> {
    let shown = kmsctl_json(cluster, region, &["keys", "describe", id])?;
    assert_contains("metadata", &expected["key"], &shown["KeyMetadata"])?;

    let mut kms = any_kms(cluster, region)?;
    let request = ListResourceTagsRequest {
        key_id: id.to_owned(),
        ..Default::default()
    };
    let tags = kms.list_resource_tags(within(request, CALL)).await?.into_inner();
    let tags: Vec<[String; 2]> = tags.tags.into_iter().map(|t| [t.tag_key, t.tag_value]).collect();
    same("tags", &expected["tags"], &serde_json::to_value(tags)?)?;

    let request = ListAliasesRequest {
        key_id: Some(id.to_owned()),
        ..Default::default()
    };
    let aliases = kms.list_aliases(within(request, CALL)).await?.into_inner();
    let aliases: Vec<String> = aliases.aliases.into_iter().map(|a| a.alias_name).collect();
    same("aliases", &expected["aliases"], &serde_json::to_value(aliases)?)?;

    if expected.get("rotation").is_some() {
        check_rotation(&mut kms, id, expected).await?;
    }
    if let Some(policy) = expected.get("policy") {
        let shown = kmsctl_json(cluster, region, &["policy", "get", id])?;
        same("policy", policy, &shown["Policy"])?;
    }
    if let Some(grants) = expected.get("grants") {
        let shown = kmsctl_json(cluster, region, &["grants", "list", id])?;
        assert_contains("grants", grants, &shown["Grants"])?;
    }
    Ok(())
}

async fn check_rotation(kms: &mut Kms, id: &str, expected: &Value) -> anyhow::Result<()> {
    let request = GetKeyRotationStatusRequest {
        key_id: id.to_owned(),
    };
    let status = kms
        .get_key_rotation_status(within(request, CALL))
        .await?
        .into_inner();
    let status = serde_json::json!([status.key_rotation_enabled, status.rotation_period_in_days]);
    same("rotation", &expected["rotation"], &status)?;
    let request = ListKeyRotationsRequest {
        key_id: id.to_owned(),
        ..Default::default()
    };
    let rotations = kms.list_key_rotations(within(request, CALL)).await?.into_inner();
    same(
        "rotations",
        &expected["rotations"],
        &rotations.rotations.len().into(),
    )
}

/// Decrypts a ciphertext, or verifies a signature or MAC, that the release produced.
pub(super) async fn check_use(cluster: &Cluster, used: &Value) -> anyhow::Result<()> {
    let region = used["region"].as_str().context("a region")?;
    let mut kms = any_kms(cluster, region)?;
    let key_id = text(&used["key"]);
    match used["do"].as_str() {
        Some("decrypt") => {
            let context: Option<BTreeMap<String, String>> = serde_json::from_value(used["context"].clone())?;
            let request = DecryptRequest {
                ciphertext_blob: Some(bytes(&used["blob"])?),
                encryption_context: context.unwrap_or_default(),
                key_id: Some(key_id),
                encryption_algorithm: used["algorithm"].as_str().map(str::to_owned),
                ..Default::default()
            };
            let decrypted = kms.decrypt(within(request, CALL)).await?.into_inner();
            anyhow::ensure!(
                decrypted.plaintext == bytes(&used["plain"])?,
                "the plaintext differs"
            );
        }
        Some("verify") => {
            let request = GetPublicKeyRequest {
                key_id: key_id.clone(),
                ..Default::default()
            };
            let shown = kms.get_public_key(within(request, CALL)).await?.into_inner();
            anyhow::ensure!(
                shown.public_key == bytes(&used["public"])?,
                "it has another public key"
            );
            let request = VerifyRequest {
                key_id,
                message: MESSAGE.to_vec(),
                signature: bytes(&used["signature"])?,
                signing_algorithm: text(&used["algorithm"]),
                ..Default::default()
            };
            let verified = kms.verify(within(request, CALL)).await?.into_inner();
            anyhow::ensure!(verified.signature_valid, "the signature is refused");
        }
        Some("mac") => {
            let request = VerifyMacRequest {
                key_id,
                message: MESSAGE.to_vec(),
                mac: bytes(&used["mac"])?,
                mac_algorithm: "HMAC_SHA_256".to_owned(),
                ..Default::default()
            };
            let verified = kms.verify_mac(within(request, CALL)).await?.into_inner();
            anyhow::ensure!(verified.mac_valid, "the MAC is refused");
        }
        other => anyhow::bail!("this test does not know the use {other:?}"),
    }
    Ok(())
}

/// Checks that the second account can decrypt its ciphertext and that the first account cannot.
pub(super) async fn check_other_account(cluster: &Cluster, other: &Value) -> anyhow::Result<()> {
    let (key_id, ciphertext) = (text(&other[0]), bytes(&other[1])?);
    let subject = Subject {
        dns: "localhost",
        uri: format!("spiffe://local/account/{OTHER_ACCOUNT}/user/administrator"),
        valid_for: VALID_FOR,
    };
    let folder = cluster.folder().join("callers");
    let files = cluster.authority("client")?.issue(&folder, "other", &subject)?;
    let credentials = Credentials {
        identity: Some((&files.certificate, &files.key)),
        server_ca: &cluster.client_ca(),
        server_name: "localhost",
    };
    let node = NodeName::new(EAST, 1);
    let mut kms = Kms::new(credentials.lazy_channel(&cluster.address(&node, Endpoint::Client))?);
    let decrypted = decrypt(&mut kms, &ciphertext)
        .await
        .with_context(|| format!("key {key_id} of account {OTHER_ACCOUNT}"))?;
    anyhow::ensure!(!decrypted.is_empty(), "the plaintext is empty");
    let stranger = decrypt(&mut cluster.kms(&node)?, &ciphertext).await;
    anyhow::ensure!(stranger.is_err(), "another account can decrypt it too");
    Ok(())
}

/// Checks that the regions still trust each other: a change to a primary key reaches its replica.
pub(super) async fn check_replication(cluster: &Cluster, expected: &Value) -> anyhow::Result<()> {
    let replicas = expected["west"].as_object().into_iter().flatten();
    let mut shared = replicas.filter(|(_, key)| key["key"]["MultiRegion"] == true);
    let (id, _) = shared.next().context("a replica")?;
    rotation_reaches(cluster, EAST, &NodeName::new(WEST, 1), id, 100).await
}
