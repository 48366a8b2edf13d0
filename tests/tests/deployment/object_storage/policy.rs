//! The manual's bucket policy, on a server that enforces it.

use super::block;
use kms_harness::s3::S3Server;
use kms_object_store::{ErrorKind, Settings, Store};

/// SeaweedFS lacks the condition keys of the first statement. The proxy in `recovery::backups` imitates that one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn manuals_bucket_policy_allows_uploads_of_any_size() -> anyhow::Result<()> {
    let Some(server) = S3Server::start("a bucket policy").await? else {
        return Ok(());
    };
    server
        .request("PUT", "/concord?policy=", &[], &block("### A bucket policy")?)
        .await?;
    let open = |encryption: Option<&str>| {
        let mut settings = Settings::load(&server.settings_file())?;
        settings.server_side_encryption = encryption.map(str::to_owned);
        let location = server.url(encryption.map_or("plain", |_| "encrypted"));
        anyhow::Ok(Store::open(&location.parse()?, Some(&settings))?)
    };

    for store in [open(None)?, open(Some("AES256"))?] {
        store.check_large_uploads("check").await?;
        for size in [1, 6 << 20] {
            let mut upload = store.upload(&size.to_string());
            upload.write(&vec![1; size]).await?;
            assert_eq!(Box::pin(upload.finish()).await?, size as u64);
        }
    }

    let error = open(Some("aws:kms"))?
        .create("other", "x".into())
        .await
        .unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Denied, "{error}");
    Ok(())
}
