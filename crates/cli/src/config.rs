//! Reads kmsctl.toml, which lists each region's endpoints and the certificates for connecting to them.

use std::collections::BTreeMap;
use std::env;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use crate::failure::Failure;
use crate::parse;

/// The contents of kmsctl.toml.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    /// The context used without `--context`.
    pub(crate) default_context: Option<String>,
    /// Contexts by name; by convention the name of the region.
    #[serde(default)]
    pub(crate) contexts: BTreeMap<String, Context>,
}

/// The endpoints of one region, and the credentials that `kmsctl` uses there.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Context {
    /// `https://host:port` of the nodes' client listeners, tried in this order.
    pub(crate) endpoints: Vec<String>,
    /// `https://host:port` of the nodes' admin listeners; only for operators.
    #[serde(default)]
    pub(crate) admin_endpoints: Vec<String>,
    /// The region for which requests are signed, if it is not the context's name.
    pub(crate) region: Option<String>,
    /// The contexts to which key commands fall back while this one is unavailable, in this order.
    #[serde(default)]
    pub(crate) stand_ins: Vec<String>,
    /// The endpoint for AWS clients: `https://host:port`, or `http://host:port` on loopback.
    pub(crate) http_endpoint: Option<String>,
    /// PEM file: the CA that signed the certificate of `http_endpoint`. Not needed if AWS clients already
    /// trust that CA.
    pub(crate) http_server_ca: Option<PathBuf>,
    /// PEM file: the CA that signed the client listeners' certificates.
    pub(crate) server_ca: PathBuf,
    /// PEM file: the caller's certificate, and its chain. Operator commands do not need it.
    pub(crate) certificate: Option<PathBuf>,
    /// PEM file: the caller's private key.
    pub(crate) key: Option<PathBuf>,
    /// PEM file: the CA that signed the admin listeners' certificates.
    pub(crate) admin_server_ca: Option<PathBuf>,
    /// PEM file: the operator's certificate, and its chain.
    pub(crate) admin_certificate: Option<PathBuf>,
    /// PEM file: the operator's private key.
    pub(crate) admin_key: Option<PathBuf>,
}

impl Config {
    /// Reads the file at `path`. Relative paths in the file are resolved against its directory.
    pub(crate) fn read(path: &Path) -> Result<Self, Failure> {
        let text = kms_text::read(path).map_err(|error| {
            Failure::Usage(format!(
                "cannot read the configuration {}: {error}. Name your kmsctl.toml with --config or KMSCTL_CONFIG",
                path.display()
            ))
        })?;
        let mut config = Self::parse(&text).map_err(|error| {
            Failure::Usage(format!(
                "the configuration {} is invalid: {error}",
                path.display()
            ))
        })?;
        let folder = path.parent().unwrap_or(Path::new(""));
        for context in config.contexts.values_mut() {
            context.resolve(folder);
        }
        Ok(config)
    }

    /// Parses and validates a configuration. The error is a message for the user.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let config: Self = kms_text::parse_toml(text).map_err(|error| error.to_string())?;
        for (name, context) in &config.contexts {
            context
                .check()
                .map_err(|error| format!("context {name}: {error}"))?;
        }
        if let Some(name) = &config.default_context
            && !config.contexts.contains_key(name)
        {
            return Err(format!(
                "default_context names {name}, but there is no [contexts.{name}] table"
            ));
        }
        Ok(config)
    }

    /// Returns the context `name`. Without a name, returns the default context, or the only one if there is
    /// no default.
    pub(crate) fn context(&self, name: Option<&str>) -> Result<(&str, &Context), Failure> {
        let requested = name.or(self.default_context.as_deref());
        let found = match requested {
            Some(name) => self.contexts.get_key_value(name),
            None if self.contexts.len() == 1 => self.contexts.first_key_value(),
            None => None,
        };
        found
            .map(|(name, context)| (name.as_str(), context))
            .ok_or_else(|| {
                let known: Vec<&str> = self.contexts.keys().map(String::as_str).collect();
                let known = known.join(", ");
                Failure::Usage(match requested {
                    Some(name) => format!("unknown context {name}; configured contexts: {known}"),
                    None => {
                        format!("no context selected: use --context or set default_context; configured contexts: {known}")
                    }
                })
            })
    }
}

impl Context {
    /// Rejects settings that would otherwise fail later with a less helpful error.
    fn check(&self) -> Result<(), String> {
        if self.endpoints.is_empty() {
            return Err("endpoints is empty".to_owned());
        }
        for endpoint in self.endpoints.iter().chain(&self.admin_endpoints) {
            parse::endpoint(endpoint).map_err(|error| format!("endpoint {endpoint}: {error}"))?;
        }
        if let Some(endpoint) = &self.http_endpoint {
            parse::http_endpoint(endpoint).map_err(|error| format!("http_endpoint {endpoint}: {error}"))?;
        }
        if self.certificate.is_some() != self.key.is_some() {
            return Err("set both certificate and key, or neither".to_owned());
        }
        let operator = [&self.admin_server_ca, &self.admin_certificate, &self.admin_key];
        if !self.admin_endpoints.is_empty() && operator.iter().any(|file| file.is_none()) {
            return Err("admin_endpoints needs admin_server_ca, admin_certificate and admin_key".to_owned());
        }
        Ok(())
    }

