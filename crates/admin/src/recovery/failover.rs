//! Failover: declares regions lost, so that the others take over their primary roles. Also readmits a
//! restored region, settles a split brain, and reports the progress.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::break_glass::BreakGlass;
use crate::call::AdminCall;
use crate::convert::time;
use crate::council::{VOTING_TIMEOUT, council_error, current_members, member, own_name, refuse, region_name};
use kms_domain::council::validate_motion;
use kms_domain::feature_level::{IAM_LEVEL, LOSS_LEVEL, READMISSION_LEVEL};
use kms_domain::model::council::{CouncilMember, Motion};
use kms_domain::model::identity::{Account, AccountStatus};
use kms_domain::model::key::KeyName;
use kms_domain::recovery::FenceReason;
use kms_domain::vocabulary::RegionName;
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_replication::{CouncilError, FailoverPreview};
use kms_text::count;
use tokio::time::Instant;

/// A region counts as reachable if it answered a heartbeat within this time and none has failed since. This
/// is generous because followers send a heartbeat only every five seconds.
pub(crate) const REACHABLE_WITHIN: Duration = Duration::from_secs(15);

/// How long a call waits for the orphans to get a primary. Failover continues after this timeout.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(60);

/// How often a waiting call checks the progress.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The most keys that a response lists individually.
const LISTED_KEYS_MAX: usize = 10_000;

impl AdminCall {
    /// Has the council declare regions lost, and waits until other regions have taken over their primary
    /// roles.
    pub(crate) async fn promote_after_loss(
        &self,
        request: v1::PromoteAfterLossRequest,
    ) -> Result<v1::PromoteAfterLossResponse, OperationError> {
        let named = request.lost.iter().map(|region| region_name(region));
        let named: BTreeSet<RegionName> = named.collect::<Result<_, _>>()?;
        let first = request.successor.as_deref().map(region_name).transpose()?;
        let view = self.view_after_first_heartbeats().await?;
        let state = &view.state;
        let planned = self.plan(state, &request, &named, first.as_ref());
        let FailoverPlan { lost, order } = planned.map_err(council_error)?;
        let mut resolution = state.newest_resolution().map_or(0, |newest| newest.number);
        let glass = self.evaluate_break_glass(state, &lost_regions(&lost), request.break_glass.as_deref());
        let glass = glass.map_err(council_error)?;
        if let Some(motion) = self
            .motion(state, &request, &lost, &order, resolution)
            .map_err(council_error)?
        {
            validate_motion(state, &glass.preview(motion))?;
        }
        if let BreakGlass::Approval(approval) = &glass
            && !request.dry_run
        {
            return Ok(v1::PromoteAfterLossResponse {
                resolution,
                approval: Some(approval.clone()),
                ..Default::default()
            });
        }
        let deadline = Instant::now() + VOTING_TIMEOUT;
        let outlook = self.replication.preview_failover(&lost, deadline).await;
        let outlook = outlook.map_err(council_error)?;
        if let Some(silent) = outlook.silent.first() {
            return Err(council_error(CouncilError::Refused(format!(
                "{silent} is unreachable: wait for it, or declare it lost too"
            ))));
        }
        let is_done = named.iter().all(|region| state.is_lost(region)) && outlook.copies.is_empty();
        if is_done && !request.readmits && matches!(glass, BreakGlass::NotRequested) {
            return Err(council_error(CouncilError::Refused(format!(
                "resolution {} already declared {} lost, and no key is waiting for a primary: nothing is \
                 left to do",
                state.generation(),
                names(&named)
            ))));
        }
        if !request.dry_run {
            let decided = self.replication.resolve(
                |state| {
                    let motion = self.motion(state, &request, &lost, &order, resolution)?;
                    Ok(motion.map(|motion| glass.sign(motion)))
                },
                Instant::now() + VOTING_TIMEOUT,
            );
            decided.await.map_err(council_error)?;
            self.replication.broadcast_newest_resolution().await;
            resolution = self.await_failover().await?;
        }
        let up = order.len() - lost.len();
        Ok(build_response(
            &outlook,
            &order[..up],
            resolution,
            request.list_keys,
        ))
    }

