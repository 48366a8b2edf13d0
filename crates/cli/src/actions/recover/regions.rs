//! Takes one step. Those that involve the council or other regions use the same actions as the single
//! commands.

use std::time::Duration;

use kms_diagnosis::{Action, Decision, Step};
use kms_proto::admin::v1::{
    FormCouncilRequest, GetRegionIdentityRequest, LiftFenceRequest, ListRegionPairsRequest,
    PairRegionRequest, PromoteAfterLossRequest, RefoundCouncilRequest, RemakeReplicasRequest,
    SettleLostRevocationsRequest,
};
use kms_text::count;

use super::{Operator, Recovery};
use crate::actions::audit::trails;
use crate::actions::council::get_council;
use crate::actions::failover::{self, PROMOTION_TIMEOUT};
use crate::actions::rolled_back::{self, Keys};
use crate::actions::{disputes, failback, lost_revocations};
use crate::approval::approval_instructions;
use crate::connection::Repeat;
use crate::failure::Failure;
use crate::session::TIMEOUT;
use crate::sites::survey::{Site, Survey};

/// The time limit for recreating replicas, which takes a log entry for every few hundred keys.
const REMAKE_TIMEOUT: Duration = Duration::from_secs(120);

impl<O: Operator> Recovery<'_, O> {
    pub(super) async fn take(&mut self, survey: &Survey, step: &Step) -> Result<(), Failure> {
        let site = |name: &str| survey.site(step, name);
        let own = || site(&step.region);

        match &step.action {
            Action::Unseal => self.unseal(own()?).await,
            Action::Restore { node_id } => Box::pin(self.restore(survey, step, *node_id)).await,
            Action::CreateWitness => Box::pin(self.create_witness(survey, step)).await,
            Action::AddNode { node_id } => Box::pin(self.add_node(survey, step, *node_id)).await,
            Action::ApplyRevocations => apply_revocations(own()?).await,
            Action::Pair { with } => {
                self.require_approvals(survey, step, None).await?;
                pin(own()?, site(with)?).await?;
                pin(site(with)?, own()?).await
            }
            Action::FormCouncil { by } => {
                let request = FormCouncilRequest {
                    reason: self.choices.reason.clone(),
                };
                let connection = site(by)?.session.admin_here(PROMOTION_TIMEOUT)?;
                connection.call(request).await.map(drop)
            }
            Action::Readmit { by } => {
                let is_member = is_member_without_readmission(own()?, site(by)?).await?;
                if is_member {
                    self.operator.accept_late_council(&step.region)?;
                }
                let request = PromoteAfterLossRequest {
                    lost: vec![step.region.clone()],
                    readmits: true,
                    although_it_answers: is_member,
                    ..Default::default()
                };
                self.declare_lost(step, site(by)?, request).await
            }
            Action::FailOver { lost, to } => {
                let request = PromoteAfterLossRequest {
                    lost: lost.clone(),
                    although_it_answers: step.decision == Some(Decision::StillServing),
                    ..Default::default()
                };
                self.declare_lost(step, site(to)?, request).await
            }
            Action::Refound { without } => self.refound(own()?, without).await,
            Action::Unfence => {
                let connection = own()?.session.admin_here(TIMEOUT)?;
                connection.call(LiftFenceRequest::default()).await.map(drop)
            }
            Action::FailBack { from } => self.fail_back(site(from)?, &step.region).await,
            Action::Finish { has_replicas } => Box::pin(self.finish(survey, step, *has_replicas)).await,
            Action::AdoptChanges => self.adopt_changes(own()?).await,
            Action::SettleDisputes => self.settle_disputes(own()?).await,
            Action::Wait | Action::ByHand => Ok(()),
        }
    }

    /// Has `site` propose a failover or a readmission, with itself as the successor.
    async fn declare_lost(
        &self,
        step: &Step,
        site: &Site,
        request: PromoteAfterLossRequest,
    ) -> Result<(), Failure> {
        let request = PromoteAfterLossRequest {
            reason: self.choices.reason.clone(),
            successor: Some(site.name.clone()),
            expected_resolution: site.health().map(|health| health.council_resolution),
            break_glass: (step.decision == Some(Decision::BreakGlass)).then(|| self.break_glass()),
            ..request
        };
        let response = Box::pin(failover::promote(
            &site.session,
            request,
            &mut self.operator.notifier(),
        ))
        .await?;
        await_second_operator(response.approval.as_deref())
    }

    async fn refound(&self, site: &Site, without: &[String]) -> Result<(), Failure> {
        let request = RefoundCouncilRequest {
            reason: self.choices.reason.clone(),
            dry_run: false,
            break_glass: Some(self.break_glass()),
            without: without.to_vec(),
            successor: None,
        };
        let connection = site.session.admin_here(PROMOTION_TIMEOUT)?;
        let response = connection.call_with(Repeat::Unsafe, request).await?;
        await_second_operator(response.approval.as_deref())
    }

    fn break_glass(&self) -> String {
        self.choices.break_glass.clone().unwrap_or_default()
    }

    async fn fail_back(&mut self, from: &Site, region: &str) -> Result<(), Failure> {
        let outcome = Box::pin(failback::fail_back(
            &from.session,
            region,
            &mut self.operator.notifier(),
        ))
        .await?;
        if outcome.unfinished > 0 {
            let keys = count(outcome.unfinished, "key");
            return Err(Failure::NotYet(format!("{region} has not accepted {keys} yet")));
        }
        failback::check_accounts_arrived(&outcome, region)?;

        // Such a key still works, and is managed where it is.
        if let Some(first) = outcome.refused.first() {
            self.note(format!(
                "{} cannot move back to {region}, such as {}: {}",
                count(outcome.refused.len(), "key"),
                first.key,
                first.reason
            ))?;
        }
        Ok(())
    }

    async fn finish(&mut self, survey: &Survey, step: &Step, has_replicas: bool) -> Result<(), Failure> {
        let region = &step.region;
        let site = survey.site(step, region)?;
        self.require_approvals(survey, step, None).await?;

        let peers = site
            .best
            .iter()
            .flat_map(|best| &best.health)
            .flat_map(|health| &health.peers);
        let mut is_complete = true;
        for peer in peers.filter(|peer| has_replicas && !peer.witness) {
            // Only a replica's primary knows of it, so the step stays in the plan until every site has had its turn.
            if peer.problem.is_some() {
                if survey.site(step, &peer.region).is_ok_and(Site::has_quorum) {
                    return Err(Failure::NotYet(format!(
                        "{region} does not reach {} yet",
                        peer.region
                    )));
                }
                self.note(format!(
                    "{} is down. Repeat the command when it is back, so that it recreates any replicas that {region} has lost.",
                    peer.region
                ))?;
                is_complete = false;
                continue;
            }

            let request = RemakeReplicasRequest {
                region: region.clone(),
                as_primary: false,
            };
            let connection = survey
                .site(step, &peer.region)?
                .session
                .admin_here(REMAKE_TIMEOUT)?;
            let remade = connection.call(request).await?.asked_for;
            if remade > 0 {
                self.note(format!(
                    "{} has recreated {} in {region}. They are disabled, because no site knows whether they were enabled.",
                    peer.region,
                    count(remade, "replica")
                ))?;
            }
        }

        let members = site.best.iter().flat_map(|best| &best.members);
        let silent = members.filter(|member| site.node(member.node_id).is_err());
        let silent = silent.map(|member| (region.clone(), member.node_id)).collect();
        let reason = &self.choices.reason;
        let lost = Box::pin(trails::acknowledge_all_losses(&site.session, silent, reason)).await?;
        if lost > 0 {
            self.note(format!(
                "Recorded the loss of {} of {region}. An audit archive keeps the records that had reached it.",
                count(lost, "audit trail")
            ))?;
        }

        self.test_nodes(site, is_complete).await
    }

    async fn adopt_changes(&mut self, site: &Site) -> Result<(), Failure> {
        let notify = &mut self.operator.notifier();
        let left = match Box::pin(rolled_back::settle_keys(&site.session, Keys::All, true, notify)).await {
            Ok(left) if left.is_empty() => return Ok(()),
            Ok(left) => format!(
                "Only their owners can repeat the changes to {}",
                count(left.len(), "key")
            ),
            Err(failure @ Failure::Service { .. }) => {
                format!("Some changes cannot be made again ({failure})")
            }
            Err(failure) => return Err(failure),
        };
        self.note(format!(
            "{left}. `kmsctl disaster review` in {} lists them.",
            site.name
        ))
    }

    async fn settle_disputes(&self, site: &Site) -> Result<(), Failure> {
        let open = disputes::fetch(&site.session).await?.disputes;
        let mut arns: Vec<String> = open.into_iter().map(|dispute| dispute.arn).collect();
        arns.dedup();

        let adopts = self.choices.adopts_returned_values;
        Box::pin(disputes::settle_each(
            &site.session,
            &arns,
            None,
            adopts,
            &mut self.operator.notifier(),
        ))
        .await
    }
}

