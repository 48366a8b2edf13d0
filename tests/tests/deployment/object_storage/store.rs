//! A bucket and a folder keep the same contract, and a bucket's errors name their cause.

use anyhow::ensure;
use bytes::Bytes;
use kms_harness::calls::SETTLED;
use kms_harness::certificates::Authority;
use kms_harness::s3::{ACCESS_KEY_ID, Options, S3Server, SECRET_ACCESS_KEY, write_credentials};
use kms_harness::s3_proxy::S3Proxy;
use kms_harness::scratch::Scratch;
use kms_harness::wait::until;
use kms_object_store::{ErrorKind, Location, Settings, Store};
use std::fs;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const MIB: usize = 1 << 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn bucket_and_folder_keep_the_same_contract() -> anyhow::Result<()> {
    let options = Options {
        tls: true,
        ..Options::default()
    };
    let Some(server) = S3Server::start_with("object store", options).await? else {
        return Ok(());
    };
    let mut scratch = Scratch::new("object-store")?;
    let folder = Store::open(&Location::Folder(scratch.path().to_owned()), None)?;
    for store in [folder, server.store("some/prefix")?] {
        eprintln!("testing {}", store.location());
        check_contract(&store).await?;
        assert!(!store.ignores_conditions());
    }
    until("the abandoned upload to be aborted", SETTLED, || async {
        let uploads = server.request("GET", "/concord?uploads=", &[], "").await?;
        ensure!(!uploads.contains("<Upload>"), "{uploads}");
        Ok(())
    })
    .await?;
    Box::pin(check_object_lock(&server)).await?;
    Box::pin(check_errors(&server, scratch.path())).await?;
    scratch.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn server_that_ignores_conditions_keeps_the_contract() -> anyhow::Result<()> {
    let Some(server) = S3Server::start("ignored conditions").await? else {
        return Ok(());
    };
    let mut scratch = Scratch::new("ignored-conditions")?;
    let proxy = S3Proxy::start(&server).await?;
    proxy.change_rules(|rules| rules.ignores_conditions = true);

    let store = proxy.store(scratch.path(), "")?;
    check_contract(&store).await?;
    assert!(store.ignores_conditions());

    // A process that has just started knows nothing about the server.
    let restarted = proxy.store(scratch.path(), "")?;
    let error = restarted
        .create("large/contested", "other".into())
        .await
        .unwrap_err();
    assert_eq!(error.kind(), ErrorKind::AlreadyExists, "{error}");
    scratch.passed();
    Ok(())
}

pub(super) async fn check_contract(store: &Store) -> anyhow::Result<()> {
    Box::pin(check_small_objects(store)).await?;
    Box::pin(check_listings(store)).await?;
    Box::pin(check_large_objects(store)).await
}

async fn check_small_objects(store: &Store) -> anyhow::Result<()> {
    let name = "small/date=1+2";
    assert_eq!(store.get(name, 9).await.unwrap_err().kind(), ErrorKind::NotFound);
    store.create(name, "first".into()).await?;
    store.create(name, "first".into()).await?;
    for other in ["other", "1st", "first and more"] {
        let error = store.create(name, other.into()).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::AlreadyExists, "{error}");
    }
    assert_eq!(store.get(name, 5).await?, "first");
    assert_eq!(store.get(name, 4).await.unwrap_err().kind(), ErrorKind::TooLarge);
    for (range, expected) in [(1..3, "ir"), (3..9, "st"), (5..9, "")] {
        assert_eq!(store.get_range(name, range).await?, expected);
    }
    store.put(name, Bytes::new()).await?;
    assert_eq!(store.get(name, 0).await?, "");
    assert_eq!(store.get_range(name, 0..9).await?, "");
    store.delete(name).await?;
    store.delete(name).await?;
    assert_eq!(store.get(name, 9).await.unwrap_err().kind(), ErrorKind::NotFound);
    Ok(())
}

async fn check_listings(store: &Store) -> anyhow::Result<()> {
    for name in ["d", "a/x", "b/deep/x", "b/y", "c", "e"] {
        store.create(&format!("list/{name}"), name.into()).await?;
    }
    store.create("listing/other", "".into()).await?;
    // The subfolders fill the first pages of a listing with a small limit.
    for (after, limit, expected) in [
        (None, 9, &["c", "d", "e"][..]),
        (None, 1, &["c"]),
        (Some("c"), 1, &["d"]),
        (Some("cc"), 9, &["d", "e"]),
        (Some("e"), 9, &[]),
    ] {
        let entries = store.list("list", after, limit).await?;
        let names: Vec<&str> = entries.iter().map(|entry| entry.name.as_str()).collect();
        assert_eq!(names, expected, "after {after:?}");
        assert!(entries.iter().all(|entry| entry.bytes == 1));
    }
    let entries = store.list_starting_with("list", "d", 9).await?;
    assert_eq!(Vec::from_iter(entries.iter().map(|entry| &entry.name)), ["d"]);
    assert_eq!(store.folders("list").await?, ["a", "b"]);
    assert!(store.list("absent", None, 9).await?.is_empty());
    assert!(store.folders("absent").await?.is_empty());
    Ok(())
}

