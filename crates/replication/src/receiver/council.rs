//! The acceptor role of the council's Paxos protocol, and the verification of resolutions. A promise or vote
//! is committed to this region's log before it is returned.

use std::sync::Arc;

use kms_crypto::Fields;
use kms_crypto::region::{RegionVerifyingKey, Signature, consent_fields, motion_digest, vote_fields};
use kms_domain::council::check_admission;
use kms_domain::model::command::{PledgeBallot, VoteForMotion};
use kms_domain::model::council::{BallotId, BallotResponse, CouncilMember, Motion, Resolution};
use kms_domain::model::rows::Region;
use kms_domain::vocabulary::RegionName;
use kms_domain::{Command, Proposal, Reply, State};
use kms_proto::internal::replication::v1 as pb;
use kms_raft::{decode_motion, decode_resolution, encode_ballot_response, encode_resolution};
use pb::council_request::{Accept, Question, Survey};
use tokio::time::Instant;
use tonic::Status;

use super::admission::Admitted;
use super::{Caller, Receiver};
use crate::driver::parcels::collect_before_adopting;
use crate::key_name::{decode_key_name, encode_key_name};
use crate::key_ring::KeyRing;
use crate::recovery::inventory::scan;

/// Maximum resolutions per response. The largest resolution, with 33 members and a failback, is under 16 KiB.
const RESOLUTIONS_MAX: usize = 50;

/// Maximum key copies per survey response. Each takes about 70 bytes.
const SURVEYED_COPIES_MAX: usize = 10_000;

impl Receiver {
    pub(super) async fn handle_council(
        &self,
        admitted: &Admitted<'_>,
        question: Option<Question>,
    ) -> Result<pb::CouncilResponse, Status> {
        let Caller { state, peer, .. } = &admitted.caller;
        let deadline = admitted.deadline;
        let ballot = |round| BallotId {
            round,
            region: peer.name.clone(),
        };

        let command = match question {
            Some(Question::ResolutionsAfter(number)) => return Ok(resolutions_after(state, number)),
            Some(Question::Prepare(prepare)) => Command::PledgeBallot(PledgeBallot {
                number: prepare.number,
                ballot: ballot(prepare.round),
            }),
            Some(Question::Survey(survey)) => return survey_copies(state, &survey),
            Some(Question::Inventory(site)) => {
                let site = site.parse::<RegionName>();
                let site = site.map_err(|error| Status::invalid_argument(error.to_string()))?;
                let inventory = scan(Arc::clone(state), site, peer.name.clone())
                    .await
                    .map_err(Status::internal)?;
                return Ok(pb::CouncilResponse {
                    inventory: Some(inventory),
                    ..Default::default()
                });
            }
            Some(Question::Decided(resolution)) => return self.adopt(state, &resolution, deadline).await,
            Some(Question::Admission(accept)) => return self.consent(state, &accept),
            Some(Question::Accept(accept)) => {
                let motion = motion_of(&accept)?;
                let cluster = &Self::bootstrapped(state)?.cluster;
                if !all_have_consented(cluster, accept.number, &motion, state.council()) {
                    return Ok(refusal(
                        "a consent in the proposed resolution has an invalid signature",
                    ));
                }
                Command::VoteForMotion(Box::new(VoteForMotion {
                    number: accept.number,
                    ballot: ballot(accept.round),
                    motion,
                }))
            }
            None => return Err(Status::invalid_argument("the council request is empty")),
        };

        self.commit_promise_or_vote(state, command, deadline).await
    }

    /// Commits a promise or a vote to this region's log. Signs a vote only if the state machine has cast it.
    async fn commit_promise_or_vote(
        &self,
        state: &State,
        command: Command,
        deadline: Instant,
    ) -> Result<pb::CouncilResponse, Status> {
        let proposal = Proposal::internal((self.clock)(), command.clone());
        let applied = self.region.propose(proposal, deadline).await;
        let applied = applied.map_err(|error| Status::unavailable(error.to_string()))?;

        match applied.reply {
            Ok(Reply::Council(response)) => {
                let signature = match (&response, &command) {
                    (BallotResponse::Voted, Command::VoteForMotion(vote)) => {
                        sign_vote(state, self.key_ring.as_ref(), vote)?.to_vec()
                    }
                    _ => Vec::new(),
                };
                Ok(pb::CouncilResponse {
                    ballot_response: encode_ballot_response(&response),
                    signature,
                    ..Default::default()
                })
            }
            Ok(_) => Err(Status::internal("unexpected reply from the state machine")),
            Err(refused) => Ok(refusal(&refused.to_string())),
        }
    }