    pub(crate) fn is_reachable(&self, region: &RegionName) -> bool {
        let greeting = self.replication.heartbeat(region);
        greeting.is_some_and(|greeting| {
            let has_responded = greeting.last_response_at.is_some() && greeting.problem.is_none();
            has_responded && greeting.silent_for < REACHABLE_WITHIN
        })
    }

    /// Fails unless the region is known to be unreachable. A node that has just started has not received any
    /// heartbeat response yet, so it must first have tried for `REACHABLE_WITHIN`.
    pub(crate) fn check_is_unreachable(&self, region: &RegionName) -> Result<(), OperationError> {
        let greeting = self.replication.heartbeat(region);
        let is_known = greeting.is_some_and(|greeting| {
            greeting.last_response_at.is_some() || greeting.silent_for >= REACHABLE_WITHIN
        });
        let text = match self.is_reachable(region) {
            true => "is reachable: delete the replicas there, or pass --although-it-answers",
            false if is_known => return Ok(()),
            false => {
                "may be reachable, because this node has only just started sending heartbeats: try again in \
                 15 s, or pass --although-it-answers"
            }
        };
        Err(KmsError::Validation(format!("{region} {text}")).into())
    }

    /// Fails if dismissing the region would strand keys or accounts. If an unreachable region is dismissed
    /// without being declared lost, no other region can take over its roles.
    pub(crate) async fn check_leaves_no_orphans(&self, region: &RegionName) -> Result<(), OperationError> {
        let view = self.view_after_first_heartbeats().await?;
        let state = &view.state;
        let is_settled = state.is_lost(region) || self.is_reachable(region);
        if state.has_homes_to_take(region) {
            return Err(council_error(CouncilError::Refused(format!(
                "{region} is still taking over the accounts and access keys of lost regions: try again later"
            ))));
        }
        if !state.is_member(region) || is_settled || own_name(state).is_ok_and(|own| own == region) {
            return Ok(());
        }
        let deadline = Instant::now() + VOTING_TIMEOUT;
        let lost = std::slice::from_ref(region);
        let outlook = self.replication.preview_failover(lost, deadline).await;
        let outlook = outlook.map_err(council_error)?;
        let keys = outlook.copies.len();
        let is_home =
            |account: &&Arc<Account>| account.home == *region && account.status != AccountStatus::Deleted;
        let accounts = state.accounts().filter(is_home).count();
        if keys + accounts + outlook.silent.len() == 0 {
            return Ok(());
        }
        Err(council_error(CouncilError::Refused(format!(
            "{region} is unreachable, and dismissing it would leave at least {} and {} without a primary \
             ({} unreachable): fail over first (`kmsctl disaster promote --lost {region}`)",
            count(keys, "key"),
            count(accounts, "account"),
            count(outlook.silent.len(), "other region")
        ))))
    }

