//! No caller's plaintext and no key material appears in any node's files, logs or metrics. The test sends
//! known secrets (canaries) through nodes that log at debug level, and then searches for them.
//!
//! Generated key material and the wrapping, storage, HPKE and signing keys never leave the nodes in
//! plaintext, so this test cannot search for them. The test vectors of the crypto and storage crates show
//! that they are stored wrapped. The canaries are everything that is known outside the nodes: input to
//! encrypt, sign, MAC and import calls, data keys, data key pairs, shared secrets, random bytes, root keys
//! and TLS private keys.

mod key_types;

use kms_harness::calls::{CALL, any_kms, create_key, encrypt, replicate};
use kms_harness::canaries::{Canaries, pem_bytes};
use kms_harness::client::Kms;
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::ledger::{decrypt, within};
use kms_harness::summary::figure;
use kms_harness::test_cluster::TestCluster;
use kms_proto::kms::v1::*;
use sha2::{Digest, Sha256};
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

const REGION: &str = "us-east-1";
const OTHER: &str = "eu-west-1";
/// Layout of a root key file after the development marker: "CKMSROOT", version, provider, root key id, key,
/// and the SHA-256 of all preceding fields.
const ROOT_ID_AT: usize = 10;
const ROOT_KEY_AT: usize = 26;
const ROOT_FILE_BYTES: usize = 90;
const KEY_BYTES: usize = 32;
/// The bytes that precede the 32-byte scalar in a PKCS#8 P-256 key: version 1, and an OCTET STRING header.
const BEFORE_SCALAR: [u8; 5] = [0x02, 0x01, 0x01, 0x04, 0x20];
const TLS_KEY: &str = "a TLS private key";

fn contains(haystack: &[u8], needle: &[u8]) -> bool {
    haystack.windows(needle.len()).any(|window| window == needle)
}

/// Returns the 32 secret bytes of a root key file. To be sure of the layout, it verifies the file's checksum
/// and compares the key id with the one that the region reports.
fn root_key(cluster: &Cluster, region: &str) -> anyhow::Result<[u8; KEY_BYTES]> {
    let file = std::fs::read(cluster.folder().join(region).join("root.key"))?;
    let mark = file.len() - ROOT_FILE_BYTES;
    let file = &file[mark..];
    assert!(
        file.starts_with(b"CKMSROOT"),
        "the root key file has an unexpected layout"
    );
    let (covered, checksum) = file.split_at(ROOT_KEY_AT + KEY_BYTES);
    assert_eq!(Sha256::digest(covered).as_slice(), checksum);
    let hex: String = file[ROOT_ID_AT..ROOT_KEY_AT]
        .iter()
        .map(|b| format!("{b:02x}"))
        .collect();
    let shown = cluster.kmsctl(&["--context", region, "--output", "json", "region", "wrapping-keys"])?;
    assert!(
        shown.replace('-', "").contains(&hex),
        "{region} shows another root key than {hex}: {shown}"
    );
    Ok(*covered[ROOT_KEY_AT..].first_chunk().expect("a key has 32 bytes"))
}

/// Returns the private keys of all of the cluster's CAs, callers and nodes.
fn tls_keys(cluster: &Cluster) -> anyhow::Result<Vec<[u8; KEY_BYTES]>> {
    let mut files = Vec::new();
    files_below(cluster.folder(), &mut files)?;
    files.retain(|file| file.to_string_lossy().ends_with("-key.pem"));
    let scalar = |file: &PathBuf| {
        let der = pem_bytes(&std::fs::read_to_string(file)?);
        let at = der
            .windows(BEFORE_SCALAR.len())
            .position(|window| window == BEFORE_SCALAR);
        let key = at.and_then(|at| der[at + BEFORE_SCALAR.len()..].first_chunk());
        key.copied()
            .ok_or_else(|| anyhow::anyhow!("{} holds no P-256 key", file.display()))
    };
    files.iter().map(scalar).collect()
}

fn files_below(folder: &Path, files: &mut Vec<PathBuf>) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            files_below(&path, files)?
        } else {
            files.push(path)
        }
    }
    Ok(())
}

