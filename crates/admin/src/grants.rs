//! FindGrants and RevokeGrant, with which an operator ends the grants that a leaked access key has created.

use crate::call::{AdminCall, QUORUM_TIMEOUT};
use crate::identities::parse_field;
use crate::key_overrides::check_reason;
use kms_domain::model::command::EndGrant;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::KeyArn;
use kms_domain::{Command, KmsError};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use tokio::time::Instant;

/// The most grants in one FindGrants call.
const GRANTS_MAX: usize = 100;

impl AdminCall {
    /// Returns those of the given grants that exist at this site.
    pub(crate) async fn find_grants(
        &self,
        request: v1::FindGrantsRequest,
    ) -> Result<v1::FindGrantsResponse, OperationError> {
        if request.grants.len() > GRANTS_MAX {
            return Err(
                KmsError::Validation(format!("grants must have at most {GRANTS_MAX} elements")).into(),
            );
        }

        let view = self.view().await?;
        let mut grant_ids = Vec::new();
        for grant in request.grants {
            let EndGrant { key, id } = parse_grant(&grant.key_arn, &grant.grant_id)?;
            if view.state.grant(&key, &id).is_some() {
                grant_ids.push(grant.grant_id);
            }
        }
        Ok(v1::FindGrantsResponse { grant_ids })
    }

    /// Revokes a grant, whatever the policies of its key allow.
    pub(crate) async fn revoke_grant(
        &self,
        request: v1::RevokeAnyGrantRequest,
    ) -> Result<v1::RevokeAnyGrantResponse, OperationError> {
        let grant = parse_grant(&request.key_arn, &request.grant_id)?;
        let (key, id) = (grant.key, grant.id);
        check_reason(&request.reason)?;

        self.command(&request, Command::EndGrant(grant)).await?;
        self.replication
            .await_grant(key, id, Instant::now() + QUORUM_TIMEOUT)
            .await;
        tracing::warn!(
            operator = self.operator(),
            key = %request.key_arn,
            grant = %id,
            reason = request.reason.trim(),
            "revoked a grant"
        );
        Ok(v1::RevokeAnyGrantResponse {})
    }
}

fn parse_grant(key_arn: &str, grant_id: &str) -> Result<EndGrant, OperationError> {
    let arn: KeyArn = parse_field("key_arn", key_arn)?;
    Ok(EndGrant {
        key: KeyName {
            account: arn.account,
            key_id: arn.key_id,
        },
        id: parse_field("grant_id", grant_id)?,
    })
}
