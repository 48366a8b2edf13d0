//! Hostile clients that run against the benchmark's node while normal callers are measured.

use http::{Request, StatusCode};
use kms_harness::aws_profiles::AwsCredentials;
use kms_harness::http_callers::{Call, Callers, Signed, Target};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// The number of connections that send nothing.
const IDLE: u64 = 10_000;
/// The number of connections that send one byte at a time.
const SLOW: u64 = 1_000;
/// The number of connections that send as fast as they can.
const FAST: u64 = 4;
/// The number of connections that send invalid tokens. Each sends one per `TOKEN_EVERY`.
const FLOODING: u64 = 50;
const TOKEN_EVERY: Duration = Duration::from_millis(10);
/// The pause between the bytes of a slow connection.
const BYTE_EVERY: Duration = Duration::from_secs(1);
/// The pause before a closed connection is reopened.
const AGAIN_AFTER: Duration = Duration::from_millis(50);
/// The pause before an idle connection is reopened. It is longer because there are so many.
const MANY_AGAIN_AFTER: Duration = Duration::from_secs(10);
/// The number of streams to reset on one connection, unless the node closes it first. They are sent in
/// batches of `STREAMS_AT_ONCE`.
const STREAMS_PER_CONNECTION: u32 = 10_000;
const STREAMS_AT_ONCE: u32 = 100;
const FLUSHED_AFTER: Duration = Duration::from_millis(1);
/// The size of an oversized body.
const LARGE_BYTES: u64 = 1 << 30;
/// The largest body that a node accepts, so that a request is not rejected for its length alone.
const ACCEPTED_BYTES: usize = 256 << 10;
const CHUNK_BYTES: usize = 64 << 10;

/// A kind of hostile behaviour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Abuse {
    /// Chunked bodies of 1 GiB, without a Content-Length.
    LargeBodies,
    /// 1,000 connections that send headers at one byte per second.
    SlowHeaders,
    /// 1,000 connections that send bodies at one byte per second.
    SlowBodies,
    /// 10,000 connections that send nothing.
    IdleConnections,
    /// HTTP/2 streams that are reset as soon as they are open.
    RapidResets,
    /// Signed JSON, nested as deeply as the body size limit allows.
    DeepJson,
    /// Signed bodies that are not UTF-8.
    InvalidUtf8,
    /// 5,000 invalid web identity tokens per second.
    BadTokens,
}

impl Abuse {
    /// All kinds.
    pub const ALL: [Self; 8] = [
        Self::LargeBodies,
        Self::SlowHeaders,
        Self::SlowBodies,
        Self::IdleConnections,
        Self::RapidResets,
        Self::DeepJson,
        Self::InvalidUtf8,
        Self::BadTokens,
    ];

    /// The number of concurrent clients. Measurement starts once the behaviour has occurred this many times.
    pub const fn concurrency(self) -> u64 {
        match self {
            Self::IdleConnections => IDLE,
            Self::SlowHeaders | Self::SlowBodies => SLOW,
            Self::BadTokens => FLOODING,
            _ => FAST,
        }
    }
}

impl fmt::Display for Abuse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::LargeBodies => "bodies of 1 GiB are sent",
            Self::SlowHeaders => "1,000 clients send headers slowly",
            Self::SlowBodies => "1,000 clients send bodies slowly",
            Self::IdleConnections => "10,000 connections are idle",
            Self::RapidResets => "streams are reset rapidly",
            Self::DeepJson => "deep JSON is sent",
            Self::InvalidUtf8 => "invalid UTF-8 is sent",
            Self::BadTokens => "5,000 bad tokens a second are sent",
        })
    }
}

/// The target and credentials of the hostile clients.
#[derive(Clone)]
pub struct HostileClients {
    /// The node, over HTTP/1.1.
    pub target: Target,
    /// The node, over HTTP/2.
    pub http2: Target,
    /// The node's region.
    pub region: String,
    /// Valid credentials, because a hostile client may be authenticated.
    pub credentials: AwsCredentials,
}

/// Running hostile clients. Dropping this stops them.
pub struct RunningAbuse {
    _tasks: JoinSet<()>,
    done: Arc<AtomicU64>,
}

impl RunningAbuse {
    /// How many times the behaviour has occurred so far.
    pub fn times(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }
}

impl HostileClients {
    /// Starts hostile clients of one kind.
    ///
    /// # Errors
    /// Fails if a request cannot be signed.
    pub fn begin(&self, abuse: Abuse) -> anyhow::Result<RunningAbuse> {
        let (mut tasks, done) = (JoinSet::new(), Arc::new(AtomicU64::new(0)));
        let signed = self.signed(abuse)?;
        for _ in 0..abuse.concurrency() {
            let (hostile, done, signed) = (self.clone(), Arc::clone(&done), signed.clone());
            tasks.spawn(async move {
                loop {
                    // Any reaction of the node is acceptable, as long as it keeps serving other clients.
                    drop(hostile.once(abuse, &signed, &done).await);
                    let many = abuse == Abuse::IdleConnections;
                    tokio::time::sleep(if many { MANY_AGAIN_AFTER } else { AGAIN_AFTER }).await;
                }
            });
        }
        Ok(RunningAbuse { _tasks: tasks, done })
    }