fn metrics_of(cluster: &Cluster) -> anyhow::Result<Vec<(String, Vec<u8>)>> {
    let mut all = Vec::new();
    for node in cluster.nodes() {
        let mut stream = std::net::TcpStream::connect(("127.0.0.1", cluster.port(&node, Endpoint::Metrics)))?;
        stream.set_read_timeout(Some(CALL))?;
        stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
        let mut text = Vec::new();
        stream.read_to_end(&mut text)?;
        anyhow::ensure!(contains(&text, b"kms_"), "{node} shows no metrics");
        all.push((format!("metrics of {node}"), text));
    }
    Ok(all)
}

/// Sends batches with items that succeed, items that fail, and items whose batch fails as a whole.
async fn generate_batch_canaries(kms: &mut Kms, key: &str, canaries: &mut Canaries) -> anyhow::Result<()> {
    let plaintext = format!("canary-item-{}", uuid::Uuid::new_v4()).into_bytes();
    canaries.add("the plaintext of an item", &plaintext);
    let items = [plaintext.clone(), plaintext.repeat(100)].map(|plaintext| BatchEncryptItem {
        plaintext,
        ..Default::default()
    });
    for key_id in [key, "alias/none", ""] {
        let request = BatchEncryptRequest {
            key_id: key_id.to_owned(),
            items: items.to_vec(),
            ..Default::default()
        };
        let response = kms.batch_encrypt(within(request, CALL)).await;
        assert_eq!(response.is_err(), key_id.is_empty());
    }
    let request = BatchGenerateDataKeyRequest {
        key_id: key.to_owned(),
        number_of_bytes: Some(33),
        items: vec![BatchGenerateDataKeyItem::default(); 3],
        ..Default::default()
    };
    for result in kms
        .batch_generate_data_key(within(request, CALL))
        .await?
        .into_inner()
        .results
    {
        canaries.add("a data key of a batch", result.plaintext());
        assert_eq!(decrypt(kms, result.ciphertext_blob()).await?, result.plaintext());
    }
    Ok(())
}

