//! Checks a request for a failover, and decides which regions are lost and which ones succeed them.

use std::collections::BTreeSet;

use super::{members_after, names};
use crate::call::AdminCall;
use crate::council::{own_name, refuse};
use kms_domain::State;
use kms_domain::feature_level::{IAM_LEVEL, LOSS_LEVEL, READMISSION_LEVEL, RETIREMENT_LEVEL};
use kms_domain::model::council::CouncilMember;
use kms_domain::recovery::FenceReason;
use kms_domain::vocabulary::RegionName;
use kms_proto::admin::v1;
use kms_replication::CouncilError;

/// The lost regions, and the order in which regions take over their primary roles.
pub(super) struct FailoverPlan {
    pub(super) lost: Vec<RegionName>,
    /// The members of the council, except those that retire. The lost ones come last.
    pub(super) order: Vec<RegionName>,
}

impl FailoverPlan {
    /// Returns the regions that are not lost, in the order of succession.
    pub(super) fn survivors(&self) -> &[RegionName] {
        &self.order[..self.order.partition_point(|region| !self.lost.contains(region))]
    }
}

impl AdminCall {
    /// Validates the request, and computes the lost regions and the order of their successors.
    pub(super) fn plan(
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

        let planner = Planner {
            call: self,
            state,
            request,
            named,
            members: &members_after(state, request)?,
            own: own_name(state)?,
            level,
        };
        planner.check_own_region()?;
        planner.check_named_regions()?;
        planner.check_request_is_current()?;
        planner.check_retirement_level()?;

        let lost = planner.lost_regions()?;
        let order = planner.order_of_succession(&lost, first)?;
        planner.check_successor_level(&lost, &order)?;

        Ok(FailoverPlan {
            lost: lost.into_iter().cloned().collect(),
            order,
        })
    }
}

/// A request for a failover, and what is needed to check it.
struct Planner<'a> {
    call: &'a AdminCall,
    state: &'a State,
    request: &'a v1::PromoteAfterLossRequest,
    /// The regions that the request declares lost, or readmits.
    named: &'a BTreeSet<RegionName>,
    /// The council's members after the resolution.
    members: &'a [CouncilMember],
    own: &'a RegionName,
    /// This region's feature level.
    level: u32,
}

