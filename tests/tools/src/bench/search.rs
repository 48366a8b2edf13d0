//! Measures the time to search a long audit trail.

use crate::bench::operations::Fixture;
use crate::bench::report::{Figure, Threshold, median};
use crate::bench::scale::{folder_bytes, mib};
use anyhow::Context;
use kms_harness::cluster::{ACCOUNT, Cluster};
use kms_harness::memory::memory;
use kms_harness::names::NodeName;
use kms_harness::wait::until;
use kms_trail::{Entry, Event, Options, PlainDisk, Record, Trail};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};
use uuid::Uuid;

/// The numbers of users and keys in the generated trail. Records cycle through both, so that each user and
/// key appears in every part of the trail.
const USERS: u64 = 100;
const KEYS: u64 = 101;

const MONTH_MS: u64 = 30 * 86_400_000;

fn search(cluster: &Cluster, node: &NodeName, wanted: &[&str]) -> anyhow::Result<String> {
    let command = [&["--context", &node.region, "audit", "search", "--lines"], wanted].concat();
    tokio::task::block_in_place(|| cluster.kmsctl(&command))
}

/// Adds a month of audit records to a node and times searches with `kmsctl`.
///
/// # Errors
/// Fails if a search does not find the expected records.
pub async fn long_trail(cluster: &Cluster, node: &NodeName, records: u64) -> anyhow::Result<Vec<Figure>> {
    Fixture::make(&mut cluster.kms(node)?).await?;
    let model = search(cluster, node, &["--event", "Encrypt", "--limit", "1"])?;
    let before = memory(cluster, node)?.resident_bytes;
    cluster.stop(node)?;
    write_month(cluster, node, serde_json::from_str(&model)?, records).await?;
    cluster.start(node)?;
    cluster.region_ready(&node.region).await?;
    let timed = |wanted: &[&str]| {
        let (mut times, mut found) = (Vec::new(), 0);
        for _ in 0..3 {
            let began = Instant::now();
            found = search(cluster, node, &[wanted, &["--limit", "100000000"]].concat())?
                .lines()
                .count() as u64;
            times.push(began.elapsed().as_secs_f64());
        }
        anyhow::Ok((found, median(&times)))
    };
    let (of_user, month) = timed(&["--user", "user-0", "--since", "31d"])?;
    let (of_key, hour) = timed(&["--on", &key_id(records), "--since", "1h"])?;
    anyhow::ensure!(
        of_user == records / USERS && of_key > 0,
        "the search found {of_user} records for the user (expected {}) and {of_key} for the key",
        records / USERS
    );
    let after = memory(cluster, node)?.resident_bytes;
    let disk = folder_bytes(&cluster.node(node).data().join("audit"))?;
    Ok(vec![
        Figure::plain(
            format!("search one key, last hour: {of_key} of {records} records"),
            hour * 1e3,
            "ms",
        )
        .must_be(Threshold::Below(100.0)),
        Figure::plain(
            format!("search one user, one month: {of_user} records"),
            month,
            "s",
        )
        .must_be(Threshold::Below(5.0)),
        Figure::plain("node memory after the searches", mib(after), "MiB")
            .by("before adding the records", mib(after) / mib(before)),
        Figure::plain("size of the audit trail", mib(disk), "MiB"),
    ])
}

fn key_id(record: u64) -> String {
    Uuid::from_u128(u128::from(record % KEYS + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835))
        .to_string()
}

/// Appends variations of `event` to the audit trail of a stopped node, using the node's own trail writer.
async fn write_month(
    cluster: &Cluster,
    node: &NodeName,
    mut event: Event<'_>,
    records: u64,
) -> anyhow::Result<()> {
    let begin_ms = u64::try_from(SystemTime::UNIX_EPOCH.elapsed()?.as_millis())? - MONTH_MS;
    let now = Arc::new(AtomicU64::new(begin_ms));
    let (clock, folder) = (Arc::clone(&now), cluster.node(node).data().join("audit"));
    let trail = Trail::open(Options {
        folder: folder.clone(),
        region: node.region.clone(),
        node: node.id,
        version: "bench".to_owned(),
        segment_bytes: 32 << 20,
        keep_ms: u64::MAX,
        bytes_max: u64::MAX,
        archive: None,
        known: None,
        clock: Arc::new(move || clock.load(Ordering::Relaxed)),
        agreed_time: Arc::new(|| None),
        disk: Arc::new(PlainDisk),
        lower_priority: || (),
        release_memory: || (),
        runtime: tokio::runtime::Handle::current(),
    })?;
    for record in 1..=records {
        now.store(begin_ms + MONTH_MS * record / records, Ordering::Relaxed);
        let (user, key) = (format!("user-{}", record % USERS), key_id(record));
        let identity = event
            .user_identity
            .as_mut()
            .context("the template record has no userIdentity")?;
        identity.arn = Some(format!("arn:aws:iam::{ACCOUNT}:user/{user}").into());
        identity.user_name = Some(user.into());
        let resource = event
            .resources
            .first_mut()
            .context("the template record has no resource")?;
        resource.arn = format!("arn:aws:kms:{}:{ACCOUNT}:key/{key}", node.region).into();
        event.event_id = Uuid::from_u128(rand::random()).to_string().into();
        event.request_id = Some(Uuid::from_u128(rand::random()).to_string().into());
        let entry = Entry::new(&event, Record::Plain);
        match record % 4_096 {
            0 => trail.write(entry).await?,
            _ => trail.write_detached(entry),
        }
    }
    until("old files to be compressed", Duration::from_secs(600), || async {
        let files = folder.read_dir()?.flatten();
        let plain = files
            .filter(|file| file.path().extension().is_some_and(|kind| kind == "jsonl"))
            .count();
        anyhow::ensure!(plain <= 5, "uncompressed files: {plain}");
        Ok(())
    })
    .await
}
