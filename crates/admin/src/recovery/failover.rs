//! Failover: declares regions lost, so that the others take over their primary roles. Also readmits a
//! restored region, settles a split brain, and reports the progress.

mod plan;

use std::collections::BTreeSet;
use std::time::Duration;

use super::break_glass::BreakGlass;
use crate::call::AdminCall;
use crate::convert::time;
use crate::council::{VOTING_TIMEOUT, council_error, current_members, member, refuse, region_name};
use kms_diagnosis::Standing;
use kms_domain::council::validate_motion;
use kms_domain::model::council::{CouncilMember, Motion};
use kms_domain::vocabulary::RegionName;
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_proto::heartbeat;
use kms_replication::{CouncilError, FailoverPreview, OrphanCounts};
use kms_text::count;
use plan::FailoverPlan;
use tokio::time::Instant;

/// How long a call waits for the orphans to get a primary. Failover continues after this timeout.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a call waits for them if its caller follows the progress of a longer failover.
const EARLY_RETURN_AFTER: Duration = Duration::from_secs(5);

/// How often a waiting call checks the progress.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// While more keys than this are failing over, it checks only at the longer interval.
const LARGE_FAILOVER_KEYS: u64 = 1_000;
const LARGE_FAILOVER_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The most keys that a response lists individually.
const LISTED_KEYS_MAX: usize = 10_000;

impl AdminCall {
    /// Has the council declare regions lost, and waits until other regions have taken over their primary
    /// roles.
    pub(crate) async fn promote_after_loss(
        &self,
        request: v1::PromoteAfterLossRequest,
    ) -> Result<v1::PromoteAfterLossResponse, OperationError> {
        // A former member that is declared lost fences itself at once. No earlier check could cover the keys that it
        // creates until then.
        let view = self.view_after_first_heartbeats().await?;
        for region in &request.lost {
            let region = region_name(region)?;
            let is_independent = view.state.is_former_member(&region) && !view.state.is_lost(&region);
            if is_independent && self.is_running(&region) {
                return Err(KmsError::Validation(format!(
                    "{region} has left the council but still runs, and would lose the keys that exist only there: \
                     run `kmsctl council admit {region}` and then retire it (docs/operations/retire-site.md), or stop \
                     its nodes to give those keys up"
                ))
                .into());
            }
        }

        Box::pin(self.fail_over(request)).await
    }

