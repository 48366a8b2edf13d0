//! RefoundCouncil: re-forms the council after all or most regions were restored, so that no majority is left
//! to readmit them.

use std::collections::BTreeSet;

use super::break_glass::BreakGlass;
use super::failover::REACHABLE_WITHIN;
use crate::call::AdminCall;
use crate::council::{VOTING_TIMEOUT, council_error, member, own_name, refuse, region_name};
use kms_domain::State;
use kms_domain::council::validate_motion;
use kms_domain::model::council::{CouncilMember, Motion};
use kms_domain::vocabulary::RegionName;
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_replication::CouncilError;
use tokio::time::Instant;

/// The membership of the re-formed council.
struct RefoundPlan {
    /// All members, sorted by name. Restored regions appear with their current incarnation.
    members: Vec<CouncilMember>,
    /// The restored regions, sorted by name.
    founders: Vec<RegionName>,
    /// The order in which regions take over primary roles.
    order: Vec<RegionName>,
}

impl AdminCall {
    /// Re-forms the council from the restored regions, and waits until every key that can get a primary has
    /// one.
    pub(crate) async fn refound_council(
        &self,
        request: v1::RefoundCouncilRequest,
    ) -> Result<v1::RefoundCouncilResponse, OperationError> {
        let without = request.without.iter().map(|region| region_name(region));
        let without: BTreeSet<RegionName> = without.collect::<Result<_, _>>()?;
        let first = request.successor.as_deref().map(region_name).transpose()?;

        let view = self.view_after_first_heartbeats().await?;
        let plan = self.plan_refound(&view.state, &without, first.as_ref());
        let plan = plan.map_err(council_error)?;
        let response = build_response(&view.state, &plan);

        let names: Vec<&str> = plan.founders.iter().map(RegionName::as_str).collect();
        let subject = format!("refound-{}", names.join(","));
        // A dry run previews the break-glass form of the command, because no other form can succeed.
        let given = request.break_glass.as_deref().or(request.dry_run.then_some(""));
        let glass = self
            .evaluate_break_glass(&view.state, &subject, given)
            .map_err(council_error)?;
        if !matches!(glass, BreakGlass::NotRequested) {
            let motion = self.motion_to_refound(&view.state, &plan, &request.reason);
            validate_motion(&view.state, &glass.preview(motion))?;
        }

        if request.dry_run {
            return Ok(response);
        }
        let glass = match glass {
            BreakGlass::Approval(approval) => {
                return Ok(v1::RefoundCouncilResponse {
                    approval: Some(approval),
                    ..response
                });
            }
            BreakGlass::NotRequested => {
                let text =
                    "re-forming the council needs two operators: the first one must pass --break-glass";
                return Err(council_error(CouncilError::Refused(text.to_owned())));
            }
            broken => broken,
        };

        let build_motion = |state: &State| {
            // Another call may have re-formed the council in the meantime.
            Ok(state
                .may_reform_council()
                .then(|| glass.sign(self.motion_to_refound(state, &plan, &request.reason))))
        };
        let decided = self
            .replication
            .resolve(build_motion, Instant::now() + VOTING_TIMEOUT);
        decided.await.map_err(council_error)?;
        self.replication.broadcast_newest_resolution().await;

        let resolution = self.await_failover().await?;
        Ok(v1::RefoundCouncilResponse {
            resolution,
            ..response
        })
    }

    /// Validates the request, and computes the new membership.
    fn plan_refound(
        &self,
        state: &State,
        without: &BTreeSet<RegionName>,
        first: Option<&RegionName>,
    ) -> Result<RefoundPlan, CouncilError> {
        let own = own_name(state)?;
        if !state.may_reform_council() {
            return refuse(format!(
                "cannot re-form the council: {own} was not restored, or is already a member in its current \
                 incarnation"
            ));
        }

        let (members, founders) = self.members_and_founders(state, own, without)?;

        let mut order: Vec<RegionName> = members.iter().map(|member| member.region.clone()).collect();
        order.sort_by_key(|region| {
            (
                !founders.contains(region),
                Some(region) != first,
                state.is_witness(region),
                region.clone(),
            )
        });
        if let Some(first) = first.filter(|first| order.first() != Some(first)) {
            return refuse(format!(
                "{first} cannot be the successor: it was not restored, or is not a known region"
            ));
        }

        Ok(RefoundPlan {
            members,
            founders,
            order,
        })
    }

