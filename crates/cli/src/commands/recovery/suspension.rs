//! `kmsctl disaster suspend` and `resume`.
//!
//! Each region stores a suspension for itself. A site asks all members but the silent one before it acts, so two regions
//! that have the suspension are enough.

use std::time::Duration;

use kms_diagnosis::{diagnose, layout};
use kms_proto::admin::v1::SuspendFailoverRequest;
use serde_json::json;

use crate::failure::Failure;
use crate::session::{Session, TIMEOUT};
use crate::sites::observe::observe;
use crate::{json as message, output};

/// The result of sending a suspension to every region of the cluster.
#[derive(Default)]
struct Outcome {
    until: Option<String>,
    stored: Vec<String>,
    missed: Vec<String>,
}

pub(super) async fn suspend(session: &Session, duration: Duration) -> Result<(), Failure> {
    if duration.as_secs() == 0 {
        return Err(Failure::Usage("--for must be at least 1m".to_owned()));
    }

    let outcome = Box::pin(send_to_all(session, duration.as_secs())).await?;
    if outcome.stored.len() < 2 {
        return Err(Failure::NotYet(format!(
            "the suspension is not certain until two regions have it: repeat the command once {} responds",
            outcome.missed.join(" or ")
        )));
    }

    let until = outcome.until.as_deref().unwrap_or_default();
    let sentence = format!("Automatic failover and failback are suspended until {until}.");
    print(session, &outcome, sentence)
}

pub(super) async fn resume(session: &Session) -> Result<(), Failure> {
    let outcome = Box::pin(send_to_all(session, 0)).await?;

    let mut sentence = format!("The suspension has ended in {}.", outcome.stored.join(", "));
    if !outcome.missed.is_empty() {
        let missed = outcome.missed.join(" and ");
        sentence += &format!(" It may apply again when {missed} responds, so repeat the command then.");
    }
    print(session, &outcome, sentence)
}

async fn send_to_all(session: &Session, duration_s: u64) -> Result<Outcome, Failure> {
    if session.has_endpoint() {
        return Err(Failure::Usage(
            "a suspension must reach every region, so omit --endpoint".to_owned(),
        ));
    }

    // The configuration may have the contexts of several clusters.
    let observations = Box::pin(observe(session)).await?;
    let summaries = diagnose(&observations).regions;
    let selected = session.context_name()?;
    let own = summaries
        .iter()
        .find(|summary| summary.contexts.iter().any(|context| context == selected));
    let cluster = own
        .and_then(|summary| summary.cluster.as_ref())
        .ok_or_else(|| Failure::NotYet(format!("no region of the context {selected} responds")))?;
    let mut regions = Vec::from_iter(summaries.iter().zip(layout(&observations)));
    regions.retain(|(summary, _)| summary.cluster.as_ref() == Some(cluster));

    let nodes = regions.iter().flat_map(|(_, layout)| &layout.nodes);
    let mut settings = nodes.filter_map(|node| node.health.as_ref()?.automatic_failover.as_ref());
    if duration_s > 0 && !settings.any(|setting| setting.after_s.is_some()) {
        return Err(Failure::Usage(
            "no site that responds fails over automatically, so there is nothing to suspend".to_owned(),
        ));
    }

    let mut outcome = Outcome::default();
    for (summary, layout) in regions {
        let health = layout.best_node.and_then(|node| node.health.as_ref());
        let can_store = health.is_some_and(|health| health.has_quorum && health.automatic_failover.is_some());
        let Some(context) = layout.context.filter(|_| can_store) else {
            outcome.missed.push(summary.region.clone());
            continue;
        };

        let connection = session.in_context(context, None).admin_here(TIMEOUT)?;
        let response = connection.call(SuspendFailoverRequest { duration_s }).await?;
        outcome.until = response.until.map(|until| message::time(until.seconds, 0));
        outcome.stored.push(summary.region.clone());
    }
    if outcome.stored.is_empty() {
        return Err(Failure::NotYet("no region has a quorum".to_owned()));
    }
    Ok(outcome)
}

fn print(session: &Session, outcome: &Outcome, sentence: String) -> Result<(), Failure> {
    let value = json!({ "Until": outcome.until, "Regions": outcome.stored, "MissedRegions": outcome.missed });
    output::print(session.format(), &value, || sentence)
}
