//! DescribeRetirement, and the checks that keep a dismissal from stranding keys or accounts.

use crate::call::AdminCall;
use crate::council::{VOTING_TIMEOUT, council_error, region_name};
use kms_domain::vocabulary::{KeyArn, RegionName};
use kms_domain::{KmsError, State};
use kms_platform::errors::{OperationError, invalid};
use kms_proto::admin::v1;
use kms_text::count;
use std::time::Duration;
use tokio::time::Instant;

/// How long a call waits for a site to deliver its last changes.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(8);

/// How often a waiting call asks the site, which scans its keys each time.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

impl AdminCall {
    /// Asks a site what exists only there, and reports its standing in the council.
    pub(crate) async fn describe_retirement(
        &self,
        request: v1::DescribeRetirementRequest,
    ) -> Result<v1::DescribeRetirementResponse, OperationError> {
        let region = region_name(&request.region)?;
        let view = self.view().await?;
        let state = &view.state;
        if region == self.config.region {
            return Err(invalid(format!(
                "{region} cannot retire itself: run the command in another region"
            )));
        }

        let inventory = self.replication.inventory_of(state, &region).await;
        let problem = inventory.as_ref().err().map(ToString::to_string);
        let inventory = inventory.unwrap_or_default();

        let stranded_keys = inventory.stranded_keys.into_iter().map(|(key, reason)| {
            let arn = KeyArn {
                region: region.clone(),
                account: key.account,
                key_id: key.key_id,
            };
            v1::StrandedKey {
                key_arn: arn.to_string(),
                reason,
            }
        });
        Ok(v1::DescribeRetirementResponse {
            member: state.is_member(&region),
            former_member: state.is_former_member(&region),
            lost: state.is_lost(&region),
            retiring: state.is_retiring(&region),
            problem,
            stranded_keys: stranded_keys.collect(),
            stranded_key_count: inventory.stranded_key_count,
            pending_changes: inventory.pending_changes,
            protected_keys: inventory.protected_keys,
            shared_keys: inventory.shared_keys,
        })
    }

    /// Fails if dismissing a member would leave keys without a primary or accounts without a home. Once a region
    /// is declared lost, the others take those over.
    pub(crate) async fn check_manages_nothing(
        &self,
        state: &State,
        region: &RegionName,
    ) -> Result<(), OperationError> {
        if state.has_homes_to_take(region) {
            return Err(invalid(format!(
                "{region} is still taking over the accounts and access keys of lost regions: try again later"
            )));
        }
        if !state.is_member(region) || state.is_lost(region) || state.is_witness(region) {
            return Ok(());
        }

        // A witness does not know the accounts.
        state.check_not_witness(&self.config.region)?;

        let deadline = Instant::now() + VOTING_TIMEOUT;
        let lost = std::slice::from_ref(region);
        let outlook = self.replication.preview_failover(lost, deadline).await;
        let outlook = outlook.map_err(council_error)?;
        let keys = outlook.key_count();
        let accounts = state.accounts_managed_by(region);

        let is_running = *region == self.config.region || self.is_running(region);
        if keys + accounts == 0 && (is_running || outlook.silent.is_empty()) {
            return Ok(());
        }

        let keys = count(keys, "key");
        let accounts = count(accounts, "account");
        Err(invalid(if is_running {
            format!(
                "{region} still manages {keys} and {accounts}, which could neither change nor fail over without \
                 it: retire it instead (docs/operations/retire-site.md), or fail over first (`kmsctl disaster \
                 promote --lost {region} --although-it-answers`)"
            )
        } else {
            format!(
                "{region} is unreachable, and dismissing it would leave at least {keys} and {accounts} without a \
                 primary ({} unreachable): fail over first (`kmsctl recover`)",
                count(outlook.silent.len(), "other region")
            )
        }))
    }

    /// Returns whether dismissing a region retires a site that may be running. That is the case after a failover
    /// without a failback, because only the dismissal of a lost region removes its copies.
    pub(crate) fn dismissal_retires(
        &self,
        state: &State,
        region: &RegionName,
    ) -> Result<bool, OperationError> {
        if !state.is_member(region) {
            return Ok(false);
        }
        if *region == self.config.region {
            // Only another region can check that this one has handed everything over.
            let has_failed_over = state.is_retiring(region) || state.keys_taken_from(region).next().is_some();
            if has_failed_over {
                return Err(invalid(format!(
                    "{region} has failed over, so it cannot dismiss itself: run the command in another region"
                )));
            }
            return Ok(false);
        }
        if state.is_lost(region) {
            // A region that responds can return before the vote has finished.
            return Ok(self.is_running(region) || state.is_retiring(region));
        }
        Ok(state.keys_taken_from(region).next().is_some())
    }

