//! Answers the questions that need only a look at the state.

use std::sync::Arc;

use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{MaterialId, RegionName};
use kms_domain::{Row, State};
use kms_proto::internal::replication::v1 as pb;
use kms_raft::encode_row;
use prost::Message;
use tonic::Status;

use crate::driver::peer_aliases::{ALIASES_PER_PAGE, decode_alias};
use crate::key_name::{decode_key_name, encode_key_name};

/// The size at which a page of records is full, in bytes. With one more key and all its grants it still fits in a response.
const RECORD_PAGE_BYTES: usize = 1 << 20;

/// The most records that one page examines.
const EXAMINED_RECORDS_MAX: usize = 20_000;

pub(crate) fn aliases(state: &State, request: &pb::ListAliasesRequest) -> pb::ListAliasesResponse {
    let after = request.after.as_ref().and_then(decode_alias);
    let aliases = state
        .shared_aliases(after.map(|(key, alias)| (key.account, alias)))
        .take(ALIASES_PER_PAGE)
        .map(|row| pb::SharedAlias {
            alias: row.alias.to_string(),
            key: Some(encode_key_name(&KeyName {
                account: row.account,
                key_id: row.key_id,
            })),
        })
        .collect();
    pb::ListAliasesResponse { aliases }
}

/// Returns the next records of `partner`'s keys that are newer than its restored state.
pub(crate) fn key_records(
    state: &State,
    partner: &RegionName,
    request: &pb::ListKeyRecordsRequest,
) -> pb::ListKeyRecordsResponse {
    let mut page = pb::ListKeyRecordsResponse::default();
    let mut page_bytes = 0;

    let rows = state.peer_keys_after(partner, decode_key_name(request.after.as_ref()));
    for (examined, row) in (1..).zip(rows) {
        if row.as_of > request.known {
            let grants = state.peer_grants(partner, row.key);
            let record = pb::KeyRecord {
                row: encode_row(&Row::PeerKey(Arc::clone(row))),
                grants: grants.map(|grant| grant.id.0.to_vec()).collect(),
            };
            page_bytes += record.encoded_len();
            page.records.push(record);
        }

        if page_bytes >= RECORD_PAGE_BYTES || examined == EXAMINED_RECORDS_MAX {
            page.next = Some(encode_key_name(&row.key));
            break;
        }
    }
    page
}

pub(crate) fn revocation_lists(
    state: &State,
    request: &pb::FetchRevocationListsRequest,
) -> pb::FetchRevocationListsResponse {
    let lists = state
        .revocation_lists()
        .filter(|list| !request.known_ids.as_chunks().0.contains(&list.id))
        .map(|list| list.der.to_vec())
        .collect();
    pb::FetchRevocationListsResponse { lists }
}

pub(crate) fn known_keys(state: &State, request: &pb::FindKnownKeysRequest) -> pb::FindKnownKeysResponse {
    let keys = request
        .keys
        .iter()
        .filter(|key| decode_key_name(Some(key)).is_some_and(|key| state.knows_key_id(&key)))
        .cloned()
        .collect();
    pb::FindKnownKeysResponse { keys }
}

pub(crate) fn material(
    state: &State,
    request: &pb::CheckMaterialRequest,
) -> Result<pb::CheckMaterialResponse, Status> {
    let (key, id) = decode_key_name(request.key.as_ref())
        .zip(request.material_id.as_slice().try_into().ok())
        .ok_or_else(|| Status::invalid_argument("the key name or the material id is malformed"))?;
    let has_newer_state = request
        .last_epoch_counter
        .is_some_and(|counter| state.was_last_primary_after(&key, counter));

    Ok(pb::CheckMaterialResponse {
        lacks_material: state.material(&key, &MaterialId(id)).is_none() && !has_newer_state,
    })
}
