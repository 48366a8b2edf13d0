//! BlockIdentity, UnblockIdentity, ListBlocks: the region's deny list. A block takes effect in this region
//! immediately, whatever the identity's home region says.

use crate::call::AdminCall;
use crate::convert::time;
use kms_authz::Authorized;
use kms_authz::key_policy::find_principal;
use kms_domain::model::identity::{Block, IdentityId};
use kms_domain::model::peer_blocks::PeerBlock;
use kms_domain::{Command, KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_service::change::AuthorizedChange;
use std::time::Duration;

/// How long a response waits for peer regions to update their copy. The change is in force before that.
const COPY_TIMEOUT: Duration = Duration::from_secs(2);

impl AdminCall {
    /// Blocks an account, access key, user or role in this region.
    pub(crate) async fn block_identity(
        &self,
        request: v1::BlockIdentityRequest,
    ) -> Result<v1::BlockIdentityResponse, OperationError> {
        let reason = request.reason.trim();
        if reason.is_empty() {
            return Err(KmsError::Validation(
                "reason: must not be empty; it is written to the audit trail".into(),
            )
            .into());
        }

        let operator = self.operator();
        let since = self.clock.now();
        let decide = |allowed: &Authorized| {
            let state = allowed.state();
            let of = resolve_identity(state, &request.who)?;
            let block = Block {
                of,
                all_regions: request.all_regions || state.block(&of).is_some_and(|block| block.all_regions),
                reason: reason.to_owned(),
                operator: operator.to_owned(),
                since,
            };
            Ok(AuthorizedChange::new(
                allowed,
                Command::BlockIdentity(Box::new(block)),
            ))
        };

        self.change(&request, decide).await?;
        tracing::warn!(
            operator,
            who = request.who,
            reason,
            "blocked an identity in this region"
        );

        let missing = self.replication.copy_blocks_to_peers(COPY_TIMEOUT).await;
        Ok(v1::BlockIdentityResponse {
            peers_without_copy: missing.iter().map(ToString::to_string).collect(),
            partners: self.config.stand_in_partners().map(ToString::to_string).collect(),
            is_shared: request.all_regions,
        })
    }

    /// Removes a block.
    pub(crate) async fn unblock_identity(
        &self,
        request: v1::UnblockIdentityRequest,
    ) -> Result<v1::UnblockIdentityResponse, OperationError> {
        let decide = |allowed: &Authorized| {
            let state = allowed.state();
            let of = resolve_identity(state, &request.who)?;
            if request.all_regions {
                return Ok(AuthorizedChange::new(allowed, Command::UnblockEverywhere(of)));
            }
            if request.lift_partners {
                return Ok(AuthorizedChange::new(allowed, Command::LiftBlocks(of)));
            }
            if state.block(&of).is_none()
                && let Some(copy) = self.copied_blocks(state).find(|copy| copy.block.of == of)
            {
                let partner = &copy.region;
                if state.peer(partner).is_none() {
                    return Err(KmsError::NotFound(format!(
                        "{of} was blocked in {partner}, which is no longer paired: pass --lift-partners"
                    ))
                    .into());
                }
                return Err(KmsError::NotFound(format!(
                    "{of} is not blocked in this region, but in its stand-in partner {partner}: remove the block there, or \
                     pass --lift-partners"
                )).into());
            }
            Ok(AuthorizedChange::new(allowed, Command::UnblockIdentity(of)))
        };
        let changed = self.change(&request, decide).await?;
        tracing::warn!(
            operator = self.operator(),
            who = request.who,
            "unblocked an identity in this region"
        );
        self.replication.copy_blocks_to_peers(COPY_TIMEOUT).await;

        let before = changed.allowed.state();
        let of = resolve_identity(before, &request.who)?;
        let was_absent = !changed.is_repeated
            && before.block(&of).is_none()
            && self.copied_blocks(before).all(|copy| copy.block.of != of);
        let partners = before
            .queued_partners()
            .filter(|_| request.all_regions && !was_absent);
        Ok(v1::UnblockIdentityResponse {
            partners: partners.map(ToString::to_string).collect(),
            was_absent,
        })
    }

    pub(crate) async fn list_blocks(
        &self,
        _: v1::ListBlocksRequest,
    ) -> Result<v1::ListBlocksResponse, OperationError> {
        self.scan(|state| {
            let describe = |block: &Block, partner| v1::Block {
                who: display_name(state, block.of),
                reason: block.reason.clone(),
                operator: block.operator.clone(),
                since: Some(time(block.since)),
                partner,
            };
            Ok(v1::ListBlocksResponse {
                blocks: state.blocks().map(|block| describe(block, None)).collect(),
                partner_blocks: self
                    .copied_blocks(state)
                    .filter(|copy| state.block(&copy.block.of).is_none())
                    .map(|copy| describe(&copy.block, Some(copy.region.to_string())))
                    .collect(),
            })
        })
        .await
    }

    /// The blocks of stand-in partners and of unpaired regions that no operator has lifted here.
    fn copied_blocks<'a>(&'a self, state: &'a State) -> impl Iterator<Item = &'a PeerBlock> {
        self.config
            .stand_in_partners()
            .filter(|partner| state.peer(partner).is_some())
            .flat_map(|partner| state.peer_blocks(partner))
            .chain(state.blocks_of_unpaired_regions())
            .map(|copy| &**copy)
            .filter(|copy| !copy.is_lifted)
    }
}

/// Resolves an account id, an access key id, or the ARN or unique id of a user or role.
fn resolve_identity(state: &State, who: &str) -> Result<IdentityId, OperationError> {
    let user_or_role = || {
        find_principal(state, who)
            .map(|row| row.id)
            .or_else(|| who.parse().ok())
    };
    let named = who
        .parse()
        .map(IdentityId::Account)
        .or_else(|_| who.parse().map(IdentityId::AccessKey))
        .ok()
        .or_else(|| user_or_role().map(IdentityId::IamResource));
    named.ok_or_else(|| {
        // The text may be a secret, so the error does not quote it.
        let text = "the identity is not an account id, an access key id, or the ARN of a user or role in this region";
        KmsError::Validation(text.to_owned()).into()
    })
}

pub(crate) fn display_name(state: &State, of: IdentityId) -> String {
    match of {
        IdentityId::Account(id) => id.to_string(),
        IdentityId::AccessKey(id) => id.to_string(),
        IdentityId::IamResource(id) => match state.iam_resource(&id).filter(|row| !row.deleted) {
            Some(row) => row.arn(),
            None => id.to_string(),
        },
    }
}
