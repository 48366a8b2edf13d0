//! `kmsctl audit`: searches, follows, exports and verifies audit trails.

mod archive;
mod checking;
mod listing;
mod searching;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use kms_proto::admin::v1::AuditFilter;
use kms_trail::{Query, Term};
use prost_types::Timestamp;

use crate::actions::audit::ms_of;
use crate::actions::audit::target::Scope;
use crate::failure::Failure;
use crate::output::Format;
use crate::parse;
use crate::session::{Session, block_on};
use crate::sites::peers::Sites;
use listing::{Listing, ListingArgs};

/// The number of events that a search shows by default.
const EVENTS_DEFAULT: usize = 100;

/// Commands on audit trails.
#[derive(Debug, Subcommand)]
pub(crate) enum AuditCommand {
    /// Search the region's audit events at every site and in the archive, newest first
    #[command(after_help = "\
The search covers the region's nodes, what other sites did in its place, and the archive. It names
whatever it could not cover.

Examples:
  kmsctl audit search --event Decrypt --user app --since 12h
  kmsctl audit search --on alias/payroll --by-caller --since 90d --csv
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
        sources: checking::SourceArgs,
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
        sources: checking::SourceArgs,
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
    /// Maximum number of events [default: 100, or all with --by-caller]
    #[arg(long, value_name = "EVENTS", value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
    /// Only events up to this time (2027-01-31T00:00:00Z) or age (30m, 12h, 7d)
    #[arg(long, value_parser = parse::time_or_age, value_name = "TIME")]
    until: Option<Timestamp>,
    /// Search the events of every region
    #[arg(long, conflicts_with = "archive")]
    all_regions: bool,
    /// Search only the trails on the region's own nodes
    #[arg(long, conflicts_with_all = ["archive", "all_regions"])]
    local: bool,
    #[command(flatten)]
    listing: ListingArgs,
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
    sources: checking::SourceArgs,
}

/// The options that select audit events.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct EventFilter {
    /// Only requests by this user, role or session: a name, an ARN, or the CALLER of a listing
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Only requests by this account (ID or name) or on its resources
    #[arg(long, value_name = "ACCOUNT")]
    account: Option<String>,
    /// Only requests signed with this access key, or in the sessions that it started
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
            Self::Search(search) => Box::pin(search.run(&session.in_addressed_region())).await,
            Self::Tail { criteria, lines } => {
                Box::pin(searching::tail(
                    &session.in_addressed_region(),
                    criteria.filter(),
                    *lines,
                ))
                .await
            }
            Self::Verify(verify) => verify.run(session).await,
            Self::AcknowledgeLoss {
                nodes,
                reason,
                sources,
                yes,
            } => checking::acknowledge_loss(session, &sources.selected(), nodes, reason, *yes).await,
            Self::Export { out, sources } => checking::export(session, &sources.selected(), out).await,
        }
    }
}

impl Search {
    async fn run(&self, session: &Session) -> Result<(), Failure> {
        if self.archive.is_selected() {
            return Box::pin(self.run_on_archive(session.format(), Some(session))).await;
        }
        let listing = Listing::new(session.format(), self.listing)?;
        let sites = if self.local {
            Box::pin(Sites::only_selected(session)).await?
        } else {
            Box::pin(Sites::find(session)).await?
        };

        let scope = Scope {
            all_regions: self.all_regions,
            with_archive: !self.local,
        };
        let filter = AuditFilter {
            to: self.until,
            ..self.criteria.filter()
        };
        Box::pin(searching::search(&sites, scope, &filter, self.limit(), listing)).await
    }

    async fn run_on_archive(&self, format: Format, session: Option<&Session>) -> Result<(), Failure> {
        let listing = Listing::new(format, self.listing)?;
        let criteria = self.criteria.resolve_alias(session).await?;
        let query = Query {
            terms: criteria.terms(),
            from_ms: self.criteria.since.map_or(0, ms_of),
            to_ms: self.until.map_or(u64::MAX, ms_of),
            before: u64::MAX,
            limit: self.limit(),
            bytes_max: usize::MAX,
        };
        let source = self.archive.open(session)?;
        Box::pin(archive::search(&source, &self.signed_by, &query, listing)).await
    }

    /// A summary of only the newest events would mislead.
    const fn limit(&self) -> usize {
        match self.limit {
            Some(limit) => limit as usize,
            None if self.listing.by_caller => usize::MAX,
            None => EVENTS_DEFAULT,
        }
    }
}

impl Verify {
    async fn run(&self, session: &Session) -> Result<(), Failure> {
        if self.files.is_empty() && !self.archive.is_selected() {
            return checking::verify_region(session, &self.sources.selected()).await;
        }
        Box::pin(self.run_on_stored(session.format(), Some(session))).await
    }

    /// Verifies the files, or the archive if no file is named.
    async fn run_on_stored(&self, format: Format, session: Option<&Session>) -> Result<(), Failure> {
        if self.files.is_empty() {
            let source = self.archive.open(session)?;
            let since_ms = self.since.map_or(0, ms_of);
            return archive::verify(
                &source,
                &self.signed_by,
                since_ms,
                &self.sources.selected(),
                format,
            )
            .await;
        }
        match self.signed_by.as_slice() {
            [] => checking::verify_files(format, &self.files, None, &self.sources.selected()),
            [key] => checking::verify_files(format, &self.files, Some(key), &self.sources.selected()),
            _ => Err(Failure::Usage(
                "files take only one --signed-by: name the region's newest key".to_owned(),
            )),
        }
    }
}

impl EventFilter {
    /// Replaces an alias with the key that it points to now, for a search of the archive alone.
    async fn resolve_alias(&self, session: Option<&Session>) -> Result<Self, Failure> {
        let Some(alias) = self.on.as_ref().filter(|on| on.starts_with("alias/")) else {
            return Ok(self.clone());
        };
        let session = session.ok_or_else(|| {
            Failure::Usage(format!(
                "cannot look up {alias} without a running region: use the key ID"
            ))
        })?;

        let sites = Box::pin(Sites::only_selected(session)).await?;
        let scope = Scope {
            all_regions: false,
            with_archive: false,
        };
        let key = searching::explain_targets(&sites, scope, &self.filter())
            .await?
            .pop();
        Ok(Self {
            on: key.and_then(|key| key.0),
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
            self.on.as_deref().map(Term::resource),
            self.event.as_deref().map(Term::Name),
            self.id.as_deref().map(Term::Id),
            self.changes.then_some(Term::ReadOnly(false)),
            self.failed.then_some(Term::Failed(true)),
            self.error_code().map(Term::Error),
            self.request_id.as_deref().map(Term::Request),
        ];
        let of_caller = Term::of_caller(self.user.as_deref(), self.access_key.as_deref(), None);
        terms.into_iter().flatten().chain(of_caller).collect()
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
