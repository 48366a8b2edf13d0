//! One `kmsd` process: started apart from this one, known by its id, ended by its id.

use anyhow::Context;
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getpgid};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use rustix::process::{PidfdFlags, pidfd_open};
use std::fs::OpenOptions;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Command, Stdio};
use std::time::{Duration, Instant};
use tokio::signal::unix::{Signal as Signals, SignalKind, signal};

/// How long a started process may take until the system shows its command line.
const VISIBLE_WITHIN: Duration = Duration::from_secs(2);

/// How long a process that was killed may take to give back its memory, its ports and the lock of its data folder.
const ENDED_WITHIN: Duration = Duration::from_secs(10);

/// Where a node's process leaves its traces.
#[derive(Debug, Clone)]
pub struct NodeFiles {
    /// The node's own folder.
    pub folder: PathBuf,
}

impl NodeFiles {
    /// Configuration.
    pub fn config(&self) -> PathBuf {
        self.folder.join("kmsd.toml")
    }

    /// Data folder.
    pub fn data(&self) -> PathBuf {
        self.folder.join("data")
    }

    /// Log file; appended to over restarts.
    pub fn log(&self) -> PathBuf {
        self.folder.join("kmsd.log")
    }

    fn pid(&self) -> PathBuf {
        self.folder.join("kmsd.pid")
    }

    /// The id of the running process, if it runs.
    pub fn running(&self) -> Option<u32> {
        let pid = self.last_pid()?;
        runs_with_config(pid, &self.config()).then_some(pid)
    }

    /// The id of the process that was started last.
    fn last_pid(&self) -> Option<u32> {
        std::fs::read_to_string(self.pid()).ok()?.trim().parse().ok()
    }

    /// Starts the node with this binary. `environment` is added to that of this process.
    ///
    /// # Errors
    /// When it runs already or cannot be started.
    pub fn start(&self, kmsd: &Path, environment: &[(String, String)]) -> anyhow::Result<u32> {
        let log = OpenOptions::new().create(true).append(true).open(self.log())?;
        let mut command = Command::new(kmsd);
        command
            .envs(environment.iter().cloned())
            .stdout(log.try_clone()?)
            .stderr(log);
        self.start_by(command)
    }

    /// Starts the node by a command that says where its output goes, and that may run the binary through another program.
    ///
    /// # Errors
    /// When it runs already or cannot be started.
    pub fn start_by(&self, command: Command) -> anyhow::Result<u32> {
        self.launch(command, &[], Stdio::null()).map(|(pid, _)| pid)
    }

    /// Starts the node so that it ends when what this gives is dropped, if only by the end of this process.
    ///
    /// # Errors
    /// When it runs already or cannot be started.
    pub fn start_tied(&self, kmsd: &Path) -> anyhow::Result<ChildStdin> {
        // One whose line was cut a moment ago is still ending.
        if self.wait_gone(ENDED_WITHIN).is_err() {
            anyhow::bail!("{} is in use by another process", self.folder.display());
        }
        let log = OpenOptions::new().create(true).append(true).open(self.log())?;
        let mut command = Command::new(kmsd);
        command.stdout(log.try_clone()?).stderr(log);
        let (_, pipe) = self.launch(command, &["--while-stdin"], Stdio::piped())?;
        pipe.context("the node process has no standard input")
    }

    fn launch(
        &self,
        mut command: Command,
        arguments: &[&str],
        stdin: Stdio,
    ) -> anyhow::Result<(u32, Option<ChildStdin>)> {
        if let Some(pid) = self.running() {
            anyhow::bail!("{} is already running as process {pid}", self.folder.display());
        }
        self.wait_gone(ENDED_WITHIN)?;
        let mut child = command
            .arg("run")
            .arg("--config")
            .arg(self.config())
            .args(arguments)
            .stdin(stdin)
            // A group of its own: Ctrl-C in the terminal does not end the cluster.
            .process_group(0)
            .spawn()
            .with_context(|| format!("cannot start {}", command.get_program().display()))?;
        let (pid, pipe) = (child.id(), child.stdin.take());
        crate::files::write_public(&self.pid(), pid.to_string().as_bytes())?;
        reap_in_background(child);
        self.wait_visible(pid)?;
        Ok((pid, pipe))
    }

