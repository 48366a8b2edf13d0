//! An operator's folder and a Kubernetes cluster, in which the commands of the manual run as printed.

use super::api::{self, Api};
use super::kubelet::{Kubelet, NODE};
use super::pod::{Machine, Replacements, replace};
use anyhow::{Context, bail, ensure};
use kms_harness::documented_commands::fenced_blocks;
use kms_harness::kubernetes::{ApiServer, is_installed_or_skip, program_or_skip};
use kms_harness::ports::PortBlock;
use kms_harness::programs;
use kms_harness::scratch::Scratch;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::binaries;
use kms_harness::wait::until;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName};
use serde_json::json;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};

pub(super) const TOPIC: &str = "Helm chart";
pub(super) const PAGE: &str = include_str!("../../../../docs/operations/kubernetes.md");
pub(super) const PACKAGING: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../packaging");

/// The time limit of one command, including its retries.
pub(super) const WITHIN: Duration = Duration::from_secs(180);

/// The same limit under a real kubelet, whose machine is emulated.
const EMULATED_WITHIN: Duration = Duration::from_secs(900);

const CONTROLLERS: &str = "--controllers=statefulset-controller,job-controller,serviceaccount-controller,\
    garbage-collector-controller,persistentvolumeclaim-protection-controller,endpointslice-controller,\
    disruption-controller";

/// A real kubelet also needs bound volumes, and a Node without the taint that it starts with.
const NODE_CONTROLLERS: &str = "--controllers=persistentvolume-binder-controller,node-lifecycle-controller";

/// The kind of kubelet that runs the pods.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Runtime {
    /// A [`Kubelet`] in this process.
    Simulated,
    /// A kubelet that the test starts.
    Real,
}

/// Returns the first block in `language` below a heading of the page.
pub(super) fn block(page: &str, heading: &str, language: &str) -> anyhow::Result<String> {
    let mut blocks = fenced_blocks(page, heading)?.into_iter();
    let found = blocks.find(|(found, _)| *found == language);
    Ok(found
        .with_context(|| format!("{heading} has no {language} block"))?
        .1)
}

/// The fields are dropped in this order, so that the pods stop before the API server does.
pub(super) struct Site {
    kubelet: Option<Kubelet>,
    within: Duration,
    /// The base port of the pod `kms-us-0`.
    pub(super) port_base: u16,
    page: String,
    addresses: Replacements,
    api: Api,
    search_path: String,
    _helpers: Vec<Child>,
    server: ApiServer,
    _ports: PortBlock,
    scratch: Scratch,
}

impl Site {
    /// Starts a cluster, and saves the page's `topology.toml` and `site.yaml`. Returns `None` after a skip.
    pub(super) async fn start(test: &str) -> anyhow::Result<Option<Self>> {
        Self::start_with(test, Runtime::Simulated).await
    }

    pub(super) async fn start_with(test: &str, runtime: Runtime) -> anyhow::Result<Option<Self>> {
        let is_simulated = runtime == Runtime::Simulated;
        let tools =
            program_or_skip(TOPIC, "kube-controller-manager").and_then(|_| program_or_skip(TOPIC, "helm"));
        let Some(helm) = tools.filter(|_| is_installed_or_skip(TOPIC)) else {
            return Ok(None);
        };
        if is_simulated && fs::read_to_string("/proc/swaps").is_ok_and(|swaps| swaps.lines().count() > 1) {
            skipped(
                TOPIC,
                "this machine has swap, so the chart's nodes would not start",
            );
            return Ok(None);
        }
        let (scratch, ports) = (Scratch::new(test)?, PortBlock::take()?);
        let folder = scratch.path();
        install_programs(folder)?;
        symlink(PACKAGING, folder.join("packaging"))?;

        let server = ApiServer::start(
            &folder.join("kubernetes"),
            &["--kubelet-preferred-address-types=Hostname"],
        )
        .await?;
        let (port_base, api) = (
            ports.base(),
            Api {
                port: ports.base() + 300,
            },
        );
        let spawn = |program: &str, arguments: &[&str]| -> anyhow::Result<Child> {
            let log = File::create(folder.join(format!("{program}.log")))?;
            let mut command = server.command(program)?;
            Ok(command
                .args(arguments)
                .stdout(log.try_clone()?)
                .stderr(log)
                .spawn()?)
        };
        let kubeconfig = format!("--kubeconfig={}", server.kubeconfig().display());
        let common = [kubeconfig.as_str(), "--leader-elect=false", "--secure-port=0"];
        let mut controllers = [&common[..], &[CONTROLLERS]].concat();
        let mut helpers = vec![spawn(
            "kubectl",
            &["proxy", "--address=127.0.0.1", &format!("--port={}", api.port)],
        )?];
        if !is_simulated {
            controllers.extend([NODE_CONTROLLERS, "--node-monitor-grace-period=10m"]);
            helpers.push(spawn("kube-scheduler", &common)?);
        }
        helpers.push(spawn("kube-controller-manager", &controllers)?);
        until("the API proxy to start", WITHIN, || async { api.list("pods") }).await?;
        if is_simulated {
            let node = json!({"metadata": {"name": NODE}});
            let (status, response) = api::request(api.port, "POST", "/api/v1/nodes", Some(&node))?;
            ensure!(status == 201, "{response}");
        }

        let machine = Machine {
            folder: folder.to_owned(),
            releases: [("kms-us", port_base), ("kms-eu", port_base + 100)],
        };
        let forwarded = [("17200", port_base + 100), ("17100", port_base)];
        let forwarded = forwarded.map(|(shown, port)| (shown, port.to_string()));
        let site = Self {
            port_base,
            page: replace(PAGE, &forwarded),
            addresses: if is_simulated {
                machine.addresses()
            } else {
                Vec::new()
            },
            kubelet: is_simulated.then(|| Kubelet::start(api, machine)),
            within: if is_simulated { WITHIN } else { EMULATED_WITHIN },
            api,
            search_path: format!(
                "{}/bin:{}:/usr/bin:/bin",
                folder.display(),
                helm.parent().unwrap().display()
            ),
            _helpers: helpers,
            server,
            _ports: ports,
            scratch,
        };
        fs::write(
            site.path("topology.toml"),
            site.block("### 1. Generate the files", "toml")?,
        )?;
        let values = site.block("### 2. Prepare the namespace", "yaml")?;
        let faster = if is_simulated { "minReadySeconds: 0\n" } else { "" };
        fs::write(site.path("site.yaml"), values + faster)?;
        Ok(Some(site))
    }