    /// Validates the request, and computes the lost regions and the order of their successors.
    fn plan(
        &self,
        state: &State,
        request: &v1::PromoteAfterLossRequest,
        named: &BTreeSet<RegionName>,
        first: Option<&RegionName>,
    ) -> Result<FailoverPlan, CouncilError> {
        let level = state.region().map_or(0, |region| region.feature_level);
        if level < LOSS_LEVEL {
            return refuse(format!(
                "failover needs feature level {LOSS_LEVEL}, but the region is at level {level}: run \
                 `kmsctl region raise-feature-level`"
            ));
        }
        let members = members_after(state, request)?;
        let own = own_name(state)?;
        if let Err(error) = state.check_not_witness(own) {
            return refuse(error.to_string());
        }
        if state.fence_reason() == Some(FenceReason::NewIncarnation) {
            return refuse(format!(
                "{own} is fenced and cannot vote: {}",
                FenceReason::NewIncarnation
            ));
        }
        if request.readmits && named.len() != 1 {
            return refuse("readmit one region at a time".into());
        }
        if request.readmits && level < READMISSION_LEVEL {
            return refuse(format!(
                "readmitting a region needs feature level {READMISSION_LEVEL}, but this region is at level \
                 {level}: run `kmsctl region raise-feature-level`"
            ));
        }
        if named.is_empty() {
            return refuse("specify at least one lost region".into());
        }
        if let Some(non_member) = named
            .iter()
            .find(|region| members.iter().all(|m| m.region != **region))
        {
            return refuse(format!("{non_member} is not a member of the council"));
        }
        if request.readmits && members == state.council() && !request.although_it_answers {
            return refuse(format!(
                "the paired incarnation of {} is already a council member, and readmitting it would take \
                 away its primary roles and accounts: if it was restored, pair it again first; if it is \
                 still fenced, pass --again",
                names(named)
            ));
        }
        if named.contains(own) {
            return refuse(format!(
                "{own} cannot declare itself lost or readmit itself: run the command in another region"
            ));
        }
        let newest = state.newest_resolution().map_or(0, |newest| newest.number);
        if request.expected_resolution.is_some_and(|seen| seen != newest) {
            return refuse(format!(
                "resolution {newest} has passed since the plan was shown: run the command again"
            ));
        }
        if let Some(region) = named.iter().find(|region| self.is_reachable(region))
            && !request.although_it_answers
            && !request.readmits
        {
            return refuse(format!(
                "{region} is reachable: move its keys with `kmsctl promote`, or pass --although-it-answers"
            ));
        }
        // A resolution lists all lost regions, including those that were lost earlier and have not returned.
        let already_lost = members.iter().map(|member| &member.region);
        let already_lost = already_lost.filter(|region| state.is_lost(region));
        let mut lost: BTreeSet<&RegionName> = already_lost.chain(named).collect();
        let up = members.len() - lost.len();
        let is_majority = up * 2 > members.len();
        if !is_majority && request.break_glass.is_none() {
            return refuse(format!(
                "only {up} of {} regions would be left, which is not a majority: wait until another region \
                 is reachable, or see --break-glass",
                members.len()
            ));
        }
        if request.break_glass.is_some() {
            let others = members.iter().map(|member| &member.region);
            let others = others.filter(|region| *region != own);
            let answering = others
                .clone()
                .filter(|region| !lost.contains(region) && self.is_reachable(region));
            // A majority does not rule out break-glass during a split brain: only a break-glass resolution
            // overrides conflicting resolutions.
            let unsettled = self.unsettled(state);
            let is_settled = !named.iter().any(|region| unsettled.contains(&region.to_string()));
            if (answering.count() + 1) * 2 > members.len() && is_settled {
                return refuse("a majority of regions is reachable: omit --break-glass".into());
            }
            lost.extend(others);
        }
        let mut order: Vec<RegionName> = members.iter().map(|member| member.region.clone()).collect();
        order.sort_by_key(|region| {
            (
                lost.contains(region),
                Some(region) != first,
                state.is_witness(region),
                region.clone(),
            )
        });
        if let Some(first) = first.filter(|first| order.first() != Some(first)) {
            return refuse(format!(
                "{first} cannot be the successor: it is lost, or is not a member of the council"
            ));
        }
        let level_of = |region: &RegionName| match region == own {
            true => Some(level),
            false => self.replication.feature_level(region),
        };
        let up = order
            .iter()
            .filter(|region| !lost.contains(region) && !state.is_witness(region));
        check_successor(up.map(|region| (region, level_of(region))))?;
        Ok(FailoverPlan {
            lost: lost.into_iter().cloned().collect(),
            order,
        })
    }

    /// Builds the motion, provided that `seen` is still the newest resolution. Returns `None` if a newer
    /// resolution has already decided the same, and fails if it decided something else.
    fn motion(
        &self,
        state: &State,
        request: &v1::PromoteAfterLossRequest,
        lost: &[RegionName],
        order: &[RegionName],
        seen: u64,
    ) -> Result<Option<Motion>, CouncilError> {
        let newest = state.newest_resolution();
        if let Some(newest) = newest.filter(|newest| newest.number > seen) {
            // Compare the members too: a resolution that declares the region lost but keeps its old
            // incarnation in the council has not readmitted it.
            return match newest.motion.lost == lost && newest.motion.members == members_after(state, request)?
            {
                true => Ok(None),
                false => refuse(format!(
                    "resolution {} has passed in the meantime: run the command again",
                    newest.number
                )),
            };
        }
        Ok(Some(Motion {
            previous: newest.map_or([0; 32], |newest| newest.digest),
            members: members_after(state, request)?,
            reason: request.reason.clone(),
            operator: self.operator().to_owned(),
            time: self.clock.now(),
            lost: lost.to_vec(),
            order: order.to_vec(),
            consents: Vec::new(),
            second_operator: None,
            founders: Vec::new(),
        }))
    }