    /// The system shows a new process's command line only some moments after it was started.
    fn wait_visible(&self, pid: u32) -> anyhow::Result<()> {
        let deadline = Instant::now() + VISIBLE_WITHIN;
        while self.running().is_none() {
            if Instant::now() > deadline {
                let log = self.log();
                anyhow::bail!("process {pid} exited immediately: see {}", log.display());
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    /// Sends a signal to the node's process, if it runs.
    ///
    /// # Errors
    /// When the operating system refuses.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        let Some(pid) = self.running() else { return Ok(()) };
        match kill(Pid::from_raw(i32::try_from(pid)?), signal) {
            Ok(()) | Err(Errno::ESRCH) => Ok(()),
            Err(error) => Err(error).with_context(|| format!("cannot signal process {pid}")),
        }
    }

    /// Waits until the node's process is gone, with its ports and the lock of its data folder. These outlive its command
    /// line by some moments.
    ///
    /// # Errors
    /// When it is still there after `within`.
    pub fn wait_gone(&self, within: Duration) -> anyhow::Result<()> {
        let Some(pid) = self.last_pid() else { return Ok(()) };
        let raw = i32::try_from(pid)?;
        let id = rustix::process::Pid::from_raw(raw).context("the recorded process id is 0")?;
        let process = match pidfd_open(id, PidfdFlags::empty()) {
            Err(rustix::io::Errno::SRCH) => return Ok(()),
            opened => opened.with_context(|| format!("cannot watch process {pid}"))?,
        };
        if !runs_with_config(pid, &self.config()) && !is_exiting(raw) {
            return Ok(());
        }
        let within_spec = Timespec::try_from(within)?;
        let ended = retry_on_intr(|| poll(&mut [PollFd::new(&process, PollFlags::IN)], Some(&within_spec)))?;
        anyhow::ensure!(
            ended > 0,
            "process {pid} of {} did not exit within {within:?}",
            self.folder.display()
        );
        Ok(())
    }
}

/// Collects the exit status, so that an ended child does not stay as a zombie while this process lives.
fn reap_in_background(mut child: std::process::Child) {
    std::thread::spawn(move || drop(child.wait()));
}

/// A process id may be given again by the system: it is the node's only if it runs with the node's configuration.
fn runs_with_config(pid: u32, config: &Path) -> bool {
    let Ok(command_line) = std::fs::read(format!("/proc/{pid}/cmdline")) else {
        return false;
    };
    let wanted = config.as_os_str().as_encoded_bytes();
    command_line.split(|b| *b == 0).any(|argument| argument == wanted)
}

/// Whether this may be a node's process that has lost its command line already. Threads of the kernel have none either, but
/// do not lead a group.
fn is_exiting(pid: i32) -> bool {
    let command_line = std::fs::read(format!("/proc/{pid}/cmdline"));
    command_line.is_ok_and(|text| text.is_empty())
        && getpgid(Some(Pid::from_raw(pid))) == Ok(Pid::from_raw(pid))
}

/// What ends this process, so that it can end what it started before: Ctrl-C and SIGTERM.
#[derive(Debug)]
pub struct StopSignals([Signals; 2]);

impl StopSignals {
    /// Listens from now on: neither ends the process any more by itself.
    ///
    /// # Errors
    /// When signals cannot be listened for.
    pub fn listen() -> anyhow::Result<Self> {
        Ok(Self([
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
        ]))
    }

    /// Waits for the first.
    pub async fn received(&mut self) {
        let [interrupt, terminate] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }
}

/// Waits until this process is told to end, so that it can end what it started.
///
/// # Errors
/// When signals cannot be listened for.
pub async fn told_to_end() -> anyhow::Result<()> {
    StopSignals::listen()?.received().await;
    Ok(())
}
