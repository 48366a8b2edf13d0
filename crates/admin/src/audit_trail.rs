//! Admin calls that search, read and copy the audit trails of the region's nodes.

use crate::call::AdminCall;
use crate::identities::parse_field;
use kms_domain::vocabulary::{AccountId, AliasName, KeyReference, RegionName};
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_service::audit::{Gap, Position, Reach};
use kms_trail::node_id_of;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The listing name that pagination markers are bound to.
const LISTING: &str = "SearchAuditTrail";

/// The default and maximum number of events in a page.
const EVENTS_DEFAULT: u32 = 100;
const EVENTS_MAX: u32 = 1_000;

/// The maximum length of the reason for acknowledging a lost trail.
const REASON_BYTES_MAX: usize = 1_024;

impl AdminCall {
    /// Starts or polls the copying of a node's trails to another member.
    pub(crate) async fn copy_audit_trail(
        &self,
        request: v1::CopyAuditTrailRequest,
    ) -> Result<v1::CopyAuditTrailResponse, OperationError> {
        let v1::CopyAuditTrailRequest { node_id, holder_id } = request;
        if node_id == holder_id {
            return Err(KmsError::Validation("holder_id must differ from node_id".to_owned()).into());
        }
        let progress = self.audit.copy_trail(node_id, holder_id).await;
        Ok(progress.unwrap_or_else(|problem| v1::CopyAuditTrailResponse {
            holder_unavailable: Some(problem),
            ..Default::default()
        }))
    }

    /// Records that a former node's trail was lost with its disk.
    pub(crate) async fn acknowledge_audit_trail_loss(
        &self,
        request: v1::AcknowledgeAuditTrailLossRequest,
    ) -> Result<v1::AcknowledgeAuditTrailLossResponse, OperationError> {
        if request.reason.trim().is_empty() || request.reason.len() > REASON_BYTES_MAX {
            return Err(
                KmsError::Validation(format!("reason must have 1 to {REASON_BYTES_MAX} bytes")).into(),
            );
        }
        self.audit
            .acknowledge_loss(request.node_id, self.operator(), request.reason)
            .await?;
        Ok(v1::AcknowledgeAuditTrailLossResponse {})
    }

    /// Returns a page of matching audit events from all nodes, newest first.
    pub(crate) async fn search_audit_trail(
        &self,
        request: v1::SearchAuditTrailRequest,
    ) -> Result<v1::SearchAuditTrailResponse, OperationError> {
        let limit = request.limit.unwrap_or(EVENTS_DEFAULT);
        if !(1..=EVENTS_MAX).contains(&limit) {
            return Err(KmsError::Validation(format!("limit must be between 1 and {EVENTS_MAX}")).into());
        }

        let markers = kms_service::marker::Markers::for_operators(&self.keyring)?;
        let position = match &request.marker {
            None => Position::now(self.clock.now()),
            Some(marker) => {
                let text = markers.verify(LISTING, AccountId::FIRST, marker)?;
                Position::from_text(&text).ok_or(KmsError::InvalidMarker)?
            }
        };

        let mut filter = request.filter.unwrap_or_default();
        // Use this node's own state, because a search must also work without a quorum.
        let state = Arc::clone(&self.raft.view().state);
        filter.account_id = filter
            .account_id
            .map(|name| account_id(&state, name))
            .transpose()?;
        let alias_target = alias_target(&state, &filter)?;
        filter.resource = alias_target.clone().or(filter.resource);
        let peer = match &filter.archive_of {
            None => None,
            Some(name) => {
                let peer = state.peer(&parse_field("archive_of", name)?).cloned();
                Some(
                    peer.ok_or_else(|| KmsError::NotFound(format!("{name} is not paired with this region")))?,
                )
            }
        };
        drop(state);

        let reach = match &peer {
            Some(peer) => Reach::ArchiveOf(peer),
            None if filter.include_archive => Reach::Site,
            None => Reach::Nodes,
        };
        let page = self.audit.search_region(&filter, &position, limit, reach).await;

        let events = page.events.into_iter().map(|(node_id, line)| v1::AuditEvent {
            node_id: node_id_of(node_id),
            record: line.text,
        });
        let mut response = v1::SearchAuditTrailResponse {
            events: events.collect(),
            next_marker: page
                .next
                .map(|next| markers.sign(LISTING, AccountId::FIRST, &next.to_text())),
            alias_target,
            has_archive: self.audit.archive().is_some(),
            covers_archive: !matches!(reach, Reach::Nodes),
            ..Default::default()
        };
        for (site, gap) in page.gaps {
            match gap {
                Gap::Node(node, problem) => response.unsearched.push(v1::UnsearchedNode {
                    node_id: node_id_of(node),
                    problem,
                }),
                gap => response.gaps.push(gap.describe(&site)),
            }
        }
        Ok(response)
    }

