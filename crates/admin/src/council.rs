//! Admin calls that form the council, change its membership and describe it.

use std::time::Duration;

use crate::call::AdminCall;
use crate::convert::time;
use crate::recovery::break_glass::BreakGlass;
use kms_domain::council::dismissed_incarnation_message;
use kms_domain::model::council::{CouncilMember, Motion};
use kms_domain::vocabulary::RegionName;
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_replication::CouncilError;
use tokio::time::Instant;

/// The timeout for collecting the votes of other regions.
pub(crate) const VOTING_TIMEOUT: Duration = Duration::from_secs(15);

impl AdminCall {
    /// Forms the council from this region and all paired regions. Does nothing if the council already has
    /// exactly these members.
    pub(crate) async fn form_council(
        &self,
        request: v1::FormCouncilRequest,
    ) -> Result<v1::FormCouncilResponse, OperationError> {
        self.decide(&request.reason, |state| {
            let peers = state.peers().map(|peer| &peer.name);
            let members = peers
                .chain([own_name(state)?])
                .map(|region| member(state, region));
            let members = members.collect::<Result<Vec<_>, _>>()?;
            match state.council() {
                [] => Ok(Some(members)),
                formed if same_members(formed, &members) => Ok(None),
                formed => refuse(format!(
                    "the council already exists, with members {}: use `kmsctl council admit` or \
                     `kmsctl council dismiss` to change them",
                    names(formed)
                )),
            }
        })
        .await?;
        let council = Some(self.council().await?);
        Ok(v1::FormCouncilResponse { council })
    }

    /// Adds a paired region to the council.
    pub(crate) async fn admit_to_council(
        &self,
        request: v1::AdmitToCouncilRequest,
    ) -> Result<v1::AdmitToCouncilResponse, OperationError> {
        let region = region_name(&request.region)?;
        self.decide(&request.reason, |state| {
            let admitted = member(state, &region)?;
            let mut members = current_members(state)?.to_vec();
            if members.contains(&admitted) {
                return Ok(None);
            }
            if state.was_dismissed_while_lost(&admitted) {
                return refuse(dismissed_incarnation_message(&region));
            }
            if members.iter().any(|member| member.region == region) {
                return refuse(format!(
                    "an earlier incarnation of {region} is a member of the council: if the region was \
                     restored, run `kmsctl disaster readmit {region}`; if it is empty, dismiss it first \
                     (`kmsctl council dismiss {region}`)"
                ));
            }
            members.push(admitted);
            Ok(Some(members))
        })
        .await?;
        let council = Some(self.council().await?);
        Ok(v1::AdmitToCouncilResponse { council })
    }

    /// Removes a region from the council. With break-glass, this also removes every lost region.
    pub(crate) async fn dismiss_from_council(
        &self,
        request: v1::DismissFromCouncilRequest,
    ) -> Result<v1::DismissFromCouncilResponse, OperationError> {
        let region = region_name(&request.region)?;
        let view = self.view_after_first_heartbeats().await?;
        self.check_manages_nothing(&view.state, &region).await?;

        let subject = format!("dismiss-{region}");
        let glass = self.evaluate_break_glass(&view.state, &subject, request.break_glass.as_deref());
        let glass = glass.map_err(council_error)?;
        if let BreakGlass::Approval(approval) = glass {
            return Ok(v1::DismissFromCouncilResponse {
                council: None,
                approval: Some(approval),
            });
        }

        self.check_dismisses_no_reachable_region(&view.state, &glass)
            .map_err(council_error)?;

        // Break-glass dismisses only regions that are lost and unreachable.
        let retires = request.break_glass.is_none() && self.dismissal_retires(&view.state, &region)?;
        if retires {
            Box::pin(self.prepare_dismissal(&region, &request)).await?;
        }

        self.decide_by(&request.reason, &glass, |state| {
            let members = current_members(state)?;
            // Without a majority, dismiss all lost regions at once: they could not vote on the next
            // dismissal.
            let is_dismissed = |member: &CouncilMember| {
                let is_lost = matches!(glass, BreakGlass::Approved(_)) && state.is_lost(&member.region);
                member.region == region || is_lost
            };
            let left: Vec<CouncilMember> = members
                .iter()
                .filter(|member| !is_dismissed(member))
                .cloned()
                .collect();
            if left.is_empty() {
                return refuse(format!("cannot dismiss {region}: it is the last member"));
            }
            Ok((left.len() < members.len()).then_some(left))
        })
        .await?;

        if retires {
            self.finish_retirement(&region, &request.reason).await?;
        }

        let council = Some(self.council().await?);
        Ok(v1::DismissFromCouncilResponse {
            council,
            approval: None,
        })
    }

