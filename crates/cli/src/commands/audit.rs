//! `kmsctl audit`: searches, follows, exports and verifies audit trails.

pub(crate) mod checking;
pub(crate) mod copying;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use kms_proto::admin::v1::admin_client::AdminClient;
use kms_proto::admin::v1::{AuditEvent, AuditFilter, SearchAuditTrailRequest, SearchAuditTrailResponse};
use kms_trail::Event;
use prost_types::Timestamp;
use serde_json::{Value, json};

use crate::connection::{Connection, Repeat};
use crate::failure::Failure;
use crate::output::Column;
use crate::session::Session;
use crate::{output, parse};

/// The request timeout. It is long because a node reads files and may query the other nodes.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The polling interval of `tail`.
const TAIL_INTERVAL: Duration = Duration::from_secs(1);

/// The number of events requested per page.
const PAGE_EVENTS: u32 = 1_000;

/// The maximum size of one response, in bytes.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// Commands on audit trails.
#[derive(Debug, Subcommand)]
pub(crate) enum AuditCommand {
    /// Search the audit events of all nodes of the region, newest first
    #[command(after_help = "\
Examples:
  kmsctl audit search --event Decrypt --user app --since 12h
  kmsctl audit search --changes --since 7d --limit 1000 --lines")]
    Search {
        #[command(flatten)]
        criteria: EventFilter,
        /// Maximum number of events to show
        #[arg(long, default_value_t = 100, value_name = "EVENTS")]
        #[arg(value_parser = clap::value_parser!(u32).range(1..))]
        limit: u32,
        /// Only events up to this time (2027-01-31T00:00:00Z) or age (30m, 12h, 7d)
        #[arg(long, value_parser = parse::time_or_age, value_name = "TIME")]
        until: Option<Timestamp>,
        /// Print complete records as JSON, one per line
        #[arg(long)]
        lines: bool,
    },
    /// Print new audit events as they occur, until Ctrl-C
    Tail {
        #[command(flatten)]
        criteria: EventFilter,
        /// Print complete records as JSON, one per line
        #[arg(long)]
        lines: bool,
    },
    /// Verify that no audit record was changed, removed or truncated
    #[command(after_help = "\
Exits with status 8 if a trail was altered, and with status 3 if the trail of a former node was lost with
its disk. Verifying files needs neither a running region nor a configuration.

Examples:
  kmsctl audit verify --witness eu-west-1
  kmsctl audit verify november.jsonl december.jsonl --signed-by PUBLIC_KEY")]
    Verify {
        /// Exported files to verify, oldest first [default: verify the trails on the region's nodes]
        #[arg(conflicts_with = "witness", value_name = "FILE")]
        files: Vec<PathBuf>,
        /// Require signatures by this region key, as printed by `kmsctl audit export`. Without it, any key is
        /// accepted, including a forger's
        #[arg(long, requires = "files", value_name = "PUBLIC_KEY")]
        signed_by: Option<String>,
        #[command(flatten)]
        sources: checking::Sources,
    },
    /// Export the audit trails of all nodes as JSON lines that can be verified offline
    Export {
        /// File to create; it must not exist, and appears only when it is complete
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        #[command(flatten)]
        sources: checking::Sources,
    },
    /// Acknowledge that the trails of former nodes were lost, so that `verify` succeeds again
    AcknowledgeLoss {
        /// IDs of the former nodes whose disks were lost
        #[arg(required = true, value_name = "NODE_ID")]
        nodes: Vec<u64>,
        /// Explanation for auditors, such as an incident number
        #[arg(long, value_name = "TEXT")]
        reason: String,
        #[command(flatten)]
        sources: checking::Sources,
    },
}

