//! ListKeyInventory: the keys of all accounts, with their protection and their last use at any site.

use crate::call::AdminCall;
use crate::convert::time;
use crate::identities::parse_field;
use kms_domain::model::key::{Key, KeyName};
use kms_domain::state::LossStatus;
use kms_domain::vocabulary::{AccountId, KeyArn, RegionName};
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_replication::KEYS_PER_QUESTION_MAX;
use kms_service::key_uses::FoundUses;
use kms_service::metadata::key_metadata;
use prost::Message;
use std::collections::BTreeSet;

/// The most keys in a page. One question to each partner finds their uses.
const PAGE_KEYS_MAX: usize = KEYS_PER_QUESTION_MAX;

/// A page ends after the key that reaches this size. Tags and a description can make one key about 100 KiB.
const PAGE_BYTES_MAX: usize = 1 << 20;

/// A page ends after this many keys of any region, even if it is empty, because other scans wait for it.
const EXAMINED_KEYS_MAX: usize = 10_000;

/// The keys that one page is to list.
struct Selection {
    region: RegionName,
    account: Option<AccountId>,
    first: KeyName,
    limit: usize,
}

impl Selection {
    fn parse(request: &v1::ListKeyInventoryRequest, own: &RegionName) -> Result<Self, OperationError> {
        let limit = request.limit.map_or(PAGE_KEYS_MAX, |limit| limit as usize);
        if !(1..=PAGE_KEYS_MAX).contains(&limit) {
            return Err(KmsError::Validation(format!("limit must be between 1 and {PAGE_KEYS_MAX}")).into());
        }

        let region = match &request.region {
            Some(region) => parse_field("region", region)?,
            None => own.clone(),
        };
        let account = match &request.account_id {
            Some(account) => Some(parse_field("account_id", account)?),
            None => None,
        };

        // The marker is only the name of a key, so that another site can continue the listing.
        let marked = match &request.marker {
            Some(marker) => marker.parse().map_err(|_| KmsError::InvalidMarker)?,
            None => KeyName::FIRST,
        };
        let start_of_account = KeyName {
            account: account.unwrap_or(AccountId::FIRST),
            ..KeyName::FIRST
        };
        Ok(Self {
            region,
            account,
            first: marked.max(start_of_account),
            limit,
        })
    }

    /// Returns the keys of the page, and the start of the next one.
    fn keys(&self, state: &State, own: &RegionName) -> (Vec<KeyName>, Option<KeyName>) {
        let candidates = state
            .keys_from(self.first)
            .take_while(|key| self.account.is_none_or(|account| key.name.account == account));

        let mut names = Vec::new();
        for (examined, key) in candidates.enumerate() {
            if names.len() == self.limit || examined == EXAMINED_KEYS_MAX {
                return (names, Some(key.name));
            }
            if *key.owner().unwrap_or(own) == self.region {
                names.push(key.name);
            }
        }
        (names, None)
    }
}

impl AdminCall {
    pub(crate) async fn list_key_inventory(
        &self,
        request: v1::ListKeyInventoryRequest,
    ) -> Result<v1::ListKeyInventoryResponse, OperationError> {
        let own = &self.config.region;
        let selection = Selection::parse(&request, own)?;
        let region = &selection.region;
        if region != own && !self.config.stand_in_partners().any(|partner| partner == region) {
            return Err(KmsError::NotFound(format!("{own} does not stand in for {region}")).into());
        }

        let (names, mut next) = self
            .scan(|state| {
                // A fenced site may lack keys and revocations, which its partner has.
                state.check_fence()?;
                Ok(selection.keys(state, own))
            })
            .await?;
        let found = self.service.find_key_uses(&names, self.call.deadline).await;

        self.scan(|state| {
            let mut keys = Vec::new();
            let mut bytes = 0;
            for key in names.iter().filter_map(|name| state.key(name)) {
                if bytes >= PAGE_BYTES_MAX {
                    next = Some(key.name);
                    break;
                }
                let entry = self.inventory_key(state, region, key, &found);
                bytes += entry.encoded_len();
                keys.push(entry);
            }

            Ok(v1::ListKeyInventoryResponse {
                keys,
                next_marker: next.map(|name| name.to_string()),
                gaps: missing_keys(state, own, region)
                    .into_iter()
                    .chain(found.gaps.iter().cloned())
                    .collect(),
                regions: regions_with_keys(state),
            })
        })
        .await
    }

    fn inventory_key(
        &self,
        state: &State,
        region: &RegionName,
        key: &Key,
        found: &FoundUses,
    ) -> v1::InventoryKey {
        let arn = KeyArn {
            region: region.clone(),
            account: key.name.account,
            key_id: key.name.key_id,
        };
        let metadata = key_metadata(state, key, &arn);
        let last_use = found.last_use(state, &key.name);

        v1::InventoryKey {
            key_arn: metadata.arn,
            region: region.to_string(),
            account_id: metadata.aws_account_id,
            key_id: metadata.key_id,
            aliases: state.visible_aliases(key).map(ToString::to_string).collect(),
            tags: key
                .tags
                .iter()
                .map(|(name, value)| (name.clone(), value.clone()))
                .collect(),
            description: metadata.description,
            key_state: metadata.key_state,
            key_spec: metadata.key_spec,
            key_usage: metadata.key_usage,
            origin: metadata.origin,
            outage_protection: self.service.outage_protection(state, key),
            creation_date: metadata.creation_date,
            last_used_at: last_use.map(|used| time(used.at)),
            last_operation: last_use.map(|used| used.operation.to_string()),
            last_use_complete: found.is_complete(&key.name),
            valid_to: metadata.valid_to,
            deletion_date: metadata.deletion_date,
        }
    }
}

/// Says which keys of `region` this site does not have. A dismissed site's other keys no longer exist.
fn missing_keys(state: &State, own: &RegionName, region: &RegionName) -> Option<String> {
    if region == own {
        return state.is_lost(own).then(|| {
            format!("{own} was declared lost, so it may lack the keys and changes that its successor has")
        });
    }
    (state.loss_status(region) != LossStatus::Dismissed).then(|| {
        format!("{own} has listed only the protected keys of {region}, whose own site has the others")
    })
}

fn regions_with_keys(state: &State) -> Vec<String> {
    let own = state.region().filter(|own| !own.is_witness).map(|own| &own.name);
    let peers = state
        .peers()
        .filter(|peer| !peer.is_witness)
        .map(|peer| &peer.name);
    let owners = state.protected_key_regions().map(|(owner, _)| owner);

    BTreeSet::from_iter(own.into_iter().chain(peers).chain(owners))
        .into_iter()
        .map(ToString::to_string)
        .collect()
}
