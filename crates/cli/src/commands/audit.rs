//! `kmsctl audit`: searches, follows, exports and verifies audit trails.

pub(crate) mod archive;
pub(crate) mod checking;
pub(crate) mod copying;
mod listing;
pub(crate) mod revocations;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use kms_proto::admin::v1::{AuditEvent, AuditFilter, SearchAuditTrailRequest, SearchAuditTrailResponse};
use kms_trail::{Query, Term};
use prost_types::Timestamp;

use crate::connection::Connection;
use crate::failure::Failure;
use crate::floor::require_floor;
use crate::output::Format;
use crate::session::{Session, block_on};
use crate::{output, parse};
use listing::{Listing, event_of, show};

/// The request timeout. It is long because a node reads files and may query the other nodes.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// The polling interval of `tail`.
const TAIL_INTERVAL: Duration = Duration::from_secs(1);

/// The number of events requested per page.
const PAGE_EVENTS: u32 = 1_000;

/// The maximum size of one response, in bytes.
pub(crate) const ANSWER_BYTES_MAX: usize = 64 << 20;

const LIMIT_REACHED: &str = "there may be older events: raise --limit to see them";

/// Commands on audit trails.
#[derive(Debug, Subcommand)]
pub(crate) enum AuditCommand {
    /// Search the audit events of all nodes of the region, newest first
    #[command(after_help = "\
Examples:
  kmsctl audit search --event Decrypt --user app --since 12h
  kmsctl audit search --changes --since 7d --limit 1000 --lines
  kmsctl audit search --denied --since 1h
  kmsctl audit search --archive --on KEY_ID --since 2027-01-01T00:00:00Z --until 2027-02-01T00:00:00Z")]
    Search(Search),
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
its disk or records never reached the archive. Verifying files or --archive LOCATION needs --signed-by,
but neither a running region nor a configuration.

Examples:
  kmsctl audit verify --witness eu-west-1
  kmsctl audit verify november.jsonl december.jsonl --signed-by PUBLIC_KEY
  kmsctl audit verify --archive --since 30d
  kmsctl audit verify --archive s3://kms/audit/prod/us-east-1 --object-store s3.toml --signed-by KEY")]
    #[command(group = clap::ArgGroup::new("stored").args(["files", "archive"]))]
    Verify(Verify),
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
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

/// Arguments of `kmsctl audit search`.
#[derive(Args, Debug)]
pub(crate) struct Search {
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
    #[command(flatten)]
    archive: archive::ArchiveOptions,
    /// Also trust this region key for the archive; may be repeated
    #[arg(long, requires = "archive", value_name = "PUBLIC_KEY")]
    signed_by: Vec<String>,
}

/// Arguments of `kmsctl audit verify`.
#[derive(Args, Debug)]
pub(crate) struct Verify {
    /// Exported files to verify, oldest first [default: verify the trails on the region's nodes]
    #[arg(conflicts_with_all = ["witness", "object_store"], value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Require signatures by this region key, as printed by `kmsctl audit export`. Files and --archive
    /// LOCATION fail without it. With --archive, repeat it for a region that has had several keys
    #[arg(long, requires = "stored", value_name = "PUBLIC_KEY")]
    signed_by: Vec<String>,
    #[command(flatten)]
    archive: archive::ArchiveOptions,
    /// Verify the archive only from this time (2027-01-31T00:00:00Z) or age (30m, 12h, 7d)
    #[arg(long, requires = "archive", conflicts_with = "files", value_name = "TIME")]
    #[arg(value_parser = parse::time_or_age)]
    since: Option<Timestamp>,
    #[command(flatten)]
    sources: checking::Sources,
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
    /// Only requests on this key, user, role or policy (ID, name or ARN), or on the current key of alias/NAME
    #[arg(long, value_name = "RESOURCE")]
    on: Option<String>,
    /// Only this operation, such as Decrypt
    #[arg(long, value_name = "OPERATION")]
    event: Option<String>,
    /// Only the event with this ID
    #[arg(long, value_name = "EVENT_ID")]
    id: Option<String>,
    /// Only the request with this ID, which the caller received in its response
    #[arg(long, value_name = "REQUEST_ID")]
    request_id: Option<String>,
    /// Only requests that ended with an error
    #[arg(long)]
    failed: bool,
    /// Only requests that were denied; the same as --error AccessDenied
    #[arg(long, conflicts_with = "error")]
    denied: bool,
    /// Only requests that ended with this error, such as DisabledException
    #[arg(long, value_name = "CODE")]
    error: Option<String>,
    /// Only operations that can change state
    #[arg(long)]
    changes: bool,
    /// Only events since this time (2027-01-31T00:00:00Z) or age (30m, 12h, 7d)
    #[arg(long, value_parser = parse::time_or_age, value_name = "TIME")]
    since: Option<Timestamp>,
}

impl AuditCommand {
    /// Runs a command that reads only files or an archive, and so needs no configuration. Returns `None` for
    /// any other command.
    pub(crate) fn run_offline(&self, format: Format) -> Option<Result<(), Failure>> {
        match self {
            Self::Search(search) if search.archive.is_direct() => {
                Some(block_on(search.run_on_archive(format, None)))
            }
            Self::Verify(verify) if !verify.files.is_empty() || verify.archive.is_direct() => {
                Some(block_on(verify.run_on_stored(format, None)))
            }
            _ => None,
        }
    }

