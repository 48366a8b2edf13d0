//! Forwards requests that arrive in one region but must run in another. AWS requests are passed on unchanged,
//! and the target region authenticates them. KMIP changes name the client that this region has authenticated.

use std::collections::VecDeque;
use std::error::Error;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::RegionName;
use kms_proto::internal::replication::v1::replication_internal_client::ReplicationInternalClient;
use kms_proto::internal::replication::v1::{HandOnRequest, HandOnResponse};
use tonic::transport::Channel;
use tonic::{ConnectError, Status};

use crate::ReplicationError;
use crate::driver::{Handle, call_with_timeout, check_served, client};
use crate::frame::Route;
use crate::limits::FORWARDED_RESPONSE_BYTES_MAX;

/// Time limit for a forwarded request. It keeps the response within the 5 seconds that callers are
/// guaranteed.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(4_500);

/// The pause before the last endpoint gets a request again.
const REPEAT_PAUSE: Duration = Duration::from_millis(50);

/// The client that last forwarded a request, with the pinned identity and the endpoint that it was created for.
pub(crate) type ForwardingClient = (Arc<PeerRegion>, String, ReplicationInternalClient<Channel>);

/// Handles requests that another region has forwarded.
pub trait ForwardedRequestHandler: Send + Sync + 'static {
    /// Handles a request as if its client had sent it here. Must not forward it again.
    fn respond_to_forwarded(
        &self,
        request: HandOnRequest,
    ) -> Pin<Box<dyn Future<Output = HandOnResponse> + Send + '_>>;
}

impl Handle {
    /// Forwards a request to another region and returns the response. A failed call is retried at the
    /// region's next endpoint if the request is `repeatable` or was never sent. While time remains, a
    /// repeatable request whose response is lost or late is also repeated at the last endpoint.
    ///
    /// # Errors
    /// If the region is not paired with this one, is too old, or does not respond.
    pub async fn forward(
        &self,
        region: &RegionName,
        request: HandOnRequest,
        repeatable: bool,
    ) -> Result<HandOnResponse, ReplicationError> {
        let shared = &self.shared;
        let state = shared.region.state();
        let mut last = ReplicationError::Dial("the region is not paired with this one".to_owned());
        let (Some(peer), Some(own)) = (state.site(region), state.region()) else {
            return Err(last);
        };

        let request = Route::between(own, peer).address(request);
        let deadline = tokio::time::Instant::now() + RESPONSE_TIMEOUT;

        let clients = || {
            shared
                .forwarding_clients
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
        };
        let mut endpoints = VecDeque::from(shared.endpoints_of(peer));
        // An open connection may have broken unnoticed, so only a repeatable request uses it.
        let mut open = if repeatable {
            clients().get(region).cloned()
        } else {
            None
        };
        open = open.filter(|(pinned, endpoint, _)| pinned == peer && endpoints.front() == Some(endpoint));
        // If the open connection fails, its endpoint gets a last attempt with a new connection.
        endpoints.extend(open.iter().map(|(_, endpoint, _)| endpoint.clone()));

        while let Some(endpoint) = endpoints.pop_front() {
            let connected = match open.take() {
                Some((.., client)) => Ok(client),
                None => client(peer, &endpoint, shared.dial.as_ref()),
            };
            let mut client = match connected {
                Ok(client) => client.max_decoding_message_size(FORWARDED_RESPONSE_BYTES_MAX),
                Err(error) => {
                    last = error;
                    continue;
                }
            };

            // The request has not been sent yet, so another endpoint may be tried.
            if let Err(error) = check_served(shared, peer, &client, attempt_timeout(deadline, true)).await {
                last = error;
                if tokio::time::Instant::now() >= deadline {
                    break;
                }
                continue;
            }

            let timeout = attempt_timeout(deadline, repeatable);
            let (mut was_sent, mut was_refused) = (true, false);
            let call = async {
                let outcome = client.hand_on(request.clone()).await;
                was_sent = !outcome.as_ref().is_err_and(failed_to_connect);
                // Only an error of the transport has a source.
                was_refused = outcome.as_ref().is_err_and(|status| status.source().is_none());
                outcome
            };
            match call_with_timeout(timeout, call).await {
                Ok(response) => {
                    clients().insert(region.clone(), (Arc::clone(peer), endpoint, client));
                    return Ok(response);
                }
                Err(error) => last = error,
            }

            clients().remove(region);
            let may_retry = repeatable || !was_sent;
            if !may_retry || tokio::time::Instant::now() >= deadline {
                break;
            }

            // The peer may have made the change, and its response may hold the only copy of a secret.
            let is_unanswered = was_sent && !was_refused;
            if is_unanswered && endpoints.is_empty() && tokio::time::Instant::now() + REPEAT_PAUSE < deadline
            {
                tokio::time::sleep(REPEAT_PAUSE).await;
                endpoints.push_back(endpoint);
            }
        }
        Err(last)
    }
}

/// Returns the time limit for the call to one endpoint.
fn attempt_timeout(deadline: tokio::time::Instant, repeatable: bool) -> Duration {
    let left = deadline.saturating_duration_since(tokio::time::Instant::now());
    // Leave time for another endpoint if this one hangs.
    if repeatable {
        left.min(RESPONSE_TIMEOUT / 2)
    } else {
        left
    }
}

/// Whether a call failed while connecting. After any other failure, the peer may have received the request.
fn failed_to_connect(status: &Status) -> bool {
    std::iter::successors(status.source(), |&error| error.source()).any(|error| error.is::<ConnectError>())
}
