//! One region that `kmsctl setup` creates with a `[seal]` section, driven only through the binaries.

use super::super::{HEADER, Nodes, WITHIN};
use anyhow::{Context, ensure};
use kms_harness::cluster::Binaries;
use kms_harness::files::write_private;
use kms_harness::ports::PortBlock;
use kms_harness::scratch::Scratch;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::binaries;
use kms_harness::wait::until;
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const PLAINTEXT: &str = "kept";

pub(super) struct Site {
    nodes: Nodes,
    ids: Vec<u16>,
    header: String,
    /// The topology's `[seal]` section.
    pub(super) section: String,
    programs: Binaries,
    scratch: Scratch,
    ports: PortBlock,
}

impl Site {
    pub(super) fn new(test: &str) -> anyhow::Result<Self> {
        Ok(Self {
            nodes: Nodes::default(),
            ids: Vec::new(),
            header: HEADER.to_owned(),
            section: String::new(),
            programs: binaries()?,
            scratch: Scratch::new(test)?,
            ports: PortBlock::take()?,
        })
    }

    /// Selects production mode, if this machine lets `kmsd` lock its memory.
    pub(super) fn prefer_production(&mut self) -> anyhow::Result<()> {
        self.header = HEADER.replace("development", "production") + "audit.archive = false\n";
        self.generate(&[1])?;
        let error = self.error_of(&format!("kmsd verify-backup --config {} none", config(1)));
        if error.contains("cannot lock memory") {
            skipped("seals in production mode", "kmsd may not lock its memory");
            self.header = HEADER.to_owned();
        }
        Ok(fs::remove_dir_all(self.path("out"))?)
    }

    pub(super) fn is_production(&self) -> bool {
        self.header != HEADER
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }

    /// Writes a file with mode 0600, and returns its path.
    pub(super) fn write(&self, name: &str, text: &str) -> anyhow::Result<PathBuf> {
        write_private(&self.path(name), text.as_bytes())?;
        Ok(self.path(name))
    }

