//! The calls that a page may make without a confirmation. None of them changes state or returns a secret.

use std::time::Duration;

use kms_proto::admin::v1::{
    AuditFilter, DescribeReplicationRequest, KeyReplication, ListAccessKeysRequest, ListAccountsRequest,
    ListBlocksRequest, ListKmipObjectsRequest, ListUndoneChangesRequest, ListWrappingKeysRequest,
    RegionStatusRequest,
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::changes::FailoverPlan;
use crate::commands::access::policy::access::Question;
use crate::commands::audit::{self, checking};
use crate::commands::recovery::readiness::Readiness;
use crate::commands::recovery::{backup, council, disputes, failback, failover, lost_revocations};
use crate::commands::region::status::connect_to_leader;
use crate::connection::Rpc;
use crate::failure::Failure;
use crate::pages::{self, Page};
use crate::session::Session;
use crate::{json as message, parse};

/// The time limit of a read.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The rows of one page of accounts, access keys or KMIP objects.
const PAGE_ROWS: i32 = 50;

/// The most records that an audit search returns, and the most that it sums up.
const RECORDS_MAX: usize = 2_000;
const SUMMED_RECORDS_MAX: usize = 100_000;

/// The most pages of 1,000 multi-Region keys that one read examines. Each page is an audited call.
const KEY_PAGES_MAX: usize = 10;

/// The most keys that a read lists. It counts the others.
const LISTED_KEYS_MAX: usize = 500;

/// A read in the region of one context.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all_fields = "PascalCase")]
pub(super) enum Read {
    /// The backlog for each peer, and the keys that lag, fail or have a pending rotation.
    Replication {},
    Council {},
    Losses {},
    PreviewFailover(FailoverPlan),
    /// The keys that a failback to `region` would move.
    PreviewFailback {
        region: String,
    },
    /// The readiness report for the loss of this context's region.
    Readiness {
        regions: Readiness,
        to_context: String,
    },
    /// Who can use a key, or which keys a principal can use, in all sites.
    KeyAccess(Question),
    RolledBackChanges {},
    Disputes {},
    LostRevocations {},
    /// The changes that this site applied without a decision when another returned.
    MergedChanges {},
    WrappingKeys {},
    Rehearsals {
        limit: u32,
    },
    Inventory(crate::commands::key_management::inventory::PageQuery),
    Accounts {
        marker: Option<String>,
    },
    AccessKeys {
        account_id: Option<String>,
        marker: Option<String>,
    },
    Blocks {},
    KmipObjects {
        account_id: Option<String>,
        scope: Option<String>,
        marker: Option<String>,
    },
    SearchAudit {
        filter: Box<Filter>,
        all_regions: bool,
        /// The number of records. Without it, the read returns their summary by caller.
        limit: Option<usize>,
    },
    /// The descendants of a leaked access key.
    TraceAccessKey {
        access_key_id: String,
        since: Option<String>,
    },
    VerifyAudit {
        witness: Option<String>,
        without: Vec<(String, u64)>,
    },
}

/// The criteria of an audit search. Times are in RFC 3339.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub(super) struct Filter {
    account_id: Option<String>,
    user_name: Option<String>,
    access_key_id: Option<String>,
    resource: Option<String>,
    event_name: Option<String>,
    request_id: Option<String>,
    read_only: Option<bool>,
    failed: Option<bool>,
    error_code: Option<String>,
    from: Option<String>,
    to: Option<String>,
}

/// Makes one admin call, and returns its response as JSON.
async fn query(session: &Session, request: impl Rpc) -> Result<Value, Failure> {
    Ok(message::of(&session.admin(TIMEOUT)?.call(request).await?))
}

