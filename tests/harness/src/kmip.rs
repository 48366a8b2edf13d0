//! Adds the KMIP listener to a cluster, and calls it. [`kms_kmip::requests`] builds the requests.

use crate::calls::SETTLED;
use crate::certificates::{CertificateFiles, Subject};
use crate::cluster::{ACCOUNT, Cluster, Endpoint};
use crate::names::NodeName;
use crate::wait::until;
use anyhow::Context;
use kms_domain::vocabulary::KmipOperation;
use kms_kmip::ttlv::{HEADER_BYTES, Item, parse_header};
use kms_kmip::{Version, requests, tag};
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// The distance from the client listener's port, as in a topology.
const PORT_OFFSET: u16 = 7;
const RESPONSE_WITHIN: Duration = Duration::from_secs(60);

/// Returns the port of a node's KMIP listener.
pub fn port(cluster: &Cluster, node: &NodeName) -> u16 {
    cluster.port(node, Endpoint::Client) + PORT_OFFSET
}

/// Returns the path of the revocation list that all KMIP listeners read.
pub fn revocation_list(cluster: &Cluster) -> PathBuf {
    cluster.folder().join("kmip-crl.pem")
}

/// Adds `[kmip]` to a node's configuration. The listener presents the certificate of the client listener.
pub fn enable(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    let crl = revocation_list(cluster);
    if !crl.exists() {
        cluster.authority("kmip")?.revoke(&[], &crl)?;
    }
    let ca = cluster.folder().join("ca/kmip-ca.pem");
    let CertificateFiles { certificate, key } = cluster.listener_files(node, "client");
    let path = cluster.node(node).config();
    let section = format!(
        "\n[kmip]\nlisten = '127.0.0.1:{}'\ncertificate = {certificate:?}\nkey = {key:?}\nca = {ca:?}\ncrl = {crl:?}\n",
        port(cluster, node)
    );
    Ok(std::fs::write(
        &path,
        std::fs::read_to_string(&path)? + section.as_str(),
    )?)
}

/// Creates a user that may do everything in `scope`, and returns its certificate.
pub fn add_client(cluster: &Cluster, scope: &str, user: &str) -> anyhow::Result<CertificateFiles> {
    let id = add_user(
        cluster,
        user,
        "kms:Kmip*",
        &format!("arn:aws:kms:*:{ACCOUNT}:kmip/{scope}/*"),
    )?;
    issue(cluster, ACCOUNT, scope, &id)
}

/// Creates a user with one permission, and returns its unique id. The account must exist.
pub fn add_user(cluster: &Cluster, user: &str, action: &str, resource: &str) -> anyhow::Result<String> {
    let name = format!("UserName={user}");
    let created: Value = serde_json::from_str(&cluster.kmsctl(&["iam", "CreateUser", &name])?)?;
    let statement = json!({ "Effect": "Allow", "Action": action, "Resource": resource });
    let policy = json!({ "Version": "2012-10-17", "Statement": [statement] });
    cluster.kmsctl(&[
        "iam",
        "PutUserPolicy",
        &name,
        "PolicyName=kmip",
        &format!("PolicyDocument={policy}"),
    ])?;
    Ok(created["User"]["UserId"]
        .as_str()
        .with_context(|| format!("no user id in {created}"))?
        .to_owned())
}

/// Issues a client certificate from the KMIP CA.
pub fn issue(
    cluster: &Cluster,
    account: &str,
    scope: &str,
    user_id: &str,
) -> anyhow::Result<CertificateFiles> {
    let subject = Subject {
        dns: "localhost",
        uri: format!(
            "spiffe://{}/account/{account}/kmip/{scope}/user/{user_id}",
            cluster.plan().cluster
        ),
        valid_for: Duration::from_secs(86_400),
    };
    cluster.authority("kmip")?.issue(
        &cluster.folder().join("kmip"),
        &format!("{account}-{scope}-{user_id}"),
        &subject,
    )
}

/// Builds the command for a script in `tests/interop/kmip_clients`.
pub fn script(python: impl AsRef<OsStr>, name: &str) -> Command {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../interop/kmip_clients");
    let mut command = crate::programs::command(python);
    command.arg("-B").arg(folder.join(name));
    command
}

/// One connection to a KMIP listener.
pub struct Client {
    /// The version of the next messages.
    pub version: Version,
    /// The connection, for sending raw bytes.
    pub stream: TlsStream<TcpStream>,
}

impl Client {
    /// Connects to a node, with KMIP 1.4.
    pub async fn connect(
        cluster: &Cluster,
        node: &NodeName,
        files: &CertificateFiles,
    ) -> anyhow::Result<Self> {
        Self::connect_to(port(cluster, node), &cluster.client_ca(), files).await
    }

    /// Connects to any server on loopback whose certificate for `localhost` is from `ca`.
    pub async fn connect_to(port: u16, ca: &Path, files: &CertificateFiles) -> anyhow::Result<Self> {
        Self::connect_with(rustls::DEFAULT_VERSIONS, port, ca, files).await
    }

