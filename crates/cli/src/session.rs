//! The options and configuration of one kmsctl invocation, from which commands create their connections.

use std::path::{Path, PathBuf};
use std::time::Duration;

use kms_client::Credentials;
use tonic::metadata::AsciiMetadataValue;

use crate::config::{self, Config, Context};
use crate::connection::{Connection, ONLY_KEY_COMMANDS, TlsFiles};
use crate::failure::Failure;
use crate::options::Options;
use crate::output::Format;

/// The default time limit of a call.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a command on a new single-threaded runtime.
pub(crate) fn block_on(command: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(Failure::local("cannot start the runtime"))?;
    runtime.block_on(Box::pin(command))
}

/// The region of the context called `name`.
fn region_of<'c>(name: &'c str, context: &'c Context) -> &'c str {
    context.region.as_deref().unwrap_or(name)
}

/// The options and the configuration that a command runs with.
#[derive(Clone)]
pub(crate) struct Session {
    options: Options,
    config_path: PathBuf,
    config: Config,
    /// The access key to use instead of the one in the environment.
    credentials: Option<Credentials>,
    /// Receives a note when another region first serves a call in place of the selected one.
    on_note: fn(&str),
}

impl Session {
    /// Reads the configuration file that the options name, or the default one. `on_note` receives a line when
    /// another region first serves a call in place of the selected one.
    pub(crate) fn open(options: Options, on_note: fn(&str)) -> Result<Self, Failure> {
        let config_path = match &options.config {
            Some(path) => path.clone(),
            None => config::default_path()?,
        };
        let config = Config::read(&config_path)?;
        Ok(Self {
            options,
            config_path,
            config,
            credentials: None,
            on_note,
        })
    }

    /// Returns a copy whose admin calls also carry `approval`.
    pub(crate) fn with_approval(&self, approval: AsciiMetadataValue) -> Self {
        let mut session = self.clone();
        session.options.approvals.push(approval);
        session
    }

    /// Returns a copy that signs with `credentials`, and never renews them.
    pub(crate) fn with_credentials(&self, credentials: Credentials) -> Self {
        let mut session = self.clone();
        session.credentials = Some(credentials);
        session
    }

    /// Whether [`Self::kms`] needs an access key, because the context has no caller certificate.
    pub(crate) fn uses_access_key(&self) -> bool {
        self.context().is_ok_and(|(_, context)| {
            (context.certificate.is_none() || context.key.is_none())
                && (context.http_endpoint.is_some() || self.has_endpoint())
        })
    }

    /// Returns a copy that selects the context called `name`, and only its node at `endpoint` if that is given.
    pub(crate) fn in_context(&self, name: &str, endpoint: Option<&str>) -> Self {
        let mut session = self.clone();
        session.options.context = Some(name.to_owned());
        session.options.endpoint = endpoint.map(str::to_owned);
        session
    }

    /// Returns a copy that selects the context of the region that `--for-region` names, for a command that reaches that
    /// region's stand-ins on its own.
    pub(crate) fn in_addressed_region(&self) -> Self {
        let Some(region) = &self.options.for_region else {
            return self.clone();
        };
        let mut session = self.in_context(region, None);
        session.options.for_region = None;
        session
    }

    /// The output format.
    pub(crate) fn format(&self) -> Format {
        self.options.output
    }

    /// Returns the global options.
    pub(crate) fn options(&self) -> &Options {
        &self.options
    }

    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    /// The path of the configuration file.
    pub(crate) fn config_path(&self) -> &PathBuf {
        &self.config_path
    }

    /// The path that another invocation must pass as `--config` to use the same file. `None` if it would find
    /// the file through `KMSCTL_CONFIG` or in the default location.
    pub(crate) fn config_argument(&self) -> Option<&Path> {
        let implicit = std::env::var_os("KMSCTL_CONFIG").map(PathBuf::from);
        let implicit = implicit.or_else(|| config::default_path().ok());
        Some(self.config_path.as_path()).filter(|path| implicit.as_deref() != Some(path))
    }