    fn signed(&self, abuse: Abuse) -> anyhow::Result<Signed> {
        let body = match abuse {
            Abuse::BadTokens => {
                let token = format!("eyJhbGciOiJSUzI1NiJ9.{}.{}", "e".repeat(500), "A".repeat(342));
                return Ok(Signed::unsigned_form(format!(
                    "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleSessionName=flood&WebIdentityToken={token}\
                     &RoleArn=arn:aws:iam::111122223333:role/job"
                )));
            }
            Abuse::DeepJson => [&b"{\"KeyId\":"[..], &vec![b'['; ACCEPTED_BYTES - 16]].concat(),
            Abuse::InvalidUtf8 => vec![0xff; ACCEPTED_BYTES],
            _ => b"{}".to_vec(),
        };
        Call::new(&self.target, &self.region, &self.credentials, "Encrypt", body).sign()
    }

    async fn once(&self, abuse: Abuse, signed: &Signed, done: &AtomicU64) -> anyhow::Result<()> {
        match abuse {
            Abuse::LargeBodies => self.large_body(signed, done).await,
            Abuse::SlowHeaders => self.slowly(b"POST / HTTP/1.1\r\nx-slow: ", done).await,
            Abuse::SlowBodies => {
                let length = format!("content-length: {ACCEPTED_BYTES}\r\n");
                self.slowly(&signed.head(&length), done).await
            }
            Abuse::IdleConnections => self.idle(done).await,
            Abuse::RapidResets => self.rapid_resets(done).await,
            Abuse::DeepJson | Abuse::InvalidUtf8 | Abuse::BadTokens => {
                self.refused_bodies(abuse, signed, done).await
            }
        }
    }

    async fn large_body(&self, signed: &Signed, done: &AtomicU64) -> anyhow::Result<()> {
        let mut stream = self.target.connect().await?;
        stream
            .write_all(&signed.head("transfer-encoding: chunked\r\n"))
            .await?;
        done.fetch_add(1, Ordering::Relaxed);
        let mut chunk = format!("{CHUNK_BYTES:x}\r\n").into_bytes();
        chunk.resize(chunk.len() + CHUNK_BYTES, b' ');
        chunk.extend_from_slice(b"\r\n");
        for _ in 0..LARGE_BYTES / CHUNK_BYTES as u64 {
            stream.write_all(&chunk).await?;
        }
        Ok(())
    }

    async fn slowly(&self, begin: &[u8], done: &AtomicU64) -> anyhow::Result<()> {
        let mut stream = self.target.connect().await?;
        stream.write_all(begin).await?;
        done.fetch_add(1, Ordering::Relaxed);
        loop {
            tokio::time::sleep(BYTE_EVERY).await;
            stream.write_all(b"x").await?;
            stream.flush().await?;
        }
    }

    async fn idle(&self, done: &AtomicU64) -> anyhow::Result<()> {
        let mut socket = TcpStream::connect(("127.0.0.1", self.target.port)).await?;
        done.fetch_add(1, Ordering::Relaxed);
        // Wait until the node closes the connection.
        socket.read_u8().await?;
        Ok(())
    }

    async fn rapid_resets(&self, done: &AtomicU64) -> anyhow::Result<()> {
        let (client, connection) = h2::client::handshake(self.http2.connect().await?).await?;
        let mut driver = JoinSet::new();
        driver.spawn(connection);
        let mut client = client.ready().await?;
        for number in 1..=STREAMS_PER_CONNECTION {
            let request = Request::post(format!("https://localhost:{}/", self.http2.port)).body(())?;
            let (_, mut stream) = client.send_request(request, false)?;
            stream.send_reset(h2::Reason::CANCEL);
            done.fetch_add(1, Ordering::Relaxed);
            client = client.ready().await?;
            if number % STREAMS_AT_ONCE == 0 {
                // Pause so that frames are flushed. The client buffers unwritten frames without limit.
                tokio::time::sleep(FLUSHED_AFTER).await;
            }
        }
        Ok(())
    }

    async fn refused_bodies(&self, abuse: Abuse, signed: &Signed, done: &AtomicU64) -> anyhow::Result<()> {
        let callers = Callers::new(&self.target, 1);
        let mut pace = tokio::time::interval(TOKEN_EVERY);
        loop {
            if abuse == Abuse::BadTokens {
                pace.tick().await;
            }
            let (status, _) = callers.call(0, signed).await?;
            anyhow::ensure!(
                status == StatusCode::BAD_REQUEST,
                "expected status 400, got {status}"
            );
            done.fetch_add(1, Ordering::Relaxed);
        }
    }
}