async fn check_large_objects(store: &Store) -> anyhow::Result<()> {
    // A bucket takes this in two parts. It ends exactly where a download's second read does.
    let contents: Vec<u8> = (0..=250).collect::<Vec<u8>>().repeat(MIB / 16)[..8 * MIB].to_vec();
    let mut upload = store.upload("large/whole");
    for piece in contents.chunks(70_001) {
        upload.write(piece).await?;
    }
    assert!(store.list("large", None, 9).await?.is_empty());
    upload.finish().await?;
    let mut read = Vec::new();
    store.reader("large/whole").await?.read_to_end(&mut read)?;
    assert!(read == contents, "{} bytes were read", read.len());

    let replace = async {
        let mut upload = store.upload("large/whole");
        upload.write(&contents[1..]).await?;
        upload.finish().await
    };
    assert_eq!(
        Box::pin(replace).await.unwrap_err().kind(),
        ErrorKind::AlreadyExists
    );
    store
        .upload("large/abandoned")
        .write(&contents[..6 * MIB])
        .await?;
    assert_eq!(store.list("large", None, 9).await?.len(), 1);

    // Another writer takes the name while the parts are being sent.
    let mut slower = store.upload("large/contested");
    slower.write(&contents[..6 * MIB]).await?;
    store.create("large/contested", "first".into()).await?;
    let error = Box::pin(slower.finish()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::AlreadyExists, "{error}");
    assert_eq!(store.get("large/contested", 5).await?, "first");
    Ok(())
}

/// Creates and opens the bucket `locked`, which retains every version for a day in compliance mode.
pub(super) async fn create_locked_bucket(server: &S3Server) -> anyhow::Result<Store> {
    let enable = [("x-amz-bucket-object-lock-enabled", "true")];
    server.request("PUT", "/locked", &enable, "").await?;
    let retention = "<ObjectLockConfiguration xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">\
                     <ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
                     <Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
    server
        .request("PUT", "/locked?object-lock=", &[], retention)
        .await?;
    let settings = Settings::load(&server.settings_file())?;
    Ok(Store::open(&"s3://locked".parse()?, Some(&settings))?)
}

/// A bucket with a default retention accepts uploads, and keeps a deleted object as an older version.
async fn check_object_lock(server: &S3Server) -> anyhow::Result<()> {
    let store = create_locked_bucket(server).await?;
    store.create("kept", "contents".into()).await?;
    store.delete("kept").await?;
    assert!(store.list("", None, 9).await?.is_empty());
    let versions = server.request("GET", "/locked?versions=", &[], "").await?;
    assert!(
        versions.contains("<Version>") && versions.contains("<DeleteMarker>"),
        "{versions}"
    );
    Ok(())
}

/// One store lives through every change of its files.
async fn check_errors(server: &S3Server, folder: &Path) -> anyhow::Result<()> {
    let mut settings = Settings::load(&server.settings_file())?;
    let (credentials, ca) = (folder.join("credentials"), folder.join("ca.pem"));
    let right_ca = settings.ca.replace(ca.clone()).unwrap();
    settings.credentials_file = credentials.clone();
    let store = Store::open(&server.url("").parse()?, Some(&settings))?;
    let expect = async |store: &Store, kind, text: &str| {
        let error = Box::pin(store.list("", None, 1)).await.unwrap_err();
        eprintln!("{error}");
        assert!(
            error.to_string().contains(text) && error.kind() == kind,
            "{error:?}"
        );
        assert!(!error.to_string().contains(SECRET_ACCESS_KEY));
    };
    expect(&store, ErrorKind::Invalid, "No such file").await;
    write_credentials(&credentials, "UNKNOWN", SECRET_ACCESS_KEY)?;
    let other = Authority::open_or_create(&folder.join("authority"), "other", "test")?;
    fs::copy(other.certificate(), &ca)?;
    expect(&store, ErrorKind::Unreachable, "invalid peer certificate").await;
    fs::copy(right_ca, &ca)?;
    expect(&store, ErrorKind::Denied, "InvalidAccessKeyId").await;
    write_credentials(&credentials, ACCESS_KEY_ID, SECRET_ACCESS_KEY)?;
    store.list("", None, 1).await?;
    let absent = Store::open(&"s3://absent".parse()?, Some(&settings))?;
    expect(&absent, ErrorKind::Other, "NoSuchBucket").await;
    fs::set_permissions(&credentials, fs::Permissions::from_mode(0o644))?;
    expect(&store, ErrorKind::Invalid, "has mode").await;
    Ok(())
}
