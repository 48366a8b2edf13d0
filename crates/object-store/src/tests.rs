//! Tests of folders, settings and faulty servers. The cluster tests use a real S3 server.

mod faulty_server;

use crate::blocking::{THREADS_MAX, Threads};
use crate::upload::FILE_PART_BYTES;
use crate::{ErrorKind, Location, Settings, Store};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, SystemTime};

fn folder_store(folder: &Path) -> Store {
    Store::open(&Location::Folder(folder.to_owned()), None).unwrap()
}

fn settings(extra: &str) -> Settings {
    toml::from_str(&format!(
        "region = \"eu-west-1\"\ncredentials_file = \"c\"\n{extra}"
    ))
    .unwrap()
}

#[test]
fn locations_are_parsed_and_printed() {
    for (text, printed) in [
        ("s3://bucket", "s3://bucket"),
        ("s3://bucket/", "s3://bucket"),
        ("s3://my.bucket/a/b/", "s3://my.bucket/a/b"),
        ("/mnt/a b", "/mnt/a b"),
    ] {
        assert_eq!(text.parse::<Location>().unwrap().to_string(), printed);
    }
    for text in [
        "",
        "s3://",
        "s3:/bucket",
        "s3://Bucket",
        "s3://id:secret@bucket",
        "s3://bucket//a",
        "s3://bucket/../a",
        "https://host/bucket",
    ] {
        assert!(text.parse::<Location>().is_err(), "{text}");
    }
    let split = |text: &str| text.parse::<Location>().unwrap().split_name();
    assert_eq!(
        split("s3://bucket/a/b"),
        Some(("s3://bucket/a".parse().unwrap(), "b".to_owned()))
    );
    assert_eq!(split("s3://bucket"), None);
}

#[test]
fn bucket_is_named_in_the_host_or_the_path() {
    for (extra, bucket, url) in [
        ("", "keys", "https://keys.s3.eu-west-1.amazonaws.com"),
        ("", "my.keys", "https://s3.eu-west-1.amazonaws.com/my.keys"),
        (
            "endpoint = 'https://s3.test:8333/'",
            "keys",
            "https://s3.test:8333/keys",
        ),
        (
            "endpoint = 'https://s3.test'\npath_style = false",
            "keys",
            "https://keys.s3.test",
        ),
        ("endpoint = 'http://[::1]:9000'", "keys", "http://[::1]:9000/keys"),
        (
            "endpoint = 'http://s3.test'\nplain_beyond_loopback = true",
            "keys",
            "http://s3.test/keys",
        ),
    ] {
        assert_eq!(settings(extra).bucket_url(bucket).unwrap(), url);
    }
}

#[test]
fn invalid_settings_are_rejected_by_name() {
    for (extra, setting) in [
        ("endpoint = 's3.test:8333'", "endpoint"),
        ("endpoint = 'https://s3.test/bucket'", "endpoint"),
        ("endpoint = 'https://id:secret@s3.test'", "endpoint"),
        ("endpoint = 'http://s3.test'", "endpoint"),
        ("endpoint = 'http://127.0.0.1'\nca = 'ca.pem'", "ca"),
        ("endpoint = 'https://127.0.0.1'\npath_style = false", "path_style"),
        ("timeout_s = 0", "timeout_s"),
        ("server_side_encryption = 'sse-c'", "server_side_encryption"),
        ("sse_kms_key_id = 'k'", "sse_kms_key_id"),
        (
            "server_side_encryption = 'aws:kms'\nsse_kms_key_id = 'a b'",
            "sse_kms_key_id",
        ),
    ] {
        let (found, problem) = settings(extra).problem().unwrap();
        assert_eq!(found, format!("object_store.{setting}"), "{extra}");
        assert!(!problem.contains("secret"));
    }
}

#[test]
fn credentials_file_passed_as_settings_is_not_quoted() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "[default]\naws_secret_access_key = wJalrXUtnFEMI\n").unwrap();
    let error = Settings::load(file.path()).unwrap_err().to_string();
    assert!(error.contains("line 2") && !error.contains("wJalr"), "{error}");
}