    /// Like [`Self::connect_to`], with these TLS versions. The certificate is sent unchecked, so it need not match the key.
    pub async fn connect_with(
        versions: &[&'static SupportedProtocolVersion],
        port: u16,
        ca: &Path,
        files: &CertificateFiles,
    ) -> anyhow::Result<Self> {
        let key = any_supported_type(&PrivateKeyDer::from_pem_file(&files.key)?)?;
        let identity = CertifiedKey::new(vec![CertificateDer::from_pem_file(&files.certificate)?], key);
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(ca)?)?;
        let config =
            ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
                .with_protocol_versions(versions)?
                .with_root_certificates(roots)
                .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
        let socket = TcpStream::connect(("127.0.0.1", port)).await?;
        socket.set_nodelay(true)?;
        let stream = TlsConnector::from(Arc::new(config))
            .connect("localhost".try_into()?, socket)
            .await?;
        Ok(Self {
            version: Version(4),
            stream,
        })
    }

    /// Sends any bytes, and returns the Response Message.
    pub async fn exchange(&mut self, bytes: &[u8]) -> anyhow::Result<Item> {
        let exchange = async {
            self.stream.write_all(bytes).await?;
            self.stream.flush().await?;
            let mut header = [0; HEADER_BYTES];
            self.stream.read_exact(&mut header).await?;
            let mut message = header.to_vec();
            (&mut self.stream)
                .take(parse_header(header).2 as u64)
                .read_to_end(&mut message)
                .await?;
            Ok(Item::decode(&message)?)
        };
        tokio::time::timeout(RESPONSE_WITHIN, exchange).await?
    }

    /// Sends a message, checks that the response has its version, and returns the response's Batch Items.
    pub async fn batch(&mut self, options: &[Item], items: &[Item]) -> anyhow::Result<Vec<Item>> {
        let response = self
            .exchange(&requests::message(self.version, options, items).encode())
            .await?;
        let version = response
            .field(tag::RESPONSE_HEADER)?
            .field(tag::PROTOCOL_VERSION)?;
        anyhow::ensure!(*version == self.version.to_item(), "wrong version: {response:?}");
        Ok(response.all(tag::BATCH_ITEM).cloned().collect())
    }

    /// Sends one item, and returns the response's Batch Item.
    pub async fn send(&mut self, item: Item) -> anyhow::Result<Item> {
        self.batch(&[], &[item])
            .await?
            .pop()
            .context("the response has no item")
    }

    /// Sends an item that must succeed, and returns its Response Payload.
    pub async fn call(&mut self, item: Item) -> anyhow::Result<Item> {
        payload_of(&self.send(item).await?).cloned()
    }

    /// Sends a Create or Register item, and returns the new id.
    pub async fn add(&mut self, item: Item) -> anyhow::Result<String> {
        Ok(self
            .call(item)
            .await?
            .field(tag::UNIQUE_IDENTIFIER)?
            .text()?
            .to_owned())
    }

    /// Returns an object's value.
    pub async fn get(&mut self, id: &str) -> anyhow::Result<Vec<u8>> {
        let payload = self.call(requests::on(id, KmipOperation::Get, [])).await?;
        Ok(kms_kmip::responses::value(&payload)?.to_vec())
    }

    /// Returns the ids that a Locate with these fields finds.
    pub async fn locate(&mut self, fields: &[Item]) -> anyhow::Result<Vec<String>> {
        let payload = self
            .call(requests::item(KmipOperation::Locate, fields.to_vec()))
            .await?;
        payload
            .all(tag::UNIQUE_IDENTIFIER)
            .map(|id| Ok(id.text()?.to_owned()))
            .collect()
    }
}

/// Returns the Response Payload of a Batch Item, or its failure as an error.
pub fn payload_of(result: &Item) -> anyhow::Result<&Item> {
    anyhow::ensure!(
        result.field(tag::RESULT_STATUS)?.enumeration()? == 0,
        "the request failed: {result:?}"
    );
    Ok(result.field(tag::RESPONSE_PAYLOAD)?)
}

/// Waits until every region has shipped its records, and has then recorded its peers' coverage. A leader does that before
/// its next heartbeat, so the third response from now proves it.
pub async fn wait_for_coverage(cluster: &Cluster) -> anyhow::Result<()> {
    for _ in 0..3 {
        let since = std::time::Instant::now();
        until("a heartbeat between all regions", SETTLED, || async {
            for region in cluster.regions() {
                let waited_ms = since.elapsed().as_millis() as u64;
                for peer in cluster
                    .status(&cluster.leader(region).await?)
                    .await?
                    .health
                    .unwrap_or_default()
                    .peers
                {
                    anyhow::ensure!(
                        peer.problem.is_none()
                            && peer.lag_ms == Some(0)
                            && peer.last_heard_ms.is_some_and(|ms| ms < waited_ms),
                        "{peer:?}"
                    );
                }
            }
            Ok(())
        })
        .await?;
    }
    Ok(())
}
