//! Carries the [questions](crate::driver::questions) in the fields of a heartbeat, as release 0.6.0 does.
//!
//! This module only translates: the handlers and the access table are those of the RPCs. Once the floor reaches
//! level 15, it goes, together with those fields.

use kms_domain::model::rows::{PeerRegion, Region};
use kms_proto::internal::replication::v1 as pb;
use tonic::{Code, Status};

use crate::access::{Condition, Topic};
use crate::driver::problem_with;
use crate::driver::questions::{Client, Question};
use crate::receiver::{Caller, Receiver, answers};

/// The feature level from which every node of a region has an RPC for each question.
const QUESTION_RPCS_LEVEL: u32 = 15;

/// Whether a peer at this level must be asked in a heartbeat.
pub(crate) fn is_needed_at(level: Option<u32>) -> bool {
    level.is_none_or(|level| level < QUESTION_RPCS_LEVEL)
}

/// Asks a question in a heartbeat, and returns what its RPC would have returned.
pub(crate) async fn ask<Q: InHeartbeat>(
    mut client: Client,
    own: &Region,
    peer: &PeerRegion,
    question: Q,
) -> Result<Q::Answer, Status> {
    let mut request = pb::GreetRequest {
        incarnation: own.incarnation.0.to_vec(),
        ..Default::default()
    };
    question.put_into(&mut request);
    let response = client.greet(request).await?.into_inner();

    // Release 0.6.0 answers in these cases, and no release can tell from a heartbeat which of its incarnations is meant.
    if !Q::TOPIC.is_served_despite(Condition::OtherIncarnation)
        && let Some(problem) = problem_with(&response, own, peer)
    {
        return Err(Status::failed_precondition(problem));
    }
    if !Q::TOPIC.is_served_despite(Condition::RolledBackHere) && response.is_rolled_back {
        return Err(fenced());
    }
    Q::answer_in(response)
}

/// Returns the topic of the question in a heartbeat. No release asks more than one at a time.
pub(crate) fn topic_of(request: &pb::GreetRequest) -> Option<Topic> {
    [
        (request.kmip_search.is_some(), Topic::KmipSearch),
        (request.aliases_after.is_some(), Topic::Aliases),
        (request.known_revocation_lists.is_some(), Topic::RevocationLists),
        (!request.keys_to_adopt.is_empty(), Topic::KnownKeys),
        (request.key.is_some(), Topic::Material),
    ]
    .into_iter()
    .find_map(|(is_asked, topic)| is_asked.then_some(topic))
}

/// Adds the answer to the question about `topic` to a heartbeat response.
///
/// A refusal fails the whole heartbeat, because the caller would take an empty field for an answer.
pub(crate) async fn answer(
    receiver: &Receiver,
    caller: &Caller,
    topic: Topic,
    request: &pb::GreetRequest,
    response: &mut pb::GreetResponse,
) -> Result<(), Status> {
    match receiver.check_access(caller, topic).await {
        // The exception: absent matches mean that the region is fenced.
        Err(refusal) if topic == Topic::KmipSearch && refusal.code() == Code::Aborted => return Ok(()),
        checked => checked?,
    }

    let state = &caller.state;
    let request = request.clone();
    match topic {
        Topic::KmipSearch => {
            let question = pb::SearchKmipRequest {
                search: request.kmip_search,
                ..Default::default()
            };
            response.kmip_matches = receiver.answer_kmip_search(caller, question).await?.matches;
        }
        Topic::Aliases => {
            let question = pb::ListAliasesRequest {
                after: request.aliases_after,
                ..Default::default()
            };
            response.revocations.get_or_insert_default().aliases = answers::aliases(state, &question).aliases;
        }
        Topic::RevocationLists => {
            let question = pb::FetchRevocationListsRequest {
                known_ids: request.known_revocation_lists.unwrap_or_default(),
                ..Default::default()
            };
            response.revocation_lists = answers::revocation_lists(state, &question).lists;
        }
        Topic::KnownKeys => {
            let question = pb::FindKnownKeysRequest {
                keys: request.keys_to_adopt,
                ..Default::default()
            };
            response.known_keys = answers::known_keys(state, &question).keys;
        }
        Topic::Material => {
            let question = pb::CheckMaterialRequest {
                key: request.key,
                material_id: request.material_id,
                ..Default::default()
            };
            response.lacks_material = answers::material(state, &question)?.lacks_material;
        }
        _ => {}
    }
    Ok(())
}

fn fenced() -> Status {
    Status::aborted("the region is fenced")
}

/// The fields of a heartbeat that carry a question and its answer.
pub(crate) trait InHeartbeat: Question {
    fn put_into(self, request: &mut pb::GreetRequest);

    fn answer_in(response: pb::GreetResponse) -> Result<Self::Answer, Status>;
}

impl InHeartbeat for pb::SearchKmipRequest {
    fn put_into(self, request: &mut pb::GreetRequest) {
        request.kmip_search = self.search;
    }

    fn answer_in(response: pb::GreetResponse) -> Result<Self::Answer, Status> {
        Ok(pb::SearchKmipResponse {
            matches: Some(response.kmip_matches.ok_or_else(fenced)?),
        })
    }
}

impl InHeartbeat for pb::ListAliasesRequest {
    fn put_into(self, request: &mut pb::GreetRequest) {
        request.aliases_after = Some(self.after.unwrap_or_default());
    }

    fn answer_in(response: pb::GreetResponse) -> Result<Self::Answer, Status> {
        let revocations = response
            .revocations
            .ok_or_else(|| Status::permission_denied("this region is not in the peer's stand_in.regions"))?;
        Ok(pb::ListAliasesResponse {
            aliases: revocations.aliases,
        })
    }
}

impl InHeartbeat for pb::FetchRevocationListsRequest {
    fn put_into(self, request: &mut pb::GreetRequest) {
        request.known_revocation_lists = Some(self.known_ids);
    }

    fn answer_in(response: pb::GreetResponse) -> Result<Self::Answer, Status> {
        Ok(pb::FetchRevocationListsResponse {
            lists: response.revocation_lists,
        })
    }
}

impl InHeartbeat for pb::FindKnownKeysRequest {
    fn put_into(self, request: &mut pb::GreetRequest) {
        request.keys_to_adopt = self.keys;
    }

    fn answer_in(response: pb::GreetResponse) -> Result<Self::Answer, Status> {
        Ok(pb::FindKnownKeysResponse {
            keys: response.known_keys,
        })
    }
}

impl InHeartbeat for pb::CheckMaterialRequest {
    fn put_into(self, request: &mut pb::GreetRequest) {
        request.key = self.key;
        request.material_id = self.material_id;
    }

    fn answer_in(response: pb::GreetResponse) -> Result<Self::Answer, Status> {
        Ok(pb::CheckMaterialResponse {
            lacks_material: response.lacks_material,
        })
    }
}