    /// Returns the raw lines of one node's trail.
    pub(crate) async fn read_audit_trail(
        &self,
        request: v1::ReadAuditTrailRequest,
    ) -> Result<v1::ReadAuditTrailResponse, OperationError> {
        let read = self
            .audit
            .read(request.node_id, request.trail, request.from)
            .await;
        read.map_err(|problem| {
            OperationError::Unavailable(format!(
                "the trail of node {} cannot be read: {problem}",
                request.node_id
            ))
        })
    }
}

/// Returns the id of the account with this name. Any other text stays as it is.
fn account_id(state: &State, name: String) -> Result<String, KmsError> {
    if name.parse::<AccountId>().is_ok() {
        return Ok(name);
    }
    let mut named = state.accounts().filter(|account| account.name == name);
    match (named.next(), named.next()) {
        (Some(one), Some(other)) => Err(KmsError::Validation(format!(
            "several accounts have that name, such as {} and {}: specify the id",
            one.id, other.id
        ))),
        (Some(account), None) => Ok(account.id.to_string()),
        (None, _) => Ok(name.clone()),
    }
}

/// Returns the ARN of the key that the filter names by an alias. Records name only the key.
fn alias_target(state: &State, filter: &v1::AuditFilter) -> Result<Option<String>, OperationError> {
    let Some(name) = filter
        .resource
        .as_deref()
        .filter(|name| name.starts_with("alias/"))
    else {
        return Ok(None);
    };
    let served_for: Option<RegionName> = match &filter.served_for {
        Some(region) => Some(parse_field("served_for", region)?),
        None => None,
    };

    let account = filter.account_id.as_deref();
    let keys_named = |region: Option<&RegionName>| -> Vec<_> {
        let Ok(alias) = name.parse::<AliasName>().map(KeyReference::Alias) else {
            return Vec::new();
        };
        let with_rows = state.accounts().map(|account| account.id);
        let owners: BTreeSet<AccountId> = state
            .accounts_with_keys(AccountId::FIRST)
            .chain(with_rows)
            .collect();
        owners
            .into_iter()
            .filter(|owner| account.is_none_or(|account| account == owner.as_str()))
            .filter_map(|owner| state.resolve_for(owner, &alias, region).ok())
            // For another region's alias, one of this site counts only if it names a key that both have.
            .filter(|key| {
                region.is_none_or(|region| key.arn.region == *region || key.arn.key_id.is_multi_region())
            })
            .map(|key| key.arn)
            .collect()
    };

    // A partner knows the aliases of the protected keys of which it has copies.
    let mut found = keys_named(served_for.as_ref());
    if found.is_empty() && served_for.is_none() {
        found = state
            .sites()
            .flat_map(|peer| keys_named(Some(&peer.name)))
            .collect();
    }
    match found.as_slice() {
        [key] => Ok(Some(key.to_text())),
        [one, other, ..] if one.account == other.account => Err(KmsError::Validation(format!(
            "several regions have {name}, such as {} and {}: select one of them",
            one.region, other.region
        ))
        .into()),
        [one, other, ..] => Err(KmsError::Validation(format!(
            "several accounts have {name}, such as {} and {}: specify the account too",
            one.account, other.account
        ))
        .into()),
        [] => Err(KmsError::NotFound(format!(
            "{name:.256} was not found: search by key id, or by the alias's ARN to see its former keys"
        ))
        .into()),
    }
}
