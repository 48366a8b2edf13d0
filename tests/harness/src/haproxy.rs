//! Runs and reloads HAProxy.
//!
//! A new process takes over the listeners of the old one, as it does in `systemctl reload haproxy`. It would otherwise
//! ask the old process to pause them, and HAProxy 2.6.12 crashes when it pauses an abstract socket.

use crate::programs;
use anyhow::ensure;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use tokio::process::{Child, Command};

const SOCKET: &str = "haproxy.sock";
const SOCKET_CONFIG: &str = "haproxy-socket.cfg";

/// The processes of one balancer. Dropping it kills them.
#[derive(Debug)]
pub struct Haproxy {
    program: OsString,
    folder: PathBuf,
    current: Option<Child>,
    replaced: Vec<Child>,
}

impl Haproxy {
    /// Prepares a balancer that runs in `folder`.
    pub fn new(program: impl Into<OsString>, folder: &Path) -> Self {
        Self {
            program: program.into(),
            folder: folder.to_owned(),
            current: None,
            replaced: Vec::new(),
        }
    }

    /// Starts or reloads the balancer. `configure` adds its configuration files and directs its output.
    ///
    /// # Errors
    /// Fails if the current process has exited, or if the new one cannot be started.
    pub fn start(&mut self, configure: impl FnOnce(&mut Command) -> &mut Command) -> anyhow::Result<()> {
        fs::write(
            self.folder.join(SOCKET_CONFIG),
            format!("global\n    stats socket unix@{SOCKET} mode 600 level admin expose-fd listeners\n"),
        )?;
        let mut command = programs::command(&self.program);
        configure(
            command
                .current_dir(&self.folder)
                .args(["-db", "-f", SOCKET_CONFIG]),
        );
        if let Some(current) = &mut self.current {
            ensure!(current.try_wait()?.is_none(), "HAProxy has exited");
            command.args(["-x", SOCKET, "-sf", &current.id().unwrap_or_default().to_string()]);
        }
        self.replaced.extend(self.current.replace(command.spawn()?));
        Ok(())
    }

    /// Waits until the processes that reloads have replaced have exited.
    ///
    /// # Errors
    /// Fails if one of them crashed.
    pub async fn await_reload(&mut self) -> anyhow::Result<()> {
        for mut process in self.replaced.drain(..) {
            let status = process.wait().await?;
            ensure!(status.success(), "a reload ended HAProxy with {status}");
        }
        Ok(())
    }

    /// Kills the current process, which closes its connections.
    ///
    /// # Errors
    /// Fails if the process cannot be killed.
    pub async fn kill(&mut self) -> anyhow::Result<()> {
        if let Some(mut current) = self.current.take() {
            current.kill().await?;
        }
        Ok(())
    }
}