    /// Resolves a split brain by adopting the resolutions of the region that the operator chose to keep.
    pub(crate) async fn settle_loss(
        &self,
        request: v1::SettleLossRequest,
    ) -> Result<v1::SettleLossResponse, OperationError> {
        let keep = region_name(&request.keep)?;
        let settled = self
            .replication
            .adopt_resolutions_of(&keep, Instant::now() + VOTING_TIMEOUT);
        settled.await.map_err(council_error)?;
        let view = self.view().await?;
        Ok(v1::SettleLossResponse {
            resolution: view.state.newest_resolution().map_or(0, |newest| newest.number),
        })
    }

    /// Waits until every orphan that can get a primary has one. Returns the number of the newest resolution.
    pub(crate) async fn await_failover(&self) -> Result<u64, OperationError> {
        let deadline = Instant::now() + FAILOVER_TIMEOUT;
        loop {
            let outlook = self
                .replication
                .preview_failover(&[], deadline)
                .await
                .map_err(council_error)?;
            let waits = outlook
                .copies
                .values()
                .any(|copies| copies.values().any(|takes| *takes));
            if waits && Instant::now() + POLL_INTERVAL >= deadline {
                return Err(OperationError::Timeout(format!(
                    "the resolution has passed, but failover has not finished for {}: `kmsctl disaster \
                     status` shows the progress and the unreachable regions",
                    count(outlook.copies.len(), "key")
                )));
            }
            if !waits {
                let view = self.view().await?;
                return Ok(view.state.newest_resolution().map_or(0, |newest| newest.number));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Reports which regions were lost, and how many keys still have no primary.
    pub(crate) async fn get_losses(
        &self,
        _: v1::GetLossesRequest,
    ) -> Result<v1::GetLossesResponse, OperationError> {
        let view = self.view().await?;
        let unsettled = self.unsettled(&view.state);
        let Some(newest) = view.state.newest_loss() else {
            return Ok(v1::GetLossesResponse {
                unsettled,
                ..Default::default()
            });
        };
        let deadline = Instant::now() + VOTING_TIMEOUT;
        let outlook = self
            .replication
            .preview_failover(&[], deadline)
            .await
            .map_err(council_error)?;
        let regions = view.state.losses().map(|loss| v1::LostRegion {
            region: loss.region.to_string(),
            resolution: loss.resolutions.last().copied().unwrap_or_default(),
            returned: !loss.is_lost,
        });
        Ok(v1::GetLossesResponse {
            resolution: newest.number,
            reason: newest.motion.reason.clone(),
            operator: newest.motion.operator.clone(),
            time: Some(time(newest.motion.time)),
            regions: regions.collect(),
            waiting: outlook.copies.len() as u64,
            silent: outlook.silent.iter().map(ToString::to_string).collect(),
            unsettled,
        })
    }

    /// Returns the members that report a conflicting or newer council resolution, or that are reachable but
    /// ignore the break-glass resolution that declared them lost. A member appears briefly while this region
    /// is merely catching up with it.
    fn unsettled(&self, state: &State) -> Vec<String> {
        let held = state.newest_resolution().map_or(0, |newest| newest.number);
        let disagrees = |region: &&RegionName| {
            let reported = self
                .replication
                .heartbeat(region)
                .and_then(|greeting| greeting.response);
            // A region declared lost by break-glass does not adopt that resolution until the split brain is
            // settled.
            let alone = state
                .newest_loss()
                .is_some_and(|newest| newest.motion.is_break_glass());
            let ignores = |reported: u64| {
                alone && state.is_lost(region) && reported < state.generation() && self.is_reachable(region)
            };
            reported.is_some_and(|reported| {
                let number = reported.newest_resolution;
                reported.disagrees(state) || number > held || ignores(number)
            })
        };
        let members = state.council().iter().map(|member| &member.region);
        members.filter(disagrees).map(ToString::to_string).collect()
    }
}

/// Returns the council's members after the resolution. A readmitted region appears with the incarnation that
/// is now paired.
fn members_after(
    state: &State,
    request: &v1::PromoteAfterLossRequest,
) -> Result<Vec<CouncilMember>, CouncilError> {
    let mut members = current_members(state)?.to_vec();
    for entry in members.iter_mut().filter(|_| request.readmits) {
        if request.lost.iter().any(|region| *region == entry.region.as_str()) {
            *entry = member(state, &entry.region)?;
        }
    }
    Ok(members)
}

fn lost_regions(lost: &[RegionName]) -> String {
    let names: Vec<&str> = lost.iter().map(RegionName::as_str).collect();
    names.join(",")
}

/// The lost regions, and the order in which regions take over their primary roles.
struct FailoverPlan {
    lost: Vec<RegionName>,
    order: Vec<RegionName>,
}

/// Builds the response, which predicts the region that takes over each key when successors are tried in
/// `order`.
fn build_response(
    outlook: &FailoverPreview,
    order: &[RegionName],
    resolution: u64,
    lists_keys: bool,
) -> v1::PromoteAfterLossResponse {
    let successor = |key: &KeyName| outlook.successor(key, order);
    let taken_by = |region: &RegionName| {
        let taken = outlook.copies.keys().filter(|key| successor(key) == Some(region));
        taken.count() as u64
    };
    let successors = order.iter().map(|region| v1::Successor {
        region: region.to_string(),
        keys: taken_by(region),
    });
    let listed = outlook
        .copies
        .keys()
        .take(if lists_keys { LISTED_KEYS_MAX } else { 0 });
    v1::PromoteAfterLossResponse {
        resolution,
        successors: successors.filter(|successor| successor.keys > 0).collect(),
        waiting: outlook
            .copies
            .keys()
            .filter(|key| successor(key).is_none())
            .count() as u64,
        approval: None,
        keys: listed
            .map(|key| v1::KeySuccession {
                key: key.to_string(),
                region: successor(key).map(ToString::to_string),
            })
            .collect(),
    }
}

fn names(regions: &BTreeSet<RegionName>) -> String {
    let names: Vec<&str> = regions.iter().map(RegionName::as_str).collect();
    names.join(", ")
}

/// Rejects a first successor that may lack IAM support while a later one has it. Without users and policies,
/// it would treat every access key as an administrator's. `up` lists the surviving regions in successor
/// order, each with its feature level if known.
fn check_successor<'a>(
    mut up: impl Iterator<Item = (&'a RegionName, Option<u32>)>,
) -> Result<(), CouncilError> {
    let Some((successor, level)) = up.next().filter(|(_, level)| *level < Some(IAM_LEVEL)) else {
        return Ok(());
    };
    match (level, up.find(|(_, level)| *level >= Some(IAM_LEVEL))) {
        (_, None) => Ok(()),
        (None, Some((newer, _))) => refuse(format!(
            "{successor} has not responded to this node yet: try again in 10 s, declare it lost too, or pass \
             --to {newer}"
        )),
        (Some(_), Some((newer, _))) => refuse(format!(
            "{successor} is below feature level {IAM_LEVEL}, so it lacks the users and policies of the \
             accounts that it would take over: pass --to {newer}"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn successor_without_iam_is_rejected_if_another_has_it() {
        let regions: [RegionName; 2] = ["eu-west-1", "us-east-1"].map(|name| name.parse().unwrap());
        let (old, new) = (Some(IAM_LEVEL - 1), Some(IAM_LEVEL));
        for (levels, inherits) in [
            ([new, old], true),
            ([old, old], true),
            ([old, new], false),
            ([None, new], false),
        ] {
            assert_eq!(
                check_successor(regions.iter().zip(levels)).is_ok(),
                inherits,
                "{levels:?}"
            );
        }
    }
}
