//! The status of all regions for the pages: the diagnosis of `kmsctl status`, with each region's nodes and
//! links.
//!
//! Each context is queried in a task of its own. A response uses the newest observation of each, so a region
//! that hangs does not delay the others. Nothing is queried while no page polls.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use kms_diagnosis::{ContextObservation, HttpEndpoint, RegionLayout, diagnose, layout};
use serde_json::{Value, json};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{Instant, timeout_at};

use crate::json as message;
use crate::output::nodes::with_summary;
use crate::output::status::to_json;
use crate::session::Session;
use crate::sites::{endpoints, observe};

/// How long a response waits for the queries that it has started.
const WAIT: Duration = Duration::from_millis(400);

/// An older observation is not shown, and its context is reported as pending instead. The timeout extends
/// this time, because the next query of a region that hangs takes that long.
const OBSERVATION_LIFETIME: Duration = Duration::from_secs(10);

/// The newest observation of each context.
pub(super) struct Monitor {
    session: Session,
    contexts: Rc<RefCell<BTreeMap<String, Observed>>>,
    endpoints: Rc<RefCell<CheckedEndpoints>>,
}

#[derive(Default)]
struct CheckedEndpoints {
    is_being_checked: bool,
    newest: Vec<HttpEndpoint>,
}

#[derive(Default)]
struct Observed {
    is_being_queried: bool,
    newest: Option<(Instant, ContextObservation)>,
}

impl Monitor {
    pub(super) fn new(session: Session) -> Self {
        Self {
            session,
            contexts: Rc::default(),
            endpoints: Rc::default(),
        }
    }

    /// The session with the options that the operator gave.
    pub(super) fn session(&self) -> &Session {
        &self.session
    }

    /// Returns the JSON of `kmsctl status`, with a `Layout` for each region. `Pending` lists the contexts
    /// that the diagnosis does not cover yet.
    pub(super) async fn status(&self) -> Value {
        let deadline = Instant::now() + WAIT;
        for query in self
            .start_queries()
            .into_iter()
            .chain(self.start_endpoint_check())
        {
            // A query that takes longer continues, and serves a later response.
            drop(timeout_at(deadline, query).await);
        }

        let lifetime =
            OBSERVATION_LIFETIME.saturating_add(self.session.options().timeout.unwrap_or(observe::TIMEOUT));
        let mut contexts = Vec::new();
        let mut pending = Vec::new();
        for (name, observed) in self.contexts.borrow().iter() {
            match &observed.newest {
                Some((at, observation)) if at.elapsed() < lifetime => {
                    contexts.push(observation.clone());
                }
                _ => pending.push(name.clone()),
            }
        }

        let mut observations = observe::observations(&self.session, contexts);
        observations
            .http_endpoints
            .clone_from(&self.endpoints.borrow().newest);

        let mut status = to_json(&message::time(observations.now_s, 0), &diagnose(&observations));
        for (index, region) in layout(&observations).iter().enumerate() {
            status["Regions"][index]["Layout"] = layout_json(region);
        }
        status["Pending"] = json!(pending);
        status
    }

    fn start_endpoint_check(&self) -> Option<JoinHandle<()>> {
        if self.endpoints.borrow().is_being_checked {
            return None;
        }
        self.endpoints.borrow_mut().is_being_checked = true;

        let checking = endpoints::check_all(&self.session);
        let checked = Rc::clone(&self.endpoints);
        Some(spawn_local(async move {
            let newest = checking.await;
            *checked.borrow_mut() = CheckedEndpoints {
                is_being_checked: false,
                newest,
            };
        }))
    }

    fn start_queries(&self) -> Vec<JoinHandle<()>> {
        let mut queries = Vec::new();
        for (name, context) in &self.session.config().contexts {
            let mut contexts = self.contexts.borrow_mut();
            let observed = contexts.entry(name.clone()).or_default();
            if observed.is_being_queried {
                continue;
            }
            observed.is_being_queried = true;

            let observing = observe::observe_one(&self.session, name, context);
            let contexts = Rc::clone(&self.contexts);
            queries.push(spawn_local(async move {
                let observation = observing.await;
                let name = observation.name.clone();
                let observed = Observed {
                    is_being_queried: false,
                    newest: Some((Instant::now(), observation)),
                };
                contexts.borrow_mut().insert(name, observed);
            }));
        }
        queries
    }
}

fn layout_json(region: &RegionLayout<'_>) -> Value {
    let nodes = region
        .nodes
        .iter()
        .map(|node| with_summary(node, region.best_node));
    let failures = region.failures.iter();
    let failures = failures.map(|(endpoint, reason)| json!({ "Endpoint": endpoint, "Reason": reason }));
    let links = region.links.iter().map(|(peer, state)| {
        let mut link = message::of(peer);
        link["State"] = json!(state);
        link
    });
    json!({
        "Context": region.context,
        "Up": region.is_up,
        "BelowFloor": region.is_below_floor,
        "FailedOver": region.is_failed_over,
        "BestNodeId": region.best_node.map(|node| node.node_id),
        "Nodes": nodes.collect::<Vec<_>>(),
        "UncheckedNodeIds": region.unchecked_node_ids,
        "Failures": failures.collect::<Vec<_>>(),
        "Links": links.collect::<Vec<_>>(),
    })
}
