//! Files as editors and shells save them, and callers' text on an operator's terminal.

use anyhow::Context;
use kms_harness::calls::{SETTLED, kmsctl_json};
use kms_harness::cluster::Cluster;
use kms_harness::programs::shell;
use kms_harness::restore::kmsd;
use kms_harness::seals::assert_fails;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use std::fs;
use std::path::Path;

const REGION: &str = "us-east-1";

/// Encodes text as Notepad's "UTF-8 with BOM" does.
fn notepad(text: &str) -> Vec<u8> {
    format!("\u{feff}{}", text.replace('\n', "\r\n")).into_bytes()
}

/// Encodes text as `>` does in Windows PowerShell.
fn powershell(text: &str) -> Vec<u8> {
    let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// Rewrites every PEM and TOML file below `folder`, keeping its mode.
fn save_all(folder: &Path, encode: fn(&str) -> Vec<u8>) -> anyhow::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            save_all(&path, encode)?;
        } else if path
            .extension()
            .is_some_and(|name| name == "pem" || name == "toml")
        {
            fs::write(&path, encode(&fs::read_to_string(&path)?))?;
        }
    }
    Ok(())
}

fn save(cluster: &Cluster, name: &str, bytes: &[u8]) -> anyhow::Result<String> {
    let path = cluster.folder().join(name);
    fs::write(&path, bytes)?;
    Ok(path.display().to_string())
}