/// The options that select audit events.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct EventFilter {
    /// Only requests by this user, or in a role session with this name
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Only requests by this account or on its resources
    #[arg(long, value_name = "ACCOUNT_ID")]
    account: Option<String>,
    /// Only requests signed with this access key
    #[arg(long, value_name = "ACCESS_KEY_ID")]
    access_key: Option<String>,
    /// Only requests on this key, user, role or policy (ID, name or ARN)
    #[arg(long, value_name = "RESOURCE")]
    on: Option<String>,
    /// Only this operation, such as Decrypt
    #[arg(long, value_name = "OPERATION")]
    event: Option<String>,
    /// Only the event with this ID
    #[arg(long, value_name = "EVENT_ID")]
    id: Option<String>,
    /// Only operations that can change state
    #[arg(long)]
    changes: bool,
    /// Only events since this time (2027-01-31T00:00:00Z) or age (30m, 12h, 7d)
    #[arg(long, value_parser = parse::time_or_age, value_name = "TIME")]
    since: Option<Timestamp>,
}

const EVENTS: &[Column] = &[
    ("TIME", "/Time"),
    ("CALLER", "/Who"),
    ("OPERATION", "/EventName"),
    ("RESOURCES", "/Resources"),
    ("SOURCE", "/Source"),
    ("OUTCOME", "/Outcome"),
    ("DECIDED BY", "/DecidedBy"),
];

impl AuditCommand {
    /// Runs the command. `main` verifies files without a session, because that needs no configuration.
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Search {
                criteria,
                limit,
                until,
                lines,
            } => {
                let filter = AuditFilter {
                    to: *until,
                    ..criteria.filter()
                };
                match lines {
                    // There may be millions of events, so each page is dropped once it is printed.
                    true => search(session, &filter, *limit, |page| show(session, &page, true)).await,
                    false => show(session, &collect_events(session, &filter, *limit).await?, false),
                }
            }
            Self::Tail { criteria, lines } => tail(session, criteria, *lines).await,
            Self::Verify { files, sources, .. } if files.is_empty() => {
                checking::verify_region(session, sources).await
            }
            Self::AcknowledgeLoss {
                nodes,
                reason,
                sources,
            } => checking::acknowledge_loss(session, sources, nodes, reason).await,
            Self::Verify {
                files,
                signed_by,
                sources,
            } => checking::verify_files(session.format(), files, signed_by.as_deref(), sources),
            Self::Export { out, sources } => checking::export(session, sources, out).await,
        }
    }
}

impl EventFilter {
    fn filter(&self) -> AuditFilter {
        AuditFilter {
            account_id: self.account.clone(),
            user_name: self.user.clone(),
            access_key_id: self.access_key.clone(),
            resource: self.on.clone(),
            event_name: self.event.clone(),
            event_id: self.id.clone(),
            read_only: self.changes.then_some(false),
            from: self.since,
            ..AuditFilter::default()
        }
    }
}

async fn page(
    connection: &Connection,
    request: SearchAuditTrailRequest,
) -> Result<SearchAuditTrailResponse, Failure> {
    let send = async |channel, request| {
        let client = AdminClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
        { client }.search_audit_trail(request).await
    };
    let response = connection.call(Repeat::Reads, request, send).await?;
    for node in &response.unsearched {
        output::print_stderr(&format!(
            "events of node {} are missing: {}",
            node.node_id, node.problem
        ));
    }
    Ok(response)
}

