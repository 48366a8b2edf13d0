//! An emulated TPM from Debian's swtpm. All its sockets are files in the test's folder.

use crate::programs;
use crate::summary::skipped;
use crate::wait::until;
use anyhow::ensure;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::process::{Child, Command};

const WITHIN: Duration = Duration::from_secs(60);

/// The user's PIN of the token.
pub const PIN: &str = "tpm-user-pin-52e1";

/// A TPM whose state is in a folder. Dropping it kills its programs.
pub struct Tpm {
    packages: PathBuf,
    folder: PathBuf,
    daemons: Vec<Child>,
}

impl Tpm {
    /// Returns a TPM that is switched off, or reports `test` as skipped.
    pub fn new(test: &str, folder: &Path) -> Option<Self> {
        let Some(packages) = std::env::var_os("CONCORD_TPM") else {
            skipped(test, "there is no swtpm (CONCORD_TPM)");
            return None;
        };
        Some(Self {
            packages: packages.into(),
            folder: folder.to_owned(),
            daemons: Vec::new(),
        })
    }

    /// Starts the TPM for QEMU, which connects to `tpm.ctrl` in the folder.
    pub async fn start_for_guest(&mut self) -> anyhow::Result<()> {
        self.start_emulator("").await
    }

    /// Starts the TPM for programs on this machine. tpm2-abrmd, on a private bus, takes the place of the
    /// kernel's resource manager.
    pub async fn start(&mut self) -> anyhow::Result<()> {
        self.start_emulator("--server type=unixio,path=tpm --flags not-need-init,startup-clear")
            .await?;
        self.spawn("dbus-daemon --session --nofork --address \"$DBUS_SESSION_BUS_ADDRESS\"")?;
        self.await_socket("bus").await?;

        self.spawn("tpm2-abrmd --session --allow-root --tcti swtpm:path=tpm")?;
        let tpm = &*self;
        until("the TPM to respond", WITHIN, || tpm.run("tpm2_getrandom --hex 1")).await
    }

    /// Stops the TPM without an orderly shutdown.
    pub async fn cut_power(&mut self) -> anyhow::Result<()> {
        while let Some(mut daemon) = self.daemons.pop() {
            daemon.kill().await?;
        }
        self.run("rm -f tpm tpm.ctrl bus").await
    }

    /// Creates the token `concord`.
    pub async fn create_token(&self) -> anyhow::Result<()> {
        let tool = format!("pkcs11-tool --module {:?} --so-pin officer", self.module());
        self.run(&format!(
            "{tool} --init-token --label concord && {tool} --token-label concord --login --init-pin --pin {PIN}"
        ))
        .await
    }

    /// Generates the seal's key pair, as an operator does for a TPM without RSA-3072.
    pub async fn generate_rsa_2048(&self) -> anyhow::Result<()> {
        self.run(&format!(
            "pkcs11-tool --module {:?} --token-label concord --pin {PIN} --keypairgen --key-type rsa:2048 \
             --label concord-seal",
            self.module()
        ))
        .await
    }

    /// Returns the settings of a seal named `tpm`.
    pub fn seal_section(&self, pin_file: &Path) -> String {
        let variables = self
            .environment()
            .map(|(name, value)| format!("{name} = {value:?}\n"));
        format!(
            "[seal.tpm]\nprovider = 'pkcs11'\nmodule = {:?}\ntoken_label = 'concord'\npin_file = {pin_file:?}\n\
             [seal.tpm.environment]\n{}",
            self.module(),
            variables.concat()
        )
    }

    /// Runs a script in which the TPM tools use this TPM.
    pub async fn run(&self, script: &str) -> anyhow::Result<()> {
        programs::run(script, &mut self.command(script), WITHIN)
            .await
            .map(drop)
    }

    fn libraries(&self) -> String {
        format!(
            "{}/usr/lib/{}-linux-gnu",
            self.packages.display(),
            std::env::consts::ARCH
        )
    }

    fn module(&self) -> String {
        self.libraries() + "/libtpm2_pkcs11.so.1"
    }

    /// Names this TPM to every library, because their default is the machine's own.
    fn environment(&self) -> [(&'static str, String); 6] {
        let folder = self.folder.display();
        let connection = "tabrmd:bus_type=session";
        [
            ("LD_LIBRARY_PATH", format!("{0}:{0}/swtpm", self.libraries())),
            ("DBUS_SESSION_BUS_ADDRESS", format!("unix:path={folder}/bus")),
            ("TPM2_PKCS11_STORE", folder.to_string()),
            ("TPM2_PKCS11_TCTI", connection.to_owned()),
            ("TPM2TOOLS_TCTI", connection.to_owned()),
            ("TSS2_FAPICONF", format!("{folder}/absent")),
        ]
    }

    fn command(&self, script: &str) -> Command {
        let path = format!("{0}/usr/bin:{0}/usr/sbin:/usr/bin:/bin", self.packages.display());
        let mut command = programs::command("/bin/sh");
        command
            .args(["-c", script])
            .current_dir(&self.folder)
            .envs(self.environment())
            .env("PATH", path);
        command
    }

    async fn start_emulator(&mut self, options: &str) -> anyhow::Result<()> {
        fs::create_dir_all(&self.folder)?;
        self.spawn(&format!(
            "swtpm socket --tpm2 --tpmstate dir=. --ctrl type=unixio,path=tpm.ctrl {options}"
        ))?;
        self.await_socket("tpm.ctrl").await
    }

    fn spawn(&mut self, line: &str) -> anyhow::Result<()> {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.folder.join("tpm.log"))?;
        let daemon = self
            .command(&format!("exec {line}"))
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        self.daemons.push(daemon);
        Ok(())
    }

    async fn await_socket(&self, name: &str) -> anyhow::Result<()> {
        until(name, WITHIN, || async {
            ensure!(
                self.folder.join(name).exists(),
                "there is no such socket: see tpm.log"
            );
            Ok(())
        })
        .await
    }
}
