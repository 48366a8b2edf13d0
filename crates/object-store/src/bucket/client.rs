//! Builds the S3 client of a bucket, and builds it again when the credentials or the CAs change.

use super::transport::Transport;
use crate::blocking::Threads;
use crate::{Error, Result, Settings};
use aws_credential_types::Credentials;
use http::Uri;
use http::header::{HeaderMap, HeaderValue, IF_NONE_MATCH};
use kms_client::{Authorities, Endpoint, read_aws_credentials};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, AwsCredential, Checksum};
use object_store::{ClientOptions, RetryConfig, StaticCredentialProvider};
use std::sync::{Arc, Mutex, PoisonError};

const CA_SETTING: &str = "object_store.ca";

/// The source of a bucket's clients. A client keeps its connections open between requests.
pub(super) struct Clients {
    settings: Settings,
    bucket: String,
    threads: Threads,
    newest: Mutex<Option<(Files, AmazonS3)>>,
}

/// The contents of the files that the settings name.
#[derive(PartialEq)]
struct Files {
    credentials: Credentials,
    authorities: Authorities,
}

impl Clients {
    pub(super) fn new(settings: &Settings, bucket: &str) -> Self {
        Self {
            settings: settings.clone(),
            bucket: bucket.to_owned(),
            threads: Threads::new(settings.timeout()),
            newest: Mutex::new(None),
        }
    }

    /// Returns a client for what the files contain now.
    pub(super) async fn current(self: &Arc<Self>) -> Result<AmazonS3> {
        let clients = Arc::clone(self);
        let refresh = move || {
            let files = Files::read(&clients.settings)?;
            let mut newest = clients.newest.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some((_, client)) = newest.as_ref().filter(|(known, _)| *known == files) {
                return Ok(client.clone());
            }
            let client = clients.build(&files, ClientOptions::new())?;
            *newest = Some((files, client.clone()));
            Ok(client)
        };
        self.threads.run(refresh).await
    }

    /// Returns a new client whose requests carry `If-None-Match: *`. The library has no other way to complete
    /// a multipart upload conditionally.
    pub(super) async fn conditional(self: &Arc<Self>) -> Result<AmazonS3> {
        let clients = Arc::clone(self);
        let build = move || {
            let headers = HeaderMap::from_iter([(IF_NONE_MATCH, HeaderValue::from_static("*"))]);
            let options = ClientOptions::new().with_default_headers(headers);
            clients.build(&Files::read(&clients.settings)?, options)
        };
        self.threads.run(build).await
    }

    fn build(&self, files: &Files, options: ClientOptions) -> Result<AmazonS3> {
        let settings = &self.settings;
        let credential = AwsCredential {
            key_id: files.credentials.access_key_id().to_owned(),
            secret_key: files.credentials.secret_access_key().to_owned(),
            token: files.credentials.session_token().map(str::to_owned),
        };
        let no_retries = RetryConfig {
            max_retries: 0,
            ..RetryConfig::default()
        };
        let url = settings.bucket_url(&self.bucket)?;
        let mut builder = AmazonS3Builder::new()
            // With credentials of its own, the library never looks for others.
            .with_credentials(Arc::new(StaticCredentialProvider::new(credential)))
            .with_region(&settings.region)
            .with_bucket_name(&self.bucket)
            // This makes the library use the endpoint as it is, whether the bucket is in its host or path.
            .with_virtual_hosted_style_request(true)
            .with_endpoint(&url)
            .with_disable_bulk_delete(true)
            .with_client_options(options)
            .with_retry(no_retries)
            .with_http_connector(Transport::new(files.endpoint(&url)?, settings.timeout()));
        if settings.send_checksums {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }

        // The library does not export the type that names these options.
        for (option, value) in [
            ("aws_server_side_encryption", &settings.server_side_encryption),
            ("aws_sse_kms_key_id", &settings.sse_kms_key_id),
        ] {
            if let Some(value) = value {
                let option = option.parse::<AmazonS3ConfigKey>().map_err(Error::invalid)?;
                builder = builder.with_config(option, value);
            }
        }
        builder.build().map_err(Error::invalid)
    }
}

/// Reads the files as a request would.
pub(crate) fn check_files(settings: &Settings) -> Result<()> {
    let files = Files::read(settings)?;
    if settings.uses_tls() {
        files.authorities.tls(CA_SETTING).map_err(Error::invalid)?;
    }
    Ok(())
}

impl Files {
    fn read(settings: &Settings) -> Result<Self> {
        let path = &settings.credentials_file;
        let credentials = read_aws_credentials(path, settings.profile.as_deref());
        let credentials = credentials.map_err(Error::invalid)?;
        // The client library panics if these cannot be the value of a header.
        let sent = [Some(credentials.access_key_id()), credentials.session_token()];
        if !sent
            .into_iter()
            .flatten()
            .flat_map(str::bytes)
            .all(|byte| byte.is_ascii_graphic())
        {
            return Err(Error::invalid(format!(
                "credentials file {} has a character that is not printable ASCII",
                path.display()
            )));
        }
        Ok(Self {
            credentials,
            authorities: Authorities::read(settings.ca.as_deref()).map_err(Error::invalid)?,
        })
    }

    fn endpoint(&self, url: &str) -> Result<Endpoint> {
        let url = url.parse::<Uri>().map_err(Error::invalid)?;
        Endpoint::from_url(&url, || {
            Ok(self.authorities.tls(CA_SETTING)?.with_no_client_auth())
        })
        .map_err(Error::invalid)
    }
}
