//! `kmsctl blocks add` and `remove` with `--all-regions`.

use kms_proto::admin::v1::{PeerHealth, RegionStatusResponse};
use serde_json::json;
use tokio::task::LocalSet;

use crate::commands::region::status::query_node;
use crate::commands::status::collect::in_parallel;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output;
use crate::session::{Session, TIMEOUT};

/// The outcome in each region, by name.
type Outcomes<T> = Vec<(String, Result<T, Failure>)>;

pub(super) async fn add(session: &Session, who: &str, reason: &str) -> Result<(), Failure> {
    let identity = who.to_owned();
    let reason = reason.to_owned();
    let outcomes = in_all_regions(session, async move |region| {
        super::add(&region, &identity, &reason, true).await
    })
    .await?;
    let shared_with: Vec<String> = outcomes
        .iter()
        .filter_map(|(_, outcome)| outcome.as_ref().ok().filter(|response| response.is_shared))
        .flat_map(|response| response.partners.clone())
        .collect();
    report(session, outcomes, &format!("{who} is blocked"), &shared_with)
}

pub(super) async fn remove(session: &Session, who: &str) -> Result<(), Failure> {
    let identity = who.to_owned();
    let remove = async move |region| super::remove(&region, &identity, true).await;
    let outcomes = in_all_regions(session, remove).await?;
    report(session, outcomes, &format!("{who} is no longer blocked"), &[])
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

/// Prints the regions that have confirmed the change, and fails unless all have. Those in `shared_with` receive it from
/// a stand-in partner later.
fn report<T>(
    session: &Session,
    outcomes: Outcomes<T>,
    result: &str,
    shared_with: &[String],
) -> Result<(), Failure> {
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

    if !approvals.is_empty() {
        if !confirmed.is_empty() {
            output::print_stderr(&format!("note: {result} in {}", confirmed.join(", ")));
        }
        return Err(Failure::ApprovalRequired(approvals));
    }
    if confirmed.is_empty() && !failed.is_empty() {
        return Err(failed.swap_remove(0).1);
    }

    let unconfirmed: Vec<&String> = failed.iter().map(|(region, _)| region).collect();
    output::print(
        session.format(),
        &json!({ "Confirmed": confirmed, "Unconfirmed": unconfirmed }),
        || format!("{result} in {}", confirmed.join(", ")),
    )?;
    if failed.is_empty() {
        return Ok(());
    }

    let lines = failed.iter().map(|(region, failure)| {
        let next = if shared_with.contains(region) {
            "Its stand-in partner sends it the block. Repeat the command later to confirm that."
        } else {
            "Repeat the command when it is reachable."
        };
        format!("{region} has not confirmed: {failure}\n  {next}")
    });
    Err(Failure::Unconfirmed(lines.collect::<Vec<_>>().join("\n")))
}