/// Whether the council was formed after `restored` got its incarnation, so that it is a member, but was never readmitted.
///
/// A node refuses to readmit a member, because that takes the roles of a region that may serve. This one cannot serve: it
/// is fenced although it has the same resolutions as `proposer`, and the request fails if another has passed since.
async fn is_member_without_readmission(restored: &Site, proposer: &Site) -> Result<bool, Failure> {
    let (Some(best), Some(own), Some(proposers)) = (&restored.best, restored.health(), proposer.health())
    else {
        return Ok(false);
    };
    if own.fence_cause.as_deref() != Some("NOT_READMITTED")
        || own.council_resolution != proposers.council_resolution
    {
        return Ok(false);
    }

    let council = get_council(&proposer.session.admin_here(TIMEOUT)?).await?;
    let members = council.unwrap_or_default().members;
    Ok(members
        .iter()
        .any(|member| member.region == restored.name && member.incarnation == best.incarnation))
}

async fn apply_revocations(site: &Site) -> Result<(), Failure> {
    let request = SettleLostRevocationsRequest {
        ids: Vec::new(),
        all: true,
        apply: true,
    };
    let response = lost_revocations::settle(&site.session, request).await?;

    // An item that waits for the readmission may be applicable afterwards, so only a lack of progress stops the plan.
    match response.left.first() {
        Some(item)
            if response.settled.iter().all(|settled| settled.accepted) && !is_awaiting_decisions(site) =>
        {
            Err(Failure::Undecided(format!(
                "{} in {} cannot be applied, such as \"{}\". Follow the notes in `kmsctl disaster revocations list`, \
                 and discard each item",
                count(response.left.len(), "lost revocation"),
                site.name,
                item.action
            )))
        }
        _ => Ok(()),
    }
}

