//! `kmsctl context`: lists the configured contexts and sets the default.

use std::path::Path;
use std::{fs, io};

use clap::Subcommand;
use serde_json::{Value, json};

use crate::config::{self, Config};
use crate::failure::Failure;
use crate::output;
use crate::session::Session;

/// Commands on contexts.
#[derive(Debug, Subcommand)]
pub(crate) enum ContextCommand {
    /// List the contexts in the configuration file
    List,
    /// Set the default context in the configuration file
    Use {
        /// Context name, as `kmsctl context list` shows it
        #[arg(value_name = "CONTEXT")]
        name: String,
    },
}

impl ContextCommand {
    pub(crate) fn run(&self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::List => list(session),
            Self::Use { name } => {
                session.config().context(Some(name))?;
                set_default(session.config_path(), name)?;
                output::done(session.format(), &format!("the default context is now {name}"))
            }
        }
    }
}

fn list(session: &Session) -> Result<(), Failure> {
    let in_use = session.context_name().ok();
    let contexts: Vec<Value> = session
        .config()
        .contexts
        .iter()
        .map(|(name, context)| {
            json!({
                "Name": name,
                "Used": in_use == Some(name),
                "Endpoints": context.endpoints,
                "AdminEndpoints": context.admin_endpoints,
            })
        })
        .collect();
    output::print(session.format(), &json!({ "Contexts": contexts }), || {
        let columns = [
            ("CONTEXT", "/Name"),
            ("CURRENT", "/Used"),
            ("ENDPOINTS", "/Endpoints"),
            ("ADMIN ENDPOINTS", "/AdminEndpoints"),
        ];
        output::list(&contexts, &columns)
    })
}

/// Atomically sets `default_context` in the file, preserving its mode and all other content.
fn set_default(path: &Path, name: &str) -> Result<(), Failure> {
    let action = || format!("cannot change {}", path.display());
    let text = kms_text::read(path).map_err(Failure::local(action()))?;
    let changed = config::with_default_context(&text, name);
    let understood =
        Config::parse(&changed).is_ok_and(|config| config.default_context.as_deref() == Some(name));
    if !understood {
        let message = format!(
            "cannot update {} safely: edit default_context manually",
            path.display()
        );
        return Err(Failure::Usage(message));
    }
    let folder = path
        .parent()
        .filter(|folder| !folder.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    let file = tempfile::NamedTempFile::new_in(folder).map_err(Failure::local(action()))?;
    let mode = fs::metadata(path)
        .map_err(Failure::local(action()))?
        .permissions();
    fs::write(file.path(), changed)
        .and_then(|()| fs::set_permissions(file.path(), mode))
        .and_then(|()| file.persist(path).map(drop).map_err(io::Error::from))
        .map_err(Failure::local(action()))
}
