//! Copies the stand-in partners' aliases of multi-Region and unprotected keys whenever a heartbeat shows another checksum.

use super::Shared;
use super::connection::call_promptly;
use super::council::propose;
use crate::key_name::{decode_key_name, encode_key_name};
use crate::limits::RESPONSE_BYTES_MAX;
use kms_domain::feature_level::PEER_ALIASES_LEVEL;
use kms_domain::model::key::KeyName;
use kms_domain::model::peer_aliases::{CopyPeerAliases, PeerAlias};
use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::AliasName;
use kms_domain::{Command, State};
use kms_proto::internal::replication::v1 as pb;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::time::{Instant, sleep};

const ALIASES_PER_PAGE: usize = 2_000;
const PAGES_MAX: usize = 500;
const ALIASES_PER_COMMAND: usize = 200;

/// Returns the page of this region's aliases that a heartbeat requests, if any.
pub(super) fn page(state: &State, request: &pb::GreetRequest) -> Vec<pb::SharedAlias> {
    request
        .aliases_after
        .iter()
        .flat_map(|after| state.shared_aliases(decode(after).map(|(key, alias)| (key.account, alias))))
        .take(ALIASES_PER_PAGE)
        .map(|row| pb::SharedAlias {
            alias: row.alias.to_string(),
            key: Some(encode_key_name(&KeyName {
                account: row.account,
                key_id: row.key_id,
            })),
        })
        .collect()
}

fn decode(shared: &pb::SharedAlias) -> Option<(KeyName, AliasName)> {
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

            let copied = Box::pin(copy(&shared, &state, peer)).await;
            if copied.is_none() {
                tracing::warn!(partner = %peer.name, "failed to copy the partner's aliases; will retry");
            }
        }
    }
}

fn may_copy(shared: &Shared, state: &State, peer: &PeerRegion) -> bool {
    // A lost region may have been restored, and know less than this copy does.
    shared.region.leads() && state.has_level(PEER_ALIASES_LEVEL) && !state.is_lost(&peer.name)
}

async fn copy(shared: &Arc<Shared>, state: &State, peer: &PeerRegion) -> Option<()> {
    let current = fetch(shared, state, peer).await?;
    store(shared, state, peer, &current).await
}

/// Fetches the partner's aliases, page by page.
async fn fetch(shared: &Arc<Shared>, state: &State, peer: &PeerRegion) -> Option<BTreeSet<PeerAlias>> {
    let mut current = BTreeSet::new();
    let mut after = Some(pb::SharedAlias::default());
    for _ in 0..PAGES_MAX {
        let request = &pb::GreetRequest {
            incarnation: state.region()?.incarnation.0.to_vec(),
            aliases_after: after,
            ..Default::default()
        };
        let response = call_promptly(shared, peer, shared.limits.region_timeout, |client| async move {
            client
                .max_decoding_message_size(RESPONSE_BYTES_MAX)
                .greet(request.clone())
                .await
        });
        let page = response.await?.revocations?.aliases;

        for (KeyName { account, key_id }, alias) in page.iter().filter_map(decode) {
            current.insert(PeerAlias {
                region: peer.name.clone(),
                account,
                alias,
                key_id,
            });
        }

        after = page.get(ALIASES_PER_PAGE - 1).cloned();
        if after.is_none() {
            break;
        }
    }
    Some(current)
}

/// Makes the stored copy equal to `current`: removes the obsolete aliases, then adds the new ones.
async fn store(
    shared: &Shared,
    state: &State,
    peer: &PeerRegion,
    current: &BTreeSet<PeerAlias>,
) -> Option<()> {
    let stored: BTreeSet<PeerAlias> = state.peer_aliases(&peer.name).cloned().collect();
    for (aliases, removes) in [(&stored - current, true), (current - &stored, false)] {
        for batch in Vec::from_iter(aliases).chunks(ALIASES_PER_COMMAND) {
            let command = Command::CopyPeerAliases(CopyPeerAliases {
                aliases: batch.to_vec(),
                removes,
            });
            propose(shared, command, Instant::now() + shared.limits.region_timeout)
                .await
                .ok()?;
        }
    }
    Some(())
}
