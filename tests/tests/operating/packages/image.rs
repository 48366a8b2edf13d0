//! Unpacks the container image, and runs it with namespaces and `chroot` in place of a container engine.

use super::run;
use anyhow::Context;
use aws_credential_types::Credentials;
use aws_sdk_kms::Client;
use aws_sdk_kms::config::{BehaviorVersion, Config, Region};
use aws_sdk_kms::primitives::Blob;
use kms_harness::ports::PortBlock;
use kms_harness::programs;
use kms_harness::summary::skipped;
use kms_harness::wait::until;
use kms_local_cluster::dev::{EXAMPLE_ACCESS_KEY_ID, EXAMPLE_SECRET_ACCESS_KEY};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio::process::Child;

const WITHIN: Duration = Duration::from_secs(90);
const DOCKERFILE: &str = include_str!("../../../../Dockerfile");
const CONFIGURATION: &str = include_str!("../../../../cluster-configs/single-node/node-1.toml");

/// Makes the root read-only except for the data volume, enters it, and becomes the image's user. The mounts
/// end with the namespace.
const ENTER: &str = r#"root=$1 user=$2 capabilities=$3; shift 3
    mount --bind "$root" "$root"
    mount --bind "$root/var/lib/concord" "$root/var/lib/concord"
    mount -t proc proc "$root/proc"
    mount --bind /dev "$root/dev"
    mount -o remount,bind,ro "$root"
    exec prlimit --memlock=65536 chroot "$root" setpriv --reuid "$user" --regid "$user" --clear-groups \
        --bounding-set "$capabilities" -- "$@""#;

struct Image {
    root: PathBuf,
    /// The `Config` member of the image's configuration.
    settings: Value,
}

impl Image {
    fn unpack(archive: &Path, scratch: &Path) -> anyhow::Result<Self> {
        let source = format!("docker-archive:{}", archive.display());
        let (layout, bundle) = (
            format!("{}/layout:image", scratch.display()),
            scratch.join("bundle"),
        );
        let target = format!("oci:{layout}");
        let copy = ["--insecure-policy", "copy", "--dest-compress-level=1"];
        run(Command::new("skopeo").args(copy).args([&source, &target]))?;
        run(Command::new("umoci")
            .args(["unpack", "--image", &layout])
            .arg(&bundle))?;
        let inspected = run(Command::new("skopeo").args(["inspect", "--config", &source]))?;
        let root = bundle.join("rootfs");
        fs::write(root.join("etc/hosts"), "127.0.0.1 localhost\n")?;
        let settings = serde_json::from_str::<Value>(&inspected)?["config"].take();
        Ok(Self { root, settings })
    }

    /// Builds a command that runs as process 1 of a container. Killing it kills the whole container.
    fn command(&self, capabilities: &str, arguments: &[String]) -> tokio::process::Command {
        let user = self.settings["User"].as_str().unwrap().split(':').next().unwrap();
        let environment = strings(&self.settings["Env"]);
        let mut command = programs::command("unshare");
        command
            .env_clear()
            .envs(environment.iter().filter_map(|entry| entry.split_once('=')))
            .args([
                "--mount",
                "--pid",
                "--fork",
                "--kill-child",
                "sh",
                "-ec",
                ENTER,
                "sh",
            ])
            .arg(&self.root)
            .args([user, capabilities, "setpriv", "--pdeathsig", "KILL", "--"])
            .args(arguments);
        command
    }

    fn entry_point(&self, arguments: Vec<String>) -> Vec<String> {
        [strings(&self.settings["Entrypoint"]), arguments].concat()
    }
}

fn strings(list: &Value) -> Vec<String> {
    serde_json::from_value(list.clone()).unwrap()
}

pub(super) async fn check(archive: &Path, scratch: &Path) -> anyhow::Result<()> {
    let image = Image::unpack(archive, scratch)?;
    assert_matches_dockerfile(&image.settings);
    assert_memory_settings(&image).await?;
    match std::env::var_os("CONCORD_KUBERNETES") {
        Some(tools) => run_compose_service(&image, Path::new(&tools)).await,
        None => {
            skipped("the Compose file", "docker-compose is not installed");
            Ok(())
        }
    }
}

fn assert_matches_dockerfile(settings: &Value) {
    let instruction = |name| {
        DOCKERFILE
            .lines()
            .rev()
            .find_map(|line| line.strip_prefix(name))
            .unwrap()
    };
    let list = |name| serde_json::from_str::<Value>(instruction(name)).unwrap();
    assert_eq!(settings["User"], "65532:65532");
    assert_eq!(settings["User"], instruction("USER "));
    assert_eq!(settings["WorkingDir"], instruction("WORKDIR "));
    assert_eq!(settings["Entrypoint"], list("ENTRYPOINT "));
    assert_eq!(settings["Cmd"], list("CMD "));
}

