//! Calls the plugin's socket as an API server would, so these tests need no Kubernetes.

use super::{allow, current_key_id};
use anyhow::{Context, ensure};
use kms_harness::calls::{CALL, SETTLED, any_kms, create_key, encrypt, kmsctl_json, new_user, replicate};
use kms_harness::canaries::Canaries;
use kms_harness::client::within;
use kms_harness::cluster::{ACCOUNT, Endpoint};
use kms_harness::files::write_private;
use kms_harness::guide::REGIONS;
use kms_harness::ports::PortBlock;
use kms_harness::programs;
use kms_harness::replacement::wait_for_leader;
use kms_harness::scratch::Scratch;
use kms_harness::test_cluster::{TestCluster, binaries};
use kms_harness::wait::until;
use kms_kubernetes_plugin::api::key_management_service_client::KeyManagementServiceClient;
use kms_kubernetes_plugin::api::{DecryptRequest, EncryptRequest, StatusRequest};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs::{self, OpenOptions, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::process::{Child, Command};
use tonic::Code;
use tonic::transport::Channel;

/// The API server's default time limit for a call. Only the call that must time out uses it.
const TIMEOUT: Duration = Duration::from_secs(3);

type Client = KeyManagementServiceClient<Channel>;

/// The plugin's folder, which holds `credentials`, `kms.sock` and `plugin.log`, and its other arguments.
struct Plugin {
    folder: PathBuf,
    arguments: Vec<String>,
}

impl Plugin {
    fn new(folder: &Path, key: &str, endpoints: &[String]) -> Self {
        let endpoints = endpoints.iter().map(|endpoint| format!("--kms={endpoint}"));
        Self {
            folder: folder.to_owned(),
            arguments: endpoints.chain([format!("--key={key}")]).collect(),
        }
    }

    fn write_credentials(&self, id: &str, secret: &str) -> anyhow::Result<()> {
        let text = format!("aws_access_key_id = {id}\naws_secret_access_key = {secret}\n");
        write_private(&self.folder.join("credentials"), text.as_bytes())
    }

    fn command(&self, arguments: &[&str]) -> anyhow::Result<Command> {
        let mut command = programs::command(std::path::absolute(binaries()?.kmsctl)?);
        command
            .args(["kubernetes-plugin", "--credentials", "credentials"])
            .args(&self.arguments)
            .args(arguments)
            .current_dir(&self.folder);
        Ok(command)
    }

    /// Checks that the command exits with `status`, and prints `text`.
    async fn exits(&self, arguments: &[&str], status: i32, text: &str) -> anyhow::Result<()> {
        let done = tokio::time::timeout(SETTLED, self.command(arguments)?.output()).await??;
        let output = String::from_utf8([done.stdout, done.stderr].concat())?;
        ensure!(
            done.status.code() == Some(status) && output.contains(text),
            "expected status {status} and {text:?}, but got {}:\n{output}",
            done.status
        );
        Ok(())
    }

    async fn start(&self) -> anyhow::Result<(Child, Client)> {
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.folder.join("plugin.log"))?;
        let mut command = self.command(&["--socket", "kms.sock"])?;
        let process = command.stdout(log.try_clone()?).stderr(log).spawn()?;
        let address = format!("unix://{}", self.folder.join("kms.sock").display());
        let client = until("the plugin to listen", SETTLED, || async {
            Ok(Client::connect(address.clone()).await?)
        });
        Ok((process, client.await?))
    }

    fn log(&self) -> anyhow::Result<String> {
        Ok(fs::read_to_string(self.folder.join("plugin.log"))?)
    }
}

/// Returns `healthz` and `key_id`.
async fn status(client: &Client) -> anyhow::Result<(String, String)> {
    let status = client
        .clone()
        .status(within(StatusRequest {}, CALL))
        .await?
        .into_inner();
    ensure!(status.version == "v2", "{status:?}");
    Ok((status.healthz, status.key_id))
}

async fn decrypt(client: &Client, ciphertext: &[u8], limit: Duration) -> Result<Vec<u8>, tonic::Status> {
    let request = DecryptRequest {
        ciphertext: ciphertext.to_vec(),
    };
    let response = client.clone().decrypt(within(request, limit)).await?;
    Ok(response.into_inner().plaintext.to_vec())
}

fn signal(process: &Child, signal: Signal) -> anyhow::Result<()> {
    let id = process.id().context("the plugin has exited")?;
    Ok(kill(Pid::from_raw(id.try_into()?), signal)?)
}

