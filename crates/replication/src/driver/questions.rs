//! Asks a peer region a question: a call that changes nothing there, and that may therefore be repeated.

use std::future::Future;
use std::time::Duration;

use kms_domain::model::rows::PeerRegion;
use kms_proto::internal::replication::v1 as pb;
use kms_proto::internal::replication::v1::replication_internal_client::ReplicationInternalClient;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use super::Shared;
use super::connection::call_promptly;
use crate::ReplicationError;
use crate::access::{Condition, Topic};
use crate::frame::{Route, Routed};
use crate::limits::{FORWARDED_RESPONSE_BYTES_MAX, RESPONSE_BYTES_MAX};

pub(crate) type Client = ReplicationInternalClient<Channel>;

/// The request of a question's RPC.
pub(crate) trait Question: Routed + Clone + Send + Sync {
    type Answer: Send;
    const TOPIC: Topic;
    const ANSWER_BYTES_MAX: usize;

    fn send(self, client: Client) -> impl Future<Output = Result<Self::Answer, Status>> + Send;
}

macro_rules! questions {
    ($($method:ident($request:ident) -> $answer:ident, $topic:ident, $bytes_max:expr;)*) => {$(
        impl Question for pb::$request {
            type Answer = pb::$answer;
            const TOPIC: Topic = Topic::$topic;
            const ANSWER_BYTES_MAX: usize = $bytes_max;

            async fn send(self, mut client: Client) -> Result<Self::Answer, Status> {
                client.$method(self).await.map(Response::into_inner)
            }
        }
    )*};
}

questions! {
    search_kmip(SearchKmipRequest) -> SearchKmipResponse, KmipSearch, FORWARDED_RESPONSE_BYTES_MAX;
    list_aliases(ListAliasesRequest) -> ListAliasesResponse, Aliases, RESPONSE_BYTES_MAX;
    fetch_revocation_lists(FetchRevocationListsRequest)
        -> FetchRevocationListsResponse, RevocationLists, FORWARDED_RESPONSE_BYTES_MAX;
    find_known_keys(FindKnownKeysRequest) -> FindKnownKeysResponse, KnownKeys, RESPONSE_BYTES_MAX;
    check_material(CheckMaterialRequest) -> CheckMaterialResponse, Material, RESPONSE_BYTES_MAX;
}

/// Addresses a question to `peer`, and tries its nodes until one answers. `timeout` applies to all attempts together.
pub(super) async fn ask<Q: Question>(
    shared: &Shared,
    peer: &PeerRegion,
    question: Q,
    timeout: Duration,
) -> Result<Q::Answer, ReplicationError> {
    let question = &Route::between(&*shared.own_region()?, peer).address(question);

    let answer = Box::pin(call_promptly(shared, peer, timeout, |client| async move {
        let client = client.max_decoding_message_size(Q::ANSWER_BYTES_MAX);

        // The region's other nodes would refuse too, so a refusal ends the attempts.
        let answer = match question.clone().send(client).await {
            Ok(answer) => Ok(answer),
            Err(status) => match status.code() {
                Code::Aborted => Err(ReplicationError::Fenced),
                Code::FailedPrecondition => Err(ReplicationError::Refused(status.message().to_owned())),
                _ => return Err(status),
            },
        };
        Ok(Response::new(answer))
    }))
    .await?;

    // The peer may not know yet that it was rolled back.
    if !Q::TOPIC.is_served_despite(Condition::RolledBackHere) && shared.heartbeats.is_rolled_back(peer) {
        return Err(ReplicationError::RolledBack);
    }
    answer
}
