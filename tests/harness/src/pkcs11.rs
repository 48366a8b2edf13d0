//! A machine that is set up as docs/guides/pkcs11.md describes, and the programs that sign on it.
//!
//! p11-kit reads root's module files only from fixed folders. Each command therefore runs in a mount
//! namespace of its own, in which the test's folder replaces one of those.

mod nginx;
mod program;

pub use nginx::{Nginx, TlsClient};
pub use program::Program;

use crate::aws_profiles::AwsCredentials;
use crate::calls::{SETTLED, any_kms, iam, new_user};
use crate::cluster::{ACCOUNT, Cluster, Endpoint, THREE_REGIONS};
use crate::crypto_calls::{create, key_of, public_key};
use crate::documented_commands::fenced_blocks;
use crate::failover::{THIRD, make_witness, pair_as_stand_ins};
use crate::files::write_private;
use crate::guide::REGIONS;
use crate::interop::python;
use crate::programs;
use crate::scratch::Scratch;
use crate::summary::skipped;
use crate::test_cluster::TestCluster;
use crate::wait::{until, until_true};
use anyhow::{Context, ensure};
use std::ffi::OsString;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::process::{Child, Command};

/// The guide.
pub const PAGE: &str = include_str!("../../../docs/guides/pkcs11.md");

const CONFIGURE: &str = "## 2. Configure kmsctl";

const SCRIPT_WITHIN: Duration = Duration::from_secs(180);

/// Returns the value of the variable that names an installed tool, or reports a skip.
pub fn tool_or_skip(variable: &str) -> Option<PathBuf> {
    let value = std::env::var_os(variable).map(PathBuf::from);
    if value.is_none() {
        skipped("PKCS#11", &format!("{variable} is not set"));
    }
    value
}

/// One installation of p11-kit.
#[derive(Clone, Debug)]
pub struct P11Kit {
    libraries: PathBuf,
    /// Only this installation reads the folder, so a program that loads another finds no token.
    modules: PathBuf,
    is_system: bool,
}

impl P11Kit {
    /// Returns the system's p11-kit. Reports a skip if anything is missing that all tests of the token need.
    pub fn of_system() -> Option<Self> {
        let libraries = PathBuf::from(format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH));
        let has_libraries = ["pkcs11/p11-kit-client.so", "engines-3/pkcs11.so"]
            .iter()
            .all(|name| libraries.join(name).exists());
        let unshared = std::process::Command::new("unshare")
            .args(["--mount", "true"])
            .output();

        if !has_libraries || python().is_none() || !unshared.is_ok_and(|done| done.status.success()) {
            skipped(
                "PKCS#11",
                "it needs root, CONCORD_PYTHON, p11-kit-modules and libengine-pkcs11-openssl",
            );
            return None;
        }
        Some(Self {
            libraries,
            modules: "/usr/share/p11-kit/modules".into(),
            is_system: true,
        })
    }

    /// Returns an old version, the system's and a new one, or reports a skip.
    pub fn all() -> Option<[Self; 3]> {
        let from_conda = |variable| {
            let prefix = tool_or_skip(variable)?.parent()?.to_owned();
            Some(Self {
                libraries: prefix.join("lib"),
                modules: prefix.join("share/p11-kit/modules"),
                is_system: false,
            })
        };
        Some([
            from_conda("CONCORD_P11_KIT_OLD")?,
            Self::of_system()?,
            from_conda("CONCORD_P11_KIT_NEW")?,
        ])
    }

    /// The module that reads the module files.
    pub fn proxy(&self) -> PathBuf {
        self.libraries.join("p11-kit-proxy.so")
    }

    /// The module that connects to `P11_KIT_SERVER_ADDRESS`.
    pub fn client(&self) -> PathBuf {
        self.libraries.join("pkcs11/p11-kit-client.so")
    }
}

/// The machine. Its folder is the programs' working folder, and has the guide's `/etc/concord-pkcs11` as
/// `etc`.
pub struct Host<'a> {
    cluster: &'a Cluster,
    folder: Scratch,
    page: String,
    pub p11_kit: P11Kit,
    /// Further variables for all programs.
    pub environment: Vec<(&'static str, OsString)>,
}

