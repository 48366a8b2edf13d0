//! Admin calls that search, read and copy the audit trails of the region's nodes.

use crate::call::AdminCall;
use kms_domain::vocabulary::AliasName;
use kms_domain::vocabulary::{AccountId, KeyReference};
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_service::audit::Position;
use kms_trail::node_id_of;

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
        let alias_target = alias_target(&self.raft.view().state, &filter)?;
        filter.resource = alias_target.clone().or(filter.resource);
        let page = self.audit.search_region(&filter, &position, limit).await;

        let events = page.events.into_iter().map(|(node_id, line)| v1::AuditEvent {
            node_id: node_id_of(node_id),
            record: line.text,
        });
        let unsearched = page.silent.into_iter();
        let next = page
            .next
            .map(|next| markers.sign(LISTING, AccountId::FIRST, &next.to_text()));
        Ok(v1::SearchAuditTrailResponse {
            events: events.collect(),
            next_marker: next,
            alias_target,
            has_archive: self.audit.archive().is_some(),
            unsearched: unsearched
                .map(|(node_id, problem)| v1::UnsearchedNode {
                    node_id: node_id_of(node_id),
                    problem,
                })
                .collect(),
        })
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

/// Returns the ARN of the key that the filter names by an alias. Records name only the key.
fn alias_target(state: &State, filter: &v1::AuditFilter) -> Result<Option<String>, KmsError> {
    let Some(name) = filter
        .resource
        .as_deref()
        .filter(|name| name.starts_with("alias/"))
    else {
        return Ok(None);
    };
    let account = filter.account_id.as_deref();
    let alias: Option<AliasName> = name.parse().ok();
    let mut found = state
        .accounts_with_keys(AccountId::FIRST)
        .filter(|owner| account.is_none_or(|account| account == owner.as_str()))
        .filter_map(|owner| state.alias(owner, alias.as_ref()?));
    match (found.next(), found.next()) {
        (Some(row), None) => {
            let key = state.resolve(row.account, &KeyReference::KeyId(row.key_id))?;
            Ok(Some(key.arn.to_text()))
        }
        (Some(one), Some(other)) => Err(KmsError::Validation(format!(
            "several accounts have {name}, such as {} and {}: specify the account too",
            one.account, other.account
        ))),
        (None, _) => Err(KmsError::NotFound(format!(
            "{name:.256} was not found: search by key id, or by the alias's ARN to see its former keys"
        ))),
    }
}