impl Planner<'_> {
    /// Fails if this region may not propose a failover.
    fn check_own_region(&self) -> Result<(), CouncilError> {
        let Self { state, own, .. } = *self;
        if let Err(error) = state.check_not_witness(own) {
            return refuse(error.to_string());
        }
        if state.dismissed_by().is_some() {
            return refuse(format!("{own} was dismissed from the council and cannot vote"));
        }
        if state.fence_reason() == Some(FenceReason::NewIncarnation) {
            return refuse(format!(
                "{own} is fenced and cannot vote: {}",
                FenceReason::NewIncarnation
            ));
        }
        Ok(())
    }

    /// Fails unless the named regions are other members or former members, to which the request can apply.
    fn check_named_regions(&self) -> Result<(), CouncilError> {
        let Self {
            state,
            request,
            named,
            members,
            own,
            level,
            ..
        } = *self;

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
        if request.readmits && request.retires {
            return refuse("a region cannot be both readmitted and retired".into());
        }

        let is_known = |region: &RegionName| {
            state.is_member(region) || (!request.readmits && state.is_former_member(region))
        };
        if let Some(non_member) = named.iter().find(|region| !is_known(region)) {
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
        Ok(())
    }

    /// Fails if a resolution has passed since the operator saw the plan, or if a named region is unexpectedly
    /// reachable.
    fn check_request_is_current(&self) -> Result<(), CouncilError> {
        let Self { state, request, .. } = *self;
        let newest = state.newest_resolution().map_or(0, |newest| newest.number);
        if request.expected_resolution.is_some_and(|seen| seen != newest) {
            return refuse(format!(
                "resolution {newest} has passed since the plan was shown: run the command again"
            ));
        }

        let may_be_reachable = request.although_it_answers || request.readmits;
        if let Some(region) = self.named.iter().find(|region| self.call.is_reachable(region))
            && !may_be_reachable
        {
            return refuse(format!(
                "{region} is reachable: move its keys with `kmsctl promote`, or pass --although-it-answers"
            ));
        }
        Ok(())
    }

    /// Whether the resolution retires a region. A member keeps retiring unless the request names it.
    fn retires(&self, region: &RegionName) -> bool {
        if self.named.contains(region) {
            self.request.retires || !self.state.is_member(region)
        } else {
            self.state.is_retiring(region)
        }
    }

    /// Fails if the request retires a region, and a remaining member would let that region return.
    fn check_retirement_level(&self) -> Result<(), CouncilError> {
        let Some(retired) = self.named.iter().find(|region| self.retires(region)) else {
            return Ok(());
        };

        let is_lacking = |region: &&RegionName| {
            let remains = !self.named.contains(*region) && !self.state.is_lost(region);
            remains && self.level_of(region) < Some(RETIREMENT_LEVEL)
        };
        let mut regions = self.members.iter().map(|member| &member.region);
        match regions.find(is_lacking) {
            Some(lacking) => refuse(format!(
                "cannot retire {retired} until {lacking} reports feature level {RETIREMENT_LEVEL}: upgrade it, and \
                 run `kmsctl region raise-feature-level` there"
            )),
            None => Ok(()),
        }
    }

    fn level_of(&self, region: &RegionName) -> Option<u32> {
        if region == self.own {
            Some(self.level)
        } else {
            self.call.replication.feature_level(region)
        }
    }

    /// Returns the regions that the resolution declares lost. With break-glass, those are all but this one.
    /// Without it, a majority must be left.
    fn lost_regions(&self) -> Result<BTreeSet<&RegionName>, CouncilError> {
        let Self { state, members, .. } = *self;
        // A resolution lists all lost regions, including those that were lost earlier and have not returned.
        let already_lost = members.iter().map(|member| &member.region);
        let already_lost = already_lost.filter(|region| state.is_lost(region));
        let mut lost: BTreeSet<&RegionName> = already_lost.chain(self.named).collect();

        if self.request.break_glass.is_some() {
            self.check_break_glass_is_needed(&lost)?;
            lost.extend(self.other_members());
            return Ok(lost);
        }

        let up = members
            .iter()
            .filter(|member| !lost.contains(&member.region))
            .count();
        let is_majority = up * 2 > members.len();
        let retires_one_of_two = members.len() == 2 && lost.iter().all(|region| self.retires(region));
        if !is_majority && !retires_one_of_two {
            return refuse(format!(
                "only {up} of {} regions would be left, which is not a majority: wait until another region \
                 is reachable, or see --break-glass",
                members.len()
            ));
        }
        Ok(lost)
    }

    fn check_break_glass_is_needed(&self, lost: &BTreeSet<&RegionName>) -> Result<(), CouncilError> {
        // A majority does not rule out break-glass during a split brain: only a break-glass resolution
        // overrides conflicting resolutions.
        let unsettled = self.call.unsettled(self.state);
        let is_settled = !self
            .named
            .iter()
            .any(|region| unsettled.contains(&region.to_string()));

        let answering = self
            .other_members()
            .filter(|region| !lost.contains(region) && self.call.is_reachable(region));
        let is_majority = (answering.count() + 1) * 2 > self.members.len();
        if is_majority && is_settled {
            return refuse("a majority of regions is reachable: omit --break-glass".into());
        }
        Ok(())
    }

    fn other_members(&self) -> impl Iterator<Item = &RegionName> {
        let regions = self.members.iter().map(|member| &member.region);
        regions.filter(|region| *region != self.own)
    }

    /// Orders the members: the operator's choice `first`, the other survivors with the witnesses last, and
    /// then the lost regions.
    fn order_of_succession(
        &self,
        lost: &BTreeSet<&RegionName>,
        first: Option<&RegionName>,
    ) -> Result<Vec<RegionName>, CouncilError> {
        let mut order: Vec<RegionName> = self.members.iter().map(|member| member.region.clone()).collect();
        order.retain(|region| !self.retires(region));
        order.sort_by_key(|region| {
            (
                lost.contains(region),
                Some(region) != first,
                self.state.is_witness(region),
                region.clone(),
            )
        });

        if let Some(first) = first.filter(|first| order.first() != Some(first)) {
            return refuse(format!(
                "{first} cannot be the successor: it is lost, or is not a member of the council"
            ));
        }
        Ok(order)
    }

    fn check_successor_level(
        &self,
        lost: &BTreeSet<&RegionName>,
        order: &[RegionName],
    ) -> Result<(), CouncilError> {
        let up = order
            .iter()
            .filter(|region| !lost.contains(region) && !self.state.is_witness(region));
        check_successor(up.map(|region| (region, self.level_of(region))))
    }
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
        let old = Some(IAM_LEVEL - 1);
        let new = Some(IAM_LEVEL);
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