    /// Fails if break-glass would also dismiss a lost region that is still running.
    fn check_dismisses_no_reachable_region(
        &self,
        state: &State,
        glass: &BreakGlass,
    ) -> Result<(), CouncilError> {
        let mut regions = current_members(state)?.iter().map(|member| &member.region);
        let reachable = regions.find(|region| state.is_lost(region) && self.is_running(region));
        if let (Some(reachable), BreakGlass::Approved(_)) = (reachable, glass) {
            return refuse(format!(
                "{reachable} would also be dismissed, but it is reachable: resolve the split brain first \
                 (`kmsctl disaster settle`)"
            ));
        }
        Ok(())
    }

    /// Describes the council as this region knows it.
    pub(crate) async fn get_council(
        &self,
        _: v1::GetCouncilRequest,
    ) -> Result<v1::GetCouncilResponse, OperationError> {
        let council = Some(self.council().await?);
        Ok(v1::GetCouncilResponse { council })
    }

    /// Proposes the membership that `members` computes from the state, for a majority vote. Proposes nothing
    /// if `members` returns `None`.
    async fn decide(
        &self,
        reason: &str,
        members: impl Fn(&State) -> Result<Option<Vec<CouncilMember>>, CouncilError>,
    ) -> Result<(), OperationError> {
        self.decide_by(reason, &BreakGlass::NotRequested, members).await
    }

    /// Like `decide`, but an approved `glass` lets two operators decide in place of a majority.
    async fn decide_by(
        &self,
        reason: &str,
        glass: &BreakGlass,
        members: impl Fn(&State) -> Result<Option<Vec<CouncilMember>>, CouncilError>,
    ) -> Result<(), OperationError> {
        let build_motion = |state: &State| {
            let members = members(state)?;
            Ok(members.map(|mut members| {
                members.sort_by(|a, b| a.region.cmp(&b.region));
                glass.sign(Motion {
                    members,
                    ..self.blank_motion(state, reason)
                })
            }))
        };
        let decided = self
            .replication
            .resolve(build_motion, Instant::now() + VOTING_TIMEOUT);
        decided.await.map_err(council_error)?;
        self.replication.broadcast_newest_resolution().await;
        Ok(())
    }

    /// A motion of this call's operator that changes nothing. Every other motion starts from it.
    pub(crate) fn blank_motion(&self, state: &State, reason: &str) -> Motion {
        Motion {
            previous: state.newest_resolution().map_or([0; 32], |newest| newest.digest),
            members: state.council().to_vec(),
            reason: reason.to_owned(),
            operator: self.operator().to_owned(),
            time: self.clock.now(),
            lost: Vec::new(),
            order: Vec::new(),
            consents: Vec::new(),
            second_operator: None,
            founders: Vec::new(),
            failback: None,
        }
    }

    async fn council(&self) -> Result<v1::Council, OperationError> {
        let view = self.view().await?;
        let state = &view.state;
        let members = state.council();
        let next = state.newest_resolution().map_or(0, |newest| newest.number) + 1;
        let voted = state.ballot(next).and_then(|ballot| ballot.voted.as_ref());

        let mut council = v1::Council {
            members: members
                .iter()
                .map(|member| self.describe_member(state, member))
                .collect(),
            votes_needed: u32::try_from(members.len() / 2 + 1).unwrap_or(u32::MAX),
            unfinished: voted.map(|voted| describe_motion(&voted.motion)),
            ..Default::default()
        };

        if let Some(newest) = state.newest_resolution() {
            council.resolution = newest.number;
            council.reason.clone_from(&newest.motion.reason);
            council.operator.clone_from(&newest.motion.operator);
            council.time = Some(time(newest.motion.time));
        }
        Ok(council)
    }

