//! The calls that a page may make without a confirmation. None of them changes state or returns a secret.

use std::time::Duration;

use kms_proto::admin::v1::{
    DescribeReplicationRequest, KeyReplication, ListAccessKeysRequest, ListAccountsRequest,
    ListBlocksRequest, ListKeyInventoryRequest, ListKmipObjectsRequest, ListWrappingKeysRequest,
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::changes::FailoverPlan;
use super::search::{Filter, search, time};
use crate::actions::audit::rehearsals::{History, LIMIT_MAX};
use crate::actions::audit::trails::{Sources, check_trails};
use crate::actions::key_access::row::decode;
use crate::actions::key_access::{Merge, Question};
use crate::actions::leak::{Leak, Trace};
use crate::actions::readiness::Outage;
use crate::actions::{accounts, council, disputes, failover, lost_revocations, rolled_back};
use crate::connection::Rpc;
use crate::failure::Failure;
use crate::gap::Gap;
use crate::json as message;
use crate::output::keys::inventory_row;
use crate::output::rolled_back::describe_changes;
use crate::output::trails::report_json;
use crate::session::Session;
use crate::sites::nodes::{connect_to_leader, query_node};
use crate::sites::peers::Sites;

/// The time limit of a read.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The rows of one page of accounts, access keys or KMIP objects.
const PAGE_ROWS: i32 = 50;

/// The time limit of one page of the inventory, for which a node may wait for its members and its partners.
const INVENTORY_TIMEOUT: Duration = Duration::from_secs(15);

/// The most rows of a report on who can use a key.
const ACCESS_ROWS_MAX: usize = 10_000;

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
        regions: Outage,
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
    Inventory(InventoryPage),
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

/// A page of the keys of `region`, which may be a partner of the site that is asked.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub(super) struct InventoryPage {
    region: String,
    account_id: Option<String>,
    limit: u32,
    marker: Option<String>,
}

impl InventoryPage {
    async fn fetch(self, session: &Session) -> Result<Value, Failure> {
        let request = ListKeyInventoryRequest {
            region: Some(self.region),
            account_id: self.account_id,
            limit: Some(self.limit),
            marker: self.marker,
        };
        let mut page = session.admin(INVENTORY_TIMEOUT)?.call(request).await?;
        let rows: Value = page.keys.drain(..).map(|key| inventory_row(&key)).collect();

        let mut value = message::of(&page);
        value["Keys"] = rows;
        Ok(value)
    }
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
            Self::PreviewFailover(plan) => {
                // A dry run has no progress to report.
                message::of(&failover::promote(session, plan.dry_run(), &mut drop).await?)
            }
            Self::PreviewFailback { region } => {
                let would_move = |key: &KeyReplication| key.taken_over_from.as_ref() == Some(&region);
                let mut preview = Box::pin(find_keys(session, would_move)).await?;
                preview["Accounts"] = json!(Box::pin(count_accounts_from(session, &region)).await?);
                preview
            }
            Self::Readiness { regions, to_context } => {
                Box::pin(regions.report(session, session.context_name()?, &to_context)).await?
            }
            Self::KeyAccess(question) => Box::pin(key_access(session, question)).await?,
            Self::RolledBackChanges {} => {
                let keys = rolled_back::fetch_all(session).await?;
                let listed = listed(&keys);
                json!({ "Keys": Vec::from_iter(listed.iter().map(describe_changes)), "Count": keys.len() })
            }
            Self::Disputes {} => {
                let all = Box::pin(disputes::fetch(session)).await?.disputes;
                json!({ "Disputes": listed(&all), "Count": all.len() })
            }
            Self::LostRevocations {} => {
                let all = Box::pin(lost_revocations::fetch_all(&session.admin(TIMEOUT)?)).await?;
                json!({ "Revocations": listed(&all), "Count": all.len() })
            }
            Self::MergedChanges {} => {
                let response = message::of(&rolled_back::fetch_merged(&session.admin(TIMEOUT)?).await?);
                json!({ "MergedChanges": response["MergedChanges"], "Count": response["MergedChangeCount"] })
            }
            Self::WrappingKeys {} => query(session, ListWrappingKeysRequest {}).await?,
            Self::Rehearsals { limit } => {
                let history = Box::pin(History::find(session, true, None, limit.clamp(1, LIMIT_MAX))).await?;
                json!({ "Rehearsals": history.rows, "Gaps": history.gaps, "Truncated": history.is_truncated })
            }
            Self::Inventory(page) => page.fetch(session).await?,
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
                let leak = Leak::new(&access_key_id, time(since)?)?;
                trace_json(&Box::pin(leak.trace(session)).await?)
            }
            Self::VerifyAudit { witness, without } => {
                let sources = Sources { without, witness };
                report_json(&Box::pin(check_trails(session, &sources, &mut |_| Ok(()))).await?)
            }
        })
    }
}

/// Returns the JSON of as many entries as a read lists.
fn listed<M: prost::Message + prost::Name>(entries: &[M]) -> Vec<Value> {
    entries.iter().take(LISTED_KEYS_MAX).map(message::of).collect()
}

/// Returns a leaked access key and its descendants, as the pages show them.
pub(super) fn trace_json(trace: &Trace) -> Value {
    json!({ "Descendants": trace.rows(), "Gaps": trace.gaps })
}

async fn key_access(session: &Session, question: Question) -> Result<Value, Failure> {
    let sites = Box::pin(Sites::find(session)).await?;
    let mut merge = Merge::start(session, &sites, question).await?;
    let mut rows = merge.next_rows(ACCESS_ROWS_MAX + 1).await.unwrap_or_default();

    let mut gaps = merge.gaps().to_vec();
    if rows.len() > ACCESS_ROWS_MAX {
        rows.truncate(ACCESS_ROWS_MAX);
        gaps.push(Gap::new(format!(
            "only the first {ACCESS_ROWS_MAX} rows are included: `kmsctl policy access` lists all"
        )));
    }
    Ok(json!({ "Access": decode(&rows)?, "Sites": merge.complete_sites(), "Gaps": gaps }))
}

fn needs_attention(key: &KeyReplication) -> bool {
    let mut peers = key.peers.iter();
    key.rotation_pending || peers.any(|peer| peer.dirty_since.is_some() || peer.last_failure.is_some())
}

/// Counts the accounts that the selected region manages in place of `former_home`.
async fn count_accounts_from(session: &Session, former_home: &str) -> Result<usize, Failure> {
    let connection = session.admin(TIMEOUT)?;
    let own = query_node(&connection).await?.region;

    let accounts = accounts::list_all(&connection).await?;
    Ok(accounts
        .iter()
        .filter(|account| account.home_region == own)
        .filter(|account| account.former_home_regions.iter().any(|home| home == former_home))
        .count())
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