    /// Runs the command.
    pub(crate) async fn run(&self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Search(search) => search.run(session).await,
            Self::Tail { criteria, lines } => {
                tail(session, &criteria.resolve_alias(Some(session)).await?, *lines).await
            }
            Self::Verify(verify) => verify.run(session).await,
            Self::AcknowledgeLoss {
                nodes,
                reason,
                sources,
                yes,
            } => checking::acknowledge_loss(session, sources, nodes, reason, *yes).await,
            Self::Export { out, sources } => checking::export(session, sources, out).await,
        }
    }
}

impl Search {
    async fn run(&self, session: &Session) -> Result<(), Failure> {
        if self.archive.is_selected() {
            return Box::pin(self.run_on_archive(session.format(), Some(session))).await;
        }
        let criteria = self.criteria.resolve_alias(Some(session)).await?;
        let filter = AuditFilter {
            to: self.until,
            ..criteria.filter()
        };
        let mut listing = Listing::new(session.format(), self.lines);
        let add = |page| listing.add(page);
        let ends_at_archive = search(&connect(session).await?, &filter, self.limit, add).await?;
        listing.finish()?;
        if ends_at_archive {
            output::print_stderr("the audit archive may have more events: add --archive to search it");
        }
        Ok(())
    }

    async fn run_on_archive(&self, format: Format, session: Option<&Session>) -> Result<(), Failure> {
        let criteria = self.criteria.resolve_alias(session).await?;
        let query = Query {
            terms: criteria.terms(),
            from_ms: self.criteria.since.map_or(0, archive::ms_of),
            to_ms: self.until.map_or(u64::MAX, archive::ms_of),
            before: u64::MAX,
            limit: self.limit as usize,
            bytes_max: usize::MAX,
        };
        let source = self.archive.open(session)?;
        archive::search(&source, &self.signed_by, &query, format, self.lines).await
    }
}

impl Verify {
    async fn run(&self, session: &Session) -> Result<(), Failure> {
        if self.files.is_empty() && !self.archive.is_selected() {
            return checking::verify_region(session, &self.sources).await;
        }
        Box::pin(self.run_on_stored(session.format(), Some(session))).await
    }

    /// Verifies the files, or the archive if no file is named.
    async fn run_on_stored(&self, format: Format, session: Option<&Session>) -> Result<(), Failure> {
        if self.files.is_empty() {
            let source = self.archive.open(session)?;
            let since_ms = self.since.map_or(0, archive::ms_of);
            return archive::verify(&source, &self.signed_by, since_ms, &self.sources, format).await;
        }
        match self.signed_by.as_slice() {
            [] => checking::verify_files(format, &self.files, None, &self.sources),
            [key] => checking::verify_files(format, &self.files, Some(key), &self.sources),
            _ => Err(Failure::Usage(
                "files take only one --signed-by: name the region's newest key".to_owned(),
            )),
        }
    }
}

