//! Copies the stand-in partners' aliases of multi-Region and unprotected keys whenever a heartbeat shows another checksum.

use super::Shared;
use super::council::{CouncilError, propose};
use super::questions::ask;
use crate::ReplicationError;
use crate::key_name::decode_key_name;
use crate::recovery::rollback_detection::knows_of_own_rollback;
use kms_domain::model::key::KeyName;
use kms_domain::model::peer_aliases::{CopyPeerAliases, PeerAlias};
use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::{AliasName, RegionName};
use kms_domain::{Command, State};
use kms_proto::internal::replication::v1 as pb;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::time::{Instant, sleep};

pub(crate) const ALIASES_PER_PAGE: usize = 2_000;
const FULL_PAGES_MAX: usize = 500;
const ALIASES_PER_COMMAND: usize = 200;

/// Why the copy of a partner's aliases was not brought up to date.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum CopyError {
    #[error(transparent)]
    Fetch(#[from] ReplicationError),
    #[error("the partner has more than {0} aliases")]
    TooMany(usize),
    #[error("cannot store them: {0}")]
    Store(#[from] CouncilError),
}

pub(crate) fn decode_alias(shared: &pb::SharedAlias) -> Option<(KeyName, AliasName)> {
    Some((decode_key_name(shared.key.as_ref())?, shared.alias.parse().ok()?))
}

pub(super) async fn maintain(shared: Arc<Shared>) {
    loop {
        sleep(shared.limits.poll_interval).await;
        let state = shared.region.state();
        for peer in state.sites() {
            let reported = shared
                .partners
                .update(&peer.name, |partner| partner.aliases_checksum.take())
                .flatten();
            let differs =
                reported.is_some_and(|checksum| checksum != state.aliases_checksum(Some(&peer.name)));
            if !differs || !may_copy(&shared, &state, peer) {
                continue;
            }

            if let Err(error) = Box::pin(copy(&shared, &state, peer)).await {
                tracing::warn!(partner = %peer.name, %error, "failed to copy the partner's aliases; will retry");
            }
        }
    }
}

fn may_copy(shared: &Shared, state: &State, peer: &PeerRegion) -> bool {
    // A lost region may have been restored, and know less than this copy does. A rolled-back one gets no answer.
    shared.region.leads() && !state.is_lost(&peer.name) && !knows_of_own_rollback(state)
}

async fn copy(shared: &Shared, state: &State, peer: &PeerRegion) -> Result<(), CopyError> {
    let current = fetch(&peer.name, FULL_PAGES_MAX, |after| {
        let question = pb::ListAliasesRequest {
            after,
            ..Default::default()
        };
        ask(shared, peer, question, shared.limits.region_timeout)
    })
    .await?;
    Ok(store(shared, state, peer, &current).await?)
}

/// Fetches all of a partner's aliases. It never returns a part, because [`store`] would remove the rest.
async fn fetch<Page>(
    partner: &RegionName,
    full_pages_max: usize,
    page_after: impl Fn(Option<pb::SharedAlias>) -> Page,
) -> Result<BTreeSet<PeerAlias>, CopyError>
where
    Page: Future<Output = Result<pb::ListAliasesResponse, ReplicationError>>,
{
    let mut current = BTreeSet::new();
    let mut after = None;
    for _ in 0..=full_pages_max {
        let page = page_after(after).await?.aliases;
        for shared in &page {
            let (KeyName { account, key_id }, alias) =
                decode_alias(shared).ok_or(ReplicationError::InvalidResponse("an alias is malformed"))?;
            current.insert(PeerAlias {
                region: partner.clone(),
                account,
                alias,
                key_id,
            });
        }

        after = page.get(ALIASES_PER_PAGE - 1).cloned();
        if after.is_none() {
            return Ok(current);
        }
    }
    Err(CopyError::TooMany(full_pages_max * ALIASES_PER_PAGE))
}

/// Makes the stored copy equal to `current`: removes the obsolete aliases, then adds the new ones.
async fn store(
    shared: &Shared,
    state: &State,
    peer: &PeerRegion,
    current: &BTreeSet<PeerAlias>,
) -> Result<(), CouncilError> {
    let stored: BTreeSet<PeerAlias> = state.peer_aliases(&peer.name).cloned().collect();
    for (aliases, removes) in [(&stored - current, true), (current - &stored, false)] {
        for batch in Vec::from_iter(aliases).chunks(ALIASES_PER_COMMAND) {
            let command = Command::CopyPeerAliases(CopyPeerAliases {
                aliases: batch.to_vec(),
                removes,
            });
            propose(shared, command, Instant::now() + shared.limits.region_timeout).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key_name::encode_key_name;

    /// Fetches a list of `count` aliases with a limit of two full pages.
    async fn fetch_list_of(count: usize) -> Result<usize, CopyError> {
        let key = KeyName {
            account: "123456789012".parse().unwrap(),
            key_id: kms_domain::vocabulary::KeyId::multi_region([1; 16]),
        };
        let page_after = |after: Option<pb::SharedAlias>| {
            let aliases = (0..count)
                .map(|number| format!("alias/{number:05}"))
                .filter(|alias| after.as_ref().is_none_or(|after| *alias > after.alias))
                .take(ALIASES_PER_PAGE)
                .map(|alias| pb::SharedAlias {
                    alias,
                    key: Some(encode_key_name(&key)),
                })
                .collect();
            std::future::ready(Ok(pb::ListAliasesResponse { aliases }))
        };
        Ok(fetch(&"eu-west-1".parse().unwrap(), 2, page_after).await?.len())
    }

    #[tokio::test]
    async fn page_limit_is_not_taken_for_the_end_of_the_list() {
        assert_eq!(fetch_list_of(0).await, Ok(0));
        assert_eq!(fetch_list_of(4_000).await, Ok(4_000));
        assert_eq!(fetch_list_of(6_001).await, Err(CopyError::TooMany(4_000)));
    }
}
