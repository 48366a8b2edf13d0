//! Runs `kmsctl audit search` and `kmsctl audit tail`.

use std::collections::BTreeSet;
use std::time::Duration;

use kms_proto::admin::v1::AuditFilter;
use prost_types::Timestamp;

use super::listing::{Listing, print_gap, show};
use crate::actions::audit::merged::MergedSearch;
use crate::actions::audit::record::Record;
use crate::actions::audit::search::{Ending, read};
use crate::actions::audit::target::{Scope, Target};
use crate::failure::Failure;
use crate::output;
use crate::session::Session;
use crate::sites::peers::Sites;

/// The polling interval of `tail`.
const TAIL_INTERVAL: Duration = Duration::from_secs(1);

/// Resolves the resource of a search, and says what will be searched for if that is an alias.
pub(super) async fn explain_targets(
    sites: &Sites,
    scope: Scope,
    filter: &AuditFilter,
) -> Result<Vec<Target>, Failure> {
    let named = filter.resource.as_deref().unwrap_or_default();
    if let Some((_, name)) = named.split_once(":alias/") {
        output::print_stderr(&format!(
            "an alias ARN selects requests on the alias itself: use --on alias/{name} for those on its key"
        ));
    }

    let targets = Box::pin(Target::resolve(sites, scope, filter)).await?;
    for key in targets
        .iter()
        .filter_map(|target| target.0.as_ref())
        .filter(|key| *key != named)
    {
        output::print_stderr(&format!("searching for {key}, to which {named} points now"));
    }
    Ok(targets)
}

/// Prints up to `limit` matching records.
pub(super) async fn search(
    sites: &Sites,
    scope: Scope,
    filter: &AuditFilter,
    limit: usize,
    mut listing: Listing,
) -> Result<(), Failure> {
    let targets = explain_targets(sites, scope, filter).await?;
    let mut search = MergedSearch::new(sites, scope, filter, &targets, limit);
    search.on_slow_archive = Some(|| {
        output::print_stderr(
            "reading the audit archive, which has no index: --since and --until shorten the search",
        );
    });

    let ending = Box::pin(read(search, filter, limit, |record| listing.add(&record))).await?;
    listing.finish(&ending.gaps, ending.is_truncated)
}

/// Prints each new event once, oldest first. Consecutive searches overlap by 10 seconds, so that an event is
/// not missed if its node writes it late.
pub(super) async fn tail(session: &Session, mut filter: AuditFilter, lines: bool) -> Result<(), Failure> {
    let seconds_ago = |seconds| Timestamp {
        seconds: jiff::Timestamp::now().as_second() - seconds,
        nanos: 0,
    };
    let scope = Scope {
        all_regions: false,
        with_archive: false,
    };
    let mut from = filter.from.unwrap_or_else(|| seconds_ago(0));
    let mut sites = Box::pin(Sites::find(session)).await?;
    let targets = explain_targets(&sites, scope, &filter).await?;

    let (mut shown, mut known_gaps) = (BTreeSet::new(), Vec::new());
    loop {
        filter.from = Some(from);
        // Exclude events that a wrong clock dated more than an hour ahead.
        filter.to = Some(seconds_ago(-3_600));
        from = std::cmp::max_by_key(seconds_ago(10), from, |time| time.seconds);

        let mut records = Vec::new();
        let search = MergedSearch::new(&sites, scope, &filter, &targets, usize::MAX);
        let keep = |record| {
            records.push(record);
            Ok(())
        };
        let Ending { gaps, .. } = Box::pin(read(search, &filter, usize::MAX, keep)).await?;
        gaps.iter()
            .filter(|gap| !known_gaps.contains(*gap))
            .for_each(|gap| print_gap(gap.sentence()));
        known_gaps = gaps;

        // Deduplicate by event ID, because every node records its own copy of an automatic event. Records
        // without an ID are identified by their content.
        let id = |record: &Record| match &*record.event.event_id {
            "" => kms_trail::digest_of(record.text.as_bytes()),
            id => kms_trail::digest_of(id.as_bytes()),
        };
        let before = std::mem::replace(&mut shown, records.iter().map(id).collect());
        // Each poll is itself audited. Hide those events unless `--event` selects them.
        let is_search =
            |record: &Record| filter.event_name.is_none() && record.event.event_name == "SearchAuditTrail";
        records.retain(|record| !before.contains(&id(record)) && !is_search(record));

        records.reverse();
        if !records.is_empty() {
            show(session.format(), &records, lines)?;
        }
        tokio::time::sleep(TAIL_INTERVAL).await;
        sites = Box::pin(Sites::find(session)).await?;
    }
}