    /// The simulated kubelet.
    pub(super) const fn kubelet(&self) -> &Kubelet {
        self.kubelet.as_ref().expect("the kubelet is simulated")
    }

    pub(super) fn path(&self, file: &str) -> PathBuf {
        self.scratch.path().join(file)
    }

    pub(super) fn block(&self, heading: &str, language: &str) -> anyhow::Result<String> {
        block(&self.page, heading, language)
    }

    pub(super) fn edit(&self, file: &str, old: &str, new: &str) -> anyhow::Result<()> {
        let text = fs::read_to_string(self.path(file))?;
        ensure!(text.contains(old), "{file} lacks {old:?}");
        Ok(fs::write(self.path(file), text.replace(old, new))?)
    }

    pub(super) fn append(&self, file: &str, text: &str) -> anyhow::Result<()> {
        Ok(fs::write(
            self.path(file),
            fs::read_to_string(self.path(file))? + text,
        )?)
    }

    /// Creates the namespace, which enforces the restricted level, and the claim for the backups.
    pub(super) async fn prepare_namespace(&self) -> anyhow::Result<()> {
        self.run_section("### 2. Prepare the namespace").await?;
        let spec = json!({"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}});
        let claim = json!({"metadata": {"name": "backups"}, "spec": spec});
        self.api
            .call("POST", "persistentvolumeclaims", Some(&claim))
            .map(drop)
    }

    pub(super) async fn run_section(&self, heading: &str) -> anyhow::Result<String> {
        self.run_section_with(heading, &[]).await
    }

    /// Runs the `sh` blocks of a section after the given replacements, and returns their output. `kmsctl`
    /// commands are repeated until they succeed, as the page advises while pods are starting.
    pub(super) async fn run_section_with(
        &self,
        heading: &str,
        changes: &[(&str, &str)],
    ) -> anyhow::Result<String> {
        let blocks = fenced_blocks(&self.page, heading)?;
        let scripts = blocks.iter().filter(|(language, _)| *language == "sh");
        let script: String = scripts.map(|(_, script)| script.replace("\\\n", "")).collect();
        ensure!(!script.is_empty(), "{heading} has no commands");
        let mut output = String::new();
        for line in replace(&script, changes).lines() {
            output += &match line.split_once(" -- ") {
                Some((kubectl, command)) => self.exec(kubectl, command).await?,
                None if line.starts_with("kmsctl ") => self.retry(line).await?,
                None => self.run(line).await?,
            };
        }
        Ok(output)
    }

    /// Runs the command of a `kubectl exec` line as soon as its container runs.
    async fn exec(&self, kubectl: &str, command: &str) -> anyhow::Result<String> {
        eprintln!("$ {kubectl} -- {command}");
        let pod = kubectl
            .split(' ')
            .find(|word| word.starts_with("kms-"))
            .context("no pod")?;
        let container = kubectl.split_once(" -c ").map_or("kmsd", |(_, name)| name);
        let words: Vec<&str> = command.split_whitespace().collect();
        let exec = until(kubectl, WITHIN, || async {
            self.kubelet().exec(pod, container, &words)
        });
        let mut exec = Command::from(exec.await?);
        Ok(programs::run(command, exec.kill_on_drop(true), WITHIN)
            .await?
            .output)
    }

    /// Runs a shell command, and returns its output. A warning of the API server counts as a failure.
    pub(super) async fn run(&self, line: &str) -> anyhow::Result<String> {
        eprintln!("$ {line}");
        self.run_quietly(line).await
    }

    /// Starts a program that runs until the result is dropped.
    pub(super) fn spawn(&self, program: &str) -> anyhow::Result<Child> {
        let log = File::create(self.path("background.log"))?;
        Ok(self
            .shell(&format!("exec {program}"))
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?)
    }

    fn shell(&self, line: &str) -> Command {
        let mut command = programs::command("/bin/sh");
        command
            .args(["-c", &replace(line, &self.addresses)])
            .current_dir(self.scratch.path())
            .env_clear()
            .env("PATH", &self.search_path)
            .env("HOME", self.path("kubernetes"))
            .env("KUBECONFIG", self.server.kubeconfig())
            .env("KMSCTL_CONFIG", self.path("prod/operators/alice/kmsctl.toml"));
        command
    }

    async fn run_quietly(&self, line: &str) -> anyhow::Result<String> {
        let done = programs::run(line, &mut self.shell(line), self.within).await?;
        ensure!(
            line.starts_with("kmsctl") || !done.errors.contains("Warning"),
            "{line}: {}",
            done.errors
        );
        Ok(done.output)
    }

    pub(super) async fn retry(&self, line: &str) -> anyhow::Result<String> {
        eprintln!("$ {line}");
        until(line, self.within, || async {
            let result = self.run_quietly(line).await;
            if result.is_err() {
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
            result
        })
        .await
    }

    /// Runs a command that must fail, and returns its output.
    pub(super) async fn refusal(&self, line: &str) -> anyhow::Result<String> {
        match self.run(line).await {
            Ok(output) => bail!("{line} succeeded:\n{output}"),
            Err(error) => Ok(error.to_string()),
        }
    }

    /// Returns the uids of the nodes' pods, in the order of their names.
    pub(super) fn pod_ids(&self) -> anyhow::Result<Vec<String>> {
        let pods = self
            .api
            .list("pods?labelSelector=app.kubernetes.io/component%3Dnode")?;
        Ok(pods
            .iter()
            .map(|pod| pod["metadata"]["uid"].to_string())
            .collect())
    }

    /// Requests the console from `kms-us-0` as a client that connects to `name`. Returns the node's
    /// certificate and the start of its response.
    pub(super) async fn get_console(&self, name: &str) -> anyhow::Result<(Vec<u8>, String)> {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(
            self.path("prod/operators/alice/client-ca.pem"),
        )?)?;
        let config = rustls::ClientConfig::builder_with_provider(Arc::new(
            rustls::crypto::aws_lc_rs::default_provider(),
        ))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
        let socket = tokio::net::TcpStream::connect(("127.0.0.1", self.port_base + 6)).await?;
        let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
        let connecting = connector.connect(ServerName::try_from(name.to_owned())?, socket);
        let mut stream = connecting
            .await
            .with_context(|| format!("cannot connect to {name}"))?;
        let certificate = stream.get_ref().1.peer_certificates().context("no certificate")?[0].to_vec();
        let request = format!("GET /console/ HTTP/1.1\r\nHost: {name}:7106\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        let mut status = [0; 12];
        stream.read_exact(&mut status).await?;
        Ok((certificate, String::from_utf8_lossy(&status).into_owned()))
    }

    /// Checks that no container has crashed, and ends the test.
    pub(super) fn finish(&mut self) -> anyhow::Result<()> {
        if let Some(kubelet) = &mut self.kubelet {
            ensure!(kubelet.crashes() == 0, "containers have crashed");
            kubelet.stop();
        }
        self.scratch.passed();
        Ok(())
    }
}

/// Puts `kmsd` and `kmsctl` into `folder/bin`, where the pods' user can reach them.
fn install_programs(folder: &Path) -> anyhow::Result<()> {
    fs::set_permissions(folder, Permissions::from_mode(0o711))?;
    fs::create_dir(folder.join("bin"))?;
    let binaries = binaries()?;
    for (source, name) in [(binaries.kmsd, "bin/kmsd"), (binaries.kmsctl, "bin/kmsctl")] {
        if fs::hard_link(&source, folder.join(name)).is_err() {
            // If this process wrote the file, another test's child could inherit it and keep it from running.
            let copied = std::process::Command::new("cp")
                .arg(source)
                .arg(folder.join(name))
                .status()?;
            ensure!(copied.success(), "cannot copy {name}");
        }
    }
    Ok(())
}