    /// Resolves relative paths against `folder`.
    fn resolve(&mut self, folder: &Path) {
        self.server_ca = folder.join(&self.server_ca);
        let optional = [
            &mut self.certificate,
            &mut self.key,
            &mut self.http_server_ca,
            &mut self.admin_server_ca,
            &mut self.admin_certificate,
            &mut self.admin_key,
        ];
        for file in optional.into_iter().flatten() {
            *file = folder.join(&*file);
        }
    }
}

/// Returns the default path of the configuration, `~/.config/concord/kmsctl.toml`.
pub(crate) fn default_path() -> Result<PathBuf, Failure> {
    let home = env::var_os("HOME")
        .ok_or_else(|| Failure::Usage("HOME is not set: use --config or set KMSCTL_CONFIG".to_owned()))?;
    Ok(Path::new(&home).join(".config/concord/kmsctl.toml"))
}

/// Returns `text` with `default_context` set to `name`. All other lines, including comments, are preserved.
pub(crate) fn with_default_context(text: &str, name: &str) -> String {
    let setting = format!("default_context = {}", toml::Value::from(name));
    let is_setting = |line: &str| {
        line.trim_start()
            .strip_prefix("default_context")
            .is_some_and(|rest| rest.trim_start().starts_with('='))
    };
    let tables_from = text
        .lines()
        .position(|line| line.trim_start().starts_with('['))
        .unwrap_or(usize::MAX);
    let mut lines: Vec<&str> = text.lines().collect();
    match lines.iter().take(tables_from).position(|line| is_setting(line)) {
        Some(index) => lines[index] = &setting,
        None => lines.insert(0, &setting),
    }
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::{Config, with_default_context};
    use crate::exit_code::ExitCode;

    const TWO: &str = r#"
# regions
default_context = "us-east-1"
[contexts.us-east-1]
endpoints = ["https://localhost:7101", "https://localhost:7111"]
admin_endpoints = ["https://localhost:7102"]
server_ca = "server-ca.pem"
certificate = "client.pem"
key = "/keys/client-key.pem"
admin_server_ca = "admin-ca.pem"
admin_certificate = "admin.pem"
admin_key = "admin-key.pem"
[contexts.eu-west-1]
endpoints = ["https://localhost:7201"]
server_ca = "server-ca.pem"
certificate = "client.pem"
key = "client-key.pem"
"#;

    #[test]
    fn the_default_context_is_used_unless_another_is_named() {
        let config = Config::parse(TWO).unwrap();
        assert_eq!(config.context(None).unwrap().0, "us-east-1");
        assert_eq!(config.context(Some("eu-west-1")).unwrap().0, "eu-west-1");
        let failure = config.context(Some("mars-north-1")).unwrap_err();
        assert_eq!(failure.exit_code(), ExitCode::Usage);
        assert!(failure.to_string().contains("eu-west-1, us-east-1"), "{failure}");
    }

    #[test]
    fn without_a_default_only_a_single_context_is_unambiguous() {
        let text = TWO.replace("default_context = \"us-east-1\"\n", "");
        assert!(Config::parse(&text).unwrap().context(None).is_err());
        let only = &text[text.find("[contexts.eu-west-1]").unwrap()..];
        assert_eq!(Config::parse(only).unwrap().context(None).unwrap().0, "eu-west-1");
    }

    #[test]
    fn relative_paths_resolve_against_the_config_directory() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("kmsctl.toml");
        std::fs::write(&path, TWO).unwrap();
        let config = Config::read(&path).unwrap();
        let (_, context) = config.context(None).unwrap();
        assert_eq!(context.certificate, Some(folder.path().join("client.pem")));
        assert_eq!(
            context.admin_key.as_deref(),
            Some(folder.path().join("admin-key.pem").as_path())
        );
        assert_eq!(context.key, Some("/keys/client-key.pem".into()));
    }

    #[test]
    fn missing_config_error_says_how_to_name_one() {
        let folder = tempfile::tempdir().unwrap();
        let failure = Config::read(&folder.path().join("absent.toml")).unwrap_err();
        assert!(
            failure.to_string().contains("--config or KMSCTL_CONFIG"),
            "{failure}"
        );
    }

    #[test]
    fn the_documented_example_is_valid() {
        let example = include_str!("../../../cluster-configs/single-node/kmsctl.toml");
        assert_eq!(
            Config::parse(example).unwrap().context(None).unwrap().0,
            "us-east-1"
        );
    }

    #[test]
    fn invalid_config_error_names_the_setting() {
        for (from, to, complaint) in [
            (
                "default_context = \"us-east-1\"",
                "default_context = \"x\"",
                "default_context names x",
            ),
            ("default_context", "defaultcontext", "defaultcontext"),
            (
                "https://localhost:7201",
                "localhost:7201",
                "expected https://host:port",
            ),
            ("admin_key = \"admin-key.pem\"\n", "", "admin_endpoints needs"),
            ("[\"https://localhost:7201\"]", "[]", "endpoints is empty"),
            ("server_ca", "ca", "ca"),
        ] {
            let error = Config::parse(&TWO.replace(from, to)).unwrap_err();
            assert!(error.contains(complaint), "{complaint} not in {error}");
        }
    }

    #[test]
    fn changing_the_default_context_keeps_everything_else() {
        let changed = with_default_context(TWO, "eu-west-1");
        assert_eq!(changed, TWO.replace("= \"us-east-1\"", "= \"eu-west-1\""));
        let bare = TWO.replace("default_context = \"us-east-1\"\n", "");
        let added = with_default_context(&bare, "eu-west-1");
        assert!(added.contains("# regions"));
        assert_eq!(
            Config::parse(&added).unwrap().context(None).unwrap().0,
            "eu-west-1"
        );
    }
}