    /// Whether `--endpoint` restricts the command to one node.
    pub(crate) fn has_endpoint(&self) -> bool {
        self.options.endpoint.is_some()
    }

    /// Whether the options name a context or a node.
    pub(crate) fn selects_context_or_node(&self) -> bool {
        self.options.context.is_some() || self.has_endpoint()
    }

    /// The name of the selected context.
    pub(crate) fn context_name(&self) -> Result<&str, Failure> {
        self.context().map(|(name, _)| name)
    }

    /// The selected context and its name.
    pub(crate) fn context(&self) -> Result<(&str, &Context), Failure> {
        self.config.context(self.options.context.as_deref())
    }

    /// Returns a connection to the client listeners of the selected context. It falls back to the context's
    /// stand-ins, unless the options say where a call must go.
    pub(crate) fn kms(&self) -> Result<Connection, Failure> {
        let (name, context) = self.context()?;
        let endpoint = self.options.endpoint.as_ref();
        if let Some(region) = &self.options.for_region {
            return self.kms_for(region, name, context.clone(), endpoint);
        }

        let mut connection = self.kms_at(name, context, endpoint)?;
        if endpoint.is_none() {
            for stand_in in &context.stand_ins {
                connection.add_stand_in(stand_in, self.stand_in(name, context, stand_in));
            }
        }
        Ok(connection)
    }

    /// Returns the connection to the context `stand_in`, to which the context `name` falls back.
    fn stand_in(&self, name: &str, context: &Context, stand_in: &str) -> Result<Connection, Failure> {
        let (_, listed) = self.config.context(Some(stand_in))?;
        // The stand-in's context may name a caller of another account, where an alias names another key.
        let as_same_caller = Context {
            certificate: context.certificate.clone(),
            key: context.key.clone(),
            ..listed.clone()
        };

        let connection = self.kms_for(region_of(name, context), stand_in, as_same_caller, None)?;
        Ok(self.noted(
            connection,
            format!("note: {name} is unavailable, so {stand_in} stands in for it"),
        ))
    }

    /// Like [`Self::kms_at`], for calls that are addressed to `region`.
    fn kms_for(
        &self,
        region: &str,
        name: &str,
        mut context: Context,
        endpoint: Option<&String>,
    ) -> Result<Connection, Failure> {
        context.region = Some(region.to_owned());
        self.kms_at(name, &context, endpoint)?.addressed_to(region)
    }

    /// Returns a connection to the client listeners of the context called `name`. It never falls back.
    pub(crate) fn kms_of(&self, name: &str) -> Result<Connection, Failure> {
        let (name, context) = self.config.context(Some(name))?;
        self.kms_at(name, context, None)
    }

    /// Like [`Self::admin_here`], but a change to an identity is sent to its home region. Unless the options select
    /// the context, a partner answers the reads of shared state while its region is down.
    pub(crate) fn admin(&self, timeout: Duration) -> Result<Connection, Failure> {
        let session = self.clone();
        let connect = Box::new(move |region: &str| session.admin_in(region, timeout));
        let regions = self.config.contexts.keys().cloned();

        let session = self.clone();
        let partners = Box::new(move || session.admin_partners(timeout));
        Ok(self
            .admin_here(timeout)?
            .following_homes(regions, connect, partners))
    }

    fn admin_partners(&self, timeout: Duration) -> Vec<Connection> {
        let Some((name, context)) = self.context().ok().filter(|_| !self.selects_context_or_node()) else {
            return Vec::new();
        };
        let connect = |partner: &String| {
            let note = format!("note: {name} is unavailable, so this is what {partner} knows");
            Some(self.noted(self.admin_beside(partner, timeout)?, note))
        };
        context.stand_ins.iter().filter_map(connect).collect()
    }

    /// Returns a connection to the admin listeners of the selected context. `--timeout` overrides `timeout`.
    pub(crate) fn admin_here(&self, timeout: Duration) -> Result<Connection, Failure> {
        let (name, context) = self.context()?;
        self.admin_at(name, context, self.options.endpoint.as_ref(), timeout)
    }