    /// Adopts a resolution that a peer sent, if it is the next one. After a gap it is ignored, and this
    /// region fetches the missing resolutions following its next heartbeat.
    async fn adopt(
        &self,
        state: &State,
        bytes: &[u8],
        deadline: Instant,
    ) -> Result<pb::CouncilResponse, Status> {
        let resolution =
            decode_resolution(bytes).map_err(|error| Status::invalid_argument(error.to_string()))?;

        let newest = state.newest_resolution().map_or(0, |newest| newest.number);
        let region = Self::bootstrapped(state)?;
        let before = state.council();
        let concerned = state.is_council_member() || has_own_signature(region, before, &resolution);
        if !concerned || resolution.number != newest + 1 {
            return Ok(pb::CouncilResponse::default());
        }

        if let Err(problem) = verify(&region.cluster, before, &resolution) {
            return Ok(refusal(&problem));
        }
        if let Some(reason) = state.reason_to_reject(&resolution) {
            return Ok(refusal(&reason));
        }

        if let Some(driver) = &self.driver {
            Box::pin(collect_before_adopting(&driver.shared, &resolution)).await;
        }

        // The collection may have outlasted the call.
        let deadline = deadline.max(Instant::now() + self.limits.region_timeout);
        let proposal = Proposal::internal((self.clock)(), Command::AdoptResolution(Box::new(resolution)));
        let applied = self.region.propose(proposal, deadline).await;
        let applied = applied.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(match applied.reply {
            Ok(_) => pb::CouncilResponse::default(),
            Err(refused) => refusal(&refused.to_string()),
        })
    }

    fn consent(&self, state: &State, accept: &Accept) -> Result<pb::CouncilResponse, Status> {
        let motion = motion_of(accept)?;
        consent(state, self.key_ring.as_ref(), accept.number, &motion)
    }
}

/// Signs this region's consent to a proposal that admits it. The signature is not stored here, because the
/// resolution will contain it.
pub(crate) fn consent(
    state: &State,
    key_ring: &dyn KeyRing,
    number: u64,
    motion: &Motion,
) -> Result<pb::CouncilResponse, Status> {
    if let Err(refused) = check_admission(state, number, motion) {
        return Ok(refusal(&refused.to_string()));
    }
    let region = Receiver::bootstrapped(state)?;
    let digest = motion_digest(&region.cluster, number, motion);
    let signature = sign(state, key_ring, &consent_fields(&region.cluster, &digest))?;
    Ok(pb::CouncilResponse {
        signature: signature.to_vec(),
        ..Default::default()
    })
}

fn motion_of(accept: &Accept) -> Result<Motion, Status> {
    decode_motion(&accept.motion).map_err(|error| Status::invalid_argument(error.to_string()))
}

fn refusal(text: &str) -> pb::CouncilResponse {
    pb::CouncilResponse {
        refusal: text.to_owned(),
        ..Default::default()
    }
}

/// Whether `member` signed `fields` with the key under which it is a council member.
pub(crate) fn is_signed_by(member: Option<&CouncilMember>, fields: &Fields, signature: &[u8; 64]) -> bool {
    member.is_some_and(|member| {
        let key = RegionVerifyingKey::from_bytes(member.signing_public);
        key.verify(fields, &Signature(*signature)).is_ok()
    })
}

/// Whether every consent in a proposal is signed by the region that it names, with the key listed in the
/// proposal.
pub(crate) fn all_have_consented(
    cluster: &str,
    number: u64,
    motion: &Motion,
    before: &[CouncilMember],
) -> bool {
    let digest = motion_digest(cluster, number, motion);
    let fields = consent_fields(cluster, &digest);
    motion.consents.iter().all(|consent| {
        let mut admitted = motion.admitted(before);
        let member = admitted.find(|member| member.region == consent.region);
        is_signed_by(member, &fields, &consent.signature)
    })
}

