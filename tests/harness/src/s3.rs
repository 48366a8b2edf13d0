//! A real S3-compatible server: SeaweedFS or MinIO, as one process on loopback.

use crate::certificates::{Authority, Subject, VALID_FOR};
use crate::files::{private_folder, write_private};
use crate::ports::PortBlock;
use crate::scratch::Scratch;
use crate::summary::skipped;
use anyhow::{Context, ensure};
use aws_credential_types::Credentials;
use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SigningSettings, sign,
};
use aws_sigv4::sign::v4::SigningParams;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper_util::rt::TokioIo;
use kms_object_store::{Settings, Store};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

/// The bucket that every server has.
pub const BUCKET: &str = "concord";
/// The region that requests are signed for.
pub const REGION: &str = "us-east-1";
/// The id of the administrator's access key.
pub const ACCESS_KEY_ID: &str = "S3ADMINISTRATOR";
/// The secret of the administrator's access key.
pub const SECRET_ACCESS_KEY: &str = "secret-of-the-s3-administrator";

/// The server starts in a few seconds on an idle machine, and much more slowly beside a compiler.
const READY_WITHIN: Duration = Duration::from_secs(180);
const READY_POLL: Duration = Duration::from_millis(200);

/// The port options of SeaweedFS. Each gets the port at its position in the block.
const PORTS: [&str; 8] = [
    "s3.port",
    "s3.port.grpc",
    "master.port",
    "master.port.grpc",
    "volume.port",
    "volume.port.grpc",
    "filer.port",
    "filer.port.grpc",
];

/// The offset of the port that serves S3 over TLS.
const TLS_PORT: u16 = PORTS.len() as u16;

/// The program that serves S3.
#[derive(Debug, Default, Clone, Copy)]
pub enum Product {
    /// SeaweedFS.
    #[default]
    SeaweedFs,
    /// MinIO, which only the long tier installs. Of the other options, it supports only `environment`.
    Minio,
}

/// Optional features of a server.
#[derive(Debug, Default)]
pub struct Options {
    /// The program to run.
    pub product: Product,
    /// Whether [`S3Server::endpoint`] uses TLS, with a private CA.
    pub tls: bool,
    /// The `-s3.config` file, or null. The administrator is added to its `identities`.
    pub s3_config: Value,
    /// The `-s3.iam.config` file, which defines the policies that identities name, or null.
    pub iam_config: Value,
    /// The server's environment variables. It inherits none.
    pub environment: Vec<(String, String)>,
}

/// A running server. Dropping it kills the process and, unless the test panics, removes its files.
#[derive(Debug)]
pub struct S3Server {
    program: PathBuf,
    options: Options,
    process: Option<Child>,
    ports: PortBlock,
    scratch: Scratch,
}

impl S3Server {
    /// Starts a server that has the empty bucket [`BUCKET`]. If SeaweedFS is not installed, reports `test` as
    /// skipped and returns `None`.
    ///
    /// # Errors
    /// Fails if the server exits or does not become ready.
    pub async fn start(test: &str) -> anyhow::Result<Option<Self>> {
        Self::start_with(test, Options::default()).await
    }

    /// Like [`Self::start`], with options.
    ///
    /// # Errors
    /// Fails if the server exits or does not become ready.
    pub async fn start_with(test: &str, options: Options) -> anyhow::Result<Option<Self>> {
        let (variable, name) = match options.product {
            Product::SeaweedFs => ("CONCORD_PROGRAMS", "weed"),
            Product::Minio => ("CONCORD_MINIO", "minio"),
        };
        let program = std::env::var_os(variable).map(|folder| Path::new(&folder).join(name));
        let Some(program) = program.filter(|program| program.is_file()) else {
            skipped(test, &format!("{variable} names no folder with {name}"));
            return Ok(None);
        };
        let mut server = Self {
            program: std::path::absolute(program)?,
            options,
            process: None,
            ports: PortBlock::take()?,
            scratch: Scratch::new("s3")?,
        };
        server.write_files()?;
        server.restart().await?;
        Ok(Some(server))
    }

    /// Kills the server, as a crash would.
    ///
    /// # Errors
    /// Fails if the process cannot be killed.
    pub fn stop(&mut self) -> anyhow::Result<()> {
        if let Some(mut process) = self.process.take() {
            process.kill()?;
            process.wait()?;
            // SeaweedFS creates these sockets whatever its options are. It may not have got that far.
            for (option, port) in PORTS.iter().zip(self.ports.base()..) {
                if let Some(part) = option.strip_suffix(".port.grpc") {
                    let _ = fs::remove_file(format!("/tmp/seaweedfs-{part}-grpc-{port}.sock"));
                }
            }
        }
        Ok(())
    }