fn create_key(cluster: &Cluster, options: &[&str]) -> anyhow::Result<String> {
    let created = kmsctl_json(cluster, REGION, &[&["keys", "create"], options].concat())?;
    Ok(created["KeyMetadata"]["KeyId"]
        .as_str()
        .context("a key id")?
        .to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn node_and_kmsctl_start_from_files_saved_on_windows() -> anyhow::Result<()> {
    for encode in [notepad, powershell] {
        let cluster = TestCluster::start("windows-files", &[REGION], 1).await?;
        let node = &cluster.nodes()[0];
        let key = create_key(&cluster, &[])?;
        cluster.stop(node)?;
        // The callers' CA comes first in a bundle, where a byte-order mark would hide it.
        let bundle = cluster.folder().join("bundle.pem");
        let authorities = [cluster.client_ca(), cluster.admin_ca()].map(fs::read_to_string);
        fs::write(&bundle, authorities.into_iter().collect::<Result<String, _>>()?)?;
        fs::rename(&bundle, cluster.client_ca())?;
        save_all(cluster.folder(), encode)?;
        let root_key = cluster.folder().join(REGION).join("root.key");
        fs::write(&root_key, [fs::read(&root_key)?, b"\r\n".to_vec()].concat())?;

        let config = cluster.node(node).config().display().to_string();
        kmsd(&cluster, &["check-config", "--files", "--config", &config])?;
        cluster.start(node)?;
        until("the key to be served", SETTLED, || async {
            cluster.kmsctl(&["keys", "describe", &key])
        })
        .await?;
        cluster.passed();
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn kmsctl_reads_policies_ciphertexts_and_exports_saved_on_windows() -> anyhow::Result<()> {
    let cluster = TestCluster::start("windows-inputs", &[REGION], 1).await?;
    let key = create_key(&cluster, &[])?;
    let policy = cluster.kmsctl(&["policy", "get", &key])?;
    let plaintext = save(&cluster, "plaintext", &notepad("kept\n"))?;
    let ciphertext = cluster.kmsctl(&["encrypt", &key, "--in", &plaintext])?;
    for encode in [notepad, powershell] {
        let file = save(&cluster, "policy.json", &encode(&policy))?;
        let other = create_key(&cluster, &["--policy", &file])?;
        let stored = cluster.kmsctl(&["policy", "get", &other])?;
        assert!(
            stored.split_whitespace().eq(policy.split_whitespace()),
            "{stored}"
        );

        let file = save(&cluster, "ciphertext.txt", &encode(&ciphertext))?;
        assert_eq!(
            cluster.kmsctl(&["decrypt", "--in", &file])?.as_bytes(),
            notepad("kept\n")
        );
    }
    let file = save(&cluster, "latin-1.json", b"{\n\"Id\": \"M\xfcller\"}")?;
    let error = create_key(&cluster, &["--policy", &file])
        .unwrap_err()
        .to_string();
    assert!(error.contains("line 2 is not UTF-8"), "{error}");

    let export = cluster.folder().join("export.jsonl").display().to_string();
    let signer = until("an export with a signature", SETTLED, || async {
        drop(fs::remove_file(&export));
        let exported = cluster.kmsctl(&["audit", "export", "--out", &export, "--output", "json"])?;
        let exported: serde_json::Value = serde_json::from_str(&exported)?;
        let signer = exported["Trails"][0]["SignedBy"][0].as_str();
        signer.map(str::to_owned).context("the trail is not signed yet")
    })
    .await?;
    assert_fails(cluster.kmsctl(&["audit", "verify", &export]), &["--signed-by"]);

    let verify = || cluster.kmsctl(&["audit", "verify", &export, "--signed-by", &signer]);
    let report = verify()?;
    let lines = fs::read_to_string(&export)?;
    fs::write(&export, notepad(&format!("{lines}\n")))?;
    assert_eq!(verify()?, report);
    fs::write(&export, powershell(&lines))?;
    let error = verify().unwrap_err().to_string();
    assert!(error.contains("the file is UTF-16"), "{error}");
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn control_characters_in_callers_text_do_not_reach_the_terminal() -> anyhow::Result<()> {
    const TEXT: &str = "pay\u{202e}llor\u{9b}2J\u{2066}";
    let cluster = TestCluster::start("controls", &[REGION], 1).await?;
    let key = create_key(&cluster, &["--description", TEXT])?;
    cluster.kmsctl(&["keys", "update-description", &key, TEXT])?;
    let described = kmsctl_json(&cluster, REGION, &["keys", "describe", &key])?;
    assert_eq!(described["KeyMetadata"]["Description"], TEXT);
    let outputs = [
        cluster.kmsctl(&["keys", "describe", &key])?,
        cluster.kmsctl(&["keys", "describe", &key, "--output", "json"])?,
        cluster.kmsctl(&["audit", "search", "--changes", "--output", "json"])?,
    ];
    for output in outputs {
        assert!(output.contains("pay\\u202ellor"), "{output}");
        assert!(!output.contains(['\u{202e}', '\u{9b}', '\u{2066}']), "{output:?}");
    }
    cluster.passed();
    Ok(())
}

/// Runs a command that must fail, and returns what it prints.
async fn refusal(cluster: &Cluster, command: &str) -> anyhow::Result<String> {
    let config = cluster.kmsctl_config();
    let script = format!("export KMSCTL_CONFIG={config:?}\nif {command} 2>&1; then exit 1; fi");
    shell(cluster.folder(), &script).await
}

#[tokio::test(flavor = "multi_thread")]
async fn mistaken_file_is_refused_unread_and_briefly() -> anyhow::Result<()> {
    let cluster = TestCluster::start("mistaken-files", &[REGION], 1).await?;
    fs::File::create(cluster.folder().join("huge"))?.set_len(2 << 30)?;
    save(&cluster, "long", "x".repeat(200_000).as_bytes())?;
    save(&cluster, "log", "not a record\n".repeat(5_000).as_bytes())?;
    let verify = format!("kmsctl audit verify --signed-by {}", "0".repeat(64));

    for command in [
        "kmsctl keys create --policy huge",
        "kmsctl iam CreatePolicy PolicyName=p PolicyDocument=@huge",
        "kmsctl migrate apply huge",
        "kmsctl setup huge --out out",
        "kmsctl --config huge keys list",
        "kmsctl backup verify s3://bucket/name --object-store huge",
        "kmsd check-config --config huge",
        "kmsd dev --seed huge",
        &format!("{verify} huge"),
    ] {
        let printed = refusal(&cluster, command).await?;
        assert!(printed.contains("exceeds the limit of"), "{command}: {printed}");
    }

    for (command, cause) in [
        ("kmsctl setup long --out out", "line 1"),
        ("kmsctl --config long keys list", "line 1"),
        ("kmsd check-config --config long", "line 1"),
        ("kmsd dev --seed long", "line 1"),
        (&format!("{verify} log"), "are not audit records"),
    ] {
        let printed = refusal(&cluster, command).await?;
        assert!(printed.len() < 1_000, "{command} prints {} bytes", printed.len());
        assert!(printed.contains(cause), "{command}: {printed}");
    }
    cluster.passed();
    Ok(())
}
