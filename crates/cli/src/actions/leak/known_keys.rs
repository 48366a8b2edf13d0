//! The access keys and the blocks of the sites that respond.

use std::collections::{BTreeMap, BTreeSet};

use kms_proto::admin::v1::{AccessKey, ListBlocksRequest};

use crate::actions::access_keys::list_all;
use crate::gap::Gap;
use crate::sites::peers::Sites;
use crate::sites::reason;

pub(super) struct KnownKeys {
    /// The newest copy of each access key.
    pub(super) keys: BTreeMap<String, AccessKey>,
    /// The identities that all of those sites block.
    pub(super) blocked: BTreeSet<String>,
}

impl KnownKeys {
    pub(super) async fn fetch(sites: &Sites, gaps: &mut BTreeSet<Gap>) -> Self {
        let mut copies = Vec::new();
        let mut blocked: Option<BTreeSet<String>> = None;
        for (site, nodes) in sites.responding().filter(|(site, _)| !site.is_witness) {
            let listed = async {
                copies.extend(list_all(&nodes.connection, None).await?);
                nodes.connection.call(ListBlocksRequest {}).await
            };
            match Box::pin(listed).await {
                Ok(response) => {
                    let here: BTreeSet<String> = response.blocks.into_iter().map(|block| block.who).collect();
                    blocked
                        .get_or_insert_with(|| here.clone())
                        .retain(|who| here.contains(who));
                }
                Err(failure) => {
                    gaps.insert(Gap::new(format!(
                        "the access keys of {} are unknown: {}",
                        site.name,
                        reason(&failure)
                    )));
                }
            }
        }

        copies.sort_by_key(|copy| copy.revision);
        let mut keys: BTreeMap<String, AccessKey> = BTreeMap::new();
        for mut copy in copies {
            if let Some(older) = keys.remove(&copy.access_key_id) {
                copy.created_with = copy.created_with.or(older.created_with);
            }
            keys.insert(copy.access_key_id.clone(), copy);
        }
        Self {
            keys,
            blocked: blocked.unwrap_or_default(),
        }
    }
}