impl EventFilter {
    /// Replaces an alias with the key that it points to now, and says what will be searched for.
    async fn resolve_alias(&self, session: Option<&Session>) -> Result<Self, Failure> {
        let on = self.on.as_deref().unwrap_or_default();
        if let Some((_, name)) = on.split_once(":alias/") {
            output::print_stderr(&format!(
                "an alias ARN selects requests on the alias itself: use --on alias/{name} for those on its key"
            ));
        }
        if !on.starts_with("alias/") {
            return Ok(self.clone());
        }

        let session = session.ok_or_else(|| {
            Failure::Usage(format!(
                "cannot look up {on} without a running region: use the key ID"
            ))
        })?;

        // The time range is empty, so that the nodes read no records.
        let filter = AuditFilter {
            to: Some(Timestamp::default()),
            ..self.filter()
        };
        let request = SearchAuditTrailRequest {
            filter: Some(filter),
            ..Default::default()
        };
        let response = page(&connect(session).await?, request).await?;
        let key = response.alias_target.ok_or(Failure::Incomplete("AliasTarget"))?;

        output::print_stderr(&format!("searching for {key}, to which {on} points now"));
        Ok(Self {
            on: Some(key),
            ..self.clone()
        })
    }

    fn filter(&self) -> AuditFilter {
        AuditFilter {
            account_id: self.account.clone(),
            user_name: self.user.clone(),
            access_key_id: self.access_key.clone(),
            resource: self.on.clone(),
            event_name: self.event.clone(),
            event_id: self.id.clone(),
            read_only: self.changes.then_some(false),
            failed: self.failed.then_some(true),
            error_code: self.error_code().map(str::to_owned),
            request_id: self.request_id.clone(),
            from: self.since,
            ..AuditFilter::default()
        }
    }

    /// Returns the criteria other than the time, for records that this program filters itself.
    fn terms(&self) -> Vec<Term<'_>> {
        let terms = [
            self.account.as_deref().map(Term::Account),
            self.user.as_deref().map(Term::UserName),
            self.access_key.as_deref().map(Term::AccessKey),
            self.on.as_deref().map(Term::resource),
            self.event.as_deref().map(Term::Name),
            self.id.as_deref().map(Term::Id),
            self.changes.then_some(Term::ReadOnly(false)),
            self.failed.then_some(Term::Failed(true)),
            self.error_code().map(Term::Error),
            self.request_id.as_deref().map(Term::Request),
        ];
        terms.into_iter().flatten().collect()
    }

    /// Returns the `errorCode` to select. Like CloudTrail, nodes record denials as AccessDenied.
    fn error_code(&self) -> Option<&str> {
        let code = self.error.as_deref();
        if self.denied || code == Some("AccessDeniedException") {
            Some("AccessDenied")
        } else {
            code
        }
    }
}

/// Returns a connection for searches, to nodes that apply every criterion.
pub(crate) async fn connect(session: &Session) -> Result<Connection, Failure> {
    let connection = session.admin(TIMEOUT)?;
    require_floor(&connection).await?;
    Ok(connection)
}

async fn page(
    connection: &Connection,
    request: SearchAuditTrailRequest,
) -> Result<SearchAuditTrailResponse, Failure> {
    let response = connection.call_large(request, ANSWER_BYTES_MAX).await?;
    for node in &response.unsearched {
        output::print_stderr(&format!(
            "events of node {} are missing: {}",
            node.node_id, node.problem
        ));
    }
    Ok(response)
}

/// Passes up to `remaining` matching events to `on_page`, one page at a time and newest first. Returns
/// whether the nodes have no more events, but the region has an archive.
async fn search(
    connection: &Connection,
    filter: &AuditFilter,
    mut remaining: u32,
    mut on_page: impl FnMut(Vec<AuditEvent>) -> Result<(), Failure>,
) -> Result<bool, Failure> {
    let mut marker = None;
    loop {
        let request = SearchAuditTrailRequest {
            filter: Some(filter.clone()),
            limit: Some(remaining.min(PAGE_EVENTS)),
            marker,
        };
        let response = page(connection, request).await?;
        remaining = remaining.saturating_sub(u32::try_from(response.events.len()).unwrap_or(remaining));
        on_page(response.events)?;

        marker = response.next_marker;
        if marker.is_some() && remaining == 0 {
            output::print_stderr(LIMIT_REACHED);
        }
        if marker.is_none() || remaining == 0 {
            return Ok(remaining > 0 && response.has_archive);
        }
    }
}

/// Returns all matching events, newest first.
async fn collect_events(connection: &Connection, filter: &AuditFilter) -> Result<Vec<AuditEvent>, Failure> {
    let mut events = Vec::new();
    let keep = |page| {
        events.extend(page);
        Ok(())
    };
    search(connection, filter, u32::MAX, keep).await?;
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
        let mut events = collect_events(&connect(session).await?, &filter).await?;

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
            show(session.format(), &events, lines)?;
        }
        tokio::time::sleep(TAIL_INTERVAL).await;
    }
}