impl<'a> Host<'a> {
    /// Writes the guide's module file and configuration. The cluster must have TLS for AWS clients.
    pub fn new(cluster: &'a Cluster, p11_kit: P11Kit) -> anyhow::Result<Self> {
        // Unprivileged users must reach the folder. `kmsctl` is mounted into it for the same reason.
        let folder = Scratch::new("pkcs11")?;
        fs::set_permissions(folder.path(), Permissions::from_mode(0o755))?;
        fs::create_dir(folder.path().join("modules"))?;
        fs::write(folder.path().join("kmsctl"), "")?;
        fs::copy(cluster.client_ca(), folder.path().join("ca.pem"))?;

        let mut page = PAGE
            .replace("/etc/concord-pkcs11", &format!("{}/etc", folder.path().display()))
            .replace("/usr/bin/kmsctl", &format!("{}/kmsctl", folder.path().display()))
            .replace("/usr/lib/x86_64-linux-gnu", &p11_kit.libraries.to_string_lossy());
        for region in REGIONS {
            // In a cluster of one region, no call falls back. The second context then only repeats the first.
            let node = cluster.nodes_of(region).into_iter().next().unwrap_or_else(|| {
                page = page.replace("stand_ins = [\"eu-west-1\"]\n", "");
                cluster.nodes().remove(0)
            });
            for (port, endpoint) in [(7101, Endpoint::Client), (7106, Endpoint::Http)] {
                let address = cluster.address(&node, endpoint);
                page = page.replace(&format!("https://kms.{region}.internal:{port}"), &address);
            }
        }

        let host = Self {
            cluster,
            folder,
            page,
            p11_kit,
            environment: Vec::new(),
        };
        host.write("kmsctl.toml", &host.block(CONFIGURE, "toml")?)?;
        host.configure_token("--key alias/signer")?;
        Ok(host)
    }

    /// Like [`Self::new`], and installs the access key of a new user `signer`, who may sign with every key.
    pub async fn with_user(cluster: &'a Cluster, p11_kit: P11Kit) -> anyhow::Result<Self> {
        let host = Self::new(cluster, p11_kit)?;
        host.install_access_key(&create_signer(cluster, "signer")?)
            .await?;
        Ok(host)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn write(&self, name: &str, text: &str) -> anyhow::Result<()> {
        Ok(fs::write(self.path(name), text)?)
    }

    pub fn read(&self, name: &str) -> anyhow::Result<String> {
        fs::read_to_string(self.path(name)).with_context(|| format!("cannot read {name}"))
    }

    /// Returns the first block in `language` of one of the guide's sections.
    pub fn block(&self, heading: &str, language: &str) -> anyhow::Result<String> {
        let (_, text) = fenced_blocks(&self.page, heading)?
            .into_iter()
            .find(|(found, _)| *found == language)
            .with_context(|| format!("{heading:?} has no {language} block"))?;
        ensure!(!text.contains(".internal"), "a host was not replaced:\n{text}");
        Ok(text)
    }

    /// Returns the guide's command for the token, with these arguments instead of its key.
    pub fn token_command(&self, arguments: &str) -> anyhow::Result<String> {
        let line = self.block("## The module file", "ini")?;
        let command = line.trim_end().strip_prefix("remote: |").context("no command")?;
        Ok(command.replace("--key alias/signer", arguments))
    }

    /// Writes the guide's module file, with these arguments instead of its key.
    pub fn configure_token(&self, arguments: &str) -> anyhow::Result<()> {
        self.set_remote(&self.token_command(arguments)?)
    }

    /// Writes a module file that starts `command`.
    pub fn set_remote(&self, command: &str) -> anyhow::Result<()> {
        self.write("modules/concord.module", &format!("remote: |{command}\n"))
    }

    /// Installs the configuration, and the file `credentials` of the working folder.
    pub async fn install(&self) -> anyhow::Result<()> {
        self.run(&self.block(CONFIGURE, "sh")?).await.map(drop)
    }

    pub async fn install_access_key(&self, key: &AwsCredentials) -> anyhow::Result<()> {
        let (id, secret) = (&key.access_key_id, &key.secret_access_key);
        let text = format!("[default]\naws_access_key_id = {id}\naws_secret_access_key = {secret}\n");
        write_private(&self.path("credentials"), text.as_bytes())?;
        self.install().await
    }

    /// Creates a signing key with the alias `label`, saves its public key as `LABEL.der`, and returns its id.
    pub async fn create_key(&self, label: &str, spec: &str) -> anyhow::Result<String> {
        let mut kms = any_kms(self.cluster, REGIONS[0])?;
        let id = create(&mut kms, key_of(spec, "SIGN_VERIFY")).await?.key_id;
        self.cluster
            .kmsctl(&["aliases", "create", &format!("alias/{label}"), &id])?;
        fs::write(
            self.path(&format!("{label}.der")),
            public_key(&mut kms, &id).await?,
        )?;
        Ok(id)
    }

    /// Creates `LABEL.pem`, a certificate for `www.example.com` that the key `label` signs itself.
    pub async fn create_certificate(&self, label: &str) -> anyhow::Result<()> {
        let script = self.block("## OpenSSL", "sh")?.replace("\\\n", "");
        let commands: Vec<&str> = script.lines().take(2).collect();
        let commands = commands
            .join("\n")
            .replace("object=signer", &format!("object={label}"));
        self.run(&format!("{commands}\nmv etc/web.pem {label}.pem"))
            .await
            .map(drop)
    }

    /// Waits until the partner site has the key `label`, its alias and the user, so that it can stand in.
    pub async fn until_partner_signs(&self, label: &str) -> anyhow::Result<()> {
        let [home, partner] = REGIONS;
        let sign = format!(
            "AWS_SHARED_CREDENTIALS_FILE=credentials ./kmsctl --config kmsctl.toml --context {partner} --for-region {home} \
             sign alias/{label} --algorithm ECDSA_SHA_256 --in kmsctl.toml"
        );
        until("the partner to sign", SETTLED, || self.run(&sign))
            .await
            .map(drop)
    }

    /// Runs a script, and returns its output and errors.
    pub async fn run(&self, script: &str) -> anyhow::Result<String> {
        let done = programs::run(script, &mut self.shell(script), SCRIPT_WITHIN).await?;
        Ok(done.output + &done.errors)
    }

    /// Starts the token at a socket, and makes later programs use it. It logs to `token.log`.
    pub async fn serve_socket(&mut self, arguments: &str) -> anyhow::Result<Child> {
        let socket = self.path("socket");
        let command = self.token_command(&format!("{arguments} --socket {}", socket.display()))?;
        self.write("token.log", "")?;
        // The group is that of nginx's workers.
        let script = format!("exec setpriv --regid www-data --clear-groups {command} 2>> token.log");
        let token = self.shell(&script).spawn()?;
        until_true("the token to listen", SETTLED, || async {
            self.read("token.log")
                .is_ok_and(|log| log.contains("listening on"))
        })
        .await?;

        fs::remove_file(self.path("modules/concord.module"))?;
        self.environment = vec![
            (
                "P11_KIT_SERVER_ADDRESS",
                format!("unix:path={}", socket.display()).into(),
            ),
            ("PKCS11_MODULE_PATH", self.p11_kit.client().into()),
        ];
        Ok(token)
    }

    /// Removes the folder. Call it at the end of a successful test.
    pub fn passed(mut self) {
        self.folder.passed();
    }

    fn shell(&self, script: &str) -> Command {
        let mounts = r#"mount --bind modules "$1" && mount --bind "$2" kmsctl || exit"#;
        let mut command = programs::command("unshare");
        command
            .args([
                "--mount",
                "bash",
                "-euo",
                "pipefail",
                "-c",
                &format!("{mounts}\n{script}"),
                "bash",
            ])
            .args::<_, &Path>([&*self.p11_kit.modules, &*self.cluster.binaries().kmsctl])
            .current_dir(self.folder.path())
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap_or_default())
            .env("HOME", self.folder.path());
        if !self.p11_kit.is_system {
            command
                .env("PKCS11_MODULE_PATH", self.p11_kit.proxy())
                .env("LD_LIBRARY_PATH", &self.p11_kit.libraries);
        }
        command.envs(self.environment.iter().cloned());
        command
    }
}

