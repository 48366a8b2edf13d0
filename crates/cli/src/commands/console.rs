//! `kmsctl console`: serves the operator pages on loopback, and makes their calls with the operator's
//! certificate.
//!
//! Tenants write text that these pages show, so `kmsctl` does not trust them. A page can only name one of the
//! calls in `reads` and `changes`, and `confirmation` runs a change only after the operator has confirmed it
//! in the terminal.

mod changes;
mod confirmation;
mod monitor;
mod reads;
mod role;
mod search;
mod server;
mod sign_in;
mod terminal;
mod values;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Instant;

use clap::Args;
use kms_console::{Assets, Site};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::task::LocalSet;

use self::confirmation::Confirmations;
use self::monitor::Monitor;
use self::sign_in::SignIn;
use crate::connection::ONLY_KEY_COMMANDS;
use crate::failure::Failure;
use crate::options::Options;
use crate::output;
use crate::session::Session;

/// Arguments of `kmsctl console`.
#[derive(Args, Debug)]
#[command(after_help = "\
Prints a link that works once, within a minute. Press Enter for another link, and Ctrl-C to stop.
Every change that a page requests is shown in this terminal, and runs only if you confirm it there.
Without a terminal, the console is read-only. See docs/guides/console.md.

Examples:
  kmsctl console
  ssh -t -L 7300:127.0.0.1:7300 bastion kmsctl console --port 7300")]
pub(crate) struct Console {
    /// Port to listen on at 127.0.0.1; an SSH tunnel must use the same port at both ends [default: a free
    /// port]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1024..))]
    port: Option<u16>,
    /// Serve the pages from this folder (crates/console/assets), to work on them without compiling
    #[arg(long, value_name = "DIR")]
    console_folder: Option<PathBuf>,
}

/// The state that the connections and the terminal share. The runtime has one thread.
struct State {
    /// The listener's `127.0.0.1:PORT`.
    authority: String,
    assets: Assets,
    /// A session for each context of the configuration.
    sessions: BTreeMap<String, Rc<Session>>,
    sign_in: RefCell<SignIn>,
    confirmations: Confirmations,
    monitor: Monitor,
}

impl Console {
    /// Serves until the process is interrupted or the terminal is closed.
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        let sessions = open_sessions(session)?;
        let assets = self.assets()?;

        let port = self.port.unwrap_or(0);
        let cannot_listen = || Failure::local(format!("cannot listen on 127.0.0.1:{port}"));
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
        let listener = listener.map_err(cannot_listen())?;

        let lines = terminal::open()?;
        let state = Rc::new(State {
            authority: listener.local_addr().map_err(cannot_listen())?.to_string(),
            assets,
            sessions,
            sign_in: RefCell::default(),
            confirmations: Confirmations::new(lines.is_some()),
            monitor: Monitor::new(Session::open(session.options().clone(), output::print_stderr)?),
        });

        let link = state.new_link();
        output::print(session.format(), &json!({ "Url": link }), || {
            format!("Open the operator console within a minute. The link works once:\n\n  {link}")
        })?;
        output::print_stderr(match lines {
            Some(_) => {
                "\nKeep this terminal in view: you confirm every change here.\n\
                 Press Enter for another link, and Ctrl-C to stop."
            }
            None => "\nThere is no terminal to confirm changes in, so the console is read-only.",
        });

        let serving = async {
            tokio::select! {
                () = server::serve(listener, Rc::clone(&state)) => {}
                () = terminal::handle_input(lines, &state) => {}
            }
        };
        LocalSet::new().run_until(Box::pin(serving)).await;
        Ok(())
    }

    fn assets(&self) -> Result<Assets, Failure> {
        let Some(folder) = &self.console_folder else {
            return Ok(Assets::embedded(Site::Operator));
        };
        let assets = Assets::from_folder(Site::Operator, folder.clone());
        if assets.get("").is_none() {
            return Err(Failure::Usage(format!(
                "--console-folder {} has no operator/index.html: name the folder crates/console/assets",
                folder.display()
            )));
        }
        Ok(assets)
    }
}

impl State {
    /// Returns a link with a new code, and invalidates the previous code.
    fn new_link(&self) -> String {
        let code = self.sign_in.borrow_mut().issue_code(Instant::now());
        format!("http://{}/#code={code}", self.authority)
    }

    fn session(&self, context: &str) -> Result<&Rc<Session>, Failure> {
        let session = self.sessions.get(context);
        session.ok_or_else(|| Failure::Usage(format!("the configuration has no context {context}")))
    }
}

/// Opens a session for each context. Fails if the options cannot apply to a console.
fn open_sessions(session: &Session) -> Result<BTreeMap<String, Rc<Session>>, Failure> {
    let usage = |text: &str| Err(Failure::Usage(text.to_owned()));
    if session.has_endpoint() {
        return usage("the console shows all nodes of all contexts: omit --endpoint");
    }
    if session.options().invocation_id.is_some() {
        return usage("every change in the console needs its own request ID: omit --invocation-id");
    }
    if session.options().for_region.is_some() {
        return usage(ONLY_KEY_COMMANDS);
    }
    if !session.options().approvals.is_empty() {
        return usage("the console asks for an approval when a change needs one: omit --approval");
    }
    if session.selects_context_or_node() {
        session.context()?;
    }
    let contexts = &session.config().contexts;
    if contexts
        .values()
        .all(|context| context.admin_endpoints.is_empty())
    {
        return Err(Failure::Usage(format!(
            "no context in {} has operator credentials: use an operator's configuration, which sets \
             admin_endpoints",
            session.config_path().display()
        )));
    }
    let open = |name: &String| {
        let options = Options {
            context: Some(name.clone()),
            ..session.options().clone()
        };
        Ok((
            name.clone(),
            Rc::new(Session::open(options, output::print_stderr)?),
        ))
    };
    contexts.keys().map(open).collect()
}