impl Read {
    pub(super) async fn run(self, session: &Session) -> Result<Value, Failure> {
        let limit = Some(PAGE_ROWS);
        Ok(match self {
            Self::Replication {} => Box::pin(find_keys(session, needs_attention)).await?,
            Self::Council {} => {
                let council = council::get_council(&session.admin(TIMEOUT)?).await?;
                message::of(&council.ok_or(Failure::Incomplete("Council"))?)
            }
            Self::Losses {} => message::of(&failover::get_losses(session).await?),
            Self::PreviewFailover(plan) => message::of(&failover::promote(session, plan.dry_run()).await?),
            Self::PreviewFailback { region } => {
                let would_move = |key: &KeyReplication| key.taken_over_from.as_ref() == Some(&region);
                let mut preview = Box::pin(find_keys(session, would_move)).await?;
                preview["Accounts"] = json!(Box::pin(count_accounts_from(session, &region)).await?);
                preview
            }
            Self::Readiness { regions, to_context } => {
                Box::pin(regions.report(session, session.context_name()?, &to_context)).await?
            }
            Self::KeyAccess(question) => Box::pin(question.answer(session)).await?,
            Self::RolledBackChanges {} => {
                let response = failback::fetch(session, &Page::ALL).await?;
                let keys = pages::rows(&response, "Keys");
                let listed = keys.iter().take(LISTED_KEYS_MAX).map(failback::describe_changes);
                json!({ "Keys": listed.collect::<Vec<_>>(), "Count": keys.len() })
            }
            Self::Disputes {} => {
                let all = Box::pin(disputes::fetch(session)).await?.disputes;
                let listed = &all[..all.len().min(LISTED_KEYS_MAX)];
                json!({ "Disputes": disputes::to_json(listed), "Count": all.len() })
            }
            Self::LostRevocations {} => {
                let response =
                    Box::pin(lost_revocations::fetch(&session.admin(TIMEOUT)?, &Page::ALL)).await?;
                let all = pages::rows(&response, "Revocations");
                json!({ "Revocations": &all[..all.len().min(LISTED_KEYS_MAX)], "Count": all.len() })
            }
            Self::MergedChanges {} => {
                let request = ListUndoneChangesRequest {
                    limit: Some(1),
                    marker: None,
                };
                let response = query(session, request).await?;
                json!({ "MergedChanges": response["MergedChanges"], "Count": response["MergedChangeCount"] })
            }
            Self::WrappingKeys {} => query(session, ListWrappingKeysRequest {}).await?,
            Self::Rehearsals { limit } => Box::pin(backup::rehearsals::newest(session, limit)).await?,
            Self::Inventory(query) => query.run(session).await?,
            Self::Accounts { marker } => query(session, ListAccountsRequest { limit, marker }).await?,
            Self::AccessKeys { account_id, marker } => {
                let request = ListAccessKeysRequest {
                    limit,
                    marker,
                    account_id,
                };
                query(session, request).await?
            }
            Self::KmipObjects {
                account_id,
                scope,
                marker,
            } => {
                let request = ListKmipObjectsRequest {
                    limit,
                    marker,
                    account_id,
                    scope,
                    only_problems: false,
                };
                query(session, request).await?
            }
            Self::Blocks {} => query(session, ListBlocksRequest {}).await?,
            Self::SearchAudit {
                filter,
                all_regions,
                limit,
            } => Box::pin(search(session, *filter, all_regions, limit)).await?,
            Self::TraceAccessKey { access_key_id, since } => {
                let leak = crate::commands::access::leak::Leak::new(&access_key_id, time(since)?)?;
                Box::pin(leak.report(session)).await?
            }
            Self::VerifyAudit { witness, without } => {
                Box::pin(checking::verification_report(session, witness, without)).await?
            }
        })
    }
}

fn needs_attention(key: &KeyReplication) -> bool {
    let mut peers = key.peers.iter();
    key.rotation_pending || peers.any(|peer| peer.dirty_since.is_some() || peer.last_failure.is_some())
}

/// Counts the accounts that the selected region manages in place of `former_home`.
async fn count_accounts_from(session: &Session, former_home: &str) -> Result<usize, Failure> {
    let connection = session.admin(TIMEOUT)?;
    let own = connection.call(RegionStatusRequest::default()).await?.region;

    let (mut found, mut marker) = (0, None);
    loop {
        let page = connection
            .call(ListAccountsRequest { limit: None, marker })
            .await?;
        found += page
            .accounts
            .iter()
            .filter(|account| account.home_region == own)
            .filter(|account| account.former_home_regions.iter().any(|home| home == former_home))
            .count();

        marker = page.next_marker;
        if marker.is_none() {
            return Ok(found);
        }
    }
}

/// Returns the backlog for each peer, and the multi-Region keys that satisfy `is_wanted`.
async fn find_keys(session: &Session, is_wanted: impl Fn(&KeyReplication) -> bool) -> Result<Value, Failure> {
    let connection = connect_to_leader(session).await?;
    let mut keys = Vec::new();
    let mut peers = Vec::new();
    let mut marker = None;
    let mut examined = 0;
    let mut found = 0;

    for _ in 0..KEY_PAGES_MAX {
        let request = DescribeReplicationRequest {
            key_id: None,
            limit: Some(1_000),
            marker,
        };
        let page = connection.call(request).await?;

        examined += page.keys.len();
        for key in page.keys.iter().filter(|key| is_wanted(key)) {
            found += 1;
            if found <= LISTED_KEYS_MAX {
                keys.push(message::of(key));
            }
        }

        peers = page.peers;
        marker = page.next_marker;
        if marker.is_none() {
            break;
        }
    }

    Ok(json!({
        "Peers": peers.iter().map(message::of).collect::<Vec<_>>(),
        "Keys": keys,
        "Count": found,
        "Examined": examined,
        "Truncated": marker.is_some(),
    }))
}

fn time(text: Option<String>) -> Result<Option<prost_types::Timestamp>, Failure> {
    text.as_deref()
        .map(parse::time)
        .transpose()
        .map_err(Failure::Usage)
}

async fn search(
    session: &Session,
    filter: Filter,
    all_regions: bool,
    limit: Option<usize>,
) -> Result<Value, Failure> {
    let filter = AuditFilter {
        account_id: filter.account_id,
        user_name: filter.user_name,
        access_key_id: filter.access_key_id,
        resource: filter.resource,
        event_name: filter.event_name,
        request_id: filter.request_id,
        read_only: filter.read_only,
        failed: filter.failed,
        error_code: filter.error_code,
        from: time(filter.from)?,
        to: time(filter.to)?,
        ..AuditFilter::default()
    };
    let records = limit.map_or(SUMMED_RECORDS_MAX, |limit| limit.min(RECORDS_MAX));
    audit::searching::for_console(session, &filter, all_regions, limit.is_none(), records).await
}
