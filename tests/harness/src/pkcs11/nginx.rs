//! nginx with keys in a PKCS#11 token, and a client that makes full handshakes with it.

use super::Host;
use crate::calls::SETTLED;
use crate::wait::{until, until_true};
use anyhow::{Context, ensure};
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use rustls::client::Resumption;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

const WORKERS: usize = 2;

/// A daemon with two unprivileged workers. Dropping it kills them, and their tokens.
pub struct Nginx {
    master: Pid,
}

impl Nginx {
    /// Returns the guide's `server` block for a port, with the key `label` and a certificate in the host's
    /// folder.
    pub fn server(host: &Host<'_>, port: u16, label: &str, certificate: &str) -> anyhow::Result<String> {
        // With `reuseport`, each connection goes to a random worker, instead of mostly to the same.
        let listen = format!("listen 127.0.0.1:{port} ssl reuseport;\n    return 200 $pid;");
        Ok(host
            .block("## nginx", "nginx")?
            .replace("listen 443 ssl;", &listen)
            .replace("etc/web.pem", certificate)
            .replace("object=signer", &format!("object={label}")))
    }

    /// Starts `program` with these `server` blocks. Its files in the host's folder are `NAME.conf`,
    /// `NAME.log` and so on.
    pub async fn start(host: &Host<'_>, program: &Path, name: &str, servers: &str) -> anyhow::Result<Self> {
        let temporary_paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|kind| format!("{kind}_temp_path {name}.temp;"))
            .concat();
        let config = format!(
            "user www-data; worker_processes {WORKERS}; pid {name}.pid; error_log {name}.log; env SOFTHSM2_CONF;
             events {{}}
             http {{ access_log off; {temporary_paths} {servers} }}"
        );
        host.write(&format!("{name}.conf"), &config)?;
        host.write("etc/openssl.cnf", &host.block("## nginx", "ini")?)?;

        // The first token outlives the command, and would keep a pipe for its output open.
        let script = format!(
            "OPENSSL_CONF=$PWD/etc/openssl.cnf {program:?} -p $PWD -c {name}.conf -e {name}.log &>> {name}.log ||
             {{ cat {name}.log; false; }}"
        );
        host.run(&script).await?;
        until("nginx's process id", SETTLED, || async {
            let master = Pid::from_raw(host.read(&format!("{name}.pid"))?.trim().parse()?);
            Ok(Self { master })
        })
        .await
    }

    /// Reloads the configuration, and waits until the former workers have ended.
    pub async fn reload(&self, client: &TlsClient) -> anyhow::Result<()> {
        let former = client.reach_all_workers().await?;
        kill(self.master, Signal::SIGHUP)?;
        until_true("the former workers to end", SETTLED, || async {
            former
                .iter()
                .all(|worker| kill(Pid::from_raw(*worker), None).is_err())
        })
        .await
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        // The daemon leads a process group of its own.
        if let Err(error) = killpg(self.master, Signal::SIGKILL) {
            eprintln!("cannot kill nginx: {error}");
        }
    }
}

/// A client that trusts one certificate, and never resumes a session.
#[derive(Clone)]
pub struct TlsClient {
    port: u16,
    connector: TlsConnector,
}

impl TlsClient {
    pub fn new(port: u16, certificate: &Path) -> anyhow::Result<Self> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(certificate)?)?;
        let mut config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        config.resumption = Resumption::disabled();

        let connector = Arc::new(config).into();
        Ok(Self { port, connector })
    }

    pub async fn handshake(&self) -> anyhow::Result<TlsStream<TcpStream>> {
        let socket = TcpStream::connect(("127.0.0.1", self.port)).await?;
        socket.set_nodelay(true)?;
        let connecting = Box::pin(self.connector.connect("www.example.com".try_into()?, socket));
        Ok(timeout(SETTLED, connecting)
            .await
            .context("the handshake hangs")??)
    }

    /// Makes requests until each worker has served one, and returns the workers' process ids. No handshake
    /// may fail, and no worker may be root.
    pub async fn reach_all_workers(&self) -> anyhow::Result<Vec<i32>> {
        let mut workers = Vec::new();
        for _ in 0..100 {
            let mut stream = self.handshake().await?;
            stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await?;
            let mut response = String::new();
            stream.read_to_string(&mut response).await?;

            let worker: i32 = response.lines().last().context("no response")?.parse()?;
            let status = fs::read_to_string(format!("/proc/{worker}/status"))?;
            ensure!(!status.contains("\nUid:\t0\t"), "the worker is root");
            if !workers.contains(&worker) {
                workers.push(worker);
            }
            if workers.len() == WORKERS {
                return Ok(workers);
            }
        }
        anyhow::bail!("only the workers {workers:?} serve")
    }
}