/// A stopped node accepts connections but never responds, which is the slowest kind of failure to detect.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn plugin_skips_silent_nodes_and_logs_no_secret() -> anyhow::Result<()> {
    let [home, other] = REGIONS;
    let cluster = TestCluster::start("plugin", &REGIONS, 3).await?;
    cluster.create_aws_profiles().await?;
    let key = create_key(&mut any_kms(&cluster, home)?, true).await?;
    replicate(&cluster, home, other, &key).await?;
    let user = new_user(&cluster, home, "kubernetes")?;
    allow(&cluster, &key, &["kms:Encrypt"])?;
    // The first node is a follower, so that its failure causes no election.
    let leader = wait_for_leader(&cluster, home).await?;
    let mut nodes = cluster.nodes();
    nodes[..3].sort_by_key(|node| *node == leader);
    let endpoints: Vec<String> = nodes
        .iter()
        .map(|node| format!("{}={}", node.region, cluster.address(node, Endpoint::Http)))
        .collect();
    let arn = format!("arn:aws:kms:{home}:{ACCOUNT}:key/{key}");
    let plugin = Plugin::new(cluster.folder(), &arn, &endpoints);

    // Wrong credentials and a missing permission are reported, and are corrected without a restart.
    plugin.write_credentials(&user.access_key_id, "wrong")?;
    let (mut process, mut client) = plugin.start().await?;
    let unhealthy = async |client: &Client, reason: &str| {
        let (healthz, key_id) = status(client).await?;
        ensure!(
            healthz.contains(reason) && key_id.is_empty(),
            "{healthz}, {key_id}"
        );
        Ok(())
    };
    unhealthy(&client, "InvalidSignatureException").await?;
    plugin.write_credentials(&user.access_key_id, &user.secret_access_key)?;
    unhealthy(&client, "kms:Decrypt").await?;
    plugin.exits(&["--check"], 10, "kms:Decrypt").await?;
    allow(&cluster, &key, &["kms:Encrypt", "kms:Decrypt"])?;
    until("every endpoint to work", SETTLED, || {
        plugin.exits(&["--check"], 0, "ok")
    })
    .await?;
    let key_id = current_key_id(&cluster, home, &key)?;
    assert_eq!(status(&client).await?, ("ok".to_owned(), key_id.clone()));

    let seed: [u8; 32] = rand::random();
    let request = |plaintext: &[u8]| {
        let plaintext = plaintext.to_vec();
        within(EncryptRequest { plaintext }, CALL)
    };
    let encrypted = client.encrypt(request(&seed)).await?.into_inner();
    assert_eq!(encrypted.key_id, key_id);
    for plaintext in [&[][..], &[0; 1_000]] {
        assert_eq!(
            client.encrypt(request(plaintext)).await.unwrap_err().code(),
            Code::InvalidArgument
        );
    }
    assert_eq!(
        decrypt(&client, b"text", CALL).await.unwrap_err().code(),
        Code::InvalidArgument
    );
    let foreign = encrypt(&mut any_kms(&cluster, home)?, &key, b"not a seed").await?;
    let refusal = decrypt(&client, &foreign, CALL).await.unwrap_err();
    assert!(
        refusal.message().contains("InvalidCiphertextException"),
        "{refusal}"
    );

    for stopped in [&nodes[..1], &nodes[..3]] {
        // A new process knows of no earlier failure, so it tries every stopped node.
        process.kill().await?;
        let members = if stopped.len() == 1 {
            &endpoints[..3]
        } else {
            &endpoints[..]
        };
        stopped
            .iter()
            .try_for_each(|node| cluster.node(node).signal(Signal::SIGSTOP))?;
        (process, client) = Plugin::new(cluster.folder(), &arn, members).start().await?;
        assert_eq!(decrypt(&client, &encrypted.ciphertext, CALL).await?, seed);
        assert_eq!(status(&client).await?, ("ok".to_owned(), key_id.clone()));
    }
    assert!(
        plugin.log()?.contains(&format!("Decrypt uses {other}=")),
        "{}",
        plugin.log()?
    );

    // With no endpoint left, the caller receives the reasons before its own timeout.
    cluster.kill_all(&nodes[3..])?;
    until("the reasons to arrive", SETTLED, || async {
        let refusal = decrypt(&client, &encrypted.ciphertext, TIMEOUT)
            .await
            .unwrap_err();
        for reason in ["did not respond in time", "Connection refused", &key_id] {
            ensure!(refusal.message().contains(reason), "{refusal}");
        }
        Ok(())
    })
    .await?;

    process.kill().await?;
    let mut secrets = Canaries::default();
    secrets.add_key("seed", &seed);
    secrets.add("secret access key", user.secret_access_key.as_bytes());
    assert_eq!(secrets.found_in(plugin.log()?.as_bytes(), None), None);
    cluster.passed();
    Ok(())
}

