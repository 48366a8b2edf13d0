//! LinkKey: sets whether this region's copy of a multi-Region key follows the primary's aliases, policy, tags
//! and enabled state.

use crate::call::AdminCall;
use crate::identities::parse_field;
use kms_authz::Authorized;
use kms_domain::Command;
use kms_domain::model::command::LinkKey;
use kms_domain::model::key::KeyName;
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_service::change::AuthorizedChange;

impl AdminCall {
    /// Links or unlinks the copy.
    pub(crate) async fn link_key(
        &self,
        request: v1::LinkKeyRequest,
    ) -> Result<v1::LinkKeyResponse, OperationError> {
        let key: KeyName = parse_field("key", &request.key)?;
        let links = !request.unlink;
        let decide = |allowed: &Authorized| {
            Ok(AuthorizedChange::new(
                allowed,
                Command::LinkKey(LinkKey { key, links }),
            ))
        };
        self.change(&request, decide).await?;
        Ok(v1::LinkKeyResponse {})
    }
}
