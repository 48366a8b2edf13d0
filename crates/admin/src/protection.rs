//! ProtectAccount, and the check that protection is as configured.

use crate::call::AdminCall;
use crate::identities::parse_field;
use kms_domain::model::protection::{ProtectByDefault, ProtectedAccount};
use kms_domain::state::Gap;
use kms_domain::vocabulary::RegionName;
use kms_domain::{Command, KmsError, State};
use kms_platform::config::Config;
use kms_platform::errors::OperationError;
use kms_proto::EVERY_ACCOUNT;
use kms_proto::admin::v1;
use std::collections::BTreeSet;

impl AdminCall {
    pub(crate) async fn protect_account(
        &self,
        request: v1::ProtectAccountRequest,
    ) -> Result<v1::ProtectAccountResponse, OperationError> {
        let account = match request.account_id.as_str() {
            EVERY_ACCOUNT => None,
            id => Some(parse_field("account_id", id)?),
        };
        let state = &self.view_after_first_heartbeats().await?.state;
        if let Some(account) = account
            && state.account(account).is_none()
            && state.key_count_of(account) == 0
        {
            return Err(KmsError::NotFound(format!(
                "account {account} is not known in {}; create it with `kmsctl accounts create`, and repeat the command",
                self.config.region
            ))
            .into());
        }
        if !request.off {
            self.check_can_protect(state)?;
        } else if let Some(reason) = pending_failback(&self.config, state) {
            return Err(
                KmsError::UnsupportedOperation(format!("cannot turn protection off: {reason}")).into(),
            );
        }
        let partners = if request.off {
            BTreeSet::new()
        } else {
            BTreeSet::from_iter(state.without_retired(self.config.stand_in_partners()))
        };
        let response = v1::ProtectAccountResponse {
            partners: partners.iter().map(ToString::to_string).collect(),
        };
        let command = match account {
            Some(account) => Command::ProtectAccount(ProtectedAccount { account, partners }),
            None => Command::ProtectByDefault(ProtectByDefault { partners }),
        };
        self.command(&request, command).await?;
        Ok(response)
    }

    fn check_can_protect(&self, state: &State) -> Result<(), KmsError> {
        let partners = self.replication.stand_in_partners(state);
        let mut members = state.peers().map(|peer| &peer.name).filter(|peer| {
            state.is_member(peer) || self.config.stand_in_partners().any(|partner| partner == *peer)
        });
        let silent = members.find(|member| !self.replication.has_responded(member));
        let reason = if partners.is_empty() {
            format!(
                "{} has no [stand_in] section, or its partners are retired",
                self.config.region
            )
        } else if let Some(member) = silent {
            // Only a response shows whether a partner is set up, and no key is converted while a member is silent.
            // The next heartbeat may bring one.
            return Err(KmsError::DependencyTimeout(format!(
                "cannot protect the account until {member} has responded: see `kmsctl status`"
            )));
        } else if let Some((partner, _)) = partners.iter().find(|(_, is_set_up)| !**is_set_up) {
            format!(
                "{partner} is not paired with {}, or does not stand in for it",
                self.config.region
            )
        } else {
            return Ok(());
        };
        Err(KmsError::UnsupportedOperation(format!(
            "cannot protect the account, because {reason}"
        )))
    }
}

/// Iterates over the region's settings of protection, each with its account id or [`EVERY_ACCOUNT`].
pub(crate) fn settings(state: &State) -> impl Iterator<Item = (String, &BTreeSet<RegionName>)> {
    let default = state
        .default_partners()
        .map(|partners| (EVERY_ACCOUNT.to_owned(), partners));
    let own = state
        .protected_accounts()
        .map(|row| (row.account.to_string(), &row.partners));
    default.into_iter().chain(own)
}

fn pending_failback(config: &Config, state: &State) -> Option<String> {
    let (own, primary) = state
        .protected_key_regions()
        .find(|(owner, primary)| **owner == config.region && primary != owner)?;
    Some(format!(
        "{primary} has taken over its protected keys, whose deletions do not complete until you run `kmsctl -c {primary} disaster give-back {own}`"
    ))
}

fn delayed_deletion(state: &State) -> Option<String> {
    let (key, site) = state.delayed_deletion()?;
    Some(format!(
        "the deletion of key {} waits for {site}, which may have cancelled it. Bring that site back, or run `kmsctl council dismiss {site}`",
        key.key_id
    ))
}

/// Returns why a protected account or a witness is not as the node's configuration says.
pub fn protection_problem(config: &Config, state: &State) -> Option<String> {
    let region = state.region().filter(|region| !region.fenced)?;
    if config.witness != region.is_witness {
        return Some(format!(
            "the region was created with witness = {}, which its configuration cannot change",
            region.is_witness
        ));
    }
    let is_served = |owner: &RegionName| {
        *owner == region.name || config.stand_in_partners().any(|partner| partner == owner)
    };
    if let Some((owner, _)) = state.protected_key_regions().find(|(owner, _)| !is_served(owner)) {
        return Some(format!(
            "it has protected keys of {owner}, which nobody can use here until that name is in [stand_in]"
        ));
    }

    let mut partners = state.without_retired(config.stand_in_partners());
    partners.sort();
    partners.dedup();
    let are_all_retired = partners.is_empty() && config.stand_in.is_some();
    if are_all_retired && state.protected_key_regions().next().is_some() {
        return Some(
            "its protected keys have no second copy, because its stand-in partners are retired".to_owned(),
        );
    }
    if let Some((account, _)) =
        settings(state).find(|(_, stored)| !stored.is_empty() && state.without_retired(*stored) != partners)
    {
        return Some(format!(
            "the partners of account {account} differ from [stand_in]"
        ));
    }
    let Some(keys) = state.gaps(&partners).remove(&Gap::Conversion) else {
        return pending_failback(config, state).or_else(|| delayed_deletion(state));
    };
    Some(format!(
        "{keys} of its protected accounts' keys are not copied yet"
    ))
}
