//! Runs a test or a program again in network, mount and process namespaces of its own. Needs root.
//!
//! The network has only a loopback interface, so no packet can leave it. When the original process ends, even
//! by SIGKILL, the namespaces end too, and with them all their processes, mounts and packet filters.

use crate::build;
use crate::summary::{self, skipped};
use anyhow::Context;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode, Output, Stdio};

/// Why a test is skipped unless [`available`] returns true.
pub const REQUIREMENTS: &str = "they need root, loop devices, namespaces, nftables and iproute2";

/// Identifies the network namespace. A shared lock on this file delays the end of the namespaces.
pub(crate) const IDENTITY_FILE: &str = "/proc/self/ns/net";

const UNSHARE_OPTIONS: [&str; 5] = ["--net", "--mount", "--pid", "--fork", "--mount-proc"];

/// The first process in the namespaces, whose exit kills all others. It runs its arguments until they exit or
/// its standard input is closed. It then waits until no file system is frozen, because a process that writes
/// to one cannot be killed.
const SUPERVISOR: &str = r#"
    ip link set lo up || exit
    exec 3<&0
    CONCORD_NAMESPACE=$(readlink /proc/self/ns/net) "$@" < /dev/null 3<&- &
    program=$!
    { read -r _ <&3; kill -KILL $program; } &
    wait $program 2> /dev/null
    status=$?
    flock /proc/self/ns/net true
    exit $status
"#;

/// Returns whether this process runs in namespaces that this module created.
pub fn is_inside() -> bool {
    std::env::var_os("CONCORD_NAMESPACE")
        .is_some_and(|created| std::fs::read_link(IDENTITY_FILE).is_ok_and(|own| own.as_os_str() == created))
}

/// Returns whether this machine can create the namespaces, and filter packets and mount disks in them.
pub fn available() -> bool {
    const TRIAL: &str = "ip link set lo up && ss --version && fsfreeze --version && \
                         nft 'add table inet t; add chain inet t c; add rule inet t c ct mark 1 drop'";
    let mut trial = Command::new("unshare");
    trial.args(UNSHARE_OPTIONS).args(["sh", "-c", TRIAL]);
    crate::block_device::available() && trial.output().is_ok_and(|output| output.status.success())
}

/// Runs this program again in new namespaces, and returns its exit status. Returns `None` if the caller
/// should continue instead, because it is inside them already or they are not available.
///
/// # Errors
/// Fails if the program cannot be started.
pub fn rerun_program() -> anyhow::Result<Option<ExitCode>> {
    if is_inside() || !available() {
        return Ok(None);
    }
    let status = run(own_command()?.args(std::env::args_os().skip(1)))?.status;
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    Ok(Some(code.map_or(ExitCode::FAILURE, ExitCode::from)))
}

/// Runs the body of a test in new namespaces, or reports a skip. `body` must be a closure
/// in the test function, because the name of its type selects the test in the new process.
///
/// # Errors
/// Fails, with the output of the new process, if the body fails.
pub async fn isolated(body: impl AsyncFnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
    if is_inside() {
        return Box::pin(body()).await;
    }
    if !available() {
        skipped("dropped packets and frozen disks", REQUIREMENTS);
        return Ok(());
    }
    let path = std::any::type_name_of_val(&body).trim_end_matches("::{{closure}}");
    let (_, test) = path.split_once("::").context("the body is not in a test")?;
    let mut command = own_command()?;
    command.args([test, "--exact", "--include-ignored", "--nocapture"]);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let output = tokio::task::spawn_blocking(move || run(&mut command)).await??;
    let errors = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "{errors}{}", output.status);
    let printed = String::from_utf8_lossy(&output.stdout);
    anyhow::ensure!(printed.contains(" 1 passed;"), "{test} did not run: {printed}");
    errors
        .lines()
        .filter(|line| line.starts_with(summary::SKIPPED))
        .for_each(summary::show);
    Ok(())
}

/// Returns the command that runs this program in new namespaces, which end when its standard input is closed.
///
/// # Errors
/// Fails if the programs under test cannot be built.
pub fn own_command() -> anyhow::Result<Command> {
    let mut command = Command::new("unshare");
    command.args(UNSHARE_OPTIONS);
    command.args(["sh", "-c", SUPERVISOR, "supervisor"]);
    command.arg(std::env::current_exe()?);
    // Cargo could not download anything inside the namespaces.
    command.env(build::PREBUILT, build::programs()?);
    // The supervisor must outlive a signal to this process's group.
    command.stdin(Stdio::piped()).process_group(0);
    Ok(command)
}

fn run(command: &mut Command) -> anyhow::Result<Output> {
    let mut child = command.spawn().context("cannot run unshare")?;
    let _kept_open = child.stdin.take();
    Ok(child.wait_with_output()?)
}
