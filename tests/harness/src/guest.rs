//! A Debian virtual machine from `tests/guest/build`, under QEMU's software emulation.

use crate::programs;
use crate::summary::skipped;
use anyhow::{Context, ensure};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout};

/// The time limit of a boot or a script. Emulation is about ten times slower than the machine.
const WITHIN: Duration = Duration::from_secs(900);

/// The mount point of the files that the test supplies.
pub const FILES: &str = "/mnt/files";

/// The guest's first serial port is its console, and `tests/guest/agent` serves the second.
const MACHINE: &str = "-accel tcg -cpu max -nodefaults -display none \
    -serial file:console.log -serial stdio -device virtio-rng-pci \
    -device nvme,drive=root,serial=root -drive file=files.ext4,format=raw,if=virtio,readonly=on";

const KERNEL_OPTIONS: &str =
    "root=/dev/nvme0n1 rw console=ttyS0 mitigations=off systemd.journald.forward_to_console=1";

/// A guest's own options, separated by spaces.
pub struct Hardware {
    /// QEMU's options for the processors, the memory and the network.
    pub qemu: &'static str,
    /// Additions to the kernel's command line.
    pub kernel: &'static str,
}

/// The emulator, and the folder with the guest's kernel and root file system.
pub struct Tools {
    qemu: PathBuf,
    folder: PathBuf,
}

impl Tools {
    /// Finds the tools, or reports `test` as skipped.
    pub fn find(test: &str) -> Option<Self> {
        let path = |variable| std::env::var_os(variable).map(PathBuf::from);
        let Some((qemu, folder)) = path("CONCORD_QEMU").zip(path("CONCORD_GUEST")) else {
            skipped(test, "there is no QEMU or no guest (CONCORD_QEMU, CONCORD_GUEST)");
            return None;
        };
        Some(Self { qemu, folder })
    }
}

/// A running guest. Dropping it kills the emulator and discards the changes to the root file system.
pub struct Guest {
    _qemu: Child,
    scripts: ChildStdin,
    replies: Lines<BufReader<ChildStdout>>,
}

impl Guest {
    /// Boots a guest that has the contents of `files` at [`FILES`]. Its logs are written to `scratch`.
    pub async fn boot(
        tools: &Tools,
        hardware: &Hardware,
        files: &Path,
        scratch: &Path,
    ) -> anyhow::Result<Self> {
        let mut mkfs = programs::command("mkfs.ext4");
        mkfs.args(["-q", "-O", "^has_journal", "-d"])
            .args([files, &scratch.join("files.ext4")])
            .arg("4G");
        programs::run("mkfs.ext4", &mut mkfs, WITHIN).await?;
        let folder = tools.folder.display();
        let mut qemu = programs::command(&tools.qemu)
            .args(MACHINE.split_whitespace().chain(hardware.qemu.split_whitespace()))
            .args(["-kernel", &format!("{folder}/kernel"), "-append"])
            .arg(format!("{KERNEL_OPTIONS} {}", hardware.kernel))
            .arg("-drive")
            .arg(format!(
                "id=root,file={folder}/root.ext4,format=raw,if=none,snapshot=on"
            ))
            .current_dir(scratch)
            .env("TMPDIR", scratch)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(scratch.join("qemu.log"))?)
            .spawn()?;
        let mut guest = Self {
            scripts: qemu.stdin.take().context("no standard input")?,
            replies: BufReader::new(qemu.stdout.take().context("no standard output")?).lines(),
            _qemu: qemu,
        };
        guest.wait_for_boot().await?;
        guest
            .run(&format!("mount --mkdir -o ro /dev/vda {FILES}"))
            .await?;
        Ok(guest)
    }

    /// Runs a Bash script as root in `/root`, and returns its standard output.
    pub async fn run(&mut self, script: &str) -> anyhow::Result<String> {
        let started = Instant::now();
        self.send(script).await?;
        let reply = self.receive().await.with_context(|| script.to_owned())?;
        let mut fields = reply.split(' ');
        let status = fields.next();
        let mut text = || -> anyhow::Result<String> {
            let field = fields
                .next()
                .with_context(|| format!("the agent sent {reply:?}"))?;
            Ok(String::from_utf8_lossy(&BASE64_STANDARD.decode(field)?).into_owned())
        };
        let (output, errors) = (text()?, text()?);
        eprintln!("# {script}\n{output}{errors}({:.0?})", started.elapsed());
        ensure!(status == Some("0"), "{script} failed:\n{output}{errors}");
        Ok(output)
    }

    /// Repeats a script until it succeeds. The pauses leave the guest's processors to the awaited work.
    pub async fn retry(&mut self, script: &str) -> anyhow::Result<String> {
        let deadline = Instant::now() + WITHIN;
        loop {
            match self.run(script).await {
                Err(_) if Instant::now() < deadline => tokio::time::sleep(Duration::from_secs(3)).await,
                result => return result,
            }
        }
    }

    pub async fn reboot(&mut self) -> anyhow::Result<()> {
        self.send("systemctl reboot").await?;
        self.wait_for_boot().await
    }

    /// Waits until systemd has started every enabled unit, and checks that none has failed.
    async fn wait_for_boot(&mut self) -> anyhow::Result<()> {
        // The agent may or may not reply to the script that reboots.
        while !self.receive().await?.ends_with("ready") {}
        self.run("systemctl is-system-running --wait || { systemctl --failed; false; }")
            .await
            .map(drop)
    }

    async fn send(&mut self, script: &str) -> anyhow::Result<()> {
        let line = BASE64_STANDARD.encode(script) + "\n";
        Ok(self.scripts.write_all(line.as_bytes()).await?)
    }

    async fn receive(&mut self) -> anyhow::Result<String> {
        tokio::time::timeout(WITHIN, self.replies.next_line())
            .await
            .context("the guest does not respond: see console.log")??
            .context("QEMU has exited: see qemu.log")
    }
}