/// The alias moves to a new key in the home region only, and then that region fails.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn key_id_does_not_go_back_at_a_lagging_region() -> anyhow::Result<()> {
    let [home, other] = REGIONS;
    let cluster = TestCluster::start("plugin-lag", &REGIONS, 1).await?;
    cluster.create_aws_profiles().await?;
    let old = create_key(&mut any_kms(&cluster, home)?, true).await?;
    let new = create_key(&mut any_kms(&cluster, home)?, true).await?;
    for key in [&old, &new] {
        replicate(&cluster, home, other, key).await?;
    }
    let old_id = current_key_id(&cluster, home, &old)?;
    let new_id = current_key_id(&cluster, home, &new)?;
    let user = new_user(&cluster, home, "kubernetes")?;
    allow(&cluster, "*", &["kms:Encrypt", "kms:Decrypt"])?;
    let mut endpoints = Vec::new();
    for region in REGIONS {
        kmsctl_json(&cluster, region, &["aliases", "create", "alias/a", &old])?;
        let url = cluster.http_endpoint(region).context("no node")?;
        endpoints.push(format!("{region}={url}"));
    }
    let plugin = Plugin::new(cluster.folder(), "alias/a", &endpoints);
    plugin.write_credentials(&user.access_key_id, &user.secret_access_key)?;
    until("every endpoint to work", SETTLED, || {
        plugin.exits(&["--check"], 0, "ok")
    })
    .await?;
    let (_process, mut client) = plugin.start().await?;
    assert_eq!(status(&client).await?.1, old_id);

    kmsctl_json(&cluster, home, &["aliases", "update", "alias/a", &new])?;
    until("the new key_id", 2 * SETTLED, || async {
        ensure!(status(&client).await?.1 == new_id);
        Ok(())
    })
    .await?;
    let logged_bytes = plugin.log()?.len();
    cluster.kill_all(&cluster.nodes_of(home))?;
    let reported = until("a health check in the other region", SETTLED, || async {
        let (_, key_id) = status(&client).await?;
        ensure!(plugin.log()?[logged_bytes..].contains(&format!("Status uses {other}=")));
        Ok(key_id)
    })
    .await?;
    assert_eq!(reported, new_id);

    // A starting API server needs a seed, and accepts it only if Status names the same key.
    let request = within(EncryptRequest { plaintext: vec![1] }, CALL);
    assert_eq!(client.encrypt(request).await?.into_inner().key_id, old_id);
    assert_eq!(status(&client).await?.1, old_id);
    cluster.passed();
    Ok(())
}

#[tokio::test]
async fn plugin_guards_its_socket_and_stops_on_signals() -> anyhow::Result<()> {
    let mut scratch = Scratch::new("plugin-socket")?;
    // Nothing listens on this reserved port.
    let ports = PortBlock::take()?;
    let endpoint = format!("us-east-1=http://127.0.0.1:{}", ports.base());
    let plugin = Plugin::new(scratch.path(), "alias/kubernetes", &[endpoint]);
    let (socket, serve) = (scratch.path().join("kms.sock"), ["--socket", "kms.sock"]);

    plugin.exits(&serve, 2, "credentials file credentials").await?;
    plugin.write_credentials("AKIAAAAAAAAAAAAAAAAA", "secret")?;
    let credentials = scratch.path().join("credentials");
    fs::set_permissions(&credentials, Permissions::from_mode(0o644))?;
    plugin.exits(&serve, 2, "mode 0644").await?;
    fs::set_permissions(&credentials, Permissions::from_mode(0o600))?;
    plugin
        .exits(&["--check", "--timeout", "1s"], 2, "takes no --timeout")
        .await?;
    plugin
        .exits(&["--check", "--kms", "us-east-1"], 2, "expected REGION=URL")
        .await?;
    plugin
        .exits(&["--socket", "missing/kms.sock"], 1, "folder does not exist")
        .await?;
    plugin
        .exits(&["--socket", "credentials"], 1, "is not a socket")
        .await?;
    assert!(credentials.is_file());
    plugin.exits(&["--socket", "@kms"], 1, "abstract socket").await?;

    let (mut process, _) = plugin.start().await?;
    assert_eq!(socket.metadata()?.permissions().mode() & 0o777, 0o600);
    plugin.exits(&serve, 1, "another process is listening").await?;
    process.kill().await?;
    assert!(socket.exists());

    // The first start replaces the socket of the killed process.
    for stop in [Signal::SIGTERM, Signal::SIGINT] {
        let (mut process, client) = plugin.start().await?;
        signal(&process, Signal::SIGHUP)?;
        let (healthz, _) = status(&client).await?;
        assert!(healthz.contains("Connection refused"), "{healthz}");
        signal(&process, stop)?;
        assert!(tokio::time::timeout(SETTLED, process.wait()).await??.success());
        assert!(!socket.exists());
    }
    scratch.passed();
    Ok(())
}
