//! Empty Debian hosts with the names that the manual uses, and the operator's shell. See `tests/hosts`.
//!
//! APT, the package and HAProxy are real, and the nodes run in production mode as the user `kmsd`. Scripts
//! replace SSH and systemd.

use super::make_packages;
use anyhow::{Context, ensure};
use kms_harness::documented_commands::{blocks, check_output};
use kms_harness::interop::python;
use kms_harness::programs;
use kms_harness::scratch::Scratch;
use kms_harness::summary::skipped;
use kms_harness::wait::until;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

const SCRIPT_WITHIN: Duration = Duration::from_secs(1_200);
pub(super) const SETTLED: Duration = Duration::from_secs(120);

pub(super) struct Hosts {
    scratch: Scratch,
    search_path: OsString,
}

impl Hosts {
    /// Starts the hosts, which `addresses` lists as in `/etc/hosts`, or reports a skip. The operator gets an
    /// unpacked copy of the package.
    pub(super) async fn start(addresses: &str) -> anyhow::Result<Option<Self>> {
        let (Some(ansible), Some(python), Some(_)) = (
            std::env::var_os("CONCORD_ANSIBLE"),
            python(),
            std::env::var_os("CONCORD_HOST_ROOT"),
        ) else {
            skipped(
                "the topologies of setup.md",
                "they need CONCORD_ANSIBLE and CONCORD_HOST_ROOT, which scripts/test --long installs",
            );
            return Ok(None);
        };
        let scratch = Scratch::new("hosts")?;
        make_packages(scratch.path(), None)?;

        let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("hosts");
        let mut folders = vec![scratch.path().join("operator/usr/bin"), scripts];
        folders.extend([PathBuf::from(ansible), PathBuf::from(python)].map(|tool| tool.with_file_name("")));
        folders.extend(std::env::split_paths(
            &std::env::var_os("PATH").unwrap_or_default(),
        ));
        let hosts = Self {
            scratch,
            search_path: std::env::join_paths(folders)?,
        };

        hosts.write("addresses", addresses)?;
        hosts.write("variables", "")?;
        hosts
            .run("dpkg-deb --extract concord-kms_*.deb operator\nstart < addresses")
            .await?;
        Ok(Some(hosts))
    }

    pub(super) fn write(&self, name: &str, text: &str) -> anyhow::Result<()> {
        Ok(std::fs::write(self.scratch.path().join(name), text)?)
    }

    /// Runs a script as the operator, and returns its output. Exported variables are kept for later scripts.
    pub(super) async fn run(&self, script: &str) -> anyhow::Result<String> {
        let script = script.replace("/usr/share/doc/", "operator/usr/share/doc/");
        let folder = self.scratch.path();
        let mut command = programs::command("bash");
        command
            .args(["-euo", "pipefail", "-c"])
            .arg(format!(
                "source ./variables\n{script}\nexport -p | sed -nE '/^declare -x (AWS|KMSCTL)_/p' > variables"
            ))
            .current_dir(folder)
            .env("HOME", folder)
            .env("PATH", &self.search_path)
            .env("LC_ALL", "C.UTF-8")
            .env("CONCORD_HOSTS", folder.join("hosts"))
            .env("ANSIBLE_SSH_TRANSFER_METHOD", "piped");

        let done = programs::run(&script, &mut command, SCRIPT_WITHIN).await?;
        eprintln!("$ {script}\n({:.0?})", done.took);
        Ok(done.output)
    }

    /// Runs a script that must fail with `reason` in its output.
    pub(super) async fn expect_failure(&self, script: &str, reason: &str) -> anyhow::Result<()> {
        let error = self
            .run(script)
            .await
            .err()
            .with_context(|| format!("{script} succeeded"))?;
        ensure!(
            error.to_string().contains(reason),
            "{reason:?} is not in: {error}"
        );
        Ok(())
    }

    /// Runs the `sh` blocks of a section, and compares their output with the page.
    pub(super) async fn follow(&self, page: &str, heading: &str) -> anyhow::Result<String> {
        let blocks = blocks(page, heading)?;
        let mut output = String::new();
        for (index, block) in blocks
            .iter()
            .enumerate()
            .filter(|(_, block)| block.language == "sh")
        {
            let shown = blocks.get(index + 1).filter(|next| next.language == "text");
            let attempt = || async {
                let printed = self.run(&block.text).await?;
                check_output(&printed, shown.map_or("", |shown| shown.text.as_str()))?;
                anyhow::Ok(printed)
            };
            let printed = if block.is_repeated {
                until(heading, SETTLED, attempt).await?
            } else {
                attempt().await?
            };
            output += &printed;
        }
        Ok(output)
    }

    /// Stops the hosts, and removes their files.
    pub(super) async fn passed(mut self) -> anyhow::Result<()> {
        self.run("kill -KILL $(cat hosts/*/pid)").await?;
        self.scratch.passed();
        Ok(())
    }

    /// Returns what `systemctl` has done on all hosts since the last call, with one line for each action.
    pub(super) async fn take_actions(&self) -> anyhow::Result<String> {
        self.run("cat storage/actions\n: > storage/actions").await
    }
}