    /// Starts the server again with the same ports and data, and waits until it stores objects.
    ///
    /// # Errors
    /// Fails if the server exits or does not become ready.
    pub async fn restart(&mut self) -> anyhow::Result<()> {
        self.stop()?;
        self.process = Some(self.command()?.spawn().context("cannot start the S3 server")?);
        let deadline = Instant::now() + READY_WITHIN;
        while let Err(error) = self.check_ready().await {
            let exit = self.process.as_mut().map(Child::try_wait).transpose()?.flatten();
            ensure!(
                exit.is_none() && Instant::now() < deadline,
                "the S3 server is not ready (exit status {exit:?}): {error:#}\n{}",
                self.log()
            );
            tokio::time::sleep(READY_POLL).await;
        }
        Ok(())
    }

    /// Suspends the server, so that connections are accepted but never answered.
    ///
    /// # Errors
    /// Fails if the server is not running.
    pub fn freeze(&self) -> anyhow::Result<()> {
        self.signal(Signal::SIGSTOP)
    }

    /// Resumes a suspended server.
    ///
    /// # Errors
    /// Fails if the server is not running.
    pub fn thaw(&self) -> anyhow::Result<()> {
        self.signal(Signal::SIGCONT)
    }

    /// The URL of the S3 API.
    pub fn endpoint(&self) -> String {
        if self.options.tls {
            format!("https://127.0.0.1:{}", self.ports.base() + TLS_PORT)
        } else {
            format!("http://127.0.0.1:{}", self.ports.base())
        }
    }

    /// Returns the `s3://` URL of a prefix in [`BUCKET`].
    pub fn url(&self, prefix: &str) -> String {
        format!("s3://{BUCKET}/{prefix}")
    }

    /// The administrator's access key, in the format of `~/.aws/credentials`.
    pub fn credentials_file(&self) -> PathBuf {
        self.file("credentials")
    }

    /// The `[object_store]` section for the administrator. More keys can be appended to it.
    pub fn section(&self) -> String {
        let mut section = format!(
            "[object_store]\nendpoint = \"{}\"\nregion = \"{REGION}\"\ncredentials_file = {:?}\n",
            self.endpoint(),
            self.credentials_file()
        );
        if self.options.tls {
            section += &format!("ca = {:?}\n", self.file("ca.pem"));
        }
        section
    }

    /// A file that contains [`Self::section`].
    pub fn settings_file(&self) -> PathBuf {
        self.file("object-store.toml")
    }

    /// Opens a prefix of [`BUCKET`] as the administrator.
    ///
    /// # Errors
    /// Fails if the prefix is invalid.
    pub fn store(&self, prefix: &str) -> anyhow::Result<Store> {
        let settings = Settings::load(&self.settings_file())?;
        Ok(Store::open(&self.url(prefix).parse()?, Some(&settings))?)
    }

    /// The folder in which the server keeps the objects.
    pub fn data_folder(&self) -> PathBuf {
        self.file("data")
    }