    /// Like `promote_after_loss`, but also accepts a former member that still runs.
    pub(super) async fn fail_over(
        &self,
        request: v1::PromoteAfterLossRequest,
    ) -> Result<v1::PromoteAfterLossResponse, OperationError> {
        let named = request.lost.iter().map(|region| region_name(region));
        let named: BTreeSet<RegionName> = named.collect::<Result<_, _>>()?;
        let first = request.successor.as_deref().map(region_name).transpose()?;

        let view = self.view_after_first_heartbeats().await?;
        let state = &view.state;
        let planned = self.plan(state, &request, &named, first.as_ref());
        let plan = planned.map_err(council_error)?;
        let resolution = state.newest_resolution().map_or(0, |newest| newest.number);

        let subject = lost_regions(&plan.lost);
        let glass = self.evaluate_break_glass(state, &subject, request.break_glass.as_deref());
        let glass = glass.map_err(council_error)?;
        let motion = self.motion(state, &request, &plan, resolution);
        if let Some(motion) = motion.map_err(council_error)? {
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

        let outlook = self.preview_with_all_survivors(&plan.lost).await?;
        let has_failed_over = |region: &RegionName| state.is_lost(region) && !state.relies_on(region);
        let is_done = named.iter().all(has_failed_over) && outlook.key_count() == 0;
        if is_done && !request.readmits && !request.retires && matches!(glass, BreakGlass::NotRequested) {
            return Err(council_error(CouncilError::Refused(format!(
                "resolution {} already declared {} lost, and no key is waiting for a primary: nothing is \
                 left to do",
                state.generation(),
                names(&named)
            ))));
        }

        let mut response = build_response(&outlook, plan.survivors(), resolution, request.list_keys);
        if request.dry_run {
            return Ok(response);
        }

        self.pass_resolution(&request, &plan, &glass, resolution).await?;
        if request.returns_early {
            let unfinished = self
                .await_primaries(&response.successors, EARLY_RETURN_AFTER)
                .await?;
            response.unfinished = (unfinished > 0).then_some(unfinished);
            response.resolution = self.newest_resolution_number().await?;
        } else {
            response.resolution = self.await_failover().await?;
        }
        Ok(response)
    }

    /// Asks the surviving regions which keys they could take over. Fails unless all of them respond.
    async fn preview_with_all_survivors(
        &self,
        lost: &[RegionName],
    ) -> Result<FailoverPreview, OperationError> {
        let deadline = Instant::now() + VOTING_TIMEOUT;
        let outlook = self.replication.preview_failover(lost, deadline).await;
        let outlook = outlook.map_err(council_error)?;
        if let Some(silent) = outlook.silent.first() {
            return Err(council_error(CouncilError::Refused(format!(
                "{silent} is unreachable: wait for it, or declare it lost too"
            ))));
        }
        Ok(outlook)
    }

    /// Has the council vote on the plan, and sends the resolution to the other regions. `seen` is the newest
    /// resolution at the time of planning.
    async fn pass_resolution(
        &self,
        request: &v1::PromoteAfterLossRequest,
        plan: &FailoverPlan,
        glass: &BreakGlass,
        seen: u64,
    ) -> Result<(), OperationError> {
        let decided = self.replication.resolve(
            |state| {
                let motion = self.motion(state, request, plan, seen)?;
                Ok(motion.map(|motion| glass.sign(motion)))
            },
            Instant::now() + VOTING_TIMEOUT,
        );
        decided.await.map_err(council_error)?;

        self.replication.broadcast_newest_resolution().await;
        Ok(())
    }

    /// Returns this node's view of each peer.
    pub(crate) fn peer_contacts(&self, state: &State) -> Vec<v1::PeerHealth> {
        state.peers().map(|peer| self.peer_contact(state, peer)).collect()
    }

    /// Returns this node's view of a region. One that is not paired has never responded.
    fn contact_of(&self, region: &RegionName) -> v1::PeerHealth {
        let state = &self.raft.view().state;
        let contact = state.peer(region).map(|peer| self.peer_contact(state, peer));
        contact.unwrap_or_default()
    }

    /// Whether a region has answered its last heartbeat. One that is too old counts: it exchanges nothing else with this
    /// region, but still serves its callers and changes its keys.
    pub(crate) fn is_running(&self, region: &RegionName) -> bool {
        Standing::of(&self.contact_of(region)).is_running
    }

    /// Whether a region runs, and can also exchange records with this one.
    pub(crate) fn can_take_part(&self, region: &RegionName) -> bool {
        self.is_running(region) && self.too_old(region).is_none()
    }

    fn too_old(&self, region: &RegionName) -> Option<String> {
        kms_diagnosis::too_old(&self.contact_of(region))
    }

    /// Fails unless the region is known not to run. A node that has just started has not received any
    /// heartbeat response yet, so it must first have tried for as long as a response would count.
    pub(crate) fn check_is_not_running(&self, region: &RegionName) -> Result<(), OperationError> {
        let is_known = self.replication.heartbeat(region).is_some_and(|last| {
            last.last_response_at.is_some() || last.silent_for >= Duration::from_millis(heartbeat::VALID_MS)
        });
        let text = if let Some(too_old) = self.too_old(region) {
            format!("{too_old}. To give up its replicas anyway, pass --although-it-answers")
        } else if self.is_running(region) {
            format!("{region} is reachable: delete the replicas there, or pass --although-it-answers")
        } else if is_known {
            return Ok(());
        } else {
            format!(
                "{region} may be reachable, because this node has only just started sending heartbeats: try \
                 again in 15 s, or pass --although-it-answers"
            )
        };
        Err(KmsError::Validation(text).into())
    }

    /// Builds the motion, provided that `seen` is still the newest resolution. Returns `None` if a newer
    /// resolution has already decided the same, and fails if it decided something else.
    fn motion(
        &self,
        state: &State,
        request: &v1::PromoteAfterLossRequest,
        plan: &FailoverPlan,
        seen: u64,
    ) -> Result<Option<Motion>, CouncilError> {
        let newest = state.newest_resolution();
        if let Some(newest) = newest.filter(|newest| newest.number > seen) {
            // Compare the members too: a resolution that declares the region lost but keeps its old
            // incarnation in the council has not readmitted it.
            let decided = &newest.motion;
            let has_same_losses = decided.lost == plan.lost && decided.order.len() == plan.order.len();
            if has_same_losses && decided.members == members_after(state, request)? {
                return Ok(None);
            }
            return refuse(format!(
                "resolution {} has passed in the meantime: run the command again",
                newest.number
            ));
        }

        Ok(Some(Motion {
            members: members_after(state, request)?,
            lost: plan.lost.clone(),
            order: plan.order.clone(),
            ..self.blank_motion(state, &request.reason)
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
        Ok(v1::SettleLossResponse {
            resolution: self.newest_resolution_number().await?,
        })
    }

    async fn newest_resolution_number(&self) -> Result<u64, OperationError> {
        let view = self.view().await?;
        Ok(view.state.newest_resolution().map_or(0, |newest| newest.number))
    }

    /// Waits until every orphan that can get a primary has one. Returns the number of the newest resolution.
    pub(crate) async fn await_failover(&self) -> Result<u64, OperationError> {
        let unfinished = self.await_primaries(&[], FAILOVER_TIMEOUT).await?;
        if unfinished > 0 {
            return Err(OperationError::Timeout(format!(
                "the resolution has passed, but failover has not finished for {}: `kmsctl disaster status` \
                 shows the progress and the unreachable regions",
                count(unfinished, "key")
            )));
        }
        self.newest_resolution_number().await
    }

    /// Waits for the failover for about `wait_max`. Returns the number of keys that are still failing over.
    /// That includes all keys of those `successors` that do not respond.
    async fn await_primaries(
        &self,
        successors: &[v1::Successor],
        wait_max: Duration,
    ) -> Result<u64, OperationError> {
        let deadline = Instant::now() + wait_max;
        loop {
            let orphans = self.count_orphans().await?;
            let unknown: u64 = successors
                .iter()
                .filter(|successor| {
                    orphans
                        .silent
                        .iter()
                        .any(|region| region.as_str() == successor.region)
                })
                .map(|successor| successor.keys)
                .sum();
            let unfinished = orphans.failing_over.max(unknown);
            if unfinished == 0 || Instant::now() >= deadline {
                return Ok(unfinished);
            }

            let interval = if unfinished > LARGE_FAILOVER_KEYS {
                LARGE_FAILOVER_POLL_INTERVAL
            } else {
                POLL_INTERVAL
            };
            tokio::time::sleep(interval).await;
        }
    }

    async fn count_orphans(&self) -> Result<OrphanCounts, OperationError> {
        let deadline = Instant::now() + VOTING_TIMEOUT;
        let counts = self.replication.count_orphans(deadline).await;
        counts.map_err(council_error)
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
        let orphans = self.count_orphans().await?;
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
            waiting: orphans.waiting,
            failing_over: Some(orphans.failing_over),
            silent: orphans.silent.iter().map(ToString::to_string).collect(),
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
                alone && state.is_lost(region) && reported < state.generation() && self.is_running(region)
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
    if !request.readmits {
        return Ok(members);
    }

    for entry in &mut members {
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

/// Builds the response, which predicts the region that takes over each key when successors are tried in
/// `order`.
fn build_response(
    outlook: &FailoverPreview,
    order: &[RegionName],
    resolution: u64,
    lists_keys: bool,
) -> v1::PromoteAfterLossResponse {
    let count_taken_by = |region: Option<&RegionName>| {
        let successors = outlook.successors(order);
        successors.filter(|(_, successor)| *successor == region).count() as u64
    };
    let successors = order.iter().map(|region| v1::Successor {
        region: region.to_string(),
        keys: count_taken_by(Some(region)),
    });
    let listed = outlook
        .successors(order)
        .take(if lists_keys { LISTED_KEYS_MAX } else { 0 });

    v1::PromoteAfterLossResponse {
        resolution,
        successors: successors.filter(|successor| successor.keys > 0).collect(),
        waiting: count_taken_by(None),
        approval: None,
        unfinished: None,
        keys: listed
            .map(|(key, successor)| v1::KeySuccession {
                key: key.to_string(),
                region: successor.map(ToString::to_string),
            })
            .collect(),
    }
}

fn names(regions: &BTreeSet<RegionName>) -> String {
    let names: Vec<&str> = regions.iter().map(RegionName::as_str).collect();
    names.join(", ")
}
