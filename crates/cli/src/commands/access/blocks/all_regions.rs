//! `kmsctl blocks add` and `remove` in every region.

use kms_proto::admin::v1::{PeerHealth, RegionStatusResponse, UnblockIdentityResponse};
use serde_json::{Value, json};
use tokio::task::LocalSet;

use crate::commands::region::status::query_node;
use crate::commands::status::collect::in_parallel;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::session::{Session, TIMEOUT};
use crate::{json as message, output};

/// The outcome in each region, by name.
type Outcomes<T> = Vec<(String, Result<T, Failure>)>;

/// With `is_strict`, a region that will get the change later counts as a failure.
pub(super) async fn add(session: &Session, who: &str, reason: &str, is_strict: bool) -> Result<(), Failure> {
    let identity = who.to_owned();
    let reason = reason.to_owned();
    let outcomes = in_all_regions(session, async move |region| {
        super::add(&region, &identity, &reason, true).await
    })
    .await?;

    let responses = || outcomes.iter().filter_map(|(_, outcome)| outcome.as_ref().ok());
    let change = Change {
        result: format!("{who} is blocked"),
        shared_with: responses()
            .flat_map(|response| response.partners.clone())
            .collect(),
        details: responses().next().map_or_else(|| json!({}), message::of),
        is_strict,
    };
    change.report(session, outcomes)
}

pub(super) async fn remove(session: &Session, who: &str, is_strict: bool) -> Result<(), Failure> {
    let identity = who.to_owned();
    let remove = async move |region| super::remove(&region, &identity, true, true).await;
    let outcomes = in_all_regions(session, remove).await?;

    // The identity may be mistyped. A repeated command with `--all-regions` must succeed, though.
    let is_absent = |(_, outcome): &(String, Result<UnblockIdentityResponse, _>)| {
        outcome.as_ref().is_ok_and(|response| response.was_absent)
    };
    if !is_strict && outcomes.iter().all(is_absent) {
        return Err(Failure::Usage(format!("{who} is not blocked in any region")));
    }

    let responses = outcomes.iter().filter_map(|(_, outcome)| outcome.as_ref().ok());
    let change = Change {
        result: format!("{who} is no longer blocked"),
        shared_with: responses.flat_map(|response| response.partners.clone()).collect(),
        details: json!({}),
        is_strict,
    };
    change.report(session, outcomes)
}

/// Makes a call in the selected region and in all its peers at the same time. A witness has no identity to block.
async fn in_all_regions<T: 'static>(
    session: &Session,
    call: impl AsyncFnOnce(Connection) -> Result<T, Failure> + Clone + 'static,
) -> Result<Outcomes<T>, Failure> {
    let (connection, known) = first_region(session).await?;
    let is_site = known.health.as_ref().is_some_and(|health| !health.witness);
    let own = is_site.then(|| (known.region.clone(), Ok(connection)));
    let sites = peers_of(&known).filter(|peer| !peer.witness);
    let peers = sites.map(|peer| (peer.region.clone(), session.admin_of(&peer.region, TIMEOUT)));
    let regions = own.into_iter().chain(peers);

    let calls = regions.map(|(region, connection)| {
        let call = call.clone();
        let cluster = known.cluster.clone();
        async move {
            let checked = async {
                let connection = connection?;
                let node = query_node(&connection).await?;
                if node.cluster != cluster || node.region != region {
                    return Err(Failure::Usage(format!(
                        "that context belongs to {} of {}",
                        node.region, node.cluster
                    )));
                }
                call(connection).await
            };
            let outcome = Box::pin(checked).await;
            (region, outcome)
        }
    });

    Ok(LocalSet::new().run_until(in_parallel(calls)).await)
}

/// Queries the selected region or, if that is down, one that is paired with it.
async fn first_region(session: &Session) -> Result<(Connection, RegionStatusResponse), Failure> {
    let selected = session.context_name()?;
    let connection = session.admin(TIMEOUT)?;
    let failure = match query_node(&connection).await {
        Ok(node) if node.health.is_some() => return Ok((connection, node)),
        Ok(_) => Failure::Incomplete("Health"),
        Err(failure) => failure,
    };
    for name in session.config().contexts.keys().filter(|name| *name != selected) {
        if let Ok(connection) = session.admin_of(name, TIMEOUT)
            && let Ok(node) = query_node(&connection).await
            && node.region == *name
            && peers_of(&node).any(|peer| peer.region == selected)
        {
            return Ok((connection, node));
        }
    }
    Err(failure)
}

fn peers_of(node: &RegionStatusResponse) -> impl Iterator<Item = &PeerHealth> {
    node.health.iter().flat_map(|health| &health.peers)
}

/// A change that was sent to every region.
struct Change {
    result: String,
    /// The regions that receive it from a stand-in partner, even if they are down now.
    shared_with: Vec<String>,
    /// The further members of the JSON output.
    details: Value,
    is_strict: bool,
}

impl Change {
    /// Prints the regions that have confirmed the change, and fails if another may never get it.
    fn report<T>(mut self, session: &Session, outcomes: Outcomes<T>) -> Result<(), Failure> {
        let mut confirmed = Vec::new();
        let mut failed = Vec::new();
        let mut approvals = Vec::new();
        for (region, outcome) in outcomes {
            match outcome {
                Ok(_) => confirmed.push(region),
                Err(Failure::ApprovalRequired(requests)) => approvals.extend(requests),
                Err(failure) => failed.push((region, failure)),
            }
        }

        let summary = format!("{} in {}", self.result, confirmed.join(", "));
        if !approvals.is_empty() {
            if !confirmed.is_empty() {
                output::print_stderr(&format!("note: {summary}"));
            }
            return Err(Failure::ApprovalRequired(approvals));
        }
        if confirmed.is_empty() && !failed.is_empty() {
            return Err(failed.swap_remove(0).1);
        }

        self.details["Confirmed"] = json!(confirmed);
        self.details["Unconfirmed"] = failed.iter().map(|(region, _)| region.as_str()).collect();
        output::print(session.format(), &self.details, || summary)?;

        let lines = failed.iter().map(|(region, failure)| {
            let next = if self.shared_with.contains(region) {
                "Its stand-in partner sends it the change."
            } else {
                "Repeat the command when it is reachable."
            };
            format!("{region} has not confirmed: {failure}\n  {next}")
        });
        let lines: Vec<String> = lines.collect();

        if failed
            .iter()
            .any(|(region, _)| self.is_strict || !self.shared_with.contains(region))
        {
            return Err(Failure::Unconfirmed(lines.join("\n")));
        }
        for line in lines {
            output::print_stderr(&format!("note: {line}"));
        }
        Ok(())
    }
}