/// Whether the resolution lists this region's vote for the first council, or its consent to be admitted,
/// under its current key. Because resolutions are chained by digest, that signature also authenticates all
/// earlier ones.
pub(crate) fn has_own_signature(region: &Region, before: &[CouncilMember], resolution: &Resolution) -> bool {
    let own = resolution
        .motion
        .member(&region.name)
        .filter(|own| (own.incarnation, own.signing_public) == (region.incarnation, region.signing_public));
    let signatures = match before {
        [] => &resolution.votes,
        _ => &resolution.motion.consents,
    };
    own.is_some() && signatures.iter().any(|signature| signature.region == region.name)
}

/// Verifies a resolution's digest and the signatures of all its votes and consents. `before` is the council
/// that preceded it.
pub(crate) fn verify(cluster: &str, before: &[CouncilMember], resolution: &Resolution) -> Result<(), String> {
    let number = resolution.number;
    let digest = motion_digest(cluster, number, &resolution.motion);
    if digest != resolution.digest {
        return Err(format!("resolution {number} does not match its digest"));
    }
    if !all_have_consented(cluster, number, &resolution.motion, before) {
        return Err(format!(
            "resolution {number} admits a region without its signed consent"
        ));
    }
    let voters = resolution.motion.electorate(before);
    let fields = vote_fields(cluster, &digest, &resolution.ballot);
    for vote in &resolution.votes {
        let member = voters.iter().find(|member| member.region == vote.region);
        if !is_signed_by(member, &fields, &vote.signature) {
            return Err(format!(
                "resolution {number} has a vote that {} did not sign",
                vote.region
            ));
        }
    }
    Ok(())
}

/// Lists one page of this region's key copies that would have no primary if the survey's regions were lost.
fn survey_copies(state: &State, survey: &Survey) -> Result<pb::CouncilResponse, Status> {
    let lost: Result<Vec<RegionName>, _> = survey.lost.iter().map(|region| region.parse()).collect();
    let lost = lost.map_err(|error| Status::invalid_argument(error.to_string()))?;
    let copies = state.orphans_without(&lost, decode_key_name(survey.after.as_ref()));
    let copies = copies
        .take(SURVEYED_COPIES_MAX)
        .map(|(key, takes_role)| pb::SurveyedCopy {
            key: Some(encode_key_name(&key)),
            takes_role,
        });
    Ok(pb::CouncilResponse {
        copies: copies.collect(),
        orphan_count: Some(state.orphan_count() as u64),
        ..Default::default()
    })
}

fn resolutions_after(state: &State, number: u64) -> pb::CouncilResponse {
    let following = (1..).map_while(|n| state.resolution(number.checked_add(n)?));
    let resolutions = following.take(RESOLUTIONS_MAX);
    pb::CouncilResponse {
        resolutions: resolutions
            .map(|resolution| encode_resolution(resolution))
            .collect(),
        ..Default::default()
    }
}

/// Signs a vote. The signature may be released only after the vote is committed to this region's log.
pub(crate) fn sign_vote(
    state: &State,
    key_ring: &dyn KeyRing,
    vote: &VoteForMotion,
) -> Result<[u8; 64], Status> {
    let region = Receiver::bootstrapped(state)?;
    let digest = motion_digest(&region.cluster, vote.number, &vote.motion);
    sign(
        state,
        key_ring,
        &vote_fields(&region.cluster, &digest, &vote.ballot),
    )
}

fn sign(state: &State, key_ring: &dyn KeyRing, fields: &Fields) -> Result<[u8; 64], Status> {
    let key = key_ring.signing_key(Receiver::bootstrapped(state)?);
    let key = key.map_err(|error| Status::internal(error.to_string()))?;
    let signature = key.sign(fields);
    signature
        .map(|signature| signature.0)
        .map_err(|error| Status::internal(error.to_string()))
}