#[tokio::test]
async fn names_cannot_leave_the_location() {
    let folder = tempfile::tempdir().unwrap();
    let store = folder_store(folder.path());
    for name in ["..", "../a", "a/../../b", "/a", "a//b", "a/", ".hidden", "a\0"] {
        let errors = [
            store.get(name, 1).await.unwrap_err(),
            store.get_range(name, 0..1).await.unwrap_err(),
            store.put(name, "x".into()).await.unwrap_err(),
            store.upload(name).finish().await.unwrap_err(),
            store.delete(name).await.unwrap_err(),
            store.list(name, None, 1).await.unwrap_err(),
            store.folders(name).await.unwrap_err(),
        ];
        assert!(
            errors.iter().all(|error| error.kind() == ErrorKind::Invalid),
            "{errors:?}"
        );
    }
}

#[tokio::test]
async fn missing_folder_is_not_mistaken_for_an_empty_one() {
    let parent = tempfile::tempdir().unwrap();
    let folder = parent.path().join("mount/archive");
    let store = folder_store(&folder);
    let errors = [
        store.list("a", None, 1).await.unwrap_err(),
        store.get("a", 1).await.unwrap_err(),
        store.create("a/b", "x".into()).await.unwrap_err(),
    ];
    assert!(
        errors.iter().all(|error| error.kind() == ErrorKind::Unreachable),
        "{errors:?}"
    );
    assert!(store.is_missing_folder().await.unwrap());
    store.create_folder().await.unwrap();
    store.create("a/b", "x".into()).await.unwrap();
    assert_eq!(
        fs::metadata(folder.join("a/b")).unwrap().permissions().mode() & 0o777,
        0o600
    );
}

#[tokio::test]
async fn unfinished_files_are_hidden_and_removed() {
    let folder = tempfile::tempdir().unwrap();
    let store = folder_store(folder.path());
    let file_count = || fs::read_dir(folder.path()).unwrap().count();
    let left_by_crash = fs::File::create(folder.path().join(".unfinished-old")).unwrap();
    left_by_crash.set_modified(SystemTime::UNIX_EPOCH).unwrap();

    let mut upload = store.upload("large");
    upload.write(&vec![1; FILE_PART_BYTES + 1]).await.unwrap();
    assert_eq!(file_count(), 1);
    assert_eq!(store.list("", None, 9).await.unwrap(), []);
    drop(upload);
    let removed = async {
        while file_count() > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), removed)
        .await
        .unwrap();
}

#[tokio::test]
async fn upload_cannot_finish_after_a_part_failed() {
    let parent = tempfile::tempdir().unwrap();
    let store = folder_store(&parent.path().join("mount"));
    let mut upload = store.upload("large");
    assert!(upload.write(&vec![1; FILE_PART_BYTES + 1]).await.is_err());
    store.create_folder().await.unwrap();
    assert!(upload.finish().await.is_err());
    assert_eq!(store.list("", None, 9).await.unwrap(), []);
}

#[tokio::test]
async fn hung_file_system_occupies_few_threads() {
    let threads = Threads::new(Duration::from_millis(20));
    let (started, mut releases) = (Arc::new(AtomicUsize::new(0)), Vec::new());
    for _ in 0..2 * THREADS_MAX {
        let (started, (release, released)) = (Arc::clone(&started), mpsc::channel::<()>());
        releases.push(release);
        let hang = move || {
            started.fetch_add(1, Ordering::Relaxed);
            Ok(released.recv().is_ok())
        };
        assert_eq!(
            threads.run(hang).await.unwrap_err().kind(),
            ErrorKind::Unreachable
        );
    }
    assert!(started.load(Ordering::Relaxed) <= THREADS_MAX);
}

/// A link to itself stands in for an IO error of a network mount.
#[tokio::test]
async fn unreadable_entry_fails_the_listing() {
    let folder = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink("loop", folder.path().join("loop")).unwrap();
    let store = folder_store(folder.path());
    assert!(store.list("", None, 9).await.is_err());
    assert!(store.folders("").await.is_err());
}
