//! Measures each thread's share of the leader's processor time while Encrypt saturates the machine.
//!
//! One thread writes the audit trail and one compresses it, so each limits the rate of a node however many processors
//! it has. That limit is estimated as the calls for each second of the thread's processor time.

use crate::bench::operations::{CALLERS, Connections, Fixture, Operation};
use crate::bench::report::{Figure, Threshold};
use crate::bench::run::Settings;
use crate::bench::usage::{thread_seconds, total_seconds};
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::memory::pid;
use kms_harness::names::NodeName;
use std::sync::Arc;

/// Compression starts after five files of 32 MiB, and a record has over 1 KB.
const WARM_UP_CALLS: u64 = 170_000;

/// The measured calls fill about ten files, so that a file more or less matters little.
const MEASURED_CALLS: u64 = 300_000;

/// Each role, the name of its threads, and whether a node has only one of them.
const THREADS: [(&str, &str, bool); 3] = [
    ("the async runtime", "kmsd", false),
    ("the audit writer", "kms-trail", true),
    ("the audit compressor", "kms-trail-keep", true),
];

/// Sends Encrypt to `leader` from [`CALLERS`] callers.
///
/// # Errors
/// Fails if a request fails.
pub async fn measure(
    cluster: &Cluster,
    leader: &NodeName,
    settings: &Settings,
) -> anyhow::Result<Vec<Figure>> {
    let connections = Connections::open(cluster, &cluster.address(leader, Endpoint::Client))?;
    let fixture = Arc::new(Fixture::make(&mut cluster.kms(leader)?).await?);
    let send = async |wanted: u64| {
        let mut calls = 0;
        while calls < if settings.smoke { 1 } else { wanted } {
            let load = connections.closed(Operation::Encrypt, &fixture, CALLERS, settings.load);
            calls += load.await?.without_failures()?.succeeded;
        }
        anyhow::Ok(calls as f64)
    };
    let pid = pid(cluster, leader)?;
    send(WARM_UP_CALLS).await?;
    let (before, total_before) = (thread_seconds(pid)?, total_seconds(&[pid])?);
    let calls = send(MEASURED_CALLS).await?;
    let (after, total) = (thread_seconds(pid)?, total_seconds(&[pid])? - total_before);
    let mut figures = vec![Figure::plain(
        "the leader: time for each call",
        1e6 * total / calls,
        "us",
    )];
    for (role, wanted, is_single) in THREADS {
        let seconds = |threads: &[(String, f64)]| -> f64 {
            let own = threads.iter().filter(|(name, _)| name == wanted);
            own.map(|(_, seconds)| seconds).sum()
        };
        let used = seconds(&after) - seconds(&before);
        figures.push(Figure::plain(format!("{role}: share"), 100.0 * used / total, "%"));
        if is_single {
            let ceiling = Figure::plain(format!("{role}: estimated ceiling"), calls / used, "1/s");
            figures.push(ceiling.must_be(Threshold::AtLeast(100_000.0)));
        }
    }
    Ok(figures)
}