    /// Runs a command line of `kmsd` or `kmsctl` in the site's folder.
    pub(super) fn run(&self, line: &str) -> anyhow::Result<String> {
        eprintln!("$ {line}");
        let (program, arguments) = line.split_once(' ').context("no arguments")?;
        let program = if program == "kmsd" {
            &self.programs.kmsd
        } else {
            &self.programs.kmsctl
        };
        let output = Command::new(std::path::absolute(program)?)
            .args(arguments.split_whitespace())
            .env_remove("KMSCTL_CONTEXT")
            .env("KMSCTL_CONFIG", self.path("out/operators/alice/kmsctl.toml"))
            .current_dir(self.scratch.path())
            .stdin(Stdio::null())
            .output()?;
        let printed = String::from_utf8(output.stdout)?;
        ensure!(
            output.status.success(),
            "{line}: {printed}{}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(printed)
    }

    /// Returns the error of a command that must fail.
    pub(super) fn error_of(&self, line: &str) -> String {
        self.run(line).expect_err(line).to_string()
    }

    #[track_caller]
    pub(super) fn assert_fails(&self, line: &str, fragment: &str) {
        let error = self.error_of(line);
        assert!(error.contains(fragment), "{fragment:?} is not in: {error}");
    }

    pub(super) async fn retry(&self, line: &str) -> anyhow::Result<String> {
        until(line, WITHIN, || async { self.run(line) }).await
    }

    /// Runs `kmsctl setup` for these nodes.
    pub(super) fn generate(&mut self, ids: &[u16]) -> anyhow::Result<String> {
        self.ids = ids.to_vec();
        let mut topology = self.header.clone();
        if self.is_production() && !self.section.contains("[seal") {
            topology += "seal.provider = 'file'\n";
        }
        if self.is_production() && !self.section.contains("[backup]") {
            topology += "backup = false\n";
        }
        topology += &format!("{}\n[regions.us-east-1]\n", self.section);
        for id in ids {
            topology += &format!("{id} = \"localhost:{}\"\n", self.ports.base() + 10 * id);
        }
        self.write("topology.toml", &topology)?;
        let printed = self.run("kmsctl setup topology.toml --out out")?;
        // Production nodes listen on every interface, which a test must not.
        for path in ids.iter().map(|id| self.path(&config(*id))) {
            fs::write(&path, fs::read_to_string(&path)?.replace("0.0.0.0", "127.0.0.1"))?;
        }
        Ok(printed)
    }

    pub(super) fn start(&mut self) -> anyhow::Result<()> {
        let out = self.path("out");
        self.nodes.start_all(&self.programs, &out)
    }

    /// Kills every node.
    pub(super) fn stop(&mut self) {
        self.nodes = Nodes::default();
    }

    /// Restarts every node, and checks that the region decrypts without an operator's help.
    pub(super) async fn restart(&mut self) -> anyhow::Result<()> {
        self.stop();
        self.start()?;
        assert_eq!(self.retry("kmsctl decrypt --in ciphertext").await?, PLAINTEXT);
        Ok(())
    }

    /// Runs `kmsctl setup apply`. If `secret` has options, it must first ask for the nodes to be unsealed.
    pub(super) async fn apply(&self, secret: &str) -> anyhow::Result<String> {
        let apply = "kmsctl setup apply topology.toml --out out";
        if !secret.is_empty() {
            until("apply to ask for the secret", WITHIN, || async {
                let error = self.error_of(apply);
                ensure!(error.contains("--context us-east-1 seal unseal"), "{error}");
                Ok(())
            })
            .await?;
            self.run(&format!("kmsctl seal unseal {secret}"))?;
        }
        self.retry(apply).await
    }

    /// Returns the options that name the first `count` share files in `folder`.
    pub(super) fn shares(&self, folder: &str, count: usize) -> anyhow::Result<String> {
        let files = files_below(&self.path(folder))?;
        let options = files
            .iter()
            .take(count)
            .map(|file| format!(" --share-file {}", file.display()));
        Ok(options.collect())
    }

    /// Creates a key, and encrypts a message that [`Site::restore`] decrypts.
    pub(super) fn encrypt(&self) -> anyhow::Result<()> {
        let created: Value = serde_json::from_str(&self.run("kmsctl --output json keys create")?)?;
        let key = created["KeyMetadata"]["KeyId"].as_str().context("no key id")?;
        self.write("plaintext", PLAINTEXT)?;
        self.run(&format!("kmsctl encrypt {key} --in plaintext --out ciphertext"))
            .map(drop)
    }

    /// Creates a backup, and returns the id of the root key that it needs.
    pub(super) fn back_up(&self, file: &str) -> anyhow::Result<String> {
        let created = self.run(&format!("kmsctl --output json backup create --out {file}"))?;
        let created: Value = serde_json::from_str(&created)?;
        Ok(created["Backup"]["RootKeyId"]
            .as_str()
            .context("no root key")?
            .to_owned())
    }

    /// Generates and starts the next node, and adds it to the region with the command that `apply` prints.
    pub(super) async fn add_node(&mut self, secret: &str) -> anyhow::Result<()> {
        let next = self.ids.last().context("no node")? + 1;
        self.generate(&[&self.ids[..], &[next]].concat())?;
        self.start()?;
        let applied = self.apply(secret).await?;
        let command = applied
            .lines()
            .find_map(|line| line.split_once("If it is new, run: "));
        let members = self.retry(command.context(applied.clone())?.1).await?;
        ensure!(
            members.lines().any(|line| line.starts_with(&next.to_string())),
            "{members}"
        );
        Ok(())
    }

    /// Kills the nodes, moves the first one's data to `survivor`, and deletes their folders. Then generates
    /// the files of one new node, and returns its id.
    pub(super) fn lose_nodes(&mut self) -> anyhow::Result<u16> {
        self.stop();
        drop(fs::remove_dir_all(self.path("survivor")));
        fs::rename(
            self.path(&format!("out/us-east-1/node-{}/data", self.ids[0])),
            self.path("survivor"),
        )?;
        for id in &self.ids {
            fs::remove_dir_all(self.path(&format!("out/us-east-1/node-{id}")))?;
        }
        let next = self.ids.last().context("no node")? + 1;
        self.generate(&[next])?;
        Ok(next)
    }

    /// Restores the only node from `source`, starts it, and checks that it decrypts. `secret` has the options
    /// for the restore and for unsealing, if no automatic seal opens.
    pub(super) async fn restore(&mut self, source: &str, secret: &str) -> anyhow::Result<()> {
        self.run(&format!(
            "kmsd restore --config {} {source} {secret}",
            config(self.ids[0])
        ))?;
        self.start()?;
        if !secret.is_empty() {
            self.retry(&format!("kmsctl seal unseal {secret}")).await?;
        }
        self.retry("kmsctl region unfence --yes").await?;
        assert_eq!(self.retry("kmsctl decrypt --in ciphertext").await?, PLAINTEXT);
        Ok(())
    }

    /// Checks that no file of the site, including the backups, is or contains a root key file.
    pub(super) fn assert_no_root_key_file(&self) -> anyhow::Result<()> {
        for path in files_below(self.scratch.path())?
            .iter()
            .filter(|path| !path.ends_with("reserve"))
        {
            // A running node deletes files.
            let bytes = fs::read(path).unwrap_or_default();
            assert!(
                !String::from_utf8_lossy(&bytes).contains("CKMSROOT"),
                "{}",
                path.display()
            );
        }
        Ok(())
    }

    pub(super) fn passed(mut self) {
        self.stop();
        self.scratch.passed();
    }
}

/// Returns the path of a node's configuration within the site's folder.
pub(super) fn config(id: u16) -> String {
    format!("out/us-east-1/node-{id}/kmsd.toml")
}

fn files_below(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        match entry?.path() {
            path if path.is_dir() => files.extend(files_below(&path)?),
            path => files.push(path),
        }
    }
    files.sort();
    Ok(files)
}