/// The configuration names files that do not exist, so a node that has protected its memory stops at those.
async fn assert_memory_settings(image: &Image) -> anyhow::Result<()> {
    const PROTECTED: &str = "client.pem";
    let has_swap = fs::read_to_string("/proc/swaps").is_ok_and(|swaps| swaps.lines().count() > 1);
    fs::create_dir_all(image.root.join("etc/concord"))?;
    for (memory, capabilities, expected) in [
        ("locked", "-all", "cannot lock memory"),
        ("locked", "-all,+ipc_lock", PROTECTED),
        (
            "no-swap",
            "-all",
            if has_swap { "can use swap" } else { PROTECTED },
        ),
    ] {
        let settings = format!("mode = \"production\"\nmemory = \"{memory}\"");
        let text = CONFIGURATION.replace("mode = \"development\"", &settings);
        fs::write(image.root.join("etc/concord/kmsd.toml"), text)?;
        let mut node = image.command(capabilities, &image.entry_point(strings(&image.settings["Cmd"])));
        let Err(error) = programs::run("kmsd", &mut node, WITHIN).await else {
            anyhow::bail!("the node started without its files");
        };
        assert!(
            error.to_string().contains(expected),
            "{memory} {capabilities}: {error}"
        );
    }
    Ok(())
}

/// Encrypts in one region, kills the container, and decrypts in the other region of a new container.
async fn run_compose_service(image: &Image, tools: &Path) -> anyhow::Result<()> {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../compose.yaml");
    let mut compose = Command::new(tools.join("docker-compose"));
    let rendered = run(compose
        .arg("--file")
        .arg(file)
        .args(["config", "--format", "json"]))?;
    let service = &serde_json::from_str::<Value>(&rendered)?["services"]["kms"];
    assert_eq!(
        service["image"],
        concat!("concord-kms:", env!("CARGO_PKG_VERSION"))
    );
    let published = service["ports"].as_array().context("no ports")?;
    assert!(published.iter().all(|port| port["host_ip"] == "127.0.0.1"));

    let seed = service["volumes"][1]["source"].as_str().context("no seed")?;
    fs::copy(seed, image.root.join("seed.toml"))?;

    // The container shares this machine's network, so it gets loopback ports of its own.
    let ports = PortBlock::take()?;
    let port = ports.base() + 300;
    let on_loopback = |list: &Value| -> Vec<String> {
        let adapt = |word: String| {
            word.replace("0.0.0.0", "127.0.0.1")
                .replace("4599", &port.to_string())
        };
        strings(list).into_iter().map(adapt).collect()
    };
    let mut arguments = image.entry_point(on_loopback(&service["command"]));
    arguments.extend(["--port-base".to_owned(), ports.base().to_string()]);
    let health_check = &on_loopback(&service["healthcheck"]["test"])[1..];
    let is_healthy = || async {
        programs::run(
            "the health check",
            &mut image.command("-all", health_check),
            WITHIN,
        )
        .await
    };

    let start = || image.command("-all", &arguments).stdout(Stdio::null()).spawn();
    let container = start()?;
    until("the container to be healthy", WITHIN, is_healthy).await?;
    let (east, west) = (client("us-east-1", port), client("eu-west-1", port + 1));
    let created = east.create_key().multi_region(true).send().await?;
    let key = created.key_metadata().context("no metadata")?.key_id();
    east.replicate_key()
        .key_id(key)
        .replica_region("eu-west-1")
        .send()
        .await?;
    let encrypted = east
        .encrypt()
        .key_id(key)
        .plaintext(Blob::new("a secret"))
        .send()
        .await?;
    kill_container(container).await?;

    let container = start()?;
    let decrypted = until("the replica to decrypt", WITHIN, || async {
        let ciphertext = encrypted.ciphertext_blob.clone();
        Ok(west.decrypt().set_ciphertext_blob(ciphertext).send().await?)
    })
    .await?;
    assert_eq!(decrypted.plaintext, Some(Blob::new("a secret")));
    let status = [
        "kmsctl",
        "--config",
        "/var/lib/concord/dev/kmsctl.toml",
        "keys",
        "list",
    ]
    .map(str::to_owned);
    let listed = programs::run("kmsctl", &mut image.command("-all", &status), WITHIN).await?;
    assert!(listed.output.contains(key), "{}", listed.output);
    kill_container(container).await
}

/// Kills process 1, which ends only after every other process of the container has.
async fn kill_container(mut unshare: Child) -> anyhow::Result<()> {
    let parent = unshare.id().context("the container has exited")?;
    let first = fs::read_to_string(format!("/proc/{parent}/task/{parent}/children"))?;
    kill(Pid::from_raw(first.trim().parse()?), Signal::SIGKILL)?;
    unshare.wait().await?;
    Ok(())
}

fn client(region: &'static str, port: u16) -> Client {
    let credentials = Credentials::from_keys(EXAMPLE_ACCESS_KEY_ID, EXAMPLE_SECRET_ACCESS_KEY, None);
    let config = Config::builder()
        .behavior_version(BehaviorVersion::latest())
        .region(Region::new(region))
        .endpoint_url(format!("http://127.0.0.1:{port}"))
        .credentials_provider(credentials)
        .http_client(aws_smithy_http_client::Builder::new().build_http());
    Client::from_conf(config.build())
}