    fn describe_member(&self, state: &State, member: &CouncilMember) -> v1::CouncilMember {
        let own = state.region().is_some_and(|region| region.name == member.region);
        let greeting = self.replication.heartbeat(&member.region);
        let current = self::member(state, &member.region).ok();
        let problem = match current {
            None => Some("it is not paired with this region".to_owned()),
            Some(current) if current != *member => Some(
                "it has a new incarnation: if it was restored, run `kmsctl disaster readmit`; if it is \
                 empty, dismiss it and admit it again"
                    .to_owned(),
            ),
            Some(_) => greeting.as_ref().and_then(|greeting| greeting.problem.clone()),
        };
        v1::CouncilMember {
            region: member.region.to_string(),
            incarnation: member.incarnation.to_string(),
            last_heard_ms: if own {
                None
            } else {
                greeting.map(|greeting| u64::try_from(greeting.silent_for.as_millis()).unwrap_or(u64::MAX))
            },
            problem,
        }
    }
}

fn describe_motion(motion: &Motion) -> String {
    if motion.failback.is_some() {
        return format!("{}: {}", motion.operator, motion.reason);
    }

    let lost: Vec<&str> = motion.lost.iter().map(RegionName::as_str).collect();
    let lost = if lost.is_empty() {
        String::new()
    } else {
        format!("; declared lost: {}", lost.join(", "))
    };
    format!(
        "{}: the members are {}{lost}",
        motion.operator,
        names(&motion.members)
    )
}

pub(crate) fn council_error(error: CouncilError) -> OperationError {
    match error {
        CouncilError::Refused(text) => KmsError::Validation(text).into(),
        CouncilError::TooFewVotes(text) => KmsError::IdentityConflict(text).into(),
    }
}

pub(crate) fn refuse<T>(text: String) -> Result<T, CouncilError> {
    Err(CouncilError::Refused(text))
}

pub(crate) fn region_name(text: &str) -> Result<RegionName, OperationError> {
    let name = text.parse();
    name.map_err(|error| KmsError::Validation(format!("region {text:?}: {error}")).into())
}

pub(crate) fn own_name(state: &State) -> Result<&RegionName, CouncilError> {
    match state.region() {
        Some(region) => Ok(&region.name),
        None => refuse("the region is not bootstrapped".into()),
    }
}

/// Returns the member entry for the current incarnation of this region or of a paired region.
pub(crate) fn member(state: &State, region: &RegionName) -> Result<CouncilMember, CouncilError> {
    let own = state.region().filter(|own| own.name == *region);
    let own = own.map(|own| (own.incarnation, own.signing_public));
    let peer = || {
        state
            .peer(region)
            .map(|peer| (peer.incarnation, peer.signing_public))
    };
    match own.or_else(peer) {
        Some((incarnation, signing_public)) => Ok(CouncilMember {
            region: region.clone(),
            incarnation,
            signing_public,
        }),
        None => refuse(format!(
            "{region} is not paired with this region: run `kmsctl region pair`"
        )),
    }
}

/// Returns the council's members. Fails if there is no council or this region is not a member.
pub(crate) fn current_members(state: &State) -> Result<&[CouncilMember], CouncilError> {
    match state.council() {
        [] => refuse(
            "there is no council yet: run `kmsctl council form` while all regions are reachable".into(),
        ),
        _ if !state.is_council_member() => {
            refuse("this region is not a member of the council: run the command in a region that is".into())
        }
        members => Ok(members),
    }
}

fn same_members(formed: &[CouncilMember], wanted: &[CouncilMember]) -> bool {
    formed.len() == wanted.len() && wanted.iter().all(|member| formed.contains(member))
}

fn names(members: &[CouncilMember]) -> String {
    let names: Vec<&str> = members.iter().map(|member| member.region.as_str()).collect();
    names.join(", ")
}