    /// The server's log so far.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.file("server.log")).unwrap_or_default()).into_owned()
    }

    /// Sends a request as the administrator, such as one that configures a bucket, and returns the response's
    /// body. `target` is the path and the query.
    ///
    /// # Errors
    /// Fails unless the status is a success.
    pub async fn request(
        &self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> anyhow::Result<String> {
        let host = format!("127.0.0.1:{}", self.ports.base());
        let headers = [headers, &[("host", host.as_str())]].concat();
        let (url, payload) = (
            format!("http://{host}{target}"),
            SignableBody::Bytes(body.as_bytes()),
        );
        let signable = SignableRequest::new(method, url, headers.iter().copied(), payload)?;
        let identity = Credentials::from_keys(ACCESS_KEY_ID, SECRET_ACCESS_KEY, None).into();
        let mut settings = SigningSettings::default();
        settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
        settings.percent_encoding_mode = PercentEncodingMode::Single;
        let parameters = SigningParams::builder()
            .identity(&identity)
            .region(REGION)
            .name("s3")
            .time(SystemTime::now())
            .settings(settings)
            .build()?;
        let (signature, _) = sign(signable, &parameters.into())?.into_parts();
        let mut request = http::Request::builder().method(method).uri(target);
        for (name, value) in headers.iter().copied().chain(signature.headers()) {
            request = request.header(name, value);
        }
        let request = request.body(Full::new(Bytes::from(body.to_owned())))?;

        let socket = tokio::net::TcpStream::connect(&host).await?;
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(socket)).await?;
        tokio::spawn(connection);
        let response = tokio::time::timeout(READY_WITHIN, sender.send_request(request)).await??;
        let status = response.status();
        let text = String::from_utf8_lossy(&response.into_body().collect().await?.to_bytes()).into_owned();
        ensure!(status.is_success(), "{method} {target}: {status} {text}");
        Ok(text)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }

    fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        let process = self.process.as_ref().context("the server is stopped")?;
        Ok(kill(Pid::from_raw(process.id().try_into()?), signal)?)
    }

    fn write_files(&self) -> anyhow::Result<()> {
        private_folder(&self.data_folder())?;
        let mut config = self.options.s3_config.clone();
        let mut identities = config["identities"].as_array().cloned().unwrap_or_default();
        identities.push(json!({
            "name": "test-administrator",
            "credentials": [{ "accessKey": ACCESS_KEY_ID, "secretKey": SECRET_ACCESS_KEY }],
            "actions": ["Admin", "Read", "Write", "List", "Tagging"],
        }));
        config["identities"] = identities.into();
        write_private(&self.file("s3.json"), config.to_string().as_bytes())?;
        write_private(
            &self.file("iam.json"),
            self.options.iam_config.to_string().as_bytes(),
        )?;
        write_credentials(&self.credentials_file(), ACCESS_KEY_ID, SECRET_ACCESS_KEY)?;
        write_private(&self.settings_file(), self.section().as_bytes())?;
        if self.options.tls {
            let authority = Authority::open_or_create(&self.file("authority"), "s3", "test")?;
            let subject = Subject {
                dns: "127.0.0.1",
                uri: "spiffe://test/s3".to_owned(),
                valid_for: VALID_FOR,
            };
            authority.issue(self.scratch.path(), "server", &subject)?;
            fs::copy(authority.certificate(), self.file("ca.pem"))?;
        }
        Ok(())
    }

    fn seaweedfs_command(&self) -> Command {
        let flags = "-logtostderr server -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -dir=data \
                     -master.peers=none -master.volumeSizeLimitMB=64 -volume.max=64 -volume.minFreeSpace=1MiB \
                     -filer -filer.localSocket=filer.sock \
                     -s3 -s3.config=s3.json -s3.port.iceberg=0 -s3.localSocket=s3.sock";
        let mut command = Command::new(&self.program);
        command.args(flags.split_whitespace());
        // By default, a bucket's first object creates seven volumes.
        command.env_clear().env("WEED_MASTER_VOLUME_GROWTH_COPY_1", "1");
        for (option, port) in PORTS.iter().zip(self.ports.base()..) {
            command.arg(format!("-{option}={port}"));
        }
        if !self.options.iam_config.is_null() {
            command.arg("-s3.iam.config=iam.json");
        }
        if self.options.tls {
            command.arg(format!("-s3.port.https={}", self.ports.base() + TLS_PORT));
            command.args(["-s3.cert.file=server.pem", "-s3.key.file=server-key.pem"]);
        }
        command
    }

    fn minio_command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command
            .args(["server", "data", "--address"])
            .arg(format!("127.0.0.1:{}", self.ports.base()))
            .env_clear()
            .env("MINIO_ROOT_USER", ACCESS_KEY_ID)
            .env("MINIO_ROOT_PASSWORD", SECRET_ACCESS_KEY)
            .envs(["MINIO_BROWSER", "MINIO_CALLHOME_ENABLE", "MINIO_UPDATE"].map(|name| (name, "off")));
        command
    }

    fn command(&self) -> anyhow::Result<Command> {
        let mut command = match self.options.product {
            Product::SeaweedFs => self.seaweedfs_command(),
            Product::Minio => self.minio_command(),
        };
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.file("server.log"))?;
        command
            .current_dir(self.scratch.path())
            .env("HOME", self.scratch.path())
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .envs(self.options.environment.iter().cloned())
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        Ok(command)
    }

    /// Creates the bucket if it is missing, and checks that an object can be written and read.
    async fn check_ready(&self) -> anyhow::Result<()> {
        let (bucket, probe) = (format!("/{BUCKET}"), format!("/{BUCKET}/ready"));
        if self.request("HEAD", &bucket, &[], "").await.is_err() {
            self.request("PUT", &bucket, &[], "").await?;
        }
        self.request("PUT", &probe, &[], &"x".repeat(4_096)).await?;
        self.request("GET", &probe, &[], "").await?;
        self.request("DELETE", &probe, &[], "").await.map(drop)
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        if self.stop().is_ok() && !std::thread::panicking() {
            self.scratch.passed();
        }
    }
}

/// Writes an access key to a private file in the format of `~/.aws/credentials`, replacing it atomically.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn write_credentials(file: &Path, id: &str, secret: &str) -> anyhow::Result<()> {
    let text = format!("[default]\naws_access_key_id = {id}\naws_secret_access_key = {secret}\n");
    write_private(file, text.as_bytes())
}
