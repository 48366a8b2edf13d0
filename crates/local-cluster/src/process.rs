//! Starts, finds and stops one `kmsd` process, which is tracked by a file with its process id.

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

/// The time limit for a new process's command line to appear in `/proc`.
const VISIBLE_WITHIN: Duration = Duration::from_secs(2);

/// The time limit for a killed process to release its memory, its ports and its data folder's lock.
const ENDED_WITHIN: Duration = Duration::from_secs(10);

/// A node's folder, through which its process is found.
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

    /// Returns the node's process id if it is running.
    pub fn running(&self) -> Option<u32> {
        let pid = self.last_pid()?;
        runs_with_config(pid, &self.config()).then_some(pid)
    }

    /// Returns the id of the most recently started process, which may have exited.
    fn last_pid(&self) -> Option<u32> {
        std::fs::read_to_string(self.pid()).ok()?.trim().parse().ok()
    }

    /// Starts the node with this binary. `environment` is added to this process's environment.
    ///
    /// # Errors
    /// If the node is already running or cannot be started.
    pub fn start(&self, kmsd: &Path, environment: &[(String, String)]) -> anyhow::Result<u32> {
        let log = OpenOptions::new().create(true).append(true).open(self.log())?;
        let mut command = Command::new(kmsd);
        command
            .envs(environment.iter().cloned())
            .stdout(log.try_clone()?)
            .stderr(log);
        self.start_by(command)
    }

    /// Starts the node with a prepared command, which chooses its output and may wrap `kmsd` in another
    /// program.
    ///
    /// # Errors
    /// If the node is already running or cannot be started.
    pub fn start_by(&self, command: Command) -> anyhow::Result<u32> {
        self.launch(command, &[], Stdio::null()).map(|(pid, _)| pid)
    }

    /// Starts a node that exits when the returned pipe is closed, which also happens if this process dies.
    ///
    /// # Errors
    /// If the node is already running or cannot be started.
    pub fn start_tied(&self, kmsd: &Path) -> anyhow::Result<ChildStdin> {
        // A node whose pipe has just been closed may still be shutting down.
        self.wait_gone(ENDED_WITHIN)
            .with_context(|| format!("{} is in use by another process", self.folder.display()))?;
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
            // Use a separate process group, so that Ctrl-C in the terminal does not stop the cluster.
            .process_group(0)
            .spawn()
            .with_context(|| format!("cannot start {}", command.get_program().display()))?;

        let pid = child.id();
        let pipe = child.stdin.take();
        crate::files::write_public(&self.pid(), pid.to_string().as_bytes())?;
        reap_in_background(child);
        self.wait_visible(pid)?;
        Ok((pid, pipe))
    }

    /// Waits until `/proc` shows the new process's command line, which happens shortly after the spawn.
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

    /// Sends a signal to the node's process, if it is running.
    ///
    /// # Errors
    /// If the signal cannot be sent.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        let Some(pid) = self.running() else { return Ok(()) };
        match kill(Pid::from_raw(i32::try_from(pid)?), signal) {
            Ok(()) | Err(Errno::ESRCH) => Ok(()),
            Err(error) => Err(error).with_context(|| format!("cannot signal process {pid}")),
        }
    }

    /// Waits until the node's process has fully exited. Its ports and its data folder's lock are released
    /// slightly later than its command line disappears from `/proc`.
    ///
    /// # Errors
    /// If the process still exists after `within`.
    pub fn wait_gone(&self, within: Duration) -> anyhow::Result<()> {
        let Some(pid) = self.last_pid() else { return Ok(()) };
        let raw = i32::try_from(pid)?;
        let id = rustix::process::Pid::from_raw(raw).context("the recorded process id is 0")?;
        let opened = pidfd_open(id, PidfdFlags::empty());
        // The id may have been reused, even by a thread, which cannot be opened. That is likely in a restarted
        // container, whose ids start at 1 again.
        if !runs_with_config(pid, &self.config()) && !is_exiting(raw) {
            return Ok(());
        }
        let process = opened.with_context(|| format!("cannot watch process {pid}"))?;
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

/// Waits for the child in a thread, so that it does not remain a zombie after it exits.
fn reap_in_background(mut child: std::process::Child) {
    std::thread::spawn(move || drop(child.wait()));
}

/// Returns whether the process has `config` on its command line. This guards against a reused process id.
fn runs_with_config(pid: u32, config: &Path) -> bool {
    let Ok(command_line) = std::fs::read(format!("/proc/{pid}/cmdline")) else {
        return false;
    };
    let wanted = config.as_os_str().as_encoded_bytes();
    command_line.split(|b| *b == 0).any(|argument| argument == wanted)
}

/// Returns whether this may be an exiting node whose command line is already empty. Kernel threads have an
/// empty command line too, but are not process group leaders.
fn is_exiting(pid: i32) -> bool {
    let command_line = std::fs::read(format!("/proc/{pid}/cmdline"));
    command_line.is_ok_and(|text| text.is_empty())
        && getpgid(Some(Pid::from_raw(pid))) == Ok(Pid::from_raw(pid))
}

/// Handlers for SIGINT and SIGTERM, which let this process stop its children before it exits.
#[derive(Debug)]
pub struct StopSignals([Signals; 2]);

impl StopSignals {
    /// Installs the handlers. From now on, neither signal terminates the process.
    ///
    /// # Errors
    /// If a handler cannot be installed.
    pub fn listen() -> anyhow::Result<Self> {
        Ok(Self([
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
        ]))
    }

    /// Waits for either signal.
    pub async fn received(&mut self) {
        let [interrupt, terminate] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }
}

/// Waits for SIGINT or SIGTERM, so that the caller can stop its child processes before it exits.
///
/// # Errors
/// If a handler cannot be installed.
pub async fn wait_for_stop_signal() -> anyhow::Result<()> {
    StopSignals::listen()?.received().await;
    Ok(())
}
