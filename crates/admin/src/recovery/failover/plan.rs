//! Checks a request for a failover, and decides which regions are lost and which ones succeed them.

use std::collections::BTreeSet;

use super::{members_after, names};
use crate::call::AdminCall;
use crate::council::{own_name, refuse};
use kms_diagnosis::LossProposal;
use kms_domain::State;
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
        let planner = Planner {
            call: self,
            state,
            request,
            named,
            members: &members_after(state, request)?,
            own: own_name(state)?,
        };
        planner.check_own_region()?;
        planner.check_named_regions()?;
        planner.check_request_is_current()?;
        planner.check_votes()?;
        planner.check_retirement()?;

        let lost = planner.lost_regions();
        let order = planner.order_of_succession(&lost, first)?;
        planner.check_successor_has_responded(&lost, &order)?;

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
            ..
        } = *self;

        if request.readmits && named.len() != 1 {
            return refuse("readmit one region at a time".into());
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
                 still fenced, run `kmsctl recover`, or `kmsctl disaster readmit` with --again",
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

    /// Fails if a resolution has passed since the operator saw the plan.
    fn check_request_is_current(&self) -> Result<(), CouncilError> {
        let Self { state, request, .. } = *self;
        let newest = state.newest_resolution().map_or(0, |newest| newest.number);
        if request.expected_resolution.is_some_and(|seen| seen != newest) {
            return refuse(format!(
                "resolution {newest} has passed since the plan was shown: run the command again"
            ));
        }
        Ok(())
    }

    /// Fails if a named region unexpectedly works, if the others cannot decide, or if they need no break-glass to.
    fn check_votes(&self) -> Result<(), CouncilError> {
        let Self {
            call, state, request, ..
        } = *self;
        let named = Vec::from_iter(self.named.iter().map(ToString::to_string));
        let lost = self.lost_regions();

        let proposal = LossProposal {
            named: &named,
            members: self.members.len(),
            although_it_answers: request.although_it_answers || request.readmits,
            breaks_glass: request.break_glass.is_some(),
            has_split_brain: call.unsettled(state).iter().any(|region| named.contains(region)),
            retires_one_of_two: self.members.len() == 2 && lost.iter().all(|region| self.retires(region)),
        };
        proposal.check(&call.peer_contacts(state)).or_else(refuse)
    }

    /// The other members that are neither lost nor named in the request.
    fn remaining_members(&self) -> impl Iterator<Item = &RegionName> {
        self.other_members()
            .filter(|region| !self.named.contains(*region) && !self.state.is_lost(region))
    }

    /// Whether the resolution retires a region. A member keeps retiring unless the request names it.
    fn retires(&self, region: &RegionName) -> bool {
        if self.named.contains(region) {
            self.request.retires || !self.state.is_member(region)
        } else {
            self.state.is_retiring(region)
        }
    }

    /// Fails if the request retires a region before every remaining member has responded. One that is too old would
    /// let that region return.
    fn check_retirement(&self) -> Result<(), CouncilError> {
        let Some(retired) = self.named.iter().find(|region| self.retires(region)) else {
            return Ok(());
        };
        let Some(silent) = self
            .remaining_members()
            .find(|region| !self.has_responded(region))
        else {
            return Ok(());
        };

        refuse(self.call.too_old(silent).unwrap_or_else(|| {
            format!(
                "cannot retire {retired} until {silent} has responded to this node: try again in 10 s, or declare \
                 it lost first"
            )
        }))
    }

    fn has_responded(&self, region: &RegionName) -> bool {
        region == self.own || self.call.replication.has_responded(region)
    }

    /// Returns the regions that the resolution declares lost. With break-glass, those are all but this one.
    fn lost_regions(&self) -> BTreeSet<&RegionName> {
        // A resolution lists all lost regions, including those that were lost earlier and have not returned.
        let breaks_glass = self.request.break_glass.is_some();
        let members = self.members.iter().map(|member| &member.region);
        let lost =
            members.filter(|region| self.state.is_lost(region) || (breaks_glass && *region != self.own));
        lost.chain(self.named).collect()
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

    fn check_successor_has_responded(
        &self,
        lost: &BTreeSet<&RegionName>,
        order: &[RegionName],
    ) -> Result<(), CouncilError> {
        let up = order
            .iter()
            .filter(|region| !lost.contains(region) && !self.state.is_witness(region));
        check_successor(up.map(|region| (region, self.has_responded(region))))
    }
}

/// Rejects a first successor that has not responded while a later one has. It may be down, or too old to take over
/// the accounts. `up` lists the surviving regions in successor order, each with whether it has responded.
fn check_successor<'a>(mut up: impl Iterator<Item = (&'a RegionName, bool)>) -> Result<(), CouncilError> {
    let Some((successor, false)) = up.next() else {
        return Ok(());
    };
    match up.find(|(_, has_responded)| *has_responded) {
        Some((other, _)) => refuse(format!(
            "{successor} has not responded to this node yet: try again in 10 s, declare it lost too, or pass \
             --to {other}"
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_successor_is_rejected_if_another_has_responded() {
        let regions: [RegionName; 2] = ["eu-west-1", "us-east-1"].map(|name| name.parse().unwrap());
        for (responses, inherits) in [
            ([true, false], true),
            ([false, false], true),
            ([false, true], false),
        ] {
            assert_eq!(
                check_successor(regions.iter().zip(responses)).is_ok(),
                inherits,
                "{responses:?}"
            );
        }
    }
}
