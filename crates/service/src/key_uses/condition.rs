//! Supplies the last use of a key for `kms:TrailingDaysWithoutKeyUsage`, and refuses to act on an uncertain one.
//!
//! The condition guards keys that are in use. A node or site that does not respond may be the only one that knows of
//! such a use, so a call whose permission depends on the condition then fails.

use crate::authorization::AuthorizedKey;
use crate::stand_in::local_reference;
use crate::{Call, Service};
use kms_authz::{Parameters, Request, TRAILING_DAYS, depends_on_condition_key, reads_condition_key};
use kms_domain::State;
use kms_domain::vocabulary::{KeyReference, RegionName, Timestamp};
use kms_platform::errors::OperationError;

/// What a call that disables or deletes a key has learned about its last use.
#[derive(Debug)]
pub struct LastUse {
    /// The call's parameters, with the newest use that this site's log may lack.
    pub parameters: Parameters,
    /// The sites and nodes that did not respond. `None` if nobody was asked.
    silent: Option<Vec<(RegionName, Option<u64>)>>,
}

impl Service {
    /// Finds the last use of the key `key_id`. Nodes and partners are asked only if a policy reads the condition key,
    /// so that one that is unreachable does not delay disabling other keys.
    pub async fn find_last_use(&self, call: &Call, key_id: &str) -> Result<LastUse, OperationError> {
        self.rates.count(call)?;
        let state = &self.read_view(call.deadline).await?.view.state;
        let addressed = call.context.addressed_region.as_ref();
        let reference = key_id.parse::<KeyReference>().ok();
        let reference = match addressed {
            Some(addressed) => {
                reference.and_then(|named| local_reference(named, addressed, &self.region).ok())
            }
            None => reference,
        };
        let key = reference.and_then(|named| state.resolve_for(call.account(), &named, addressed).ok());

        let mut last_use = LastUse {
            parameters: call.parameters.clone(),
            silent: None,
        };
        if let Some(key) = key
            && key.name().account == call.account()
            && reads_condition_key(state, &call.context.caller, &key.key, TRAILING_DAYS)
        {
            let found = self.find_key_uses(&[key.name()], call.deadline).await;

            // A retired site will never respond. Its key counts as used until the site's end.
            let owner_ended = key.key.owner().and_then(|owner| retired_at(state, owner));
            last_use.parameters.unflushed_use = found.found_at(&key.name()).max(owner_ended);
            let silent = found.silent.into_iter();
            last_use.silent = Some(silent.filter(|(site, _)| !state.is_retired(site)).collect());
        }
        Ok(last_use)
    }
}

impl LastUse {
    /// Checks that the permission for `key` does not rest on a last use that may be out of date.
    ///
    /// # Errors
    /// [`OperationError::Unavailable`], with the names of the silent sites and nodes.
    pub fn check_known(&self, call: &Call, key: &AuthorizedKey) -> Result<(), OperationError> {
        let request = Request {
            context: &call.context,
            action: call.action.into(),
            resources: vec![key.resource()],
            encryption_context: None,
            tags: None,
            parameters: &self.parameters,
            grant: None,
        };
        let is_complete = self.silent.as_ref().is_some_and(Vec::is_empty);
        if is_complete || !depends_on_condition_key(key.state(), &request, TRAILING_DAYS) {
            return Ok(());
        }

        let Some(silent) = &self.silent else {
            return Err(OperationError::Unavailable(
                "a policy for the key has changed during the call; try again".to_owned(),
            ));
        };
        let names = silent.iter().map(|(site, node)| match node {
            Some(node) => format!("node {node} of {site}"),
            None => site.to_string(),
        });
        Err(OperationError::Unavailable(format!(
            "a policy makes this call depend on kms:TrailingDaysWithoutKeyUsage, but the last use of {} is unknown, \
             because there is no answer from {}. Try again. If that lasts, run `kmsctl region remove-node` for a \
             node, retire or abandon a site, or remove the condition from the policy",
            key.arn(),
            Vec::from_iter(names).join(" and ")
        )))
    }
}

/// When a retired site lost its callers. `None` for any other site.
fn retired_at(state: &State, site: &RegionName) -> Option<Timestamp> {
    let loss = state.loss(site).filter(|_| state.is_retired(site))?;
    let resolution = state.resolution(*loss.resolutions.last()?)?;
    Some(resolution.motion.last_session_of(site))
}