fn is_awaiting_decisions(site: &Site) -> bool {
    site.health()
        .is_some_and(|health| health.undecided_revocations > 0)
}

/// Makes `site` trust the present identity of `peer`. Addresses that an operator has pinned by choice are kept.
async fn pin(site: &Site, peer: &Site) -> Result<(), Failure> {
    let identity = peer
        .session
        .admin_here(TIMEOUT)?
        .call(GetRegionIdentityRequest {})
        .await?;
    let connection = site.session.admin_here(TIMEOUT)?;

    let pairs = connection.call(ListRegionPairsRequest {}).await?.pairs;
    let pinned = pairs.into_iter().find(|pair| {
        pair.pinned_only
            && pair
                .identity
                .as_ref()
                .is_some_and(|known| known.name == peer.name)
    });
    let request = PairRegionRequest {
        identity: identity.identity,
        pinned_only: pinned.is_some(),
        endpoints: pinned.map_or(identity.endpoints, |pair| pair.endpoints),
    };
    connection.call(request).await.map(drop)
}

/// Fails with the instructions for the second operator, if a node has only issued a code for break-glass.
fn await_second_operator(code: Option<&str>) -> Result<(), Failure> {
    code.map_or(Ok(()), |code| {
        Err(Failure::Undecided(approval_instructions(code)))
    })
}