/// Passes up to `remaining` matching events to `on_page`, one page at a time and newest first.
async fn search(
    session: &Session,
    filter: &AuditFilter,
    mut remaining: u32,
    mut on_page: impl FnMut(Vec<AuditEvent>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let connection = session.admin(TIMEOUT)?;
    let mut marker = None;
    loop {
        let request = SearchAuditTrailRequest {
            filter: Some(filter.clone()),
            limit: Some(remaining.min(PAGE_EVENTS)),
            marker,
        };
        let response = page(&connection, request).await?;
        remaining = remaining.saturating_sub(u32::try_from(response.events.len()).unwrap_or(remaining));
        on_page(response.events)?;
        marker = response.next_marker;
        if marker.is_some() && remaining == 0 {
            output::print_stderr("there may be older events: raise --limit to see them");
        }
        if marker.is_none() || remaining == 0 {
            return Ok(());
        }
    }
}

/// Returns up to `limit` matching events, newest first.
async fn collect_events(
    session: &Session,
    filter: &AuditFilter,
    limit: u32,
) -> Result<Vec<AuditEvent>, Failure> {
    let mut events = Vec::new();
    let keep = |page| {
        events.extend(page);
        Ok(())
    };
    search(session, filter, limit, keep).await?;
    Ok(events)
}

/// Prints each new event once, oldest first. Consecutive searches overlap by 10 seconds, so that an event is
/// not missed if its node writes it late.
async fn tail(session: &Session, criteria: &EventFilter, lines: bool) -> Result<(), Failure> {
    let seconds_ago = |seconds| Timestamp {
        seconds: jiff::Timestamp::now().as_second() - seconds,
        nanos: 0,
    };
    let mut shown = BTreeSet::new();
    let mut from = criteria.since.unwrap_or_else(|| seconds_ago(0));
    loop {
        let filter = AuditFilter {
            from: Some(from),
            // Exclude events that a wrong clock dated more than an hour ahead.
            to: Some(seconds_ago(-3_600)),
            ..criteria.filter()
        };
        from = std::cmp::max_by_key(seconds_ago(10), from, |time| time.seconds);
        let mut events = collect_events(session, &filter, u32::MAX).await?;
        // Deduplicate by event ID, because every node records its own copy of an automatic event. Records
        // without an ID are identified by their content.
        let id = |event: &AuditEvent| match event_of(event).event_id {
            id if id.is_empty() => kms_trail::digest_of(event.record.as_bytes()),
            id => kms_trail::digest_of(id.as_bytes()),
        };
        let before = std::mem::replace(&mut shown, events.iter().map(id).collect());
        // Each poll is itself audited. Hide those events unless `--event` selects them.
        let is_search =
            |event: &AuditEvent| criteria.event.is_none() && event_of(event).event_name == "SearchAuditTrail";
        events.retain(|event| !before.contains(&id(event)) && !is_search(event));
        events.reverse();
        if !events.is_empty() {
            show(session, &events, lines)?;
        }
        tokio::time::sleep(TAIL_INTERVAL).await;
    }
}

fn event_of(event: &AuditEvent) -> Event<'static> {
    serde_json::from_str(&event.record).unwrap_or_default()
}

fn show(session: &Session, events: &[AuditEvent], lines: bool) -> Result<(), Failure> {
    if lines {
        return match events {
            [] => Ok(()),
            events => {
                let records: Vec<&str> = events.iter().map(|event| event.record.as_str()).collect();
                output::print_text(&records.join("\n"))
            }
        };
    }
    let rows: Vec<Value> = events.iter().map(row).collect();
    output::print(session.format(), &json!({ "Events": rows }), || {
        output::list(&rows, EVENTS)
    })
}

/// Returns the summary columns of an event, together with its complete record.
fn row(event: &AuditEvent) -> Value {
    let record: Value = serde_json::from_str(&event.record).unwrap_or_default();
    let (node, event) = (event.node_id, event_of(event));
    let identity = event.user_identity.unwrap_or_default();
    let who = match identity
        .user_name
        .or(identity.principal_id)
        .or(identity.invoked_by)
    {
        Some(name) => format!("{}/{name}", identity.account_id),
        None => format!("node {node}"),
    };
    // Show only the resource part of an ARN, because the prefix is the same on every line.
    let name = |arn: &str| arn.splitn(6, ':').nth(5).unwrap_or(arn).to_owned();
    let resources = event.resources.iter().map(|resource| name(&resource.arn));
    json!({
        "Time": record["eventTime"],
        "Who": who,
        "EventName": event.event_name,
        "Resources": resources.collect::<Vec<_>>(),
        "Source": event.source_ip_address,
        "Outcome": event.error_code.as_deref().unwrap_or("ok"),
        "DecidedBy": event.additional_event_data.unwrap_or_default().decided_by,
        "NodeId": node,
        "Record": record,
    })
}
