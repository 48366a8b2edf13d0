//! A restore that may lose key material needs the operator's consent, whatever its source.

use super::{LOST, Scene, lose_all_disks, offline};
use kms_harness::calls::{any_kms, create_key};
use kms_harness::cluster::ACCOUNT;
use kms_harness::continuous_backup::{configure, stored_files, toggle_mount, wait_until_covered};
use kms_harness::imports::{import, prepare_import, rotate_now};
use kms_harness::kmip::{Client, add_client, enable};
use kms_harness::scratch::copy_folder;
use kms_harness::seals::{assert_fails, text};
use kms_kmip::requests::register_key;
use std::fs;
use std::path::{Path, PathBuf};

const CONSENT: &str = "--although-behind";

fn files_of(store: &Path) -> anyhow::Result<Vec<PathBuf>> {
    Ok([stored_files(store, "backup")?, stored_files(store, "segment")?].concat())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_store_or_newest_segments_stop_every_kind_of_restore() -> anyhow::Result<()> {
    let mut scene = Scene::plan("lost-keys", 1).await?;
    let [archive, file, survivor] =
        ["archive", "manual.backup", "old"].map(|name| scene.cluster.folder().join(name));
    let node = scene.cluster.nodes().remove(0);
    fs::create_dir(&archive)?;
    let store_section = scene.sections.clone();
    scene.sections += &format!("[audit]\narchive = {archive:?}\n");
    enable(&scene.cluster, &node)?;
    let mut scene = scene.start().await?;
    scene.cluster.create_administrator(ACCOUNT).await?;
    let kmip_client = add_client(&scene.cluster, "orders", "orders")?;

    // Each source has these two keys, but none of what follows.
    let mut kms = any_kms(&scene.cluster, LOST)?;
    let rotated = create_key(&mut kms, false).await?;
    let material = prepare_import(kms, &[7; 32]).await?;
    let imported = material.key_id.clone();
    scene
        .cluster
        .kmsctl(&["backup", "create", "--out", text(&file)])?;
    let data = scene.cluster.node(&node).data();
    scene.restart_after(|| copy_folder(&data, &survivor)).await?;
    wait_until_covered(&scene.cluster, LOST).await?;
    let kept = files_of(&scene.folder)?;

    let mut kms = any_kms(&scene.cluster, LOST)?;
    rotate_now(&mut kms, &rotated).await?;
    import(&mut kms, material).await?;
    let mut client = Client::connect(&scene.cluster, &node, &kmip_client).await?;
    let object = client.add(register_key(&[1; 32], &[])).await?;
    let created = scene.use_new_key().await?;
    drop(client);
    scene.cluster.stop_all()?;

    // Without an archive, nothing shows those keys.
    lose_all_disks(&mut scene.cluster, "")?;
    let restore = |arguments: &[&str]| offline(&scene.cluster, "restore", arguments);
    let sources = [["--from", text(&file)], ["--from-survivor", text(&survivor)]];
    let assert_unchecked = |reason: &str| {
        for source in sources {
            assert_fails(
                restore(&source),
                &["backup store cannot be checked", reason, CONSENT],
            );
        }
    };
    assert_unchecked("no [backup] section");
    configure(&scene.cluster, &store_section)?;
    toggle_mount(&scene.folder)?;
    assert_unchecked("may not be mounted");
    fs::remove_dir(&scene.folder)?;
    assert_unchecked(text(&scene.folder));
    fs::rename(scene.folder.with_extension("hidden"), &scene.folder)?;

    configure(&scene.cluster, &scene.sections[store_section.len()..])?;
    let verified = offline(&scene.cluster, "verify-backup", &["--newest"])?;
    assert!(!verified.contains(CONSENT), "{verified}");
    for newer in files_of(&scene.folder)?
        .iter()
        .filter(|file| !kept.contains(file))
    {
        fs::remove_file(newer)?;
    }

    // Consent to discard what follows a time does not cover what precedes it.
    let now = jiff::Timestamp::now().to_string();
    let lost = [
        "shows 4 key materials",
        &created,
        &rotated,
        &imported,
        &object,
        CONSENT,
    ];
    for source in [
        &["--from-newest"][..],
        &["--from-newest", "--until", &now, "--yes"],
        &sources[0],
    ] {
        assert_fails(restore(source), &lost);
    }

    toggle_mount(&archive)?;
    assert_fails(
        restore(&["--from-newest"]),
        &["audit archive cannot be checked", CONSENT],
    );
    toggle_mount(&archive)?;

    assert!(restore(&["--from-newest", CONSENT])?.contains(&created));
    scene.ciphertexts.pop();
    scene.check_restored().await
}
