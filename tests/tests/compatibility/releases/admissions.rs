//! Who can connect to a released store: its revoked keys and removed KMIP devices must stay refused.
//!
//! No configuration names the revocation lists of `kmsctl setup`, so a node can have them only from the store.

use super::Store;
use super::expected::{same, text};
use anyhow::Context;
use kms_harness::calls::CALL;
use kms_harness::certificates::CertificateFiles;
use kms_harness::client::Credentials;
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::files::write_private;
use kms_harness::kmip::Client;
use kms_harness::ledger::within;
use kms_harness::names::NodeName;
use kms_proto::admin::v1::GetKeyHierarchyRequest;
use kms_proto::admin::v1::admin_client::AdminClient;
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, Issuer, KeyPair, SanType};
use serde_json::json;
use std::fs;

const AUTHORITIES: &str = "setup/out/authorities";

/// Makes the nodes trust the admin CA and the KMIP CA of `kmsctl setup`, besides the cluster's own.
pub(super) fn trust_setup(cluster: &Cluster, store: &Store) -> anyhow::Result<()> {
    for name in ["admin-ca.pem", "kmip-ca.pem"] {
        let bundle = cluster.folder().join("ca").join(name);
        let trusted = fs::read_to_string(&bundle)?;
        let added = fs::read_to_string(store.folder.join(AUTHORITIES).join(name))?;

        if !trusted.contains(&added) {
            fs::write(bundle, trusted + added.as_str())?;
        }
    }
    Ok(())
}

pub(super) async fn check(cluster: &Cluster, store: &Store, region: &str) -> anyhow::Result<()> {
    let node = cluster.nodes_of(region).pop().context("the region has no node")?;
    let object = text(&store.expected["level_13"]["ids"]["imported"]);
    let kmip_admits = async |files: &CertificateFiles| {
        let get = async { Client::connect(cluster, &node, files).await?.get(&object).await };
        get.await.is_ok()
    };

    let kmip_uri = fs::read_to_string(
        store
            .folder
            .join(AUTHORITIES)
            .join("issued/kmip/orders/former-db/uri"),
    )?;
    let [kmip_revoked, kmip_new] = certify_keys(cluster, store, "kmip", kmip_uri.trim())?;
    let [admin_revoked, admin_new] = certify_keys(cluster, store, "admin", "spiffe://local/operator/gone")?;
    let device = |name| CertificateFiles::in_folder(&store.folder.join("callers"), name);

    let admitted = json!({
        "admin new key": admin_admits(cluster, &node, &admin_new).await?,
        "admin revoked key": admin_admits(cluster, &node, &admin_revoked).await?,
        "kmip new key": kmip_admits(&kmip_new).await,
        "kmip revoked key": kmip_admits(&kmip_revoked).await,
        "device": kmip_admits(&device("kmip-device")).await,
        "removed-device": kmip_admits(&device("kmip-removed-device")).await,
    });
    same(
        &format!("admissions in {region}"),
        &store.expected["level_13"]["admissions"],
        &admitted,
    )
}

async fn admin_admits(cluster: &Cluster, node: &NodeName, files: &CertificateFiles) -> anyhow::Result<bool> {
    let credentials = Credentials {
        identity: Some((&files.certificate, &files.key)),
        server_ca: &cluster.admin_ca(),
        server_name: "localhost",
    };
    let mut admin = AdminClient::new(credentials.lazy_channel(&cluster.address(node, Endpoint::Admin))?);

    let response = admin
        .get_key_hierarchy(within(GetKeyHierarchyRequest {}, CALL))
        .await;
    Ok(response.is_ok())
}

/// Issues two certificates to a revoked holder: one for the revoked key, and one for a new key. The stored
/// certificate would not do, because it is also refused once it has expired.
fn certify_keys(
    cluster: &Cluster,
    store: &Store,
    ca: &str,
    uri: &str,
) -> anyhow::Result<[CertificateFiles; 2]> {
    let read_key =
        |path: String| anyhow::Ok(KeyPair::from_pem(&fs::read_to_string(store.folder.join(path))?)?);

    let mut authority = CertificateParams::default();
    authority
        .distinguished_name
        .push(DnType::CommonName, format!("Concord KMS: {ca}"));
    authority
        .distinguished_name
        .push(DnType::OrganizationName, "Concord KMS");
    let issuer = Issuer::new(authority, read_key(format!("{AUTHORITIES}/{ca}-ca-key.pem"))?);

    let mut holder = CertificateParams::default();
    holder.subject_alt_names.push(SanType::URI(uri.try_into()?));
    holder
        .extended_key_usages
        .push(ExtendedKeyUsagePurpose::ClientAuth);

    let certify = |name: &str, key: KeyPair| {
        let files = CertificateFiles::in_folder(cluster.folder(), &format!("{ca}-{name}"));
        write_private(&files.key, key.serialize_pem().as_bytes())?;
        write_private(
            &files.certificate,
            holder.signed_by(&key, &issuer)?.pem().as_bytes(),
        )?;
        anyhow::Ok(files)
    };
    Ok([
        certify("revoked", read_key(format!("revoked/{ca}-key.pem"))?)?,
        certify("new", KeyPair::generate()?)?,
    ])
}
