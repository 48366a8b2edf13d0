//! Compares what listings, status and idleness cost in two regions, of which one has ten times the rows of every kind.
//! Also measures how much callers that loop over a listing delay Encrypt.

mod listings;
mod site;

use crate::bench::operations::Operation;
use crate::bench::report::{Figure, Threshold, median};
use crate::bench::run::Settings;
use anyhow::Context;
use futures_util::future::try_join_all;
use kms_harness::load::LoadResult;
use listings::{LISTINGS, Listing};
use site::Site;
use std::io::Write;
use std::time::{Duration, Instant};

/// The keys of the larger region. It has a tenth as many users, and a thirtieth as many roles, which is their limit.
const KEYS: u64 = 30_000;
const SMOKE_KEYS: u64 = 300;

/// The size of a page whose cost is measured. The smaller region fills at least two of every listing.
const PAGE_ROWS: i32 = 50;

/// The callers that loop over a listing ask for the largest pages.
const LARGEST_PAGE_ROWS: i32 = 1_000;
const LOOPING_CALLERS: usize = 2;
const ENCRYPTS_PER_SECOND: f64 = 200.0;

const IDLE_TIME: Duration = Duration::from_secs(10);
const FLAT: Threshold = Threshold::AtMost(2.0);
const BASELINE: &str = "a tenth of the rows";

/// Runs the comparison on the leaders of three-node regions.
///
/// # Errors
/// Fails if a region does not start or a request fails.
pub async fn measure(settings: &Settings, out: &mut (impl Write + Send)) -> anyhow::Result<Vec<Figure>> {
    let keys = if settings.smoke { SMOKE_KEYS } else { KEYS };
    writeln!(out, "filling two regions with {} and {keys} keys", keys / 10)?;
    let sites = [
        Box::pin(Site::start(keys / 10, settings)).await?,
        Box::pin(Site::start(keys, settings)).await?,
    ];
    let mut figures = vec![
        idle_cost(&sites, settings).await?,
        memory_after_scans(&sites[1]).await?,
    ];
    for listing in LISTINGS {
        writeln!(out, "measuring {}", listing.name)?;
        let measured = async {
            anyhow::Ok([
                page_cost(&sites, listing, settings).await?,
                delay(&sites[1], listing, settings).await?,
            ])
        };
        figures.extend(Box::pin(measured).await.context(listing.name)?);
    }
    for site in sites {
        site.passed();
    }
    Ok(figures)
}

async fn idle_cost([small, large]: &[Site; 2], settings: &Settings) -> anyhow::Result<Figure> {
    let time = if settings.smoke { settings.rest } else { IDLE_TIME };
    let before = [small.processor_seconds()?, large.processor_seconds()?];
    tokio::time::sleep(time).await;
    let (baseline, used) = (
        small.processor_seconds()? - before[0],
        large.processor_seconds()? - before[1],
    );
    Ok(Figure::plain(
        "an idle second, processor time",
        1e6 * used / time.as_secs_f64(),
        "us",
    )
    .by(BASELINE, used / baseline)
    .ratio_must_be(FLAT))
}

/// Runs the listings that evaluate every key's policy, none of which the leader has parsed yet.
async fn memory_after_scans(site: &Site) -> anyhow::Result<Figure> {
    let before = site.resident_bytes()?;
    for listing in [listings::TEXT_SEARCH, listings::POLICY_CHECK] {
        let mut marker = None;
        while let Some(next) = listing.page(site, PAGE_ROWS, marker).await? {
            marker = Some(next);
        }
    }
    let after = site.resident_bytes()?;
    Ok(Figure::plain(
        "memory after a search and a policy check",
        after / site.keys as f64,
        "bytes/key",
    )
    .by("before them", after / before)
    .ratio_must_be(Threshold::AtMost(1.1)))
}

/// Requests one page after another, starts again after the last, and returns their number.
async fn read_pages(
    site: &Site,
    listing: &Listing,
    rows: i32,
    marker: &mut Option<String>,
    time: Duration,
) -> anyhow::Result<u32> {
    let (began, mut pages) = (Instant::now(), 0);
    while began.elapsed() < time {
        *marker = listing.page(site, rows, marker.take()).await?;
        pages += 1;
    }
    Ok(pages)
}

async fn page_cost(sites: &[Site; 2], listing: &Listing, settings: &Settings) -> anyhow::Result<Figure> {
    let (mut costs, mut ratios, mut markers) = (Vec::new(), Vec::new(), [None, None]);
    for round in 0..settings.repetitions {
        let mut cost = [0.0; 2];
        for side in [round % 2, 1 - round % 2] {
            let before = sites[side].processor_seconds()?;
            let pages = read_pages(
                &sites[side],
                listing,
                PAGE_ROWS,
                &mut markers[side],
                settings.load,
            )
            .await?;
            cost[side] = (sites[side].processor_seconds()? - before) / f64::from(pages);
        }
        costs.push(cost[1]);
        ratios.push(cost[1] / cost[0]);
    }
    let figure = Figure::plain(
        format!("{}: processor time", listing.name),
        1e6 * median(&costs),
        "us",
    )
    .by(BASELINE, median(&ratios));
    Ok(if listing.is_linear {
        figure
    } else {
        figure.ratio_must_be(FLAT)
    })
}

async fn delay(site: &Site, listing: &Listing, settings: &Settings) -> anyhow::Result<Figure> {
    let encrypt = async |time| {
        let load = site
            .connections
            .open_at(Operation::Encrypt, &site.fixture, ENCRYPTS_PER_SECOND, time);
        load.await?.without_failures()
    };
    let (mut undisturbed, mut disturbed) = (Vec::new(), Vec::new());
    for _ in 0..settings.repetitions {
        undisturbed.push(encrypt(settings.load).await?);
        let loops = (0..LOOPING_CALLERS)
            .map(async |_| read_pages(site, listing, LARGEST_PAGE_ROWS, &mut None, settings.load).await);
        disturbed.push(tokio::try_join!(try_join_all(loops), encrypt(settings.load))?.1);
    }
    let (undisturbed, disturbed) = (
        LoadResult::sum(&undisturbed)?.median_us(),
        LoadResult::sum(&disturbed)?.median_us(),
    );
    Ok(Figure::plain(
        format!("{}: Encrypt's median beside it", listing.name),
        disturbed,
        "us",
    )
    .by("undisturbed", disturbed / undisturbed)
    .ratio_must_be(Threshold::AtMost(3.0)))
}
