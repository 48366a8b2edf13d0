//! The inputs that all steps of `kmsctl setup apply` share: the topology, the output folder and the deadline.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::time::Duration;

use kms_setup::certificates::CertificateFiles;
use kms_setup::expected::Expected;
use kms_setup::generated::Generated;
use kms_setup::topology::{Listener, Node, Topology};
use kms_setup::write::operator_folder;
use tokio::time::{Instant, sleep};
use tonic::metadata::AsciiMetadataValue;

use crate::connection::{Connection, TlsFiles};
use crate::exit_code::ExitCode;
use crate::failure::{Failure, usage};
use crate::options::Options;
use crate::output;
use crate::session::Session;

/// The pause before a step is tried again.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// A topology and the files that were generated from it.
pub(super) struct Installation {
    pub(super) topology: Topology,
    pub(super) generated: Generated,
    pub(super) expected: Expected,
    /// The absolute path of `--out`.
    pub(super) out: PathBuf,
    /// The folder of the operator who runs the command.
    pub(super) operator: PathBuf,
    /// The operator's `kmsctl.toml`.
    pub(super) config: PathBuf,
    credentials: CertificateFiles,
    /// The time limit of each step.
    pub(super) wait: Duration,
    /// The values of `--approval`.
    approvals: Vec<AsciiMetadataValue>,
    /// Excludes a concurrent run, which could delete this run's access key.
    _lock: File,
}

impl Installation {
    /// Checks that `kmsctl setup` has generated the files, and locks their folder.
    pub(super) fn open(
        mut topology: Topology,
        out: PathBuf,
        operator: Option<&str>,
        wait: Duration,
        options: &Options,
    ) -> Result<Self, Failure> {
        if let Some(name) = operator
            && !topology.operators.iter().any(|known| known == name)
        {
            return Err(Failure::Usage(format!(
                "unknown operator {name}; the topology's operators are: {}",
                topology.operators.join(", ")
            )));
        }

        let first = topology.operators.first().map_or("", String::as_str);
        let operator = operator_folder(&out, operator.unwrap_or(first));
        let regions = topology.regions.keys().map(|region| out.join(region));
        if let Some(missing) = regions.chain([operator.clone()]).find(|folder| !folder.is_dir()) {
            return Err(Failure::Usage(format!(
                "{} does not exist. Run `kmsctl setup TOPOLOGY --out FOLDER` first, and pass the same folder to --out",
                missing.display()
            )));
        }
        let (config, credentials) = credentials(&operator, options)?;

        let cannot_lock = || Failure::local(format!("cannot lock {}", out.display()));
        let path = out.join("apply.lock");
        let lock = File::create(path).map_err(cannot_lock())?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::Error(error) => cannot_lock()(error),
            TryLockError::WouldBlock => Failure::PartlyDone(format!(
                "another `kmsctl setup apply` is using {}. Wait for it to finish",
                out.display()
            )),
        })?;

        let generated = Generated::read(&out).map_err(usage)?;
        topology.use_defaults_of(&generated);
        let expected = generated.expected(&topology, &out).map_err(usage)?;

        Ok(Self {
            topology,
            generated,
            expected,
            out,
            operator,
            wait,
            config,
            credentials,
            approvals: options.approvals.clone(),
            _lock: lock,
        })
    }

    /// Prepares a connection to the admin listeners of `nodes`, with a time limit for each call.
    pub(super) fn connect<'a>(
        &self,
        region: &str,
        nodes: impl IntoIterator<Item = &'a Node>,
        timeout: Duration,
    ) -> Result<Connection, Failure> {
        let urls: Vec<String> = nodes.into_iter().map(|node| node.url(Listener::Admin)).collect();
        let files = TlsFiles {
            server_ca: &self.operator.join("admin-ca.pem"),
            certificate: &self.credentials.certificate,
            key: &self.credentials.key,
        };
        Ok(Connection::new(region, &urls, &files, timeout, None)?.with_approvals(&self.approvals))
    }

    /// Repeats an idempotent `attempt` while it fails as unavailable, for at most `--wait`.
    pub(super) async fn retry<T>(
        &self,
        goal: &str,
        attempt: impl AsyncFn() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let deadline = Instant::now() + self.wait;
        loop {
            match attempt().await {
                Err(failure) if failure.exit_code() == ExitCode::Unavailable => {
                    if Instant::now() >= deadline {
                        return Err(self.timed_out(goal, &failure.to_string()));
                    }
                    sleep(RETRY_INTERVAL).await;
                }
                result => return result,
            }
        }
    }

    /// Replaces the usual advice for a rejected certificate, because `apply` does not use `kmsctl.toml`.
    pub(super) fn explain(&self, failure: Failure) -> Failure {
        match failure {
            Failure::Unreachable {
                certificate_refused: true,
                ..
            } => Failure::SetupUntrusted(format!(
                "{failure}\nCheck that --out ({}) is the folder from which these nodes got their files, and \
                 that its certificates have not expired.",
                self.out.display()
            )),
            other => other,
        }
    }

    /// Builds the failure for a step that exceeded `--wait`.
    pub(super) fn timed_out(&self, goal: &str, reasons: &str) -> Failure {
        Failure::SetupTimedOut(format!(
            "timed out after {:?} waiting for {goal}:\n  {}\nFix this and run the command again. It continues where \
             it stopped.",
            self.wait,
            reasons.replace('\n', "\n  ")
        ))
    }
}

/// Returns the configuration and credentials in an operator's folder or, if that has no key, those of the user.
fn credentials(folder: &Path, options: &Options) -> Result<(PathBuf, CertificateFiles), Failure> {
    let shared = CertificateFiles::in_folder(folder, "operator");
    if shared.key.exists() {
        return Ok((folder.join("kmsctl.toml"), shared));
    }
    let own = Session::open(options.clone(), output::print_stderr).and_then(|session| {
        let (name, context) = session.context()?;
        let (certificate, key) = context
            .admin_certificate
            .clone()
            .zip(context.admin_key.clone())
            .ok_or_else(|| Failure::Usage(format!("context {name} has no operator credentials")))?;
        Ok((
            super::absolute(session.config_path())?,
            CertificateFiles { certificate, key },
        ))
    });
    own.map_err(|error| {
        Failure::Usage(format!(
            "{} does not exist, so pass your own kmsctl.toml with --config: {error}",
            shared.key.display()
        ))
    })
}

/// Makes [`Installation::retry`] try again unless `condition` holds.
pub(super) fn ready_if(condition: bool, reason: impl FnOnce() -> String) -> Result<(), Failure> {
    condition.then_some(()).ok_or_else(|| Failure::NotYet(reason()))
}
