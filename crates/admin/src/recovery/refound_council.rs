//! RefoundCouncil: re-forms the council after all or most regions were restored, so that no majority is left
//! to readmit them.

use std::collections::BTreeSet;

use super::break_glass::BreakGlass;
use crate::call::AdminCall;
use crate::council::{VOTING_TIMEOUT, council_error, member, own_name, refuse, region_name};
use kms_diagnosis::check_founders;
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

        let listed = Vec::from_iter(without.iter().map(ToString::to_string));
        check_founders(&self.peer_contacts(state), &listed).or_else(refuse)?;
        let (members, founders) = Self::members_and_founders(state, own, without)?;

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
            // An excluded region may have been recreated without a backup. It keeps its old incarnation in
            // the council, so it does not count as restored.
            let current = match former {
                Some(former) if without.contains(region) && region != own => former.clone(),
                _ => member(state, region)?,
            };

            if former != Some(&current) {
                founders.push(region.clone());
            }
            members.push(current);
        }
        Ok((members, founders))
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