async fn generate_canaries(cluster: &Cluster, canaries: &mut Canaries) -> anyhow::Result<()> {
    let mut kms = any_kms(cluster, REGION)?;
    let key = create_key(&mut kms, true).await?;
    replicate(cluster, REGION, OTHER, &key).await?;
    for i in 0..20 {
        let plaintext = format!("canary-plaintext-{i}-{}", uuid::Uuid::new_v4()).into_bytes();
        canaries.add("a plaintext", &plaintext);
        let ciphertext = encrypt(&mut kms, &key, &plaintext).await?;
        assert_eq!(
            decrypt(&mut any_kms(cluster, OTHER)?, &ciphertext).await?,
            plaintext
        );
        // Refused calls must not leak either.
        let request = EncryptRequest {
            key_id: "alias/none".into(),
            plaintext: plaintext.clone(),
            ..Default::default()
        };
        assert!(kms.encrypt(within(request, CALL)).await.is_err());
        let mut long = plaintext.clone();
        long.resize(5_000, b'x');
        let request = EncryptRequest {
            key_id: key.clone(),
            plaintext: long,
            ..Default::default()
        };
        assert!(kms.encrypt(within(request, CALL)).await.is_err());
    }
    generate_batch_canaries(&mut kms, &key, canaries).await?;
    for _ in 0..20 {
        let request = GenerateDataKeyRequest {
            key_id: key.clone(),
            number_of_bytes: Some(33),
            ..Default::default()
        };
        let data_key = kms.generate_data_key(within(request, CALL)).await?.into_inner();
        canaries.add("a data key", &data_key.plaintext);
        assert_eq!(
            decrypt(&mut kms, &data_key.ciphertext_blob).await?,
            data_key.plaintext
        );
        let request = GenerateDataKeyWithoutPlaintextRequest {
            key_id: key.clone(),
            number_of_bytes: Some(33),
            ..Default::default()
        };
        let encrypted = kms
            .generate_data_key_without_plaintext(within(request, CALL))
            .await?
            .into_inner();
        canaries.add(
            "a data key made without plaintext",
            &decrypt(&mut kms, &encrypted.ciphertext_blob).await?,
        );
        let request = GenerateRandomRequest {
            number_of_bytes: Some(33),
            ..Default::default()
        };
        canaries.add(
            "random bytes",
            &kms.generate_random(within(request, CALL))
                .await?
                .into_inner()
                .plaintext,
        );
        let request = RotateKeyOnDemandRequest { key_id: key.clone() };
        drop(kms.rotate_key_on_demand(within(request, CALL)).await);
    }
    for region in [REGION, OTHER] {
        canaries.add_key("a root key", &root_key(cluster, region)?);
    }
    for key in tls_keys(cluster)? {
        canaries.add_key(TLS_KEY, &key);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_secret_is_in_any_file_log_or_metric() -> anyhow::Result<()> {
    let cluster = TestCluster::start_with("no-plaintext", &[REGION, OTHER], 3, |plan| {
        plan.log_filter = "debug,openraft=debug".to_owned();
    })
    .await?;
    let mut canaries = Canaries::default();
    generate_canaries(&cluster, &mut canaries).await?;
    key_types::generate_canaries(&cluster, &mut canaries).await?;
    for region in [REGION, OTHER] {
        cluster.kmsctl(&["--context", region, "region", "snapshot"])?;
    }
    back_up(&cluster)?;
    let searched = collect_node_output(&cluster)?;
    let bytes: usize = searched.iter().map(|(_, bytes)| bytes.len()).sum();
    for (place, content) in &searched {
        // TLS private keys are allowed in a node's `tls` folder. No other secret is.
        let belongs = place.contains("/tls/").then_some(TLS_KEY);
        assert_eq!(canaries.found_in(content, belongs), None, "in {place}");
    }
    // Check the search itself: it must find every encoding of every canary, and the root key in its own file.
    canaries.assert_each_can_be_found();
    let root_file = std::fs::read(cluster.folder().join(REGION).join("root.key"))?;
    assert!(canaries.found_in(&root_file, None).is_some());
    figure(
        "no plaintext",
        &format!(
            "{} places, {bytes} bytes searched for forms of {:?}",
            searched.len(),
            canaries.kinds()
        ),
    );
    cluster.passed();
    Ok(())
}

/// Adds to a node's folder a backup, a corrupt copy, a restored data folder, and the output of verifying and
/// restoring both files.
fn back_up(cluster: &Cluster) -> anyhow::Result<()> {
    let node = cluster.node(&cluster.nodes_of(REGION)[0]);
    let [file, damaged, restore_config] =
        ["a.backup", "damaged", "anew.toml"].map(|name| node.folder.join(name).display().to_string());
    let mut shown = cluster.kmsctl(&["--context", REGION, "backup", "create", "--out", &file])?;
    let mut bytes = std::fs::read(&file)?;
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&damaged, bytes)?;
    let config = std::fs::read_to_string(node.config())?;
    let config = config.replace("data_dir = \"data\"", "data_dir = \"restored\"");
    std::fs::write(&restore_config, config.replace("node_id = 1", "node_id = 9"))?;
    for (command, option) in [("verify-backup", None), ("restore", Some("--from"))] {
        for from in [&damaged, &file] {
            let mut kmsd = Command::new(&cluster.binaries().kmsd);
            let output = kmsd
                .args([command, "--config", &restore_config])
                .args(option)
                .arg(from)
                .output()?;
            let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
            assert_eq!(output.status.success(), from == &file, "{printed}");
            shown += &printed;
        }
    }
    anyhow::ensure!(node.folder.join("restored").exists(), "nothing was restored");
    std::fs::write(node.folder.join("said-of-backups"), shown)?;
    Ok(())
}

/// Stops the nodes, and returns their metrics and the contents of all their files.
fn collect_node_output(cluster: &Cluster) -> anyhow::Result<Vec<(String, Vec<u8>)>> {
    let mut searched = metrics_of(cluster)?;
    for node in cluster.nodes() {
        cluster.stop(&node)?;
        let mut files = Vec::new();
        files_below(&cluster.node(&node).folder, &mut files)?;
        anyhow::ensure!(
            files.len() > 10,
            "{node} has too few files to be a node: {files:?}"
        );
        for file in files {
            searched.push((file.display().to_string(), std::fs::read(&file)?));
        }
        let log = std::fs::read(cluster.node(&node).log())?;
        anyhow::ensure!(contains(&log, b"DEBUG"), "{node} does not log at debug level");
    }
    Ok(searched)
}
