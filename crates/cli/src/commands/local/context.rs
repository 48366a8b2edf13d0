//! `kmsctl context`: lists the configured contexts and sets the default.

use std::io::Write;
use std::path::Path;

use clap::Subcommand;
use kms_text::atomic_file::{AtomicFile, PRIVATE};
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

    let write = || {
        let file = AtomicFile::new(path, PRIVATE)?;
        file.file().write_all(changed.as_bytes())?;
        file.file().set_permissions(path.metadata()?.permissions())?;
        file.replace()
    };
    write().map_err(Failure::local(action()))
}