    /// Returns a connection to another region of the selected context's cluster, for a change that only that region can
    /// make. `None` if no context leads there, or if `--endpoint` was given.
    pub(crate) fn admin_in(&self, region: &str, timeout: Duration) -> Option<Connection> {
        let note = format!("note: {region} manages this, and has made the change");
        Some(self.noted(self.admin_beside(region, timeout)?, note))
    }

    /// Like [`Self::admin_in`], for a read.
    pub(crate) fn admin_beside(&self, region: &str, timeout: Duration) -> Option<Connection> {
        let (selected_name, selected) = self.context().ok().filter(|_| !self.has_endpoint())?;
        let context = self.config.contexts.get(region)?;

        // Another cluster can have a region of the same name, but not the same authority and operator. A copy that
        // was restored for practice has both, so only contexts that are named after their regions count.
        let is_same_cluster = context.admin_server_ca == selected.admin_server_ca
            && context.admin_certificate == selected.admin_certificate
            && region_of(selected_name, selected) == selected_name
            && region_of(region, context) == region;
        if !is_same_cluster {
            return None;
        }

        self.admin_at(region, context, None, timeout).ok()
    }

    /// Has the connection report `note` when it first serves a call.
    fn noted(&self, connection: Connection, note: String) -> Connection {
        let on_note = self.on_note;
        match self.format() {
            Format::Table => connection.on_first_success(move || on_note(&note)),
            // Programs parse standard error as the JSON of a failure.
            Format::Json => connection,
        }
    }

    /// Returns a connection to the admin listeners of the context called `name`, ignoring `--endpoint`.
    pub(crate) fn admin_of(&self, name: &str, timeout: Duration) -> Result<Connection, Failure> {
        let (name, context) = self.config.context(Some(name))?;
        self.admin_at(name, context, None, timeout)
    }

    fn kms_at(
        &self,
        name: &str,
        context: &Context,
        endpoint: Option<&String>,
    ) -> Result<Connection, Failure> {
        let (Some(certificate), Some(key)) = (&context.certificate, &context.key) else {
            if let Some(url) = endpoint.or(context.http_endpoint.as_ref()) {
                let timeout = self.options.timeout.unwrap_or(TIMEOUT);
                let id = self.options.invocation_id.clone();
                return Connection::signed(name, context, url, self.credentials.clone(), timeout, id);
            }
            return Err(Failure::Usage(format!(
                "context {name} has no caller certificate, which this command needs: set certificate and key \
                 in kmsctl.toml, or http_endpoint to use an access key"
            )));
        };
        let files = TlsFiles {
            server_ca: &context.server_ca,
            certificate,
            key,
        };
        let urls = endpoint.map_or(context.endpoints.as_slice(), std::slice::from_ref);
        self.connection(name, urls, &files, TIMEOUT)
    }

    fn admin_at(
        &self,
        name: &str,
        context: &Context,
        endpoint: Option<&String>,
        timeout: Duration,
    ) -> Result<Connection, Failure> {
        if self.options.for_region.is_some() {
            return Err(Failure::Usage(ONLY_KEY_COMMANDS.to_owned()));
        }

        let (Some(server_ca), Some(certificate), Some(key)) = (
            &context.admin_server_ca,
            &context.admin_certificate,
            &context.admin_key,
        ) else {
            let message = format!(
                "context {name} has no operator credentials: set admin_endpoints, admin_server_ca, \
                 admin_certificate and admin_key in kmsctl.toml"
            );
            return Err(Failure::Usage(message));
        };
        let urls = endpoint.map_or(context.admin_endpoints.as_slice(), std::slice::from_ref);
        self.connection(
            name,
            urls,
            &TlsFiles {
                server_ca,
                certificate,
                key,
            },
            timeout,
        )
        .map(|connection| connection.with_approvals(&self.options.approvals))
    }

    fn connection(
        &self,
        name: &str,
        urls: &[String],
        files: &TlsFiles<'_>,
        timeout: Duration,
    ) -> Result<Connection, Failure> {
        let timeout = self.options.timeout.unwrap_or(timeout);
        Connection::new(name, urls, files, timeout, self.options.invocation_id.clone())
    }
}
