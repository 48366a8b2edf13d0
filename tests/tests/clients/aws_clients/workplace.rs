//! The working folder and home of the client programs. It holds the packages that Node imports, and the
//! cluster's profiles at the path that docs/guides/clients.md uses. The programs do not inherit AWS settings
//! from the environment.

use anyhow::Context;
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::files::private_folder;
use kms_harness::interop::{node_modules, python};
use kms_harness::programs::{self, ProgramOutput};
use std::ffi::OsStr;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::process::Command;

/// Sized for the AWS CLI, which starts anew for each command. That takes several seconds on busy processors.
const DONE_WITHIN: Duration = Duration::from_secs(900);

/// The interpreter of a client program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Runtime {
    /// The Python that has the packages of `tests/interop/requirements.txt`.
    Python,
    /// Node, with the packages of `tests/interop/javascript`.
    Node,
}

impl Runtime {
    /// Returns the reason to report when this runtime is unavailable and its programs are skipped.
    pub(super) fn absent(self) -> &'static str {
        match self {
            Self::Python => "CONCORD_PYTHON names no Python",
            Self::Node => "CONCORD_NODE_MODULES names no packages",
        }
    }
}

pub(super) struct Workplace<'a> {
    cluster: &'a Cluster,
    folder: PathBuf,
}

impl<'a> Workplace<'a> {
    /// Creates the working folder inside the cluster's folder.
    pub(super) fn new(cluster: &'a Cluster) -> anyhow::Result<Self> {
        let state = cluster.folder().canonicalize()?;
        let folder = state.join("clients");
        private_folder(&folder.join(".state"))?;
        symlink(&state, folder.join(".state/local-cluster"))?;
        if let Some(modules) = node_modules() {
            symlink(modules, folder.join("node_modules"))?;
            for entry in std::fs::read_dir(interop().join("javascript"))? {
                let entry = entry?;
                if entry.path().extension() == Some(OsStr::new("mjs")) {
                    std::fs::copy(entry.path(), folder.join(entry.file_name()))?;
                }
            }
        }
        Ok(Self { cluster, folder })
    }

    /// Builds a command for a program in `tests/interop`, with the cluster's profiles. Returns `None` if the
    /// runtime is unavailable.
    pub(super) fn program(&self, runtime: Runtime, name: &str) -> Option<Command> {
        let program = match runtime {
            Runtime::Python => interop().join(name),
            Runtime::Node => self.folder.join(name),
        };
        self.script(runtime, &program)
    }

    /// Builds a command that runs `file` with the cluster's profiles. Returns `None` if the runtime is
    /// unavailable.
    pub(super) fn script(&self, runtime: Runtime, file: &Path) -> Option<Command> {
        let mut command = match runtime {
            Runtime::Python => {
                let mut command = self.command(python()?);
                // Do not write bytecode files into the source tree.
                command.arg("-B");
                command
            }
            Runtime::Node => {
                node_modules()?;
                self.command("node")
            }
        };
        command.arg(file);
        self.with_profiles(&mut command);
        Some(command)
    }

    /// Builds a command that runs a shell script with the AWS CLI and the cluster's binaries on its `PATH`.
    ///
    /// # Errors
    /// Fails if no Python is configured, because the AWS CLI is installed beside it.
    pub(super) fn shell(&self, text: &str) -> anyhow::Result<Command> {
        let python = python().context(Runtime::Python.absent())?;
        let beside = |program: &Path| program.parent().unwrap_or(program).to_owned();
        let mut path = vec![
            beside(Path::new(&python)),
            beside(&self.cluster.binaries().kmsctl),
        ];
        path.extend(std::env::split_paths(
            &std::env::var_os("PATH").unwrap_or_default(),
        ));
        let mut command = self.command("bash");
        command
            .args(["-euo", "pipefail", "-c", text])
            .env("PATH", std::env::join_paths(path)?)
            .env("KMSCTL_CONFIG", self.cluster.kmsctl_config());
        Ok(command)
    }

    /// Builds a command that runs `program` with the working folder as its current directory and home.
    pub(super) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = programs::command(program);
        command.current_dir(&self.folder).env("HOME", &self.folder);
        command
    }

    /// Points a command at the cluster's AWS profiles.
    pub(super) fn with_profiles(&self, command: &mut Command) {
        programs::with_profiles(command, self.cluster);
    }

    /// Runs a command to completion.
    ///
    /// # Errors
    /// Fails if the command times out or exits with an error. The error includes the command's output.
    pub(super) async fn run(&self, what: &str, command: &mut Command) -> anyhow::Result<ProgramOutput> {
        programs::run(what, command, DONE_WITHIN).await
    }

    pub(super) fn folder(&self) -> &Path {
        &self.folder
    }

    pub(super) fn cluster(&self) -> &Cluster {
        self.cluster
    }

    /// Returns the HTTP port of a region's first node.
    pub(super) fn http_port(&self, region: &str) -> anyhow::Result<u16> {
        let first = self.http_ports(region).next();
        first.with_context(|| format!("{region} has no node"))
    }

    /// Returns the HTTP ports of all of a region's nodes.
    pub(super) fn http_ports(&self, region: &str) -> impl Iterator<Item = u16> {
        let nodes = self.cluster.nodes_of(region).into_iter();
        nodes.map(|node| self.cluster.port(&node, Endpoint::Http))
    }
}

fn interop() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("interop")
}