    /// Retires a site that may be running, and fails unless its dismissal then loses nothing.
    ///
    /// The site creates keys until it has adopted the retirement, so only the second check is final. The first one
    /// avoids retiring a site whose dismissal would be refused.
    pub(crate) async fn prepare_dismissal(
        &self,
        region: &RegionName,
        request: &v1::DismissFromCouncilRequest,
    ) -> Result<(), OperationError> {
        let view = self.view().await?;
        if !view.state.is_retiring(region) {
            self.check_has_handed_over(region, request.accept_loss).await?;
            self.retire(region, &request.reason).await?;
        }

        let checked = self.check_has_handed_over(region, request.accept_loss).await;
        checked.map_err(|error| explain_retirement(region, error))
    }

    /// Fails unless a site can be fenced without losing anything, other than the keys whose loss the operator accepts.
    /// Changes that the site can still deliver are never given up.
    async fn check_has_handed_over(
        &self,
        region: &RegionName,
        accepts_loss: bool,
    ) -> Result<(), OperationError> {
        let deadline = Instant::now() + HANDOVER_TIMEOUT;
        loop {
            let view = self.view().await?;
            let inventory = match self.replication.inventory_of(&view.state, region).await {
                Ok(inventory) => inventory,
                Err(error) if !accepts_loss => {
                    return Err(invalid(format!(
                        "cannot list the keys that exist only in {region} ({error}): bring it back, or pass \
                         --accept-loss"
                    )));
                }
                Err(_) if !self.is_running(region) => return Ok(()),
                Err(error) => {
                    return Err(KmsError::DependencyTimeout(format!(
                        "cannot tell whether {region} has delivered its changes ({error}): try again, or stop its \
                         nodes to give them up"
                    ))
                    .into());
                }
            };

            // A pending change may be the first copy of a new key.
            let has_delivered = inventory.pending_changes == 0;
            let is_late = Instant::now() >= deadline;
            if let Some((key, _)) = inventory.stranded_keys.first()
                && !accepts_loss
                && (has_delivered || is_late)
            {
                return Err(invalid(format!(
                    "{} would be lost with {region}, such as {}: follow docs/operations/retire-site.md, or pass \
                     --accept-loss",
                    count(inventory.stranded_key_count, "key"),
                    key.key_id
                )));
            }
            if has_delivered {
                return Ok(());
            }
            if is_late {
                return Err(KmsError::DependencyTimeout(format!(
                    "{region} and the other sites have yet to exchange {}: try again, or stop its nodes to give \
                     them up",
                    count(inventory.pending_changes, "change")
                ))
                .into());
            }

            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Retires a region that was just dismissed once more, if it has become a home or a primary since its retirement.
    pub(crate) async fn finish_retirement(
        &self,
        region: &RegionName,
        reason: &str,
    ) -> Result<(), OperationError> {
        let view = self.view().await?;
        if view.state.is_lost(region) && !view.state.relies_on(region) {
            return Ok(());
        }

        self.retire(region, reason).await.map_err(|error| {
            invalid(format!(
                "{region} was dismissed, but cannot be unpaired until you run `kmsctl disaster promote --lost \
                 {region} --although-it-answers`, which has failed: {error}"
            ))
        })
    }

    /// Has the council declare a region lost permanently, with this one as its successor.
    async fn retire(&self, region: &RegionName, reason: &str) -> Result<(), OperationError> {
        let request = v1::PromoteAfterLossRequest {
            lost: vec![region.to_string()],
            reason: reason.to_owned(),
            although_it_answers: true,
            successor: Some(self.config.region.to_string()),
            retires: true,
            ..Default::default()
        };
        Box::pin(self.fail_over(request)).await.map(drop)
    }
}

/// Adds to a refused dismissal that the site remains retired.
fn explain_retirement(region: &RegionName, error: OperationError) -> OperationError {
    let explain = |text: String| {
        format!(
            "{text}. {region} is retiring: it creates no keys, and its callers stay at its partners until you repeat \
             this command or undo the retirement (docs/operations/retire-site.md#undo)"
        )
    };

    match error {
        OperationError::Kms(KmsError::Validation(text)) => invalid(explain(text)),
        OperationError::Kms(KmsError::DependencyTimeout(text)) => {
            KmsError::DependencyTimeout(explain(text)).into()
        }
        other => other,
    }
}

/// Adds the remedy to a refusal to unpair a former member that was not declared lost.
pub(crate) fn explain_unpairing(state: &State, region: &RegionName, error: OperationError) -> OperationError {
    match error {
        OperationError::Kms(KmsError::Validation(text))
            if state.is_former_member(region) && (!state.is_lost(region) || state.relies_on(region)) =>
        {
            invalid(format!(
                "{text}. If {region} is gone for good, declare it lost: `kmsctl disaster promote --lost {region}`"
            ))
        }
        other => other,
    }
}