    /// Returns the members of the re-formed council, and those of them that were restored.
    fn members_and_founders(
        &self,
        state: &State,
        own: &RegionName,
        without: &BTreeSet<RegionName>,
    ) -> Result<(Vec<CouncilMember>, Vec<RegionName>), CouncilError> {
        let before = state.council();
        let mut names: Vec<&RegionName> = match before {
            [] => state.peers().map(|peer| &peer.name).chain([own]).collect(),
            before => before.iter().map(|member| &member.region).collect(),
        };
        names.sort();

        let mut members = Vec::new();
        let mut founders = Vec::new();
        for region in names {
            let former = before.iter().find(|member| member.region == *region);
            let paired = member(state, region);
            // An excluded region may have been recreated without a backup. It keeps its old incarnation in
            // the council, so it does not count as restored.
            // A witness may still run, because it has nothing that the restored regions missed.
            let is_left_out =
                without.contains(region) && (paired.as_ref().ok() != former || state.is_witness(region));
            let current = match former {
                Some(former) if is_left_out => former.clone(),
                _ => paired?,
            };

            let is_restored = former != Some(&current);
            if state.is_witness(region) && !is_restored && !is_left_out {
                return refuse(format!(
                    "the witness {region} was not restored: restore it too, or pass `--without {region}`"
                ));
            }
            if !is_left_out {
                self.check_founder(region, region == own, is_restored, without)?;
            }

            if is_restored {
                founders.push(region.clone());
            }
            members.push(current);
        }
        Ok((members, founders))
    }

    /// Fails if a restored region is unreachable, if a region that was not restored is still running, or if
    /// one is missing and not listed in `without`.
    fn check_founder(
        &self,
        region: &RegionName,
        is_own: bool,
        is_restored: bool,
        without: &BTreeSet<RegionName>,
    ) -> Result<(), CouncilError> {
        if is_own {
            return Ok(());
        }
        let greeting = self.replication.heartbeat(region);
        let recent = greeting
            .filter(|greeting| greeting.last_response_at.is_some() && greeting.silent_for < REACHABLE_WITHIN);
        match (is_restored, recent) {
            (_, Some(greeting)) if greeting.problem.is_some() => refuse(greeting.problem.unwrap_or_default()),
            (true, Some(_)) => Ok(()),
            (true, None) => refuse(format!("{region} was restored but is unreachable: wait for it")),
            (false, Some(_)) => refuse(format!(
                "{region} is still running and has the changes that the restored regions missed: readmit \
                 them from there, one at a time (`kmsctl --context {region} disaster readmit REGION \
                 --break-glass`)"
            )),
            (false, None) if without.contains(region) => Ok(()),
            (false, None) => refuse(format!(
                "{region} was not restored yet: restore it and pair it with the others, or pass \
                 `--without {region}`"
            )),
        }
    }

    fn motion_to_refound(&self, state: &State, plan: &RefoundPlan, reason: &str) -> Motion {
        Motion {
            members: plan.members.clone(),
            lost: plan.members.iter().map(|member| member.region.clone()).collect(),
            order: plan.order.clone(),
            founders: plan.founders.clone(),
            ..self.blank_motion(state, reason)
        }
    }
}

fn build_response(state: &State, plan: &RefoundPlan) -> v1::RefoundCouncilResponse {
    let regions = plan.order.iter().map(|region| v1::RestoredRegion {
        region: region.to_string(),
        restored: plan.founders.contains(region),
    });
    v1::RefoundCouncilResponse {
        resolution: state.newest_resolution().map_or(0, |newest| newest.number),
        regions: regions.collect(),
        approval: None,
    }
}