/// Starts the guide's first region, and creates its account.
pub async fn start_region(test: &str, nodes: u64) -> anyhow::Result<TestCluster> {
    let cluster = TestCluster::start_with(test, &REGIONS[..1], nodes, |plan| plan.http_tls = true).await?;
    cluster.create_administrator_at_home(ACCOUNT).await?;
    Ok(cluster)
}

/// Starts two sites and a witness, of one node each, and protects the account.
pub async fn start_protected_sites(test: &str) -> anyhow::Result<TestCluster> {
    let cluster = TestCluster::make(test, &THREE_REGIONS, 1, |plan| plan.http_tls = true).await?;
    pair_as_stand_ins(&cluster)?;
    make_witness(&cluster, THIRD)?;
    cluster.bring_up().await?;
    cluster.create_administrator_at_home(ACCOUNT).await?;

    let [home, partner] = REGIONS;
    for command in [
        &["--context", home, "council", "form"][..],
        &["--context", home, "accounts", "protect", ACCOUNT],
        &["--context", partner, "accounts", "protect", ACCOUNT],
    ] {
        until(&command.join(" "), SETTLED, || async { cluster.kmsctl(command) }).await?;
    }
    Ok(cluster)
}

/// Creates a user who may sign with every key, and returns its access key.
pub fn create_signer(cluster: &Cluster, name: &str) -> anyhow::Result<AwsCredentials> {
    let key = new_user(cluster, REGIONS[0], name)?;
    set_signing(cluster, name, "Allow")?;
    Ok(key)
}

/// Gives a user's policy for signing the `effect` Allow or Deny.
pub fn set_signing(cluster: &Cluster, name: &str, effect: &str) -> anyhow::Result<()> {
    let statement =
        serde_json::json!({"Effect": effect, "Action": ["kms:GetPublicKey", "kms:Sign"], "Resource": "*"});
    let document = format!("PolicyDocument={}", crate::iam_calls::policy(&statement));
    let user = format!("UserName={name}");
    iam(
        cluster,
        REGIONS[0],
        &["PutUserPolicy", &user, "PolicyName=signing", &document],
    )
    .map(drop)
}
